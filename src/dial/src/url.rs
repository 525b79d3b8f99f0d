//! Parses endpoints, which can be written as `HOST:PORT`, an HTTP or HTTPS URL, `unix://PATH`, or
//! `unixs://PATH`.

use std::net::IpAddr;
use std::path::PathBuf;

use http::Uri;

use crate::ConfigError;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Url {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) is_tls: bool,
    /// The path of a Unix socket to use instead of the host and port.
    pub(crate) path: Option<PathBuf>,
}

impl Url {
    /// Parses an endpoint, using the `default` scheme if it doesn't specify one.
    pub(crate) fn parse(text: &str, default: Scheme) -> Result<Self, ConfigError> {
        reject_credentials(text)?;
        let wrong = || {
            ConfigError(format!(
                "invalid endpoint {text:?}: expected HOST:PORT or http[s]://HOST:PORT"
            ))
        };
        let (is_tls, rest) = match text.split_once("://") {
            Some(("http", rest)) => (false, rest),
            Some(("https", rest)) => (true, rest),
            Some((scheme @ ("unix" | "unixs"), path)) if !path.is_empty() => {
                let host = "localhost".to_owned();
                return Ok(Self {
                    host,
                    port: 0,
                    is_tls: scheme == "unixs",
                    path: Some(path.into()),
                });
            }
            Some(_) => return Err(wrong()),
            None => (default == Scheme::Https, text),
        };
        let authority = rest.strip_suffix('/').unwrap_or(rest);
        let uri: Uri = format!("http://{authority}").parse().map_err(|_| wrong())?;
        let host = uri.host().ok_or_else(wrong)?;
        let port = match uri.port_u16() {
            Some(port) => port,
            None if host != authority || !text.contains("://") => return Err(wrong()),
            None if is_tls => 443,
            None => 80,
        };
        if uri.path() != "/" || host.is_empty() {
            return Err(wrong());
        }
        Ok(Self {
            host: host.trim_matches(['[', ']']).to_owned(),
            port,
            is_tls,
            path: None,
        })
    }

    /// Returns the scheme and authority to use in requests.
    pub(crate) fn origin(&self) -> Result<Uri, ConfigError> {
        let scheme = if self.is_tls { "https" } else { "http" };
        let host = if self.host.contains(':') {
            format!("[{}]", self.host)
        } else {
            self.host.clone()
        };
        format!("{scheme}://{host}:{}", self.port)
            .parse()
            .map_err(|_| ConfigError(format!("invalid hostname {host:?}")))
    }
}

/// Rejects an endpoint that includes a username or password. Call this before anything that could
/// echo the endpoint in an error message.
///
/// # Errors
///
/// Fails if the endpoint contains `@` and isn't a Unix socket.
pub fn reject_credentials(endpoint: &str) -> Result<(), ConfigError> {
    let is_socket = matches!(endpoint.split_once("://"), Some(("unix" | "unixs", _)));
    if endpoint.contains('@') && !is_socket {
        return Err(ConfigError(
            "an endpoint can't contain credentials; specify them separately".to_owned(),
        ));
    }
    Ok(())
}

/// Returns the endpoint to use when there are credentials to send. A remote endpoint without a
/// scheme gets `https://`, and any other endpoint is unchanged.
#[must_use]
pub fn for_credentials(endpoint: &str) -> String {
    if endpoint.contains("://") || is_loopback(endpoint) {
        endpoint.to_owned()
    } else {
        format!("https://{endpoint}")
    }
}

/// Judges the endpoint by its text alone, since a hostname can resolve differently later.
fn is_loopback(endpoint: &str) -> bool {
    let Ok(uri) = format!("http://{endpoint}").parse::<Uri>() else {
        return false;
    };
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// The scheme to assume when an endpoint doesn't specify one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scheme {
    Http,
    Https,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<(String, u16, bool), ConfigError> {
        Url::parse(text, Scheme::Http).map(|url| (url.host, url.port, url.is_tls))
    }

    #[test]
    fn credentials_make_only_bare_remote_endpoints_use_https() {
        for same in [
            "localhost:1",
            "LocalHost/prefix",
            "127.0.0.1:1",
            "127.8.9.10:1",
            "[::1]:1",
            "http://a.example:1",
            "https://a.example:1",
            "unix://quorate.sock",
        ] {
            assert_eq!(for_credentials(same), same);
        }
        for remote in [
            "a.example",
            "a.example:1/localhost",
            "localhost.example:1",
            "127.0.0.1.example:1",
            "192.0.2.1:1",
            "[2001:db8::1]:1",
        ] {
            assert_eq!(for_credentials(remote), format!("https://{remote}"));
        }
    }

    #[test]
    fn url_without_port_uses_default_port_of_its_scheme() {
        assert_eq!(parse("https://a/"), Ok(("a".to_owned(), 443, true)));
        assert_eq!(parse("http://[::1]"), Ok(("::1".to_owned(), 80, false)));
        for wrong in ["http://", "http://a:", "http://a:b", "https://a:70000"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn url_parser_accepts_etcd_style_endpoints() {
        assert_eq!(
            parse("127.0.0.1:2379"),
            Ok(("127.0.0.1".to_owned(), 2379, false))
        );
        assert_eq!(
            parse("http://a.example:1"),
            Ok(("a.example".to_owned(), 1, false))
        );
        assert_eq!(
            parse("https://a.example:1/"),
            Ok(("a.example".to_owned(), 1, true))
        );
        assert_eq!(parse("[::1]:2379"), Ok(("::1".to_owned(), 2379, false)));
        assert!(Url::parse("a:1", Scheme::Https).unwrap().is_tls);
        assert_eq!(
            Url::parse("[::1]:1", Scheme::Https)
                .unwrap()
                .origin()
                .unwrap(),
            "https://[::1]:1"
        );
        for wrong in [
            "",
            "a",
            "a:b",
            ":1",
            "ftp://a:1",
            "http://a:1/path",
            "a:70000",
            "a b:1",
        ] {
            assert!(matches!(parse(wrong), Err(ConfigError(_))), "{wrong:?}");
        }
    }
}

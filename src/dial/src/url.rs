//! Parses endpoints, which can be written as `[http[s]://]HOST[:PORT][/PREFIX]`, `unix://PATH`, or
//! `unixs://PATH`.

use std::net::IpAddr;
use std::path::PathBuf;

use http::Uri;

use crate::{ConfigError, Tls};

/// A parsed endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    /// The host and port as they were written, which is what belongs in a `Host` header.
    pub authority: String,
    /// The hostname or IP address, without brackets.
    pub host: String,
    /// The port, which defaults to 443 with TLS and to 80 without it.
    pub port: u16,
    /// Whether connections use TLS.
    pub is_tls: bool,
    /// The path to put in front of every request's path. It's empty or starts with a slash.
    pub prefix: String,
    /// The path of a Unix socket to use instead of the host and port.
    pub socket: Option<PathBuf>,
}

impl Url {
    /// Parses an endpoint. If there are `tls` settings, the scheme defaults to `https`.
    ///
    /// # Errors
    ///
    /// Fails if the endpoint is malformed or contains credentials.
    pub fn parse(text: &str, tls: Option<&Tls>) -> Result<Self, ConfigError> {
        reject_credentials(text)?;
        let (is_tls, location, socket) = match text.split_once("://") {
            Some(("http", rest)) => (false, rest, None),
            Some(("https", rest)) => (true, rest, None),
            Some((scheme @ ("unix" | "unixs"), path)) if !path.is_empty() => {
                (scheme == "unixs", "localhost", Some(path.into()))
            }
            Some(_) => return Err(invalid(text)),
            None => (tls.is_some(), text, None),
        };
        let uri = format!("http://{location}").parse::<Uri>();
        let uri = uri.map_err(|_| invalid(text))?;
        let authority = uri.authority().filter(|found| !found.host().is_empty());
        let authority = authority.ok_or_else(|| invalid(text))?;
        let port = match authority.port_u16() {
            Some(port) => port,
            None if authority.host() != authority.as_str() => return Err(invalid(text)),
            None if is_tls => 443,
            None => 80,
        };
        Ok(Self {
            authority: authority.to_string(),
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port,
            is_tls,
            prefix: uri.path().trim_end_matches('/').to_owned(),
            socket,
        })
    }

    /// Parses an endpoint like [`Self::parse`], but only accepts the forms that etcdctl does.
    ///
    /// # Errors
    ///
    /// Also fails if the endpoint has a path prefix, or has neither a scheme nor a port.
    pub fn parse_as_etcd(text: &str, tls: Option<&Tls>) -> Result<Self, ConfigError> {
        let url = Self::parse(text, tls)?;
        let is_bare_host =
            !text.contains("://") && url.authority.trim_matches(['[', ']']) == url.host;
        if is_bare_host || !url.prefix.is_empty() {
            return Err(invalid(text));
        }
        Ok(url)
    }

    /// Returns `HOST:PORT`, with brackets around an IPv6 address.
    #[must_use]
    pub fn address(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }

    /// Returns the scheme and authority to use in requests.
    #[must_use]
    pub fn origin(&self) -> String {
        let scheme = if self.is_tls { "https" } else { "http" };
        format!("{scheme}://{}", self.address())
    }
}

fn invalid(text: &str) -> ConfigError {
    ConfigError(format!(
        "invalid endpoint {text:?}: expected HOST:PORT or http[s]://HOST:PORT"
    ))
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
    Url::parse(endpoint, None).is_ok_and(|Url { host, .. }| {
        host.eq_ignore_ascii_case("localhost")
            || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<(String, u16, bool), ConfigError> {
        Url::parse_as_etcd(text, None).map(|url| (url.host, url.port, url.is_tls))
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
    fn port_and_path_prefix_are_optional() {
        for (text, origin, authority, prefix) in [
            ("a", "http://a:80", "a", ""),
            ("a/quorate", "http://a:80", "a", "/quorate"),
            ("[::1]/x/y/", "http://[::1]:80", "[::1]", "/x/y"),
            ("https://a/x", "https://a:443", "a", "/x"),
            ("http://a:1/", "http://a:1", "a:1", ""),
            ("unix:///run/a.sock", "http://localhost:80", "localhost", ""),
        ] {
            let url = Url::parse(text, None).unwrap();
            let parts = (&*url.origin(), &*url.authority, &*url.prefix);
            assert_eq!(parts, (origin, authority, prefix), "{text}");
        }
        for wrong in ["", "/x", "a:/x", "a:70000/x", "unix://", "ftp://a", "u:p@a"] {
            assert!(Url::parse(wrong, None).is_err(), "{wrong:?}");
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
        let secure = Url::parse_as_etcd("[::1]:1", Some(&Tls::default())).unwrap();
        assert_eq!(secure.origin(), "https://[::1]:1");
        for wrong in [
            "",
            "a",
            "[::1]",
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

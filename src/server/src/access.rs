//! Decides which host names and origins may be used to reach the server over HTTP.
//!
//! # Cross-site requests
//!
//! We reject requests from another site's pages unless their origin is listed, because the browser
//! sends them with the user's privileges, such as a trusted network or a client certificate. Links
//! to the server's own pages work from anywhere.
//!
//! # Host names
//!
//! Checking the host name prevents DNS rebinding, in which an attacker makes their page's name
//! resolve to this server. The check isn't needed under TLS, where the certificate prevents the
//! attack.
//!
//! While authentication is disabled, nothing else would stop the attacker's page. Any request that
//! could have come from a page must therefore use one of this server's known names, even if
//! `--host-whitelist` is empty. No header distinguishes a page's `GET` from a program's, so this
//! rule applies to all REST clients. It doesn't affect etcd clients, since a page can't send gRPC,
//! and it can't send a `POST` without `Origin` (see "`Origin` header" in the Fetch Standard).

use std::collections::BTreeSet;
use std::net::IpAddr;

use http::header::{HOST, ORIGIN};
use http::request::Parts;
use http::{HeaderMap, HeaderName, Method, Uri};
use node::Config;

use crate::not_admitted::NotAdmitted;
use crate::paths::is_below;

/// An allowlist of host names or origins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Names {
    /// Allows every name.
    #[default]
    Any,
    /// Allows only the listed names.
    Only(BTreeSet<String>),
}

impl Names {
    /// Creates an allowlist from `list`. A list that is empty or contains `*` allows every name.
    #[must_use]
    pub fn new(list: &[String]) -> Self {
        let names: BTreeSet<_> = list
            .iter()
            .map(|name| name.trim().to_owned())
            .filter(|name| !name.is_empty())
            .collect();
        if names.is_empty() || names.contains("*") {
            Self::Any
        } else {
            Self::Only(names)
        }
    }

    fn accept(&self, name: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Only(names) => names.contains(name),
        }
    }
}

/// The reason given for rejecting a cross-site request.
const OTHER_SITE: &str = "cross-origin request blocked; add the origin to --cors to allow it";

/// The reason given for rejecting a host name that anyone could control.
const UNKNOWN_NAME: &str = "unrecognized hostname in the Host header; while authentication is \
     disabled, connect by IP address or add the hostname to --advertise-client-urls or \
     --host-whitelist";

/// The header in which a browser says how a request's origin relates to its target.
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Top-level domains that don't exist in public DNS. Kubernetes uses `svc` and `local`.
const PRIVATE_DOMAINS: [&str; 3] = ["internal", "local", "svc"];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Access {
    hosts: Names,
    origins: Names,
    /// The hosts in the member's advertised client URLs.
    own_names: BTreeSet<String>,
    /// Whether other machines can connect without a certificate.
    is_on_network: bool,
}

impl Access {
    pub(crate) fn new(hosts: Names, origins: Names, config: &Config) -> Self {
        let name = |url: &String| Some(url.parse::<Uri>().ok()?.host()?.to_ascii_lowercase());
        Self {
            hosts,
            origins,
            own_names: config.client_urls.iter().filter_map(name).collect(),
            is_on_network: config.is_client_port_open,
        }
    }

    /// Rejects a request with a host name or an origin that isn't allowed.
    pub(crate) fn check(
        &self,
        head: &Parts,
        is_secured: bool,
        is_authenticating: bool,
    ) -> Result<(), NotAdmitted> {
        if !is_secured && !self.hosts.accept(host(head)) {
            return Err(NotAdmitted::Host(host(head).to_owned()));
        }
        if self.lists_origin(&head.headers) {
            return Ok(());
        }
        let reason = self.refusal(head, !is_secured && !is_authenticating);
        reason.map_or(Ok(()), |reason| Err(NotAdmitted::Page(reason)))
    }

    /// Returns whether the request's origin is explicitly listed. The wildcard `*`, which is etcd's
    /// default, doesn't count as listing any origin.
    pub(crate) fn lists_origin(&self, headers: &HeaderMap) -> bool {
        let Names::Only(listed) = &self.origins else {
            return false;
        };
        let origin = headers.get(ORIGIN).and_then(|origin| origin.to_str().ok());
        origin.is_some_and(|origin| listed.contains(origin))
    }

    /// Returns the reason why a page may not send this request, if there is one. Only API requests
    /// and requests that can change something are ever rejected.
    ///
    /// `is_open` means that anyone who can reach the member can do anything.
    fn refusal(&self, head: &Parts, is_open: bool) -> Option<&'static str> {
        let path = head.uri.path();
        let only_shows = matches!(head.method, Method::GET | Method::HEAD);
        if only_shows && !is_below(path, "/v1") && !is_below(path, "/v3") {
            return None;
        }
        if is_from_other_site(head) {
            return Some(OTHER_SITE);
        }
        if !is_open || self.is_known_as(host(head)) {
            return None;
        }
        if is_marked_by_browser(&head.headers) {
            return Some(UNKNOWN_NAME);
        }
        let is_etcd_client = !only_shows && !is_below(path, "/v1");
        // An attacker who controls a private name is already inside the network and could connect
        // directly.
        let is_neighbour = self.is_on_network && is_private(host(head));
        (!is_etcd_client && !is_neighbour).then_some(UNKNOWN_NAME)
    }

    /// Returns whether `host` can only refer to this server, because it's either an IP address or a
    /// name that no attacker controls.
    fn is_known_as(&self, host: &str) -> bool {
        let address = host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']'))
            .unwrap_or(host);
        let is_listed = matches!(&self.hosts, Names::Only(names) if names.contains(host));
        let name = host.to_ascii_lowercase();
        address.parse::<IpAddr>().is_ok()
            || is_listed
            || name == "localhost"
            || self.own_names.contains(&name)
    }
}

fn is_from_other_site(head: &Parts) -> bool {
    let headers = &head.headers;
    match headers.get(SEC_FETCH_SITE) {
        Some(site) => site != "same-origin" && site != "none",
        None => headers.get(ORIGIN).is_some_and(|origin| {
            let site = origin
                .to_str()
                .ok()
                .and_then(|origin| Some(origin.split_once("://")?.1));
            site != Some(authority(head))
        }),
    }
}

/// Returns whether the request has a header that only browsers send. Without TLS, browsers don't
/// send any of these headers with a same-site `GET`, and we can't rely on `User-Agent` because the
/// page controls it.
fn is_marked_by_browser(headers: &HeaderMap) -> bool {
    headers.contains_key(ORIGIN) || headers.contains_key(SEC_FETCH_SITE)
}

/// Returns whether `host` can only be resolved on the local network, as is the case for a container
/// name.
fn is_private(host: &str) -> bool {
    let name = host.strip_suffix('.').unwrap_or(host);
    name.rsplit_once('.').is_none_or(|(_, domain)| {
        PRIVATE_DOMAINS
            .iter()
            .any(|private| private.eq_ignore_ascii_case(domain))
    })
}

/// Returns the host and port that the client used, which come from the URI in HTTP/2 and from the
/// `Host` header in HTTP/1.
#[must_use]
pub fn authority(head: &Parts) -> &str {
    let in_header = || {
        head.headers
            .get(HOST)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    };
    head.uri
        .authority()
        .map_or_else(in_header, http::uri::Authority::as_str)
}

/// Returns the host that the client used, without the port.
fn host(head: &Parts) -> &str {
    let authority = authority(head);
    match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        Some(_) | None => authority,
    }
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn request(uri: &str, headers: &[(&str, &str)]) -> Parts {
        let mut request = Request::builder().uri(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).expect("a request").into_parts().0
    }

    fn only(name: &str) -> Names {
        Names::new(&[name.to_owned()])
    }

    fn refusal(
        access: &Access,
        uri: &str,
        headers: &[(&str, &str)],
        is_open: bool,
    ) -> Option<&'static str> {
        access.refusal(&request(uri, headers), is_open)
    }

    #[test]
    fn empty_or_wildcard_allowlist_matches_any_name() {
        let list =
            |names: &[&str]| Names::new(&names.iter().map(ToString::to_string).collect::<Vec<_>>());
        assert_eq!(list(&[]), Names::Any);
        assert_eq!(list(&["a", "*"]), Names::Any);
        assert_eq!(list(&["", " "]), Names::Any);
        assert!(list(&["a", " b"]).accept("b"));
        assert!(!list(&["a"]).accept("A"));
    }

    #[test]
    fn host_is_parsed_from_http1_and_http2_requests() {
        assert_eq!(host(&request("/a", &[("host", "name:2379")])), "name");
        assert_eq!(host(&request("/a", &[("host", "name")])), "name");
        assert_eq!(
            host(&request("http://name:1/a", &[("host", "other")])),
            "name"
        );
        assert_eq!(host(&request("/a", &[("host", "[::1]:1")])), "[::1]");
        assert_eq!(host(&request("/a", &[("host", "[::1]")])), "[::1]");
        assert_eq!(host(&request("/a", &[])), "");
    }

    #[test]
    fn cross_site_requests_are_detected_from_browser_headers() {
        let any = Access::default();
        for (uri, headers, is_refused) in [
            ("/v1/kv/a", &[][..], false),
            ("/v3/kv/range", &[("sec-fetch-site", "cross-site")], true),
            ("/v1/kv/a", &[("sec-fetch-site", "same-site")], true),
            (
                "/v1/kv/a",
                &[
                    ("sec-fetch-site", "same-origin"),
                    ("origin", "https://proxy"),
                    ("host", "a:2379"),
                ],
                false,
            ),
            ("/v1/kv/a", &[("sec-fetch-site", "none")], false),
            (
                "/v1/kv/a",
                &[("origin", "http://a:2379"), ("host", "a:2379")],
                false,
            ),
            (
                "/v1/kv/a",
                &[("origin", "http://a:80"), ("host", "a:2379")],
                true,
            ),
            ("/v1/kv/a", &[("origin", "null"), ("host", "a:2379")], true),
            ("/console", &[("sec-fetch-site", "cross-site")], false),
            (
                "/problems/not-found",
                &[("origin", "https://b"), ("host", "a")],
                false,
            ),
        ] {
            assert_eq!(
                refusal(&any, uri, headers, false).is_some(),
                is_refused,
                "{uri} {headers:?}"
            );
        }
        let mut sent = request("/elsewhere", &[("sec-fetch-site", "cross-site")]);
        sent.method = Method::POST;
        assert_eq!(any.refusal(&sent, false), Some(OTHER_SITE));
    }

    /// The browser treats requests from a page that uses DNS rebinding as same-site.
    #[test]
    fn browser_request_to_an_unknown_host_is_rejected_when_auth_is_disabled() {
        let access = Access {
            own_names: BTreeSet::from(["member-1".to_owned()]),
            ..Access::default()
        };
        let listed = Access {
            hosts: only("evil.example"),
            ..access.clone()
        };
        let same_site = ("sec-fetch-site", "same-origin");
        for host in [
            "127.0.0.1:2379",
            "[::1]:2379",
            "localhost",
            "LOCALHOST:1",
            "member-1:2379",
            "Member-1",
        ] {
            assert_eq!(
                refusal(&access, "/v1/kv/a", &[same_site, ("host", host)], true),
                None,
                "{host}"
            );
        }
        let evil = ("host", "evil.example:2379");
        for sign in [
            same_site,
            ("origin", "http://evil.example:2379"),
            ("user-agent", "Mozilla/5.0 (X11)"),
            ("user-agent", "curl/8"),
        ] {
            for uri in ["/v1/kv/a", "/v3/kv/range"] {
                assert_eq!(
                    refusal(&access, uri, &[sign, evil], true),
                    Some(UNKNOWN_NAME),
                    "{uri} {sign:?}"
                );
                assert_eq!(
                    refusal(&access, uri, &[sign, evil], false),
                    None,
                    "credentials protect it"
                );
                assert_eq!(refusal(&listed, uri, &[sign, evil], true), None);
            }
            assert_eq!(
                refusal(&access, "/console", &[sign, evil], true),
                None,
                "it shows nothing of the store"
            );
        }
    }

    #[test]
    fn non_browser_clients_may_use_private_hostnames_unless_server_is_loopback_only() {
        let on_loopback = Access::default();
        let on_network = Access {
            is_on_network: true,
            ..Access::default()
        };
        for (name, is_allowed) in [
            ("quorate:2379", true),
            ("quorate.shop.svc", true),
            ("quorate.shop.svc.cluster.local.:2379", true),
            ("host.docker.INTERNAL", true),
            ("quorate.shop", false),
            ("evil.example.", false),
            ("svc.local.evil.example", false),
        ] {
            let host = ("host", name);
            let rejected = refusal(&on_network, "/v1/kv/a", &[host], true);
            assert_eq!(rejected.is_none(), is_allowed, "{name}");
            assert!(refusal(&on_loopback, "/v1/kv/a", &[host], true).is_some());
            let page = [host, ("sec-fetch-site", "same-origin")];
            assert!(refusal(&on_network, "/v1/kv/a", &page, true).is_some());
        }
    }

    #[test]
    fn cors_allows_only_listed_origins() {
        let any = Access::default();
        let listed = Access {
            origins: only("https://a"),
            ..Access::default()
        };
        let from = |origin: &str| request("/v1/kv/a", &[("origin", origin)]).headers;
        assert!(!any.lists_origin(&from("https://b")));
        assert!(listed.lists_origin(&from("https://a")));
        assert!(!listed.lists_origin(&from("https://b")));
        assert!(!listed.lists_origin(&HeaderMap::new()));
    }
}

//! Decides which host names and origins (CORS) may be used to reach the server over HTTP.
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
use std::convert::Infallible;
use std::future::ready;
use std::net::IpAddr;

use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use futures::future::Either;
use futures::{FutureExt, TryFutureExt};
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, HOST, ORIGIN, VARY,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use node::{Config, Handle};
use tonic::Status;
use tower::Service;

use crate::auth::client_info::Secured;
use crate::json_errors::refusal;
use crate::paths::is_below;
use crate::protected_mode::Untrusted;

/// The request headers that CORS allows, covering both the etcd API and the REST API.
const HEADERS: HeaderValue = HeaderValue::from_static(
    "accept, content-type, authorization, if-match, if-none-match, if-lock, idempotency-key, \
     last-event-id, quorate-namespace",
);
const METHODS: HeaderValue = HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE, PATCH");

/// The response headers that CORS exposes, which are all the headers that the REST API sends.
const EXPOSED: HeaderValue = HeaderValue::from_static(
    "etag, location, revision, request-id, retry-after, config-version, config-rollout, \
     ratelimit, ratelimit-policy, www-authenticate, quorate-stale, quorate-deleted",
);

/// How long a browser may cache the CORS rules, in seconds.
const MAX_AGE: HeaderValue = HeaderValue::from_static("600");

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

/// A request extension that marks a REST request as coming from a page that isn't allowed to send
/// it. The REST API uses the enclosed reason to render the rejection.
#[derive(Clone, Copy, Debug)]
pub struct RejectedPage(pub &'static str);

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

/// The HTTP routes, guarded by the access rules.
///
/// This isn't an axum layer because a layer would clone the route several times per request.
pub(crate) struct GuardedRouter {
    pub(crate) router: Router,
    pub(crate) access: Access,
    pub(crate) handle: Handle,
}

impl GuardedRouter {
    /// Checks the request against the access rules and routes it if it's allowed.
    pub(crate) fn call(
        &self,
        mut request: Request,
    ) -> impl Future<Output = Result<Response, Infallible>> + use<> {
        let respond = |response| Either::Left(ready(Ok(response)).boxed());
        if request.extensions().get::<Untrusted>().is_some()
            && !is_below(request.uri().path(), "/v1")
        {
            let status = Untrusted::status(self.handle.clone());
            return Either::Left(status.map(|status| Ok(refusal(&status))).boxed());
        }
        let access = &self.access;
        let is_secured = request.extensions().get::<Secured>().is_some();
        if !is_secured && !access.hosts.accept(host(&request)) {
            return respond(wrong_host(host(&request)));
        }
        let origin = access.origin_for(&request);
        let is_open = !is_secured && !self.handle.auth().is_enabled();
        if let Some(origin) = &origin {
            if request.method() == Method::OPTIONS {
                let preflight = [(ACCESS_CONTROL_MAX_AGE, MAX_AGE)].into_response();
                return respond(allow(origin.clone(), preflight));
            }
        } else if let Some(reason) = access.refusal(&request, is_open) {
            if !is_below(request.uri().path(), "/v1") {
                return respond(refusal(&Status::permission_denied(reason)));
            }
            request.extensions_mut().insert(RejectedPage(reason));
        }
        let expose = move |mut response: Response| {
            let Some(origin) = origin else {
                return response;
            };
            response
                .headers_mut()
                .insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
            allow(origin, response)
        };
        Either::Right(self.router.clone().call(request).map_ok(expose))
    }
}

/// Adds the CORS headers for `origin` to a response.
fn allow(origin: HeaderValue, mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, METHODS);
    headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, HEADERS);
    headers.append(VARY, HeaderValue::from_static("origin"));
    response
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

    /// Returns the request's origin if it's explicitly listed. The wildcard `*`, which is etcd's
    /// default, doesn't count as listing any origin.
    fn origin_for(&self, request: &Request) -> Option<HeaderValue> {
        let Names::Only(listed) = &self.origins else {
            return None;
        };
        let origin = request.headers().get(ORIGIN)?;
        origin
            .to_str()
            .is_ok_and(|name| listed.contains(name))
            .then(|| origin.clone())
    }

    /// Returns the reason why a page may not send this request, if there is one. Only API requests
    /// and requests that can change something are ever rejected.
    ///
    /// `is_open` means that anyone who can reach the member can do anything.
    fn refusal(&self, request: &Request, is_open: bool) -> Option<&'static str> {
        let path = request.uri().path();
        let only_shows = matches!(*request.method(), Method::GET | Method::HEAD);
        if only_shows && !is_below(path, "/v1") && !is_below(path, "/v3") {
            return None;
        }
        if is_from_other_site(request) {
            return Some(OTHER_SITE);
        }
        if !is_open || self.is_known_as(host(request)) {
            return None;
        }
        if is_marked_by_browser(request.headers()) {
            return Some(UNKNOWN_NAME);
        }
        let is_etcd_client = !only_shows && !is_below(path, "/v1");
        // An attacker who controls a private name is already inside the network and could connect
        // directly.
        let is_neighbour = self.is_on_network && is_private(host(request));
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

fn is_from_other_site(request: &Request) -> bool {
    let headers = request.headers();
    match headers.get(SEC_FETCH_SITE) {
        Some(site) => site != "same-origin" && site != "none",
        None => headers.get(ORIGIN).is_some_and(|origin| {
            let site = origin
                .to_str()
                .ok()
                .and_then(|origin| Some(origin.split_once("://")?.1));
            site != Some(authority(request))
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
pub fn authority(request: &Request) -> &str {
    let in_header = || {
        request
            .headers()
            .get(HOST)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    };
    request
        .uri()
        .authority()
        .map_or_else(in_header, http::uri::Authority::as_str)
}

/// Returns the host that the client used, without the port.
fn host(request: &Request) -> &str {
    let authority = authority(request);
    match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        Some(_) | None => authority,
    }
}

fn wrong_host(host: &str) -> Response {
    let text =
        format!("host {host:?} is not allowed; add it to --host-whitelist or connect over TLS\n");
    (StatusCode::MISDIRECTED_REQUEST, text).into_response()
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    fn request(uri: &str, headers: &[(&str, &str)]) -> Request {
        let mut request = Request::builder().uri(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(Body::empty()).expect("a request")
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
        *sent.method_mut() = Method::POST;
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
        let from = |uri: &str, origin: &str| request(uri, &[("origin", origin)]);
        for uri in ["/v3/kv/range", "/v1/kv/a"] {
            assert_eq!(any.origin_for(&from(uri, "https://b")), None);
            assert_eq!(
                listed
                    .origin_for(&from(uri, "https://a"))
                    .expect("on the list"),
                "https://a"
            );
            assert_eq!(listed.origin_for(&from(uri, "https://b")), None);
            assert_eq!(listed.origin_for(&request(uri, &[])), None);
        }
    }
}

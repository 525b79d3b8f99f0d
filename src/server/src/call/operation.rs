//! Works out where a request is going, and which rules apply to its operation.

use std::net::IpAddr;

use admission::Purpose;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{Uri, Version};

use crate::auth::client_info::ClientInfo;
use crate::frame::compression::accept_gzip;
use crate::methods::{GATEWAY_PREFIXES, Method};
use crate::namespace_header::{RejectedNamespace, namespaced_uri};
use crate::operation::{Callers, Effect, Holds};
use crate::paths::is_for_operators;
use crate::protected_mode;
use crate::rest_operations::{RestOperation, RestOperations};
use crate::served_apis::ServedApis;

/// What a request's head says about it.
#[derive(Clone, Debug)]
pub(crate) struct Destination {
    pub(crate) operation: Operation,
    /// The client that a trusted proxy named, or `None` if the peer itself is the client.
    pub(crate) forwarded_for: Option<IpAddr>,
    /// Whether protected mode keeps this client out while authentication is disabled.
    pub(crate) is_protected: bool,
    /// Whether this is a gRPC call that uses gzip.
    pub(crate) is_compressed: bool,
    pub(super) rejected_namespace: Option<RejectedNamespace>,
}

/// The API that serves a request, along with the request's row in that API's table if it has one.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    Grpc(Option<Method>),
    Gateway(Option<Method>),
    /// This also covers the browser pages and all unknown paths.
    Rest(Option<&'static RestOperation>),
    /// Health, version, or metrics on a client port.
    Status,
    /// A CORS preflight from a listed origin.
    Preflight,
    /// Anything on a port that only serves metrics and health checks.
    Monitoring,
}

/// When an operation checks its credentials.
pub(super) enum Authentication {
    Never,
    /// The operation has no caller, but an invalid access token is still rejected.
    OnlyTokenCheck,
    Once,
    /// The operation is a stream of requests, which can outlive its token.
    EachMessage,
}

impl Destination {
    /// Resolves a request. An HTTP path is normalized first, so that every stage sees the same
    /// operation.
    pub(crate) fn resolve(
        head: &mut Parts,
        client: &ClientInfo,
        rest: &'static RestOperations,
    ) -> Self {
        let speaks_grpc =
            matches!(client.apis, ServedApis::Everything | ServedApis::Grpc) && is_grpc(head);
        if !speaks_grpc && let Some(uri) = with_one_slash(&head.uri) {
            head.uri = uri;
        }
        let path = head.uri.path();
        let is_for_gateway = || {
            let mut prefixes = GATEWAY_PREFIXES.iter();
            client.context.options.serves_gateway && prefixes.any(|start| path.starts_with(start))
        };
        let operation = if speaks_grpc {
            Operation::Grpc(Method::from_grpc_path(path))
        } else if client.apis == ServedApis::Monitoring {
            Operation::Monitoring
        } else if head.method == http::Method::OPTIONS
            && client.context.access.lists_origin(&head.headers)
        {
            Operation::Preflight
        } else if is_for_gateway() {
            let method = Method::from_gateway_path(path);
            Operation::Gateway(method.filter(|_| head.method == http::Method::POST))
        } else if is_for_operators(path) {
            Operation::Status
        } else {
            let row = rest.find(&head.method, path);
            Operation::Rest(row.map(|row| row.for_headers(&head.headers)))
        };
        let protection = client.context.coordinator.handle().config().protection;
        Self {
            operation,
            forwarded_for: client.forwarded_for(&head.headers),
            is_protected: client.apis != ServedApis::Monitoring
                && !client.is_trusted(&head.headers)
                && protected_mode::covers(protection, path),
            is_compressed: speaks_grpc && accept_gzip(&mut head.headers),
            rejected_namespace: match operation {
                Operation::Rest(operation) => namespaced_uri(operation, &head.uri, &head.headers)
                    .map(|uri| uri.map(|uri| head.uri = uri))
                    .err(),
                _ => None,
            },
        }
    }
}

impl Operation {
    pub(crate) const fn method(self) -> Option<Method> {
        match self {
            Self::Grpc(method) | Self::Gateway(method) => method,
            Self::Rest(_) | Self::Status | Self::Preflight | Self::Monitoring => None,
        }
    }

    pub(crate) const fn is_gateway(self) -> bool {
        matches!(self, Self::Gateway(_))
    }

    /// Returns the part of the client's memory account that pays for the request.
    ///
    /// Each part has its own limit, so open streams can't starve requests, and neither streams nor
    /// requests can starve keepalives.
    pub(crate) fn purpose(self) -> Purpose {
        let (effect, holds) = self.facts();
        match (effect.is_exempt(), holds) {
            // A session's stream waits for grants and renews nothing, so it must not use up the
            // reserve for keepalives.
            (true, Holds::Stream) if matches!(self, Self::Rest(_)) => Purpose::Requests,
            (true, _) => Purpose::Keepalives,
            (false, Holds::Stream) => Purpose::Streams,
            (false, Holds::Nothing | Holds::Waiter) => Purpose::Requests,
        }
    }

    /// Returns whether a web page could have sent the request to a client port. Pages can't send
    /// gRPC.
    pub(super) const fn is_open_to_browsers(self) -> bool {
        !matches!(self, Self::Grpc(_) | Self::Monitoring)
    }

    /// Returns whether the rates of the address and the user apply.
    pub(super) fn is_rate_limited(self) -> bool {
        // etcd clients reopen all their watches at once, logging in separately for each, and they
        // give up on any watch that's rejected. Streams are bounded by the memory accounts instead,
        // and logins have their own queue.
        let resumes_watch = matches!(self.method(), Some(Method::Watch | Method::Authenticate));
        let calls_api = matches!(self, Self::Grpc(_) | Self::Gateway(_) | Self::Rest(_));
        calls_api && !resumes_watch && !self.facts().0.is_exempt()
    }

    pub(super) fn authentication(self) -> Authentication {
        match (self, self.method()) {
            (Self::Rest(Some(operation)), _) if operation.callers != Callers::Everybody => {
                Authentication::Once
            }
            (Self::Rest(_), _) => Authentication::OnlyTokenCheck,
            (_, Some(method)) if method.has_request_stream() => Authentication::EachMessage,
            (_, Some(method)) if method.callers() != Callers::Everybody => Authentication::Once,
            _ => Authentication::Never,
        }
    }

    /// Returns whether the request needs its connection for as long as the client likes. A REST
    /// request that may wait only does if it has a `wait`, so its handler decides.
    pub(super) fn stays_open(self) -> bool {
        match (self, self.facts()) {
            (Self::Rest(_), (_, holds)) => holds == Holds::Stream,
            (_, (effect, holds)) => holds != Holds::Nothing && effect != Effect::Keepalive,
        }
    }

    /// Returns whether the request's wakeups go through its tenant's queue. Keepalives and releases
    /// stay out of it, which lets them overtake the tenant's woken streams.
    pub(super) fn joins_wake_queue(self) -> bool {
        let (effect, holds) = self.facts();
        match self.method() {
            // A watch joins when it creates its first watcher.
            Some(method) => holds == Holds::Waiter || method.only_streams_responses(),
            // A single write can wake the event stream of every session.
            None => !effect.is_exempt() || holds == Holds::Stream,
        }
    }

    /// Returns the operation's declared facts. A request without a row counts as a plain read.
    fn facts(self) -> (Effect, Holds) {
        match (self, self.method()) {
            (Self::Rest(Some(operation)), _) => (operation.effect, operation.holds),
            (_, Some(method)) => (method.effect(), method.holds()),
            (_, None) => (Effect::Read, Holds::Nothing),
        }
    }
}

/// Returns whether the request is a gRPC call, meaning an HTTP/2 `POST` with a protobuf body.
fn is_grpc(head: &Parts) -> bool {
    let of_grpc = |content_type: &[u8]| {
        content_type
            .strip_prefix(b"application/grpc")
            .is_some_and(|rest| {
                let rest = rest.strip_prefix(b"+proto").unwrap_or(rest);
                rest.is_empty() || rest.starts_with(b";")
            })
    };
    head.version == Version::HTTP_2
        && head.method == http::Method::POST
        && head
            .headers
            .get(CONTENT_TYPE)
            .is_some_and(|value| of_grpc(value.as_bytes()))
}

/// Collapses the leading slashes in the path, or returns `None` if there's only one. Clients whose
/// endpoint has a trailing slash send paths like `//v3/kv/range`.
fn with_one_slash(uri: &Uri) -> Option<Uri> {
    let path = uri.path_and_query()?.as_str();
    let rest = path.strip_prefix("//")?.trim_start_matches('/');
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(format!("/{rest}").parse().ok()?);
    Uri::from_parts(parts).ok()
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn request(version: Version, method: http::Method, content_type: &'static str) -> Parts {
        let request = Request::builder()
            .version(version)
            .method(method)
            .header(CONTENT_TYPE, content_type);
        request.body(()).expect("a request").into_parts().0
    }

    #[test]
    fn leading_slashes_in_path_are_collapsed() {
        let cleaned =
            |uri: &str| with_one_slash(&uri.parse().expect("a URI")).map(|uri| uri.to_string());
        assert_eq!(
            cleaned("//v3/kv/range?a=//b").as_deref(),
            Some("/v3/kv/range?a=//b")
        );
        assert_eq!(
            cleaned("http://host:1///v3//x").as_deref(),
            Some("http://host:1/v3//x")
        );
        assert_eq!(cleaned("/v1/keys//x"), None);
    }

    #[test]
    fn grpc_request_is_recognized_by_its_http_version_and_method_and_content_type() {
        for content_type in [
            "application/grpc",
            "application/grpc+proto",
            "application/grpc; charset=utf-8",
        ] {
            assert!(
                is_grpc(&request(Version::HTTP_2, http::Method::POST, content_type)),
                "{content_type}"
            );
        }
        for content_type in [
            "application/grpc-web",
            "application/grpc-web+proto",
            "application/grpc+json",
            "text/plain",
        ] {
            assert!(
                !is_grpc(&request(Version::HTTP_2, http::Method::POST, content_type)),
                "{content_type}"
            );
        }
        assert!(!is_grpc(&request(
            Version::HTTP_11,
            http::Method::POST,
            "application/grpc"
        )));
        assert!(!is_grpc(&request(
            Version::HTTP_2,
            http::Method::GET,
            "application/grpc"
        )));
    }

    fn rest(effect: Effect, holds: Holds) -> Operation {
        Operation::Rest(Some(Box::leak(Box::new(RestOperation {
            method: http::Method::GET,
            route: String::new(),
            is_in_namespace: false,
            callers: Callers::Readers,
            effect,
            holds,
            renewal: None,
        }))))
    }

    #[test]
    fn purpose_depends_on_declared_facts() {
        let grpc = |path| Operation::Grpc(Method::from_grpc_path(path));
        let gateway = |path| Operation::Gateway(Method::from_gateway_path(path));
        for (operation, expected) in [
            (grpc("/v3lockpb.Lock/Unlock"), Purpose::Keepalives),
            (gateway("/v3/lock/unlock"), Purpose::Keepalives),
            (gateway("/v3beta/lease/%6beepalive"), Purpose::Keepalives),
            (
                grpc("/etcdserverpb.Lease/LeaseKeepAlive"),
                Purpose::Keepalives,
            ),
            (rest(Effect::Keepalive, Holds::Nothing), Purpose::Keepalives),
            (rest(Effect::Keepalive, Holds::Stream), Purpose::Requests),
            (grpc("/etcdserverpb.Watch/Watch"), Purpose::Streams),
            (gateway("/v3/watch"), Purpose::Streams),
            (rest(Effect::Read, Holds::Stream), Purpose::Streams),
            (grpc("/v3lockpb.Lock/Lock"), Purpose::Requests),
            (gateway("/v3/kv/range"), Purpose::Requests),
            (gateway("/v3/unknown/lease/revoke"), Purpose::Requests),
            (rest(Effect::Read, Holds::Waiter), Purpose::Requests),
            (Operation::Rest(None), Purpose::Requests),
        ] {
            assert_eq!(operation.purpose(), expected, "{operation:?}");
        }
    }

    fn methods_where(rule: fn(Operation) -> bool) -> Vec<Method> {
        let follows = |method: &Method| {
            let [direct, translated] =
                [Operation::Grpc, Operation::Gateway].map(|api| rule(api(Some(*method))));
            assert_eq!(direct, translated, "{method}");
            direct
        };
        Method::ALL.into_iter().filter(follows).collect()
    }

    #[test]
    fn rate_limit_exempts_only_keepalives_releases_watches_and_logins() {
        assert_eq!(
            methods_where(|operation| !operation.is_rate_limited()),
            [
                Method::Watch,
                Method::LeaseRevoke,
                Method::LeaseKeepAlive,
                Method::Authenticate,
                Method::Unlock,
                Method::Resign
            ]
        );
    }

    #[test]
    fn only_watches_and_waits_reserve_their_connection() {
        assert_eq!(
            methods_where(Operation::stays_open),
            [
                Method::Watch,
                Method::Lock,
                Method::Campaign,
                Method::Observe
            ]
        );
    }

    #[test]
    fn only_logins_skip_authentication() {
        let skips =
            |operation: Operation| matches!(operation.authentication(), Authentication::Never);
        assert_eq!(methods_where(skips), [Method::Authenticate]);
    }
}

//! Decides which part of a client's memory account pays for a request, based on how the request's
//! operation is declared.
//!
//! Each part has its own limit, so open streams can't starve requests, and neither streams nor
//! requests can starve keepalives.

use admission::Purpose;
use http::Request;

use crate::methods::Method;
use crate::operation::{Effect, Holds};
use crate::rest_operations::RestOperations;

/// Returns the purpose of the gRPC method in `called`. If `called` is `None`, returns the purpose
/// of the matching operation in `rest`.
pub(crate) fn purpose_of<B>(
    request: &Request<B>,
    called: Option<Method>,
    rest: &RestOperations,
) -> Purpose {
    if let Some(called) = called {
        return purpose(called.effect(), called.holds());
    }
    rest.find(request.method(), request.uri().path())
        .map_or(Purpose::Requests, |operation| {
            match (operation.effect.is_exempt(), operation.holds) {
                // A session's stream waits for grants and renews nothing, so it must not use up the
                // reserve for keepalives.
                (true, Holds::Stream) => Purpose::Requests,
                _ => purpose(operation.effect, operation.holds),
            }
        })
}

const fn purpose(effect: Effect, holds: Holds) -> Purpose {
    if effect.is_exempt() {
        return Purpose::Keepalives;
    }
    match holds {
        Holds::Stream => Purpose::Streams,
        Holds::Nothing | Holds::Waiter => Purpose::Requests,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rest_operations::RestOperation;

    #[test]
    fn purpose_depends_on_operation_not_key_or_accept_header() {
        let rows = [
            ("/v1/sessions/{id}/events", Effect::Keepalive, Holds::Stream),
            ("/v1/watch", Effect::Read, Holds::Stream),
            ("/v1/kv/{*key}", Effect::Read, Holds::Waiter),
        ];
        let rest = RestOperations::new(rows.map(|(route, effect, holds)| RestOperation {
            method: http::Method::GET,
            route: route.to_owned(),
            effect,
            holds,
        }));
        for (path, expected) in [
            ("/v3lockpb.Lock/Unlock", Purpose::Keepalives),
            ("/v3/lock/unlock", Purpose::Keepalives),
            ("/v3beta/lease/%6beepalive", Purpose::Keepalives),
            ("/etcdserverpb.Lease/LeaseKeepAlive", Purpose::Keepalives),
            ("/v1/sessions/1f/events", Purpose::Requests),
            ("/etcdserverpb.Watch/Watch", Purpose::Streams),
            ("/v3/watch", Purpose::Streams),
            ("/v1/watch", Purpose::Streams),
            ("/v3lockpb.Lock/Lock", Purpose::Requests),
            ("/v3/kv/range", Purpose::Requests),
            ("/v3/unknown/lease/revoke", Purpose::Requests),
            ("/v1/kv/lease/revoke", Purpose::Requests),
            ("/v1/kv/events", Purpose::Requests),
            ("/v1/kv/watch", Purpose::Requests),
        ] {
            let request = Request::get(path)
                .header("accept", "text/event-stream")
                .body(())
                .unwrap();
            let called = Method::from_grpc_path(path).or(Method::from_gateway_path(path));
            assert_eq!(purpose_of(&request, called, &rest), expected, "{path}");
        }
    }
}

//! Runs streams, waiting reads, parties of barriers and candidates with priorities at the [pace](api::Pace) of their user.

use axum::extract::Request;
use axum::http::Method;
use axum::response::Response;

use crate::events::framing::is_stream;
use crate::middleware::namespace_quota::may_wait;
use crate::request::caller;
use crate::state::Rest;

/// Paces a read, a party or a candidate that waits, and the body of a stream. Other requests pass unchanged.
pub(crate) async fn pace<F>(rest: &Rest, request: Request, next: impl FnOnce(Request) -> F) -> Response
where
    F: Future<Output = Response>,
{
    if !is_paced(&request) {
        return next(request).await;
    }
    let (mut parts, body) = request.into_parts();
    let user = caller::identify_early(&mut parts, rest).await;
    let request = Request::from_parts(parts, body);
    let response = if may_wait(&request) { rest.paces.of(&user).run(next(request)).await } else { next(request).await };
    if is_stream(&response) { rest.paces.of(&user).stream(response) } else { response }
}

/// Whether a request may follow many keys. A party of a barrier follows all others, and so does a candidate with a priority. A claim
/// waits only for its own turn.
fn is_paced(request: &Request) -> bool {
    let segments = || request.uri().path().rsplit('/');
    request.method() == Method::GET
        || segments().take(2).any(|segment| segment == "parties")
        || segments().skip(2).take(2).any(|segment| segment == "priority-elections")
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    #[test]
    fn parties_are_paced_and_claims_are_not() {
        for (method, path, expected) in [
            (Method::POST, "/v1/cyclic-barriers/a/parties", true),
            (Method::PUT, "/v1/double-barriers/a/parties/1f", true),
            (Method::POST, "/v1/priority-elections/a/candidates", true),
            (Method::PUT, "/v1/ns/b/priority-elections/a/candidates/1f", true),
            (Method::POST, "/v1/elections/a/candidates", false),
            (Method::PUT, "/v1/locks/parties/claims/1f", false),
        ] {
            let request = Request::builder().method(method).uri(path).body(Body::empty()).unwrap();
            assert_eq!(is_paced(&request), expected, "{path}");
        }
    }
}

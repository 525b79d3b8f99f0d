//! Runs streams and waiting reads at the [pace](api::Pace) of their user.

use axum::extract::Request;
use axum::http::Method;
use axum::response::Response;

use crate::events::framing::is_stream;
use crate::middleware::namespace_quota::may_wait;
use crate::request::caller;
use crate::state::Rest;

/// Paces a read that waits, and the body of a stream. Other requests pass unchanged.
pub(crate) async fn pace<F>(rest: &Rest, request: Request, next: impl FnOnce(Request) -> F) -> Response
where
    F: Future<Output = Response>,
{
    if request.method() != Method::GET {
        return next(request).await;
    }
    let (mut parts, body) = request.into_parts();
    let user = caller::identify_early(&mut parts, rest).await;
    let request = Request::from_parts(parts, body);
    let response = if may_wait(&request) { rest.paces.of(&user).run(next(request)).await } else { next(request).await };
    if is_stream(&response) { rest.paces.of(&user).stream(response) } else { response }
}

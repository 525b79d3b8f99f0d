//! Runs streams, waiting reads and the costly requests of authenticated users at the
//! [pace](api::Pace) of their user.

use std::pin::pin;

use axum::extract::{MatchedPath, Request};
use axum::http::Method;
use axum::response::Response;

use crate::events::framing::is_stream;
use crate::middleware::namespace_quota::may_wait;
use crate::request::caller;
use crate::routes::Work;
use crate::state::Rest;

/// Paces reads, writes that wait or are [costly](Work), and the body of a stream. Other requests
/// pass unchanged.
pub(crate) async fn pace<F>(
    rest: &Rest,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response
where
    F: Future<Output = Response>,
{
    let work = request
        .extensions()
        .get::<MatchedPath>()
        .and_then(|route| rest.work.get(route.as_str()))
        .copied();
    let is_read = request.method() == Method::GET;
    let is_costly = work == Some(Work::Costly) || (is_read && work != Some(Work::Light));
    let is_waiting_write = !is_read
        && rest.handle.auth().is_enabled()
        && (work == Some(Work::Waiting) || may_wait(&request));
    if !is_read && !is_costly && !is_waiting_write {
        return next(request).await;
    }
    let (mut parts, body) = request.into_parts();
    let tenant = caller::identify_early(&mut parts, rest).await;
    if is_costly && !is_read {
        parts.extensions.insert(rest.paces.of(&tenant));
    }
    let request = Request::from_parts(parts, body);
    if is_waiting_write && !is_costly {
        let response = pin!(next(request));
        return rest.paces.run_waiting(&tenant, response).await;
    }
    let is_paced = (is_costly && !tenant.is_empty()) || may_wait(&request);
    let response = if is_paced {
        rest.paces.of(&tenant).run(next(request)).await
    } else {
        next(request).await
    };
    if is_stream(&response) {
        rest.paces.of(&tenant).stream(response)
    } else {
        response
    }
}

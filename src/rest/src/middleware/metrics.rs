//! Counts requests of this API for the metrics page.

use api::Requests;
use axum::extract::{MatchedPath, Request};
use axum::response::Response;
use node::recording_waits;

use crate::events::framing::keep_with_stream;
use crate::problem::Problem;

/// Counts a request to `/v1`, and its response.
pub(crate) async fn count<F>(
    requests: &Requests,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response
where
    F: Future<Output = Response>,
{
    let Some(route) = route_of(&request) else {
        return next(request).await;
    };
    recording_waits(async {
        let mut in_progress = requests.begin(request.method(), route);
        let response = next(request).await;
        let problem = response
            .extensions()
            .get::<Problem>()
            .map_or("", |problem| problem.kind().slug());
        in_progress.record_response(response.status(), problem);
        keep_with_stream(response, || in_progress.open_stream())
    })
    .await
}

/// The route without a namespace, with parameters in the notation of OpenAPI.
fn route_of(request: &Request) -> Option<String> {
    let Some(route) = request.extensions().get::<MatchedPath>() else {
        return request
            .uri()
            .path()
            .starts_with("/v1/")
            .then(|| api::OTHER_ROUTE.to_owned());
    };
    let route = route.as_str();
    route
        .starts_with("/v1")
        .then(|| route.replacen("/ns/{ns}", "", 1).replace("{*", "{"))
}

//! Limits the request rate of an address and of a user. Requests that keep a session alive or
//! release something are exempt.

use std::time::Duration;

use api::{Allowance, is_never_refused};
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use node::Limit;

use crate::problem::{Kind, Problem};

/// Delay before the next try: limits are for one second.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Refuses a request above the rate of its address, unless the request is exempt.
pub(crate) async fn enforce<F>(request: Request, next: impl FnOnce(Request) -> F) -> Response
where
    F: Future<Output = Response>,
{
    let is_one_too_many = |allowance: &Allowance| {
        !is_never_refused(request.method(), request.uri().path()) && !allowance.has_one_more()
    };
    if request
        .extensions()
        .get::<Allowance>()
        .is_some_and(is_one_too_many)
    {
        return refusal(
            Limit::AddressRate,
            "too many requests from this address in a second",
        )
        .into_response();
    }
    next(request).await
}

/// The response to a request above a rate.
pub(crate) fn refusal(limit: Limit, detail: &str) -> Problem {
    Problem::new(Kind::TooManyRequests, detail)
        .retry_after(RETRY_AFTER)
        .by_limit(limit)
}

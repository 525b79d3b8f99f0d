//! Limits the request rate of an address and of a user. Requests that keep a session alive or
//! release something are exempt.

use std::time::Duration;

use axum::extract::Request;
use node::Limit;
use server::AddressRate;

use crate::problem::{Kind, Problem};

/// Delay before the next try: limits are for one second.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Refuses a request above the rate of its address.
pub(crate) fn enforce(request: &Request) -> Result<(), Problem> {
    if request
        .extensions()
        .get::<AddressRate>()
        .is_some_and(|rate| !rate.try_acquire())
    {
        return Err(refusal(
            Limit::AddressRate,
            "too many requests from this address in a second",
        ));
    }
    Ok(())
}

/// The response to a request above a rate.
pub(crate) fn refusal(limit: Limit, detail: &str) -> Problem {
    Problem::new(Kind::TooManyRequests, detail)
        .retry_after(RETRY_AFTER)
        .by_limit(limit)
}

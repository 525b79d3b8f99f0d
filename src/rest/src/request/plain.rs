//! Extracts the caller and the target for operations that don't have query parameters.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use recipes::Resource;

use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::path::Params;
use crate::request::query::Query;
use crate::state::Rest;

/// Extracts the caller and the part of the path that names the target, and rejects any query
/// parameters.
pub(crate) struct Plain<T = Resource>(pub(crate) Caller, pub(crate) T);

impl<T: FromRequestParts<Rest, Rejection = Problem> + Send> FromRequestParts<Rest> for Plain<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let caller = Caller::from_request_parts(parts, rest).await?;
        let target = T::from_request_parts(parts, rest).await?;
        Query::<()>::from_request_parts(parts, rest).await?;
        Ok(Self(caller, target))
    }
}

impl FromRequestParts<Rest> for Resource {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        Params::of(rest)?.resource()
    }
}

//! Parses the header that tells a member what to do when a client closes its session stream.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use utoipa::IntoParams;

use crate::problem::Problem;
use crate::request::header::is_switched_on;
use crate::state::Rest;

/// What a stream's client asked us to do when it disconnects.
#[derive(Debug, IntoParams)]
#[into_params(parameter_in = Header)]
pub(crate) struct OnClose {
    /// Set to `withdraw-queued` to leave every wait queue if your connection closes, as it does
    /// when your process crashes. Claims that have been granted are never affected. Only the
    /// session's owner can use this header.
    #[param(rename = "Quorate-On-Close", value_type = String, required = false)]
    pub(super) withdraws_queued: bool,
}

impl FromRequestParts<Rest> for OnClose {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &Rest) -> Result<Self, Problem> {
        let withdraws_queued =
            is_switched_on(&parts.headers, "Quorate-On-Close", "withdraw-queued")?;
        Ok(Self { withdraws_queued })
    }
}

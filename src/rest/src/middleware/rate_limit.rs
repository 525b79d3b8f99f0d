//! Limits the request rate of an address.

use axum::extract::Request;
use server::AddressRate;

use crate::problem::Problem;

/// Refuses a request above the rate of its address.
pub(crate) fn enforce(request: &Request) -> Result<(), Problem> {
    if let Some(rate) = request.extensions().get::<AddressRate>() {
        rate.admit()?;
    }
    Ok(())
}

//! Enforces rate limits per address, user, and namespace across all APIs.
//!
//! Each member keeps its own counts in memory. All the limits are built on [`Rate`], and every
//! rejection carries an [`Allowance`] for the response headers. Keepalives and releases are exempt,
//! since throttling a keepalive could cost a client its locks.

mod addresses;
mod allowance;
mod namespaces;
mod rate;
mod users;

pub(crate) use addresses::AddressRates;
pub use allowance::{Allowance, RateExceeded};
pub(crate) use allowance::{RATE_LIMIT, RATE_LIMIT_POLICY};
pub use namespaces::{NamespaceQuotas, QuotaReport, QuotaSlot, QuotaUsage};
pub(crate) use users::UserRates;

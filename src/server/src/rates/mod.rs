//! Rate limits for all APIs: of an address, of a user, and of a namespace.
//!
//! Each member counts by itself, in memory. All rates use [`Rate`], and each refusal has an
//! [`Allowance`] for its headers. Keepalives and releases are exempt, because a throttled keepalive
//! loses locks.

mod allowance;
mod namespaces;
mod rate;
mod users;

pub use allowance::{Allowance, RateExceeded};
pub(crate) use allowance::{RATE_LIMIT, RATE_LIMIT_POLICY};
pub use namespaces::{NamespaceQuotas, QuotaReport, QuotaSlot, QuotaUsage};
pub(crate) use rate::Rate;
pub use users::UserRates;

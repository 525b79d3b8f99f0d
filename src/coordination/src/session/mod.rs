//! Manages sessions and reports on what they hold.
//!
//! A session is a lease plus a record that describes the client. When a session ends, so do its
//! claims.

mod claims;
mod deliveries;
pub(crate) mod ended_sessions;
mod events;
pub(crate) mod feed;
mod holdings;
mod notice;
pub(crate) mod open;
mod queued_claims;
mod record;
pub(crate) mod renewal;

pub use claims::{ClaimState, ListedClaim, SessionClaim};
pub use deliveries::Delivery;
pub use events::{Event, Events, Snapshot};
pub use feed::Loss;
pub use holdings::{Holdings, has_outlived_its_claim, list_holdings, read_holdings};
pub use notice::Notice;
pub use open::{
    RepeatedSession, Session, SessionRequest, find_own, find_record, find_to_close, is_open, open,
    record, resolve,
};
pub use record::{SessionRecord, TEXT_BYTES_MAX};
pub use renewal::{renew_for_retry, while_renewing};

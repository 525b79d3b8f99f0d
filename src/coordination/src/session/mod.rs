//! Sessions: leases with a record that describes their client. The claims of a session end with it.

mod claims;
mod deliveries;
mod disconnect_grace;
mod events;
pub(crate) mod feed;
mod notice;
pub(crate) mod open;
mod record;
pub(crate) mod renewal;
pub(crate) mod streams;

pub use claims::{ClaimState, SessionClaim, claims_of};
pub use deliveries::{Delivery, deliveries_of};
pub use disconnect_grace::{DisconnectGrace, disconnect_grace};
pub use events::{Event, Events, Loss, Presence, Snapshot};
pub use notice::{Notice, NoticeKind};
pub use open::{
    Session, SessionRequest, find_own, find_record, find_to_close, is_open, local_record, open,
    record, resolve,
};
pub use record::{SessionRecord, TEXT_BYTES_MAX};
pub use renewal::while_renewing;

//! The waits at barriers of every kind, and at latches.

mod party_names;
mod plain;
mod rounds;

pub(crate) use party_names::SharedNames;
pub use party_names::{PartyNames, party_names};
pub use plain::{GateWait, wait_until_free};
pub use rounds::{Seen, Waited, arrive, read, wait_again, wait_for_latch};

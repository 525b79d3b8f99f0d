//! The waits at barriers of every kind, and at latches.

mod kinds;
mod party_names;
mod plain;
mod rounds;
mod shared_names;

pub use kinds::other_kind;
pub use party_names::party_names;
pub use plain::{GateWait, wait_until_free};
pub use rounds::{Seen, Waited, arrive, read, wait_again, wait_for_latch};
pub use shared_names::PartyNames;
pub(crate) use shared_names::SharedNames;

//! Barriers of all kinds, and latches.
//!
//! A plain barrier, or gate, is one key (`simple`). Cyclic barriers and latches have named parties,
//! and share one state machine (`state`, `arrival`).

mod arrival;
mod simple;
mod state;

pub use arrival::{AbortBarrier, Arrive, BarrierOutcome};
pub use simple::{HoldBarrier, HoldOutcome, ReleaseBarrier};
pub use state::{
    Arrival, Barrier, BarrierKeys, PARTIES_MAX, REASON_BYTES_MAX, Refusal, party_name,
};

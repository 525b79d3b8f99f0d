//! Barriers of every kind, and latches.

mod latch;
mod parties;
mod plain;

pub use latch::{drop_latch, set_latch, wait_for_latch};
pub use parties::{LeaveStatus, WaitOutcome, arrive, enter, leave, round};
pub use plain::wait_until_free;

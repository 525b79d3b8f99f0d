//! Synchronisers: barriers, a latch, a counter, groups, a work queue and schedules, one recipe a
//! file.
//!
//! Parties are keys. Further state of a recipe is a text of decimal numbers under a key of its own,
//! for all to read. Keys and leases alone decide: a party whose session has ended no longer exists.

mod barrier;
mod counter;
mod cyclic_barrier;
mod double_barrier;
mod group;
mod keys;
mod latch;
mod numbers;
mod schedule;
mod work_queue;

pub use barrier::{HoldBarrier, HoldOutcome};
pub use counter::{CounterOutcome, Increment, SetCounter, number};
pub use cyclic_barrier::{Arrive, ArriveOutcome, cycle};
pub use double_barrier::{Enter, EnterOutcome, Leave, LeaveOutcome, Round};
pub use group::{Join, JoinOutcome};
pub use keys::NoSession;
pub(crate) use keys::write;
pub use latch::{CountDown, DropLatch, LATCH_COUNT_MAX, LatchOutcome, SetLatch, remaining};
pub use schedule::{Schedule, ScheduleOutcome, ScheduleSpec, ScheduleTimer, SetSchedule, Tick};
pub use work_queue::{
    DEAD_SUFFIX, HOLDS, Send, Settle, SettleOutcome, Take, TakeOutcome, UNHANDLED, Verdict,
    is_delay,
};

#[cfg(test)]
mod tests;

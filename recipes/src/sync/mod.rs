//! Synchronisers: barriers, a latch, a counter, groups, a work queue, schedules and priority
//! elections, one recipe a file.
//!
//! Parties are keys. Further state of a recipe is a text of decimal numbers under a key of its own,
//! for all to read. Keys and leases alone decide: a party whose session has ended no longer exists.

mod barrier;
pub(crate) mod candidate;
mod counter;
mod cyclic_barrier;
mod double_barrier;
mod group;
mod keys;
mod latch;
mod numbers;
mod priority_election;
mod schedule;
mod succession;
mod work_queue;

pub use barrier::{HoldBarrier, HoldOutcome};
pub use candidate::Candidate;
pub use counter::{CounterOutcome, Increment, SetCounter, number};
pub use cyclic_barrier::{Arrive, ArriveOutcome, cycle};
pub use double_barrier::{Enter, EnterOutcome, Leave, LeaveOutcome, Round};
pub use group::{Join, JoinOutcome};
pub use keys::NoSession;
pub(crate) use keys::write;
pub use latch::{CountDown, DropLatch, LATCH_COUNT_MAX, LatchOutcome, SetLatch, remaining};
pub use priority_election::{
    Announce, AnnounceOutcome, FillVacancy, Nominate, NominateOutcome, Rank, Ranking, StepDown,
    StepDownOutcome, candidacy_of_leader, candidates_for, election_led, leadership,
};
pub use schedule::{Schedule, ScheduleOutcome, ScheduleTimer, SetSchedule, Tick, Timetable};
pub use succession::successor;
pub use work_queue::{Send, Settle, SettleOutcome, Take, TakeOutcome, Verdict, is_delay};

#[cfg(test)]
mod tests;

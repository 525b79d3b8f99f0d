//! Recipes other than claims: barriers, latches, counters, groups, queues, schedules and
//! configuration.
//!
//! `recipes` defines what their commands do. This module proposes them, and waits until the keys of
//! a recipe meet a condition.

pub(crate) mod client_wait;
pub(crate) mod cron;
pub(crate) mod idempotency;
pub(crate) mod key_follower;
pub(crate) mod large_values;
pub(crate) mod queue_census;
pub(crate) mod queues;
pub(crate) mod response_leases;
pub(crate) mod response_limits;
pub(crate) mod shared_follower;
pub(crate) mod synchronisers;
pub(crate) mod timer_clock;

#[cfg(test)]
mod wrong_clock_tests;

//! Barriers, latches, counters, groups, queues and schedules.

pub(crate) mod barriers;
pub(crate) mod counters;
pub(crate) mod cyclic_barriers;
pub(crate) mod double_barriers;
pub(crate) mod groups;
pub(crate) mod latches;
pub(crate) mod parties;
pub(crate) mod queues;
pub(crate) mod schedules;

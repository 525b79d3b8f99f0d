//! Commands that use the REST API: lists, locks, elections, configurations, queues, schedules
//! and sessions. etcdctl does not have them.

pub(crate) mod configuration;
pub(crate) mod draft;
pub(crate) mod follow;
pub(crate) mod lock;
pub(crate) mod queue;
pub(crate) mod resource;
pub(crate) mod rest;
pub(crate) mod rollout;
pub(crate) mod schedule;
pub(crate) mod session;

//! Implements the REST API commands that etcdctl doesn't have. They cover lists, locks, elections,
//! barriers, configurations, queues, schedules, and sessions.

pub(crate) mod barrier;
pub(crate) mod config;
pub(crate) mod election;
mod etcdctl_rival;
pub(crate) mod history;
mod leader_health;
pub(crate) mod lock;
mod probe;
pub(crate) mod queue;
pub(crate) mod resource;
pub(crate) mod rest;
mod role;
pub(crate) mod schedule;
pub(crate) mod script;
pub(crate) mod session;
pub(crate) mod unlock;
pub(crate) mod wait_queue;

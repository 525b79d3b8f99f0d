//! Commands that use the REST API: lists, locks of other clients, configurations, queues, schedules
//! and sessions. etcdctl does not have them.

pub(crate) mod configuration;
pub(crate) mod draft;
pub(crate) mod follow;
pub(crate) mod queue;
pub(crate) mod resource;
pub(crate) mod rest;
pub(crate) mod rollout;
pub(crate) mod schedule;
pub(crate) mod session;

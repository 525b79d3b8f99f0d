//! Support for blocking requests, shared by the recipes.
//!
//! `waiters` wakes a request once its claim is decided, and `range_watcher` watches keys until a
//! condition holds. When a client goes away, `claim_guard` and `withdrawals` withdraw its claims.

pub(crate) mod claim_guard;
pub(crate) mod client_wait;
pub(crate) mod draining;
pub(crate) mod local_contenders;
pub(crate) mod range_watcher;
mod step;
pub(crate) mod waiters;
pub(crate) mod watched_keys;
pub(crate) mod withdrawals;

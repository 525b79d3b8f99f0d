//! Code that the recipes share for requests that wait. It wakes a request when its claim is decided
//! (`waiters`), follows keys until a condition holds (`key_follower`), and withdraws the claims of
//! clients that have left (`claim_guard`, `withdrawals`).

pub(crate) mod claim_guard;
pub(crate) mod client_wait;
pub(crate) mod followed_keys;
pub(crate) mod key_follower;
pub(crate) mod local_contenders;
mod step;
pub(crate) mod waiters;
pub(crate) mod withdrawals;

//! Provides the middleware that runs on every route: the response envelope, metrics, audit logging,
//! admission, and quotas.

pub(crate) mod audit;
mod checks;
mod denial;
pub(crate) mod envelope;
pub(crate) mod namespace_quota;
pub(crate) mod required_scope;
pub(crate) mod stack;
pub(crate) mod stream_ticket;
pub(crate) mod tickets;

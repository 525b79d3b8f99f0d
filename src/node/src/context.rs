//! The parts of a member that its tasks and its [`Handle`](crate::Handle) share.

use std::sync::Arc;

use consensus::{Execution, Owner};
use state::Reader;

use crate::metrics::Metrics;
use crate::proposer::Proposer;

/// Access to the replicated state on behalf of this member.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) identity: Owner,
    pub(crate) execution: Execution,
    pub(crate) consensus: consensus::Handle,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) reader: Reader,
    pub(crate) metrics: Arc<Metrics>,
}

//! The parts of a member that its tasks share with the [`Handle`](crate::Handle).

use std::sync::Arc;

use consensus::{Execution, Owner};
use state::Reader;

use crate::metrics::Metrics;
use crate::peer_checks::clocks::Clocks;
use crate::proposer::Proposer;
use crate::token_floor::{Moment, TokenFloor};
use crate::writes::writer::Writer;

/// Provides access to the replicated state on this member's behalf.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) identity: Owner,
    pub(crate) execution: Execution,
    pub(crate) consensus: consensus::Handle,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) writer: Arc<Writer>,
    pub(crate) reader: Reader,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) clocks: Arc<Clocks>,
    pub(crate) token_floor: Arc<TokenFloor>,
}

impl Context {
    /// Returns the latest time that a majority of the voters' clocks have reached, in Unix
    /// milliseconds. Returns `None` until this member has heard from a majority.
    pub(crate) fn majority_clock_ms(&self) -> Option<u64> {
        let mut clocks = self.voter_clocks_ms();
        // Unknown clocks sort as the earliest.
        clocks.sort_unstable();
        *clocks.iter().nth_back(clocks.len() / 2)?
    }

    /// Returns the time on each voter's clock, or `None` if this member hasn't heard from the voter.
    pub(crate) fn voter_clocks_ms(&self) -> Vec<Option<u64>> {
        let clock_of = |id| {
            if id == self.identity.member {
                Some(self.proposer.wall_clock_ms())
            } else {
                self.clocks.get(id)
            }
        };
        let members = self.consensus.members();
        let voters = members.iter().filter(|member| member.votes);
        voters.map(|voter| clock_of(voter.id)).collect()
    }

    pub(crate) fn now(&self) -> Moment {
        Moment::now(self.consensus.peer_restarts())
    }
}

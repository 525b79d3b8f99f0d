//! The names of parties that the timeouts of one round share.

use std::sync::Arc;

use admission::WeakMap;
use bytes::Bytes;
use model::Revision;
use node::MemoryReservation;
use recipes::barrier::Barrier;
use tokio::sync::OnceCell;

/// Up to 100 names of each group, in the order of their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartyNames {
    /// Parties that have arrived in the round.
    pub arrived: Vec<String>,
    /// Parties of the round before that have not. So round 1 has none.
    pub missing: Vec<String>,
}

type NamesCell = OnceCell<(PartyNames, Option<MemoryReservation>)>;

/// The names by prefix, create revision, round and number of arrivals, which together fix them.
#[derive(Debug, Default)]
pub(crate) struct SharedNames(WeakMap<(Bytes, Revision, u64, u64), NamesCell>);

impl SharedNames {
    /// The place of a barrier's names. They stay in memory while a request has it.
    pub(super) fn cell(&self, prefix: &Bytes, barrier: &Barrier) -> Arc<NamesCell> {
        let id = (
            prefix.clone(),
            barrier.create_revision,
            barrier.round,
            barrier.arrived,
        );
        self.0.get_or_create(&id, Arc::default)
    }
}

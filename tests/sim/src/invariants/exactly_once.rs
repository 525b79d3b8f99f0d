//! Checks that no proposal is committed twice, even though members resend proposals after a leader
//! change.
//!
//! The history checker only notices a duplicate that changes what a client sees. Here we look at
//! the log itself, so we also catch duplicates that happened to be harmless.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use proto::quoratepb::EntryKind;

use crate::message::{Message, MessageObserver};
use crate::network::NodeIndex;
use crate::trace::{Trace, violation};

/// Every entry that a leader has sent, keyed by term and index.
#[derive(Clone, Default)]
pub(crate) struct Proposals(Arc<Mutex<BTreeMap<(u64, u64), Entry>>>);

#[derive(Clone, Copy)]
struct Entry {
    /// The proposal's ID, if the entry holds a command.
    proposal: Option<u64>,
    /// The previous entry's term and index.
    previous: Option<(u64, u64)>,
}

impl MessageObserver for Proposals {
    fn sent(&mut self, _from: NodeIndex, _to: NodeIndex, message: &Message<'_>) {
        let Message::Append(request) = message else {
            return;
        };
        let mut entries = self.0.lock();
        let mut previous = request.prev_log_id.map(|id| (id.term, id.index));
        for entry in &request.entries {
            let Some(id) = entry.log_id else { continue };
            let proposal = model::Proposal::id_of(&entry.payload)
                .filter(|_| entry.kind() == EntryKind::Command);
            entries.insert((id.term, id.index), Entry { proposal, previous });
            previous = Some((id.term, id.index));
        }
    }
}

impl Proposals {
    /// Walks the committed log backward from `last`, looking for a repeated proposal.
    pub(crate) fn check(&self, trace: &Trace, last: Option<wal::LogId>) {
        let entries = self.0.lock();
        let mut committed_at = BTreeMap::new();
        let mut next = last.map(|id| (id.term, id.index));
        while let Some((id, entry)) = next.and_then(|id| entries.get_key_value(&id)) {
            if let Some(proposal) = entry.proposal
                && let Some(again) = committed_at.insert(proposal, id)
            {
                violation!(
                    trace,
                    "exactly once",
                    "proposal {proposal:x} was committed as both {id:?} and {again:?}"
                );
            }
            next = entry.previous;
        }
    }
}

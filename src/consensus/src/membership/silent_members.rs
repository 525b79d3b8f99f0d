//! Members that do not respond to the leader, with the number of checks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

/// Number of consecutive checks at which each member has not responded to this leader. Clones are
/// cheap and share all state.
#[derive(Clone, Debug, Default)]
pub(crate) struct SilentMembers(Arc<Mutex<BTreeMap<u64, u32>>>);

impl SilentMembers {
    /// Members that have not responded for at least this many checks. A new leader begins with
    /// none, so each member gets its time.
    pub(crate) fn silent(&self, least: u32) -> BTreeSet<u64> {
        self.0
            .lock()
            .iter()
            .filter(|(_, count)| **count >= least)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Counts one check of `members`, of which `active` have responded.
    pub(crate) fn count(&self, members: impl Iterator<Item = u64>, active: &BTreeSet<u64>) {
        let mut silent_members = self.0.lock();
        let missing = members.filter(|id| !active.contains(id));
        *silent_members = missing
            .map(|id| (id, silent_members.get(&id).map_or(1, |count| count + 1)))
            .collect();
    }

    /// Resets all counts.
    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }
}

//! Finds stuck members: they respond to heartbeats, but take none of the entries that they lack.
//!
//! A heartbeat is small and needs no disk. So it passes a link that drops large packets, and a
//! member whose disk has stalled. Such a member adds nothing to a quorum. Any progress of its log
//! or of a snapshot ends that state, however far behind the member is.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

/// The members that lack entries of this leader. Clones are cheap and share all state.
#[derive(Clone, Debug, Default)]
pub(crate) struct StuckMembers(Arc<Mutex<BTreeMap<u64, Lag>>>);

/// Condition of a member that lacks entries.
#[derive(Debug, Default)]
struct Lag {
    /// Index of its last matching entry at the last check.
    matched: Option<u64>,
    /// Whether it has taken a part of a snapshot since the last check.
    has_taken_data: bool,
    /// Sum of the intervals of the checks at which it has responded, since its last progress.
    waited: Duration,
}

impl StuckMembers {
    /// The members without progress for at least this long.
    pub(crate) fn stuck_for(&self, least: Duration) -> BTreeSet<u64> {
        let lags = self.0.lock();
        let stuck = lags.iter().filter(|(_, lag)| lag.waited >= least);
        stuck.map(|(id, _)| *id).collect()
    }

    /// Records that a member has taken a part of a snapshot.
    pub(crate) fn record_snapshot_progress(&self, member: u64) {
        if let Some(lag) = self.0.lock().get_mut(&member) {
            lag.has_taken_data = true;
        }
    }

    /// Forgets all members.
    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }

    /// Counts one check. `lagging` has the last matching index of each member that lacks entries.
    pub(super) fn count(
        &self,
        lagging: BTreeMap<u64, Option<u64>>,
        responding: &BTreeSet<u64>,
        interval: Duration,
    ) {
        let mut lags = self.0.lock();
        lags.retain(|id, lag| lagging.get(id) == Some(&lag.matched) && !lag.has_taken_data);
        for (_, lag) in lags.iter_mut().filter(|(id, _)| responding.contains(id)) {
            lag.waited += interval;
        }
        for (id, matched) in lagging {
            lags.entry(id).or_default().matched = matched;
        }
    }
}

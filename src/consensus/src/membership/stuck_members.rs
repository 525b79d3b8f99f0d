//! Finds stuck members: they respond to heartbeats, but take none of the entries that they lack.
//!
//! A heartbeat is small and needs no disk. So it passes a link that drops large packets, and a
//! member whose disk has stalled. Such a member adds nothing to a quorum. Any progress of its log
//! or of a snapshot ends that state, however far behind the member is.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;

use crate::handle::Handle;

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
    fn count(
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

impl Handle {
    /// The members that take no entries of this leader.
    pub(crate) fn stuck(&self) -> BTreeSet<u64> {
        self.peers
            .stuck_members()
            .stuck_for(self.config.timing.stuck_after())
    }

    /// Checks the progress of all members, `interval` after the last check, and logs each change.
    pub(crate) fn check_progress(&self, interval: Duration) {
        let before = self.stuck();
        self.peers
            .stuck_members()
            .count(self.lagging(), &self.responding(), interval);
        let stuck = self.stuck();
        let membership = self.effective_membership();
        for (id, info) in membership.nodes() {
            let member = format_args!("{id:x}");
            let name = &info.name;
            match (before.contains(id), stuck.contains(id)) {
                (false, true) => tracing::warn!(
                    name,
                    member,
                    "a member responds to heartbeats, but takes no entries: check the MTU and the \
                     speed of the link to it, and its disk"
                ),
                (true, false) => tracing::info!(name, member, "a member takes entries again"),
                (false, false) | (true, true) => {}
            }
        }
    }

    /// The other members that lack entries, each with its last matching index.
    fn lagging(&self) -> BTreeMap<u64, Option<u64>> {
        let status = self.status();
        // A stalled leader may not have sent its last entries.
        let goal = if self.stall().is_some() {
            status.committed
        } else {
            status.last
        };
        let data = self.leader_lease.data.borrow_watched();
        let members = data.replication.iter().flatten();
        members
            .map(|(id, matched)| (*id, matched.map(|matched| matched.index)))
            .filter(|(id, index)| *id != self.config.member.get() && *index < Some(goal.get()))
            .collect()
    }
}

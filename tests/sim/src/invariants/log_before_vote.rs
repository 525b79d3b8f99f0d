//! A member has most of the committed entries before it becomes a voter. A voter without them would
//! count for the majority, but could not help to commit entries.

use std::collections::BTreeSet;

use model::MemberId;

use crate::cluster::Cluster;
use crate::trace::violation;

/// All members that have ever voted.
#[derive(Default)]
pub(crate) struct Voters {
    known: BTreeSet<MemberId>,
}

impl Voters {
    /// Checks new voters. `last` is the last entry that is known to be committed.
    pub(crate) fn check(&mut self, cluster: &Cluster, last: Option<wal::LogId>) {
        // The first voters begin the cluster with empty logs.
        if self.known.is_empty() && !cluster.voters().is_empty() {
            self.known = cluster
                .disks()
                .iter()
                .filter_map(|(_, disk)| Some(disk.member()?.1))
                .collect();
        }
        for (node, id) in cluster.voters() {
            if !self.known.insert(id) {
                continue;
            }
            // If the member is down or has lost its disk in the meantime, there is nothing to
            // check.
            let log = cluster
                .disk(node)
                .and_then(|disk| disk.written())
                .filter(|log| log.owner.member == id);
            let Some(((log, process), last)) = log.zip(cluster.process(node)).zip(last) else {
                continue;
            };
            // After the member has fetched a state, its log can be empty for a while.
            let end = log
                .last()
                .map_or(0, |end| end.index)
                .max(process.handle.status().applied.get());
            if end * 2 < last.index {
                violation!(
                    cluster.trace,
                    "log before vote",
                    "{node} votes with entries up to {end} of {last:?}"
                );
            }
        }
    }
}

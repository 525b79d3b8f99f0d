//! State machine safety: members have the same data at the same revision, if they have compacted
//! the same history.

use std::collections::BTreeMap;

use model::Revision;

use crate::cluster::Cluster;
use crate::trace::violation;

/// Compares the hashes of all members at the newest common revision.
pub(crate) async fn check(cluster: &Cluster) {
    let processes = cluster.processes();
    let Some(common) = processes
        .iter()
        .map(|(_, process)| process.handle.revision())
        .min()
    else {
        return;
    };
    let mut by_history: BTreeMap<Revision, (u64, u32)> = BTreeMap::new();
    for (node, process) in processes {
        let Ok(hash) = process.handle.maintenance().hash_kv(common).await else {
            continue;
        };
        let (other, known) = *by_history
            .entry(hash.compact_revision)
            .or_insert((node, hash.hash));
        if known != hash.hash {
            violation!(
                cluster.trace,
                "equal hash",
                "{node} and {other} differ at revision {common}"
            );
        }
    }
}

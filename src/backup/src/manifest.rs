//! The small JSON file beside a backup, which says that it was read back and verified.

use model::{ClusterId, Succession};
use node::BackupStatus;
use serde::{Deserialize, Serialize};

/// Description of a verified backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Name of the backup's file in the target.
    pub file: String,
    /// Position in the target. A newer backup has a higher one, whatever the clocks say.
    pub sequence: u64,
    /// Time at which the backup began, in milliseconds since 1970.
    pub time_ms: u64,
    /// Id of the cluster, in hexadecimal.
    pub cluster: String,
    /// Ids of the former clusters that this one would have yielded to, because its recovery was
    /// unconfirmed. The oldest is last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub yields_to: Vec<String>,
    /// The newest revision.
    pub revision: i64,
    /// Number of live keys.
    pub keys: u64,
    /// Size of the file.
    pub bytes: u64,
    /// The hash that `quorate snapshot status` prints.
    pub hash: String,
    /// Version of the program that made the backup.
    pub version: String,
    /// Whether a member's schedule made it. Retention deletes no others.
    pub scheduled: bool,
}

impl Manifest {
    pub(crate) fn new(file: String, sequence: u64, scheduled: bool, status: &BackupStatus) -> Self {
        Self {
            file,
            sequence,
            time_ms: status.origin.time_ms,
            cluster: hexadecimal(status.origin.cluster),
            yields_to: yields_to(status.origin.cluster, &status.state.successions),
            revision: status.state.revision.get(),
            keys: status.state.keys,
            bytes: status.bytes,
            hash: status.hash(),
            version: status.origin.version.clone(),
            scheduled,
        }
    }

    pub(crate) fn is_of(&self, cluster: ClusterId) -> bool {
        self.cluster == hexadecimal(cluster)
    }
}

/// The ids of the ancestors that only unconfirmed recoveries separate from `cluster`.
pub(crate) fn yields_to(cluster: ClusterId, past: &[Succession]) -> Vec<String> {
    let origin = |id: ClusterId| past.iter().find(|recovery| recovery.successor == id);
    std::iter::successors(origin(cluster), |recovery| origin(recovery.cluster))
        .take(past.len())
        .take_while(|recovery| !recovery.is_confirmed)
        .map(|recovery| hexadecimal(recovery.cluster))
        .collect()
}

pub(crate) fn hexadecimal(cluster: ClusterId) -> String {
    format!("{:x}", cluster.get())
}

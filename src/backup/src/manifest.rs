//! The small JSON file beside a backup, which says that it was read back and verified.

use model::ClusterId;
use node::BackupStatus;
use serde::{Deserialize, Serialize};

/// Description of a verified backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Name of the backup's file in the folder of its cluster.
    pub file: String,
    /// Position in that folder. A newer backup has a higher one, whatever the clocks say.
    pub sequence: u64,
    /// Time at which the backup began, in milliseconds since 1970.
    pub time_ms: u64,
    /// That time for the folder's first backup, which retention deletes. Absent in the first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_time_ms: Option<u64>,
    /// Id of the cluster, in hexadecimal.
    pub cluster: String,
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
            first_time_ms: None,
            cluster: hexadecimal(status.origin.cluster),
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

pub(crate) fn hexadecimal(cluster: ClusterId) -> String {
    format!("{:x}", cluster.get())
}

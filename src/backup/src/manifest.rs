//! Defines the manifest, a small JSON file stored next to a backup. It shows that the backup was
//! read back and verified.

use model::ClusterId;
use node::BackupStatus;
use serde::{Deserialize, Serialize};

/// A description of a verified backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The backup's file name within its cluster's directory.
    pub file: String,
    /// The backup's position in its directory. Newer backups have higher numbers, regardless of
    /// what the clocks say.
    pub sequence: u64,
    /// When the backup started, in Unix milliseconds.
    pub time_ms: u64,
    /// The `time_ms` of the directory's first backup, or `None` if this is the first. Later
    /// manifests carry the value forward, because retention will delete the first backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_time_ms: Option<u64>,
    /// The cluster ID, in hexadecimal.
    pub cluster: String,
    /// The latest revision in the backup.
    pub revision: i64,
    /// The number of live keys.
    pub keys: u64,
    /// The size of the backup file, in bytes.
    pub bytes: u64,
    /// The backup's hash, as printed by `quorate snapshot status`.
    pub hash: String,
    /// The version of the binary that made the backup.
    pub version: String,
    /// Whether retention may delete the backup. This is set for backups that a member made on its
    /// schedule, unless they turn out to have writes that the cluster has lost.
    pub scheduled: bool,
    /// Whether the backup has writes that the cluster has since lost. The cluster's revision soon
    /// passes the backup's again, so we have to remember this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_lost_writes: bool,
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
            has_lost_writes: false,
        }
    }

    pub(crate) fn is_of(&self, cluster: ClusterId) -> bool {
        self.cluster == hexadecimal(cluster)
    }
}

pub(crate) fn hexadecimal(cluster: ClusterId) -> String {
    format!("{:x}", cluster.get())
}

//! Notes that a cluster keeps about its members and its past.

use bytes::Bytes;

use crate::{ClusterId, LogId, MemberId, Revision, wire};

/// A change of these notes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterRecord {
    /// An operator removes the member of this name. A removed member does not rejoin by itself.
    Removal {
        /// The member's name.
        name: String,
        /// The member's id. `None` lifts an earlier note.
        member: Option<MemberId>,
    },
    /// This cluster has succeeded another one.
    Succession(Succession),
    /// The succession of this former cluster is final.
    Confirmation(ClusterId),
    /// The revision rises to at least this one, above those of an abandoned history. The skipped
    /// revisions have no changes.
    RevisionFloor(Revision),
    /// The key that seals stream tickets. Only the first such record has an effect.
    TicketKey(Bytes),
}

/// A recovery: a new cluster takes over the data of another one, from a member or from a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Succession {
    /// The cluster that ended.
    pub cluster: ClusterId,
    /// Its last entry that the new cluster took over.
    pub last: LogId,
    /// Time of the succession in milliseconds since 1970, by the clock of the member that
    /// founded the new cluster.
    pub time_ms: u64,
    /// The name of that member.
    pub name: String,
    /// The new cluster.
    pub successor: ClusterId,
    /// The revision at which the new cluster begins.
    pub revision: Revision,
    /// Peer URLs of each voter that the founder has left behind. Empty after a restore.
    pub left_behind: Vec<Vec<String>>,
    /// Id of the restore, if the data came from a backup.
    pub restore: Option<ClusterId>,
    /// Ids of the restored data directories that agreed on the founder.
    pub directories: Vec<u64>,
    /// Whether the former cluster has to yield if it returns. Otherwise the new one yields.
    pub is_confirmed: bool,
    /// Whether the data come from etcd.
    pub is_from_etcd: bool,
}

impl Succession {
    /// Whether an operator has yet to confirm it. Data from etcd have no former cluster that could
    /// return.
    #[must_use]
    pub const fn needs_confirmation(&self) -> bool {
        !self.is_confirmed && !self.is_from_etcd
    }
}

wire! { ClusterRecord:
    1 member name => Removal { name, member },
    2 succession => Succession(succession),
    3 cluster => Confirmation(cluster),
    4 revision => RevisionFloor(revision),
    5 key => TicketKey(key),
}

wire!(Succession {
    cluster,
    last,
    time_ms,
    name,
    successor,
    revision,
    left_behind,
    restore,
    directories,
    is_confirmed,
    is_from_etcd
});
wire!(LogId { term, index });

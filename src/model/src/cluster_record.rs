//! Notes that a cluster keeps about its members and its past.

use crate::{ClusterId, LogId, MemberId, wire};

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
}

/// The end of a cluster that had lost its majority. One of its members continued as a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Succession {
    /// The cluster that ended.
    pub cluster: ClusterId,
    /// Its last entry that the new cluster took over.
    pub last: LogId,
    /// Time of the succession in milliseconds since 1970, by the clock of the member that
    /// continued.
    pub time_ms: u64,
    /// The name of that member.
    pub name: String,
}

wire! { ClusterRecord:
    1 member name => Removal { name, member },
    2 succession => Succession(succession),
}

wire!(Succession {
    cluster,
    last,
    time_ms,
    name
});
wire!(LogId { term, index });

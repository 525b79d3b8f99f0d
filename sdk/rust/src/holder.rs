//! Other clients, as the members describe them.

use serde::Deserialize;

use crate::protocol::encoding::Encoded;

/// The holder of a lock, the leader of an election, or a member of a group.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holder {
    /// The id of its claim or candidacy. A group member has none.
    pub id: Option<String>,
    /// The id of its session.
    pub session: Option<String>,
    /// The name of its client. Clients of etcd have none.
    pub name: Option<String>,
    /// With authentication, the user or the `ISSUER#SUBJECT` that opened its session.
    pub owner: Option<String>,
    /// The fencing token of a holder or a leader.
    #[serde(default)]
    pub token: u64,
    #[serde(flatten)]
    value: Encoded,
}

impl Holder {
    /// Returns the value of a leader or a group member.
    pub fn value(&self) -> &[u8] {
        &self.value.0
    }
}

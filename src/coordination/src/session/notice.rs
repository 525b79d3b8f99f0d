//! Notices of broken claims. A notice is a key on the session's lease, one for each session and
//! namespace, so each replaces the one before. A notice thus proves a break, but the lack of one
//! proves nothing. A stream reads it if a claim is gone, and its feed has not told it why.

use recipes::RecordBound;
use recipes::names::{Namespace, SessionId};
use serde::{Deserialize, Serialize};

/// A notice to a session that another client has broken one of its claims.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// Path of the lock or the election.
    pub resource: String,
    /// Id of the claim.
    pub id: String,
    /// Create revision of the claim, which is its token once it holds.
    pub token: i64,
    /// Reason in the request of the other client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// User of the other client; empty if it is anonymous.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub by: String,
}

impl Notice {
    /// The notice as it is stored for `session`.
    pub fn stored(&self, namespace: &Namespace, session: SessionId) -> recipes::lock::Notice {
        let value = serde_json::to_vec(self)
            .expect("texts are always JSON")
            .into();
        recipes::lock::Notice {
            key: namespace.notice_key(session),
            value,
        }
    }

    /// Parses a stored notice; `None` for values of other clients.
    pub(crate) fn read(value: &[u8]) -> Option<Self> {
        RecordBound::SMALL.read(value)
    }
}

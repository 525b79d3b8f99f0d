//! Defines the documents for a lock and its holder.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::{ApiDuration, Encoding, Named, Open, Timestamp};

/// A summary of a lock, without its wait queue.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = LockSummary)]
pub struct Lock<H = Holder> {
    /// The lock's name, namespace, and path.
    #[serde(flatten)]
    pub named: Named,
    /// Whether the lock is free or held.
    #[schema(value_type = LockStatus)]
    pub state: Open<LockStatus>,
    /// The current holder, or `null` if the lock is free.
    #[schema(value_type = Option<Holder>)]
    pub holder: Option<H>,
    /// The total number of claims waiting in line.
    #[schema(examples(1))]
    pub waiting: i64,
    /// The name that etcd clients use for this lock, as in `etcdctl lock <etcd_prefix>`.
    #[schema(examples("/default/locks/nightly"))]
    pub etcd_prefix: String,
    /// The store revision of this response.
    pub revision: i64,
}

/// Whether a lock is free or held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum LockStatus {
    /// No one holds the lock.
    Free,
    /// A client holds the lock.
    Held,
}

/// The client holding a lock. In a `lock-held` error from an election, this is the current leader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Holder {
    /// The holder's session ID, or the same value as `id` if the claim's key doesn't include a
    /// session ID.
    #[schema(examples("694d805f7877a227"))]
    pub session: String,
    /// The name of the holder's session, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Who opened the holder's session: a username, or `ISSUER#SUBJECT` for an access token.
    /// Omitted if authentication is disabled or you don't have permission to read the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("quorate#billing"))]
    pub owner: Option<String>,
    /// The metadata that the holder attached to its claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Map<String, Value>>)]
    pub meta: Option<Value>,
    /// The holder's fencing token, which is the revision at which its claim was created.
    pub token: i64,
    /// The ID of the holder's claim, which is the last segment of the claim's key.
    #[schema(examples("694d805f7877a227.3f1c9a7e5b1d4c58"))]
    pub id: String,
    /// When the holder acquired the lock. May be omitted for etcd clients, or if the member serving
    /// the request has restarted since then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// How long until the holder's session expires unless it's renewed. Omitted from lists and
    /// events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_in: Option<ApiDuration>,
    /// The mode that the lock is held in. Only present for read-write locks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<Mode>,
    /// The number of permits held. Only present for semaphores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub permits: Option<u32>,
    /// The value published by the leader. Only present for elections.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, examples("10.0.0.7:8080"))]
    pub value: Option<Value>,
    /// How `value` is encoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encoding: Option<Encoding>,
    /// Present and `true` if the claim is left over from before a restore or recovery. It blocks
    /// others until its session expires, but its owner can't use it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored: Option<bool>,
}

/// How a read-write lock is held: `exclusive` for a single writer, or `shared` for any number of
/// readers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// Held by a single writer.
    Exclusive,
    /// Held by any number of readers.
    Shared,
}

impl Holder {
    /// Adds the session's remaining TTL.
    #[must_use]
    pub fn with_lifetime(self, expires_in: Option<ApiDuration>) -> Self {
        Self { expires_in, ..self }
    }
}

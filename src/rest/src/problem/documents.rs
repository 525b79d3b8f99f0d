//! Defines the documents that are embedded in problems: a lock's holder, schema violations, and a
//! missing scope.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::request::duration::ApiDuration;
use crate::request::timestamp::Timestamp;

/// The client holding a lock. In a `lock-held` error from an election, this is the current leader.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct Holder {
    /// The holder's session ID, or the same value as `id` if the claim's key doesn't include a
    /// session ID.
    #[schema(examples("694d805f7877a227"))]
    pub(crate) session: String,
    /// The name of the holder's session, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    /// Who opened the holder's session: a username, or `ISSUER#SUBJECT` for an access token.
    /// Omitted if authentication is disabled or you don't have permission to read the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("quorate#billing"))]
    pub(crate) owner: Option<String>,
    /// The metadata that the holder attached to its claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Map<String, Value>>)]
    pub(crate) meta: Option<Value>,
    /// The holder's fencing token, which is the revision at which its claim was created.
    pub(crate) token: i64,
    /// The ID of the holder's claim, which is the last segment of the claim's key.
    #[schema(examples("694d805f7877a227.3f1c9a7e5b1d4c58"))]
    pub(crate) id: String,
    /// When the holder acquired the lock. May be omitted for etcd clients, or if the member serving
    /// the request has restarted since then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) since: Option<Timestamp>,
    /// How long until the holder's session expires unless it's renewed. Omitted from lists and
    /// events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expires_in: Option<ApiDuration>,
    /// The mode that the lock is held in. Only present for read-write locks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mode: Option<Mode>,
    /// The number of permits held. Only present for semaphores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) permits: Option<u32>,
    /// The value published by the leader. Only present for elections.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, examples("10.0.0.7:8080"))]
    pub(crate) value: Option<Value>,
    /// How `value` is encoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) encoding: Option<Encoding>,
    /// Present and `true` if the claim is left over from before a restore or recovery. It blocks
    /// others until its session expires, but its owner can't use it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) restored: Option<bool>,
}

/// How a read-write lock is held: `exclusive` for a single writer, or `shared` for any number of
/// readers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Mode {
    /// Held by a single writer.
    Exclusive,
    /// Held by any number of readers.
    Shared,
}

/// A validation error in a configuration item or feature flag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(crate) struct Violation {
    /// A JSON Pointer to the invalid value. The first segment is the item's key.
    #[schema(examples("/pool.size"))]
    pub(crate) pointer: String,
    /// What's wrong with the value. The value itself is not included.
    #[schema(examples("value is greater than the maximum of 100"))]
    pub(crate) detail: String,
}

/// A permission that the request requires but the access token doesn't have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(crate) struct RequiredScope {
    /// The required scope.
    #[schema(examples("locks:acquire"))]
    pub(crate) scope: String,
    /// The key prefix that the scope must cover.
    #[schema(examples("/payments/locks/orders"))]
    pub(crate) keys: String,
    /// The related metadata and session keys. A scope covers these automatically, but a role has to
    /// list them explicitly.
    #[serde(skip)]
    pub(crate) further_keys: Vec<String>,
}

/// How a value is encoded in the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = ValueEncoding)]
pub(crate) enum Encoding {
    /// Plain UTF-8 text.
    Utf8,
    /// Base64-encoded bytes.
    Base64,
    /// Parsed JSON. Field order and numeric precision beyond 64 bits are not preserved.
    Json,
}

//! Documents inside problems: the holder of a lock, violations of a schema, the scope that is
//! missing.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::request::duration::ApiDuration;
use crate::request::timestamp::Timestamp;

/// The holder of a lock, or in a `lock-held` error, the leader of an election.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct Holder {
    /// Its session. It equals `id` if the key does not name a session.
    #[schema(examples("694d805f7877a227"))]
    pub(crate) session: String,
    /// The name of its session, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    /// Who opened its session: a user, or `ISSUER#SUBJECT` of an access token. Absent without
    /// authentication, or if the caller may not read the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("quorate#billing"))]
    pub(crate) owner: Option<String>,
    /// The `meta` of its claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Map<String, Value>>)]
    pub(crate) meta: Option<Value>,
    /// Its fencing token: the revision at which it made the claim.
    pub(crate) token: i64,
    /// Id of its claim: the last part of the claim's key.
    #[schema(examples("694d805f7877a227.3f1c9a7e5b1d4c58"))]
    pub(crate) id: String,
    /// Start of its hold. May be absent after a restart of the responding member, and for an etcd
    /// client's claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) since: Option<Timestamp>,
    /// Time until its session expires without another keepalive. Not in lists and events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expires_in: Option<ApiDuration>,
    /// Mode in which it holds a read-write lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mode: Option<Mode>,
    /// Number of permits that it has of a semaphore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) permits: Option<u32>,
    /// The leader's value. Only present for an election.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, examples("10.0.0.7:8080"))]
    pub(crate) value: Option<Value>,
    /// How `value` is encoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) encoding: Option<Encoding>,
}

/// Mode of a read-write lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Mode {
    /// One writer alone.
    Exclusive,
    /// Any number of readers.
    Shared,
}

/// A violation of the schema of items, or a mistake in a flag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(crate) struct Violation {
    /// JSON Pointer into the object of items. Its first part is the item's key.
    #[schema(examples("/pool.size"))]
    pub(crate) pointer: String,
    /// Description of the violation, without the value.
    #[schema(examples("value is greater than the maximum of 100"))]
    pub(crate) detail: String,
}

/// The permission that an access token lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(crate) struct RequiredScope {
    /// Scope that the access token needs.
    #[schema(examples("locks:acquire"))]
    pub(crate) scope: String,
    /// Prefix of the keys that the scope has to cover.
    #[schema(examples("/payments/locks/orders"))]
    pub(crate) keys: String,
    /// Keys of metadata and sessions. A scope includes them, but a role has to name them.
    #[serde(skip)]
    pub(crate) further_keys: Vec<String>,
}

/// Encoding of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = ValueEncoding)]
pub(crate) enum Encoding {
    /// Text.
    Utf8,
    /// Base64.
    Base64,
    /// JSON. The order of members and digits beyond 64 bits are not preserved.
    Json,
}

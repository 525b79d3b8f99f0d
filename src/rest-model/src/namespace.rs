//! Defines the documents for a namespace, its quotas, and its usage.

use std::borrow::Cow;

use model::Quota;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A namespace, with its quotas and usage.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct NamespaceDocument<Q = QuotaDocument> {
    /// The namespace name.
    #[schema(examples("payments"))]
    pub name: String,
    /// The namespace's quotas. Omitted if none are set.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<QuotaDocument>)]
    pub quota: Option<Q>,
    /// The namespace's current usage. Only tracked if the namespace has a quota, even one that sets
    /// no limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usage: Option<UsageDocument>,
    /// The status of each quota on the member that served the request. Omitted if no quotas are
    /// set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<LimitDocument>,
    /// The name of the member that served the request. Only included when `limits` is present.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("n1"))]
    pub member: Option<String>,
}

/// A namespace's quotas. Any field that's omitted is unlimited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(
    as = Quota,
    example = json!({
        "keys": 100_000,
        "bytes": 100_000_000,
        "sessions": 1000,
        "writes_per_second": 500
    })
)]
pub struct QuotaDocument {
    /// The maximum number of keys of any kind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
    /// The maximum total size of current keys and values, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// The maximum number of open sessions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sessions: Option<u64>,
    /// The maximum number of concurrent event streams on each member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub streams: Option<u64>,
    /// The maximum number of concurrent blocking requests on each member. These are requests that
    /// may wait for other clients, such as acquiring a lock, running in an election, or long
    /// polling.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiters: Option<u64>,
    /// The maximum number of write requests per second on each member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub writes_per_second: Option<u64>,
    /// The maximum number of write requests per second from a single user or access token subject
    /// on each member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub writes_per_second_per_subject: Option<u64>,
}

/// A namespace's current usage.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Usage)]
pub struct UsageDocument {
    /// The number of keys in the namespace.
    pub keys: u64,
    /// The total size of current keys and values, in bytes.
    pub bytes: u64,
    /// The number of open sessions.
    pub sessions: u64,
}

/// The status of one quota, as seen by the member that served the request.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = QuotaLimit)]
pub struct LimitDocument {
    /// The quota's name, which matches a field in `quota`.
    pub name: Cow<'static, str>,
    /// How much of the quota is in use. This is cluster-wide for `keys`, `bytes`, and `sessions`,
    /// and specific to this member for the other quotas. Rates cover the last full second. Omitted
    /// for `writes_per_second_per_subject`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub used: Option<u64>,
    /// The number of requests that this member has rejected for exceeding the quota since it
    /// started. Omitted for `keys`, `bytes`, and `sessions`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused: Option<u64>,
}

impl From<Quota> for QuotaDocument {
    fn from(quota: Quota) -> Self {
        let Quota {
            keys,
            bytes,
            sessions,
            streams,
            waiters,
            writes_per_second,
            writes_per_second_per_subject,
        } = quota;
        Self {
            keys,
            bytes,
            sessions,
            streams,
            waiters,
            writes_per_second,
            writes_per_second_per_subject,
        }
    }
}

impl From<QuotaDocument> for Quota {
    fn from(document: QuotaDocument) -> Self {
        let QuotaDocument {
            keys,
            bytes,
            sessions,
            streams,
            waiters,
            writes_per_second,
            writes_per_second_per_subject,
        } = document;
        Self {
            keys,
            bytes,
            sessions,
            streams,
            waiters,
            writes_per_second,
            writes_per_second_per_subject,
        }
    }
}

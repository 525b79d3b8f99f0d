//! Defines the document for a session and its keepalive timing.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::ApiDuration;

/// A session, which owns a client's locks and other claims and expires unless it's renewed.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Session {
    /// The session ID.
    #[schema(examples("694d805f7877a227"))]
    pub id: String,
    /// The session name, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Who opened the session: a username, or `ISSUER#SUBJECT` for an access token. For example,
    /// the service token `billing` appears as `quorate#billing`. Omitted if the client was
    /// anonymous or the user has been deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("quorate#billing"))]
    pub owner: Option<String>,
    /// The key-value labels attached to the session.
    pub labels: BTreeMap<String, String>,
    /// The session's TTL and keepalive timing.
    #[serde(flatten)]
    pub lifetime: Lifetime,
    /// The ID of the underlying etcd lease, in decimal.
    #[schema(examples("7587862094720508455"))]
    pub lease_id: String,
    /// How long until the session expires unless it's renewed, in whole seconds. Lists include this
    /// field only when you filter by `ids`. Omitted if the cluster leader is unreachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_in: Option<ApiDuration>,
    /// An opaque value that's the same for all the sessions of one cluster and namespace. Only
    /// included when you open the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("cdf818194e3a8c32/default"))]
    pub scope: Option<String>,
    /// The store revision of this response.
    pub revision: i64,
}

/// A session's TTL and keepalive timing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Lifetime {
    /// The session's time to live: how long it lasts without a keepalive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<ApiDuration>,
    /// How often to send a keepalive, in milliseconds. This is a third of the TTL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keepalive_interval_ms: Option<u64>,
    /// Treat the session as lost this many milliseconds after you *sent* the last successful
    /// keepalive. This is two thirds of the TTL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_deadline_ms: Option<u64>,
}

impl Lifetime {
    /// Derives the timing from a TTL in seconds.
    ///
    /// The client's deadline is two thirds of the TTL, so the client treats the session as lost
    /// before the server expires it. The last third gives the client time to stop its work and
    /// leaves a margin for clock drift.
    #[must_use]
    pub fn new(ttl_s: i64) -> Self {
        let ttl_s = u64::try_from(ttl_s).unwrap_or(0);
        let interval_ms = ttl_s.saturating_mul(1000) / 3;
        let deadline_ms = 2 * interval_ms;
        Self {
            ttl: Some(Duration::from_secs(ttl_s).into()),
            keepalive_interval_ms: Some(interval_ms),
            client_deadline_ms: Some(deadline_ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_deadline_is_shorter_than_session_ttl() {
        let lifetime = serde_json::to_value(Lifetime::new(10)).unwrap();
        assert_eq!(
            lifetime,
            serde_json::json!({
                "ttl": "10s",
                "keepalive_interval_ms": 3333,
                "client_deadline_ms": 6666
            })
        );
    }
}

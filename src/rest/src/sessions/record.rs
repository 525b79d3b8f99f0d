//! The stored record of a session, its TTL and its remaining lifetime.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use model::{Identity, KeyValue, LeaseId};
use node::LeaseLifetime;
use recipes::{LockDelay, SESSION_BOUND};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use utoipa::ToSchema;

use crate::request::duration::ApiDuration;
use crate::state::Rest;

/// Longest name of a session, and longest value of a label, in bytes.
pub(crate) const TEXT_BYTES_MAX: usize = 256;

/// Longest wait for the leader, which has the remaining lifetimes.
const LIFETIME_DEADLINE: Duration = Duration::from_secs(1);

/// Lifetime of a session, and the times for its keepalives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
#[schema(example = json!({"ttl": "300s", "keepalive_interval": "100s", "client_deadline": "200s"}))]
pub(crate) struct Lifetime {
    /// Lifetime of the session without a keepalive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ttl: Option<ApiDuration>,
    /// Recommended interval of keepalives.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keepalive_interval: Option<ApiDuration>,
    /// Time after which the client must consider the session lost, counted from the moment when it
    /// *sent* its last acknowledged keepalive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client_deadline: Option<ApiDuration>,
}

/// The stored settings of a session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SessionRecord {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) labels: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) disconnect_grace_s: Option<u64>,
    /// The state machine reads this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lock_delay: Option<LockDelay>,
}

impl SessionRecord {
    /// The record in a key.
    pub(crate) fn of(kv: &KeyValue) -> Self {
        Self::read(&kv.value)
    }

    /// Parses a stored record. A foreign value is an empty record.
    pub(crate) fn read(value: &[u8]) -> Self {
        // A response can repeat the name for each of thousands of claims.
        let fits = |record: &Self| {
            record
                .name
                .as_ref()
                .is_none_or(|name| name.len() <= TEXT_BYTES_MAX)
        };
        SESSION_BOUND.read(value).filter(fits).unwrap_or_default()
    }

    /// The value to store.
    pub(crate) fn write(&self) -> Bytes {
        serde_json::to_vec(self)
            .expect("a record of texts is always JSON")
            .into()
    }
}

impl Lifetime {
    /// The lifetime for a TTL in seconds. A client that loses two keepalives in a row still sends
    /// the third one in time. It gives the session up a third of the TTL before the server does, as
    /// a reserve for slow messages and for clocks with different speeds.
    pub(crate) fn of_ttl(seconds: i64) -> Self {
        let ttl = Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
        let third = Duration::from_millis(ttl.as_secs().saturating_mul(1000) / 3);
        Self {
            ttl: Some(ttl.into()),
            keepalive_interval: Some(third.into()),
            client_deadline: Some((2 * third).into()),
        }
    }

    /// The lifetime of a session whose id comes from a path or from the name of a key. It is empty
    /// if the caller may not read it.
    pub(crate) fn of_named(rest: &Rest, caller: &Identity, lease: LeaseId) -> Self {
        rest.handle
            .leases()
            .ttl_for(caller, lease)
            .map(Self::of_ttl)
            .unwrap_or_default()
    }

    /// The lifetime of the session of a key that the caller may read or use. It is empty if the key
    /// has left the session.
    pub(crate) fn of_key(rest: &Rest, kv: &KeyValue) -> Self {
        rest.handle
            .leases()
            .ttl_of_key(kv)
            .map(Self::of_ttl)
            .unwrap_or_default()
    }
}

/// Time until the session of a key expires, if the leader responds in time. The caller must have
/// the right to read or use the key.
///
/// It waits for the leader, and thousands of requests can wait together. So call it before you copy
/// a large value into a document.
pub(crate) async fn expires_in(rest: &Rest, kv: &KeyValue) -> Option<ApiDuration> {
    // On the heap, because most callers rarely get here.
    let lifetime = Box::pin(rest.handle.leases().lifetime_of_key(kv));
    timeout(LIFETIME_DEADLINE, lifetime)
        .await
        .ok()?
        .ok()?
        .map(remaining)
}

/// Lifetimes of sessions in the order of `leases`, if the leader responds in time. A lifetime is
/// `None` if its session has ended, or if the caller may not read it.
pub(crate) async fn lifetimes(
    rest: &Rest,
    caller: &Identity,
    leases: &[LeaseId],
) -> Option<Vec<Option<LeaseLifetime>>> {
    timeout(
        LIFETIME_DEADLINE,
        rest.handle.leases().lifetimes_for(caller, leases),
    )
    .await
    .ok()?
    .ok()
}

/// Remaining lifetime of a session.
pub(crate) fn remaining(lifetime: LeaseLifetime) -> ApiDuration {
    Duration::from_secs(u64::try_from(lifetime.remaining).unwrap_or(0)).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_gives_up_before_the_server_does() {
        let lifetime = serde_json::to_value(Lifetime::of_ttl(10)).unwrap();
        assert_eq!(
            lifetime,
            serde_json::json!({
                "ttl": "10s",
                "keepalive_interval": "3.333s",
                "client_deadline": "6.666s"
            })
        );
    }

    #[test]
    fn a_record_reads_back_and_foreign_values_are_empty_records() {
        let labels = BTreeMap::from([("b".to_owned(), "c".to_owned())]);
        let record = SessionRecord {
            name: Some("a".to_owned()),
            labels,
            ..SessionRecord::default()
        };
        assert_eq!(SessionRecord::read(&record.write()), record);
        for value in [&b""[..], b"\xff", b"[]", br#"{"name":7}"#] {
            assert_eq!(SessionRecord::read(value), SessionRecord::default());
        }
    }
}

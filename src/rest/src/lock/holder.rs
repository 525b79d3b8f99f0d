//! Defines the JSON documents for a lock's holder and waiters.

use bytes::Bytes;
use configuration::item::is_too_deep;
use coordination::session::SessionRecord;
use coordination::{Coordinator, ReadAt, lock};
use model::{Identity, KeyRange, KeyValue, LeaseId};
use recipes::lock::{ClaimId, ClaimRecord};
use recipes::names::{Namespace, SessionId};
use recipes::{Resource, ResourceKind};
use rest_model::{Holder, Mode, Timestamp};
use serde::Serialize;
use serde_json::Value;
use tokio::task::coop::consume_budget;
use utoipa::ToSchema;

use crate::request::value::RequestedEncoding;
use crate::state::Rest;

/// A claim that is waiting in line for a lock or semaphore.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct Waiter {
    /// The claim ID.
    #[schema(examples("3a90e6c1d47b5f02.8d2b6f0c4e7a1953"))]
    pub(crate) id: String,
    /// The ID of the session that owns the claim.
    #[schema(examples("3a90e6c1d47b5f02"))]
    pub(crate) session: String,
    /// The session name, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    /// Who opened the session: a username, or `ISSUER#SUBJECT` for an access token. Omitted if
    /// authentication is disabled or you don't have permission to read the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("quorate#billing"))]
    pub(crate) owner: Option<String>,
    /// The `meta` object provided when the claim was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Map<String, Value>>)]
    pub(crate) meta: Option<Value>,
    /// When the claim joined the queue. Omitted for claims made by etcd clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) since: Option<Timestamp>,
    /// Whether the claim is for shared or exclusive access. Read-write locks only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mode: Option<Mode>,
    /// The number of permits requested. Semaphores only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) permits: Option<u32>,
}

/// Describes the holder whose claim is `kv`, reading its session's name from the local store.
pub(crate) async fn read_holder(
    coordinator: &Coordinator,
    caller: &Identity,
    resource: &Resource,
    kv: &KeyValue,
) -> Holder {
    let session = session_of(kv);
    let at = coordinator.latest(caller);
    let name = name_of_session(at, &resource.namespace, &session).await;
    // A candidate's key doesn't store a claim record. It stores the value that the candidate
    // chose.
    let (record, shown) = match resource.kind {
        ResourceKind::Elections => {
            let shown = RequestedEncoding::Auto.show(&kv.value);
            (ClaimRecord::default(), Some((shown.value, shown.encoding)))
        }
        _ => (ClaimRecord::read(&kv.value), None),
    };
    let (value, encoding) = shown.unzip();
    let mode = mode_of(resource.kind, kv);
    let permits = permits_of(resource.kind, &record);
    // A handover doesn't write anything, so the record only has a timestamp if the claim was
    // granted immediately. For locks with a single holder, the member remembers when the claim
    // reached the head of the queue, so we prefer that time.
    let whole = resource.prefix();
    let wait_queue = match resource.kind {
        ResourceKind::RwLocks => &whole[..],
        _ => wait_queue_of(&kv.key),
    };
    let is_alone = permits.is_none() && mode != Some(Mode::Shared);
    let first_since =
        lock::first_since(coordinator, wait_queue, kv.create_revision).filter(|_| is_alone);
    Holder {
        id: id_of(kv),
        session,
        name,
        owner: owner_of_session(at, &resource.namespace, kv.lease, &kv.key),
        token: kv.create_revision.get(),
        since: first_since.or(record.held_at).and_then(Timestamp::from_ms),
        expires_in: None,
        mode,
        permits,
        value,
        encoding,
        restored: coordinator
            .handle()
            .leases()
            .is_superseded(kv.lease)
            .then_some(true),
        meta: record.meta.filter(is_valid_meta),
    }
}

impl Waiter {
    fn new(resource: &Resource, kv: &KeyValue) -> Self {
        let record = ClaimRecord::read(&kv.value);
        Self {
            id: id_of(kv),
            session: session_of(kv),
            name: None,
            owner: None,
            since: record.queued_at.and_then(Timestamp::from_ms),
            mode: mode_of(resource.kind, kv),
            permits: permits_of(resource.kind, &record),
            meta: record.meta.filter(is_valid_meta),
        }
    }

    /// Describes a waiter like [`Self::new`], but also reads its session's name and owner from the
    /// local store.
    pub(crate) async fn read(
        rest: &Rest,
        caller: &Identity,
        resource: &Resource,
        kv: &KeyValue,
    ) -> Self {
        let at = rest.coordinator.latest(caller);
        let waiter = Self::new(resource, kv);
        Self {
            name: name_of_session(at, &resource.namespace, &waiter.session).await,
            owner: owner_of_session(at, &resource.namespace, kv.lease, &kv.key),
            ..waiter
        }
    }
}

/// Returns the mode of a claim on a read-write lock, based on the key segment before its ID.
fn mode_of(kind: ResourceKind, kv: &KeyValue) -> Option<Mode> {
    let parent = kv.key.rsplit(|byte| *byte == b'/').nth(1);
    (kind == ResourceKind::RwLocks).then(|| {
        if parent == Some(b"read") {
            Mode::Shared
        } else {
            Mode::Exclusive
        }
    })
}

/// Returns whether a stored `meta` can go in a response. A record from an older release or an etcd
/// client may be so deeply nested that clients couldn't parse the response at all.
pub(crate) fn is_valid_meta(meta: &Value) -> bool {
    meta.is_object() && !is_too_deep(meta)
}

fn permits_of(kind: ResourceKind, record: &ClaimRecord) -> Option<u32> {
    (kind == ResourceKind::Semaphores).then(|| record.permits.unwrap_or(1))
}

/// Returns the last segment of the key. Other clients can put arbitrary text there.
pub(crate) fn id_of(kv: &KeyValue) -> String {
    String::from_utf8_lossy(&kv.key[wait_queue_of(&kv.key).len()..]).into_owned()
}

/// Returns the session ID in the key, falling back to the key's last segment.
pub(crate) fn session_of(kv: &KeyValue) -> String {
    ClaimId::from_key(&kv.key).map_or_else(|| id_of(kv), |id| id.session().to_string())
}

/// Returns the key up to and including its last slash.
fn wait_queue_of(key: &[u8]) -> &[u8] {
    &key[..key
        .iter()
        .rposition(|byte| *byte == b'/')
        .map_or(0, |slash| slash + 1)]
}

/// Looks up a session's name. Returns `None` if the read fails, because a missing name shouldn't
/// fail the whole response.
pub(crate) async fn name_of_session(
    at: ReadAt<'_>,
    namespace: &Namespace,
    session: &str,
) -> Option<String> {
    // Every loop over claims, candidates, or members calls this function, and a local read might
    // never yield. We yield here so that a long list doesn't starve other tasks.
    consume_budget().await;
    let key = namespace.session_record(SessionId::parse(session).ok()?);
    let record = at.key(key).await.ok()??;
    SessionRecord::read(&record.value).name
}

/// Returns the owner of a session or lease that has a key under `prefix`, but only if the caller
/// may read that session. That way, a caller whose role only covers a lock's keys can't find out
/// who's using the lock.
pub(crate) fn owner_of_session(
    at: ReadAt<'_>,
    namespace: &Namespace,
    lease: LeaseId,
    prefix: &Bytes,
) -> Option<String> {
    let handle = at.coordinator.handle();
    let owner = handle.leases().owner_name(lease, prefix)?;
    let record = KeyRange::Single(namespace.session_record(SessionId::from_lease(lease)));
    handle.auth().permit_read(at.caller, &record).ok()?;
    Some(owner)
}

#[cfg(test)]
mod tests {
    use model::Revision;

    use super::*;

    fn claim(kind: ResourceKind, key: &'static str, value: &'static [u8]) -> Waiter {
        let create_revision = Revision::new(7);
        let kv = KeyValue {
            key: key.into(),
            value: Bytes::from_static(value),
            create_revision,
            ..KeyValue::default()
        };
        Waiter::new(
            &Resource::new(Namespace::default(), kind, "a").unwrap(),
            &kv,
        )
    }

    #[test]
    fn claim_document_tolerates_values_from_other_clients() {
        let value = br#"{"queued_at":1797562800000,"meta":{"pod":"a-7"}}"#;
        let ours = claim(ResourceKind::Locks, "/default/locks/a/1f", value);
        assert_eq!(
            (ours.session.as_str(), ours.since),
            ("1f", Timestamp::from_ms(1_797_562_800_000))
        );
        assert_eq!(ours.meta, Some(serde_json::json!({"pod": "a-7"})));
        for value in [&b""[..], b"text", b"7", b"\xff"] {
            let theirs = claim(ResourceKind::Locks, "/default/locks/a/1f", value);
            assert_eq!((theirs.meta, theirs.since), (None, None));
        }
        assert_eq!(
            claim(ResourceKind::Locks, "no-slash", b"").session,
            "no-slash"
        );
        let mode = |key| claim(ResourceKind::RwLocks, key, b"").mode;
        assert_eq!(mode("/default/rw-locks/a/read/1f"), Some(Mode::Shared));
        assert_eq!(mode("/default/rw-locks/a/write/1f"), Some(Mode::Exclusive));
        let permits = |value| {
            claim(
                ResourceKind::Semaphores,
                "/default/semaphores/a/claims/1f",
                value,
            )
            .permits
        };
        assert_eq!(
            (permits(b""), permits(br#"{"permits":3}"#)),
            (Some(1), Some(3))
        );
        let named = claim(
            ResourceKind::Locks,
            "/default/locks/a/1f.0123456789abcdef",
            b"",
        );
        assert_eq!(
            (named.id.as_str(), named.session.as_str()),
            ("1f.0123456789abcdef", "1f")
        );
    }
}

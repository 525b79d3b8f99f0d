//! Defines the JSON document for a claim.

use coordination::lock::Claim;
use model::Identity;
use recipes::lock::{ClaimRecord, ClaimTarget};
use recipes::{Resource, ResourceKind};
use rest_model::{Holder, Lifetime, Mode};
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use crate::lock::holder::{is_valid_meta, read_holder};
use crate::session::lifetime::{expires_in, timing_of_claim};
use crate::state::Rest;

/// A client's request for a lock or semaphore. A claim is either held or waiting in line.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Claim)]
pub(crate) struct ClaimDocument {
    /// The lock name. Omitted for semaphore claims.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lock: Option<String>,
    /// The semaphore name. Only included for semaphore claims.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) semaphore: Option<String>,
    /// Whether the claim has been granted (`held`) or is still waiting (`queued`).
    pub(crate) state: ClaimState,
    /// The fencing token, included only when `state` is `held`. Each new holder gets a higher
    /// number. Send it with every write to the system the lock protects, and have that system
    /// reject any token lower than the highest it has seen.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<i64>,
    /// The claim's place in line, where 1 is next to get the lock. Only included while waiting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) position: Option<usize>,
    /// The current lock holder. Only included while this claim is waiting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) holder: Option<Holder>,
    /// The ID of the session that owns the claim. You only need it to send keepalives, which a
    /// client that repeats its `PUT` doesn't.
    pub(crate) session: String,
    /// The session's TTL and keepalive timing.
    #[serde(flatten)]
    pub(crate) lifetime: Lifetime,
    /// The claim's full ID, which other clients see. It's `SESSION.SUFFIX`, where the suffix is the
    /// part that you chose, or just `SESSION` if the claim was created with `POST`.
    pub(crate) id: String,
    /// The store revision at which the claim was created. Use it to distinguish this claim from an
    /// earlier one with the same ID.
    pub(crate) create_revision: i64,
    /// Whether the claim is shared or exclusive. Read-write locks only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mode: Option<Mode>,
    /// The number of permits requested. Semaphores only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) permits: Option<u32>,
    /// The `meta` object provided when the claim was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Map<String, Value>>)]
    pub(crate) meta: Option<Value>,
    /// The etcd key that stores the claim.
    pub(crate) etcd_key: String,
    /// The URL path of the lock or semaphore.
    pub(crate) resource: String,
    /// The store revision of this response. If `state` is `held`, the claim was held as of this
    /// revision.
    pub(crate) revision: i64,
}

/// Whether a claim has been granted or is still waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ClaimState {
    /// The claim has been granted.
    Held,
    /// The claim is waiting in line.
    Queued,
}

impl ClaimState {
    pub(crate) fn new(claim: &Claim) -> Self {
        if claim.is_held() {
            Self::Held
        } else {
            Self::Queued
        }
    }
}

impl ClaimDocument {
    pub(crate) async fn new(
        rest: &Rest,
        caller: &Identity,
        resource: &Resource,
        claim: &Claim,
    ) -> Self {
        let holder = match &claim.holder {
            Some(kv) if !claim.is_held() => {
                let lifetime = expires_in(&rest.coordinator, kv).await;
                Some(
                    read_holder(&rest.coordinator, caller, resource, kv)
                        .await
                        .with_lifetime(lifetime),
                )
            }
            _ => None,
        };
        let record = ClaimRecord::read(&claim.value);
        let named = |folders: &[ResourceKind]| {
            folders
                .contains(&resource.kind)
                .then(|| resource.name.clone())
        };
        Self {
            id: claim.id.to_string(),
            lock: named(&[ResourceKind::Locks, ResourceKind::RwLocks]),
            semaphore: named(&[ResourceKind::Semaphores]),
            state: ClaimState::new(claim),
            create_revision: claim.token.get(),
            token: claim.is_held().then(|| claim.token.get()),
            position: (!claim.is_held()).then(|| claim.ahead()),
            holder,
            session: claim.id.session().to_string(),
            lifetime: timing_of_claim(rest, caller, claim),
            mode: mode_of(claim),
            permits: record.permits,
            meta: record.meta.filter(is_valid_meta),
            etcd_key: String::from_utf8_lossy(&claim.key).into_owned(),
            resource: resource.url(),
            revision: claim.revision.get(),
        }
    }
}

/// Returns the claim's mode if it's on a read-write lock.
const fn mode_of(claim: &Claim) -> Option<Mode> {
    match &claim.target {
        ClaimTarget::Writer { .. } => Some(Mode::Exclusive),
        ClaimTarget::Reader { .. } => Some(Mode::Shared),
        ClaimTarget::Mutex { .. } | ClaimTarget::Permits { .. } => None,
    }
}

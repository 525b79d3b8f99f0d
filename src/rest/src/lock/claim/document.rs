//! The document of a claim.

use coordination::lock::Claim;
use model::Identity;
use recipes::lock::{ClaimRecord, ClaimTarget};
use recipes::{Resource, ResourceKind};
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use crate::problem::documents::{Holder, Mode};
use crate::session::lifetime::{Lifetime, expires_in};
use crate::state::Rest;

/// A position in the queue of a lock, which holds or waits.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Claim)]
pub(crate) struct ClaimDocument {
    /// Name of the lock; absent for a semaphore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lock: Option<String>,
    /// Name of the semaphore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) semaphore: Option<String>,
    /// State of the claim.
    pub(crate) state: ClaimState,
    /// Fencing token of a claim that holds. It rises with every change of the holder. Send it to
    /// the system that the lock protects, which must refuse lower tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<i64>,
    /// Position in the queue, while the claim waits. 1 is the next holder of a lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) position: Option<usize>,
    /// Holder of the lock, while the claim waits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) holder: Option<Holder>,
    /// Session of the claim.
    pub(crate) session: String,
    /// Lifetime of the session.
    #[serde(flatten)]
    pub(crate) lifetime: Lifetime,
    /// Its id, the last part of its path: `SESSION.SUFFIX`, or `SESSION` for a claim from POST.
    pub(crate) id: String,
    /// Revision at which the claim was made. It tells the claim from an earlier one with its id.
    pub(crate) create_revision: i64,
    /// Mode of a claim on a read-write lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mode: Option<Mode>,
    /// Number of permits of a claim on a semaphore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) permits: Option<u32>,
    /// `meta` of the request that made the claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Map<String, Value>>)]
    pub(crate) meta: Option<Value>,
    /// Key of the claim.
    pub(crate) etcd_key: String,
    /// Path of the lock.
    pub(crate) resource: String,
    /// Store revision of this response. A claim in the state `held` held at this revision.
    pub(crate) revision: i64,
}

/// State of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ClaimState {
    /// It holds.
    Held,
    /// It waits.
    Queued,
}

impl ClaimState {
    /// The state of `claim`.
    pub(crate) fn new(claim: &Claim) -> Self {
        if claim.is_held() {
            Self::Held
        } else {
            Self::Queued
        }
    }
}

impl ClaimDocument {
    /// The document of `claim` on `resource`.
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
                    Holder::new(&rest.coordinator, caller, resource, kv)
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
            lifetime: Lifetime::from_lease(rest, caller, claim.id.lease()),
            mode: mode_of(claim),
            permits: record.permits,
            meta: record.meta.filter(Value::is_object),
            etcd_key: String::from_utf8_lossy(&claim.key).into_owned(),
            resource: resource.url(),
            revision: claim.revision.get(),
        }
    }
}

/// Mode of a claim on a read-write lock.
const fn mode_of(claim: &Claim) -> Option<Mode> {
    match &claim.target {
        ClaimTarget::Writer { .. } => Some(Mode::Exclusive),
        ClaimTarget::Reader { .. } => Some(Mode::Shared),
        ClaimTarget::Mutex { .. } | ClaimTarget::Permits { .. } => None,
    }
}

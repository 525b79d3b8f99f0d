//! Defines the bodies of claim requests, validates them, and fills in their defaults.

use bytes::Bytes;
use configuration::item::{DEPTH_MAX, is_too_deep};
use coordination::session::SessionRequest as OwnerSession;
use recipes::lock::{ClaimTarget, Suffix};
use recipes::{Resource, ResourceKind};
use rest_model::{ApiDuration, Mode};
use serde_json::{Map, Value};

use crate::lock::claim::waiting;
use crate::problem::Problem;
use crate::session::new_session::bodies;

/// The maximum number of waiters on a lock. We limit them because every read of the lock reads all
/// of its waiters.
const WAITING_MAX: u32 = 100_000;

/// The maximum size of `meta`, in bytes of JSON.
const META_BYTES_MAX: usize = 4096;

bodies! {
    /// A request to acquire or keep a lock or semaphore.
    #[schema(example = json!({"ttl": "30s", "wait": "10s"}))]
    ClaimRequest with ttl name labels,
    /// A request to open a new session and acquire a lock or semaphore with it.
    #[schema(example = json!({"ttl": "60s", "name": "billing-7", "wait": "10s"}))]
    ClaimWithSession,
    {
        /// How long to wait for the claim to be granted, up to `10m`. Defaults to `0s`, which
        /// returns immediately. A `PUT` with a `ttl` waits for at most a third of it.
        wait: Option<ApiDuration>,
        /// Set to `true` to stay in line if the claim hasn't been granted when `wait` runs out, in
        /// which case the request returns 202. Otherwise, the claim is withdrawn and the request
        /// returns 409. A `PUT` with a `ttl` and a `wait` always stays in line.
        keep_position: Option<bool>,
        /// Use `shared` to acquire the lock for reading or `exclusive` to acquire it for writing.
        /// Defaults to `exclusive`.
        mode: Option<Mode>,
        /// The number of permits to acquire. Defaults to 1.
        permits: Option<u32>,
        /// A JSON object of up to 4,096 bytes and 100 levels that other clients can see alongside
        /// the claim. If the claim already exists, its `meta` isn't changed.
        #[schema(value_type = Option<serde_json::Map<String, Value>>)]
        meta: Option<Map<String, Value>>,
    }
}

impl ClaimRequest {
    pub(crate) fn check(
        self,
        resource: &Resource,
        session: OwnerSession,
        suffix: Suffix,
    ) -> Result<coordination::lock::ClaimRequest, Problem> {
        let target = self.target(resource)?;
        let (wait, keep_position) = waiting(&session, self.wait, self.keep_position)?;
        Ok(coordination::lock::ClaimRequest {
            target,
            records: (resource.kind == ResourceKind::RwLocks).then(|| resource.meta()),
            session,
            suffix,
            meta: meta_value(self.meta)?,
            waiting_max: Some(WAITING_MAX),
            wait,
            keep_position,
            is_dated: true,
        })
    }

    /// Works out which wait queue the claim joins and what it's asking for.
    fn target(&self, resource: &Resource) -> Result<ClaimTarget, Problem> {
        let prefix = resource.prefix();
        let kind = resource.kind;
        let is_plain = kind == ResourceKind::Locks && self.mode == Some(Mode::Exclusive);
        if self.mode.is_some() && kind != ResourceKind::RwLocks && !is_plain {
            return Err(Problem::invalid(
                "`mode` is only supported for read-write locks (/rw-locks/{name}); other locks \
                 are always exclusive",
            ));
        }
        if self.permits.is_some() && kind != ResourceKind::Semaphores || self.permits == Some(0) {
            return Err(Problem::invalid(
                "`permits` must be at least 1 and is only supported for semaphores \
                 (/semaphores/{name})",
            ));
        }
        Ok(match kind {
            ResourceKind::RwLocks if self.mode == Some(Mode::Shared) => {
                ClaimTarget::Reader { prefix }
            }
            ResourceKind::RwLocks => ClaimTarget::Writer { prefix },
            ResourceKind::Semaphores => ClaimTarget::Permits {
                prefix,
                limit: resource.record(),
                permits: self.permits.unwrap_or(1),
            },
            _ => ClaimTarget::Mutex { prefix },
        })
    }
}

fn meta_value(meta: Option<Map<String, Value>>) -> Result<Bytes, Problem> {
    let Some(meta) = meta else {
        return Ok(Bytes::new());
    };
    let meta = Value::Object(meta);
    if is_too_deep(&meta) {
        return Err(Problem::invalid(format!(
            "`meta` must be nested at most {DEPTH_MAX} levels deep"
        )));
    }
    let value = serde_json::to_vec(&meta).expect("an object that was JSON is JSON");
    if value.len() > META_BYTES_MAX {
        return Err(Problem::invalid(format!(
            "`meta` must be at most {META_BYTES_MAX} bytes"
        )));
    }
    Ok(value.into())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::LeaseId;

    use super::*;
    use crate::session::new_session::OpensSession as _;
    use recipes::names::Namespace;

    fn check(kind: ResourceKind, json: &str) -> Result<coordination::lock::ClaimRequest, Problem> {
        let resource = Resource::new(Namespace::default(), kind, "a").unwrap();
        let request: ClaimRequest = serde_json::from_str(json).unwrap();
        let session = OwnerSession::Existing(LeaseId::new(7));
        request.check(&resource, session, Suffix::NONE)
    }

    #[test]
    fn claim_keeps_queue_position_only_when_requested() {
        let tries = check(ResourceKind::Locks, "{}").unwrap();
        assert_eq!(
            (tries.wait, tries.keep_position, tries.waiting_max),
            (Duration::ZERO, false, Some(WAITING_MAX))
        );
        let waits = check(ResourceKind::Locks, r#"{"wait":30,"keep_position":true}"#).unwrap();
        assert_eq!(
            (waits.wait, waits.keep_position),
            (Duration::from_secs(30), true)
        );
        assert!(check(ResourceKind::Locks, r#"{"wait":"601s"}"#).is_err());
    }

    #[test]
    fn post_body_combines_session_and_claim_fields() {
        let json = r#"{"ttl":"60s","name":"billing-7","wait":1}"#;
        let (session, claim) = serde_json::from_str::<ClaimWithSession>(json)
            .unwrap()
            .split();
        assert_eq!(session.name.as_deref(), Some("billing-7"));
        assert!(matches!(
            session.with_claim(&Namespace::default()),
            Ok(OwnerSession::New { ttl: 60, .. })
        ));
        assert_eq!(claim.wait, Some(Duration::from_secs(1).into()));
        let missing = ClaimWithSession::default()
            .split()
            .0
            .with_claim(&Namespace::default())
            .unwrap_err();
        assert!(missing.detail().starts_with("`ttl` is required"));
    }

    #[test]
    fn each_lock_kind_maps_to_its_own_claim_target() {
        let target = |kind, json| check(kind, json).map(|claim| (claim.target, claim.records));
        let prefix = Bytes::from("/default/locks/a/");
        assert_eq!(
            target(ResourceKind::Locks, "{}").unwrap(),
            (ClaimTarget::Mutex { prefix }, None)
        );
        let rw = Bytes::from("/default/rw-locks/a/");
        let records = Some(Bytes::from("/default/_meta/rw-locks/a/"));
        let writer = target(ResourceKind::RwLocks, "{}").unwrap();
        assert_eq!(
            writer,
            (ClaimTarget::Writer { prefix: rw.clone() }, records.clone())
        );
        let reader = target(ResourceKind::RwLocks, r#"{"mode":"shared"}"#).unwrap();
        assert_eq!(reader, (ClaimTarget::Reader { prefix: rw }, records));
        let limit = Bytes::from("/default/_meta/semaphores/a");
        let permits = ClaimTarget::Permits {
            prefix: "/default/semaphores/a/claims/".into(),
            limit,
            permits: 3,
        };
        assert_eq!(
            target(ResourceKind::Semaphores, r#"{"permits":3}"#).unwrap(),
            (permits, None)
        );
        for (kind, json) in [
            (ResourceKind::Locks, r#"{"mode":"shared"}"#),
            (ResourceKind::Locks, r#"{"permits":2}"#),
            (ResourceKind::Semaphores, r#"{"permits":0}"#),
            (ResourceKind::Semaphores, r#"{"mode":"shared"}"#),
        ] {
            assert!(target(kind, json).is_err(), "{json}");
        }
    }

    #[test]
    fn meta_must_be_object_within_size_limit() {
        assert_eq!(
            check(ResourceKind::Locks, r#"{"meta":{"a":1}}"#)
                .unwrap()
                .meta,
            r#"{"a":1}"#
        );
        let long = "x".repeat(META_BYTES_MAX);
        assert!(
            check(
                ResourceKind::Locks,
                &format!(r#"{{"meta":{{"a":"{long}"}}}}"#)
            )
            .is_err()
        );
        assert!(serde_json::from_str::<ClaimRequest>(r#"{"meta":[]}"#).is_err());
        assert!(
            serde_json::from_str::<ClaimRequest>(r#"{"moed":"shared"}"#).is_err(),
            "unknown fields are refused"
        );
    }
}

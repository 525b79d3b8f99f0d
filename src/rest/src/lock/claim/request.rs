//! Bodies of requests for claims, with their checks and defaults.

use bytes::Bytes;
use coordination::session::SessionRequest as OwnerSession;
use recipes::lock::ClaimTarget;
use recipes::{Resource, ResourceKind};
use serde_json::{Map, Value};

use crate::problem::Problem;
use crate::problem::documents::Mode;
use crate::request::duration::ApiDuration;
use crate::request::wait;
use crate::session::new_session::bodies;

/// Maximum number of claims that may wait for one lock, because every read of the lock reads all of
/// them.
const WAITING_MAX: u32 = 100_000;

/// Largest `meta` in bytes of JSON.
const META_BYTES_MAX: usize = 4096;

bodies! {
    /// A claim for an open session.
    #[schema(example = json!({"wait": "30s"}))]
    ClaimRequest,
    /// A claim, and the new session that owns it. It needs a `ttl`.
    #[schema(example = json!({"ttl": "60s", "name": "billing-7", "wait": "30s"}))]
    NewClaimRequest,
    {
        /// Longest wait for the lock: up to `10m`. Default `0s`.
        wait: Option<ApiDuration>,
        /// Whether the claim keeps its position in the queue when the wait ends, with the
        /// response 202. Default false: the claim is withdrawn, with the response 409.
        keep_position: Option<bool>,
        /// Maximum number of waiting claims, this one included: with more, the claim is refused.
        /// Default and maximum: 100000.
        max_waiting: Option<u32>,
        /// Mode for a read-write lock: `exclusive` or `shared`. Default `exclusive`.
        mode: Option<Mode>,
        /// Number of permits of a semaphore. Default 1.
        permits: Option<u32>,
        /// Names of the locks of a set, 1 to 64. The claim holds all of them or none.
        locks: Option<Vec<String>>,
        /// Name of this hold, at most 128 bytes. A claim can have several holds with different
        /// names. It is released with the last one.
        hold: Option<String>,
        /// Data that other clients see beside the claim: an object of at most 4096 bytes. A claim
        /// that exists already keeps its `meta`.
        #[schema(value_type = Option<serde_json::Map<String, Value>>)]
        meta: Option<Map<String, Value>>,
    }
}

impl ClaimRequest {
    /// Checks a claim on `resource` for a session.
    pub(crate) fn check(
        self,
        resource: &Resource,
        session: OwnerSession,
    ) -> Result<coordination::lock::ClaimRequest, Problem> {
        let targets = self.targets(resource)?;
        Ok(coordination::lock::ClaimRequest {
            targets,
            records: matches!(
                resource.kind,
                ResourceKind::RwLocks | ResourceKind::LockSets
            )
            .then(|| resource.meta()),
            session,
            hold: hold_name(self.hold)?,
            meta: meta_value(self.meta)?,
            waiting_max: Some(self.max_waiting.unwrap_or(WAITING_MAX).min(WAITING_MAX)),
            wait: wait::in_body(self.wait)?,
            keep_position: self.keep_position.unwrap_or(false),
            is_dated: true,
        })
    }

    /// The targets that the claim needs.
    fn targets(&self, resource: &Resource) -> Result<Vec<ClaimTarget>, Problem> {
        let prefix = resource.prefix();
        let kind = resource.kind;
        let is_plain = kind == ResourceKind::Locks && self.mode == Some(Mode::Exclusive);
        if self.mode.is_some() && kind != ResourceKind::RwLocks && !is_plain {
            return Err(Problem::invalid(
                "mode is only for read-write locks (/rw-locks/{name}); other locks are always \
                 exclusive",
            ));
        }
        if self.permits.is_some() && kind != ResourceKind::Semaphores || self.permits == Some(0) {
            return Err(Problem::invalid(
                "permits is only for semaphores (/semaphores/{name}), and at least 1",
            ));
        }
        if self.locks.is_some() != (kind == ResourceKind::LockSets) {
            return Err(Problem::invalid(
                "locks is only for lock sets (/lock-sets/{name}), which require it",
            ));
        }
        let mutex = |name: &String| {
            let lock = Resource::new(resource.namespace.clone(), ResourceKind::Locks, name)?;
            Ok(ClaimTarget::Mutex {
                prefix: lock.prefix(),
            })
        };
        Ok(match kind {
            ResourceKind::RwLocks if self.mode == Some(Mode::Shared) => {
                vec![ClaimTarget::Reader { prefix }]
            }
            ResourceKind::RwLocks => vec![ClaimTarget::Writer { prefix }],
            ResourceKind::Semaphores => {
                vec![ClaimTarget::Permits {
                    prefix,
                    limit: resource.record(),
                    permits: self.permits.unwrap_or(1),
                }]
            }
            ResourceKind::LockSets => self
                .locks
                .iter()
                .flatten()
                .map(mutex)
                .collect::<Result<_, Problem>>()?,
            _ => vec![ClaimTarget::Mutex { prefix }],
        })
    }
}

pub(crate) fn meta_value(meta: Option<Map<String, Value>>) -> Result<Bytes, Problem> {
    let Some(meta) = meta else {
        return Ok(Bytes::new());
    };
    let value = serde_json::to_vec(&meta).expect("an object that was JSON is JSON");
    if value.len() > META_BYTES_MAX {
        return Err(Problem::invalid(format!(
            "meta may have at most {META_BYTES_MAX} bytes"
        )));
    }
    Ok(value.into())
}

fn hold_name(hold: Option<String>) -> Result<Bytes, Problem> {
    let hold = hold.unwrap_or_default();
    if hold.len() > recipes::lock::HOLD_BYTES_MAX || hold.chars().any(char::is_control) {
        return Err(Problem::invalid(format!(
            "the name of a hold has at most {} bytes without control characters",
            recipes::lock::HOLD_BYTES_MAX
        )));
    }
    Ok(hold.into())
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
        request.check(&resource, OwnerSession::Existing(LeaseId::new(7)))
    }

    #[test]
    fn a_claim_keeps_its_position_only_on_request() {
        let tries = check(ResourceKind::Locks, "{}").unwrap();
        assert_eq!(
            (tries.wait, tries.keep_position, tries.waiting_max),
            (Duration::ZERO, false, Some(WAITING_MAX))
        );
        let waits = check(
            ResourceKind::Locks,
            r#"{"wait":30,"keep_position":true,"max_waiting":7}"#,
        )
        .unwrap();
        assert_eq!(
            (waits.wait, waits.keep_position, waits.waiting_max),
            (Duration::from_secs(30), true, Some(7))
        );
        assert!(check(ResourceKind::Locks, r#"{"wait":"601s"}"#).is_err());
    }

    #[test]
    fn a_post_has_the_fields_of_session_and_claim() {
        let json = r#"{"ttl":"60s","name":"billing-7","wait":1}"#;
        let (session, claim) = serde_json::from_str::<NewClaimRequest>(json)
            .unwrap()
            .split();
        assert_eq!(session.name.as_deref(), Some("billing-7"));
        assert!(matches!(
            session.with_claim(&Namespace::default()),
            Ok(OwnerSession::New { ttl: 60, .. })
        ));
        assert_eq!(claim.wait, Some(Duration::from_secs(1).into()));
        let missing = NewClaimRequest::default()
            .split()
            .0
            .with_claim(&Namespace::default())
            .unwrap_err();
        assert!(missing.detail().starts_with("ttl is missing"));
        assert!(
            serde_json::from_str::<ClaimRequest>(json).is_err(),
            "an open session has these fields already"
        );
    }

    #[test]
    fn each_kind_of_lock_has_targets_of_its_own() {
        let targets = |kind, json| check(kind, json).map(|claim| (claim.targets, claim.records));
        let prefix = Bytes::from("/default/locks/a/");
        assert_eq!(
            targets(ResourceKind::Locks, "{}").unwrap(),
            (vec![ClaimTarget::Mutex { prefix }], None)
        );
        let rw = Bytes::from("/default/rw-locks/a/");
        let records = Some(Bytes::from("/default/_meta/rw-locks/a/"));
        let writer = targets(ResourceKind::RwLocks, "{}").unwrap();
        assert_eq!(
            writer,
            (
                vec![ClaimTarget::Writer { prefix: rw.clone() }],
                records.clone()
            )
        );
        let reader = targets(ResourceKind::RwLocks, r#"{"mode":"shared"}"#).unwrap();
        assert_eq!(reader, (vec![ClaimTarget::Reader { prefix: rw }], records));
        let limit = Bytes::from("/default/_meta/semaphores/a");
        let permits = ClaimTarget::Permits {
            prefix: "/default/semaphores/a/claims/".into(),
            limit,
            permits: 3,
        };
        assert_eq!(
            targets(ResourceKind::Semaphores, r#"{"permits":3}"#).unwrap(),
            (vec![permits], None)
        );
        let set = targets(ResourceKind::LockSets, r#"{"locks":["x","y"]}"#).unwrap();
        assert_eq!(set.0.len(), 2);
        assert_eq!(set.1.as_deref(), Some(&b"/default/_meta/lock-sets/a/"[..]));
        for (kind, json) in [
            (ResourceKind::Locks, r#"{"mode":"shared"}"#),
            (ResourceKind::Locks, r#"{"permits":2}"#),
            (ResourceKind::Locks, r#"{"locks":["a"]}"#),
            (ResourceKind::Locks, r#"{"hold":"a\u0000"}"#),
            (ResourceKind::Semaphores, r#"{"permits":0}"#),
            (ResourceKind::Semaphores, r#"{"mode":"shared"}"#),
            (ResourceKind::LockSets, "{}"),
            (ResourceKind::LockSets, r#"{"locks":[""]}"#),
            (ResourceKind::LockSets, r#"{"locks":["/x"]}"#),
        ] {
            assert!(targets(kind, json).is_err(), "{json}");
        }
    }

    #[test]
    fn meta_is_an_object_and_bounded() {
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

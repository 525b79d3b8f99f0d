//! Checks permissions on leases. These are derived from the lease's owner and the caller's
//! permissions on the lease's keys.

use bytes::Bytes;
use model::{Identity, LeaseId, PermissionKind, Rejection};
use parking_lot::RwLock;
use recipes::names::notified_session;
use recipes::session::is_session_record;

use super::{Caller, permit_if};
use crate::metadata::lease::{Lease, LeaseTable};
use crate::meter::Meter;
use crate::{DataSize, price};

/// The maximum number of exempt keys that a single lease check will skip.
const EXEMPT_KEYS_MAX: usize = 100;

/// The permissions that allow a client to attach keys to its own lease.
const OWN_KEYS: [PermissionKind; 3] = [
    PermissionKind::Write,
    PermissionKind::Participate,
    PermissionKind::Acknowledge,
];

#[derive(Clone, Copy)]
pub(crate) enum LeaseAction {
    /// Revoke the lease, or act on its owner's behalf.
    Manage,
    /// Use the lease as the caller's own. The lease must not be
    /// [foreign](crate::Reader::is_foreign).
    Use,
    /// Use the lease and set its TTL to this value. Only the owner and root may change the TTL,
    /// since it also governs any keys that the owner attaches later.
    SetTtl(i64),
    /// Revoke the lease by deleting the key that it was granted for.
    EndWithKey,
}

/// A single permission check on a lease that exists.
struct Check<'a> {
    caller: Caller<'a>,
    id: LeaseId,
    lease: &'a Lease,
    meter: &'a Meter,
}

impl Caller<'_> {
    /// Checks whether the caller may perform `action` on a lease. A lease that doesn't exist isn't
    /// rejected here.
    pub(crate) fn may(
        self,
        action: LeaseAction,
        id: LeaseId,
        leases: &RwLock<LeaseTable>,
        meter: &Meter,
    ) -> Result<(), Rejection> {
        let Self {
            identity,
            permissions,
        } = self;
        permit_if(!is_reserved(id, identity))?;
        if !id.is_some() || (permissions.is_all() && identity.user.is_empty()) {
            return Ok(());
        }
        let leases = leases.read();
        let Some(lease) = leases.get(id) else {
            return Ok(());
        };
        let check = Check {
            caller: self,
            id,
            lease,
            meter,
        };
        match action {
            LeaseAction::Manage => permit_if(check.may_manage())?,
            LeaseAction::Use => check.permit_use()?,
            LeaseAction::SetTtl(ttl) => {
                check.permit_use()?;
                permit_if(
                    ttl == lease.ttl || permissions.is_all() || !lease.is_of_another(identity),
                )?;
            }
            LeaseAction::EndWithKey => permit_if(check.may_end_with_key())?,
        }
        // We check the budget after the permissions. Otherwise, an over-budget error would reveal
        // the size of another client's lease to an unauthorized caller.
        meter.check()
    }

    /// Returns the first key that prevents the caller from renewing its own lease.
    pub(crate) fn key_out_of_reach(self, id: LeaseId, lease: &Lease) -> Option<Bytes> {
        let Self {
            identity,
            permissions,
        } = self;
        // The same subject may hold access tokens for other tenants, and this token must not reveal
        // those tenants' keys.
        let may_know = identity.is_lease_owner(&lease.owner)
            || (identity.owns(&lease.owner)
                && permissions
                    .may_with_any(PermissionKind::Read, &lease.keys)
                    .is_ok());
        if !may_know {
            return None;
        }
        let check = Check {
            caller: self,
            id,
            lease,
            meter: &Meter::unlimited(),
        };
        let beyond = permissions.beyond(&OWN_KEYS, &lease.keys, |_| {});
        beyond
            .take(EXEMPT_KEYS_MAX + 1)
            .find(|key| !check.is_notice(key))
            .cloned()
    }
}

impl Check<'_> {
    /// Checks that the caller may use the lease. This rejects a foreign lease, meaning one that's
    /// owned by another client who chose its ID.
    ///
    /// A regular user is told that the lease wasn't found, since they may be referring to their own
    /// dead lease with the same ID. Root gets a permission error instead, because root can list all
    /// leases and shouldn't be told that a live lease doesn't exist.
    fn permit_use(&self) -> Result<(), Rejection> {
        permit_if(self.may_manage())?;
        if !self.lease.is_foreign(self.caller.identity) {
            Ok(())
        } else if self.caller.permissions.is_all() {
            Err(Rejection::PermissionDenied)
        } else {
            Err(Rejection::LeaseNotFound)
        }
    }

    /// Returns whether the caller may revoke or renew the lease.
    ///
    /// Only the owner may manage a lease that has no keys. Once a lease has keys, we follow etcd
    /// and also allow anyone who can write all of them, since revoking the lease deletes those
    /// keys. The owner only needs enough permission to have attached each key, either directly or
    /// through a recipe.
    ///
    /// One subject may have access tokens for several tenants, and a lease without keys gives no
    /// hint of which tenant it belongs to. In that case, the owner's access token must have the
    /// same permissions as the token that granted the lease.
    fn may_manage(&self) -> bool {
        let Caller {
            identity,
            permissions,
        } = self.caller;
        let Lease { owner, keys, .. } = self.lease;
        let is_notice = |key: &Bytes| self.is_notice(key);
        if permissions.is_all() {
            true
        } else if identity.owns(owner) {
            let mut first_keys = keys
                .iter()
                .take(EXEMPT_KEYS_MAX)
                .inspect(|key| self.examine(key));
            let is_of_tenant = identity.is_lease_owner(owner) || !first_keys.all(is_notice);
            is_of_tenant && self.has_permissions(&OWN_KEYS, is_notice)
        } else {
            // A lease without an owner could have been granted by any client that's able to attach
            // a key.
            let may_have_granted = || {
                owner.is_empty()
                    && OWN_KEYS
                        .iter()
                        .any(|permission_kind| permissions.has_granted(*permission_kind))
            };
            (!keys.is_empty() || may_have_granted())
                && self.has_permissions(&[PermissionKind::Write], is_notice)
        }
    }

    /// Returns whether the caller may revoke the lease by deleting the key it was granted for.
    ///
    /// Revoking the lease deletes all of its other keys, so we keep the lease unless the caller
    /// could have attached every one of them. Anyone other than the owner needs write permission on
    /// those other keys.
    fn may_end_with_key(&self) -> bool {
        let is_exempt = |key: &Bytes| self.is_notice(key) || is_session_record(key, self.id);
        let is_own_key = |key: &Bytes| self.lease.key.as_ref() == Some(key);
        self.has_permissions(&OWN_KEYS, is_exempt)
            && (self.caller.identity.owns(&self.lease.owner)
                || self.has_permissions(&[PermissionKind::Write], |key| {
                    is_exempt(key) || is_own_key(key)
                }))
    }

    /// Returns whether the caller has one of the `needed` permissions on every key that isn't
    /// exempt. Only one key is examined per permission range.
    fn has_permissions(
        &self,
        needed: &[PermissionKind],
        is_exempt: impl Fn(&Bytes) -> bool,
    ) -> bool {
        let permissions = self.caller.permissions;
        let mut beyond = permissions.beyond(needed, &self.lease.keys, |key| self.examine(key));
        beyond.by_ref().take(EXEMPT_KEYS_MAX).all(is_exempt) && beyond.next().is_none()
    }

    /// Returns whether `key` is a session's notice and that session's record is attached to this
    /// lease.
    ///
    /// Notices are attached by members, so the permissions on the record govern both keys.
    fn is_notice(&self, key: &Bytes) -> bool {
        notified_session(key, self.id).is_some_and(|record| self.lease.keys.contains(&record))
    }

    fn examine(&self, key: &[u8]) {
        self.meter.record(price::read(DataSize::from_put(key, b"")));
    }
}

/// Returns whether the lease is reserved for the cluster and `identity` is a client. Root counts as
/// a client here.
pub(super) fn is_reserved(lease: LeaseId, identity: &Identity) -> bool {
    lease.is_of_the_cluster() && !identity.is_cluster()
}

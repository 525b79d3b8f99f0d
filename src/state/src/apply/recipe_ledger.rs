//! Implements the ledger that recipes use, on top of a write batch.
//!
//! Recipes read the state as it was before the command, and their writes become visible together
//! with the command.
//!
//! The ledger checks permissions on every key that a recipe touches, so recipes don't need checks
//! of their own. Writes require write permission, and reads require read permission because the
//! outcome may reveal what was read. An access token may grant participate permission without
//! direct write access, in which case the recipe must be acting for a session that belongs to the
//! token's own subject.
//!
//! Recipes interpret keys that any client may have written. So if a recipe attempts an operation
//! that no client could request, we treat it as a rejection rather than a fault. A fault would stop
//! every member, on every replay.

use bytes::Bytes;
use model::{
    ClusterVersion, EffectivePermissions, FixedBound, Identity, KeyRange, KeyValue, LeaseId,
    PermissionKind, PutRequest, Rejection, Revision,
};
use recipes::{Ledger, Owner, WaitQueue};

use crate::ReadError;
use crate::access::{Caller, LeaseAction};
use crate::apply::wait_queues::WaitQueues;
use crate::apply::write_batch::WriteBatch;
use crate::metadata::auth::Auth;

const WAIT_QUEUE_TOO_LARGE: Rejection = Rejection::TooLarge(FixedBound::WaitQueueSize);

/// The ledger for a single command.
pub(crate) struct BatchLedger<'a, 'd> {
    pub(crate) batch: &'a mut WriteBatch<'d>,
    pub(crate) wait_queues: &'a mut WaitQueues,
    pub(crate) cluster_version: ClusterVersion,
    pub(crate) auth: &'a Auth,
    pub(crate) caller: Caller<'a>,
    /// The permission that's sufficient for writing keys.
    pub(crate) permission_kind: PermissionKind,
    /// Whether puts are allowed. If not, the command may only delete.
    pub(crate) has_space: bool,
    /// The last lease that we confirmed the caller may attach keys to. We can cache this because
    /// the answer can't change within a command.
    pub(crate) permitted: LeaseId,
}

impl BatchLedger<'_, '_> {
    fn may_write(&self, key: &[u8]) -> Result<(), Rejection> {
        let permissions = self.caller.permissions;
        permissions
            .may_with_key(PermissionKind::Write, key)
            .or_else(|_| permissions.may_with_key(self.permission_kind, key))
    }

    fn permit_lease(&mut self, lease: LeaseId) -> Result<(), Rejection> {
        self.may(LeaseAction::Manage, lease)?;
        self.permitted = lease;
        Ok(())
    }

    fn may(&self, action: LeaseAction, lease: LeaseId) -> Result<(), Rejection> {
        self.caller
            .may(action, lease, self.batch.leases(), self.batch.meter())
    }
}

impl Ledger for BatchLedger<'_, '_> {
    type Fault = ReadError;

    fn revision(&self) -> Revision {
        self.batch.revision()
    }

    fn cluster_version(&self) -> ClusterVersion {
        self.cluster_version
    }

    fn time_ms(&self) -> u64 {
        self.batch.now_ms()
    }

    fn get(&self, key: &[u8]) -> Result<Option<KeyValue>, ReadError> {
        self.caller
            .permissions
            .may_with_key(PermissionKind::Read, key)?;
        self.batch.meter().check()?;
        Ok(self.batch.get(key)?)
    }

    fn contenders(&mut self, prefix: &Bytes) -> Result<&WaitQueue, ReadError> {
        self.caller
            .permissions
            .may(PermissionKind::Read, &KeyRange::prefix(prefix.clone()))?;
        let found = self.wait_queues.open(self.batch, prefix)?;
        Ok(&found.ok_or(WAIT_QUEUE_TOO_LARGE)?.order)
    }

    fn available_messages(
        &mut self,
        messages: &Bytes,
        holds: &Bytes,
    ) -> Result<&WaitQueue, ReadError> {
        for prefix in [messages, holds] {
            self.caller
                .permissions
                .may(PermissionKind::Read, &KeyRange::prefix(prefix.clone()))?;
        }
        let found = self
            .wait_queues
            .available_messages(self.batch, messages, holds)?;
        Ok(found.ok_or(WAIT_QUEUE_TOO_LARGE)?)
    }

    fn has_reached(&self, prefix: &Bytes, weight: u64) -> Result<bool, ReadError> {
        self.wait_queues.has_reached(self.batch, prefix, weight)
    }

    /// Checks that the caller may act for `owner`.
    ///
    /// A foreign session is rejected for every client. A user who only has read and write
    /// permissions needs no further check, since we check the lease on each write.
    fn permit(&mut self, owner: Owner<'_>) -> Result<(), ReadError> {
        if let Owner::Participant(lease) = owner
            && self.is_foreign(lease)
        {
            return Ok(self.may(LeaseAction::Use, lease)?);
        }
        let Caller {
            identity,
            permissions,
        } = self.caller;
        if permissions.is_all()
            || (identity.grant.is_none() && !permissions.has_granted(PermissionKind::Participate))
        {
            return Ok(());
        }
        let first;
        let key = match owner {
            Owner::Any => return Ok(()),
            Owner::Participant(lease) => {
                return Ok(self.permit_lease(lease)?);
            }
            Owner::OfKey(key) => key,
            Owner::FirstInWaitQueue(prefix) => {
                let Some(contender) = self.contenders(prefix)?.head() else {
                    return Ok(());
                };
                first = contender.key.clone();
                &first
            }
        };
        let lease = self.get(key)?.map_or(LeaseId::NONE, |kv| kv.lease);
        match self
            .caller
            .permissions
            .may_with_key(PermissionKind::Write, key)
        {
            Ok(()) => Ok(()),
            Err(_) => Ok(self.permit_lease(lease)?),
        }
    }

    fn permit_participation(&self, key: &[u8]) -> Result<(), ReadError> {
        Ok(self.caller.permissions.may_participate(key)?)
    }

    fn permit_claim(&self, key: &[u8], is_claim: impl FnOnce() -> bool) -> Result<(), ReadError> {
        let permissions = self.caller.permissions;
        let may_write = permissions.may_with_key(PermissionKind::Write, key);
        let permitted = if may_write.is_err() && is_claim() {
            permissions.may_participate(key)
        } else {
            may_write
        };
        Ok(permitted?)
    }

    fn user_added(&self) -> u64 {
        self.auth.added(self.caller.identity)
    }

    fn lease_ttl(&self, id: LeaseId) -> Option<i64> {
        self.batch.lease_ttl(id)
    }

    fn put(&mut self, key: Bytes, value: Bytes, lease: LeaseId) -> Result<(), ReadError> {
        self.may_write(&key)?;
        // An access token may overwrite an existing key on any lease, because we've already checked
        // the command's owner. Adding a new key requires permission on the lease.
        let is_rewrite = || {
            self.caller.identity.grant.is_some() && self.batch.leases().read().has_key(lease, &key)
        };
        if lease.is_some() && lease != self.permitted && !is_rewrite() {
            self.permit_lease(lease)?;
        }
        let put = PutRequest {
            key,
            value,
            lease,
            ..PutRequest::default()
        };
        self.batch.check_put(&put)?;
        self.batch.put(&put)?;
        Ok(())
    }

    fn delete(&mut self, key: &Bytes) -> Result<(), ReadError> {
        self.may_write(key)?;
        let victim = self
            .batch
            .get_to_write(key)?
            .ok_or(Rejection::KeyNotFound)?;
        if victim.mod_revision == self.batch.revision() {
            return Err(Rejection::DuplicateKey.into());
        }
        Ok(self.batch.delete_live(victim)?)
    }

    fn grant_lease(&mut self, id: LeaseId, ttl: i64, key: Option<&Bytes>) {
        self.batch
            .grant_lease(id, ttl, key, &self.caller.identity.lease_owner());
    }

    fn mark_as_chosen(&mut self, id: LeaseId) {
        self.batch.mark_as_chosen(id);
    }

    fn mark_as_timer(&mut self, id: LeaseId) {
        self.batch.mark_as_timer(id);
    }

    fn bind_lease(&mut self, id: LeaseId, key: &Bytes) {
        self.batch.bind_lease(id, key);
    }

    fn is_foreign(&self, id: LeaseId) -> bool {
        self.batch
            .leases()
            .read()
            .is_foreign(id, self.caller.identity)
    }

    fn owns_lease(&self, id: LeaseId) -> bool {
        self.batch
            .leases()
            .read()
            .info(id)
            .is_some_and(|lease| self.caller.identity.owns(&lease.owner))
    }

    fn ends_with(&self, id: LeaseId, keys: &[Bytes]) -> bool {
        let is_own_key = |key: &Bytes| self.batch.leases().read().ends_with(id, key);
        keys.iter().any(is_own_key) && self.may(LeaseAction::EndWithKey, id).is_ok()
    }

    fn read(
        &self,
        range: &KeyRange,
        limit: usize,
        bytes_max: usize,
    ) -> Result<Vec<KeyValue>, ReadError> {
        self.caller.permissions.may(PermissionKind::Read, range)?;
        self.batch.read(range, limit, bytes_max)
    }

    fn has_written(&self, key: &Bytes) -> bool {
        self.batch.has_written(key)
    }

    fn has_space(&self) -> bool {
        self.has_space
    }

    fn as_member<T>(&mut self, act: impl FnOnce(&mut Self) -> T) -> T {
        static MEMBER: Identity = Identity::cluster();
        let member = Caller {
            identity: &MEMBER,
            permissions: EffectivePermissions::all(),
        };
        let of_the_user = (std::mem::replace(&mut self.caller, member), self.permitted);
        let done = act(self);
        (self.caller, self.permitted) = of_the_user;
        done
    }
}

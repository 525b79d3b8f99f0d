//! Permissions of a command, checked before its execution: for every key that it could read, show
//! or write, whichever branch runs.
//!
//! Recipes are not checked here, but key by key in their port (`ledger.rs`).

use std::collections::BTreeSet;

use model::{
    Command, DeleteRequest, Identity, LeaseId, Op, PutRequest, Rejection, Right, Rights, TxnRequest,
};
use parking_lot::RwLock;

use crate::budget::Budget;
use crate::metadata::auth::Auth;
use crate::metadata::lease::LeaseTable;

/// Identity of a command's proposer, and its rights.
#[derive(Clone, Copy)]
pub(crate) struct Caller<'a> {
    pub(crate) identity: &'a Identity,
    pub(crate) rights: &'a Rights,
}

/// Refuses a command that `identity` may not execute. The checks of leases spend `budget`.
pub(crate) fn permit(
    auth: &Auth,
    leases: &RwLock<LeaseTable>,
    identity: &Identity,
    command: &Command,
    budget: &Budget,
) -> Result<(), Rejection> {
    let caller = || {
        auth.present_rights(identity)
            .map(|rights| Caller { identity, rights })
    };
    match command {
        Command::Put(put) => caller()?.may_put(leases, put, budget),
        Command::Delete(delete) => caller()?.may_delete(delete),
        Command::Txn(txn) => caller()?.may_txn(leases, txn, budget),
        Command::LeaseGrant { id, .. } if is_taken(*id, identity) => Err(Rejection::LeaseExists),
        // Without a user the lease would have no owner.
        Command::LeaseGrant { .. } => auth.permit_user(identity),
        Command::LeaseTtl { id, ttl } => caller()?.may_set_ttl(leases, *id, *ttl, budget),
        Command::LeaseRevoke { id } => caller()?.may_write_lease(leases, *id, budget),
        // The guards have a check of their own.
        Command::Guarded { command, .. } => permit(auth, leases, identity, command, budget),
        Command::Recipe(_) => Ok(()),
        Command::Compact { .. }
        | Command::LeaseExpire { .. }
        | Command::LeaseCheckpoint(_)
        | Command::LeaseShorten { .. }
        | Command::Auth(_)
        | Command::SetQuota(_)
        | Command::Alarm(_)
        | Command::Cluster(_)
        | Command::Downgrade { .. }
        | Command::RaiseClusterVersion(_) => auth.permit_root(identity),
    }
}

/// Whether the cluster has granted the lease to itself, and the identity is a client.
fn is_taken(lease: LeaseId, identity: &Identity) -> bool {
    lease.is_of_the_cluster() && !identity.is_cluster()
}

impl Caller<'_> {
    fn may_put(
        self,
        leases: &RwLock<LeaseTable>,
        put: &PutRequest,
        budget: &Budget,
    ) -> Result<(), Rejection> {
        self.may_put_key(put)?;
        self.may_use_lease(leases, put.lease, budget)
    }

    fn may_put_key(self, put: &PutRequest) -> Result<(), Rejection> {
        self.rights.may_with_key(Right::Write, &put.key)?;
        if put.prev_kv {
            self.rights.may_with_key(Right::Read, &put.key)
        } else {
            Ok(())
        }
    }

    /// Checks the right to set a TTL. The right to the present keys is not enough for a different
    /// TTL, because the TTL also applies to the owner's later keys.
    fn may_set_ttl(
        self,
        leases: &RwLock<LeaseTable>,
        id: LeaseId,
        ttl: i64,
        budget: &Budget,
    ) -> Result<(), Rejection> {
        self.may_use_lease(leases, id, budget)?;
        leases
            .read()
            .permit_ttl(id, ttl, self.identity, self.rights)
    }

    /// Checks that the caller may use a lease as its own, and attach its keys to it.
    pub(crate) fn may_use_lease(
        self,
        leases: &RwLock<LeaseTable>,
        id: LeaseId,
        budget: &Budget,
    ) -> Result<(), Rejection> {
        if self.depends_on_lease(id)? {
            leases
                .read()
                .permit_use(id, self.identity, self.rights, budget)
        } else {
            Ok(())
        }
    }

    /// Checks the right to attach a key to a lease on behalf of its owner, or to end it.
    pub(crate) fn may_write_lease(
        self,
        leases: &RwLock<LeaseTable>,
        id: LeaseId,
        budget: &Budget,
    ) -> Result<(), Rejection> {
        if self.depends_on_lease(id)? {
            leases.read().permit(id, self.identity, self.rights, budget)
        } else {
            Ok(())
        }
    }

    /// Whether these checks depend on the owner and the keys of the lease. No client passes them
    /// for a lease of the cluster, not even root.
    fn depends_on_lease(self, id: LeaseId) -> Result<bool, Rejection> {
        if is_taken(id, self.identity) {
            return Err(Rejection::PermissionDenied);
        }
        Ok(id.is_some() && !(self.rights.is_all() && self.identity.user.is_empty()))
    }

    fn may_delete(self, delete: &DeleteRequest) -> Result<(), Rejection> {
        self.rights.may(Right::Write, &delete.range)?;
        if delete.prev_kv {
            self.rights.may(Right::Read, &delete.range)
        } else {
            Ok(())
        }
    }

    /// Checks each lease once, because many puts can name a lease with many keys.
    fn may_txn(
        self,
        leases: &RwLock<LeaseTable>,
        txn: &TxnRequest,
        budget: &Budget,
    ) -> Result<(), Rejection> {
        let mut named = BTreeSet::new();
        self.may_txn_keys(txn, &mut named)?;
        named.into_iter().try_for_each(|id| {
            leases
                .read()
                .permit_use(id, self.identity, self.rights, budget)
        })
    }

    /// Checks both branches, including nested transactions: the choice of the branch must not
    /// reveal data that the user may not read. Adds the leases that need a check to `named`.
    fn may_txn_keys(
        self,
        txn: &TxnRequest,
        named: &mut BTreeSet<LeaseId>,
    ) -> Result<(), Rejection> {
        self.rights.may_read_txn(txn)?;
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                Op::Range(_) => {}
                Op::Put(put) => {
                    self.may_put_key(put)?;
                    if self.depends_on_lease(put.lease)? {
                        named.insert(put.lease);
                    }
                }
                Op::Delete(delete) => self.may_delete(delete)?,
                Op::Txn(inner) => self.may_txn_keys(inner, named)?,
            }
        }
        Ok(())
    }
}

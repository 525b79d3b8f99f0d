//! The recipes' port, implemented over a write batch: recipes read the state before the command,
//! and their writes become visible with it.
//!
//! The ledger checks the user's permissions for each key that a recipe touches: to read the keys
//! that it reads, because the outcome may show them, and to write the keys that it writes. So
//! recipes need no checks of their own. An access token may grant a right to take part without the
//! right to write keys directly; then the recipe has to act for a session of the token's own
//! subject.
//!
//! Recipes interpret keys that any client may have written. An operation that no client could
//! request is therefore refused, and is not a fault: a fault would stop every member, at each
//! replay.

use std::collections::BTreeSet;

use bytes::Bytes;
use model::{
    Identity, KeyRange, KeyValue, LeaseId, PutRequest, Rejection, Revision, Right, Rights,
};
use recipes::{Ledger, Owner, Queue, RECORDS_MAX, contender_key};

use crate::ReadError;
use crate::apply::queues::{Queues, WAIT_QUEUE_WEIGHT_MAX};
use crate::apply::write_batch::WriteBatch;
use crate::budget::{COST_MAX, WAIT_QUEUE_COST, WAIT_QUEUE_SEARCH_COST};
use crate::metadata::auth::Auth;
use crate::metadata::lease::refuse_key_of_members;
use crate::metadata::permission::Caller;

/// Maximum cost of all that a limited command reads: its keys, its ranges, its wait queues, and the
/// keys that it replaces.
const LIMITED_COST_MAX: usize = COST_MAX / 2;

/// The same for a command that releases something. A client must be able to leave a wait queue that
/// is too long to join.
const RELEASE_COST_MAX: usize = LIMITED_COST_MAX + LIMITED_COST_MAX / 5;

/// The ledger of one command.
pub(crate) struct BatchLedger<'a, 'd> {
    pub(crate) batch: &'a mut WriteBatch<'d>,
    pub(crate) queues: &'a mut Queues,
    pub(crate) auth: &'a Auth,
    pub(crate) caller: Caller<'a>,
    /// The right that suffices to write keys.
    pub(crate) right: Right,
    /// Whether puts are allowed; otherwise only deletes are.
    pub(crate) has_space: bool,
    /// The last lease to which the caller may attach keys. The result does not change during a
    /// command.
    pub(crate) permitted: LeaseId,
    /// The prefixes of the wait queues that were charged, if the command is [limited](Self::limit).
    pub(crate) charged_wait_queues: Option<BTreeSet<Bytes>>,
}

impl BatchLedger<'_, '_> {
    /// Applies the limits of a recipe for users other than root. They also cover what the recipe
    /// does [as the member](Ledger::as_member).
    pub(crate) fn limit(&mut self, is_release: bool) {
        self.batch.limit_cost(if is_release {
            RELEASE_COST_MAX
        } else {
            LIMITED_COST_MAX
        });
        self.charged_wait_queues = Some(BTreeSet::new());
    }

    fn may_write(&self, key: &[u8]) -> Result<(), Rejection> {
        let rights = self.caller.rights;
        rights
            .may_with_key(Right::Write, key)
            .or_else(|_| rights.may_with_key(self.right, key))
    }

    fn permit_lease(&mut self, lease: LeaseId) -> Result<(), Rejection> {
        self.caller
            .may_write_lease(self.batch.leases(), lease, self.batch.budget())?;
        self.permitted = lease;
        Ok(())
    }

    /// A write reads the key's present version again. For users other than root, that counts
    /// towards the limit of reads.
    fn check_write_cost(&self) -> Result<(), Rejection> {
        if self.caller.rights.is_all() {
            Ok(())
        } else {
            self.batch.check_cost()
        }
    }
}

impl Ledger for BatchLedger<'_, '_> {
    type Fault = ReadError;

    fn revision(&self) -> Revision {
        self.batch.revision()
    }

    fn time_ms(&self) -> u64 {
        self.batch.now_ms()
    }

    fn get(&self, key: &[u8]) -> Result<Option<KeyValue>, ReadError> {
        self.caller.rights.may_with_key(Right::Read, key)?;
        self.batch.check_cost()?;
        Ok(self.batch.get(&Bytes::copy_from_slice(key))?)
    }

    fn read_ahead(&self, keys: Vec<Bytes>) -> Result<(), ReadError> {
        Ok(self.batch.read_ahead(keys)?)
    }

    fn contenders(&mut self, prefix: &Bytes) -> Result<&Queue, ReadError> {
        self.caller
            .rights
            .may(Right::Read, &KeyRange::prefix(prefix.clone()))?;
        // A wait queue costs the same whether or not this member has it in memory.
        let is_charged = self
            .charged_wait_queues
            .as_mut()
            .is_some_and(|charged| charged.insert(prefix.clone()));
        if is_charged {
            self.batch.charge(WAIT_QUEUE_SEARCH_COST);
            self.batch.check_cost()?;
        }
        let weight_max = if is_charged {
            (self.batch.cost_left() / WAIT_QUEUE_COST) as i64
        } else {
            WAIT_QUEUE_WEIGHT_MAX
        };
        let wait_queue = self.queues.get(self.batch, prefix, weight_max)?;
        if is_charged {
            let weight = usize::try_from(wait_queue.weight).unwrap_or(0);
            self.batch.charge(WAIT_QUEUE_COST * weight);
            // Only the stored responses are read as the member. They must not stop the largest
            // barrier or work queue.
            if self.caller.rights.is_all() {
                self.batch
                    .budget()
                    .refund(WAIT_QUEUE_COST * weight.min(RECORDS_MAX));
            }
        }
        Ok(&wait_queue.queue)
    }

    fn available_messages(&mut self, messages: &Bytes, holds: &Bytes) -> Result<&Queue, ReadError> {
        for prefix in [messages, holds] {
            self.caller
                .rights
                .may(Right::Read, &KeyRange::prefix(prefix.clone()))?;
        }
        self.queues.available_messages(self.batch, messages, holds)
    }

    /// Refuses a foreign session to every client. A user whose rights are only to read and to write
    /// needs no other checks: each write checks the lease.
    fn permit(&mut self, owner: Owner<'_>) -> Result<(), ReadError> {
        if let Owner::Participant(lease) = owner
            && self.is_foreign(lease)
        {
            return Ok(self.caller.may_use_lease(
                self.batch.leases(),
                lease,
                self.batch.budget(),
            )?);
        }
        let Caller { identity, rights } = self.caller;
        if rights.is_all() || (identity.grant.is_none() && !rights.has_granted(Right::TakePart)) {
            return Ok(());
        }
        let first;
        let key = match owner {
            Owner::Any => return Ok(()),
            Owner::Contender {
                prefix,
                folder,
                lease,
            } if rights
                .may_with_key(
                    Right::Write,
                    &contender_key(&[&prefix[..], folder].concat(), lease),
                )
                .is_ok() =>
            {
                return Ok(());
            }
            Owner::Contender { lease, .. } | Owner::Participant(lease) => {
                return Ok(self.permit_lease(lease)?);
            }
            Owner::OfKey(key) => key,
            Owner::FirstInQueue(prefix) => {
                let Some(contender) = self.contenders(prefix)?.head() else {
                    return Ok(());
                };
                first = contender.key.clone();
                &first
            }
        };
        let lease = self.get(key)?.map_or(LeaseId::NONE, |kv| kv.lease);
        match self.caller.rights.may_with_key(Right::Write, key) {
            Ok(()) => Ok(()),
            Err(_) => Ok(self.permit_lease(lease)?),
        }
    }

    fn permit_to_take_part(&self, key: &[u8]) -> Result<(), ReadError> {
        Ok(self.caller.rights.may_participate(key)?)
    }

    fn permit_claim(&self, key: &[u8], is_claim: impl FnOnce() -> bool) -> Result<(), ReadError> {
        let rights = self.caller.rights;
        let may_write = rights.may_with_key(Right::Write, key);
        let permitted = if may_write.is_err() && is_claim() {
            rights.may_participate(key)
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
        self.check_write_cost()?;
        // A token may rewrite a key on any lease, because the owner of the command was checked. A
        // further key needs the right to the lease.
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
        let is_limited = !self.caller.rights.is_all();
        if is_limited {
            refuse_key_of_members(&put.key, lease)?;
        }
        self.batch.check_put(&put)?;
        self.batch.put(&put)?;
        if is_limited {
            // A recipe writes few keys on one lease, so it can exceed the limits only by those.
            self.batch
                .leases()
                .read()
                .admit(self.batch.last_event(), self.caller.identity)?;
        }
        Ok(())
    }

    fn delete(&mut self, key: &Bytes) -> Result<(), ReadError> {
        self.may_write(key)?;
        self.check_write_cost()?;
        let victim = self.batch.get(key)?.ok_or(Rejection::KeyNotFound)?;
        if victim.mod_revision == self.batch.revision() {
            return Err(Rejection::DuplicateKey.into());
        }
        self.batch.budget().spend_on_detaching(&victim);
        self.batch.delete_live(victim);
        Ok(())
    }

    fn grant_lease(&mut self, id: LeaseId, ttl: i64, key: Option<&Bytes>) {
        self.batch
            .grant_lease(id, ttl, key, &self.caller.identity.lease_owner());
    }

    fn mark_as_chosen(&mut self, id: LeaseId) {
        self.batch.mark_as_chosen(id);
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
        let leases = self.batch.leases().read();
        let Caller { identity, rights } = self.caller;
        let stays = |key: &Bytes| !keys.contains(key) && !self.batch.has_written(key);
        keys.iter().any(|key| leases.is_granted_for(id, key))
            && leases.ends_for(id, identity, rights, stays)
    }

    fn read(
        &self,
        range: &KeyRange,
        limit: usize,
        bytes_max: usize,
    ) -> Result<Vec<KeyValue>, ReadError> {
        self.caller.rights.may(Right::Read, range)?;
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
            rights: Rights::all(),
        };
        let of_the_user = (std::mem::replace(&mut self.caller, member), self.permitted);
        let done = act(self);
        (self.caller, self.permitted) = of_the_user;
        done
    }
}

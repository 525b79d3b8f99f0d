//! The port through which recipes read and write keys and leases within one revision.
//!
//! The state machine implements it over its keys and leases, the module `testing` over ordered
//! maps.
//!
//! A recipe reads first and writes last, so an implementation need not show a command its own
//! writes. All writes of a command get the same revision and become visible together. A command
//! that writes no key uses no revision.

use bytes::Bytes;
use model::{KeyRange, KeyValue, LeaseId, Revision};

use crate::{Owner, WaitQueue};

/// Reads and writes of a command while it is applied.
pub trait Ledger {
    /// Reason why a command cannot be completed; never an outcome of the recipe. A local failure,
    /// such as that of the disk, stops the node. A forbidden write (without permission, twice to
    /// one key, or on a missing lease) cancels the command as if it had never run.
    type Fault;

    /// The revision of this command's writes: higher than that of every existing key.
    fn revision(&self) -> Revision;

    /// The time of the proposal by the proposer's clock, in milliseconds since 1970. It is for
    /// records that people read, never for decisions.
    fn time_ms(&self) -> u64;

    /// The key as it is now.
    ///
    /// # Errors
    ///
    /// The read failed or was refused. Stop, and return the error unchanged.
    fn get(&self, key: &[u8]) -> Result<Option<KeyValue>, Self::Fault>;

    /// Every key that begins with `prefix`, ordered by create revision, regardless of the client
    /// that wrote it.
    ///
    /// The order is derived from the keys. An implementation may keep it between commands or
    /// rebuild it. If it keeps `prefix`, it has to copy it, because the bytes may be a slice of a
    /// whole log entry.
    ///
    /// # Errors
    ///
    /// The read failed or was refused. Stop, and return the error unchanged.
    fn contenders(&mut self, prefix: &Bytes) -> Result<&WaitQueue, Self::Fault>;

    /// The keys below `messages`, ordered by create revision. A key is left out if `holds` has one
    /// with the same name.
    ///
    /// # Errors
    ///
    /// The read failed or was refused. Stop, and return the error unchanged.
    fn available_messages(
        &mut self,
        messages: &Bytes,
        holds: &Bytes,
    ) -> Result<&WaitQueue, Self::Fault>;

    /// Whether the keys below `prefix` have at least this weight: one for each key, and one for
    /// each full KiB of a key with its value. The result is exact, but it needs no scan of all
    /// keys.
    ///
    /// # Errors
    ///
    /// The read failed or was refused. Stop, and return the error unchanged.
    fn has_reached(&self, prefix: &Bytes, weight: u64) -> Result<bool, Self::Fault>;

    /// Refuses a client that may not act for this session.
    ///
    /// # Errors
    ///
    /// The client lacks the permission. Return the error unchanged, which cancels the command.
    fn permit(&mut self, _owner: Owner<'_>) -> Result<(), Self::Fault> {
        Ok(())
    }

    /// Refuses a client that may not take part with this key: the command will write it later.
    ///
    /// # Errors
    ///
    /// The client lacks the permission. Return the error unchanged, which cancels the command.
    fn permit_participation(&self, key: &[u8]) -> Result<(), Self::Fault>;

    /// Refuses a client that may not have a claim with this key, also if the command writes
    /// nothing. etcd's API lets a client name any key as a claim. So the right to participate
    /// suffices only if `is_claim` agrees.
    ///
    /// # Errors
    ///
    /// The client lacks the permission. Return the error unchanged, which cancels the command.
    fn permit_claim(
        &self,
        _key: &[u8],
        _is_claim: impl FnOnce() -> bool,
    ) -> Result<(), Self::Fault> {
        Ok(())
    }

    /// A number that tells the proposing user from deleted users with the same name; zero for other
    /// proposers.
    fn user_added(&self) -> u64 {
        0
    }

    /// The TTL in seconds with which a lease was granted; `None` if the lease does not exist.
    fn lease_ttl(&self, id: LeaseId) -> Option<i64>;

    /// Writes a key and attaches it to `lease`, which must exist or be granted by this command.
    ///
    /// # Errors
    ///
    /// The write is forbidden, or the store failed. Stop, and return the error unchanged.
    fn put(&mut self, key: Bytes, value: Bytes, lease: LeaseId) -> Result<(), Self::Fault>;

    /// Deletes an existing key.
    ///
    /// # Errors
    ///
    /// The write is forbidden, or the store failed. Stop, and return the error unchanged.
    fn delete(&mut self, key: &Bytes) -> Result<(), Self::Fault>;

    /// Grants a lease with an unused id for `ttl` seconds. If `key` is given, this command has to
    /// attach that key to the lease, and the lease ends in the revision in which the key is deleted
    /// or moves to another lease.
    fn grant_lease(&mut self, id: LeaseId, ttl: i64, key: Option<&Bytes>);

    /// Records that a client chose the id of a lease, if this command has granted the lease.
    fn mark_as_chosen(&mut self, _id: LeaseId) {}

    /// Records that nobody renews a lease that this command has granted, because it measures a
    /// time. It gets a checkpoint at once, so a new leader does not start that time again.
    fn mark_as_timer(&mut self, _id: LeaseId) {}

    /// Treats an existing lease as if it was granted for `key`, unless it has such a key already.
    /// This command has to attach the key to the lease.
    fn bind_lease(&mut self, _id: LeaseId, _key: &Bytes) {}

    /// Whether another client owns the lease and chose its id. The proposer may mean an ended lease
    /// with this id.
    fn is_foreign(&self, _id: LeaseId) -> bool {
        false
    }

    /// Whether the proposer owns this existing lease.
    fn owns_lease(&self, _id: LeaseId) -> bool {
        true
    }

    /// Whether the lease ends if the proposer deletes these keys.
    fn ends_with(&self, id: LeaseId, keys: &[Bytes]) -> bool;

    /// The first `limit` keys of `range` in byte order. The read ends early with the key whose
    /// value brings the size of all values above `bytes_max`.
    ///
    /// Do not read a range in many parts: each read may have to skip all deleted keys in the rest
    /// of the range.
    ///
    /// # Errors
    ///
    /// The read failed or was refused. Stop, and return the error unchanged.
    fn read(
        &self,
        range: &KeyRange,
        limit: usize,
        bytes_max: usize,
    ) -> Result<Vec<KeyValue>, Self::Fault>;

    /// Whether this command has written or deleted the key.
    fn has_written(&self, key: &Bytes) -> bool;

    /// Whether the command may add data. When the store quota is exhausted, it may only delete.
    fn has_space(&self) -> bool;

    /// Lets `act` access keys that members manage themselves, regardless of the user's permissions.
    /// Such keys must never be chosen by a client.
    fn as_member<T>(&mut self, act: impl FnOnce(&mut Self) -> T) -> T {
        act(self)
    }
}

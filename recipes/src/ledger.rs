//! Defines the interface that recipes use to access keys and leases within a single revision.
//!
//! The state machine implements it, and the `testing` module has an implementation backed by
//! ordered maps. Recipes do all of their reads before their writes, so an implementation doesn't
//! have to provide read-your-writes consistency.
//!
//! All of a command's writes share one revision and become visible atomically. A command that
//! doesn't write any keys doesn't consume a revision.

use bytes::Bytes;
use model::{ClusterVersion, KeyRange, KeyValue, LeaseId, Revision};

use crate::{Owner, WaitQueue};

/// The reads and writes available to a command while it's being applied.
pub trait Ledger {
    /// The reason a command couldn't complete. This is never a recipe's outcome.
    ///
    /// A local failure, such as a disk error, stops the member. A forbidden write aborts the
    /// command as if it had never run. A write is forbidden if the proposer lacks permission, the
    /// command has already written the key, or the lease doesn't exist.
    type Fault;

    /// Returns the revision for this command's writes, which is higher than the revision of any
    /// existing key.
    fn revision(&self) -> Revision;

    /// Returns the cluster version at this point in the log.
    ///
    /// A change to what a command writes, rejects, or reads (since reads are priced) must check
    /// this, and keep the old behavior below the version that introduces the change.
    fn cluster_version(&self) -> ClusterVersion;

    /// Returns when the command was proposed according to the proposer's clock, in milliseconds
    /// since the Unix epoch.
    ///
    /// Only use this in records meant for people to read, and never to make a decision.
    fn time_ms(&self) -> u64;

    /// Reads a key, returning `None` if it doesn't exist.
    ///
    /// # Errors
    ///
    /// Returns an error if the read fails or is denied. The caller must stop and propagate the
    /// error unchanged.
    fn get(&self, key: &[u8]) -> Result<Option<KeyValue>, Self::Fault>;

    /// Returns all the keys that start with `prefix`, no matter who wrote them, ordered by create
    /// revision.
    ///
    /// The order is derived from the keys, so an implementation can either cache it across commands
    /// or rebuild it. `prefix` may share its buffer with an entire log entry, so an implementation
    /// must copy it before holding on to it.
    ///
    /// # Errors
    ///
    /// Returns an error if the read fails or is denied. The caller must stop and propagate the
    /// error unchanged.
    fn contenders(&mut self, prefix: &Bytes) -> Result<&WaitQueue, Self::Fault>;

    /// Returns the keys under `messages`, ordered by create revision. A message is skipped if
    /// there's a key with the same name under `holds`.
    ///
    /// # Errors
    ///
    /// Returns an error if the read fails or is denied. The caller must stop and propagate the
    /// error unchanged.
    fn available_messages(
        &mut self,
        messages: &Bytes,
        holds: &Bytes,
    ) -> Result<&WaitQueue, Self::Fault>;

    /// Returns whether the keys under `prefix` have a total weight of at least `weight`.
    ///
    /// Each key weighs 1, plus 1 for every full KiB of its key and value combined. The answer is
    /// exact, but doesn't require a full scan.
    ///
    /// # Errors
    ///
    /// Returns an error if the read fails or is denied. The caller must stop and propagate the
    /// error unchanged.
    fn has_reached(&self, prefix: &Bytes, weight: u64) -> Result<bool, Self::Fault>;

    /// Checks that the client may act for the given session.
    ///
    /// # Errors
    ///
    /// Returns an error if permission is denied. The caller must propagate the error unchanged,
    /// which aborts the command.
    fn permit(&mut self, _owner: Owner<'_>) -> Result<(), Self::Fault> {
        Ok(())
    }

    /// Checks that the client may participate using `key`, which the command will write later.
    ///
    /// # Errors
    ///
    /// Returns an error if permission is denied. The caller must propagate the error unchanged,
    /// which aborts the command.
    fn permit_participation(&self, key: &[u8]) -> Result<(), Self::Fault>;

    /// Checks that the client may have a claim at the given key, even if the command doesn't end up
    /// writing anything.
    ///
    /// The etcd API lets clients name any key as a claim, so permission to participate is only
    /// enough if `is_claim` returns `true`.
    ///
    /// # Errors
    ///
    /// Returns an error if permission is denied. The caller must propagate the error unchanged,
    /// which aborts the command.
    fn permit_claim(
        &self,
        _key: &[u8],
        _is_claim: impl FnOnce() -> bool,
    ) -> Result<(), Self::Fault> {
        Ok(())
    }

    /// Returns a number that distinguishes the proposing user from deleted users with the same
    /// name, or zero if the proposer isn't a user.
    fn user_added(&self) -> u64 {
        0
    }

    /// Returns the TTL that a lease was granted with, in seconds, or `None` if the lease doesn't
    /// exist.
    fn lease_ttl(&self, id: LeaseId) -> Option<i64>;

    /// Writes a key and attaches it to `lease`, which must either exist already or be granted by
    /// this command.
    ///
    /// # Errors
    ///
    /// Returns an error if the write is forbidden or the store fails. The caller must stop and
    /// propagate the error unchanged.
    fn put(&mut self, key: Bytes, value: Bytes, lease: LeaseId) -> Result<(), Self::Fault>;

    /// Deletes a key, which must exist.
    ///
    /// # Errors
    ///
    /// Returns an error if the write is forbidden or the store fails. The caller must stop and
    /// propagate the error unchanged.
    fn delete(&mut self, key: &Bytes) -> Result<(), Self::Fault>;

    /// Grants a lease for `ttl` seconds. The ID must not already be in use.
    ///
    /// If `key` is given, this command must attach that key to the lease. The lease will then be
    /// revoked in the same revision that deletes the key or moves it to another lease.
    fn grant_lease(&mut self, id: LeaseId, ttl: i64, key: Option<&Bytes>);

    /// Records that the client chose this lease's ID. Does nothing unless this command granted the
    /// lease.
    fn mark_as_chosen(&mut self, _id: LeaseId) {}

    /// Marks a lease as a timer, meaning that it's never renewed. The lease must have been granted
    /// by this command.
    ///
    /// The lease is checkpointed immediately so that a new leader doesn't restart the countdown.
    fn mark_as_timer(&mut self, _id: LeaseId) {}

    /// Binds an existing lease to `key`, as though it had been granted for that key. Does nothing
    /// if the lease is already bound to a key.
    ///
    /// This command must attach `key` to the lease.
    fn bind_lease(&mut self, _id: LeaseId, _key: &Bytes) {}

    /// Returns whether this lease is owned by a different client who chose its ID. If so, the
    /// proposer may be referring to an earlier lease with the same ID, which has since ended.
    fn is_foreign(&self, _id: LeaseId) -> bool {
        false
    }

    /// Returns whether the proposer owns the lease, which must exist.
    fn owns_lease(&self, _id: LeaseId) -> bool {
        true
    }

    /// Returns whether the lease would be revoked if the proposer deleted `keys`.
    fn ends_with(&self, id: LeaseId, keys: &[Bytes]) -> bool;

    /// Reads the first `limit` keys in `range`, in byte order.
    ///
    /// The read stops early if the total size of the values exceeds `bytes_max`. The key that
    /// pushes the total over is still included.
    ///
    /// Avoid paging through a range with many reads, because each read may have to skip all the
    /// deleted keys in the rest of the range.
    ///
    /// # Errors
    ///
    /// Returns an error if the read fails or is denied. The caller must stop and propagate the
    /// error unchanged.
    fn read(
        &self,
        range: &KeyRange,
        limit: usize,
        bytes_max: usize,
    ) -> Result<Vec<KeyValue>, Self::Fault>;

    /// Returns whether this command has written or deleted `key`.
    fn has_written(&self, key: &Bytes) -> bool;

    /// Returns `false` if the store has exhausted its quota, in which case the command may only
    /// delete keys.
    fn has_space(&self) -> bool;

    /// Runs `act` without checking the user's permissions.
    ///
    /// This is for keys that the member manages. Never use it for a key that a client chose.
    fn as_member<T>(&mut self, act: impl FnOnce(&mut Self) -> T) -> T {
        act(self)
    }
}

//! An in-memory store of keys and leases, built on ordered maps.
//!
//! The store counts revisions the way etcd does, and asserts that recipes follow the ledger's
//! rules: reads come before writes, no key is written twice in one revision, and a lease must exist
//! to be used.
//!
//! It has no clock, and deleting a lease's bound key doesn't revoke the lease.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use bytes::Bytes;
use model::{ClusterVersion, KeyRange, KeyValue, LeaseId, Revision};

use crate::{Command, Ledger, Outcome, Recipe, WaitQueue, apply};

/// An in-memory ledger for tests. Equality only compares the replicated state.
#[derive(Clone, Debug)]
pub struct MemoryLedger {
    /// The cluster version that commands see. It starts as the newest one.
    pub cluster_version: ClusterVersion,
    keys: BTreeMap<Bytes, KeyValue>,
    leases: BTreeMap<LeaseId, i64>,
    revision: Revision,
    /// The wait queue for each prefix that has been requested, derived from `keys`.
    wait_queues: BTreeMap<Bytes, WaitQueue>,
    /// The result of the latest query for available messages. We keep it here so that we can return
    /// a reference to it.
    available: WaitQueue,
    /// The keys written since the last revision. Granting a lease doesn't write any keys.
    written: BTreeSet<Bytes>,
    has_granted: bool,
}

impl Default for MemoryLedger {
    fn default() -> Self {
        Self {
            cluster_version: ClusterVersion::NEWEST,
            keys: BTreeMap::new(),
            leases: BTreeMap::new(),
            revision: Revision::FIRST,
            wait_queues: BTreeMap::new(),
            available: WaitQueue::default(),
            written: BTreeSet::new(),
            has_granted: false,
        }
    }
}

impl PartialEq for MemoryLedger {
    fn eq(&self, other: &Self) -> bool {
        (&self.keys, &self.leases, self.revision) == (&other.keys, &other.leases, other.revision)
    }
}

impl MemoryLedger {
    /// Applies a command as a single log entry.
    pub fn apply(&mut self, command: &Command) -> Outcome {
        let Ok(outcome) = apply(command, self);
        self.commit();
        outcome
    }

    /// Applies a recipe after encoding and decoding it like a real log entry.
    ///
    /// # Panics
    ///
    /// Panics if the recipe is invalid.
    pub fn run<R: Recipe>(&mut self, recipe: R) -> R::Outcome {
        let command: Command = recipe.into();
        let command = Command::decode(command.encode()).expect("it was encoded just now");
        let outcome = self.apply(&command);
        R::outcome(outcome).unwrap_or_else(|| panic!("{command:?} is invalid"))
    }

    /// Writes all the keys in a single revision, as a transaction would.
    pub fn put_all(&mut self, puts: impl IntoIterator<Item = (Bytes, Bytes, LeaseId)>) {
        for (key, value, lease) in puts {
            let Ok(()) = self.put(key, value, lease);
        }
        self.commit();
    }

    /// Deletes every key in `range` in a single revision.
    pub fn delete_range(&mut self, range: &KeyRange) {
        self.delete_where(|kv| range.contains(&kv.key));
    }

    /// Deletes the given keys in a single revision. They must all exist.
    pub fn delete_all(&mut self, keys: &[Bytes]) {
        for key in keys {
            let Ok(()) = self.delete(key);
        }
        self.commit();
    }

    /// Grants a lease if its ID is free. Returns whether the lease was granted.
    pub fn grant(&mut self, lease: LeaseId, ttl: i64) -> bool {
        let is_free = !self.leases.contains_key(&lease);
        if is_free {
            self.leases.insert(lease, ttl);
        }
        is_free
    }

    /// Revokes a lease and deletes its keys in a single revision.
    pub fn revoke(&mut self, lease: LeaseId) {
        if self.leases.remove(&lease).is_none() {
            return;
        }
        let ended: Vec<Bytes> = self
            .keys
            .values()
            .filter(|kv| kv.lease == lease)
            .map(|kv| kv.key.clone())
            .collect();
        for key in ended {
            let Ok(()) = self.delete(&key);
        }
        self.commit();
    }

    /// Returns the revision of the last write.
    #[must_use]
    pub const fn latest(&self) -> Revision {
        self.revision
    }

    /// Iterates over the keys in `range` in byte order, without using an index.
    pub fn range<'a>(&'a self, range: &'a KeyRange) -> impl Iterator<Item = &'a KeyValue> {
        self.keys.values().filter(|kv| range.contains(&kv.key))
    }

    /// Returns a copy without any derived state, like a member that has just started.
    #[must_use]
    pub fn restarted(&self) -> Self {
        Self {
            wait_queues: BTreeMap::new(),
            ..self.clone()
        }
    }

    fn delete_where(&mut self, is_meant: impl Fn(&KeyValue) -> bool) {
        let keys: Vec<Bytes> = self
            .keys
            .values()
            .filter(|kv| is_meant(kv))
            .map(|kv| kv.key.clone())
            .collect();
        for key in &keys {
            let Ok(()) = self.delete(key);
        }
        self.commit();
    }

    fn commit(&mut self) {
        if !self.written.is_empty() {
            self.revision = self.revision.next();
        }
        self.written.clear();
        self.has_granted = false;
    }

    fn assert_no_write_yet(&self) {
        assert!(
            self.written.is_empty() && !self.has_granted,
            "a recipe reads first and writes last"
        );
    }

    fn wait_queues_of(&mut self, key: &Bytes) -> impl Iterator<Item = &mut WaitQueue> {
        self.wait_queues
            .iter_mut()
            .filter(|(prefix, _)| key.starts_with(prefix))
            .map(|(_, wait_queue)| wait_queue)
    }
}

impl Ledger for MemoryLedger {
    type Fault = Infallible;

    fn revision(&self) -> Revision {
        self.revision.next()
    }

    fn cluster_version(&self) -> ClusterVersion {
        self.cluster_version
    }

    fn time_ms(&self) -> u64 {
        0
    }

    fn get(&self, key: &[u8]) -> Result<Option<KeyValue>, Infallible> {
        self.assert_no_write_yet();
        Ok(self.keys.get(key).cloned())
    }

    fn contenders(&mut self, prefix: &Bytes) -> Result<&WaitQueue, Infallible> {
        self.assert_no_write_yet();
        let keys = &self.keys;
        Ok(self.wait_queues.entry(prefix.clone()).or_insert_with(|| {
            let mut wait_queue = WaitQueue::default();
            for kv in keys.values().filter(|kv| kv.key.starts_with(prefix)) {
                wait_queue.join(kv);
            }
            wait_queue
        }))
    }

    fn available_messages(
        &mut self,
        messages: &Bytes,
        holds: &Bytes,
    ) -> Result<&WaitQueue, Infallible> {
        self.assert_no_write_yet();
        let is_held = |name: &[u8]| self.keys.contains_key(&Bytes::from([holds, name].concat()));
        self.available = WaitQueue::default();
        for kv in self
            .keys
            .values()
            .filter(|kv| kv.key.starts_with(messages) && !is_held(&kv.key[messages.len()..]))
        {
            self.available.join(kv);
        }
        Ok(&self.available)
    }

    fn has_reached(&self, prefix: &Bytes, weight: u64) -> Result<bool, Infallible> {
        self.assert_no_write_yet();
        let keys = self.keys.values().filter(|kv| kv.key.starts_with(prefix));
        let weights = keys.map(|kv| 1 + (kv.key.len() + kv.value.len()) as u64 / 1024);
        Ok(weights.sum::<u64>() >= weight)
    }

    fn permit_participation(&self, _: &[u8]) -> Result<(), Infallible> {
        Ok(())
    }

    fn lease_ttl(&self, id: LeaseId) -> Option<i64> {
        self.assert_no_write_yet();
        self.leases.get(&id).copied()
    }

    fn put(&mut self, key: Bytes, value: Bytes, lease: LeaseId) -> Result<(), Infallible> {
        assert!(!key.is_empty(), "a key has at least one byte");
        assert!(
            !lease.is_some() || self.leases.contains_key(&lease),
            "lease {lease} does not exist"
        );
        assert!(
            self.written.insert(key.clone()),
            "{key:?} is written twice in one revision"
        );
        let revision = self.revision.next();
        let before = self.keys.get(&key);
        let create_revision = before.map_or(revision, |kv| kv.create_revision);
        let version = before.map_or(1, |kv| kv.version + 1);
        let kv = KeyValue {
            key: key.clone(),
            value,
            create_revision,
            mod_revision: revision,
            version,
            lease,
        };
        self.wait_queues_of(&key)
            .for_each(|wait_queue| wait_queue.join(&kv));
        self.keys.insert(key, kv);
        Ok(())
    }

    fn delete(&mut self, key: &Bytes) -> Result<(), Infallible> {
        assert!(
            self.written.insert(key.clone()),
            "{key:?} is written twice in one revision"
        );
        let before = self.keys.remove(key).expect("a key that is deleted exists");
        self.wait_queues_of(key)
            .for_each(|wait_queue| wait_queue.remove(before.create_revision, key));
        Ok(())
    }

    fn grant_lease(&mut self, id: LeaseId, ttl: i64, _: Option<&Bytes>) {
        self.has_granted = true;
        assert!(self.grant(id, ttl), "lease {id} is in use");
    }

    fn ends_with(&self, _: LeaseId, _: &[Bytes]) -> bool {
        false
    }

    fn read(
        &self,
        range: &KeyRange,
        limit: usize,
        bytes_max: usize,
    ) -> Result<Vec<KeyValue>, Infallible> {
        self.assert_no_write_yet();
        let mut bytes = 0;
        let fits = |kv: &&KeyValue| {
            let fits = bytes <= bytes_max;
            bytes += kv.value.len();
            fits
        };
        Ok(self
            .range(range)
            .take(limit)
            .take_while(fits)
            .cloned()
            .collect())
    }

    fn has_written(&self, key: &Bytes) -> bool {
        self.written.contains(key)
    }

    fn has_space(&self) -> bool {
        true
    }
}

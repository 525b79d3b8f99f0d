//! Keeps a local mirror of the wait queues that this member's clients are waiting in.
//!
//! A *contender* is a key in one of these queues. The mirror orders contenders the same way the
//! state machine does, and is updated from applied changes.
//!
//! The contenders under a prefix are always the keys that existed there at revision
//! `max(as_of, seen)`, where `seen` is the last revision processed. The same holds for semaphore
//! limits. Two prefixes may briefly be at different revisions, which is safe because new claims
//! join at the back. A contender that was first at an older revision stays first until it leaves,
//! so we never report a waiting claim as granted.
//!
//! Queues can nest: a key under `a/b/` is also in the queue `a/`. Every prefix ends in a slash, and
//! `check_wait_queues` rejects prefixes with many slashes, so each key is in only a few queues and
//! the lookup stays short.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::iter::once;
use std::sync::Arc;

use admission::{MemoryAccount, MemoryReservation};
use bytes::Bytes;
use consensus::block_in_place;
use model::{Event, EventKind, KeyRange, RangeRequest, Revision};
use node::privileged::{check_wait_queues, has_few_keys, watched_memory};
use node::{Error, namespace_or_folder};
use recipes::WaitQueue;
use recipes::lock::{ClaimId, ClaimTarget, SemaphoreLimit};
use state::{DataSize, PrefixSearch, ReadError, Reader};

/// The memory we charge per unit of [weight](DataSize::weight). This is more than a small key
/// really uses, because tracking a wait queue also costs time on every change.
const WEIGHT_BYTES: usize = 1024;

/// Queues up to this weight stay tracked even when the tenant's memory account is full. A queue
/// this short isn't what filled the account, so aborting its waits wouldn't help.
const SHORT_WEIGHT: i64 = 100;

/// For each tenant that's over its memory limit, the prefixes of the queues that we've stopped
/// tracking for that tenant.
type Excess = BTreeMap<String, BTreeSet<Bytes>>;

/// A claim that we're tracking for a tenant. It's identified by all the values that determine its
/// state.
///
/// The record's key isn't enough to identify a claim. Clients can rewrite a record or read it as a
/// different kind of claim, so one key can stand for several claims.
///
/// `token` is the first field so that claims sort in the order they're granted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WatchedClaim {
    pub(crate) token: Revision,
    pub(crate) id: ClaimId,
    pub(crate) target: ClaimTarget,
    /// The client's tenant (`Identity::tenant`), whose memory account is charged for the wait
    /// queue.
    pub(crate) user: String,
}

impl WatchedClaim {
    /// Returns the claim's key in the wait queue.
    pub(crate) fn key(&self) -> Bytes {
        self.target.key(self.id)
    }
}

/// The contenders under one prefix.
#[derive(Debug, Default)]
pub(crate) struct Contenders {
    pub(crate) queue: WaitQueue,
    as_of: Revision,
    /// The total [weight](DataSize::weight) of the keys.
    weight: i64,
    pub(crate) waiting: BTreeSet<Arc<WatchedClaim>>,
    /// The tenants that need this queue.
    watchers: BTreeMap<String, Watcher>,
    /// Whether any position has changed since we last notified all the waiting clients.
    pub(crate) moved: bool,
}

/// A tenant that's watching a wait queue.
#[derive(Debug)]
struct Watcher {
    /// How many of the tenant's claims in this queue are being watched.
    claims: usize,
    memory: MemoryReservation,
}

#[derive(Debug)]
struct LimitAt {
    limit: Option<SemaphoreLimit>,
    as_of: Revision,
    wait_queue: Bytes,
}

/// The contenders and semaphore limits that this member's waiting claims depend on.
#[derive(Debug, Default)]
pub(crate) struct LocalContenders {
    pub(crate) by_prefix: BTreeMap<Bytes, Contenders>,
    limits: BTreeMap<Bytes, LimitAt>,
    /// The revision of the last batch processed.
    seen: Revision,
    /// The memory account for the whole member.
    pub(crate) memory: MemoryAccount,
    pub(crate) excess: Excess,
    /// An empty queue that stands in for untracked prefixes.
    nobody: WaitQueue,
}

impl recipes::lock::Contenders for LocalContenders {
    type Fault = Infallible;

    fn wait_queue(&mut self, prefix: &Bytes) -> Result<&WaitQueue, Infallible> {
        Ok(self
            .by_prefix
            .get(prefix)
            .map_or(&self.nobody, |wait_queue| &wait_queue.queue))
    }

    fn limit(&mut self, key: &Bytes) -> Result<Option<SemaphoreLimit>, Infallible> {
        Ok(self.limits.get(key).and_then(|at| at.limit))
    }
}

impl LocalContenders {
    pub(crate) fn new(memory: MemoryAccount) -> Self {
        Self {
            memory,
            ..Self::default()
        }
    }

    /// Returns whether our copy of the target's contenders or limit is older than `seen_at`, the
    /// revision at which the request read its claim.
    ///
    /// The missing changes are about to arrive. The request must wait for them, or its claim would
    /// appear to be lost.
    pub(crate) fn is_behind(&self, target: &ClaimTarget, seen_at: Revision) -> bool {
        let is_older = |as_of: Revision| as_of.max(self.seen) < seen_at;
        let limit = if let ClaimTarget::Permits { limit, .. } = target {
            self.limits.get(limit)
        } else {
            None
        };
        let mut wait_queues = target
            .wait_queues()
            .filter_map(|prefix| self.by_prefix.get(&prefix));
        wait_queues.any(|wait_queue| is_older(wait_queue.as_of))
            || limit.is_some_and(|at| is_older(at.as_of))
    }

    /// Starts tracking the contenders for `claim`. If a new queue is too long to read, this returns
    /// an error and tracks nothing.
    ///
    /// We don't reread a queue that's already tracked, because its waiting clients would miss
    /// changes that they need to hear about.
    pub(crate) fn watch(&mut self, claim: &WatchedClaim, reader: &Reader) -> Result<(), Error> {
        let WatchedClaim { target, user, .. } = claim;
        let prefixes: Vec<_> = target.wait_queues().collect();
        if !prefixes
            .iter()
            .all(|prefix| self.by_prefix.contains_key(prefix))
        {
            check_wait_queues(reader, once(target.wait_queue()))?;
        }
        for prefix in &prefixes {
            if !self.by_prefix.contains_key(prefix) {
                self.read_wait_queue(prefix, reader)?;
            }
        }
        if let ClaimTarget::Permits { prefix, limit, .. } = target
            && !self.limits.contains_key(limit)
        {
            self.read_limit(limit, prefix, reader)?;
        }
        for prefix in prefixes {
            let wait_queue = self.by_prefix.entry(prefix.clone()).or_default();
            let watcher = wait_queue
                .watchers
                .entry(user.clone())
                .or_insert_with(|| Watcher {
                    claims: 0,
                    memory: watched_memory(&self.memory, user, namespace_or_folder(&prefix)),
                });
            watcher.claims += 1;
            wait_queue.count_memory(&prefix, &mut self.excess);
        }
        Ok(())
    }

    /// Records that `claim` no longer needs its contenders.
    pub(crate) fn unwatch(&mut self, claim: &WatchedClaim) {
        for prefix in claim.target.wait_queues() {
            if let Some(Watcher { claims, .. }) = self
                .by_prefix
                .get_mut(&prefix)
                .and_then(|wait_queue| wait_queue.watchers.get_mut(&claim.user))
            {
                *claims = claims.saturating_sub(1);
            }
        }
    }

    /// Drops the contenders that no claim needs anymore.
    pub(crate) fn remove_unwatched(&mut self) {
        self.by_prefix.retain(|_, wait_queue| {
            wait_queue.watchers.retain(|_, watcher| watcher.claims > 0);
            !wait_queue.watchers.is_empty()
        });
        self.limits
            .retain(|_, at| self.by_prefix.contains_key(&at.wait_queue));
    }

    /// Estimates the weight of each queue without reading the queue.
    ///
    /// If we've missed changes, call this before `reload`. That way, we can drop any queue that has
    /// outgrown its tenant's memory limit without having to read it.
    pub(crate) fn estimate_weights(&mut self, reader: &Reader) {
        for (prefix, wait_queue) in &mut self.by_prefix {
            wait_queue.weight = wait_queue.weight.max(
                reader
                    .size_within(&KeyRange::prefix(prefix.clone()))
                    .weight(),
            );
            wait_queue.count_memory(prefix, &mut self.excess);
        }
    }

    pub(crate) fn reload(&mut self, reader: &Reader) -> Result<(), ReadError> {
        let prefixes: Vec<Bytes> = self.by_prefix.keys().cloned().collect();
        prefixes
            .iter()
            .try_for_each(|prefix| self.read_wait_queue(prefix, reader))?;
        let limits: Vec<(Bytes, Bytes)> = self
            .limits
            .iter()
            .map(|(key, at)| (key.clone(), at.wait_queue.clone()))
            .collect();
        limits
            .iter()
            .try_for_each(|(key, wait_queue)| self.read_limit(key, wait_queue, reader))
    }

    fn read_wait_queue(&mut self, prefix: &Bytes, reader: &Reader) -> Result<(), ReadError> {
        debug_assert!(
            prefix.ends_with(b"/"),
            "`follow` finds only prefixes that end with a slash"
        );
        let all = RangeRequest::new(KeyRange::prefix(prefix.clone()));
        let is_short = has_few_keys(reader, &all.range);
        let mut replace = || -> Result<(), ReadError> {
            let read = reader.range(&all)?;
            let mut queue = WaitQueue::default();
            for kv in &read.kvs {
                queue.join(kv);
            }
            let wait_queue = self
                .by_prefix
                .entry(Bytes::copy_from_slice(prefix))
                .or_default();
            (wait_queue.queue, wait_queue.as_of, wait_queue.moved) = (queue, read.revision, true);
            wait_queue.weight = read
                .kvs
                .iter()
                .map(DataSize::from_kv)
                .sum::<DataSize>()
                .weight();
            wait_queue.count_memory(prefix, &mut self.excess);
            Ok(())
        };
        if is_short {
            replace()
        } else {
            block_in_place(replace)
        }
    }

    fn read_limit(
        &mut self,
        key: &Bytes,
        wait_queue: &Bytes,
        reader: &Reader,
    ) -> Result<(), ReadError> {
        let read = reader.range(&RangeRequest::new(KeyRange::Single(key.clone())))?;
        let limit = read.kvs.first().map(|kv| SemaphoreLimit::read(&kv.value));
        let at = LimitAt {
            limit,
            as_of: read.revision,
            wait_queue: Bytes::copy_from_slice(wait_queue),
        };
        self.limits.insert(Bytes::copy_from_slice(key), at);
        if let Some(wait_queue) = self.by_prefix.get_mut(wait_queue) {
            wait_queue.moved = true;
        }
        Ok(())
    }

    /// Marks all changes up to and including `revision` as processed.
    pub(crate) fn seen(&mut self, revision: Revision) {
        self.seen = revision;
    }

    /// Applies one event from `revision`. If positions may have changed under a prefix, adds that
    /// prefix to `touched`. The caller must pass the same `search` for every event in a batch.
    pub(crate) fn follow(
        &mut self,
        event: &Event,
        revision: Revision,
        search: &mut PrefixSearch,
        touched: &mut BTreeSet<Bytes>,
    ) {
        let key = &event.kv.key;
        if let Some(at) = self.limits.get_mut(key).filter(|at| revision > at.as_of) {
            at.limit =
                (event.kind == EventKind::Put).then(|| SemaphoreLimit::read(&event.kv.value));
            touched.insert(at.wait_queue.clone());
        }
        let follow = |prefix: &Bytes, wait_queue: &mut Contenders| {
            // We read the queue from the store, which may have been ahead of this batch, so skip
            // any events that the read already reflects.
            if revision > wait_queue.as_of {
                wait_queue.weight += DataSize::step(event).weight();
                wait_queue.count_memory(prefix, &mut self.excess);
                if wait_queue.follow(event) {
                    touched.insert(prefix.clone());
                }
            }
        };
        search.visit(&mut self.by_prefix, key, |_| (), follow);
    }
}

impl Contenders {
    /// Charges the queue's current weight to every tenant watching it. If that fills a tenant's
    /// account, the tenant is added to `excess`.
    fn count_memory(&mut self, prefix: &Bytes, excess: &mut Excess) {
        let bytes = usize::try_from(self.weight).unwrap_or_default() * WEIGHT_BYTES;
        for (tenant, Watcher { memory, .. }) in &mut self.watchers {
            let has_grown = bytes > memory.bytes();
            memory.set(bytes);
            // `set` doesn't enforce the limit, so we use `grow(0)` to find out whether the account
            // is full.
            if has_grown && self.weight > SHORT_WEIGHT && memory.grow(0).is_err() {
                // We're about to stop tracking this queue for the tenant. Free the queue's memory
                // now, or the account would still look full and we'd drop the tenant's other queues
                // too.
                memory.set(0);
                excess
                    .entry(tenant.clone())
                    .or_default()
                    .insert(prefix.clone());
            }
        }
    }

    /// Applies one event under the prefix, and returns whether any position changed.
    fn follow(&mut self, event: &Event) -> bool {
        match event.kind {
            EventKind::Put => {
                self.queue.join(&event.kv);
                // A new claim joins at the back, so nobody else moves.
                !event.is_create()
            }
            EventKind::Delete => {
                let gone = event
                    .previous
                    .as_ref()
                    .expect("a live deletion has the previous version");
                self.queue.remove(gone.create_revision, &gone.key);
                true
            }
        }
    }
}

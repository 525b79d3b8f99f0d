//! Contenders of the resources that clients of this member wait for, in the order that the state
//! machine decides by. They follow the applied changes.
//!
//! Invariant: the contenders below a prefix are the keys there at `max(as_of, seen)`, where `seen`
//! is the last revision followed; the same holds for limits. Two prefixes may be at different
//! revisions for a moment. The first contender stays first until it leaves, so a claim never counts
//! as held when it is not.
//!
//! Each prefix ends with a slash, and has few slashes (`contender_limit`). So a key is in few
//! wait queues, and the search for them is short.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use consensus::block_in_place;
use model::{Event, EventKind, KeyRange, LeaseId, RangeRequest, Revision};
use recipes::{ClaimTarget, Queue, SemaphoreLimit, sharers};
use state::{DataSize, PrefixSearch, ReadError, Reader};

use crate::claims::contender_limit::check_wait_queues;
use crate::followed_keys::namespace_or_folder;
use crate::request_size::has_few_keys;

/// Maximum [weight](DataSize::weight) of all wait queues that are followed for one user. It bounds
/// their memory, the work for one change, and the time to read them again.
pub(crate) const USER_WEIGHT_MAX: i64 = if cfg!(test) { 10_000 } else { 250_000 };

/// Minimum growth of the wait queues between two checks of that limit, because a check visits all
/// wait queues.
const CHECKED_AFTER: i64 = USER_WEIGHT_MAX / 16;

/// A claim that is followed for a user. Clients can rewrite a record, or read it as another kind of
/// claim. So the record is no part of this, but all that decides about the state is. Claims are
/// ordered as they will hold.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FollowedClaim {
    pub(crate) token: Revision,
    pub(crate) lease: LeaseId,
    pub(crate) targets: Vec<ClaimTarget>,
    pub(crate) user: String,
}

/// The contenders below one prefix.
#[derive(Debug, Default)]
pub(crate) struct Contenders {
    pub(crate) queue: Queue,
    /// Keys of the claims that stay after their sessions have ended: they block the queue, and no
    /// session holds them.
    ended: BTreeSet<Bytes>,
    as_of: Revision,
    /// [Weight](DataSize::weight) of the keys.
    weight: i64,
    /// Claims that wait here.
    pub(crate) waiting: BTreeSet<Arc<FollowedClaim>>,
    /// Number of followed claims that need these contenders, by user.
    watchers: BTreeMap<String, usize>,
    /// Whether positions have changed since all waiting clients were notified.
    pub(crate) moved: bool,
}

/// The limit of a semaphore.
#[derive(Debug)]
struct LimitAt {
    limit: Option<SemaphoreLimit>,
    as_of: Revision,
    wait_queue: Bytes,
}

/// Contenders and semaphore limits that waiting claims of this member need.
#[derive(Debug, Default)]
pub(crate) struct LocalContenders {
    pub(crate) by_prefix: BTreeMap<Bytes, Contenders>,
    limits: BTreeMap<Bytes, LimitAt>,
    /// Revision of the last batch followed.
    seen: Revision,
    /// Weight that the wait queues may gain before the next check of [`USER_WEIGHT_MAX`].
    capacity: i64,
    /// Empty queue, for prefixes that are not followed.
    nobody: Queue,
}

impl recipes::Contenders for LocalContenders {
    type Fault = Infallible;

    fn wait_queue(&mut self, prefix: &Bytes) -> Result<&Queue, Infallible> {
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
    /// Whether contenders or a limit are older than `seen_at`: the changes since then are about to
    /// arrive.
    pub(crate) fn is_behind(&self, targets: &[ClaimTarget], seen_at: Revision) -> bool {
        let is_older = |as_of: Revision| as_of.max(self.seen) < seen_at;
        targets.iter().any(|target| {
            let limit = if let ClaimTarget::Permits { limit, .. } = target {
                self.limits.get(limit)
            } else {
                None
            };
            let mut wait_queues = target
                .wait_queues()
                .into_iter()
                .filter_map(|prefix| self.by_prefix.get(&prefix));
            wait_queues.any(|wait_queue| is_older(wait_queue.as_of))
                || limit.is_some_and(|at| is_older(at.as_of))
        })
    }

    /// Follows the contenders for a claim from here on. Known contenders are not read again,
    /// because each of their changes has to reach the waiting clients. If there are too many
    /// others, it follows none.
    pub(crate) fn watch(
        &mut self,
        claim: &FollowedClaim,
        reader: &Reader,
    ) -> Result<(), ReadError> {
        let FollowedClaim { targets, user, .. } = claim;
        let is_new = |target: &&ClaimTarget| {
            target
                .wait_queues()
                .iter()
                .any(|prefix| !self.by_prefix.contains_key(prefix))
        };
        check_wait_queues(
            reader,
            targets.iter().filter(is_new).map(ClaimTarget::wait_queue),
        )?;
        for target in targets {
            for prefix in target.wait_queues() {
                if !self.by_prefix.contains_key(&prefix) {
                    self.read_wait_queue(&prefix, reader)?;
                }
            }
            if let ClaimTarget::Permits { prefix, limit, .. } = target
                && !self.limits.contains_key(limit)
            {
                self.read_limit(limit, prefix, reader)?;
            }
        }
        for prefix in targets.iter().flat_map(ClaimTarget::wait_queues) {
            let wait_queue = self.by_prefix.entry(prefix).or_default();
            if let Some(claims) = wait_queue.watchers.get_mut(user) {
                *claims += 1;
            } else {
                wait_queue.watchers.insert(user.clone(), 1);
                self.capacity -= wait_queue.weight;
            }
        }
        Ok(())
    }

    /// Stops following the contenders on behalf of one claim.
    pub(crate) fn unwatch(&mut self, claim: &FollowedClaim) {
        for prefix in claim.targets.iter().flat_map(ClaimTarget::wait_queues) {
            if let Some(claims) = self
                .by_prefix
                .get_mut(&prefix)
                .and_then(|wait_queue| wait_queue.watchers.get_mut(&claim.user))
            {
                *claims = claims.saturating_sub(1);
            }
        }
    }

    /// Removes the contenders that no claim needs.
    pub(crate) fn remove_unwatched(&mut self) {
        self.by_prefix.retain(|_, wait_queue| {
            wait_queue.watchers.retain(|_, claims| *claims > 0);
            !wait_queue.watchers.is_empty()
        });
        self.limits
            .retain(|_, at| self.by_prefix.contains_key(&at.wait_queue));
    }

    /// Whether a user may be above [`USER_WEIGHT_MAX`].
    pub(crate) const fn needs_check(&self) -> bool {
        self.capacity < 0
    }

    /// Returns the prefixes that each user has to give up to keep within [`USER_WEIGHT_MAX`]. Each
    /// is that of the heaviest wait queue in the heaviest namespace, so the writers of a shared
    /// namespace end the waits there first.
    pub(crate) fn take_excess(&mut self) -> BTreeMap<String, BTreeSet<Bytes>> {
        let mut by_user = BTreeMap::<&String, Vec<(i64, &Bytes)>>::new();
        for (prefix, wait_queue) in &self.by_prefix {
            for (user, _) in wait_queue
                .watchers
                .iter()
                .filter(|(_, claims)| **claims > 0)
            {
                by_user
                    .entry(user)
                    .or_default()
                    .push((wait_queue.weight, prefix));
            }
        }
        let mut excess = BTreeMap::<String, BTreeSet<Bytes>>::new();
        let mut heaviest = 0;
        for (user, mut wait_queues) in by_user {
            let mut total: i64 = wait_queues.iter().map(|(weight, _)| weight).sum();
            // Nested wait queues can have the same estimate. The outer one then counts as heavier.
            wait_queues.sort_unstable_by_key(|&(weight, prefix)| (weight, Reverse(prefix)));
            // The rank of a wait queue is the weight of its namespace without the heavier wait
            // queues.
            let mut by_namespace = BTreeMap::<&[u8], i64>::new();
            let ranked = wait_queues.into_iter().map(|(weight, prefix)| {
                let rank = by_namespace.entry(namespace_or_folder(prefix)).or_default();
                *rank += weight;
                (Reverse(*rank), weight, prefix)
            });
            let mut ranked: Vec<_> = ranked.collect();
            ranked.sort_unstable();
            for (_, weight, prefix) in ranked {
                if total <= USER_WEIGHT_MAX {
                    break;
                }
                total -= weight;
                excess
                    .entry(user.clone())
                    .or_default()
                    .insert(prefix.clone());
            }
            heaviest = heaviest.max(total);
        }
        // The claims in these wait queues leave in steps, and the wait queues can grow meanwhile.
        self.capacity = if excess.is_empty() {
            (USER_WEIGHT_MAX - heaviest).max(CHECKED_AFTER)
        } else {
            CHECKED_AFTER
        };
        excess
    }

    /// Estimates the weights of all wait queues without reading them, because changes were missed.
    pub(crate) fn estimate_weights(&mut self, reader: &Reader) {
        for (prefix, wait_queue) in &mut self.by_prefix {
            wait_queue.weight = wait_queue.weight.max(
                reader
                    .size_within(&KeyRange::prefix(prefix.clone()))
                    .weight(),
            );
        }
        self.capacity = -1;
    }

    /// Reads everything again.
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
            let mut queue = Queue::default();
            for kv in &read.kvs {
                queue.join(kv);
            }
            let ended = read.kvs.iter().filter(|kv| recipes::is_ended(&kv.value));
            let ended = ended.map(|kv| Bytes::copy_from_slice(&kv.key)).collect();
            let wait_queue = self
                .by_prefix
                .entry(Bytes::copy_from_slice(prefix))
                .or_default();
            (
                wait_queue.queue,
                wait_queue.ended,
                wait_queue.as_of,
                wait_queue.moved,
            ) = (queue, ended, read.revision, true);
            wait_queue.weight = read.kvs.iter().map(DataSize::of).sum::<DataSize>().weight();
            self.capacity -= wait_queue.weight;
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

    /// Records that all changes up to `revision` were followed.
    pub(crate) fn seen(&mut self, revision: Revision) {
        self.seen = revision;
    }

    /// Follows one event of `revision`; adds the prefixes whose positions may have changed to
    /// `touched`. `search` is that of the batch.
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
            if revision > wait_queue.as_of {
                let growth = DataSize::step(event).weight();
                wait_queue.weight += growth;
                self.capacity -= growth.max(0);
                if wait_queue.follow(event) || key.starts_with(&sharers(prefix)) {
                    touched.insert(prefix.clone());
                }
            }
        };
        search.visit(&mut self.by_prefix, key, |_| (), follow);
    }
}

impl Contenders {
    /// Whether the claim with this token exists and its session has not ended.
    pub(crate) fn has(&self, token: Revision, key: &Bytes) -> bool {
        self.queue.contains(token, key) && !self.ended.contains(key)
    }

    /// Follows one event under the prefix. Returns whether a position has changed.
    fn follow(&mut self, event: &Event) -> bool {
        match event.kind {
            EventKind::Put => {
                self.queue.join(&event.kv);
                if recipes::is_ended(&event.kv.value) {
                    self.ended.insert(Bytes::copy_from_slice(&event.kv.key));
                }
                !event.is_create()
            }
            EventKind::Delete => {
                let gone = event
                    .previous
                    .as_ref()
                    .expect("a live deletion has the previous version");
                self.queue.remove(gone.create_revision, &gone.key);
                self.ended.remove(&gone.key);
                true
            }
        }
    }
}

//! Tracks the claims on locks and elections in order to identify their holds.
//!
//! An event doesn't say whether a claim was holding or waiting, so we keep a fixed-size entry for
//! every live claim, along with the name of every live session. A free lock needs no state.
//! Locks that can have several holders are left to [`SharedClaims`].

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::RangeInclusive;
use std::sync::Arc;

use model::{Event, EventKind, KeyValue, LeaseId, Revision, namespace_of};
use recipes::lock::{ClaimId, SemaphoreLimit, Suffix};
use recipes::names::Namespace;
use recipes::session::is_session_record;
use recipes::{Resource, ResourceKind, claim_of_key, wait_queue_of};

use crate::history::archive::{Archive, NameHash};
use crate::history::hold::{Cause, End, History, Hold};
use crate::history::shared_claims::SharedClaims;
use crate::session::SessionRecord;

/// A claim's wait queue and token.
type Position = (NameHash, Revision);

/// The live claims, and the holds that ended normally.
#[derive(Debug, Default)]
pub(super) struct Tracker {
    hasher: RandomState,
    claims: BTreeMap<Position, Claim>,
    shared: SharedClaims,
    /// Session names, keyed by namespace and lease.
    names: BTreeMap<(NameHash, LeaseId), Arc<str>>,
    /// The locks that have waiters.
    contended: BTreeMap<NameHash, Contended>,
    /// The tracker has known about every claim since this time. It's `None` while the tracker is
    /// loading.
    loaded_at_ms: Option<u64>,
    archive: Archive,
}

#[derive(Debug)]
struct Claim {
    /// The session's lease. This is [`LeaseId::NONE`] if the claim has no lease or its lease has
    /// changed, in which case the claim merely blocks the lock. That way, a token is never
    /// attributed to two different sessions.
    session: LeaseId,
    suffix: Suffix,
    /// When the claim reached the head of its queue. This is meaningless while the claim is
    /// waiting.
    since_ms: Option<u64>,
}

#[derive(Debug)]
struct Contended {
    namespace: String,
    /// When the current hold started, if we know.
    since_ms: Option<u64>,
}

impl Tracker {
    /// Clears the live claims after we've missed changes. The caller then adds them back with
    /// [`Self::insert`].
    pub(super) fn begin_loading(&mut self) {
        self.claims.clear();
        self.shared = SharedClaims::default();
        self.names.clear();
        self.contended.clear();
        self.loaded_at_ms = None;
    }

    pub(super) fn finish_loading(&mut self, now_ms: u64) {
        self.loaded_at_ms = Some(now_ms);
        self.archive.note_gap(now_ms);
    }

    /// If `event` ends a hold, archives the hold, or returns it if it ended abnormally. For a claim
    /// on a semaphore, `limit` is the limit before the event.
    ///
    /// Call this for all of a revision's events before passing any of them to [`Self::follow`]. The
    /// order matters because the revision that deletes a holder can also delete its name, or a
    /// waiter that never held the lock.
    pub(super) fn record_end(
        &mut self,
        event: &Event,
        end: &End,
        owners: &BTreeMap<LeaseId, Arc<str>>,
        limit: Option<SemaphoreLimit>,
    ) -> Option<(Resource, Hold)> {
        let ended = event.previous.as_ref()?;
        let (kind, prefix) = wait_queue_of(&ended.key)?;
        let is_moved =
            has_history(kind) && event.kind == EventKind::Put && event.kv.lease != ended.lease;
        let is_over = is_moved || event.kind == EventKind::Delete;
        if !is_over || !ended.lease.is_some() {
            return None;
        }
        let namespace = self.namespace_of(prefix);
        let wait_queue = self.hash(prefix);
        let token = ended.create_revision;
        let first = self.first(wait_queue);
        let own = first.filter(|(first, _)| *first == token);
        let has_waited = first.is_some_and(|(first, _)| first < token);
        if has_waited || own.is_some_and(|(_, claim)| !claim.session.is_some()) {
            return None;
        }
        let mut end = end.clone();
        if is_moved && end.cause == Cause::Released {
            end.cause = Cause::Broken(Arc::default());
        }
        let is_lost = end.cause.is_abnormal();
        let hold = Hold {
            token,
            id: ClaimId::from_kv(ended),
            name: self.names.get(&(namespace, ended.lease)).cloned(),
            owner: owners.get(&ended.lease).cloned(),
            since_ms: own.and_then(|(_, claim)| claim.since_ms),
            end: Some(end),
        };
        if !is_lost {
            if has_history(kind) && self.loaded_at_ms.is_some() {
                self.archive.add(namespace, wait_queue, hold);
            }
            return None;
        }
        if has_history(kind) {
            // etcd clients can give their keys any name, so the key may not end in a claim ID.
            return Some((resource_of(&hold.id.key_in(prefix))?, hold));
        }
        let resource = resource_of(&ended.key)?;
        let was_holding = self.shared.is_holding(&resource, ended, limit);
        was_holding.then_some((resource, hold))
    }

    /// Updates the claims and session names for an event that was proposed at `at_ms`.
    pub(super) fn follow(&mut self, event: &Event, at_ms: u64) {
        if event.kind == EventKind::Put {
            self.insert(&event.kv, event.is_create().then_some(at_ms));
        }
        let Some(previous) = &event.previous else {
            return;
        };
        if previous.lease != event.kv.lease && is_session_record(&previous.key, previous.lease) {
            let namespace = self.namespace_of(&previous.key);
            self.names.remove(&(namespace, previous.lease));
        } else if event.kind == EventKind::Delete {
            self.shared.remove(previous);
            self.remove_claim(previous, at_ms);
        }
    }

    /// Inserts or updates the entry for `kv` if it's a claim or a session record. An existing claim
    /// keeps its timestamp.
    pub(super) fn insert(&mut self, kv: &KeyValue, since_ms: Option<u64>) {
        if let Some((kind, wait_queue)) = self.tracked_wait_queue(&kv.key) {
            let session = kv.lease;
            self.claims
                .entry((wait_queue, kv.create_revision))
                .and_modify(|claim| {
                    if claim.session != session {
                        claim.session = LeaseId::NONE;
                    }
                })
                .or_insert(Claim {
                    session,
                    suffix: ClaimId::from_kv(kv).suffix(),
                    since_ms,
                });
            self.update_contention(kind, wait_queue, &kv.key);
        } else if kv.lease.is_some() && is_session_record(&kv.key, kv.lease) {
            let session = (self.namespace_of(&kv.key), kv.lease);
            match SessionRecord::from_kv(kv).name {
                Some(name) => self.names.insert(session, name.into()),
                None => self.names.remove(&session),
            };
        } else {
            self.shared.insert(kv);
        }
    }

    /// Returns the holds in the wait queue at `prefix` that started at or before `at_ms`, except
    /// for losses.
    ///
    /// The current hold's owner isn't filled in, since it's still available from the lease.
    pub(super) fn history(&self, prefix: &[u8], at_ms: u64) -> History {
        let namespace = self.namespace_of(prefix);
        let wait_queue = self.hash(prefix);
        let mut history = self.archive.read(namespace, wait_queue, at_ms);
        if let Some((token, claim)) = self.first(wait_queue)
            && self.loaded_at_ms.is_some()
            && claim.session.is_some()
            && claim.since_ms <= Some(at_ms)
        {
            history.holds.push(Hold {
                token,
                id: ClaimId::new(claim.session, claim.suffix),
                name: self.names.get(&(namespace, claim.session)).cloned(),
                owner: None,
                since_ms: claim.since_ms,
                end: None,
            });
        }
        history
    }

    /// For each namespace, returns the start time of the oldest hold on a lock that has waiters.
    pub(super) fn contended_since_ms(&self) -> BTreeMap<&str, u64> {
        let mut oldest = BTreeMap::new();
        let Some(loaded_at_ms) = self.loaded_at_ms else {
            return oldest;
        };
        for lock in self.contended.values() {
            let since_ms = lock.since_ms.unwrap_or(loaded_at_ms);
            let known = oldest.entry(lock.namespace.as_str()).or_insert(since_ms);
            *known = since_ms.min(*known);
        }
        oldest
    }

    fn remove_claim(&mut self, kv: &KeyValue, at_ms: u64) {
        let Some((kind, wait_queue)) = self.tracked_wait_queue(&kv.key) else {
            return;
        };
        self.claims.remove(&(wait_queue, kv.create_revision));
        if let Some(((_, token), next)) = self.claims.range_mut(positions(wait_queue)).next()
            && *token > kv.create_revision
        {
            next.since_ms = Some(at_ms);
        }
        self.update_contention(kind, wait_queue, &kv.key);
    }

    /// Updates whether a lock counts as contended. `key` can be the key of any claim in its wait
    /// queue.
    fn update_contention(&mut self, kind: ResourceKind, wait_queue: NameHash, key: &[u8]) {
        let mut claims = self.claims.range(positions(wait_queue));
        match (claims.next(), claims.next()) {
            // This only applies to locks, since candidates are expected to wait for the leader's
            // entire lifetime.
            (Some((_, holder)), Some(_)) if kind == ResourceKind::Locks => {
                let (namespace, _) = namespace_of(key).unwrap_or_default();
                let lock = self
                    .contended
                    .entry(wait_queue)
                    .or_insert_with(|| Contended {
                        namespace: String::from_utf8_lossy(namespace).into_owned(),
                        since_ms: None,
                    });
                lock.since_ms = holder.since_ms;
            }
            _ => _ = self.contended.remove(&wait_queue),
        }
    }

    fn first(&self, wait_queue: NameHash) -> Option<(Revision, &Claim)> {
        let ((_, token), claim) = self.claims.range(positions(wait_queue)).next()?;
        Some((*token, claim))
    }

    fn tracked_wait_queue(&self, key: &[u8]) -> Option<(ResourceKind, NameHash)> {
        let (kind, prefix) = wait_queue_of(key)?;
        has_history(kind).then(|| (kind, self.hash(prefix)))
    }

    fn namespace_of(&self, key: &[u8]) -> NameHash {
        self.hash(namespace_of(key).unwrap_or_default().0)
    }

    fn hash(&self, name: &[u8]) -> NameHash {
        NameHash(self.hasher.hash_one(name))
    }
}

/// Returns the resource that a claim's key belongs to, unless the REST API has no name for it.
pub(super) fn resource_of(key: &[u8]) -> Option<Resource> {
    let (namespace, _) = namespace_of(key)?;
    let namespace = Namespace::parse(str::from_utf8(namespace).ok()?).ok()?;
    let (Resource { kind, name, .. }, _) = claim_of_key(&namespace, key)?;
    let resource = Resource::new(namespace, kind, &name).ok()?;
    // A name that's escaped in another way is a different lock.
    key.starts_with(&resource.prefix()).then_some(resource)
}

/// Returns whether we keep a full history for this kind of resource. The other kinds can have
/// several holders at once, and we only record their losses.
const fn has_history(kind: ResourceKind) -> bool {
    matches!(kind, ResourceKind::Locks | ResourceKind::Elections)
}

fn positions(wait_queue: NameHash) -> RangeInclusive<Position> {
    (wait_queue, Revision::ZERO)..=(wait_queue, Revision::new(i64::MAX))
}

#[cfg(test)]
mod tests;

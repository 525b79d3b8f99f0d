//! Contenders of the resources that clients of this member wait for, in the order that the state machine decides by. They follow the applied
//! changes.
//!
//! Invariant: the contenders below a prefix are the keys there at `max(as_of, seen)`, where `seen` is the last revision followed; the same holds
//! for limits. Two prefixes may be at different revisions for a moment. The first contender stays first until it leaves, so a claim never counts
//! as held when it is not.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::ops::Bound;

use bytes::Bytes;
use consensus::beside_other_tasks;
use model::{Event, EventKind, KeyRange, RangeRequest, Revision};
use recipes::{Place, Queue, SemaphoreLimit, sharers};
use state::{ReadError, Reader};

use crate::claims::contender_limit::check_lines;
use crate::request_size::has_few_keys;

/// The contenders below one prefix.
#[derive(Debug, Default)]
pub(crate) struct Contenders {
    pub(crate) queue: Queue,
    /// Keys of the claims that stay after their sessions have ended: they block the queue, and no session holds them.
    ended: BTreeSet<Bytes>,
    as_of: Revision,
    /// Records of the claims that wait here, by their tokens: in the order in which they will hold.
    pub(crate) waiting: BTreeSet<(Revision, Bytes)>,
    /// Number of followed claims that need these contenders.
    watchers: usize,
    /// Whether positions have changed since all waiting clients were notified.
    pub(crate) moved: bool,
}

/// The limit of a semaphore.
#[derive(Debug)]
struct LimitAt {
    limit: Option<SemaphoreLimit>,
    as_of: Revision,
    line: Bytes,
}

/// Contenders and semaphore limits that waiting claims of this member need.
#[derive(Debug, Default)]
pub(crate) struct LocalContenders {
    pub(crate) by_prefix: BTreeMap<Bytes, Contenders>,
    limits: BTreeMap<Bytes, LimitAt>,
    /// Revision of the last batch followed.
    seen: Revision,
    /// Empty queue, for prefixes that are not followed.
    nobody: Queue,
}

impl recipes::Contenders for LocalContenders {
    type Fault = Infallible;

    fn line(&mut self, prefix: &Bytes) -> Result<&Queue, Infallible> {
        Ok(self.by_prefix.get(prefix).map_or(&self.nobody, |line| &line.queue))
    }

    fn limit(&mut self, key: &Bytes) -> Result<Option<SemaphoreLimit>, Infallible> {
        Ok(self.limits.get(key).and_then(|at| at.limit))
    }
}

impl LocalContenders {
    /// Whether contenders or a limit are older than `seen_at`: the changes since then are about to arrive.
    pub(crate) fn is_behind(&self, places: &[Place], seen_at: Revision) -> bool {
        let is_older = |as_of: Revision| as_of.max(self.seen) < seen_at;
        places.iter().any(|place| {
            let limit = if let Place::Permits { limit, .. } = place { self.limits.get(limit) } else { None };
            let mut lines = place.lines().into_iter().filter_map(|prefix| self.by_prefix.get(&prefix));
            lines.any(|line| is_older(line.as_of)) || limit.is_some_and(|at| is_older(at.as_of))
        })
    }

    /// Follows the contenders for these places from here on. Known contenders are not read again, because each of their changes has to reach the
    /// waiting clients. If there are too many others, it follows none.
    pub(crate) fn watch(&mut self, places: &[Place], reader: &Reader) -> Result<(), ReadError> {
        check_lines(reader, places.iter().map(Place::line).filter(|line| !self.by_prefix.contains_key(*line)))?;
        for place in places {
            for prefix in place.lines() {
                if !self.by_prefix.contains_key(&prefix) {
                    self.read_line(&prefix, reader)?;
                }
            }
            if let Place::Permits { prefix, limit, .. } = place
                && !self.limits.contains_key(limit)
            {
                self.read_limit(limit, prefix, reader)?;
            }
        }
        for prefix in places.iter().flat_map(Place::lines) {
            self.by_prefix.entry(prefix).or_default().watchers += 1;
        }
        Ok(())
    }

    /// Stops following the contenders for these places on behalf of one claim.
    pub(crate) fn unwatch(&mut self, places: &[Place]) {
        for prefix in places.iter().flat_map(Place::lines) {
            if let Some(line) = self.by_prefix.get_mut(&prefix) {
                line.watchers = line.watchers.saturating_sub(1);
            }
        }
    }

    /// Removes the contenders that no claim needs.
    pub(crate) fn remove_unwatched(&mut self) {
        self.by_prefix.retain(|_, line| line.watchers > 0);
        self.limits.retain(|_, at| self.by_prefix.contains_key(&at.line));
    }

    /// Reads everything again.
    pub(crate) fn reload(&mut self, reader: &Reader) -> Result<(), ReadError> {
        let prefixes: Vec<Bytes> = self.by_prefix.keys().cloned().collect();
        prefixes.iter().try_for_each(|prefix| self.read_line(prefix, reader))?;
        let limits: Vec<(Bytes, Bytes)> = self.limits.iter().map(|(key, at)| (key.clone(), at.line.clone())).collect();
        limits.iter().try_for_each(|(key, line)| self.read_limit(key, line, reader))
    }

    fn read_line(&mut self, prefix: &Bytes, reader: &Reader) -> Result<(), ReadError> {
        let all = RangeRequest::new(KeyRange::prefix(prefix.clone()));
        let is_short = has_few_keys(reader, &all.range);
        let read = if is_short { reader.range(&all) } else { beside_other_tasks(|| reader.range(&all)) }?;
        let mut queue = Queue::default();
        for kv in &read.kvs {
            queue.join(kv);
        }
        let ended = read.kvs.iter().filter(|kv| recipes::is_ended(&kv.value));
        let ended = ended.map(|kv| Bytes::copy_from_slice(&kv.key)).collect();
        let line = self.by_prefix.entry(Bytes::copy_from_slice(prefix)).or_default();
        (line.queue, line.ended, line.as_of, line.moved) = (queue, ended, read.revision, true);
        Ok(())
    }

    fn read_limit(&mut self, key: &Bytes, line: &Bytes, reader: &Reader) -> Result<(), ReadError> {
        let read = reader.range(&RangeRequest::new(KeyRange::Single(key.clone())))?;
        let limit = read.kvs.first().map(|kv| SemaphoreLimit::read(&kv.value));
        let at = LimitAt { limit, as_of: read.revision, line: Bytes::copy_from_slice(line) };
        self.limits.insert(Bytes::copy_from_slice(key), at);
        if let Some(line) = self.by_prefix.get_mut(line) {
            line.moved = true;
        }
        Ok(())
    }

    /// Records that all changes up to `revision` were followed.
    pub(crate) fn seen(&mut self, revision: Revision) {
        self.seen = revision;
    }

    /// Follows one event of `revision`; adds the prefixes whose positions may have changed to `touched`.
    pub(crate) fn follow(&mut self, event: &Event, revision: Revision, touched: &mut BTreeSet<Bytes>) {
        let key = &event.kv.key;
        if let Some(at) = self.limits.get_mut(key).filter(|at| revision > at.as_of) {
            at.limit = (event.kind == EventKind::Put).then(|| SemaphoreLimit::read(&event.kv.value));
            touched.insert(at.line.clone());
        }
        // The followed prefixes of this key, the longest first. Each step jumps to the greatest prefix that can still match.
        let mut end = Bound::Included(&key[..]);
        while let Some((prefix, line)) = self.by_prefix.range_mut::<[u8], _>((Bound::Unbounded, end)).next_back() {
            let common = prefix.iter().zip(key).take_while(|(a, b)| a == b).count();
            if common < prefix.len() {
                end = Bound::Included(&key[..common]);
                continue;
            }
            end = Bound::Excluded(&key[..common]);
            if revision > line.as_of && (line.follow(event) || key.starts_with(&sharers(prefix))) {
                touched.insert(prefix.clone());
            }
        }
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
                let gone = event.previous.as_ref().expect("a live deletion has the previous version");
                self.queue.remove(gone.create_revision, &gone.key);
                self.ended.remove(&gone.key);
                true
            }
        }
    }
}

//! Collects one command's writes, and provides its view of the state while it runs.
//!
//! The state only changes once the command has succeeded. If the command is rejected, we simply
//! drop the batch and there's nothing to roll back. All writes happen at the next revision, and
//! each key is written at most once.
//!
//! The batch charges the entry's meter for every write, and for every read except a bare scan.

use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use model::{
    DeleteRequest, DeleteResponse, Event, EventKind, KeyRange, KeyValue, LeaseId, PutRequest,
    PutResponse, Rejection, Revision,
};
use parking_lot::RwLock;

use crate::copies::Copies;
use crate::layers::ReadView;
use crate::metadata::lease::{Granted, LeaseTable, namespace_prefix};
use crate::meter::Meter;
use crate::read::count::count_by;
use crate::read::key_counts;
use crate::read::range::{Keys, cost};
use crate::read::read_parts::{Piece, ReadParts, Recorder};
use crate::read::scan::{self, Lane, Merge};
use crate::stored::{Candidate, Version};
use crate::{Fault, ReadError, price};

pub(crate) struct WriteBatch<'a> {
    view: &'a ReadView,
    meter: &'a Meter,
    events: Vec<Event>,
    /// The range of event indexes for each wide delete. The keys in each range are in ascending
    /// order.
    runs: Vec<Range<usize>>,
    /// The indexes of all the other events.
    singles: Vec<usize>,
    /// The indexes in `singles`, by key. This is only brought up to date when we need to search
    /// among many keys.
    index: RefCell<BTreeMap<Bytes, usize>>,
    /// The store's contents from before the command, as cached by scans and counts.
    parts: RefCell<ReadParts>,
    /// The ranges covered by wide deletes, stored as parts without any keys.
    deleted: ReadParts,
    /// The ranges of the wait queues that we scanned without caching. They're stored as parts
    /// without any keys.
    unrecorded: RefCell<ReadParts>,
    /// Whether scans cache what they read.
    records_scans: bool,
    /// The limit on how much key data scans and counts may cache, in work units.
    recorded_size_max: u64,
    granted: Vec<Granted>,
    bound: Option<(LeaseId, Bytes)>,
    ended: Vec<LeaseId>,
    /// The same leases as in `ended`, for fast lookup.
    ending: BTreeSet<LeaseId>,
    now_ms: u64,
}

pub(crate) struct Written {
    pub(crate) events: Vec<Event>,
    pub(crate) granted: Vec<Granted>,
    /// An existing lease and the key that it's now bound to. The lease will be revoked when that
    /// key is deleted.
    pub(crate) bound: Option<(LeaseId, Bytes)>,
    /// The leases that the command revoked, which have no keys left.
    pub(crate) ended: Vec<LeaseId>,
    /// Other clients' leases that now count against the sender's limit, along with the sender's
    /// name.
    pub(crate) charged: Option<(BTreeSet<LeaseId>, String)>,
}

impl<'a> WriteBatch<'a> {
    pub(crate) fn new(view: &'a ReadView, meter: &'a Meter) -> Self {
        Self {
            view,
            meter,
            events: Vec::new(),
            runs: Vec::new(),
            singles: Vec::new(),
            index: RefCell::default(),
            parts: RefCell::default(),
            deleted: ReadParts::default(),
            unrecorded: RefCell::default(),
            records_scans: false,
            recorded_size_max: view.shared.options.recorded_size_max,
            granted: Vec::new(),
            bound: None,
            ended: Vec::new(),
            ending: BTreeSet::new(),
            now_ms: 0,
        }
    }

    pub(crate) fn proposed_at(self, now_ms: u64) -> Self {
        Self { now_ms, ..self }
    }

    pub(crate) const fn meter(&self) -> &'a Meter {
        self.meter
    }

    /// Makes every scan cache what it reads, for commands that may read the same range many times.
    pub(crate) const fn record_scans(&mut self) {
        self.records_scans = true;
    }

    /// Limits the memory used by cached keys to `bytes`. One work unit corresponds to at most 1
    /// KiB.
    pub(crate) fn record_at_most(&mut self, bytes: usize) {
        self.recorded_size_max = self.recorded_size_max.min(bytes as u64 / 1024);
    }

    /// Returns when the command was proposed, in Unix milliseconds.
    pub(crate) const fn now_ms(&self) -> u64 {
        self.now_ms
    }

    pub(crate) const fn view(&self) -> &'a ReadView {
        self.view
    }

    pub(crate) fn leases(&self) -> &'a RwLock<LeaseTable> {
        &self.view.shared.leases
    }

    /// Returns the revision that the batch's writes will have.
    pub(crate) const fn revision(&self) -> Revision {
        self.view.revision.next()
    }

    /// Returns the revision for a response header. This is the new revision only if the batch has
    /// written something.
    pub(crate) const fn header(&self) -> Revision {
        if self.events.is_empty() {
            self.view.revision
        } else {
            self.revision()
        }
    }

    /// Returns what the batch has written. Each new client lease is assigned to the namespace of
    /// its first key.
    pub(crate) fn finish(mut self) -> Written {
        for granted in &mut self.granted {
            if !granted.id.is_of_the_cluster()
                && let Some(first) = self
                    .events
                    .iter()
                    .find(|event| event.kv.lease == granted.id)
            {
                granted.namespace = namespace_prefix(&first.kv.key).into();
            }
        }
        Written {
            events: self.events,
            granted: self.granted,
            bound: self.bound,
            ended: self.ended,
            charged: None,
        }
    }

    fn find(&self, key: &[u8]) -> Option<&Event> {
        let in_run = |run: &Range<usize>| {
            let events = &self.events[run.clone()];
            events
                .binary_search_by(|event| event.kv.key.as_ref().cmp(key))
                .ok()
                .map(|at| &events[at])
        };
        self.runs
            .iter()
            .find_map(in_run)
            .or_else(|| self.find_single(key))
    }

    fn find_single(&self, key: &[u8]) -> Option<&Event> {
        if self.singles.len() <= self.view.shared.options.unindexed_max {
            return self
                .singles
                .iter()
                .map(|at| &self.events[*at])
                .find(|event| event.kv.key == key);
        }
        self.singles_by_key().get(key).map(|at| &self.events[*at])
    }

    fn singles_by_key(&self) -> RefMut<'_, BTreeMap<Bytes, usize>> {
        let mut index = self.index.borrow_mut();
        for at in &self.singles[index.len()..] {
            index.insert(self.events[*at].kv.key.clone(), *at);
        }
        index
    }

    /// Returns the events in `range` in ascending key order, excluding those from wide deletes.
    fn singles_in(&self, range: &KeyRange) -> Vec<&Event> {
        let events = |at: &usize| &self.events[*at];
        if self.singles.len() > self.view.shared.options.unindexed_max {
            let index = self.singles_by_key();
            let indexes = index
                .range::<Bytes, _>(range.start()..)
                .take_while(|(key, _)| range.contains(key));
            return indexes.map(|(_, at)| events(at)).collect();
        }
        let mut found: Vec<&Event> = self.singles.iter().map(events).collect();
        found.retain(|event| range.contains(&event.kv.key));
        found.sort_by(|a, b| a.kv.key.cmp(&b.kv.key));
        found
    }

    /// Returns all the events in `range`, in no particular order.
    fn written_in(&self, range: &KeyRange) -> impl Iterator<Item = &Event> {
        let in_runs = self.runs.iter().flat_map(move |run| {
            let events = &self.events[run.clone()];
            let events = &events[events.partition_point(|event| event.kv.key < *range.start())..];
            &events[..events.partition_point(|event| range.contains(&event.kv.key))]
        });
        let singles = self.singles.iter().map(move |at| &self.events[*at]);
        singles
            .filter(move |event| range.contains(&event.kv.key))
            .chain(in_runs)
    }

    /// Reserves capacity for `keys` more single-key writes.
    pub(crate) fn reserve(&mut self, keys: usize) {
        self.events.reserve(keys);
        self.singles.reserve(keys);
    }

    fn push(&mut self, event: Event) -> Result<(), Rejection> {
        self.meter.charge(price::event(&event))?;
        self.singles.push(self.events.len());
        self.events.push(event);
        Ok(())
    }

    pub(crate) fn has_written(&self, key: &[u8]) -> bool {
        self.find(key).is_some()
    }

    /// Returns a key's current version in a form that's safe to keep.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<KeyValue>, Fault> {
        let found = self.get_to_write(key)?;
        self.meter.record(found.as_ref().map_or(price::MISS, cost));
        Ok(found)
    }

    /// Works like [`Self::get`], but for a key that's about to be written. The read is free because
    /// the price of the write covers it.
    pub(crate) fn get_to_write(&self, key: &[u8]) -> Result<Option<KeyValue>, Fault> {
        match self.find(key) {
            Some(event) => Ok((event.kind == EventKind::Put).then(|| event.kv.clone())),
            None => self.view.newest_to_keep(key),
        }
    }

    pub(crate) fn lease_ttl(&self, id: LeaseId) -> Option<i64> {
        let granted = self.granted.iter().find(|granted| granted.id == id);
        granted
            .map(|granted| granted.ttl)
            .or_else(|| self.leases().read().ttl(id))
    }

    /// Grants a lease. If `key` is given, the lease will be revoked when that key is deleted.
    pub(crate) fn grant_lease(&mut self, id: LeaseId, ttl: i64, key: Option<&Bytes>, owner: &str) {
        self.meter.record(price::LEASE);
        // Copy the key, because the lease outlives the log entry.
        let key = key.map(|key| Bytes::copy_from_slice(key));
        self.granted.push(Granted {
            id,
            ttl,
            key,
            owner: owner.into(),
            is_chosen: false,
            is_timer: false,
            namespace: Box::default(),
        });
    }

    /// Records that the client chose the lease's ID. Does nothing unless this command grants the
    /// lease.
    pub(crate) fn mark_as_chosen(&mut self, id: LeaseId) {
        if let Some(granted) = self.granted.iter_mut().find(|granted| granted.id == id) {
            granted.is_chosen = true;
        }
    }

    /// Records that the lease will never be renewed. Does nothing unless this command grants the
    /// lease.
    pub(crate) fn mark_as_timer(&mut self, id: LeaseId) {
        if let Some(granted) = self.granted.iter_mut().find(|granted| granted.id == id) {
            granted.is_timer = true;
        }
    }

    /// Arranges for an existing lease to be revoked when `key` is deleted.
    pub(crate) fn bind_lease(&mut self, id: LeaseId, key: &[u8]) {
        self.meter.record(price::LEASE);
        self.bound = Some((id, Bytes::copy_from_slice(key)));
    }

    /// Records that this command revokes the lease.
    pub(crate) fn end_lease(&mut self, id: LeaseId) {
        self.meter.record(price::LEASE);
        self.ended.push(id);
        self.ending.insert(id);
    }

    fn is_ending(&self, id: LeaseId) -> bool {
        self.ending.contains(&id)
    }

    /// Returns the leases that should be revoked because the command deleted or moved their bound
    /// key.
    pub(crate) fn without_their_key(&self) -> Vec<LeaseId> {
        let without = |event: &Event| {
            let lease = event.previous.as_ref()?.lease;
            let is_taken = lease.is_some() && event.kv.lease != lease && !self.is_ending(lease);
            (is_taken && self.leases().read().ends_with(lease, &event.kv.key)).then_some(lease)
        };
        self.events.iter().filter_map(without).collect()
    }

    /// Returns whether the batch attaches any key to a lease that's being revoked.
    pub(crate) fn uses_ending_lease(&self) -> bool {
        !self.ended.is_empty()
            && self
                .events
                .iter()
                .any(|event| self.is_ending(event.kv.lease))
    }

    /// Returns whether a recipe adds data, in which case it must be rejected if the store is full.
    ///
    /// Clients have to be able to find and release their claims even when the store is full, so the
    /// first retry of a request may rewrite its keys unchanged. Later retries may not, because each
    /// rewrite adds to the history.
    pub(crate) fn takes_space(&self) -> bool {
        let is_allowed = |Event { kv, previous, .. }: &Event| {
            let is_repeated = |first: &KeyValue| {
                first.version == 1 && (&first.value, first.lease) == (&kv.value, kv.lease)
            };
            previous.as_ref().is_some_and(is_repeated)
        };
        !self.granted.is_empty()
            || !self
                .events
                .iter()
                .filter(|event| event.kind == EventKind::Put)
                .all(is_allowed)
    }

    /// Validates a put. A problem with the put itself takes precedence over a missing lease.
    pub(crate) fn check_put(&self, put: &PutRequest) -> Result<(), Rejection> {
        put.check()?;
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("key on a dead lease") {
            return Ok(());
        }
        if put.lease.is_some() && self.lease_ttl(put.lease).is_none() {
            return Err(Rejection::LeaseNotFound);
        }
        Ok(())
    }

    /// Executes a put, which must already have passed [`Self::check_put`].
    pub(crate) fn put(&mut self, put: &PutRequest) -> Result<PutResponse, ReadError> {
        if self.find(&put.key).is_some() {
            return Err(Rejection::DuplicateKey.into());
        }
        let previous = self.view.newest_to_keep(&put.key)?;
        if previous.is_none() && (put.ignore_value || put.ignore_lease) {
            return Err(Rejection::KeyNotFound.into());
        }
        let revision = self.revision();
        let response = previous.clone().filter(|_| put.prev_kv);
        self.push(put_event(put, previous, revision))?;
        Ok(PutResponse {
            revision,
            previous: response,
        })
    }

    /// Deletes the requested keys in byte order.
    pub(crate) fn delete(&mut self, delete: &DeleteRequest) -> Result<DeleteResponse, ReadError> {
        let first = self.events.len();
        match &delete.range {
            KeyRange::Single(key) => match self.get_to_write(key)? {
                Some(victim) => self.delete_live(victim)?,
                None => self.meter.charge(price::MISS)?,
            },
            range => {
                self.meter.charge(price::OPEN)?;
                let revision = self.revision();
                let mut copies = Copies::default();
                let mut events = Vec::with_capacity(self.space_for(range));
                for found in self.scan(range) {
                    let victim = found?.into_owned_kv(&mut copies)?;
                    let event = delete_event(victim, revision);
                    self.meter.charge(price::event(&event))?;
                    events.push(event);
                }
                self.add_run(events);
                self.deleted.clear(range);
            }
        }
        let victims = || {
            self.events[first..]
                .iter()
                .filter_map(|event| event.previous.as_ref())
        };
        if victims().any(|victim| victim.mod_revision == self.revision()) {
            return Err(Rejection::DuplicateKey.into());
        }
        let deleted = i64::try_from(self.events.len() - first).unwrap_or(i64::MAX);
        let previous = if delete.prev_kv {
            victims().cloned().collect()
        } else {
            Vec::new()
        };
        Ok(DeleteResponse {
            revision: self.header(),
            deleted,
            previous,
        })
    }

    /// Adds the events of a wide delete, whose keys must be in ascending order.
    fn add_run(&mut self, mut events: Vec<Event>) {
        let first = self.events.len();
        if first == 0 {
            self.events = events;
        } else {
            self.events.append(&mut events);
        }
        let indexes = first..self.events.len();
        if indexes.len() > self.view.shared.options.unindexed_max {
            self.runs.push(indexes)
        } else {
            self.singles.extend(indexes)
        }
    }

    /// Estimates how many events a wide delete will produce, so that we don't keep copying them as
    /// the vector grows.
    fn space_for(&self, range: &KeyRange) -> usize {
        match self.view.shared.key_counts.read().size_within(range).keys {
            0 => 0,
            // Two more blocks may partly overlap the range.
            keys => {
                let affordable = self.meter.left() / price::WRITE;
                let edges = 2 * self.view.shared.options.block_keys_max;
                usize::try_from((keys + edges).unsigned_abs().min(affordable)).unwrap_or(0)
            }
        }
    }

    /// Deletes a key, given its current version.
    pub(crate) fn delete_live(&mut self, victim: KeyValue) -> Result<(), Rejection> {
        self.push(delete_event(victim, self.revision()))
    }

    /// Implements [`recipes::Ledger::read`]. The results are safe to keep.
    pub(crate) fn read(
        &self,
        range: &KeyRange,
        limit: usize,
        bytes_max: usize,
    ) -> Result<Vec<KeyValue>, ReadError> {
        if range.is_wide() {
            self.meter.charge(price::OPEN)?;
        }
        let mut copies = Copies::default();
        let mut kvs = Vec::new();
        let mut bytes = 0;
        for found in self.scan(range).take(limit) {
            let kv = found?.into_owned_kv(&mut copies)?;
            self.meter.charge(cost(&kv))?;
            bytes += kv.value.len();
            kvs.push(kv);
            if bytes > bytes_max {
                break;
            }
        }
        Ok(kvs)
    }

    /// Returns the parts of `range` that the next scan would have to read from the store.
    #[cfg(test)]
    pub(crate) fn unread(&self, range: &KeyRange) -> Vec<KeyRange> {
        self.parts.borrow().unread(range)
    }

    /// Scans a wait queue's keys as they were before the command.
    ///
    /// Queues can nest, so one command may scan the same keys many times, and the command isn't
    /// charged for skipping the garbage between those keys. We therefore cache the live keys, and
    /// later scans use the cache instead of the store. However, copying doubles the time that a
    /// long scan takes, so the first scan of a part doesn't cache anything if that part has more
    /// keys than garbage.
    pub(crate) fn scan_wait_queue(&self, range: &KeyRange) -> Merge<'_> {
        let shared = &self.view.shared;
        let mut unrecorded = self.unrecorded.borrow_mut();
        let live = shared.key_counts.read().size_within(range).weight();
        let is_first = || {
            unrecorded
                .pieces(range)
                .iter()
                .all(|piece| matches!(piece, Piece::Unread(_)))
        };
        let records = live <= shared.garbage_within(range) || !is_first();
        if !records {
            unrecorded.clear(range);
        }
        Merge::new(vec![self.read_before(range, records)])
    }

    /// Reads the keys as they were before the command, using cached parts where possible.
    fn read_before<'s>(&'s self, range: &KeyRange, records: bool) -> Lane<'s> {
        let pieces = self.parts.borrow().pieces(range);
        Box::new(
            pieces
                .into_iter()
                .flat_map(move |piece| self.read_piece(piece, records)),
        )
    }

    fn read_piece(&self, piece: Piece, records: bool) -> Lane<'_> {
        let open = |part: &KeyRange| Merge::open(self.view, part, self.view.revision);
        match piece {
            Piece::Read(keys) => Box::new(keys.candidates().map(Ok)),
            Piece::Unread(part) if records => {
                let size_max = self.recorded_size_max;
                Box::new(Recorder::new(open(&part), part, &self.parts, size_max))
            }
            Piece::Unread(part) => Box::new(open(&part).map(|found| Ok(found?.into_candidate()))),
        }
    }

    /// Counts the keys as they were before the command. A block can be huge until it's split, so we
    /// avoid revisiting keys that are already cached.
    fn count_before(&self, range: &KeyRange) -> Result<i64, Fault> {
        let pieces = self.parts.borrow().pieces(range);
        let count = |piece| match piece {
            Piece::Read(keys) => Ok(keys.count() as i64),
            unread @ Piece::Unread(_) => self
                .read_piece(unread, self.records_scans)
                .map(|key| key.map(|_| 1_i64))
                .sum(),
        };
        pieces.into_iter().map(count).sum()
    }
}

/// Reads the current keys, including the batch's own writes.
impl Keys for WriteBatch<'_> {
    fn get(&self, key: &Bytes) -> Result<Option<KeyValue>, Fault> {
        WriteBatch::get(self, key)
    }

    fn scan<'s>(&'s self, range: &KeyRange) -> Merge<'s> {
        // We don't need the events from wide deletes, since the scan skips their ranges.
        let written = self.singles_in(range).into_iter().map(|event| {
            let version = (event.kind == EventKind::Put).then(|| Version::Whole(event.kv.clone()));
            Ok(Candidate {
                key: event.kv.key.clone(),
                revision: event.kv.mod_revision,
                version,
            })
        });
        let mut lanes: Vec<Lane<'s>> = vec![Box::new(written)];
        let parts = self.deleted.unread(range);
        match &parts[..] {
            [part] if !self.records_scans => {
                lanes.extend(scan::lanes(self.view, part, self.view.revision))
            }
            _ => lanes.push(Box::new(
                parts
                    .into_iter()
                    .flat_map(move |part| self.read_before(&part, self.records_scans)),
            )),
        }
        Merge::new(lanes)
    }

    fn count(&self, range: &KeyRange, _visits_max: usize) -> Result<Option<i64>, Fault> {
        let written = self.written_in(range).map(key_counts::step);
        let before = count_by(self.view, range, self.view.revision, i64::MAX, |edge| {
            self.count_before(edge).map(Some)
        })?;
        Ok(before.map(|before| before + written.sum::<i64>()))
    }
}

fn delete_event(victim: KeyValue, revision: Revision) -> Event {
    let kv = KeyValue {
        key: victim.key.clone(),
        mod_revision: revision,
        ..KeyValue::default()
    };
    Event {
        kind: EventKind::Delete,
        kv,
        previous: Some(victim),
    }
}

fn put_event(put: &PutRequest, previous: Option<KeyValue>, revision: Revision) -> Event {
    let mut kv = KeyValue {
        key: put.key.clone(),
        value: put.value.clone(),
        create_revision: revision,
        mod_revision: revision,
        version: 1,
        lease: put.lease,
    };
    if let Some(previous) = &previous {
        kv.create_revision = previous.create_revision;
        kv.version = previous.version + 1;
        if put.ignore_value {
            kv.value = previous.value.clone();
        }
        if put.ignore_lease {
            kv.lease = previous.lease;
        }
    }
    Event {
        kind: EventKind::Put,
        kv,
        previous,
    }
}

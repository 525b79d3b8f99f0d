//! The writes of one command, and its view of the state during execution.
//!
//! The state is changed only after the command has succeeded. A refused command's batch is dropped,
//! so nothing has to be undone. All writes have the next revision, and each key is written at most
//! once. The batch charges the entry's meter for each write, and for each read but a bare scan.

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

/// The writes of one command.
pub(crate) struct WriteBatch<'a> {
    view: &'a ReadView,
    meter: &'a Meter,
    events: Vec<Event>,
    /// Positions of the events of each wide delete. Their keys ascend.
    runs: Vec<Range<usize>>,
    /// Positions of all other events.
    singles: Vec<usize>,
    /// Those positions by key, up to the last search among many keys.
    index: RefCell<BTreeMap<Bytes, usize>>,
    /// The store before the command, as far as scans and counts have recorded it.
    parts: RefCell<ReadParts>,
    /// The ranges of wide deletes, as parts without keys.
    deleted: ReadParts,
    /// The ranges of the wait queues whose scans have recorded nothing, as parts without keys.
    unrecorded: RefCell<ReadParts>,
    /// Whether scans record what they read.
    records_scans: bool,
    /// Size of the keys that scans and counts may record, in units of work.
    recorded_size_max: u64,
    granted: Vec<Granted>,
    bound: Option<(LeaseId, Bytes)>,
    ended: Vec<LeaseId>,
    /// The same leases, for searches.
    ending: BTreeSet<LeaseId>,
    now_ms: u64,
}

/// The result of a command.
pub(crate) struct Written {
    pub(crate) events: Vec<Event>,
    /// Granted leases.
    pub(crate) granted: Vec<Granted>,
    /// An existing lease that ends with this key from now on.
    pub(crate) bound: Option<(LeaseId, Bytes)>,
    /// Leases that end with the command: they have no keys left.
    pub(crate) ended: Vec<LeaseId>,
    /// Leases of other clients that count towards the limit of the command's client from now on,
    /// with that client's name.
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

    /// Sets the time of the command's proposal.
    pub(crate) fn proposed_at(self, now_ms: u64) -> Self {
        Self { now_ms, ..self }
    }

    pub(crate) const fn meter(&self) -> &'a Meter {
        self.meter
    }

    /// Makes each scan record what it reads, because the same range may be read often.
    pub(crate) const fn record_scans(&mut self) {
        self.records_scans = true;
    }

    /// Limits the memory of the recorded keys. A unit of work stands for up to a KiB.
    pub(crate) fn record_at_most(&mut self, bytes: usize) {
        self.recorded_size_max = self.recorded_size_max.min(bytes as u64 / 1024);
    }

    /// Time of the proposal in milliseconds since 1970.
    pub(crate) const fn now_ms(&self) -> u64 {
        self.now_ms
    }

    pub(crate) const fn view(&self) -> &'a ReadView {
        self.view
    }

    pub(crate) fn leases(&self) -> &'a RwLock<LeaseTable> {
        &self.view.shared.leases
    }

    /// The revision of its writes.
    pub(crate) const fn revision(&self) -> Revision {
        self.view.revision.next()
    }

    /// The revision in the header of a response: the new one if anything was written.
    pub(crate) const fn header(&self) -> Revision {
        if self.events.is_empty() {
            self.view.revision
        } else {
            self.revision()
        }
    }

    /// Returns the writes. Each new lease of a client gets the namespace of its first key.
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

    /// The events on keys of `range` in ascending order, except those of wide deletes.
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

    /// The events on keys of `range`, in any order.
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

    /// Makes space for the writes of this many keys, one by one.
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

    /// The key's present version, in memory that may be kept.
    pub(crate) fn get(&self, key: &Bytes) -> Result<Option<KeyValue>, Fault> {
        let found = self.get_to_write(key)?;
        self.meter.record(found.as_ref().map_or(price::MISS, cost));
        Ok(found)
    }

    /// As [`Self::get`], for a write of the key. Its price includes this read.
    pub(crate) fn get_to_write(&self, key: &Bytes) -> Result<Option<KeyValue>, Fault> {
        match self.find(key) {
            Some(event) => Ok(Some(&event.kv)
                .filter(|_| event.kind == EventKind::Put)
                .cloned()),
            None => self.view.newest_to_keep(key),
        }
    }

    pub(crate) fn lease_ttl(&self, id: LeaseId) -> Option<i64> {
        let granted = self.granted.iter().find(|granted| granted.id == id);
        granted
            .map(|granted| granted.ttl)
            .or_else(|| self.leases().read().ttl(id))
    }

    /// Grants a lease. It ends with `key`, if one is given.
    pub(crate) fn grant_lease(&mut self, id: LeaseId, ttl: i64, key: Option<&Bytes>, owner: &str) {
        self.meter.record(price::LEASE);
        // A copy, because the lease outlives the log entry.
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

    /// Records that a client chose the id of a lease, if the command grants the lease.
    pub(crate) fn mark_as_chosen(&mut self, id: LeaseId) {
        if let Some(granted) = self.granted.iter_mut().find(|granted| granted.id == id) {
            granted.is_chosen = true;
        }
    }

    /// Records that nobody renews a lease, if the command grants the lease.
    pub(crate) fn mark_as_timer(&mut self, id: LeaseId) {
        if let Some(granted) = self.granted.iter_mut().find(|granted| granted.id == id) {
            granted.is_timer = true;
        }
    }

    /// Records that an existing lease ends with `key`.
    pub(crate) fn bind_lease(&mut self, id: LeaseId, key: &[u8]) {
        self.meter.record(price::LEASE);
        self.bound = Some((id, Bytes::copy_from_slice(key)));
    }

    /// Records that a lease ends with the command.
    pub(crate) fn end_lease(&mut self, id: LeaseId) {
        self.meter.record(price::LEASE);
        self.ended.push(id);
        self.ending.insert(id);
    }

    fn is_ending(&self, id: LeaseId) -> bool {
        self.ending.contains(&id)
    }

    /// Leases that end because the command has deleted or moved their own key.
    pub(crate) fn without_their_key(&self) -> Vec<LeaseId> {
        let without = |event: &Event| {
            let lease = event.previous.as_ref()?.lease;
            let is_taken = lease.is_some() && event.kv.lease != lease && !self.is_ending(lease);
            (is_taken && self.leases().read().ends_with(lease, &event.kv.key)).then_some(lease)
        };
        self.events.iter().filter_map(without).collect()
    }

    /// Whether a key was attached to a lease that ends.
    pub(crate) fn uses_ending_lease(&self) -> bool {
        !self.ended.is_empty()
            && self
                .events
                .iter()
                .any(|event| self.is_ending(event.kv.lease))
    }

    /// Whether a recipe adds data that a full store must refuse.
    ///
    /// Even with a full store, clients must be able to find and leave their claims. So the first
    /// repetition of a request may rewrite its keys unchanged. Later ones may not, because each
    /// rewrite adds history.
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

    /// Refuses an invalid put: first for its own defects, then for a missing lease.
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

    /// Executes a put that passed [`Self::check_put`].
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

    /// Executes a delete, in byte order.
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

    /// Adds events with ascending keys.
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

    /// Space for the events of a wide delete, which would be copied several times if it grew.
    fn space_for(&self, range: &KeyRange) -> usize {
        match self.view.shared.key_counts.read().size_within(range).keys {
            0 => 0,
            // Two further blocks can lie partly in the range.
            keys => {
                let affordable = self.meter.left() / price::WRITE;
                let edges = 2 * self.view.shared.options.block_keys_max;
                usize::try_from((keys + edges).unsigned_abs().min(affordable)).unwrap_or(0)
            }
        }
    }

    /// Deletes the key with this present version.
    pub(crate) fn delete_live(&mut self, victim: KeyValue) -> Result<(), Rejection> {
        self.push(delete_event(victim, self.revision()))
    }

    /// The keys for [`recipes::Ledger::read`], in memory that may be kept.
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

    /// The parts of a range that the next scan reads from the store.
    #[cfg(test)]
    pub(crate) fn unread(&self, range: &KeyRange) -> Vec<KeyRange> {
        self.parts.borrow().unread(range)
    }

    /// The keys of a wait queue before the command.
    ///
    /// Wait queues can be nested, so one command can scan the same keys many times, and its budget
    /// does not pay for the garbage among them. So a scan records the live keys that it finds, and
    /// later scans read that record instead of the store. But the copies double the time of a long
    /// scan. So the first scan of a part records nothing if the part has more keys than garbage.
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

    /// Reads the keys of a range before the command, from the recorded parts where possible.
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

    /// The number of keys in a range before the command. A block can be very large until its split,
    /// so recorded keys are not visited again.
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

/// The present keys.
impl Keys for WriteBatch<'_> {
    fn get(&self, key: &Bytes) -> Result<Option<KeyValue>, Fault> {
        WriteBatch::get(self, key)
    }

    fn scan<'s>(&'s self, range: &KeyRange) -> Merge<'s> {
        // The events of wide deletes are not needed here, because the scan skips their ranges.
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

/// The event of a delete, given the present version.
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

/// The event of a put, given the previous version.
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

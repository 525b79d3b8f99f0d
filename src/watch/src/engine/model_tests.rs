//! Random clients, compared with a simple model of a watcher: a cursor in the list of all changes.
//!
//! The model checks every message that a stream gets. At the end, no message may be missing.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use model::{Event, KeyRange, Revision};

use super::is_synced;
use crate::recent_changes::RecentChanges;
use crate::request::watched;
use crate::scan::{MissedChanges, Scanned};
use crate::testing::{Dice, Rig, TestStore, Write, now, revision};
use crate::{
    Filters, History, ReaderId, Refusal, WatchEvents, WatchMessage, WatchRequest, WatchStream,
};

const KEYS: [&str; 6] = ["a", "b", "ba", "bb", "c", "d"];

/// A client's view of its stream.
struct Client {
    stream: WatchStream,
    /// Requests that no message has answered yet.
    asked: VecDeque<Asked>,
    watchers: BTreeMap<i64, Seen>,
    next_id: i64,
    /// The revision of the last message about the whole stream.
    told: Revision,
    heard: Tally,
}

/// Number of messages of each kind. It proves that the random steps reach every case.
type Tally = BTreeMap<&'static str, u64>;

enum Asked {
    Create(WatchRequest),
    Cancel(i64),
}

/// A client's view of one watcher.
struct Seen {
    request: WatchRequest,
    range: KeyRange,
    /// First revision whose events are still expected.
    cursor: Revision,
    is_compacted: bool,
}

impl Seen {
    fn wants(&self, event: &Event) -> bool {
        self.range.contains(&event.kv.key) && self.request.filters.lets_through(event.kind)
    }

    /// Returns the next expected events and their revision.
    fn due(&self, store: &TestStore) -> Option<(Revision, Vec<Event>)> {
        store.first(self.cursor, |event| self.wants(event))
    }

    fn receive(&mut self, store: &Arc<TestStore>, events: &WatchEvents) {
        assert!(!self.is_compacted, "events of a compacted watcher");
        assert_eq!(events.prev_kv, self.request.prev_kv);
        for selection in events.selections() {
            let (at, due) = self.due(store).expect("an event that did not happen");
            assert_eq!(
                selection.revision(),
                at,
                "the next revision with anything in it, from {}",
                self.cursor
            );
            assert_eq!(selection.len(), due.len(), "all of revision {at}");
            for (event, due) in selection.iter().zip(&due) {
                assert_eq!((event.kind, &event.kv), (due.kind, &due.kv));
                let is_gone = at.previous() < store.compact_revision() && event.previous.is_none();
                assert!(
                    !self.request.prev_kv || event.previous == due.previous || is_gone,
                    "{event:?} {due:?}"
                );
            }
            self.cursor = at.next();
        }
        assert!(self.cursor <= events.revision.next() && events.revision <= store.revision());
    }

    /// Checks that no event up to `at` is still expected.
    fn check_progress(&self, store: &TestStore, at: Revision) {
        assert!(!self.is_compacted && self.request.start_revision <= at);
        assert!(
            self.due(store).is_none_or(|(due, _)| due > at),
            "progress to {at} before its events"
        );
    }
}

impl Client {
    fn ask(&mut self, dice: &mut Dice, store: &Arc<TestStore>) {
        match dice.roll(8) {
            0..=3 => {
                let request = random_request(dice, store);
                // The test drops a call that has to wait. Such a call must not have sent a request.
                if now(self.stream.create(request.clone())).is_some() {
                    self.asked.push_back(Asked::Create(request));
                }
            }
            4..=5 => {
                let id = dice.choose(&[0, 1, 2, 3, 4]);
                if now(self.stream.cancel(id)).is_some() {
                    self.asked.push_back(Asked::Cancel(id));
                }
            }
            _ => _ = now(self.stream.request_progress()),
        }
    }

    /// Reads up to `count` messages; returns how many there were.
    fn read(&mut self, store: &Arc<TestStore>, count: u64) -> u64 {
        for nth in 0..count {
            let Some(message) = self.stream.try_recv() else {
                return nth;
            };
            *self.heard.entry(kind(&message)).or_default() += 1;
            self.receive(store, &message);
        }
        count
    }

    fn receive(&mut self, store: &Arc<TestStore>, message: &WatchMessage) {
        match message {
            WatchMessage::Created { id, revision } => self.created(store, *id, *revision),
            WatchMessage::CreateRefused { reason, .. } => {
                let request = self.next_create();
                let is_taken = request.id.is_some_and(|id| self.watchers.contains_key(&id));
                let expected = if request.start_revision.get() < 0 {
                    Refusal::NegativeRevision
                } else if watched(request.range).is_empty() {
                    Refusal::EmptyRange
                } else {
                    assert!(is_taken);
                    Refusal::DuplicateId
                };
                assert_eq!(*reason, expected);
            }
            WatchMessage::Events(events) => {
                self.watchers
                    .get_mut(&events.id)
                    .expect("a watcher")
                    .receive(store, events);
            }
            WatchMessage::Progress {
                id: Some(id),
                revision,
            } => {
                let seen = &self.watchers[id];
                assert!(seen.request.progress_notify);
                seen.check_progress(store, *revision);
            }
            WatchMessage::Progress { id: None, revision } => {
                assert!(!self.watchers.is_empty() && *revision >= self.told);
                self.told = *revision;
                self.watchers
                    .values()
                    .for_each(|seen| seen.check_progress(store, *revision));
            }
            WatchMessage::Canceled { id, .. } => {
                while let Some(asked) = self.asked.pop_front() {
                    let Asked::Cancel(asked) = asked else {
                        panic!("a create without an answer")
                    };
                    if asked == *id {
                        break;
                    }
                    assert!(
                        !self.watchers.contains_key(&asked),
                        "a cancel without an answer"
                    );
                }
                assert!(self.watchers.remove(id).is_some());
            }
            WatchMessage::Compacted {
                id,
                compact_revision,
            } => {
                let seen = self.watchers.get_mut(id).expect("a watcher");
                assert!(!seen.is_compacted && *compact_revision <= store.compact_revision());
                assert!(
                    seen.cursor < *compact_revision,
                    "the next events were not compacted"
                );
                seen.is_compacted = true;
            }
        }
    }

    fn created(&mut self, store: &Arc<TestStore>, id: i64, at: Revision) {
        let request = self.next_create();
        if let Some(asked) = request.id {
            assert_eq!(id, asked);
        } else {
            while self.watchers.contains_key(&self.next_id) {
                self.next_id += 1;
            }
            assert_eq!(id, self.next_id);
            self.next_id += 1;
        }
        assert!(at <= store.revision());
        let range = watched(request.range.clone());
        assert!(!range.is_empty() && request.start_revision >= Revision::ZERO);
        let cursor = if request.start_revision == Revision::ZERO {
            at.next()
        } else {
            request.start_revision
        };
        let taken = self.watchers.insert(
            id,
            Seen {
                request,
                range,
                cursor,
                is_compacted: false,
            },
        );
        assert!(taken.is_none());
    }

    /// Returns the oldest create without an answer. Earlier cancels must have had no watcher to
    /// cancel.
    fn next_create(&mut self) -> WatchRequest {
        loop {
            match self.asked.pop_front().expect("an answer without a request") {
                Asked::Create(request) => return request,
                Asked::Cancel(id) => assert!(
                    !self.watchers.contains_key(&id),
                    "a cancel without an answer"
                ),
            }
        }
    }

    fn is_synced(&self, at: Revision) -> bool {
        let mut watchers = self.watchers.values();
        !self.watchers.is_empty()
            && watchers.all(|seen| !seen.is_compacted && seen.request.start_revision <= at)
    }
}

fn kind(message: &WatchMessage) -> &'static str {
    match message {
        WatchMessage::Created { .. } => "created",
        WatchMessage::CreateRefused { .. } => "refused",
        WatchMessage::Events(events) if events.selections().len() > 1 => {
            "events of several revisions"
        }
        WatchMessage::Events(_) => "events of one revision",
        WatchMessage::Progress { id: None, .. } => "progress of a stream",
        WatchMessage::Progress { .. } => "progress of a watcher",
        WatchMessage::Canceled { .. } => "canceled",
        WatchMessage::Compacted { .. } => "compacted",
    }
}

fn random_request(dice: &mut Dice, store: &Arc<TestStore>) -> WatchRequest {
    let key = Bytes::from(dice.choose(&KEYS));
    let range = match dice.roll(6) {
        0..=1 => KeyRange::Single(key),
        2 => KeyRange::From(key),
        3 => KeyRange::prefix(key),
        _ => KeyRange::from_wire(key, Bytes::from(dice.choose(&KEYS))),
    };
    let current = store.revision().get();
    let compacted = store.compact_revision().get();
    let start = match dice.roll(10) {
        0..=2 => 0,
        3 => compacted,
        4 => current + 1 + i64::try_from(dice.roll(4)).unwrap(),
        5 if dice.roll(4) == 0 => -1,
        _ => 1 + i64::try_from(dice.roll(current.unsigned_abs())).unwrap(),
    };
    WatchRequest {
        range,
        start_revision: revision(start),
        filters: Filters {
            no_put: dice.roll(6) == 0,
            no_delete: dice.roll(6) == 0,
        },
        prev_kv: dice.roll(2) == 0,
        progress_notify: dice.roll(2) == 0,
        id: (dice.roll(3) == 0).then(|| dice.choose(&[0, 1, 2, 3])),
    }
}

/// A read from the history that has not been delivered yet.
enum Reading {
    Missed(MissedChanges),
    Scanned(Scanned),
}

struct World {
    dice: Dice,
    rig: Rig,
    clients: Vec<Client>,
    reading: Option<Reading>,
    /// Counts of the messages that streams received, and of their sources.
    tally: Tally,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut dice = Dice(seed);
        let store = TestStore::with_read_max(dice.choose(&[0, 1, 3]));
        let mut rig = Rig::new(&store, dice.choose(&[1, 4, 100]));
        rig.engine.recent =
            RecentChanges::new(rig.revision().next(), dice.choose(&[1, 3, 10, 1024]));
        rig.engine.missed_max = dice.choose(&[1, 5, 1024]);
        Self {
            dice,
            rig,
            clients: Vec::new(),
            reading: None,
            tally: Tally::new(),
        }
    }

    fn step(&mut self) {
        match self.dice.roll(20) {
            0..=4 => self.write(),
            5 => self.compact(),
            6 => self.open_or_drop(),
            7..=8 => {
                if let Some(client) = pick(&mut self.dice, &mut self.clients) {
                    client.ask(&mut self.dice, &self.rig.store);
                }
            }
            9..=11 => {
                let count = self.dice.choose(&[1, 1, 3, 100]);
                if let Some(client) = pick(&mut self.dice, &mut self.clients) {
                    client.read(&self.rig.store, count);
                }
            }
            12..=14 => _ = self.rig.take_batch(),
            15..=16 => self.rig.engine.take_turn(),
            17 => self.read_history(),
            18 => self.rig.engine.tick(),
            _ if self.dice.roll(10) == 0 => self.rig.handle.reset(),
            _ => self.rig.engine.serve(1),
        }
        let engine = &self.rig.engine;
        for (_, stream) in engine.streams.iter() {
            let mut watchers = stream
                .watchers
                .values()
                .map(|key| engine.watchers.get(*key).expect("a watcher"));
            let are_synced = watchers.all(|watcher| is_synced(watcher, engine.revision()));
            assert_eq!(
                stream.is_synced(engine.revision()),
                are_synced && !stream.watchers.is_empty()
            );
        }
    }

    fn write(&mut self) {
        let mut writes: Vec<Write<'_>> = Vec::new();
        for key in KEYS {
            if self.dice.roll(4) == 0 {
                writes.push((key, self.dice.choose(&[None, Some("x"), Some("yy")])));
            }
        }
        let batch = self.rig.store.write(&writes);
        // Rarely, the change comes with a snapshot instead of a batch.
        if self.dice.roll(50) == 0 {
            self.rig.handle.reset();
        } else {
            self.rig.handle.publish(batch);
        }
    }

    fn compact(&mut self) {
        let current = self.rig.revision().get();
        let back = if self.dice.roll(3) == 0 {
            0
        } else {
            i64::try_from(self.dice.roll(20)).unwrap()
        };
        if self.dice.roll(10) == 0 && current > back {
            self.rig.store.compact(revision(current - back));
        } else if self.dice.roll(200) == 0 {
            self.rig.store.set_forward(3);
            self.rig.handle.reset();
        }
    }

    fn open_or_drop(&mut self) {
        if self.clients.len() < 4 {
            let stream = self
                .rig
                .handle
                .open_stream(self.dice.choose(&[1, 2, 5, 50]));
            stream.set_reader(ReaderId::of_user(["a", "b", "c"][self.clients.len() % 3]));
            let asked = VecDeque::new();
            let watchers = BTreeMap::new();
            self.clients.push(Client {
                stream,
                asked,
                watchers,
                next_id: 0,
                told: Revision::ZERO,
                heard: Tally::new(),
            });
        } else if self.dice.roll(4) == 0 {
            let nth = self.dice.roll(4);
            let client = self.clients.swap_remove(usize::try_from(nth).unwrap());
            self.count(&client.heard);
        }
    }

    /// Delivers the present read, or begins one. Many other steps may come in between.
    fn read_history(&mut self) {
        match self.reading.take() {
            Some(Reading::Missed(missed)) => {
                let kind = match missed {
                    MissedChanges::Changes { .. } => "missed",
                    MissedChanges::Compacted(_) => "missed and compacted",
                };
                *self.tally.entry(kind).or_default() += 1;
                self.rig.engine.take_missed(missed);
            }
            Some(Reading::Scanned(scanned)) => {
                *self.tally.entry("scanned").or_default() += 1;
                self.rig.engine.finish_scan(scanned);
            }
            None => {
                if let Some(from) = self.rig.engine.next_missing() {
                    self.reading = Some(Reading::Missed(
                        MissedChanges::read(&self.rig.store, from).unwrap(),
                    ));
                } else if let Some(scan) = self.rig.engine.next_scan() {
                    self.reading = Some(Reading::Scanned(scan.run(&self.rig.store).unwrap()));
                }
            }
        }
    }

    fn count(&mut self, heard: &Tally) {
        for (kind, count) in heard {
            *self.tally.entry(kind).or_default() += count;
        }
    }

    /// Lets all clients read until no message is left.
    fn finish(&mut self) {
        if self.reading.is_some() {
            self.read_history();
        }
        loop {
            self.rig.settle();
            let store = &self.rig.store;
            if self
                .clients
                .iter_mut()
                .map(|client| client.read(store, u64::MAX))
                .sum::<u64>()
                == 0
            {
                break;
            }
        }
    }

    fn check_end(mut self) -> Tally {
        self.finish();
        let store = Arc::clone(&self.rig.store);
        let count: usize = self
            .clients
            .iter()
            .map(|client| client.watchers.len())
            .sum();
        let counters = self.rig.handle.counters();
        assert_eq!(counters.behind.get(), 0);
        assert_eq!(counters.watchers.get(), count as u64);
        for client in &mut self.clients {
            for seen in client.watchers.values().filter(|seen| !seen.is_compacted) {
                assert_eq!(seen.due(&store), None, "a missing event");
            }
            assert!(
                !client
                    .asked
                    .iter()
                    .any(|asked| matches!(asked, Asked::Create(_))),
                "not answered"
            );
            client.asked.clear();
            client.told = Revision::ZERO;
            now(client.stream.request_progress()).expect("space for a request");
        }
        self.finish();
        for client in &self.clients {
            let expected = if client.is_synced(store.revision()) {
                store.revision()
            } else {
                Revision::ZERO
            };
            assert_eq!(client.told, expected, "progress");
        }
        for client in std::mem::take(&mut self.clients) {
            self.count(&client.heard);
        }
        self.rig.settle();
        let counters = self.rig.handle.counters();
        assert_eq!(
            (
                counters.watchers.get(),
                counters.streams.get(),
                counters.behind.get()
            ),
            (0, 0, 0)
        );
        for key in KEYS {
            self.rig.engine.index.visit(key.as_bytes(), |watcher| {
                panic!("{watcher:?} is still there")
            });
        }
        self.tally
    }
}

fn pick<'a, T>(dice: &mut Dice, items: &'a mut [T]) -> Option<&'a mut T> {
    let nth = dice.roll(items.len().max(1) as u64);
    items.get_mut(usize::try_from(nth).unwrap())
}

#[test]
fn k13_every_watcher_gets_all_its_events_once_and_in_order() {
    let mut total = Tally::new();
    for seed in 0..1_000 {
        let mut world = World::new(seed);
        for _ in 0..400 {
            world.step();
        }
        for (kind, count) in world.check_end() {
            *total.entry(kind).or_default() += count;
        }
    }
    assert_eq!(total.len(), 11, "{total:?}");
    assert!(total.values().all(|count| *count > 300), "{total:?}");
}

//! Test helpers: an in-memory store and a hub that tests drive by hand.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use admission::{QueueMemory, Queued};
use bytes::Bytes;
use model::{AppliedBatch, Change, Event, EventKind, KeyRange, KeyValue, LogId, Revision};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::counters::Counters;
use crate::engine::Engine;
use crate::hub_waker::HubWaker;
use crate::options::Options;
use crate::scan::MissedChanges;
use crate::{History, HistoryError, HubHandle, WatchMessage, WatchRequest, WatchStream};

/// A key and its new value, or `None` to delete it.
pub(crate) type Write<'a> = (&'a str, Option<&'a str>);

/// An in-memory store that keeps every change.
#[derive(Debug, Default)]
pub(crate) struct TestStore(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// The changes from revision 2 on, in the same form as in a live batch.
    changes: Vec<Change>,
    /// Every version of every key, with `None` for a deletion.
    versions: BTreeMap<Bytes, BTreeMap<Revision, Option<KeyValue>>>,
    compact_revision: Revision,
    /// The revision that the store was bumped to without any changes.
    set_to: Revision,
    /// The last revision before each jump, and the one that it led to.
    jumps: Vec<(Revision, Revision)>,
    /// The maximum number of revisions per read, or zero for no limit.
    read_max: usize,
    reads: usize,
}

impl Inner {
    fn revision(&self) -> Revision {
        self.changes
            .last()
            .map_or(Revision::FIRST, |change| change.revision)
            .max(self.set_to)
    }

    fn write(&mut self, key: &str, value: Option<&str>, revision: Revision) -> Option<Event> {
        let key = Bytes::copy_from_slice(key.as_bytes());
        let versions = self.versions.entry(key.clone()).or_default();
        let previous = versions.values().next_back().cloned().flatten();
        let kv = KeyValue {
            key,
            mod_revision: revision,
            ..KeyValue::default()
        };
        let Some(value) = value else {
            previous.as_ref()?;
            versions.insert(revision, None);
            return Some(Event {
                kind: EventKind::Delete,
                kv,
                previous,
            });
        };
        let create_revision = previous
            .as_ref()
            .map_or(revision, |previous| previous.create_revision);
        let version = previous.as_ref().map_or(0, |previous| previous.version) + 1;
        let kv = KeyValue {
            value: Bytes::copy_from_slice(value.as_bytes()),
            create_revision,
            version,
            ..kv
        };
        versions.insert(revision, Some(kv.clone()));
        Some(Event {
            kind: EventKind::Put,
            kv,
            previous,
        })
    }
}

impl TestStore {
    /// Creates a store that returns at most `read_max` revisions per read. Zero means no limit.
    pub(crate) fn with_read_max(read_max: usize) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Inner {
            read_max,
            ..Inner::default()
        })))
    }

    /// Applies `writes` as a single revision. The keys must be distinct. Returns an empty batch if
    /// nothing changed.
    pub(crate) fn write(&self, writes: &[Write<'_>]) -> Arc<AppliedBatch> {
        let mut inner = self.0.lock();
        let revision = inner.revision().next();
        let events: Vec<Event> = writes
            .iter()
            .filter_map(|(key, value)| inner.write(key, *value, revision))
            .collect();
        let changes = if events.is_empty() {
            Vec::new()
        } else {
            vec![Change {
                revision,
                events: events.into(),
            }]
        };
        inner.changes.extend(changes.iter().cloned());
        let revision = inner.revision();
        let compact_revision = inner.compact_revision;
        Arc::new(AppliedBatch {
            applied: LogId::default(),
            revision,
            compact_revision,
            changes,
            claims: Vec::new(),
            leases: Vec::new(),
            auth: Vec::new(),
        })
    }

    pub(crate) fn compact(&self, revision: Revision) {
        let mut inner = self.0.lock();
        assert!(revision <= inner.revision());
        inner.compact_revision = inner.compact_revision.max(revision);
    }

    /// Bumps the revision and compacts up to it, like a restore that bumps the revision.
    pub(crate) fn set_forward(&self, by: i64) {
        let mut inner = self.0.lock();
        inner.set_to = Revision::new(inner.revision().get() + by);
        inner.compact_revision = inner.set_to;
    }

    /// Raises the revision to `floor` without compacting.
    pub(crate) fn jump(&self, floor: Revision) {
        let mut inner = self.0.lock();
        let last = inner.revision();
        inner.jumps.push((last, floor));
        inner.set_to = floor;
    }

    /// Returns how many times changes have been read.
    pub(crate) fn reads(&self) -> usize {
        self.0.lock().reads
    }

    /// Finds the first revision at or after `from` in which any events pass the filter, and returns
    /// the revision along with those events.
    pub(crate) fn first(
        &self,
        from: Revision,
        passes: impl Fn(&Event) -> bool,
    ) -> Option<(Revision, Vec<Event>)> {
        let inner = self.0.lock();
        inner
            .changes
            .iter()
            .filter(|change| change.revision >= from)
            .find_map(|change| {
                let events: Vec<Event> = change
                    .events
                    .iter()
                    .filter(|event| passes(event))
                    .cloned()
                    .collect();
                (!events.is_empty()).then_some((change.revision, events))
            })
    }
}

impl History for Arc<TestStore> {
    fn revision(&self) -> Revision {
        self.0.lock().revision()
    }

    fn compact_revision(&self) -> Revision {
        self.0.lock().compact_revision
    }

    fn floor_after(&self, revision: Revision) -> Option<Revision> {
        let inner = self.0.lock();
        let mut jumps = inner.jumps.iter().copied();
        let (_, floor) = jumps.find(|(last, floor)| *last < revision && revision < *floor)?;
        Some(floor)
    }

    fn changes(&self, from: Revision, bytes_max: usize) -> Result<Vec<Change>, HistoryError> {
        let mut inner = self.0.lock();
        inner.reads += 1;
        if from < inner.compact_revision {
            return Err(HistoryError::Compacted(inner.compact_revision));
        }
        let read_max = if inner.read_max == 0 {
            usize::MAX
        } else {
            inner.read_max
        };
        let mut bytes = 0;
        let read = inner
            .changes
            .iter()
            .filter(|change| change.revision >= from)
            .take(read_max);
        let bare = |event: &Event| Event {
            previous: None,
            ..event.clone()
        };
        let read = read.map(|change| Change {
            revision: change.revision,
            events: change.events.iter().map(bare).collect(),
        });
        let read = read.take_while(|change| {
            let is_first = bytes == 0;
            bytes += change.memory_bytes();
            is_first || bytes <= bytes_max
        });
        Ok(read.collect())
    }

    fn value_at(&self, key: &[u8], revision: Revision) -> Result<Option<KeyValue>, HistoryError> {
        let inner = self.0.lock();
        if revision < inner.compact_revision {
            return Err(HistoryError::Compacted(inner.compact_revision));
        }
        let versions = inner.versions.get(key);
        let version = versions.and_then(|versions| versions.range(..=revision).next_back());
        Ok(version.and_then(|(_, version)| version.clone()))
    }
}

/// An engine and everything it needs except the hub task. Tests run each of the task's steps by
/// hand.
pub(crate) struct Harness {
    pub(crate) store: Arc<TestStore>,
    pub(crate) engine: Engine,
    pub(crate) handle: HubHandle,
    batches: mpsc::Receiver<Queued<Arc<AppliedBatch>>>,
    waker: Arc<HubWaker>,
}

impl Harness {
    /// Creates a harness whose hub can queue `batches_max` batches.
    pub(crate) fn new(store: &Arc<TestStore>, batches_max: usize) -> Self {
        let (sender, batches) = mpsc::channel(batches_max);
        let counters = Arc::<Counters>::default();
        let waker = Arc::<HubWaker>::default();
        let engine = Engine::new(
            Arc::new(Arc::clone(store)),
            Arc::clone(&counters),
            Arc::clone(&waker),
            Options::SMALL,
        );
        let handle = HubHandle {
            memory: QueueMemory::default(),
            batches: sender,
            waker: Arc::clone(&waker),
            counters,
        };
        Self {
            store: Arc::clone(store),
            engine,
            handle,
            batches,
            waker,
        }
    }

    /// Writes a single revision and publishes it.
    pub(crate) fn write(&self, writes: &[Write<'_>]) {
        self.handle.publish(self.store.write(writes));
    }

    pub(crate) fn revision(&self) -> Revision {
        self.store.revision()
    }

    /// Delivers one batch, unless an earlier one was missed. Returns whether a batch was delivered.
    pub(crate) fn take_batch(&mut self) -> bool {
        if self.engine.missing_from().is_some() {
            return false;
        }
        let Ok(batch) = self.batches.try_recv() else {
            return false;
        };
        while !self.engine.take_batch(&batch.item) {}
        true
    }

    /// Performs one read of missed changes, and returns whether there were any.
    pub(crate) fn take_missed(&mut self) -> bool {
        if self.batches.is_empty() && self.waker.take_missed() {
            self.engine.check_for_missed();
        }
        let Some(from) = self.engine.next_missing() else {
            return false;
        };
        let missed = MissedChanges::read(&self.store, from).expect("a sound history");
        self.engine.take_missed(missed);
        true
    }

    /// Runs a scan if one is needed, and returns whether it did.
    pub(crate) fn scan(&mut self) -> bool {
        let Some(scan) = self.engine.next_scan() else {
            return false;
        };
        self.engine
            .finish_scan(scan.run(&self.store).expect("a sound history"));
        true
    }

    /// Runs all pending work.
    pub(crate) fn settle(&mut self) {
        loop {
            self.engine.run_round();
            if !(self.take_batch() || self.take_missed() || self.scan() || self.engine.is_busy()) {
                break;
            }
        }
        self.engine.run_round();
    }

    /// Opens a stream with one watcher, and returns it along with its initial messages.
    pub(crate) fn watch(&mut self, request: WatchRequest) -> (WatchStream, Vec<WatchMessage>) {
        let stream = self.handle.open_stream(100);
        let messages = self.create(&stream, request);
        (stream, messages)
    }

    /// Creates a watcher, runs all pending work, and returns the stream's new messages.
    pub(crate) fn create(
        &mut self,
        stream: &WatchStream,
        request: WatchRequest,
    ) -> Vec<WatchMessage> {
        now(stream.create(request)).expect("space for a request");
        self.received(stream)
    }

    /// Runs all pending work and returns the stream's new messages.
    pub(crate) fn received(&mut self, stream: &WatchStream) -> Vec<WatchMessage> {
        self.settle();
        std::iter::from_fn(|| stream.try_recv()).collect()
    }
}

/// Returns the future's output if it's ready immediately.
pub(crate) fn now<T>(future: impl Future<Output = T>) -> Option<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

pub(crate) fn revision(raw: i64) -> Revision {
    Revision::new(raw)
}

pub(crate) fn prefix(prefix: &str) -> KeyRange {
    KeyRange::prefix(Bytes::copy_from_slice(prefix.as_bytes()))
}

pub(crate) fn single(key: &str) -> KeyRange {
    KeyRange::Single(Bytes::copy_from_slice(key.as_bytes()))
}

/// Returns the revision and key of each event. The keys of deletions are prefixed with `-`.
pub(crate) fn events(messages: &[WatchMessage]) -> Vec<(i64, String)> {
    let mut events = Vec::new();
    for message in messages {
        let WatchMessage::Events(message) = message else {
            continue;
        };
        for event in message.iter() {
            let sign = if event.kind == EventKind::Delete {
                "-"
            } else {
                ""
            };
            events.push((
                event.kv.mod_revision.get(),
                format!("{sign}{}", String::from_utf8_lossy(&event.kv.key)),
            ));
        }
    }
    events
}

//! The superseded versions of a range that lived at a revision.
//!
//! The history is sorted by key, so a scan has to pass all past keys of its range. But the events
//! after the revision name exactly the versions that it needs. So a scan reads some of these events
//! whenever it has passed many records. When it has read them all, it seeks from match to match.
//! Its cost is thus proportional to the smaller number: of past keys, or of later events.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use model::{Event, EventKind, KeyRange, Revision};

use crate::format::{self, HistoryKey, Position};
use crate::storage::{Entries, View};
use crate::stored::{self, Candidate};
use crate::{DataSize, Fault};

/// Number of versions that are skipped one by one before seeking; a seek costs about as much.
const STEPS_MAX: usize = 32;

/// [Weight](DataSize::weight) of the events that a scan reads before each seek.
const EVENT_WEIGHT_PER_SEEK: i64 = 128;

/// Memory in bytes for the keys of events. Beyond it, a scan continues without events.
const CHANGED_BYTES_MAX: usize = 4 << 20;

/// Memory in bytes that such a key takes besides its length.
const KEY_OVERHEAD_BYTES: usize = 64;

const LAST_REVISION: Revision = Revision::new(i64::MAX);

/// Superseded versions that lived at a revision, by ascending key.
pub(crate) struct HistoryScan<'a> {
    view: &'a dyn View,
    range: KeyRange,
    end: Bound<Bytes>,
    at: Revision,
    entries: Entries<'a>,
    /// The last key whose version at that revision was found.
    done: Option<Bytes>,
    steps: usize,
    matches: Matches<'a>,
}

/// What the events have told about the versions that a scan needs.
enum Matches<'a> {
    Unread,
    Reading(LaterEvents<'a>),
    /// Their keys in the history, in ascending order.
    Known(Vec<Bytes>),
    TooMany,
}

/// The events after the revision of a scan.
struct LaterEvents<'a> {
    events: Box<dyn Iterator<Item = Result<Event, Fault>> + 'a>,
    /// The revision of each key's first event; `None` if that event created the key.
    changed: BTreeMap<Bytes, Option<Revision>>,
    changed_bytes: usize,
    /// Weight that may be read now. It is negative after a large event.
    credit: i64,
}

impl<'a> HistoryScan<'a> {
    pub(crate) fn new(view: &'a dyn View, range: &KeyRange, at: Revision) -> Self {
        let (start, end) = format::history_bounds(range);
        let entries = view.range(Bound::Included(&start), end.as_ref().map(AsRef::as_ref));
        Self {
            view,
            range: range.clone(),
            end,
            at,
            entries,
            done: None,
            steps: 0,
            matches: Matches::Unread,
        }
    }

    fn try_next(&mut self) -> Result<Option<Candidate>, Fault> {
        while let Some(entry) = self.entries.next() {
            let (stored, record) = entry?;
            let key = HistoryKey::decode(&stored)?;
            if self.done.as_ref() == Some(&key.prefix) {
                self.pass(&key, LAST_REVISION)?;
            } else if key.successor <= self.at {
                self.pass(&key, self.at)?;
            } else if format::mod_revision_of(&record)? > self.at {
                self.pass(&key, LAST_REVISION)?;
            } else {
                self.steps = 0;
                let candidate = Candidate::stored(key.key(), record);
                self.done = Some(key.prefix);
                return Ok(Some(candidate));
            }
        }
        Ok(None)
    }

    /// Skips an entry: by one step, or by a seek to the first version that can match. No version of
    /// its key matches up to the successor `last`.
    fn pass(&mut self, key: &HistoryKey, last: Revision) -> Result<(), Fault> {
        self.steps += 1;
        if self.steps <= STEPS_MAX {
            return Ok(());
        }
        self.steps = 0;
        self.read_events()?;
        let passed = key.with_successor(last);
        let end = self.end.as_ref().map(AsRef::as_ref);
        self.entries = match &self.matches {
            Matches::Known(keys) => match keys.get(keys.partition_point(|key| *key <= passed)) {
                Some(next) => self.view.range(Bound::Included(next), end),
                None => Box::new(std::iter::empty()),
            },
            Matches::Unread | Matches::Reading(_) | Matches::TooMany => {
                self.view.range(Bound::Excluded(&passed), end)
            }
        };
        Ok(())
    }

    fn read_events(&mut self) -> Result<(), Fault> {
        self.matches = match std::mem::replace(&mut self.matches, Matches::Unread) {
            Matches::Unread => LaterEvents::new(self.view, self.at).read(&self.range)?,
            Matches::Reading(events) => events.read(&self.range)?,
            ended @ (Matches::Known(_) | Matches::TooMany) => ended,
        };
        Ok(())
    }
}

impl Iterator for HistoryScan<'_> {
    type Item = Result<Candidate, Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        self.try_next().transpose()
    }
}

impl<'a> LaterEvents<'a> {
    fn new(view: &'a dyn View, at: Revision) -> Self {
        let first = Position {
            revision: at.next(),
            sub: 0,
        };
        let events = stored::events(view, first, LAST_REVISION);
        Self {
            events: Box::new(events.map(|event| Ok(event?.1))),
            changed: BTreeMap::new(),
            changed_bytes: 0,
            credit: 0,
        }
    }

    /// Reads the events for one seek.
    fn read(mut self, range: &KeyRange) -> Result<Matches<'a>, Fault> {
        self.credit += EVENT_WEIGHT_PER_SEEK;
        while self.credit > 0 {
            let Some(event) = self.events.next().transpose()? else {
                let changed = self.changed.into_iter();
                let keys =
                    changed.filter_map(|(key, first)| Some(format::history_key(&key, first?)));
                return Ok(Matches::Known(keys.collect()));
            };
            self.credit -= DataSize::from_kv(&event.kv).weight();
            if range.contains(&event.kv.key) {
                self.record(&event);
            }
            if self.changed_bytes > CHANGED_BYTES_MAX {
                return Ok(Matches::TooMany);
            }
        }
        Ok(Matches::Reading(self))
    }

    fn record(&mut self, event: &Event) {
        let key = &event.kv.key;
        let bytes = key.len() + KEY_OVERHEAD_BYTES;
        match self.changed.get(key) {
            None => {
                let first = (!event.is_create()).then_some(event.kv.mod_revision);
                self.changed.insert(Bytes::copy_from_slice(key), first);
                self.changed_bytes += bytes;
            }
            // The next event of this key creates it again.
            Some(None) if event.kind == EventKind::Delete => {
                self.changed.remove(key);
                self.changed_bytes -= bytes;
            }
            Some(_) => {}
        }
    }
}

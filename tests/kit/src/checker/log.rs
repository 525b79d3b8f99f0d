//! Reconstructs the store's log from the watchers that cover the whole store.
//!
//! For each revision, the log holds the events and the time at which a watcher first saw them.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::Violation;
use super::history::{Event, Instant, Revision, WatchRecord};

/// The store's revisions, as seen by the watchers.
#[derive(Clone, Debug, Default)]
pub struct Log {
    revisions: BTreeMap<Revision, Seen>,
}

#[derive(Clone, Debug)]
struct Seen {
    events: Vec<Event>,
    first: Instant,
}

impl Log {
    /// Builds the log by merging the records of the watchers that cover the whole store. Also
    /// returns a violation for each place where revisions are missing, or where two watchers saw
    /// different events at the same revision.
    pub fn from_watches(watches: &[WatchRecord]) -> (Self, Vec<Violation>) {
        let mut log = Self::default();
        let mut violations = Vec::new();
        for watch in watches.iter().filter(|watch| watch.prefix.is_empty()) {
            for delivery in &watch.deliveries {
                for events in delivery.events.chunk_by(|a, b| a.revision == b.revision) {
                    log.join(&watch.name, delivery.at, events, &mut violations);
                }
            }
        }
        let mut expected = 2;
        for revision in log.revisions.keys() {
            if *revision != expected && !is_floor(revision - 1) {
                violations.push(violation(format!(
                    "revisions {expected} to {} were seen by nobody",
                    revision - 1
                )));
            }
            expected = revision + 1;
        }
        (log, violations)
    }

    fn join(
        &mut self,
        watcher: &str,
        at: Instant,
        events: &[Event],
        violations: &mut Vec<Violation>,
    ) {
        let Some(first) = events.first() else { return };
        match self.revisions.entry(first.revision) {
            Entry::Vacant(vacant) => drop(vacant.insert(Seen {
                events: events.to_vec(),
                first: at,
            })),
            Entry::Occupied(mut occupied) => {
                let seen = occupied.get_mut();
                seen.first = seen.first.min(at);
                if !same(&seen.events, events) {
                    let revision = first.revision;
                    let others = &seen.events;
                    violations.push(violation(format!(
                        "{watcher} saw {events:?} at {revision}, others {others:?}"
                    )));
                }
            }
        }
    }

    /// Returns the events at `revision`, or an empty slice if no watcher saw it.
    pub fn events(&self, revision: Revision) -> &[Event] {
        self.revisions
            .get(&revision)
            .map_or(&[], |seen| &seen.events)
    }

    /// Returns when a watcher first saw `revision`.
    pub fn first_seen(&self, revision: Revision) -> Option<Instant> {
        self.revisions.get(&revision).map(|seen| seen.first)
    }

    /// Iterates over the revisions and their events, in order.
    pub fn iter(&self) -> impl Iterator<Item = (Revision, &[Event])> {
        self.revisions
            .iter()
            .map(|(revision, seen)| (*revision, seen.events.as_slice()))
    }

    /// Iterates over the revisions strictly between `after` and `before`.
    pub fn between(&self, after: Revision, before: Revision) -> impl Iterator<Item = Revision> {
        let later = self
            .revisions
            .range(after + 1..)
            .map(|(revision, _)| *revision);
        later.take_while(move |revision| *revision < before)
    }

    /// Returns the last revision, or 1 if the store is empty.
    pub fn head(&self) -> Revision {
        self.revisions
            .last_key_value()
            .map_or(1, |(revision, _)| *revision)
    }
}

/// Returns whether the cluster can have jumped to `revision`, as it does before its first REST
/// claim. Such a floor is 200 times the number of milliseconds since the start of 2025.
pub(crate) const fn is_floor(revision: Revision) -> bool {
    revision > 1_000_000_000_000 && revision % 200 == 0
}

/// Returns whether two watchers saw the same changes. Previous values are ignored, because a
/// watcher may not receive them after a compaction.
pub(crate) fn same(a: &[Event], b: &[Event]) -> bool {
    a.len() == b.len()
        && a.iter()
            .zip(b)
            .all(|(a, b)| a.key == b.key && a.revision == b.revision && a.put == b.put)
}

fn violation(what: String) -> Violation {
    Violation { check: "log", what }
}

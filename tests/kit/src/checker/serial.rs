//! Checks strict serializability using revisions.
//!
//! We replay the log once, comparing each response with the model, and enforce three rules:
//!
//! 1. A response at revision `r` belongs either to the write that created `r` or to a request that
//!    changed nothing. The write must match the model's result on the state before `r`, and any
//!    other request must match the state at `r`.
//! 2. Every revision in the log is explained by one acknowledged write, one write with an unknown
//!    outcome, or the expiry or revocation of one lease, which deletes all its keys. A write with
//!    an unknown outcome can explain at most one revision, and that revision can't predate the
//!    request.
//! 3. Revisions respect real time. Take the highest revision that any client or watcher knew of
//!    before a request began. A write must get a strictly higher revision than that, and a
//!    linearizable read must not get a lower one. A write therefore enters the log before its
//!    client sees the response, but never before the write was sent.
//!
//! A serializable read may be stale, but it must still match the state at its revision.

use std::collections::{BTreeMap, BTreeSet};

use super::Violation;
use super::history::{
    Consistency, Event, History, Instant, Op, Outcome, Record, Request, Revision,
};
use super::log::{Log, is_floor, same};
use super::model::State;

#[derive(Debug, Default)]
pub(crate) struct Replay {
    /// The revision at which each lease expired or was revoked. Only leases that had keys are
    /// included.
    pub(crate) lease_ends: BTreeMap<i64, Revision>,
    /// The state after the last revision.
    pub(crate) last: State,
}

pub(crate) fn check(history: &History, log: &Log, violations: &mut Vec<Violation>) -> Replay {
    let observed = ObservedRevisions::new(history);
    let mut by_revision: BTreeMap<Revision, Vec<&Record>> = BTreeMap::new();
    for record in &history.records {
        if let Outcome::Completed(response) = &record.outcome {
            by_revision
                .entry(response.revision)
                .or_default()
                .push(record);
        }
    }
    let mut unknown = Unknown::new(history, &observed);
    let mut replay = Replay::default();
    let answered = by_revision.keys().copied();
    let mut revisions: BTreeSet<_> = answered
        .filter(|revision| (1..=log.head()).contains(revision) || is_floor(*revision))
        .collect();
    revisions.extend(log.iter().map(|(revision, _)| revision));
    for revision in revisions {
        let events = log.events(revision);
        let mut records = by_revision.remove(&revision).unwrap_or_default();
        check_events(&replay.last, events, violations);
        if !events.is_empty() {
            match records
                .iter()
                .position(|record| made(&replay.last, record, events))
            {
                Some(owner) => {
                    let record = records.swap_remove(owner);
                    check_time(
                        record,
                        revision,
                        observed.before(record.called) + 1,
                        violations,
                    );
                }
                None => explain(
                    revision,
                    events,
                    history,
                    &mut unknown,
                    &mut replay,
                    violations,
                ),
            }
        }
        replay.last.take(events);
        for record in records {
            check_unchanging(&replay.last, record, violations);
            if record.request.consistency == Consistency::Linearizable {
                check_time(record, revision, observed.before(record.called), violations);
            }
        }
    }
    for (revision, records) in by_revision {
        violations.push(violation(format!(
            "{:?} completed at {revision}, which nobody saw",
            records[0].request
        )));
    }
    replay
}

/// Returns whether `record` is the write that produced the revision with these events.
fn made(before: &State, record: &Record, events: &[Event]) -> bool {
    let Outcome::Completed(response) = &record.outcome else {
        return false;
    };
    let (expected, expected_events) = before.respond(&record.request, response.revision);
    expected == *response && same(&expected_events, events)
}

/// Checks a response that didn't create a revision. The response must match what the model returns
/// for the state at that revision, and the request must not change that state.
fn check_unchanging(state: &State, record: &Record, violations: &mut Vec<Violation>) {
    let Outcome::Completed(response) = &record.outcome else {
        return;
    };
    let (expected, changes) = state.respond(&record.request, response.revision);
    if !changes.is_empty() {
        violations.push(violation(format!(
            "{:?} was acknowledged with {response:?}, but that is not what the log has at that \
             revision",
            record.request
        )));
    } else if expected != *response {
        violations.push(violation(format!(
            "{:?} returned {response:?}, but the log says {expected:?}",
            record.request
        )));
    }
}

fn check_time(
    record: &Record,
    revision: Revision,
    lowest: Revision,
    violations: &mut Vec<Violation>,
) {
    if revision < lowest {
        violations.push(violation(format!(
            "{:?}, called at {} us, got revision {revision}, though others had seen {} \
             before",
            record.request, record.called, lowest
        )));
    }
}

/// Checks that each event's metadata follows from the earlier events.
fn check_events(before: &State, events: &[Event], violations: &mut Vec<Violation>) {
    for event in events {
        let Some(put) = &event.put else {
            if before.get(&event.key).is_none() {
                violations.push(violation(format!(
                    "{event:?} deletes a key that does not exist"
                )));
            }
            continue;
        };
        let request = Request::one(Op::Put {
            key: put.key.clone(),
            value: put.value.clone(),
            lease: put.lease,
        });
        let (_, expected) = before.respond(&request, event.revision);
        if !same(&expected, std::slice::from_ref(event)) {
            violations.push(violation(format!("{event:?} should be {expected:?}")));
        }
    }
}

/// Looks for the cause of a revision that has no acknowledged write.
fn explain(
    revision: Revision,
    events: &[Event],
    history: &History,
    unknown: &mut Unknown<'_>,
    replay: &mut Replay,
    violations: &mut Vec<Violation>,
) {
    if events.iter().all(|event| {
        history
            .unrecorded
            .iter()
            .any(|prefix| event.key.starts_with(prefix.as_str()))
    }) {
        return;
    }
    if unknown.use_one(&replay.last, revision, events) {
        return;
    }
    if let Some(lease) = ended_lease(&replay.last, events) {
        replay.lease_ends.entry(lease).or_insert(revision);
        return;
    }
    violations.push(violation(format!(
        "nothing that was asked for explains revision {revision}: {events:?}"
    )));
}

/// Returns the ID of a lease if `events` deletes all of that lease's keys and does nothing else.
fn ended_lease(before: &State, events: &[Event]) -> Option<i64> {
    let lease = before.get(&events.first()?.key)?.lease;
    let mut of_lease: Vec<&str> = before.lease_keys(lease).map(|kv| kv.key.as_str()).collect();
    let mut deleted: Vec<&str> = events
        .iter()
        .filter(|event| event.put.is_none())
        .map(|event| event.key.as_str())
        .collect();
    of_lease.sort_unstable();
    deleted.sort_unstable();
    (lease != 0 && deleted.len() == events.len() && of_lease == deleted).then_some(lease)
}

/// The highest revision known to the clients and watchers at each point in time.
struct ObservedRevisions {
    /// Pairs of time and revision, both in increasing order.
    steps: Vec<(Instant, Revision)>,
}

impl ObservedRevisions {
    fn new(history: &History) -> Self {
        let mut seen: Vec<(Instant, Revision)> = Vec::new();
        for record in &history.records {
            if let Outcome::Completed(response) = &record.outcome {
                seen.push((record.returned, response.revision));
            }
        }
        for delivery in history.watches.iter().flat_map(|watch| &watch.deliveries) {
            seen.extend(delivery.progress.map(|revision| (delivery.at, revision)));
            seen.extend(
                delivery
                    .events
                    .last()
                    .map(|event| (delivery.at, event.revision)),
            );
        }
        seen.sort_unstable();
        let mut steps: Vec<(Instant, Revision)> = Vec::new();
        for (at, revision) in seen {
            if steps.last().is_none_or(|(_, highest)| revision > *highest) {
                steps.push((at, revision));
            }
        }
        Self { steps }
    }

    /// Returns the highest revision that was known before `at`.
    fn before(&self, at: Instant) -> Revision {
        let known = self.steps.partition_point(|(observed, _)| *observed < at);
        known.checked_sub(1).map_or(0, |last| self.steps[last].1)
    }
}

/// The writes with an unknown outcome, indexed by the keys they may have changed.
struct Unknown<'a> {
    by_key: BTreeMap<&'a str, Vec<usize>>,
    /// Each request, the highest revision known before it was sent, and whether we've already used
    /// it to explain a revision.
    requests: Vec<(&'a Request, Revision, bool)>,
}

impl<'a> Unknown<'a> {
    fn new(history: &'a History, observed: &ObservedRevisions) -> Self {
        let mut all = Self {
            by_key: BTreeMap::new(),
            requests: Vec::new(),
        };
        for record in history
            .records
            .iter()
            .filter(|record| record.outcome == Outcome::Unknown)
        {
            for op in record.request.then.iter().chain(&record.request.otherwise) {
                if let Op::Put { key, .. } | Op::Delete(key) = op {
                    all.by_key.entry(key).or_default().push(all.requests.len());
                }
            }
            all.requests
                .push((&record.request, observed.before(record.called), false));
        }
        all
    }

    /// Looks for a request with an unknown outcome that explains the revision, and marks it as
    /// used.
    ///
    /// If several requests fit, it doesn't matter which one we pick, because any of them may take
    /// effect at any later time and every put has a unique value.
    fn use_one(&mut self, before: &State, revision: Revision, events: &[Event]) -> bool {
        let Some(first) = events.first() else {
            return false;
        };
        for index in self.by_key.get(first.key.as_str()).into_iter().flatten() {
            let (request, lower_bound, used) = &mut self.requests[*index];
            if !*used
                && *lower_bound < revision
                && same(&before.respond(request, revision).1, events)
            {
                *used = true;
                return true;
            }
        }
        false
    }
}

fn violation(what: String) -> Violation {
    Violation {
        check: "strict serializability",
        what,
    }
}

//! Tests that the checker accepts a correct history, and rejects it once any single defect is
//! introduced.

use crate::checker::history::{
    Consistency, Delivery, Done, Event, History, Hold, Instant, LeaseCall, LeaseOutcome,
    LeaseRecord, Op, Outcome, Record, Request, Response, Revision, Test, WatchRecord,
};
use crate::checker::model::State;
use crate::checker::{check, linear};

/// How long each request takes, and also the gap before the next one.
const TOOK: Instant = 10;
const SECOND: u64 = 1_000_000;

/// A single-threaded store that produces a correct history.
struct Store {
    state: State,
    revision: Revision,
    now: Instant,
    history: History,
}

impl Store {
    fn new() -> Self {
        let all = WatchRecord {
            name: "all".into(),
            prefix: String::new(),
            start: 1,
            deliveries: Vec::new(),
        };
        let some = WatchRecord {
            name: "some".into(),
            prefix: "a".into(),
            start: 3,
            deliveries: Vec::new(),
        };
        let history = History {
            watches: vec![all, some],
            lease_slack: Some(5 * SECOND),
            ..History::default()
        };
        Self {
            state: State::default(),
            revision: 1,
            now: 1000,
            history,
        }
    }

    /// Executes a request and records it.
    fn request(&mut self, request: Request) {
        let (response, events) = self.apply(&request);
        self.deliver(events);
        self.record(request, Outcome::Completed(response));
    }

    fn record(&mut self, request: Request, outcome: Outcome) {
        self.history.records.push(Record {
            called: self.now,
            returned: self.now + TOOK,
            request,
            outcome,
        });
        self.now += 2 * TOOK;
    }

    fn apply(&mut self, request: &Request) -> (Response, Vec<Event>) {
        let (mut response, events) = self.state.respond(request, self.revision + 1);
        if events.is_empty() {
            response.revision = self.revision;
        } else {
            self.revision += 1;
        }
        self.state.take(&events);
        (response, events)
    }

    fn deliver(&mut self, events: Vec<Event>) {
        if events.is_empty() {
            return;
        }
        let at = self.now + TOOK + 2;
        for watch in &mut self.history.watches {
            let mut events = events.clone();
            events.retain(|event| {
                event.key.starts_with(&watch.prefix) && event.revision >= watch.start
            });
            if !events.is_empty() {
                watch.deliveries.push(Delivery {
                    at,
                    progress: None,
                    events,
                });
            }
        }
    }

    /// Executes a request, but records it as though the response was lost.
    fn lost_response(&mut self, request: Request) {
        let (_, events) = self.apply(&request);
        self.deliver(events);
        self.record(request, Outcome::Unknown);
    }

    fn lease(&mut self, lease: i64, call: LeaseCall, outcome: LeaseOutcome) {
        let called = self.now;
        let returned = self.now + TOOK;
        self.history.leases.push(LeaseRecord {
            called,
            returned,
            lease,
            call,
            outcome,
        });
        self.now += 2 * TOOK;
    }

    /// Deletes all the lease's keys in a single revision.
    fn expire(&mut self, lease: i64) {
        self.revision += 1;
        let revision = self.revision;
        let keys: Vec<_> = self.state.lease_keys(lease).cloned().collect();
        let events: Vec<Event> = keys
            .into_iter()
            .map(|kv| Event {
                key: kv.key.clone(),
                revision,
                put: None,
                before: Some(kv),
            })
            .collect();
        self.state.take(&events);
        self.deliver(events);
        self.now += 2 * TOOK;
    }

    fn progress(&mut self) {
        let delivery = Delivery {
            at: self.now,
            progress: Some(self.revision),
            events: Vec::new(),
        };
        self.history
            .watches
            .iter_mut()
            .for_each(|watch| watch.deliveries.push(delivery.clone()));
        self.now += TOOK;
    }

    fn hold(&mut self, key: &str, last: Instant) {
        let token = self.state.get(key).expect("a claim").create_revision;
        let from = self.now;
        let revision = self.revision;
        let prefix = "lock/".to_owned();
        let key = key.to_owned();
        self.history.holds.push(Hold {
            prefix,
            key,
            token,
            from,
            revision,
            until: from + last,
        });
        self.now += last + TOOK;
    }
}

fn put(key: &str, value: &str) -> Request {
    leased(key, value, 0)
}

fn leased(key: &str, value: &str, lease: i64) -> Request {
    Request::one(Op::Put {
        key: key.into(),
        value: value.into(),
        lease,
    })
}

fn get(key: &str) -> Request {
    Request::one(Op::Get(key.into()))
}

fn delete(key: &str) -> Request {
    Request::one(Op::Delete(key.into()))
}

fn swap(key: &str, old: &str, new: &str) -> Request {
    let then = vec![Op::Put {
        key: key.into(),
        value: new.into(),
        lease: 0,
    }];
    let tests = vec![Test::Value(key.into(), old.into())];
    Request {
        tests,
        then,
        otherwise: vec![Op::Get(key.into())],
        consistency: Consistency::Linearizable,
    }
}

fn both(value: &str) -> Request {
    let put = |key: &str| Op::Put {
        key: key.into(),
        value: value.into(),
        lease: 0,
    };
    Request {
        then: vec![put("a"), put("ab"), Op::Delete("b".into())],
        ..get("a")
    }
}

/// Builds a correct history that contains every kind of request.
fn good() -> Store {
    let mut store = Store::new();
    store.request(put("a", "1"));
    store.request(put("b", "2"));
    store.request(get("a"));
    store.request(swap("a", "1", "3"));
    store.request(swap("a", "1", "4"));
    store.request(delete("b"));
    store.request(delete("b"));
    store.request(put("b", "5"));
    store.request(both("6"));
    store.request(Request {
        consistency: Consistency::Serializable,
        ..get("ab")
    });
    store.request(Request::one(Op::List("a".into())));
    store.lost_response(put("a", "7"));
    store.record(put("a", "8"), Outcome::Unknown);
    store.record(put("a", "9"), Outcome::Refused);
    store.lost_response(delete("ab"));
    store.record(delete("ab"), Outcome::Unknown);
    store.request(get("a"));
    store.progress();
    store.lease(7, LeaseCall::Grant, LeaseOutcome::Alive(2 * SECOND));
    store.request(leased("leased/1", "10", 7));
    store.request(leased("leased/2", "11", 7));
    store.now += SECOND;
    store.lease(7, LeaseCall::KeepAlive, LeaseOutcome::Alive(2 * SECOND));
    store.lease(7, LeaseCall::KeepAlive, LeaseOutcome::Unknown);
    store.now += 2 * SECOND;
    store.expire(7);
    store.lease(7, LeaseCall::KeepAlive, LeaseOutcome::Gone);
    store.request(Request::one(Op::List("leased/".into())));
    store.history.unrecorded.push("lock/".into());
    for (claim, token) in [("lock/x", 21), ("lock/y", 22)] {
        let (_, events) = store.apply(&put(claim, &format!("claim {token}")));
        store.deliver(events);
        store.now += TOOK;
    }
    store.hold("lock/x", 100);
    let (_, events) = store.apply(&delete("lock/x"));
    store.deliver(events);
    store.hold("lock/y", 100);
    store.history.guarded.push("guarded".into());
    store.request(put("guarded", "21: a"));
    let held = Test::Created(
        "lock/y".into(),
        store.state.get("lock/y").map_or(0, |kv| kv.create_revision),
    );
    store.request(Request {
        tests: vec![held],
        ..put("guarded", "22: b")
    });
    store
}

/// Corrupts the correct history with `breaking`, and asserts that some check reports a message
/// containing `expected`.
fn broken(expected: &str, breaking: impl FnOnce(&mut History)) {
    let mut history = good().history;
    breaking(&mut history);
    let found = check(&history);
    assert!(
        found.iter().any(|v| v.to_string().contains(expected)),
        "{expected:?} is not in {found:#?}"
    );
}

fn respond(record: &mut Record) -> &mut Response {
    let Outcome::Completed(response) = &mut record.outcome else {
        panic!("the record has no response")
    };
    response
}

#[test]
fn checker_accepts_correct_history() {
    assert_eq!(check(&good().history), []);
}

#[test]
fn checker_detects_lost_write() {
    broken("revisions 3 to 3 were seen by nobody", |history| {
        drop(history.watches[0].deliveries.remove(1))
    });
    broken("which nobody saw", |history| {
        drop(history.watches[0].deliveries.pop())
    });
    broken("is not what the log has", |history| {
        let Some(put) = &mut history.watches[0].deliveries[1].events[0].put else {
            panic!("a put")
        };
        put.value = "another".into();
    });
}

#[test]
fn checker_detects_divergent_members() {
    broken("log: other saw", |history| {
        let mut other = history.watches[0].clone();
        other.name = "other".into();
        other.deliveries[0].events[0].put = None;
        history.watches.push(other);
    });
}

#[test]
fn checker_detects_stale_read() {
    broken("though others had seen", |history| {
        let response = respond(&mut history.records[2]);
        (response.revision, response.results) = (1, vec![Done::Got(None)]);
    });
}

#[test]
fn checker_allows_stale_but_not_wrong_serializable_read() {
    let mut history = good().history;
    let old = respond(&mut history.records[9]);
    (old.revision, old.results) = (3, vec![Done::Got(None)]);
    assert_eq!(check(&history), []);
    broken("but the log says", |history| {
        respond(&mut history.records[9]).results = vec![Done::Got(None)]
    });
}

#[test]
fn checker_detects_read_of_future_revision() {
    broken("though others had seen", |history| {
        let mut early = history.records[9].clone();
        (early.called, early.returned) = (900, 910);
        history.records.push(early);
    });
}

#[test]
fn checker_detects_wrong_response() {
    broken("but the log says", |history| {
        respond(&mut history.records[4]).passed = true
    });
    broken("but the log says", |history| {
        respond(&mut history.records[3]).results = vec![Done::Put(None)]
    });
    broken("is not what the log has", |history| {
        respond(&mut history.records[8]).results[2] = Done::Deleted(None)
    });
}

#[test]
fn checker_detects_write_observed_before_request() {
    broken("though others had seen", |history| {
        history.watches[0].deliveries[1].at = 1001
    });
    broken("though others had seen", |history| {
        (history.records[5].called, history.records[5].returned) = (5 * SECOND, 5 * SECOND);
    });
}

#[test]
fn checker_detects_revision_acknowledged_twice() {
    broken("is not what the log has", |history| {
        let twice = history.records[0].clone();
        history.records.push(twice);
    });
}

#[test]
fn checker_detects_revision_without_matching_request() {
    broken(
        "nothing that was asked for explains revision 8",
        |history| history.records[11].outcome = Outcome::Refused,
    );
    broken(
        "nothing that was asked for explains revision 9",
        |history| {
            history
                .records
                .retain(|record| record.request != delete("ab"));
        },
    );
    broken(
        "nothing that was asked for explains revision 8",
        |history| history.records[11].called = 5 * SECOND,
    );
}

#[test]
fn checker_detects_indeterminate_request_applied_twice() {
    let mut store = good();
    store.lost_response(delete("a"));
    let request = put("a", "again");
    store.request(request);
    let (_, events) = store.apply(&delete("a"));
    store.deliver(events);
    let found = check(&store.history);
    assert!(
        found
            .iter()
            .any(|v| v.what.contains("nothing that was asked for")),
        "{found:?}"
    );
}

#[test]
fn checker_detects_events_with_wrong_fields() {
    broken("should be", |history| {
        let Some(put) = &mut history.watches[0].deliveries[2].events[0].put else {
            panic!("a put")
        };
        put.version = 7;
    });
}

#[test]
fn checker_detects_nonlinearizable_history_without_relying_on_revisions() {
    let linear = |history: &History| {
        let mut found = Vec::new();
        linear::check(history, &mut found);
        found
    };
    let mut history = good().history;
    history.watches.clear();
    assert_eq!(linear(&history), []);
    let mut stale = history.clone();
    respond(&mut stale.records[2]).results = vec![Done::Got(None)];
    assert_eq!(linear(&stale).len(), 1, "{stale:?}");
    let mut lost = history.clone();
    lost.records.remove(3);
    assert_eq!(linear(&lost).len(), 1);
    let mut late = history.clone();
    (late.records[0].called, late.records[0].returned) = (5 * SECOND, 5 * SECOND + 1);
    assert_eq!(linear(&late).len(), 1);
    let mut rejected = history;
    rejected.records[11].outcome = Outcome::Refused;
    assert_eq!(linear(&rejected).len(), 1);
}

#[test]
fn checker_accepts_concurrent_requests_in_any_order() {
    let mut store = Store::new();
    store.request(put("a", "1"));
    let called = store.now;
    let returned = store.now + 50 * TOOK;
    for value in ["2", "3", "4", "5", "6", "7", "8"] {
        store.request(put("a", value));
    }
    store.record(put("a", "9"), Outcome::Unknown);
    store.record(delete("a"), Outcome::Unknown);
    store.request(get("a"));
    for record in &mut store.history.records[1..] {
        (record.called, record.returned) = (called, returned);
    }
    store.history.records.reverse();
    let mut found = Vec::new();
    linear::check(&store.history, &mut found);
    assert_eq!(found, []);
}

#[test]
fn checker_detects_skipped_repeated_or_reordered_events() {
    broken("some: nothing of", |history| {
        history.watches[1].deliveries.swap(0, 1)
    });
    broken("some: nothing of", |history| {
        drop(history.watches[1].deliveries.remove(0))
    });
    broken("some: an event of 4 after 4", |history| {
        let twice = history.watches[1].deliveries[0].clone();
        history.watches[1].deliveries.insert(1, twice);
    });
    broken("but the watch starts at 5", |history| {
        history.watches[1].start = 5
    });
    broken("a notice that", |history| {
        let notice = Delivery {
            at: 5000,
            progress: Some(8),
            events: Vec::new(),
        };
        history.watches[1].deliveries.insert(1, notice);
    });
}

#[test]
fn checker_detects_revision_split_across_messages() {
    broken("in one message at 7", |history| {
        let delivery = history.watches[1]
            .deliveries
            .iter_mut()
            .find(|delivery| delivery.events.len() == 2);
        let delivery = delivery.expect("a revision of two keys");
        delivery.events.pop();
    });
}

#[test]
fn checker_detects_wrong_previous_value_unless_compacted() {
    let forget = |history: &mut History| history.watches[1].deliveries[0].events[0].before = None;
    broken("but before it there was", forget);
    let mut history = good().history;
    forget(&mut history);
    history.compacted = 5;
    assert_eq!(check(&history), []);
}

#[test]
fn checker_detects_leases_that_expire_early_come_back_or_linger() {
    broken("lease 7 was gone at", |history| {
        history.leases[1].called += SECOND
    });
    broken("but had been renewed until", |history| {
        history.leases[3].returned = history.leases[1].returned + SECOND;
    });
    broken("but was renewed by a call", |history| {
        history.leases.push(LeaseRecord {
            called: 9 * SECOND,
            returned: 9 * SECOND,
            ..history.leases[1].clone()
        });
    });
    broken("still has keys", |history| {
        for watch in &mut history.watches {
            for delivery in &mut watch.deliveries {
                delivery
                    .events
                    .retain(|event| event.put.is_some() || !event.key.starts_with("leased"));
            }
        }
        history.records.last_mut().expect("a record").returned = 60 * SECOND;
    });
}

#[test]
fn checker_detects_keys_outliving_their_lease() {
    let mut store = good();
    store.request(leased("leased/3", "12", 7));
    store.request(get("leased/3"));
    let found = check(&store.history);
    assert!(
        found
            .iter()
            .any(|v| v.what.contains("attaches a key to it")),
        "{found:?}"
    );
    assert!(
        found
            .iter()
            .any(|v| v.what.contains("still finds a key of it")),
        "{found:?}"
    );
    broken("nothing that was asked for", |history| {
        let expiry = |delivery: &&mut Delivery| {
            delivery.events.len() == 2 && delivery.events[0].key == "leased/1"
        };
        let expiry = history.watches[0].deliveries.iter_mut().find(expiry);
        expiry.expect("an expiry").events.pop();
    });
}

#[test]
fn checker_detects_lock_held_twice_or_without_claim() {
    broken("out of order or overlap", |history| {
        history.holds[0].until += 200
    });
    broken("out of order or overlap", |history| {
        let first = history.holds[0].from;
        let second = history.holds[1].from;
        (history.holds[0].from, history.holds[1].from) = (second, first);
    });
    broken("but the oldest claim is lock/x", |history| {
        history.holds[1].revision = history.holds[0].revision
    });
    broken("but no claim exists", |history| {
        history.holds[0].revision = 3
    });
    broken("but the oldest claim is", |history| {
        history.holds[1].token += 1
    });
}

#[test]
fn checker_allows_an_unused_grant_to_arrive_late_only_if_its_revision_is_valid() {
    let mut history = good().history;
    let mut late = history.holds[0].clone();
    late.from = history.holds[1].until;
    history.unused_grants.push(late);
    assert_eq!(check(&history), []);
    broken("but the oldest claim is lock/y", |history| {
        let mut late = history.holds[0].clone();
        late.revision = history.holds[1].revision;
        history.unused_grants.push(late);
    });
}

#[test]
fn checker_detects_claim_removed_while_holder_relies_on_it() {
    let mut store = good();
    let (_, events) = store.apply(&delete("lock/y"));
    store.deliver(events);
    assert_eq!(check(&store.history), [], "it was given up");
    store.history.holds[1].until = store.now + SECOND;
    let found = check(&store.history);
    assert!(
        found
            .iter()
            .any(|v| v.what.contains("but its claim was gone")),
        "{found:?}"
    );
}

#[test]
fn checker_detects_out_of_order_guarded_writes() {
    let mut store = good();
    store.request(put("guarded", "21: late"));
    let found = check(&store.history);
    assert!(
        found
            .iter()
            .any(|v| v.what.contains("after a write with token 22")),
        "{found:?}"
    );
}

#[test]
fn revisions_may_only_be_skipped_up_to_a_floor() {
    for (revision, is_allowed) in [(12_000_000_000_000, true), (12_000_000_000_001, false)] {
        let mut store = good();
        store.revision = revision;
        store.request(get("a"));
        store.request(put("a", "after the jump"));
        store.progress();
        let found = check(&store.history);
        assert_eq!(found.is_empty(), is_allowed, "{found:#?}");
    }
}

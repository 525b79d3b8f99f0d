//! The rules for expired leases: which keys are deleted, and which locks stay taken for their lock
//! delay.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use model::{Command, EventKind, KeyValue, LeaseChange, LeaseId, PutRequest, Rejection};
use recipes::sync::{Candidate, Nominate};
use recipes::{
    Claim, ClaimOutcome, ClaimStatus, Enqueue, OpenSession, Place, Session, SessionRecord,
};

use super::rig::{Rig, delete, grant, lock, put, put_leased, put_request, revoke};
use crate::apply::expiry::SHORT_END_WEIGHT;
use crate::apply::queues::LINE_WEIGHT_MAX;
use crate::{DataSize, Outcome};

const DELAYED: &str = r#"{"lock_delay":{"seconds":15,"locks":"/a/locks/"}}"#;

fn id(lease: i64) -> LeaseId {
    LeaseId::new(lease)
}

fn open(lease: i64, record: &'static str) -> Command {
    let record = SessionRecord {
        key: format!("/a/_sessions/{lease:x}").into(),
        value: record.into(),
    };
    let open = OpenSession {
        lease: id(lease),
        ttl: 10,
        record: Some(record),
    };
    Command::Recipe(recipes::Command::OpenSession(open).encode())
}

fn claim(lease: i64, locks: &[&str]) -> Command {
    let places = locks
        .iter()
        .map(|lock| Place::Mutex {
            prefix: format!("/a/locks/{lock}/").into(),
        })
        .collect();
    let claim = Claim {
        session: Session::Existing(id(lease)),
        places,
        record: (locks.len() > 1).then(|| format!("/a/_meta/lock-sets/s/{lease:x}").into()),
        enqueue: Enqueue::Enqueue { waiting_max: None },
        hold: Bytes::new(),
        meta: Bytes::new(),
        is_dated: false,
    };
    Command::Recipe(recipes::Command::Claim(claim).encode())
}

fn nominate(lease: i64, election: &str, priority: i32) -> Command {
    let prefix = format!("/a/priority-elections/{election}/");
    let value = Candidate {
        priority,
        ..Candidate::default()
    };
    let nominate = Nominate {
        prefix: prefix.into(),
        session: Session::Existing(id(lease)),
        value: value.write(),
    };
    Command::Recipe(recipes::Command::Nominate(nominate).encode())
}

fn expire(lease: i64, stay: i64) -> Command {
    Command::LeaseExpire {
        id: id(lease),
        stay: id(stay),
        owner: String::new(),
    }
}

fn claimed(outcome: Outcome) -> ClaimOutcome {
    match outcome {
        Outcome::Recipe(recipes::Outcome::Claim(outcome)) => outcome,
        other => panic!("{other:?}"),
    }
}

fn key(rig: &Rig, key: &str) -> Option<KeyValue> {
    rig.reader()
        .get_at(key.as_bytes(), rig.reader().revision())
        .unwrap()
}

#[test]
fn a_lock_stays_taken_when_its_holders_time_runs_out() {
    for mut rig in Rig::both() {
        rig.apply([open(1, DELAYED), open(2, DELAYED), put_leased("/a/kv", 1)]);
        rig.apply([
            claim(1, &["x"]),
            claim(2, &["x"]),
            claim(2, &["y"]),
            claim(1, &["y"]),
        ]);
        let before = key(&rig, "/a/locks/x/1").unwrap();
        let applied = rig.apply([expire(1, 99)]);
        let changes = [
            LeaseChange::Granted {
                id: id(99),
                ttl: 15,
            },
            LeaseChange::Revoked { id: id(1) },
        ];
        assert_eq!(applied.batch.leases, changes);
        let [change] = &applied.batch.changes[..] else {
            panic!("one revision")
        };
        let kinds: Vec<_> = change
            .events
            .iter()
            .map(|event| (&event.kv.key[..], event.kind))
            .collect();
        let gone = |key: &'static str| (key.as_bytes(), EventKind::Delete);
        let put: (&[u8], _) = (b"/a/locks/x/1", EventKind::Put);
        assert_eq!(
            kinds,
            [
                gone("/a/_sessions/1"),
                gone("/a/kv"),
                put,
                gone("/a/locks/y/1")
            ],
            "waiters see no deletion"
        );
        let after = key(&rig, "/a/locks/x/1").unwrap();
        assert_eq!(
            (after.create_revision, after.lease),
            (before.create_revision, id(99))
        );

        // A holder that was paused and returns does not hold the lock, and gets no new place
        // either.
        assert_eq!(
            claimed(rig.ok(claim(1, &["x"]))),
            ClaimOutcome::SessionExpired
        );
        rig.ok(grant(1));
        assert!(
            matches!(claimed(rig.ok(claim(1, &["x"]))), ClaimOutcome::Busy { .. }),
            "a new session of the same id"
        );
        rig.flush();
        rig.crash();
        rig.ok(expire(99, 100));
        let ClaimOutcome::Claimed { claim, .. } = claimed(rig.ok(claim(2, &["x"]))) else {
            panic!("a claim")
        };
        assert_eq!(claim.status, ClaimStatus::Granted);
        assert!(claim.token > before.create_revision);
    }
}

#[test]
fn locks_of_closed_sessions_and_without_a_delay_are_free_at_once() {
    let mut rig = Rig::in_memory();
    rig.apply([open(1, DELAYED), open(2, "{}"), grant(3)]);
    rig.apply([claim(1, &["x"]), claim(2, &["y"]), claim(3, &["z"])]);
    rig.apply([revoke(1), expire(2, 98), expire(3, 99)]);
    assert_eq!(rig.reader().leases(), []);
    for lock in ["/a/locks/x/1", "/a/locks/y/2", "/a/locks/z/3"] {
        assert_eq!(key(&rig, lock), None, "{lock}");
    }
    assert_eq!(rig.refused(expire(3, 99)), Rejection::LeaseNotFound);
}

#[test]
fn a_rewritten_record_has_no_delay_and_a_record_of_another_namespace_cancels_none() {
    let mut rig = Rig::in_memory();
    let leased = |key, value, lease| {
        Command::Put(PutRequest {
            lease: id(lease),
            ..put_request(key, value)
        })
    };
    rig.apply([
        open(1, "{}"),
        open(2, DELAYED),
        claim(1, &["x"]),
        claim(2, &["y"]),
    ]);
    rig.apply([
        leased("/a/_sessions/1", DELAYED, 1),
        leased("/b/k", r#"{"keys":["/a/locks/y/2","none"]}"#, 2),
    ]);
    rig.apply([expire(1, 98), expire(2, 99)]);
    assert_eq!(key(&rig, "/a/locks/x/1"), None);
    assert_eq!(key(&rig, "/a/locks/y/2").unwrap().lease, id(99));
}

#[test]
fn only_the_record_of_a_set_cancels_a_delay() {
    for forged in ["/a/kv/k", "/a/elections/e/1", "/a/_meta/elections/e/1"] {
        let mut rig = Rig::in_memory();
        let put = PutRequest {
            lease: id(1),
            ..put_request(forged, r#"{"keys":["/a/locks/x/1","none"]}"#)
        };
        rig.apply([
            open(1, DELAYED),
            claim(1, &["x"]),
            Command::Put(put),
            expire(1, 99),
        ]);
        assert_eq!(
            key(&rig, "/a/locks/x/1").map(|kv| kv.lease),
            Some(id(99)),
            "{forged}"
        );
    }
}

#[test]
fn of_a_set_all_locks_stay_or_none() {
    let mut rig = Rig::in_memory();
    rig.apply([
        open(1, DELAYED),
        open(2, DELAYED),
        open(3, DELAYED),
        claim(3, &["c"]),
    ]);
    rig.apply([claim(1, &["a", "b"]), claim(2, &["c", "d"])]);
    rig.apply([expire(1, 98), expire(2, 99)]);
    assert!(key(&rig, "/a/locks/a/1").is_some() && key(&rig, "/a/locks/b/1").is_some());
    assert_eq!(key(&rig, "/a/locks/d/2"), None, "nobody held that set");
    assert_eq!(key(&rig, "/a/_meta/lock-sets/s/1"), None);
}

/// No waiting candidate has to act, regardless of how a session ends.
#[test]
fn a_leadership_passes_on_in_the_revision_in_which_its_session_ends() {
    for mut rig in Rig::both() {
        rig.apply([open(1, DELAYED), grant(2), grant(3), claim(1, &["x"])]);
        rig.apply([
            nominate(1, "e", 0),
            nominate(2, "e", 3),
            nominate(3, "e", 5),
        ]);
        let leader = |rig: &Rig| {
            key(rig, "/a/priority-elections/e/leader").map(|kv| (kv.lease, kv.mod_revision))
        };
        let mut last = leader(&rig).unwrap();
        for (end, next) in [(expire(1, 99), 3), (revoke(3), 2)] {
            let applied = rig.apply([end]);
            assert_eq!(applied.batch.changes.len(), 1);
            let now = leader(&rig).unwrap();
            assert_eq!((now.0, now.1), (id(next), rig.reader().revision()));
            assert!(now.1 > last.1);
            last = now;
        }
        rig.flush();
        rig.crash();
        assert_eq!(leader(&rig), Some(last));
        rig.ok(expire(2, 98));
        assert_eq!(leader(&rig), None);
    }
}

/// The keys of an election can lie among those of another.
#[test]
fn each_leadership_passes_to_the_successor_in_its_own_election() {
    for mut rig in Rig::both() {
        rig.apply([grant(1), grant(2), grant(3)]);
        let elections = [
            "a",
            "b",
            "b/priority-elections/a",
            "b/candidates/2/priority-elections/a",
            "c",
            "d",
            "e",
            "f",
        ];
        for (election, successor) in elections.iter().zip([2, 3, 2, 3, 2, 3, 2, 3]) {
            let priority = |lease| i32::from(lease == successor);
            rig.apply([1, 2, 3].map(|lease| nominate(lease, election, priority(lease))));
        }
        rig.flush();
        rig.ok(revoke(1));
        for (election, successor) in elections.iter().zip([2, 3, 2, 3, 2, 3, 2, 3]) {
            let leadership =
                key(&rig, &format!("/a/priority-elections/{election}/leader")).unwrap();
            assert_eq!(leadership.lease, id(successor), "{election}");
        }
    }
}

/// Sessions that were opened for a claim end when it is deleted. None of them inherits the
/// leadership of another.
#[test]
fn a_leadership_passes_by_sessions_that_end_at_the_same_time() {
    let mut rig = Rig::in_memory();
    for lease in [1, 2] {
        let open = OpenSession {
            lease: id(lease),
            ttl: 10,
            record: None,
        };
        let claim = lock(
            "/a/locks/x/",
            Session::New(open),
            Enqueue::Enqueue { waiting_max: None },
        );
        rig.ok(Command::Recipe(recipes::Command::Claim(claim).encode()));
    }
    rig.ok(grant(3));
    rig.apply([1, 2, 3].map(|lease| nominate(lease, "e", 0)));
    rig.ok(delete("/a/locks/x/", "/a/locks/x0"));
    assert_eq!(rig.reader().leases(), [(id(3), 10, 0)]);
    assert_eq!(
        key(&rig, "/a/priority-elections/e/leader").unwrap().lease,
        id(3)
    );
}

#[test]
fn the_end_of_a_session_leaves_a_vacancy_among_too_many_candidates() {
    for is_in_memory in [true, false] {
        let mut rig = Rig::in_memory();
        rig.apply([grant(1), grant(2), nominate(1, "e", 0), nominate(2, "e", 0)]);
        let other = |number| {
            put(
                &format!("/a/priority-elections/e/candidates/other{number}"),
                "",
            )
        };
        rig.apply((0..LINE_WEIGHT_MAX / 5).map(other));
        if !is_in_memory {
            rig.flush();
            rig.crash();
        }
        rig.ok(revoke(1));
        let leader = |rig: &Rig| key(rig, "/a/priority-elections/e/leader").map(|kv| kv.lease);
        assert_eq!(leader(&rig), None);
        rig.ok(nominate(2, "e", 0));
        assert_eq!(leader(&rig), Some(id(2)));
    }
}

/// The delete ends the session of the leader, and so makes a member read the candidates.
#[test]
fn a_wide_delete_of_candidates_leaves_the_same_line_whether_or_not_it_was_in_memory() {
    let folder = "/a/priority-elections/e/candidates/";
    for is_in_memory in [true, false] {
        let mut rig = Rig::in_memory();
        let open = OpenSession {
            lease: id(1),
            ttl: 10,
            record: None,
        };
        let prefix = "/a/priority-elections/e/".into();
        let value = Candidate::default().write();
        let first = Nominate {
            prefix,
            session: Session::New(open),
            value,
        };
        rig.apply([
            Command::Recipe(recipes::Command::Nominate(first).encode()),
            grant(2),
            nominate(2, "e", 0),
        ]);
        rig.apply((0..LINE_WEIGHT_MAX / 5).map(|number| put(&format!("{folder}1-{number}"), "")));
        if !is_in_memory {
            rig.flush();
            rig.restart();
        }
        rig.ok(delete(&format!("{folder}1"), &format!("{folder}2")));
        assert_eq!(rig.reader().leases().len(), 1);
        assert_eq!(
            key(&rig, "/a/priority-elections/e/leader"),
            None,
            "there were too many candidates"
        );
    }
}

/// A read of all keys of the election would be refused.
#[test]
fn a_nomination_does_not_read_all_keys_of_its_election() {
    let mut rig = Rig::in_memory();
    rig.apply([grant(1)]);
    rig.apply(
        (0..=LINE_WEIGHT_MAX)
            .map(|number| put(&format!("/a/priority-elections/e/other/{number}"), "")),
    );
    rig.ok(nominate(1, "e", 0));
    assert_eq!(
        key(&rig, "/a/priority-elections/e/leader").unwrap().lease,
        id(1)
    );
}

#[test]
fn a_lease_that_is_in_use_takes_no_locks() {
    let mut rig = Rig::in_memory();
    rig.apply([open(1, DELAYED), claim(1, &["x"]), grant(9)]);
    let revision = rig.reader().revision();
    assert_eq!(rig.refused(expire(1, 9)), Rejection::LeaseExists);
    assert_eq!(
        (rig.reader().revision(), rig.reader().leases().len()),
        (revision, 2)
    );
    rig.ok(expire(1, 10));
    assert_eq!(key(&rig, "/a/locks/x/1").unwrap().lease, id(10));
}

/// Writes keys into the line of a lock, as any client of etcd can.
fn crowd(rig: &mut Rig, lock: &str, keys: i64) {
    rig.apply((0..keys).map(|number| put(&format!("/a/locks/{lock}/other/{number}"), "")));
}

#[test]
fn a_line_with_too_many_keys_is_refused_whether_or_not_it_is_in_memory() {
    for is_in_memory in [true, false] {
        let mut rig = Rig::in_memory();
        rig.apply([
            open(1, "{}"),
            open(2, "{}"),
            open(3, "{}"),
            claim(1, &["x"]),
        ]);
        crowd(&mut rig, "x", LINE_WEIGHT_MAX - 1);
        claimed(rig.ok(claim(2, &["x"])));
        if !is_in_memory {
            rig.flush();
            rig.restart();
        }
        assert_eq!(rig.refused(claim(3, &["x"])), Rejection::RequestTooLarge);
        rig.ok(revoke(2));
        claimed(rig.ok(claim(3, &["x"])));
    }
}

#[test]
fn claims_in_lines_that_are_too_long_to_read_stay_for_the_lock_delay() {
    let mut rig = Rig::in_memory();
    rig.apply([open(1, DELAYED), open(2, DELAYED)]);
    for lock in ["x", "y"] {
        rig.apply([claim(1, &[lock]), claim(2, &[lock])]);
        crowd(&mut rig, lock, LINE_WEIGHT_MAX / 8);
    }
    rig.ok(expire(2, 99));
    assert_eq!(key(&rig, "/a/locks/x/2"), None, "it waited");
    assert_eq!(key(&rig, "/a/locks/y/2").unwrap().lease, id(99));
}

#[test]
fn a_long_line_does_not_use_up_the_share_of_the_next_one() {
    let mut rig = Rig::in_memory();
    rig.apply([
        open(1, DELAYED),
        open(2, DELAYED),
        claim(1, &["b"]),
        claim(2, &["b"]),
        claim(2, &["a"]),
    ]);
    rig.apply([
        nominate(2, "a", 0),
        nominate(2, "b", 0),
        nominate(1, "b", 0),
    ]);
    crowd(&mut rig, "a", LINE_WEIGHT_MAX / 2);
    rig.apply(
        (0..LINE_WEIGHT_MAX / 5)
            .map(|number| put(&format!("/a/priority-elections/a/candidates/x{number}"), "")),
    );
    rig.ok(expire(2, 99));
    assert_eq!(key(&rig, "/a/locks/b/2"), None, "it waited");
    assert_eq!(
        key(&rig, "/a/priority-elections/b/leader").unwrap().lease,
        id(1)
    );
}

#[test]
fn locks_stay_without_their_values_beyond_a_limited_size() {
    let mut rig = Rig::in_memory();
    // Each has 4 KiB.
    let name = |number| format!("/a/locks/{number:03}/1");
    let value = format!(r#"{{"meta":"{:4085}"}}"#, "");
    rig.apply([open(1, DELAYED)]);
    rig.apply((0..=512).map(|number| {
        Command::Put(PutRequest {
            lease: id(1),
            ..put_request(&name(number), &value)
        })
    }));
    rig.ok(expire(1, 99));
    let [kept, bare] = [511, 512].map(|number| key(&rig, &name(number)).unwrap());
    assert_eq!(
        (kept.lease, kept.value),
        (id(99), recipes::ended(value.as_bytes()))
    );
    assert_eq!((bare.lease, bare.value), (id(99), recipes::ended(b"")));
}

#[test]
fn the_keys_of_the_locks_that_stay_have_a_limited_size() {
    let mut rig = Rig::in_memory();
    // Each has 4 KiB.
    let long = |number: usize| format!("/a/locks/{number:04085}/1");
    rig.apply([open(1, DELAYED)]);
    rig.apply((0..=512).map(|number| put_leased(&long(number), 1)));
    assert!(key(&rig, &long(512)).is_some());
    rig.ok(expire(1, 99));
    assert_eq!(key(&rig, &long(511)).unwrap().lease, id(99));
    assert!(key(&rig, &long(512)).is_none());
}

#[test]
fn the_end_of_a_lease_that_is_not_small_is_long_work() {
    static RUNS: AtomicUsize = AtomicUsize::new(0);
    let mut rig = Rig::in_memory();
    rig.machine().run_long_work_by(|work| {
        RUNS.fetch_add(1, Ordering::Relaxed);
        work();
    });
    for (keys, runs) in [
        (DataSize::SMALL_LEASE_WEIGHT_MAX, 0),
        (DataSize::SMALL_LEASE_WEIGHT_MAX + 1, 1),
    ] {
        rig.ok(grant(1));
        rig.apply((0..keys).map(|number| put_leased(&number.to_string(), 1)));
        rig.ok(expire(1, 99));
        assert_eq!(RUNS.load(Ordering::Relaxed), runs);
    }
}

#[test]
fn the_end_of_a_session_examines_the_lines_of_its_leaderships_and_of_its_delayed_locks() {
    let mut rig = Rig::in_memory();
    rig.apply([
        open(1, DELAYED),
        open(2, "{}"),
        open(3, "{}"),
        open(4, DELAYED),
    ]);
    rig.apply([
        claim(1, &["x"]),
        claim(2, &["x"]),
        nominate(3, "e", 0),
        nominate(2, "e", 0),
        claim(4, &["y"]),
    ]);
    crowd(&mut rig, "x", 200);
    for number in 0..200 {
        rig.apply([put(
            &format!("/a/priority-elections/e/candidates/other{number}"),
            "",
        )]);
    }
    assert_eq!(
        [1, 2, 3].map(|lease| rig.reader().lines_per_mille_of_end(id(lease))),
        [1000, 0, 1000]
    );
    assert!(rig.reader().lines_per_mille_of_end(id(4)) < 100);
}

#[test]
fn the_end_of_a_lease_with_many_keys_or_long_lines_needs_a_turn_whether_or_not_they_are_in_memory()
{
    for is_restarted in [false, true] {
        let mut rig = Rig::in_memory();
        rig.apply([
            open(1, DELAYED),
            open(2, "{}"),
            open(3, DELAYED),
            open(4, DELAYED),
        ]);
        rig.apply([
            claim(1, &["x"]),
            nominate(2, "e", 0),
            claim(3, &["y"]),
            claim(3, &["z"]),
            claim(4, &["w"]),
        ]);
        crowd(&mut rig, "x", SHORT_END_WEIGHT);
        crowd(&mut rig, "y", SHORT_END_WEIGHT / 2);
        crowd(&mut rig, "z", SHORT_END_WEIGHT / 2);
        crowd(&mut rig, "w", SHORT_END_WEIGHT - 1);
        rig.apply(
            (0..SHORT_END_WEIGHT)
                .map(|number| put(&format!("/a/priority-elections/e/candidates/x{number}"), "")),
        );
        rig.ok(grant(5));
        rig.apply((0..=SHORT_END_WEIGHT).map(|number| put_leased(&number.to_string(), 5)));
        if is_restarted {
            rig.flush();
            rig.restart();
        }
        for end in [expire(1, 91), revoke(2), expire(3, 93), expire(5, 95)] {
            assert_eq!(
                rig.reply_without_turn(end.clone()).result,
                Err(Rejection::NeedsTurn),
                "{end:?}"
            );
            assert_eq!(rig.ok(end), Outcome::LeaseRevoked);
        }
        assert_eq!(
            rig.reply_without_turn(expire(4, 94)).result,
            Ok(Outcome::LeaseRevoked)
        );
    }
}

#[test]
fn short_lines_add_to_the_end_of_a_session_if_they_are_not_in_memory() {
    let mut rig = Rig::in_memory();
    rig.apply([open(1, DELAYED), claim(1, &["x"])]);
    let in_memory = rig.reader().lines_per_mille_of_end(id(1));
    rig.flush();
    rig.restart();
    assert!((in_memory + 1..1000).contains(&rig.reader().lines_per_mille_of_end(id(1))));
}

#[test]
fn the_expiry_of_a_large_session_examines_no_lines() {
    let mut rig = Rig::in_memory();
    rig.apply([
        open(1, DELAYED),
        open(2, DELAYED),
        claim(1, &["x"]),
        claim(2, &["x"]),
    ]);
    rig.apply((0..LINE_WEIGHT_MAX / 8).map(|number| put_leased(&format!("/a/kv/{number}"), 2)));
    rig.ok(expire(2, 99));
    assert_eq!(
        key(&rig, "/a/locks/x/2").unwrap().lease,
        id(99),
        "the waiting claim counts as held"
    );
}

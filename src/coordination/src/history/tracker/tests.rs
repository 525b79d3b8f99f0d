//! Tests the tracker with synthetic events. An event's time in milliseconds is the same as its
//! revision.

use model::LeaseEnd;

use super::*;

const EXPIRED: Cause = Cause::WithSession(LeaseEnd::Expired);
const JOB: &str = "/a/locks/job/";

fn loaded() -> Tracker {
    let mut tracker = Tracker::default();
    tracker.finish_loading(0);
    tracker
}

fn claim(tracker: &mut Tracker, prefix: &str, at: u32) -> KeyValue {
    let kv = KeyValue {
        key: format!("{prefix}{at:x}").into(),
        create_revision: Revision::new(at.into()),
        mod_revision: Revision::new(at.into()),
        version: 1,
        lease: LeaseId::new(at.into()),
        ..KeyValue::default()
    };
    let event = Event {
        kind: EventKind::Put,
        kv,
        previous: None,
    };
    tracker.follow(&event, at.into());
    event.kv
}

/// Deletes the claims in a single revision and returns the number of losses.
fn delete<const N: usize>(
    tracker: &mut Tracker,
    claims: [KeyValue; N],
    at: u32,
    cause: Cause,
) -> usize {
    let end = End {
        at_ms: at.into(),
        cause,
    };
    let events = claims.map(|claim| Event {
        kind: EventKind::Delete,
        kv: KeyValue {
            key: claim.key.clone(),
            ..KeyValue::default()
        },
        previous: Some(claim),
    });
    let limit = SemaphoreLimit::read(br#"{"limit":2}"#);
    let losses = events
        .iter()
        .filter_map(|event| tracker.record_end(event, &end, &BTreeMap::new(), Some(limit)))
        .count();
    for event in &events {
        tracker.follow(event, end.at_ms);
    }
    losses
}

fn cycle(tracker: &mut Tracker, prefix: &str, since: u32, until: u32, cause: Cause) -> usize {
    let holder = claim(tracker, prefix, since);
    delete(tracker, [holder], until, cause)
}

fn tokens(tracker: &Tracker, prefix: &str, at_ms: u64) -> Vec<i64> {
    let mut holds = tracker.history(prefix.as_bytes(), at_ms).holds;
    holds.sort_by_key(|hold| -hold.token.get());
    holds.iter().map(|hold| hold.token.get()).collect()
}

#[test]
fn hold_starts_at_handoff_and_waiting_does_not_count_as_holding() {
    let mut tracker = loaded();
    let [first, second, third, _] = [1, 2, 3, 4].map(|at| claim(&mut tracker, JOB, at));
    assert_eq!(delete(&mut tracker, [third], 10, EXPIRED), 0);
    assert_eq!(delete(&mut tracker, [first, second], 20, EXPIRED), 1);
    assert_eq!(tokens(&tracker, JOB, 20), [4]);
    assert!(tokens(&tracker, JOB, 19).is_empty());
}

#[test]
fn lease_change_breaks_hold_without_starting_new_one() {
    for lease in [LeaseId::new(77), LeaseId::NONE] {
        let mut tracker = loaded();
        let [holder, _] = [1, 2].map(|at| claim(&mut tracker, JOB, at));
        let put = Event {
            kind: EventKind::Put,
            kv: KeyValue {
                lease,
                version: 2,
                mod_revision: Revision::new(3),
                ..holder.clone()
            },
            previous: Some(holder),
        };
        let end = End {
            at_ms: 3,
            cause: Cause::Released,
        };
        let (_, broken) = tracker
            .record_end(&put, &end, &BTreeMap::new(), None)
            .unwrap();
        assert_eq!(broken.id.lease(), LeaseId::new(1));
        assert_eq!(broken.end.as_ref().unwrap().cause.name(), "broken");
        tracker.follow(&put, 3);
        assert!(tokens(&tracker, JOB, u64::MAX).is_empty());

        assert_eq!(delete(&mut tracker, [put.kv], 4, EXPIRED), 0);
        let holds = tracker.history(JOB.as_bytes(), u64::MAX).holds;
        assert_eq!(holds[0].since_ms, Some(4));
        assert_eq!(holds.len(), 1);
    }
}

#[test]
fn lock_is_contended_only_with_waiters() {
    let mut tracker = loaded();
    claim(&mut tracker, "/a/elections/job/", 1);
    claim(&mut tracker, "/a/elections/job/", 2);
    let first = claim(&mut tracker, JOB, 3);
    assert!(tracker.contended_since_ms().is_empty());
    let [_, third] = [4, 5].map(|at| claim(&mut tracker, JOB, at));
    assert_eq!(tracker.contended_since_ms(), BTreeMap::from([("a", 3)]));
    delete(&mut tracker, [first], 6, Cause::Released);
    assert_eq!(tracker.contended_since_ms(), BTreeMap::from([("a", 6)]));
    delete(&mut tracker, [third], 7, Cause::Released);
    assert!(tracker.contended_since_ms().is_empty());
}

#[test]
fn oldest_contended_hold_is_tracked_per_namespace() {
    let mut tracker = loaded();
    for (lock, at) in [(JOB, 1), ("/b/locks/job/", 3), ("/a/locks/other/", 5)] {
        claim(&mut tracker, lock, at);
        claim(&mut tracker, lock, at + 1);
    }
    assert_eq!(
        tracker.contended_since_ms(),
        BTreeMap::from([("a", 1), ("b", 3)])
    );
}

#[test]
fn shared_lock_is_only_lost_by_its_holders() {
    let (read, write) = ("/a/rw-locks/job/read/", "/a/rw-locks/job/write/");
    let permit = "/a/semaphores/job/claims/";
    for prefixes in [[read, read, write, read], [permit; 4]] {
        let mut tracker = loaded();
        let [first, second, third, fourth] =
            [1, 2, 3, 4].map(|at| claim(&mut tracker, prefixes[at as usize - 1], at));
        assert_eq!(delete(&mut tracker, [fourth], 5, EXPIRED), 0);
        assert_eq!(delete(&mut tracker, [second, third], 6, EXPIRED), 1);
        assert_eq!(delete(&mut tracker, [first], 7, Cause::Released), 0);
        assert!(tracker.shared.is_empty());
        assert_eq!(tracker.archive.allocated_bytes(), 0);
    }
}

#[test]
fn differently_escaped_name_cannot_pass_for_another_lock() {
    let mut tracker = loaded();
    assert_eq!(cycle(&mut tracker, "/a/locks/%6Aob/", 1, 2, EXPIRED), 0);
}

#[test]
fn history_reports_how_far_back_it_is_complete() {
    let mut tracker = loaded();
    for at in 1..=100 {
        cycle(&mut tracker, JOB, at, at, Cause::Released);
    }
    let expected: Vec<i64> = (51..=100).rev().collect();
    assert_eq!(tokens(&tracker, JOB, u64::MAX), expected);
    let complete = tracker.history(JOB.as_bytes(), u64::MAX).complete_since;
    assert_eq!((complete.long_ms, complete.short_ms), (0, 50));

    tracker.begin_loading();
    // The tracker can't tell yet whether this claim is the holder.
    cycle(&mut tracker, JOB, 150, 151, Cause::Released);
    tracker.finish_loading(200);
    assert_eq!(tokens(&tracker, JOB, u64::MAX), expected);
    let complete = tracker.history(JOB.as_bytes(), u64::MAX).complete_since;
    assert_eq!((complete.long_ms, complete.short_ms), (200, 200));
}

#[test]
#[ignore = "slow: tracks a million names"]
fn flood_of_short_holds_spares_long_holds_and_other_namespaces() {
    let mut tracker = loaded();
    cycle(&mut tracker, JOB, 3, 1003, Cause::Released);
    cycle(&mut tracker, JOB, 1004, 1005, Cause::Released);
    cycle(
        &mut tracker,
        "/quiet/locks/job/",
        1006,
        1007,
        Cause::Released,
    );
    for at in 1_000_000..2_000_000 {
        cycle(
            &mut tracker,
            &format!("/a/locks/{at}/"),
            at,
            at,
            Cause::Released,
        );
    }
    assert!(tracker.archive.allocated_bytes() <= 4 * 1024 * 1024);
    assert!(tracker.claims.is_empty() && tracker.contended.is_empty());
    assert_eq!(tokens(&tracker, JOB, u64::MAX), [3]);
    assert_eq!(tokens(&tracker, "/quiet/locks/job/", u64::MAX), [1006]);
    let complete = tracker.history(JOB.as_bytes(), u64::MAX).complete_since;
    let is_kept = |at: u64| !tokens(&tracker, &format!("/a/locks/{at}/"), at).is_empty();
    assert!(!is_kept(complete.short_ms) && is_kept(complete.short_ms + 1));
}

#[test]
fn many_namespaces_use_bounded_memory() {
    let mut tracker = loaded();
    for at in 1..30_000 {
        cycle(
            &mut tracker,
            &format!("/{at}/locks/job/"),
            at,
            at,
            Cause::Released,
        );
    }
    assert!(tracker.archive.allocated_bytes() <= 4 * 1024 * 1024);
}

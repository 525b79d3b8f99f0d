//! Tests rollout stages, failures, timers, and acks.

use super::*;

/// Returns a store whose rollout is baking in its first stage.
fn baking() -> MemoryLedger {
    let mut store = live();
    publish(&mut store, to_rollout());
    ack(&mut store, "canary", 2, AckStatus::Applied);
    store
}

#[test]
fn completed_bake_advances_rollout_by_exactly_one_stage() {
    let mut store = baking();
    for client in ["b", "c"] {
        ack(&mut store, client, 2, AckStatus::Applied);
    }
    assert_eq!(
        rollout(&store).stage,
        Stage::Canary,
        "although the bake is zero"
    );
    let (first, _) = timer(&store).expect("a bake");
    assert_eq!(end_wait(&mut store, first), WaitOutcome::Ended);
    assert_eq!(end_wait(&mut store, first), WaitOutcome::Obsolete);
    assert_eq!(value(&store, "live").as_deref(), Some("1"));
    let (second, _) = timer(&store).expect("a bake");
    end_wait(&mut store, second);
    assert_eq!(rollout(&store).state, RolloutState::Completed);
    assert_eq!(value(&store, "live").as_deref(), Some("2"));
}

#[test]
fn operator_can_finish_rollout_only_once() {
    use RolloutAction::{Abort, Promote};
    assert_eq!(control(&mut live(), 1, Abort), ControlOutcome::NoRollout);
    for (action, other, live) in [(Abort, Promote, "1"), (Promote, Abort, "2")] {
        let mut store = baking();
        assert!(matches!(
            control(&mut store, 1, action),
            ControlOutcome::Another(_)
        ));
        let done = control(&mut store, 2, action);
        assert_eq!(value(&store, "live").as_deref(), Some(live));
        assert_eq!(timer(&store), None);
        let ended = store.clone();
        assert_eq!(control(&mut store, 2, action), done);
        assert!(matches!(
            control(&mut store, 2, other),
            ControlOutcome::Ended(_)
        ));
        assert_eq!(store, ended);
    }
}

#[test]
fn forged_counts_do_not_overflow() {
    for status in [AckStatus::Applied, AckStatus::Failed] {
        let mut store = live();
        publish(&mut store, to_rollout());
        let mut forged = rollout(&store);
        forged.tally.applied = u32::MAX;
        forged.tally.failed = u32::MAX;
        store.put_all([(
            below(SET, b"rollout"),
            forged.write_out(),
            LeaseId::default(),
        )]);
        ack(&mut store, "a", 2, status);
        assert_eq!(
            (rollout(&store).tally.applied, rollout(&store).tally.failed),
            (u32::MAX, u32::MAX)
        );
    }
}

#[test]
fn watch_event_reports_rollout_state_transition() {
    let mut store = live();
    publish(&mut store, to_rollout());
    let rollout_key = below(SET, b"rollout");
    let Ok(begun) = store.get(&rollout_key);
    ack(&mut store, "a", 2, AckStatus::Applied);
    let Ok(reported) = store.get(&rollout_key);
    control(&mut store, 2, RolloutAction::Abort);
    let Ok(aborted) = store.get(&rollout_key);
    let reached = |previous: &Option<KeyValue>, now: &Option<KeyValue>| {
        let kv = now.clone().expect("there is a rollout");
        RolloutState::reached_by(&Event {
            kind: EventKind::Put,
            kv,
            previous: previous.clone(),
        })
    };
    assert_eq!(reached(&None, &begun), Some(RolloutState::Running));
    assert_eq!(reached(&begun, &reported), None, "it is still running");
    assert_eq!(reached(&reported, &aborted), Some(RolloutState::Aborted));
    let other = aborted.map(|kv| KeyValue { key: set(), ..kv });
    assert_eq!(reached(&None, &other), None);
    let numbers = RolloutState::ALL.map(|state| state as usize);
    assert_eq!(numbers, [0, 1, 2, 3]);
}

#[test]
fn rollout_state_is_parsed_from_value_prefix_only() {
    let kv = |other: &str, rest: &str| {
        let value = format!(r#"{{"version":2,"other":"{other}","state":"aborted","stage":{rest}"#);
        KeyValue {
            key: below(SET, b"rollout"),
            value: value.into(),
            ..KeyValue::default()
        }
    };
    let reached = |previous, kv| {
        RolloutState::reached_by(&Event {
            kind: EventKind::Put,
            kv,
            previous,
        })
    };
    let long = "x".repeat(100_000);
    let aborted = Some(RolloutState::Aborted);
    assert_eq!(reached(None, kv("", &long)), aborted);
    assert_eq!(reached(Some(kv("", &long)), kv("", "0}")), None);
    assert_eq!(
        reached(Some(kv(&long, "0}")), kv("", "0}")),
        aborted,
        "the earlier value is foreign"
    );
}

/// Deleting every client's report in a single command would stall other commands.
#[test]
fn reports_from_earlier_rollouts_are_deleted_in_batches() {
    let mut store = live();
    publish(&mut store, to_rollout());
    let acks = |store: &MemoryLedger| store.range(&KeyRange::prefix(acks_prefix(SET, 2))).count();
    let reports =
        (0..1100).map(|client| below(&acks_prefix(SET, 2), format!("{client:04}").as_bytes()));
    store.put_all(reports.map(|key| (key, "applied".into(), LeaseId::NONE)));
    control(&mut store, 2, RolloutAction::Abort);
    publish(&mut store, to_rollout());
    assert_eq!(acks(&store), 100);
    ack(&mut store, "a", 3, AckStatus::Failed);
    assert_eq!(acks(&store), 98);
    control(&mut store, 3, RolloutAction::Abort);
    publish(&mut store, to_rollout());
    assert_eq!(acks(&store), 0);
    assert_eq!(value(&store, "acks/0000000000000003/a"), None);
    assert_eq!(rollout(&store).forgotten, "acks/0000000000000004/");
}

#[test]
fn new_release_can_replace_active_rollout() {
    let mut store = baking();
    let urgent = |aborts| Publish {
        aborts,
        ..release(None)
    };
    for other in [None, Some(1)] {
        assert_eq!(
            publish(&mut store, urgent(other)),
            PublishOutcome::RolloutActive { version: 2 }
        );
    }
    let before = store.latest();
    assert_eq!(
        publish(&mut store, urgent(Some(2))),
        PublishOutcome::Published { version: 3 }
    );
    assert_eq!(
        (store.latest(), rollout(&store).state),
        (before.next(), RolloutState::Aborted)
    );
    assert_eq!(value(&store, "live").as_deref(), Some("3"));
    assert_eq!(timer(&store), None);
}

#[test]
fn rollout_without_canaries_bakes_once() {
    let mut store = live();
    publish(&mut store, release(Some(plan_with(&[]))));
    assert_eq!(rollout(&store).stage, Stage::All);
    ack(&mut store, "canary", 2, AckStatus::Applied);
    assert_eq!(value(&store, "live").as_deref(), Some("1"));
    let (bake, _) = timer(&store).expect("a bake");
    end_wait(&mut store, bake);
    assert_eq!(value(&store, "live").as_deref(), Some("2"));
}

#[test]
fn publish_leaves_active_rollout_untouched_if_canary_matches_no_client() {
    let mut store = baking();
    // A key without a session doesn't count as a client.
    store.put_all([(below(SET, b"clients/web"), "{}".into(), LeaseId::NONE)]);
    let before = store.clone();
    for pattern in ["canery", "canar", "web", "w*"] {
        let replacement = Publish {
            aborts: Some(2),
            ..release(Some(plan_with(&["canary", pattern])))
        };
        let missing = MissingClients::Canary(pattern.to_owned());
        assert_eq!(
            publish(&mut store, replacement),
            PublishOutcome::NoClients(missing)
        );
        assert_eq!(store, before);
    }
}

#[test]
fn orphaned_rollout_timer_is_deleted() {
    let mut store = baking();
    store.delete_all(&[below(SET, b"rollout")]);
    let (written, _) = timer(&store).expect("a timer");
    assert_eq!(end_wait(&mut store, written), WaitOutcome::Obsolete);
    assert_eq!(timer(&store), None);
}

#[test]
fn unexpected_timer_is_deleted_without_advancing_stage() {
    for foreign in ["odd", r#"{"version":2,"stage":"canary","for_ms":1}"#] {
        let mut store = live();
        publish(&mut store, to_rollout());
        let before = value(&store, "rollout");
        store.put_all([(timer_key(SET), foreign.into(), LeaseId::NONE)]);
        let written = store.latest();
        assert_eq!(
            end_wait(&mut store, written),
            WaitOutcome::Obsolete,
            "{foreign}"
        );
        assert_eq!((value(&store, "rollout"), timer(&store)), (before, None));
    }
}

#[test]
fn key_without_lease_does_not_reserve_client_name() {
    let mut store = live();
    store.put_all([(below(SET, b"clients/a"), "1 Applied".into(), LeaseId::NONE)]);
    let outcome = ack(&mut store, "a", 1, AckStatus::Applied);
    assert!(
        matches!(outcome, AckOutcome::Recorded { revision, .. } if revision == store.latest()),
        "{outcome:?}"
    );
    store.revoke(LEASE);
    assert_eq!(
        value(&store, "clients/a"),
        None,
        "the report has moved to the session"
    );
}

#[test]
fn duplicate_ack_writes_nothing() {
    let mut store = live();
    let first = ack(&mut store, "a", 1, AckStatus::Applied);
    let before = store.clone();
    assert_eq!(
        first,
        AckOutcome::Recorded {
            revision: store.latest(),
            is_new: true,
            is_first_failure: false,
            kept: None
        }
    );
    let second = ack(&mut store, "a", 1, AckStatus::Applied);
    assert_eq!(
        second,
        AckOutcome::Recorded {
            revision: store.latest(),
            is_new: false,
            is_first_failure: false,
            kept: value(&store, "clients/a").map(Bytes::from)
        }
    );
    assert_eq!(store, before);
    assert_eq!(
        ack(&mut store, "a", 9, AckStatus::Applied),
        AckOutcome::NoSuchRelease
    );
    let other = LeaseId::new(8);
    store.grant(other, 10);
    let report = Acknowledge {
        set: set(),
        client: "a".into(),
        lease: other,
        version: 1,
        value: "".into(),
    };
    let conflict = AckOutcome::Conflict { lease: LEASE };
    assert_eq!(
        store.run(report),
        conflict,
        "another process has the same name"
    );
    store.revoke(LEASE);
    assert_eq!(
        value(&store, "clients/a"),
        None,
        "the report ends with the session"
    );
    assert_eq!(
        ack(&mut store, "a", 1, AckStatus::Applied),
        AckOutcome::SessionExpired
    );
}

#[test]
fn acks_deleted_by_one_publish_are_limited_in_total_size() {
    let mut store = live();
    let acks = below(SET, b"acks/0000000000000001/");
    let large = Bytes::from(vec![b'x'; 200_000]);
    store.put_all((10..30).map(|client| {
        (
            below(&acks, client.to_string().as_bytes()),
            large.clone(),
            LeaseId::NONE,
        )
    }));
    let left = |store: &MemoryLedger| store.range(&KeyRange::prefix(acks.clone())).count();
    publish(&mut store, to_rollout());
    assert_eq!(
        left(&store),
        14,
        "the sixth value reaches the limit of 1 MiB"
    );
    ack(&mut store, "a", 2, AckStatus::Applied);
    assert_eq!(left(&store), 12, "later commands delete the rest");
}

fn uncounted(client: &'static str, lease: LeaseId) -> Acknowledge {
    Acknowledge {
        set: set(),
        client: client.into(),
        lease,
        version: 1,
        value: Acknowledge::UNCOUNTED,
    }
}

#[test]
fn uncounted_client_leaves_rollout_and_its_namesake_alone() {
    let mut store = baking();
    let before = (
        rollout(&store),
        timer(&store),
        value(&store, "clients/canary"),
    );
    let laptop = LeaseId::new(8);
    store.grant(laptop, 10);
    for expected in [true, false] {
        let outcome = store.run(uncounted("canary", laptop));
        assert!(matches!(outcome, AckOutcome::Recorded { is_new, .. } if is_new == expected));
    }
    assert!(value(&store, "uncounted/canary/8").is_some());
    store.revoke(laptop);
    assert_eq!(value(&store, "uncounted/canary/8"), None);
    let after = (
        rollout(&store),
        timer(&store),
        value(&store, "clients/canary"),
    );
    assert_eq!(before, after);
}

#[test]
fn session_is_either_counted_or_uncounted() {
    let mut store = baking();
    store.run(uncounted("canary", LEASE));
    assert_eq!(value(&store, "clients/canary"), None);
    let left = rollout(&store);
    assert_eq!((left.selected(), left.tally.failed), (0, 0));
    ack(&mut store, "canary", 2, AckStatus::Applied);
    assert_eq!(value(&store, "uncounted/canary/7"), None);
    assert_eq!(rollout(&store).tally.applied, 1);
}

#[test]
fn no_client_is_uncounted_before_cluster_version_2() {
    let mut store = live();
    store.cluster_version = ::model::ClusterVersion::OLDEST;
    store.run(uncounted("web", LEASE));
    assert!(value(&store, "clients/web").is_some());
    assert_eq!(value(&store, "uncounted/web/7"), None);
}

//! Rollouts: steps, failures, timers and acknowledgements.

use super::*;

/// A store whose rollout waits for the bake time of its first step.
fn baking() -> MemoryLedger {
    let mut store = live();
    let mut plan = plan(OnFailure::Halt);
    plan.steps[0].bake_ms = 7;
    publish(&mut store, release(Some(plan)));
    ack(&mut store, "a", 2, AckStatus::Applied);
    store
}

#[test]
fn a_rollout_moves_on_with_the_reports() {
    let mut store = live();
    publish(&mut store, to_rollout(OnFailure::Halt));
    assert_eq!((rollout(&store).step, rollout(&store).base), (0, Some(1)));
    ack(&mut store, "a", 1, AckStatus::Applied);
    assert_eq!(
        rollout(&store).tally.applied,
        0,
        "a report on another release"
    );
    ack(&mut store, "a", 2, AckStatus::Applied);
    ack(&mut store, "a", 2, AckStatus::Applied);
    assert_eq!(
        (rollout(&store).step, rollout(&store).tally.applied),
        (1, 1),
        "a repeated report counts once"
    );
    assert_eq!(
        move_label(&mut store, 1, None),
        LabelOutcome::RolloutActive { version: 2 }
    );
    assert_eq!(
        publish(&mut store, release(None)),
        PublishOutcome::RolloutActive { version: 2 }
    );
    ack(&mut store, "b", 2, AckStatus::Applied);
    assert_eq!(value(&store, "labels/live").as_deref(), Some("1"));
    let before = store.latest();
    ack(&mut store, "c", 2, AckStatus::Applied);
    assert_eq!(
        store.latest(),
        before.next(),
        "the report and what it decides are one revision"
    );
    assert_eq!(rollout(&store).state, RolloutState::Completed);
    assert_eq!(value(&store, "labels/live").as_deref(), Some("2"));
}

#[test]
fn forged_counts_do_not_overflow() {
    for status in [AckStatus::Applied, AckStatus::Failed] {
        let mut store = live();
        publish(&mut store, to_rollout(OnFailure::Halt));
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
fn an_event_shows_the_state_that_a_rollout_reaches() {
    let mut store = live();
    publish(&mut store, to_rollout(OnFailure::Halt));
    let rollout_key = below(SET, b"rollout");
    let Ok(begun) = store.get(&rollout_key);
    ack(&mut store, "a", 2, AckStatus::Applied);
    let Ok(reported) = store.get(&rollout_key);
    control(&mut store, 2, RolloutAction::Pause);
    let Ok(paused) = store.get(&rollout_key);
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
    assert_eq!(reached(&reported, &paused), Some(RolloutState::Paused));
    let other = paused.map(|kv| KeyValue { key: set(), ..kv });
    assert_eq!(reached(&None, &other), None);
    let numbers = RolloutState::ALL.map(|state| state as usize);
    assert_eq!(numbers, [0, 1, 2, 3, 4, 5]);
}

#[test]
fn only_the_beginning_of_a_rollout_is_parsed_for_its_state() {
    let kv = |other: &str, rest: &str| {
        let value = format!(r#"{{"version":2,"other":"{other}","state":"paused","step":{rest}"#);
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
    let paused = Some(RolloutState::Paused);
    assert_eq!(reached(None, kv("", &long)), paused);
    assert_eq!(reached(Some(kv("", &long)), kv("", "0}")), None);
    assert_eq!(
        reached(Some(kv(&long, "0}")), kv("", "0}")),
        paused,
        "the earlier value is foreign"
    );
}

#[test]
fn failures_halt_or_roll_back() {
    for (on_failure, state) in [
        (OnFailure::Halt, RolloutState::Halted),
        (OnFailure::Rollback, RolloutState::RolledBack),
    ] {
        let mut store = live();
        publish(&mut store, to_rollout(on_failure));
        ack(&mut store, "a", 2, AckStatus::Failed);
        assert_eq!(rollout(&store).state, RolloutState::Running);
        store.revoke(LEASE);
        store.grant(LEASE, 10);
        ack(&mut store, "a", 2, AckStatus::Failed);
        assert_eq!(
            rollout(&store).tally.failed,
            1,
            "a client that fails, restarts and fails again is one failure"
        );
        ack(&mut store, "b", 2, AckStatus::Rejected);
        assert_eq!(rollout(&store).state, state);
        assert_eq!(value(&store, "labels/live").as_deref(), Some("1"));
        let resumed = control(&mut store, 2, RolloutAction::Resume);
        match on_failure {
            OnFailure::Halt => assert!(matches!(resumed, ControlOutcome::Done(_)), "{resumed:?}"),
            OnFailure::Rollback => {
                assert!(matches!(resumed, ControlOutcome::Ended(_)), "{resumed:?}")
            }
        }
    }
}

#[test]
fn a_client_that_recovers_is_no_failure_any_more() {
    let mut store = live();
    publish(&mut store, to_rollout(OnFailure::Halt));
    ack(&mut store, "a", 2, AckStatus::Failed);
    ack(&mut store, "a", 2, AckStatus::Applied);
    assert_eq!(
        (rollout(&store).tally.applied, rollout(&store).tally.failed),
        (1, 0)
    );
}

#[test]
fn a_rollout_is_paused_resumed_and_ended() {
    let mut store = live();
    assert_eq!(
        control(&mut store, 1, RolloutAction::Abort),
        ControlOutcome::NoRollout
    );
    publish(&mut store, to_rollout(OnFailure::Halt));
    assert!(matches!(
        control(&mut store, 1, RolloutAction::Abort),
        ControlOutcome::Another(_)
    ));
    control(&mut store, 2, RolloutAction::Pause);
    for client in ["a", "b", "c"] {
        ack(&mut store, client, 2, AckStatus::Applied);
    }
    assert_eq!(
        (rollout(&store).state, rollout(&store).tally.applied),
        (RolloutState::Paused, 3)
    );
    let mut resumed = store.clone();
    control(&mut resumed, 2, RolloutAction::Resume);
    assert_eq!(
        rollout(&resumed).state,
        RolloutState::Completed,
        "what was reported in the meantime counts"
    );
    control(&mut store, 2, RolloutAction::Abort);
    let aborted = store.clone();
    assert!(matches!(
        control(&mut store, 2, RolloutAction::Abort),
        ControlOutcome::Done(_)
    ));
    assert_eq!(store, aborted, "a repetition changes nothing");
    assert!(matches!(
        control(&mut store, 2, RolloutAction::Resume),
        ControlOutcome::Ended(_)
    ));
    assert_eq!(
        publish(&mut store, to_rollout(OnFailure::Halt)),
        PublishOutcome::Published { version: 3 }
    );
}

/// A command that deleted the reports of all clients at once would delay other commands.
#[test]
fn reports_on_earlier_rollouts_go_in_parts() {
    let mut store = live();
    publish(&mut store, to_rollout(OnFailure::Halt));
    let acks = |store: &MemoryLedger| store.range(&KeyRange::prefix(acks_prefix(SET, 2))).count();
    let reports =
        (0..1100).map(|client| below(&acks_prefix(SET, 2), format!("{client:04}").as_bytes()));
    store.put_all(reports.map(|key| (key, "applied".into(), LeaseId::NONE)));
    control(&mut store, 2, RolloutAction::Abort);
    publish(&mut store, to_rollout(OnFailure::Halt));
    assert_eq!(acks(&store), 100);
    ack(&mut store, "a", 3, AckStatus::Failed);
    assert_eq!(acks(&store), 98);
    control(&mut store, 3, RolloutAction::Abort);
    publish(&mut store, to_rollout(OnFailure::Halt));
    assert_eq!(acks(&store), 0);
    assert_eq!(value(&store, "acks/0000000000000003/a"), None);
    assert_eq!(rollout(&store).forgotten, "acks/0000000000000004/");
}

#[test]
fn a_rollout_that_fails_or_is_aborted_leaves_the_draft() {
    let before = [
        ("changed", "1"),
        ("edited", "1"),
        ("gone", "1"),
        ("same", "1"),
    ];
    for is_aborted in [true, false] {
        let mut store = live_with(&before);
        let release = [
            ("changed", "2"),
            ("edited", "2"),
            ("new", "2"),
            ("same", "1"),
        ];
        edit(&mut store, vec![write("items/gone", None)], vec![]);
        roll_out(&mut store, OnFailure::Rollback, &release);
        edit(
            &mut store,
            vec![
                write("items/edited", Some("3")),
                write("items/same", Some("3")),
            ],
            vec![],
        );
        let revision = store.latest();
        if is_aborted {
            control(&mut store, 2, RolloutAction::Abort);
        } else {
            ack(&mut store, "a", 2, AckStatus::Failed);
            ack(&mut store, "b", 2, AckStatus::Failed);
        }
        let draft = ["changed", "edited", "gone", "new", "same"]
            .map(|key| value(&store, &format!("items/{key}")));
        let draft = draft.each_ref().map(Option::as_deref);
        assert_eq!(
            draft,
            [Some("1"), Some("3"), Some("1"), None, Some("3")],
            "aborted: {is_aborted}"
        );
        let TakenBack { reverted, kept } = rollout(&store).taken_back;
        assert_eq!(
            (reverted.join(" "), kept.join(" ")),
            ("changed gone new".to_owned(), "edited".to_owned())
        );
        let items = KeyRange::prefix(below(SET, b"items/"));
        let mut written = store
            .range(&items)
            .map(|kv| kv.mod_revision)
            .filter(|at| *at > revision);
        assert!(
            written.all(|at| at == store.latest()),
            "with the end of the rollout"
        );
    }
}

/// Other commands wait while the draft loses the changes.
#[test]
fn an_abort_reverts_only_a_release_within_the_bounds() {
    let numbered = |count: usize| {
        (0..count)
            .map(|number| number.to_string())
            .collect::<Vec<_>>()
    };
    let cases = [
        (numbered(REVERTED_MAX), true),
        (numbered(REVERTED_MAX + 1), false),
        (vec!["0".repeat(4096)], false),
    ];
    for (names, is_reverted) in cases {
        let mut store = live();
        let items: Vec<_> = names.iter().map(|name| (name.as_str(), "1")).collect();
        roll_out(&mut store, OnFailure::Halt, &items[..1]);
        // Another client replaces the release.
        store.put_all([(release_key(SET, 2), content(&items).write(), LeaseId::NONE)]);
        control(&mut store, 2, RolloutAction::Abort);
        assert_eq!(rollout(&store).state, RolloutState::Aborted);
        assert_eq!(
            value(&store, &format!("items/{}", names[0])).is_none(),
            is_reverted,
            "{} items",
            names.len()
        );
    }
}

/// The state machine refuses a command that reads too much.
#[test]
fn an_abort_does_not_read_all_of_a_draft_that_is_too_large() {
    let mut store = live();
    roll_out(&mut store, OnFailure::Halt, &[("a", "1"), ("b", "1")]);
    store.put_all([(
        below(SET, b"items/a"),
        vec![0; BYTES_MAX + 1].into(),
        LeaseId::NONE,
    )]);
    control(&mut store, 2, RolloutAction::Abort);
    let aborted = rollout(&store);
    assert_eq!(
        (aborted.state, aborted.taken_back.kept.join(" ")),
        (RolloutState::Aborted, "a b".to_owned())
    );
    assert_eq!(value(&store, "items/b").as_deref(), Some("1"));
}

#[test]
fn an_abort_leaves_the_draft_alone_if_the_release_or_its_base_was_deleted() {
    for deleted in [1, 2] {
        let mut store = live_with(&[("a", "1")]);
        roll_out(&mut store, OnFailure::Halt, &[("a", "2")]);
        store.delete_all(&[release_key(SET, deleted)]);
        control(&mut store, 2, RolloutAction::Abort);
        let aborted = rollout(&store);
        assert_eq!(
            (aborted.state, aborted.taken_back),
            (RolloutState::Aborted, TakenBack::default()),
            "{deleted}"
        );
        assert_eq!(value(&store, "items/a").as_deref(), Some("2"), "{deleted}");
    }
}

/// The draft has no earlier release to return to, and users have written all of it.
#[test]
fn the_draft_keeps_a_first_release_that_is_aborted() {
    let mut store = MemoryLedger::default();
    edit(&mut store, vec![write("items/a", Some("1"))], vec![]);
    let first = Publish {
        content: content(&[("a", "1")]).write(),
        base: None,
        ..to_rollout(OnFailure::Halt)
    };
    assert_eq!(
        publish(&mut store, first),
        PublishOutcome::Published { version: 1 }
    );
    control(&mut store, 1, RolloutAction::Abort);
    assert_eq!(value(&store, "items/a").as_deref(), Some("1"));
}

#[test]
fn a_rollback_reverts_the_release_and_keeps_later_edits() {
    let mut store = live_with(&[("a", "1"), ("b", "1")]);
    let second = Publish {
        content: content(&[("a", "2"), ("b", "2")]).write(),
        writes: vec![
            write("items/a", Some("2")),
            write("items/b", Some("2")),
            write("schema", Some("{}")),
        ],
        ..release(None)
    };
    publish(&mut store, second);
    edit(&mut store, vec![write("items/b", Some("3"))], vec![]);
    let back = Publish {
        content: content(&[("a", "1"), ("b", "1")]).write(),
        base: Some(2),
        rollback_to: Some(1),
        ..release(None)
    };
    assert_eq!(
        publish(&mut store, back),
        PublishOutcome::Published { version: 3 }
    );
    assert_eq!(
        (
            value(&store, "items/a").as_deref(),
            value(&store, "items/b").as_deref()
        ),
        (Some("1"), Some("3"))
    );
    assert_eq!(
        value(&store, "schema").as_deref(),
        Some("{}"),
        "neither release has it"
    );
}

#[test]
fn a_release_can_replace_a_rollout() {
    let mut store = live_with(&[("a", "1"), ("b", "1")]);
    roll_out(&mut store, OnFailure::Halt, &[("a", "2"), ("b", "2")]);
    let urgent = |aborts| Publish {
        writes: vec![write("items/b", Some("3"))],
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
    assert_eq!(value(&store, "labels/live").as_deref(), Some("3"));
    assert_eq!(
        (
            value(&store, "items/a").as_deref(),
            value(&store, "items/b").as_deref()
        ),
        (Some("1"), Some("3"))
    );
}

#[test]
fn a_step_ends_when_its_clients_have_stood_by_it_for_a_while() {
    let mut store = live();
    let mut baking = plan(OnFailure::Halt);
    baking.steps[0].bake_ms = 60_000;
    publish(&mut store, release(Some(baking)));
    assert_eq!(timer(&store), None, "it waits for clients, not for time");
    ack(&mut store, "a", 2, AckStatus::Applied);
    let (first, wait) = timer(&store).expect("a timer");
    assert_eq!(
        wait,
        Timer {
            version: 2,
            step: 0,
            since: Some(first.get()),
            for_ms: 60_000
        }
    );
    assert_eq!(
        (rollout(&store).step, rollout(&store).tally.bake.is_some()),
        (0, true)
    );
    ack(&mut store, "b", 2, AckStatus::Applied);
    assert_eq!(
        timer(&store),
        Some((first, wait)),
        "another report does not restart the time"
    );
    ack(&mut store, "a", 2, AckStatus::Failed);
    ack(&mut store, "b", 2, AckStatus::Rejected);
    assert_eq!(
        (rollout(&store).state, timer(&store)),
        (RolloutState::Halted, None)
    );
    ack(&mut store, "a", 2, AckStatus::Applied);
    control(&mut store, 2, RolloutAction::Resume);
    let (second, _) = timer(&store).expect("a timer");
    assert_eq!(
        end_wait(&mut store, first),
        WaitOutcome::Obsolete,
        "that timer was replaced"
    );
    assert_eq!(rollout(&store).step, 0);
    assert_eq!(end_wait(&mut store, second), WaitOutcome::Ended);
    assert_eq!((rollout(&store).step, timer(&store)), (1, None));
    assert_eq!(end_wait(&mut store, second), WaitOutcome::Obsolete);
}

#[test]
fn a_rollout_to_some_clients_waits_for_an_operator() {
    let mut store = live();
    let mut some = plan(OnFailure::Rollback);
    some.steps.truncate(1);
    some.steps[0].bake_ms = 60_000;
    publish(&mut store, release(Some(some)));
    ack(&mut store, "a", 2, AckStatus::Applied);
    assert!(!rollout(&store).is_ready, "its bake time has not passed");
    let (written, _) = timer(&store).expect("a timer");
    end_wait(&mut store, written);
    let ready = |store: &MemoryLedger| {
        (
            rollout(store).state,
            rollout(store).is_ready,
            timer(store).is_some(),
        )
    };
    assert_eq!(ready(&store), (RolloutState::Running, true, false));
    control(&mut store, 2, RolloutAction::Pause);
    control(&mut store, 2, RolloutAction::Resume);
    assert_eq!(ready(&store), (RolloutState::Running, true, false));
    assert_eq!(
        value(&store, "labels/live").as_deref(),
        Some("1"),
        "the other clients keep their release"
    );
    let mut failed = store.clone();
    ack(&mut failed, "a", 2, AckStatus::Failed);
    ack(&mut failed, "b", 2, AckStatus::Failed);
    assert_eq!(
        rollout(&failed).state,
        RolloutState::RolledBack,
        "failures still count"
    );
    control(&mut store, 2, RolloutAction::Promote);
    assert_eq!(rollout(&store).state, RolloutState::Completed);
    assert_eq!(value(&store, "labels/live").as_deref(), Some("2"));
}

#[test]
fn a_promotion_ends_a_rollout_in_any_state() {
    let mut halted = live();
    publish(&mut halted, to_rollout(OnFailure::Halt));
    let mut paused = halted.clone();
    control(&mut paused, 2, RolloutAction::Pause);
    for client in ["a", "b"] {
        ack(&mut halted, client, 2, AckStatus::Failed);
    }
    for mut store in [baking(), halted, paused] {
        assert!(matches!(
            control(&mut store, 2, RolloutAction::Promote),
            ControlOutcome::Done(_)
        ));
        assert_eq!(timer(&store), None);
        assert_eq!(value(&store, "labels/live").as_deref(), Some("2"));
        let promoted = store.clone();
        control(&mut store, 2, RolloutAction::Promote);
        assert_eq!(store, promoted, "a repetition changes nothing");
    }
}

#[test]
fn a_timer_without_its_rollout_goes() {
    let mut store = baking();
    store.delete_all(&[below(SET, b"rollout")]);
    let (written, _) = timer(&store).expect("a timer");
    assert_eq!(end_wait(&mut store, written), WaitOutcome::Obsolete);
    assert_eq!(timer(&store), None);
}

#[test]
fn a_timer_for_which_the_rollout_does_not_wait_goes_and_ends_no_step() {
    for foreign in ["odd", r#"{"version":2,"step":0,"for_ms":1}"#] {
        let mut store = live();
        publish(&mut store, to_rollout(OnFailure::Halt));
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
fn a_key_without_a_lease_does_not_reserve_the_name_of_a_client() {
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
fn an_acknowledgement_repeated_writes_nothing() {
    let mut store = live();
    let first = ack(&mut store, "a", 1, AckStatus::Applied);
    let before = store.clone();
    assert_eq!(
        first,
        AckOutcome::Recorded {
            revision: store.latest(),
            is_new: true
        }
    );
    let second = ack(&mut store, "a", 1, AckStatus::Applied);
    assert_eq!(
        second,
        AckOutcome::Recorded {
            revision: store.latest(),
            is_new: false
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
fn a_release_deletes_few_large_acknowledgements() {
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
    publish(&mut store, to_rollout(OnFailure::Halt));
    assert_eq!(
        left(&store),
        14,
        "the sixth value reaches the limit of 1 MiB"
    );
    ack(&mut store, "a", 2, AckStatus::Applied);
    assert_eq!(left(&store), 12, "later commands delete the rest");
}

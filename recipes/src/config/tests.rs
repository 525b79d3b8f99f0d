//! The effects of each command on the keys, case by case, and random histories against a model
//! without keys.

mod health;
mod model_tests;
mod rollouts;
mod secrets;

use ::model::{Event, EventKind, KeyRange, KeyValue, LeaseId, Revision};
use bytes::Bytes;

use super::keys::below;
use super::*;
use crate::testing::MemoryLedger;
use crate::{Invalid, Ledger, RemoveOutcome};

pub(super) const SET: &[u8] = b"/default/config/shop/prod/";
pub(super) const LEASE: LeaseId = LeaseId::new(7);

pub(super) fn set() -> Bytes {
    Bytes::from_static(SET)
}

pub(super) fn value(store: &MemoryLedger, key: &str) -> Option<String> {
    let Ok(kv) = store.get(&below(SET, key.as_bytes()));
    kv.map(|kv| String::from_utf8_lossy(&kv.value).into_owned())
}

pub(super) fn write(key: &str, value: Option<&str>) -> Write {
    Write {
        key: key.to_owned().into(),
        value: value.map(|value| value.to_owned().into()),
    }
}

pub(super) fn edit(
    store: &mut MemoryLedger,
    writes: Vec<Write>,
    conditions: Vec<Condition>,
) -> EditOutcome {
    store.run(EditDraft {
        set: set(),
        writes,
        conditions,
        draft: None,
    })
}

/// Content with items that have no media types.
pub(super) fn content(items: &[(&str, &str)]) -> Content {
    let item = |value: &str| Item {
        value: value.to_owned().into(),
        content_type: None,
    };
    let items = items
        .iter()
        .map(|(key, value)| ((*key).to_owned(), item(value)));
    Content {
        items: items.collect(),
        schema: None,
    }
}

/// A release without items, based on the live release of these tests' stores.
pub(super) fn release(rollout: Option<Plan>) -> Publish {
    Publish {
        set: set(),
        content: content(&[]).write(),
        about: "{}".into(),
        base: Some(1),
        writes: vec![],
        rollback_to: None,
        draft: None,
        expect: None,
        aborts: None,
        rollout,
    }
}

pub(super) fn publish(store: &mut MemoryLedger, publish: Publish) -> PublishOutcome {
    store.run(publish)
}

/// Result of a client with a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum AckStatus {
    Applied,
    Failed,
    Rejected,
}

fn report(version: u64, status: AckStatus) -> String {
    serde_json::json!({"version": version, "status": status}).to_string()
}

pub(super) fn ack(
    store: &mut MemoryLedger,
    client: &str,
    version: u64,
    status: AckStatus,
) -> AckOutcome {
    let value = report(version, status).into();
    let ack = Acknowledge {
        set: set(),
        client: client.to_owned().into(),
        lease: LEASE,
        version,
        value,
    };
    store.run(ack)
}

pub(super) fn control(
    store: &mut MemoryLedger,
    version: u64,
    action: RolloutAction,
) -> ControlOutcome {
    store.run(ControlRollout {
        set: set(),
        version,
        action,
    })
}

pub(super) fn move_label(
    store: &mut MemoryLedger,
    version: u64,
    expect: Option<Expect>,
) -> LabelOutcome {
    let label = MoveLabel {
        set: set(),
        version,
        expect,
    };
    store.run(label)
}

pub(super) fn rollout(store: &MemoryLedger) -> Rollout {
    let Ok(rollout) = Rollout::read(store, SET);
    rollout.expect("there is a rollout")
}

/// A plan with two steps: one acknowledgement for the first, three for the second, one failure
/// allowed.
pub(super) fn plan(on_failure: OnFailure) -> Plan {
    let step = |percent, min_acks| Step {
        scope: Scope::Percent(percent),
        min_acks: Some(min_acks),
        bake_ms: 0,
        timeout_ms: 600_000,
        max_failures: MaxFailures::Count(1),
    };
    Plan {
        steps: vec![step(10, 1), step(100, 3)],
        on_failure,
    }
}

pub(super) fn to_rollout(on_failure: OnFailure) -> Publish {
    release(Some(plan(on_failure)))
}

/// The bake timer of the set, and the revision at which it was set.
pub(super) fn timer(store: &MemoryLedger) -> Option<(Revision, Timer)> {
    let Ok(kv) = store.get(&timer_key(SET));
    kv.map(|kv| (kv.mod_revision, Timer::parse(&kv.value).expect("a timer")))
}

pub(super) fn end_wait(store: &mut MemoryLedger, written: Revision) -> WaitOutcome {
    store.run(EndWait {
        set: set(),
        kind: TimerKind::Bake,
        written,
    })
}

/// A store with a session and a live first release.
fn live() -> MemoryLedger {
    live_with(&[])
}

/// A published set with these items in the release and in the draft.
fn live_with(items: &[(&str, &str)]) -> MemoryLedger {
    let mut store = MemoryLedger::default();
    assert!(store.grant(LEASE, 10));
    let writes = items
        .iter()
        .map(|(key, value)| write(&format!("items/{key}"), Some(value)));
    let first = Publish {
        content: content(items).write(),
        base: None,
        writes: writes.collect(),
        ..release(None)
    };
    assert_eq!(
        publish(&mut store, first),
        PublishOutcome::Published { version: 1 }
    );
    store
}

/// Begins a rollout of these items, which are also in the draft.
fn roll_out(store: &mut MemoryLedger, on_failure: OnFailure, items: &[(&str, &str)]) {
    let writes = items
        .iter()
        .map(|(key, value)| write(&format!("items/{key}"), Some(value)))
        .collect();
    let release = Publish {
        content: content(items).write(),
        writes,
        ..to_rollout(on_failure)
    };
    assert!(matches!(
        publish(store, release),
        PublishOutcome::Published { .. }
    ));
}

/// Adds a release that never becomes live.
fn publish_aborted(store: &mut MemoryLedger, items: &[(&str, &str)]) {
    roll_out(store, OnFailure::Halt, items);
    let version = rollout(store).version;
    control(store, version, RolloutAction::Abort);
}

/// The encoded content of a release with this many items.
fn numbered_content(count: usize) -> Bytes {
    let names: Vec<_> = (0..count).map(|number| number.to_string()).collect();
    let items: Vec<_> = names.iter().map(|name| (name.as_str(), "1")).collect();
    content(&items).write()
}

#[test]
fn the_command_refuses_a_release_beyond_its_limits() {
    let rollback = Publish {
        rollback_to: Some(1),
        ..release(None)
    };
    for (command, count_max, limit) in [
        (release(None), ITEMS_MAX, ReleaseLimit::Items),
        (
            to_rollout(OnFailure::Halt),
            REVERTED_MAX,
            ReleaseLimit::Changes,
        ),
        (rollback, REVERTED_MAX, ReleaseLimit::Changes),
    ] {
        let with_items = |count| Publish {
            content: numbered_content(count),
            ..command.clone()
        };
        let mut store = live();
        assert_eq!(
            publish(&mut store, with_items(count_max + 1)),
            PublishOutcome::TooLarge(limit)
        );
        assert_eq!(store, live());
        assert_eq!(
            publish(&mut store, with_items(count_max)),
            PublishOutcome::Published { version: 2 }
        );
    }
}

#[test]
fn only_the_live_release_and_the_newest_one_cannot_be_deleted() {
    let mut store = live();
    publish_aborted(&mut store, &[]);
    publish(&mut store, to_rollout(OnFailure::Halt));
    let outcomes = [1, 2, 3].map(|version| {
        store.run(RemoveRelease {
            set: set(),
            version,
        })
    });
    assert_eq!(
        outcomes,
        [
            RemoveOutcome::InUse,
            RemoveOutcome::Removed,
            RemoveOutcome::InUse
        ]
    );
}

#[test]
fn an_edit_is_one_revision() {
    let mut store = MemoryLedger::default();
    let writes = vec![
        write("items/a", Some("1")),
        write("meta/a", Some("m")),
        write("items/b", None),
    ];
    let before = store.latest();
    assert_eq!(
        edit(&mut store, writes, vec![]),
        EditOutcome::Edited {
            before: vec![Revision::ZERO; 3]
        }
    );
    assert_eq!(store.latest(), before.next());
    assert_eq!(value(&store, "items/a").as_deref(), Some("1"));
    let written = store.latest();
    assert_eq!(
        edit(&mut store, vec![write("items/a", None)], vec![]),
        EditOutcome::Edited {
            before: vec![written]
        }
    );
    assert_eq!(value(&store, "items/a"), None);
}

#[test]
fn an_edit_happens_only_as_expected() {
    let mut store = MemoryLedger::default();
    edit(&mut store, vec![write("items/a", Some("1"))], vec![]);
    let now = store.latest();
    let cases = [
        (Expect::Absent, false),
        (Expect::Present, true),
        (Expect::WrittenAt(vec![now]), true),
        (Expect::WrittenAt(vec![now.next()]), false),
        (Expect::NotWrittenAt(vec![now]), false),
        (Expect::NotWrittenAt(vec![now.next()]), true),
    ];
    for (expect, holds) in cases {
        let mut store = store.clone();
        let condition = Condition {
            key: "items/a".into(),
            expect: expect.clone(),
        };
        let outcome = edit(
            &mut store,
            vec![write("items/a", Some("2"))],
            vec![condition],
        );
        let conflict = EditOutcome::Conflict {
            key: "items/a".into(),
            current: now,
        };
        assert_eq!(outcome == conflict, !holds, "{expect:?}");
        assert_eq!(
            value(&store, "items/a").as_deref(),
            Some(if holds { "2" } else { "1" })
        );
    }
}

#[test]
fn only_a_draft_can_be_edited() {
    let edit_of = |writes| EditDraft {
        set: set(),
        writes,
        conditions: vec![],
        draft: None,
    };
    let check = |key: &str| edit_of(vec![write(key, None)]).check();
    for key in ["items/a", "items/a/b", "meta/a", "schema"] {
        assert_eq!(check(key), Ok(()), "{key}");
    }
    for key in [
        "",
        "items/",
        "meta/",
        "removed",
        "releases/0000000000000001",
        "latest",
        "labels/live",
        "rollout",
    ] {
        assert_eq!(check(key), Err(Invalid::BadName), "{key}");
    }
    let twice = vec![write("schema", None), write("schema", Some("x"))];
    assert_eq!(edit_of(twice).check(), Err(Invalid::WrittenTwice));
}

#[test]
fn the_writes_and_the_conditions_of_an_edit_are_bounded() {
    let check = |writes: usize, conditions: usize| {
        let condition = Condition {
            key: "schema".into(),
            expect: Expect::Absent,
        };
        let edit = EditDraft {
            set: set(),
            writes: (0..writes)
                .map(|number| write(&format!("items/{number}"), None))
                .collect(),
            conditions: vec![condition; conditions],
            draft: None,
        };
        edit.check()
    };
    assert_eq!(check(WRITES_MAX, WRITES_MAX), Ok(()));
    assert_eq!(check(WRITES_MAX + 1, 0), Err(Invalid::TooMany));
    assert_eq!(check(0, WRITES_MAX + 1), Err(Invalid::TooMany));
}

#[test]
fn a_release_is_a_key_written_once() {
    let mut store = live();
    let first = value(&store, "releases/0000000000000001");
    // Another client lowers `latest`.
    store.put_all([(below(SET, b"latest"), "0".into(), LeaseId::NONE)]);
    let again = Publish {
        content: content(&[("other", "1")]).write(),
        ..release(None)
    };
    assert_eq!(
        publish(&mut store, again),
        PublishOutcome::Published { version: 2 }
    );
    assert_eq!(value(&store, "releases/0000000000000001"), first);
    assert_eq!(value(&store, "latest").as_deref(), Some("2"));
    move_label(&mut store, 1, None);
    store.put_all(
        (3..=1003).map(|version| (release_key(SET, version), Bytes::new(), LeaseId::NONE)),
    );
    assert_eq!(
        publish(&mut store, release(None)),
        PublishOutcome::Conflict { latest: 2 }
    );
}

#[test]
fn a_release_and_all_that_belongs_to_it_is_one_revision() {
    let mut store = live();
    let before = store.latest();
    let writes = vec![write("items/a", Some("1")), write("schema", Some("{}"))];
    publish(
        &mut store,
        Publish {
            writes,
            ..release(None)
        },
    );
    assert_eq!(store.latest(), before.next());
    let range = KeyRange::prefix(set());
    let written = store
        .range(&range)
        .filter(|kv| kv.mod_revision == store.latest());
    let keys: Vec<_> = written
        .map(|kv| String::from_utf8_lossy(&kv.key[SET.len()..]).into_owned())
        .collect();
    let expected = [
        "about/0000000000000002",
        "items/a",
        "labels/live",
        "latest",
        "releases/0000000000000002",
        "schema",
    ];
    assert_eq!(keys, expected);
}

#[test]
fn the_published_content_is_the_validated_one() {
    let mut store = live();
    edit(
        &mut store,
        vec![write("items/a", Some("1")), write("items/b", Some("1"))],
        vec![],
    );
    let of_draft = Publish {
        draft: Some(store.latest()),
        ..release(None)
    };
    let mut untouched = store.clone();
    assert_eq!(
        publish(&mut untouched, of_draft.clone()),
        PublishOutcome::Published { version: 2 }
    );
    for writes in [
        vec![write("items/a", Some("1"))],
        vec![write("items/b", None)],
        vec![write("items/b", None), write("items/c", Some("1"))],
        vec![write("schema", Some("{}"))],
        vec![write("meta/a", Some("m"))],
    ] {
        let mut changed = store.clone();
        edit(&mut changed, writes.clone(), vec![]);
        let before = changed.clone();
        assert_eq!(
            publish(&mut changed, of_draft.clone()),
            PublishOutcome::Outdated,
            "{writes:?}"
        );
        let edit = EditDraft {
            set: set(),
            writes,
            conditions: vec![],
            draft: of_draft.draft,
        };
        assert_eq!(changed.run(edit), EditOutcome::DraftChanged);
        assert_eq!(changed, before);
    }
    let mut moved = store.clone();
    publish(&mut moved, release(None));
    assert_eq!(
        publish(&mut moved, of_draft),
        PublishOutcome::Outdated,
        "its changes are against another release"
    );
}

/// Other commands wait while a draft is compared.
#[test]
fn a_draft_with_too_many_items_cannot_be_published() {
    let mut store = live();
    let items = (0..ITEMS_MAX).map(|number| below(SET, format!("items/{number}").as_bytes()));
    store.put_all(items.map(|key| (key, Bytes::new(), LeaseId::NONE)));
    let publish_now = |store: &mut MemoryLedger| {
        let draft = Some(store.latest());
        publish(
            store,
            Publish {
                draft,
                ..release(None)
            },
        )
    };
    assert_eq!(
        publish_now(&mut store),
        PublishOutcome::Published { version: 2 }
    );
    move_label(&mut store, 1, None);
    store.put_all([(below(SET, b"items/more"), Bytes::new(), LeaseId::NONE)]);
    assert_eq!(publish_now(&mut store), PublishOutcome::Outdated);
}

#[test]
fn a_draft_whose_items_and_metadata_are_too_large_together_cannot_be_published() {
    for (meta, outcome) in [
        ("m", PublishOutcome::Published { version: 2 }),
        ("mm", PublishOutcome::Outdated),
    ] {
        let mut store = live();
        store.put_all([
            (
                below(SET, b"items/a"),
                vec![0; BYTES_MAX - 1].into(),
                LeaseId::NONE,
            ),
            (below(SET, b"meta/a"), meta.into(), LeaseId::NONE),
        ]);
        let of_draft = Publish {
            draft: Some(store.latest()),
            ..release(None)
        };
        assert_eq!(publish(&mut store, of_draft), outcome);
    }
}

#[test]
fn a_release_follows_the_one_that_was_meant() {
    let mut store = live();
    let after = |expect| Publish {
        expect: Some(expect),
        ..release(None)
    };
    assert_eq!(
        publish(&mut store, after(0)),
        PublishOutcome::Conflict { latest: 1 }
    );
    assert_eq!(
        publish(&mut store, after(1)),
        PublishOutcome::Published { version: 2 }
    );
    assert_eq!(
        publish(&mut store, after(1)),
        PublishOutcome::Conflict { latest: 2 }
    );
}

#[test]
fn a_label_names_an_existing_release() {
    let mut store = live();
    publish_aborted(&mut store, &[]);
    assert_eq!(move_label(&mut store, 3, None), LabelOutcome::NoSuchRelease);
    let moved = store.latest();
    assert_eq!(
        move_label(&mut store, 2, Some(Expect::Absent)),
        LabelOutcome::Conflict {
            current: Revision::new(2)
        }
    );
    assert_eq!(
        move_label(&mut store, 2, Some(Expect::Present)),
        LabelOutcome::Moved { is_new: false }
    );
    assert_eq!(store.latest(), moved.next());
    let moved = store.latest();
    assert_eq!(
        move_label(&mut store, 2, None),
        LabelOutcome::Moved { is_new: false }
    );
    assert_eq!(store.latest(), moved, "a repetition changes nothing");
}

#[test]
fn invalid_commands_are_refused_in_any_state() {
    let plan_of = |scope, min_acks| Plan {
        steps: vec![Step {
            scope,
            min_acks: Some(min_acks),
            bake_ms: 0,
            timeout_ms: 1,
            max_failures: MaxFailures::Count(0),
        }],
        on_failure: OnFailure::Halt,
    };
    let mut endless = plan(OnFailure::Halt);
    endless.steps[0].bake_ms = BAKE_MS_MAX + 1;
    let no_labels = Scope::Selector(std::collections::BTreeMap::new());
    for plan in [
        Plan {
            steps: vec![],
            on_failure: OnFailure::Halt,
        },
        plan_of(Scope::Percent(0), 1),
        plan_of(Scope::Percent(101), 1),
        plan_of(Scope::Percent(1), 0),
        plan_of(no_labels, 1),
        endless,
    ] {
        let publish = release(Some(plan));
        assert_eq!(publish.check(), Err(Invalid::BadPlan));
    }
    for set in ["", "no-slash"] {
        assert!(
            Publish {
                set: set.into(),
                ..release(None)
            }
            .check()
            .is_err(),
            "{set}"
        );
    }
}

#[test]
fn foreign_values_break_nothing() {
    let mut store = live();
    for (key, value) in [
        ("latest", "x"),
        ("labels/live", "\u{0}"),
        ("rollout", "{}"),
        ("items/", "odd"),
    ] {
        store.put_all([(
            below(SET, key.as_bytes()),
            value.to_owned().into(),
            LeaseId::NONE,
        )]);
    }
    let release = Publish {
        base: None,
        ..to_rollout(OnFailure::Halt)
    };
    assert_eq!(
        publish(&mut store, release),
        PublishOutcome::Published { version: 2 }
    );
    store.put_all([(release_key(SET, 2), "odd".into(), LeaseId::NONE)]);
    assert!(matches!(
        control(&mut store, 2, RolloutAction::Abort),
        ControlOutcome::Done(_)
    ));
}

fn releases(store: &MemoryLedger) -> Vec<u64> {
    let all = KeyRange::prefix(below(SET, b"releases/"));
    store
        .range(&all)
        .filter_map(|kv| version_of_release(&kv.key))
        .collect()
}

#[test]
fn a_set_keeps_its_newest_releases_and_the_live_one() {
    let mut store = live();
    for _ in 2..=150 {
        publish_aborted(&mut store, &[]);
    }
    assert_eq!(
        releases(&store),
        Vec::from_iter([1].into_iter().chain(51..=150))
    );

    let large = "x".repeat(1 << 19);
    for _ in 151..=190 {
        publish_aborted(&mut store, &[("a", &large)]);
    }
    assert_eq!(
        releases(&store),
        Vec::from_iter([1].into_iter().chain(181..=190))
    );
}

#[test]
fn a_foreign_key_among_old_metadata_does_not_expire_a_new_release() {
    let mut store = live();
    let foreign = below(&about_key(SET, 1), b"/100");
    store.put_all([(foreign, Bytes::new(), LeaseId::NONE)]);
    for _ in 2..=102 {
        publish_aborted(&mut store, &[]);
    }
    assert_eq!(
        releases(&store),
        Vec::from_iter([1].into_iter().chain(3..=102))
    );
}

//! Selection of releases for a client.

use model::KeyValue;
use recipes::config::{OnFailure, Plan, RolloutState, Scope, Step, TakenBack};
use recipes::names::Namespace;

use super::*;
use crate::item::of_plain;

fn set(env: &str) -> ConfigSet {
    ConfigSet::parse(Namespace::default(), "shop", env).unwrap()
}

fn unnamed() -> Selection {
    Selection::new(&set("prod"), SelectionOptions::default()).unwrap()
}

fn in_zone(zone: &str) -> Selection {
    let client = Client {
        name: "web-1".to_owned(),
        labels: BTreeMap::from([("zone".to_owned(), zone.to_owned())]),
    };
    Selection {
        client: Some(client),
        ..unnamed()
    }
}

fn following(label: &str) -> Selection {
    Selection {
        label: label.to_owned(),
        ..in_zone("a")
    }
}

fn pinned(version: u64) -> Selection {
    Selection {
        version: Some(version),
        ..in_zone("a")
    }
}

fn event(env: &str, part: &str, value: Option<String>) -> Event {
    let kind = if value.is_some() {
        EventKind::Put
    } else {
        EventKind::Delete
    };
    let value = Bytes::from(value.unwrap_or_default());
    Event {
        kind,
        kv: KeyValue {
            key: set(env).key(part),
            value,
            ..KeyValue::default()
        },
        previous: None,
    }
}

/// The versions of the layers after these events.
fn versions(selection: Selection, events: &[Event]) -> Vec<Option<u64>> {
    let mut pointers = Pointers::default();
    events
        .iter()
        .for_each(|event| pointers.follow(&selection, event));
    pointers.versions(&selection)
}

fn label(env: &str, label: &str, version: u64) -> Event {
    event(env, &format!("labels/{label}"), Some(version.to_string()))
}

fn rollout(env: &str, state: RolloutState, steps: Vec<Scope>) -> Event {
    let steps = steps
        .into_iter()
        .map(|scope| Step {
            scope,
            min_acks: 1,
            bake_ms: 0,
            max_failures: 0,
        })
        .collect();
    let plan = Plan {
        steps,
        on_failure: OnFailure::Halt,
    };
    let rollout = Rollout {
        version: 9,
        label: "live".to_owned(),
        base: Some(2),
        begins_at_ms: None,
        state,
        step: plan.steps.len() - 1,
        is_baking: false,
        is_ready: false,
        applied: 0,
        failed: 0,
        ignored_failures: 0,
        plan,
        taken_back: TakenBack::default(),
        forgotten: String::new(),
    };
    event(
        env,
        "rollout",
        Some(serde_json::to_string(&rollout).unwrap()),
    )
}

#[test]
fn each_layer_has_the_release_of_its_label() {
    let events = [
        label("base", "live", 1),
        label("prod", "live", 2),
        label("prod", "next", 3),
    ];
    assert_eq!(versions(unnamed(), &events), [Some(1), Some(2)]);
    assert_eq!(
        versions(following("next"), &events),
        [Some(1), Some(3)],
        "the base has no such label"
    );
    assert_eq!(
        versions(following("other"), &events),
        [Some(1), None],
        "the set itself must have it"
    );
    assert_eq!(versions(pinned(7), &events), [Some(1), Some(7)]);
    let gone = [&events[..], &[event("prod", "labels/live", None)]].concat();
    assert_eq!(versions(unnamed(), &gone), [Some(1), None]);
}

#[test]
fn a_rollout_reaches_the_clients_of_its_steps() {
    let zone = |zone: &str| Scope::Selector(BTreeMap::from([("zone".to_owned(), zone.to_owned())]));
    let at = |state, steps: &[Scope]| {
        [
            label("prod", "live", 2),
            rollout("prod", state, steps.to_vec()),
        ]
    };
    let running = at(RolloutState::Running, &[zone("a"), zone("b")]);
    assert_eq!(versions(in_zone("a"), &running), [None, Some(9)]);
    assert_eq!(versions(in_zone("b"), &running), [None, Some(9)]);
    assert_eq!(versions(in_zone("c"), &running), [None, Some(2)]);
    assert_eq!(
        versions(unnamed(), &running),
        [None, Some(2)],
        "an unnamed client gets the label's release"
    );
    assert_eq!(versions(pinned(1), &running), [None, Some(1)]);
    assert_eq!(
        versions(in_zone("a"), &at(RolloutState::Halted, &[zone("a")])),
        [None, Some(9)]
    );
    assert_eq!(
        versions(in_zone("a"), &at(RolloutState::RolledBack, &[zone("a")])),
        [None, Some(2)]
    );
    assert_eq!(
        versions(in_zone("a"), &at(RolloutState::Aborted, &[zone("a")])),
        [None, Some(2)]
    );
}

#[test]
fn a_rollout_is_followed_up_to_the_limit_of_its_selectors() {
    // Quotes need twice their size in JSON.
    let selector = Scope::Selector(BTreeMap::from([("zone".to_owned(), "\"".repeat(248))]));
    let steps = [vec![selector.clone(); 63], vec![Scope::Percent(100)]].concat();
    let largest = rollout("prod", RolloutState::Running, steps);
    assert_eq!(
        versions(in_zone("a"), std::slice::from_ref(&largest)),
        [None, Some(9)]
    );
    let too_large = rollout("prod", RolloutState::Running, vec![selector; 64]);
    assert!(Rollout::parse(&too_large.kv.value).is_none());
    let padded = format!(
        "{}{}",
        str::from_utf8(&largest.kv.value).unwrap(),
        " ".repeat(ACTIVE_ROLLOUT_BYTES_MAX)
    );
    assert_eq!(
        versions(in_zone("a"), &[event("prod", "rollout", Some(padded))]),
        [None, None]
    );
}

#[test]
fn a_step_of_a_rollout_changes_the_pointers_and_a_report_does_not() {
    let after = |steps: usize, applied| {
        let stored = rollout(
            "prod",
            RolloutState::Running,
            vec![Scope::Percent(100); steps],
        );
        let counted = Rollout {
            applied,
            ..Rollout::parse(&stored.kv.value).unwrap()
        };
        let value = serde_json::to_vec(&counted).unwrap();
        let mut pointers = Pointers::default();
        pointers.set(&unnamed(), 1, "rollout", Some(&value));
        pointers
    };
    assert!(after(1, 0).includes(&after(1, 1000)));
    assert!(!after(1, 0).includes(&after(2, 0)));
    assert!(after(64, 0).memory() > after(1, 0).memory());
}

#[test]
fn a_layer_without_the_label_follows_the_rollout_to_live() {
    let events = [
        label("base", "live", 1),
        rollout("base", RolloutState::Running, vec![Scope::Percent(100)]),
    ];
    assert_eq!(versions(following("next"), &events), [Some(9), None]);
    let labelled = [&events[..], &[label("base", "next", 3)]].concat();
    assert_eq!(versions(following("next"), &labelled), [Some(3), None]);
}

#[test]
fn an_item_of_a_higher_layer_replaces_the_one_below() {
    let low = of_plain(&"low".into());
    let high = of_plain(&"high".into());
    let base = Items::from([("a".to_owned(), low.clone()), ("b".to_owned(), low.clone())]);
    let env = Items::from([("b".to_owned(), high.clone())]);
    assert_eq!(
        merge([Some(&base), None, Some(&env), Some(&Items::new())]),
        BTreeMap::from([("a", (0, &low)), ("b", (2, &high))])
    );
}

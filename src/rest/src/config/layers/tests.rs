//! Selection of releases for a client.

use recipes::config::{OnFailure, Plan, RolloutState, Step, TakenBack};
use recipes::names::Namespace;

use super::*;

fn set(env: &str) -> ConfigSet {
    ConfigSet::parse(Namespace::default(), "shop", env).unwrap()
}

fn selection(query: &str) -> Result<Selection, Problem> {
    let mut query = Query::parse(query).unwrap();
    let selection = Selection::of(set("prod"), &mut query)?;
    query.finish()?;
    Ok(selection)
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

/// The versions of the layers of `query` after these events.
fn versions(query: &str, events: &[Event]) -> Vec<Option<u64>> {
    let selection = selection(query).unwrap();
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
        forgiven: 0,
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
fn layers_are_those_asked_for() {
    let envs = |query: &str| {
        selection(query).map(|selection| {
            selection
                .layers
                .iter()
                .map(|set| set.env.clone())
                .collect::<Vec<_>>()
                .join(" ")
        })
    };
    assert_eq!(envs("").unwrap(), "base prod");
    assert_eq!(envs("cluster=eu").unwrap(), "base prod prod.eu");
    assert_eq!(envs("layers=common,prod").unwrap(), "common prod");
    for query in [
        "layers=base",
        "layers=prod,prod",
        "layers=",
        "layers=prod&cluster=eu",
        "cluster=a/b",
        "layers=prod,1,2,3,4,5,6,7,8",
        "label=a&version=1",
        "client_labels=a:b",
        "client=a&client_labels=ab",
        "label=a/b",
    ] {
        assert!(envs(query).is_err(), "{query}");
    }
}

#[test]
fn each_layer_has_the_release_of_its_label() {
    let events = [
        label("base", "live", 1),
        label("prod", "live", 2),
        label("prod", "next", 3),
    ];
    assert_eq!(versions("", &events), [Some(1), Some(2)]);
    assert_eq!(
        versions("label=next", &events),
        [Some(1), Some(3)],
        "the base has no such label"
    );
    assert_eq!(
        versions("label=other", &events),
        [Some(1), None],
        "the set itself must have it"
    );
    assert_eq!(versions("version=7", &events), [Some(1), Some(7)]);
    let gone = [&events[..], &[event("prod", "labels/live", None)]].concat();
    assert_eq!(versions("", &gone), [Some(1), None]);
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
    let in_zone = |zone: &str| format!("client=web-1&client_labels=zone:{zone}");
    assert_eq!(versions(&in_zone("a"), &running), [None, Some(9)]);
    assert_eq!(versions(&in_zone("b"), &running), [None, Some(9)]);
    assert_eq!(versions(&in_zone("c"), &running), [None, Some(2)]);
    assert_eq!(
        versions("", &running),
        [None, Some(2)],
        "an unnamed client gets the label's release"
    );
    assert_eq!(
        versions("client=web-1&client_labels=zone:a&version=1", &running),
        [None, Some(1)]
    );
    assert_eq!(
        versions(&in_zone("a"), &at(RolloutState::Halted, &[zone("a")])),
        [None, Some(9)]
    );
    assert_eq!(
        versions(&in_zone("a"), &at(RolloutState::RolledBack, &[zone("a")])),
        [None, Some(2)]
    );
    assert_eq!(
        versions(&in_zone("a"), &at(RolloutState::Aborted, &[zone("a")])),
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
        versions("client=web-1", std::slice::from_ref(&largest)),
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
        versions("client=web-1", &[event("prod", "rollout", Some(padded))]),
        [None, None]
    );
}

#[test]
fn pointers_keep_only_the_version_of_a_rollout() {
    let selection = selection("client=web-1").unwrap();
    let after = |steps: usize| {
        let mut pointers = Pointers::default();
        pointers.follow(
            &selection,
            &rollout(
                "prod",
                RolloutState::Running,
                vec![Scope::Percent(100); steps],
            ),
        );
        pointers
    };
    assert_eq!(after(1), after(64));
}

#[test]
fn a_layer_without_the_label_follows_the_rollout_to_live() {
    let events = [
        label("base", "live", 1),
        rollout("base", RolloutState::Running, vec![Scope::Percent(100)]),
    ];
    assert_eq!(
        versions("client=web-1&label=next", &events),
        [Some(9), None]
    );
    let labelled = [&events[..], &[label("base", "next", 3)]].concat();
    assert_eq!(
        versions("client=web-1&label=next", &labelled),
        [Some(3), None]
    );
}

#[test]
fn a_percentage_is_that_and_holds_on_to_its_clients() {
    let set = set("prod");
    let among = |percent: u64| -> Vec<usize> {
        (0..10_000)
            .filter(|client| position_of(&set, &format!("web-{client}")) < percent * 100)
            .collect()
    };
    let few = among(5);
    let many = among(50);
    assert!(
        (400..600).contains(&few.len()) && (4700..5300).contains(&many.len()),
        "{} {}",
        few.len(),
        many.len()
    );
    assert!(few.iter().all(|client| many.contains(client)));
    assert_eq!(among(100).len(), 10_000);
}

//! Selection of the release for a client.

use std::collections::BTreeMap;

use recipes::config::{MaxFailures, Plan, RolloutState, Scope};
use recipes::names::Namespace;

use super::*;

fn unnamed() -> Selection {
    Selection::live(ConfigSet::parse(Namespace::default(), "shop", "prod").unwrap())
}

fn zone(zone: &str) -> BTreeMap<String, String> {
    BTreeMap::from([("zone".to_owned(), zone.to_owned())])
}

fn in_zone(name: &str) -> Selection {
    let client = Client {
        name: "web-1".to_owned(),
        labels: zone(name),
    };
    Selection {
        client: Some(client),
        ..unnamed()
    }
}

/// A rollout of release 9 in its last step.
fn rollout(scopes: Vec<Scope>) -> Rollout {
    let step = |scope| Step {
        scope,
        min_acks: None,
        bake_ms: 0,
        timeout_ms: 1,
        max_failures: MaxFailures::Count(0),
    };
    let plan = Plan {
        steps: scopes.into_iter().map(step).collect(),
        allow_restarts: false,
    };
    Rollout {
        step: plan.steps.len() - 1,
        ..Rollout::new(9, Some(2), plan)
    }
}

/// The pointers of a set whose live release is 2.
fn pointers(rollout: &Rollout) -> Pointers {
    let mut pointers = Pointers::default();
    pointers.set_live(Some(b"2"));
    pointers.set_rollout(Some(&serde_json::to_vec(rollout).unwrap()));
    pointers
}

#[test]
fn a_rollout_reaches_the_clients_of_its_steps() {
    let mut rollout = rollout(vec![Scope::Selector(zone("a")), Scope::Selector(zone("b"))]);
    let clients = [in_zone("a"), in_zone("b"), in_zone("c"), unnamed()];
    for (state, expected) in [
        (RolloutState::Running, [9, 9, 2, 2]),
        (RolloutState::RolledBack, [2, 2, 2, 2]),
        (RolloutState::Aborted, [2, 2, 2, 2]),
    ] {
        rollout.state = state;
        let versions = clients
            .each_ref()
            .map(|client| pointers(&rollout).version(client));
        assert_eq!(versions, expected.map(Some), "{state:?}");
    }
}

#[test]
fn a_rollout_is_followed_up_to_the_limit_of_its_selectors() {
    // Quotes need twice their size in JSON.
    let selector = Scope::Selector(zone(&"\"".repeat(248)));
    let largest = rollout([vec![selector.clone(); 63], vec![Scope::Percent(100)]].concat());
    assert_eq!(pointers(&largest).version(&in_zone("a")), Some(9));
    let too_large = serde_json::to_vec(&rollout(vec![selector; 64])).unwrap();
    assert!(Rollout::parse(&too_large).is_none());
    let padded = Rollout {
        forgotten: " ".repeat(ACTIVE_ROLLOUT_BYTES_MAX),
        ..largest
    };
    assert_eq!(pointers(&padded).version(&in_zone("a")), Some(2));
}

#[test]
fn a_step_of_a_rollout_changes_the_pointers_and_a_report_does_not() {
    let after = |steps: usize, applied| {
        let mut rollout = rollout(vec![Scope::Percent(100); steps]);
        rollout.tally.applied = applied;
        pointers(&rollout)
    };
    assert_eq!(after(1, 0), after(1, 1000));
    assert_ne!(after(1, 0), after(2, 0));
    assert!(after(64, 0).memory() > after(1, 0).memory());
}

//! The sentence that explains a rollout to its operator. The command line and the console print it,
//! so neither needs to know the rules of rollouts.

use std::time::Duration;

use recipes::config::{Rollout, RolloutState, Scope, Step, StopCause};

use crate::request::duration::ApiDuration;

/// Most clients that the sentence names.
const NAMES_MAX: usize = 5;

/// What the step waits for, or why the rollout has ended. The lists of names may be empty.
pub(super) fn detail(rollout: &Rollout, silent: &[String], failed: &[String]) -> String {
    let number = rollout.step + 1;
    let step = rollout.present_step();
    let time = |ms: Option<u64>| ApiDuration::from(Duration::from_millis(ms.unwrap_or_default()));
    let silent = names("not heard from: ", silent);
    match (rollout.state, rollout.cause) {
        (RolloutState::Completed, _) => "The release is live.".to_owned(),
        (RolloutState::Aborted, _) => "An operator has withdrawn the release.".to_owned(),
        (RolloutState::Running, _) if rollout.is_ready => {
            "All steps have passed; to give the release to all clients, promote it.".to_owned()
        }
        (RolloutState::Running, _) if rollout.tally.bake.is_some() => format!(
            "Step {number} needs a keepalive from each client that took the release, sent after \
             the bake of {}{silent}.",
            time(step.map(|step| step.bake_ms.into()))
        ),
        (RolloutState::Running, _) => format!(
            "Step {number} waits, because {}{silent}.",
            obstacle(rollout)
        ),
        (RolloutState::RolledBack, Some(StopCause::Timeout)) => {
            // Recycled workers can cause each of the obstacles, depending on the moment.
            let remedy = if rollout.was_interrupted && !rollout.plan.allow_restarts {
                "; if healthy clients restart faster than the bake, set allow_restarts"
            } else if rollout.tally.applied >= rollout.min_acks() {
                "; the timeout must cover a third of their TTL, and 11s more with health checks"
            } else {
                ""
            };
            format!(
                "Step {number} did not pass within {}, because {}{silent}{remedy}.",
                time(step.map(Step::deadline_ms)),
                obstacle(rollout)
            )
        }
        (RolloutState::RolledBack, Some(StopCause::Failures) | None) => format!(
            "In step {number}, more clients failed than max_failures allows{}.",
            names("", failed)
        ),
    }
}

/// The reason why the present step has not passed.
fn obstacle(rollout: &Rollout) -> String {
    let (selected, needed) = (rollout.selected(), rollout.min_acks());
    let applied = rollout.tally.applied;
    if selected == 0
        && let Some(Scope::Selector(labels)) = rollout.present_step().map(|step| &step.scope)
    {
        let labels: Vec<_> = labels
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        format!("no connected client matches {}", labels.join(","))
    } else if selected < needed {
        format!("it selects {selected} of the connected clients, and needs {needed}")
    } else if applied < needed {
        format!("{applied} of its clients applied the release, and it needs {needed}")
    } else if rollout.was_interrupted {
        "too few of its clients ran the release for a whole bake".to_owned()
    } else {
        "its clients did not all send a result and a keepalive after the bake".to_owned()
    }
}

/// The first names in parentheses, after a space; nothing if there are none.
fn names(title: &str, names: &[String]) -> String {
    match names.len() {
        0 => String::new(),
        1..=NAMES_MAX => format!(" ({title}{})", names.join(", ")),
        _ => format!(" ({title}{} and others)", names[..NAMES_MAX].join(", ")),
    }
}

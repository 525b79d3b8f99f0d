//! Explains the state of a rollout to an operator in a sentence.
//!
//! The CLI and the console print this explanation, so neither of them needs to know the rules for
//! rollouts.

use std::time::Duration;

use recipes::config::{MaxFailures, Rollout, RolloutState, Stage, StopCause};
use rest_model::ApiDuration;

/// The maximum number of clients to name in an explanation.
const NAMES_MAX: usize = 5;

/// Explains what the current stage is waiting for, or why the rollout finished. Either list of
/// names may be empty.
pub(super) fn detail(rollout: &Rollout, silent: &[String], failed: &[String]) -> String {
    let stage = match rollout.stage {
        Stage::Canary => "The canary stage",
        Stage::All => "The rollout to all clients",
    };
    let time = |ms| ApiDuration::from(Duration::from_millis(ms));
    let silent = names("pending: ", silent);
    let count = rollout.tally.failed;
    let clients = if count == 1 { "client" } else { "clients" };
    match (rollout.state, rollout.cause) {
        (RolloutState::Completed, _) => "The release is live.".to_owned(),
        (RolloutState::Aborted, _) => "An operator aborted the rollout.".to_owned(),
        (RolloutState::Running, _) if rollout.tally.bake.is_some() => format!(
            "{stage} is baking: clients must run the release for {}. After that, it waits for \
             health checks and one more keepalive from each client, which can add about \
             20s{silent}.",
            time(rollout.plan.bake_ms.into())
        ),
        (RolloutState::Running, _) => {
            format!("{stage} is waiting because {}{silent}.", obstacle(rollout))
        }
        (RolloutState::RolledBack, Some(StopCause::Timeout)) => format!(
            "{stage} timed out after {} because {}{silent}.{}",
            time(rollout.plan.deadline_ms()),
            obstacle(rollout),
            timeout_advice(rollout)
        ),
        (RolloutState::RolledBack, Some(StopCause::Failures) | None) => format!(
            "{stage} stopped because {count} {clients} failed{}, and this rollout {}.",
            names("", failed),
            allowance(rollout.plan.max_failures)
        ),
    }
}

/// Completes a sentence whose subject is "rollouts". Returns `None` if there are no such clients.
pub(super) fn uncounted_note(clients: &[String]) -> Option<String> {
    (!clients.is_empty()).then(|| {
        let names = names("", clients);
        format!("don't count clients whose access token lacks the config:report scope{names}")
    })
}

/// Describes the failure limit, completing the phrase "this rollout ...".
fn allowance(limit: MaxFailures) -> String {
    match limit {
        MaxFailures::Count(0) | MaxFailures::Percent(0) => "doesn't allow any failures".to_owned(),
        MaxFailures::Count(count) => format!("allows only {count} to fail"),
        MaxFailures::Percent(percent) => {
            format!("allows only {percent}% of the clients it has reached to fail")
        }
    }
}

/// Explains why the current stage hasn't passed.
fn obstacle(rollout: &Rollout) -> String {
    let (applied, needed) = (rollout.tally.applied, rollout.bake_threshold());
    if rollout.selected() == 0 {
        match rollout.stage {
            Stage::Canary => format!(
                "no connected client matches {}",
                rollout.plan.canaries.join(" or ")
            ),
            Stage::All => "no client is connected".to_owned(),
        }
    } else if applied < needed {
        format!("too few clients have applied the release: {applied} of the {needed} needed")
    } else if rollout.was_interrupted {
        "too few clients kept running the release for the full bake time".to_owned()
    } else {
        "some clients didn't report a result and send a keepalive after the bake time ended"
            .to_owned()
    }
}

/// Returns tips for the next attempt, each with a leading space.
fn timeout_advice(rollout: &Rollout) -> String {
    let mut advice = String::new();
    // If the rollout tolerated any failures, those are a better explanation for the timeout, and
    // allowing restarts would only hide them.
    if rollout.tally.failed > 0 {
        return advice;
    }
    if rollout.stage == Stage::Canary && rollout.selected() == 0 {
        advice += " If your canaries are renamed when you deploy, select them with a prefix that \
             doesn't change.";
    }
    // Workers that get recycled can cause any of the obstacles, depending on when the deadline
    // falls.
    if rollout.was_interrupted && !rollout.plan.allow_restarts {
        advice += " If it's normal for your clients to restart within the bake time, set \
             allow_restarts.";
    } else if rollout.tally.applied >= rollout.bake_threshold() {
        advice += " Set the timeout to at least a third of the clients' session TTL, plus 11s if \
             they use health checks.";
    }
    advice
}

/// Formats the first few names in parentheses, with a leading space. Returns an empty string if
/// there are no names.
fn names(title: &str, names: &[String]) -> String {
    match names.len() {
        0 => String::new(),
        1..=NAMES_MAX => format!(" ({title}{})", names.join(", ")),
        _ => format!(" ({title}{} and others)", names[..NAMES_MAX].join(", ")),
    }
}

//! Implements `config rollout`, which shows, watches, and controls a config's latest rollout.

use std::time::Duration;

use client::Method;
use rest_model::{RolloutDocument, RolloutStatus};
use serde_json::Value;
use tokio::time::sleep;

use crate::context::Context;
use crate::exit::Exit;
use crate::recipes::rest::{call, cell, get, parse, show};

const READ_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn run(
    context: &Context,
    set: &str,
    action: Option<&str>,
    waits: bool,
) -> Result<(), Exit> {
    if let Some(action) = action {
        let path = format!("configs/{set}/rollout/{action}");
        call(context, Method::POST, &path, None).await?;
    }
    let json = read(context, set).await?;
    if waits {
        let rollout: RolloutDocument = parse(&json)?;
        return watch_rollout(context, set, rollout.version).await;
    }
    show(context, json, lines)
}

pub(crate) async fn read(context: &Context, set: &str) -> Result<Value, Exit> {
    get(context, &format!("configs/{set}/rollout")).await
}

/// Prints the rollout now and whenever it changes, until it finishes. Returns an error if the
/// rollout is rolled back or aborted.
pub(crate) async fn watch_rollout(context: &Context, set: &str, version: u64) -> Result<(), Exit> {
    let mut shown = Value::Null;
    loop {
        let json = read(context, set).await?;
        let RolloutDocument {
            version: next,
            state,
            ..
        } = parse(&json)?;
        if next != version {
            return Err(Exit::conflict(format!(
                "the rollout of release {version} is over, and a rollout of release {next} has \
                 since started"
            )));
        }
        if json != shown {
            show(context, json.clone(), lines)?;
        }
        if state == RolloutStatus::Completed {
            return Ok(());
        }
        if state != RolloutStatus::Running {
            return Err(Exit::failed(format!(
                "the rollout of release {version} did not complete (state: {state})"
            )));
        }
        sleep(READ_INTERVAL).await;
        shown = json;
    }
}

/// Formats a rollout's client counts, followed by the member's explanation and the clients that
/// failed or were lost.
pub(crate) fn lines(rollout: &RolloutDocument) -> String {
    let mut text = format!(
        "release {}, {}, stage {}, {} applied, {} failed\n{}\n",
        rollout.version,
        rollout.state,
        rollout.stage,
        rollout.applied,
        rollout.failed,
        rollout.detail
    );
    for client in &rollout.failures {
        text += &format!(
            "{} failed{}\n",
            client.name,
            reason(client.error.as_deref())
        );
    }
    for name in &rollout.lost_clients {
        text += &format!("{name} was lost: its session wasn't closed cleanly\n");
    }
    text
}

/// Formats a client's error, if it reported one.
pub(crate) fn reason(error: Option<&str>) -> String {
    cell(error.map(|error| format!(": {error}")))
}

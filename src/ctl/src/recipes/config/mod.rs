//! Dispatches the subcommands of `config`, and implements the ones that list releases and
//! clients.

mod apply;
mod copy;
mod current;
pub(crate) mod diff;
mod exec;
mod export;
mod follow;
mod formats;
mod get;
mod listing;
pub(super) mod live;
mod output_dir;
mod ownership;
mod publish;
mod reencrypt;
pub(crate) mod rollout;
pub(crate) mod script;
mod secret_mark;
pub(crate) mod secrets;
pub(crate) mod set;
pub(crate) mod typed_value;
mod variables;

use serde_json::{Value, json};

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Config;
use crate::recipes::config::publish::Publication;
use crate::recipes::config::rollout::reason;
use crate::recipes::rest::{Document, effective_namespace, list, plain};

pub(crate) async fn run(context: &Context, task: &Config) -> Result<(), Exit> {
    match task {
        Config::Get(flags) => get::run(context, flags).await,
        Config::Apply(flags) => apply::run(context, flags).await,
        Config::Exec(flags) => exec::run(context, flags).await,
        Config::Set(flags) => set::run(context, flags).await,
        Config::Copy(flags) => copy::run(context, flags).await,
        Config::Releases { set } => {
            let json = list(context, &format!("configs/{set}/releases")).await?;
            context.out.show(&Document {
                json,
                lines: releases,
            })
        }
        Config::Clients { set } => {
            let json = list(context, &format!("configs/{set}/clients")).await?;
            context.out.show(&Document {
                json,
                lines: clients,
            })
        }
        Config::Rollback {
            set,
            version,
            keep_secrets,
            restore_secrets,
            release,
        } => {
            let version = match version {
                Some(version) => json!(version),
                None => live_before(context, set).await?,
            };
            let secrets = keep_secrets
                .then_some("keep")
                .or(restore_secrets.then_some("restore"));
            Publication::new(context, set, release, json!({ "rollback_to": version }))
                .with("rollback_secrets", secrets)
                .run()
                .await
        }
        Config::Reencrypt => reencrypt::run(context).await,
        Config::Rollout { set, action, wait } => {
            rollout::run(context, set, action.as_deref(), *wait).await
        }
        Config::Follow(flags) => follow::run(context, flags).await,
    }
}

/// Returns the version that was live before the current live release.
///
/// Fails if the live release is itself a rollback. When two operators respond to the same incident,
/// the second rollback mustn't undo the first.
///
/// Also fails if the release from the latest rollout never went live. The operator probably means
/// to revert that release, but we'd end up reverting the last good release instead.
async fn live_before(context: &Context, set: &str) -> Result<Value, Exit> {
    let releases = list(context, &format!("configs/{set}/releases")).await?;
    let is_live = |release: &&Value| release["live"] == true;
    let live = releases.as_array().into_iter().flatten().find(is_live);
    let rollout = current::get(context, set, "/rollout").await?;
    if rollout["version"].as_u64() > live.and_then(|live| live["version"].as_u64()) {
        let version = &rollout["version"];
        let namespace = effective_namespace(context).await?;
        let namespace = namespace.name();
        let state = match rollout["state"].as_str() {
            Some("running") => format!(
                "is still rolling out; to withdraw it, run \"quorate config rollout {set} abort \
                 --ns {namespace}\""
            ),
            _ => "has already been withdrawn".to_owned(),
        };
        return Err(Exit::conflict(format!(
            "release {version} {state}; to roll back the live release as well, specify a VERSION \
             from \"quorate config releases {set} --ns {namespace}\""
        )));
    }
    if let Some(target) = live.and_then(|live| live.get("rollback_to")) {
        let namespace = effective_namespace(context).await?;
        return Err(Exit::conflict(format!(
            "the live release is already a rollback to release {target}; to go back further, \
             specify a VERSION from \"quorate config releases {set} --ns {}\"",
            namespace.name()
        )));
    }
    let before = live.and_then(|live| live.get("base")).cloned();
    before.ok_or_else(|| Exit::absent(format!("{set} has no earlier release to roll back to")))
}

/// Formats one line per release, with its version, time, author, any `live` or `never live` label,
/// and message. The releases must be sorted newest first.
pub(crate) fn releases(releases: &Value) -> String {
    // Each release records which release was live when it was published. Any releases between those
    // two never went live.
    let mut next_live = None;
    let line = |release: &Value| {
        let text = |field: &str| release[field].as_str().unwrap_or_default().to_owned();
        let live = if release["live"] == true {
            Some("live".to_owned())
        } else {
            (release["version"].as_u64() > next_live).then(|| "never live".to_owned())
        };
        next_live = release["base"].as_u64();
        let copied = release
            .get("rollback_to")
            .map(|version| format!("rollback to release {version}"));
        let parts = [
            format!("release {}", release["version"]),
            text("released_at"),
            text("author"),
        ];
        let parts = parts
            .into_iter()
            .chain(live)
            .chain(copied)
            .chain([text("message")]);
        parts
            .filter(|part| !part.is_empty())
            .collect::<Vec<_>>()
            .join(", ")
            + "\n"
    };
    releases
        .as_array()
        .into_iter()
        .flatten()
        .map(line)
        .collect()
}

/// Formats one line per client, showing the client's name, its current release, the result of
/// applying that release, the release it should be running, and its last failure.
pub(crate) fn clients(clients: &Value) -> String {
    let line = |client: &Value| {
        let version = &client["version"];
        let failure = &client["last_failure"];
        let mut line = format!(
            "{}, release {version} {}{}",
            plain(&client["name"]),
            plain(&client["status"]),
            reason(client)
        );
        if let Some(expected) = client
            .get("expected")
            .filter(|expected| *expected != version)
        {
            line += &format!(", should be running release {expected}");
        }
        if failure.is_object() && failure["version"] != *version {
            line += &format!(", release {} failed{}", failure["version"], reason(failure));
        }
        line + "\n"
    };
    clients.as_array().into_iter().flatten().map(line).collect()
}

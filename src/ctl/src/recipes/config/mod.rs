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
mod secret_mark;
pub(crate) mod secrets;
pub(crate) mod set;
pub(crate) mod typed_value;
mod variables;

use rest_model::{ClientDocument, ListedRelease, RolloutDocument, RolloutStatus};
use serde_json::{Value, json};

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Config;
use crate::recipes::config::publish::Publication;
use crate::recipes::config::rollout::reason;
use crate::recipes::rest::{cell, effective_namespace, list, show, show_each};

pub(crate) async fn run(context: &Context, task: &Config) -> Result<(), Exit> {
    match task {
        Config::Get(flags) => get::run(context, flags).await,
        Config::Apply(flags) => apply::run(context, flags).await,
        Config::Exec(flags) => exec::run(context, flags).await,
        Config::Set(flags) => set::run(context, flags).await,
        Config::Copy(flags) => copy::run(context, flags).await,
        Config::Releases { set } => {
            let listed: Vec<Value> = list(context, &format!("configs/{set}/releases")).await?;
            show(context, listed.into(), |listed: &Vec<_>| releases(listed))
        }
        Config::Clients { set } => {
            let clients = list(context, &format!("configs/{set}/clients")).await?;
            show_each(context, clients, client_line)
        }
        Config::Rollback {
            set,
            version,
            keep_secrets,
            restore_secrets,
            release,
        } => {
            let version = match version {
                Some(version) => *version,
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
async fn live_before(context: &Context, set: &str) -> Result<u64, Exit> {
    let releases: Vec<ListedRelease> = list(context, &format!("configs/{set}/releases")).await?;
    let live = releases
        .iter()
        .find(|release| release.live)
        .map(|live| &live.about);
    if let Some(RolloutDocument { version, state, .. }) =
        current::get(context, set, "/rollout").await?
        && live.is_none_or(|live| version > live.version)
    {
        let namespace = effective_namespace(context).await?;
        let namespace = namespace.name();
        let state = if state == RolloutStatus::Running {
            format!(
                "is still rolling out; to withdraw it, run \"quorate config rollout {set} abort \
                 --ns {namespace}\""
            )
        } else {
            "has already been withdrawn".to_owned()
        };
        return Err(Exit::conflict(format!(
            "release {version} {state}; to roll back the live release as well, specify a VERSION \
             from \"quorate config releases {set} --ns {namespace}\""
        )));
    }
    if let Some(target) = live.and_then(|live| live.rollback_to) {
        let namespace = effective_namespace(context).await?;
        return Err(Exit::conflict(format!(
            "the live release is already a rollback to release {target}; to go back further, \
             specify a VERSION from \"quorate config releases {set} --ns {}\"",
            namespace.name()
        )));
    }
    let before = live.and_then(|live| live.base);
    before.ok_or_else(|| Exit::absent(format!("{set} has no earlier release to roll back to")))
}

/// Formats one line per release, with its version, time, author, any `live` or `never live` label,
/// and message. The releases must be sorted newest first.
pub(crate) fn releases(releases: &[ListedRelease]) -> String {
    // Each release records which release was live when it was published. Any releases between those
    // two never went live.
    let mut next_live = None;
    let line = |ListedRelease { about, live, .. }: &ListedRelease| {
        let label = if *live {
            Some("live")
        } else {
            (Some(about.version) > next_live).then_some("never live")
        };
        next_live = about.base;
        let mut parts = vec![
            format!("release {}", about.version),
            cell(about.released_at),
            about.author.clone(),
            cell(label),
            cell(
                about
                    .rollback_to
                    .map(|version| format!("rollback to release {version}")),
            ),
            about.message.clone(),
        ];
        parts.retain(|part| !part.is_empty());
        parts.join(", ") + "\n"
    };
    releases.iter().map(line).collect()
}

/// Formats a client's name, its current release, the result of applying that release, the release
/// it should be running, and its last failure.
pub(crate) fn client_line(client: &ClientDocument) -> String {
    let (version, error) = (client.version, reason(client.error.as_deref()));
    let mut line = format!(
        "{}, release {version} {}{error}",
        client.name, client.status
    );
    if let Some(expected) = client.expected.filter(|expected| *expected != version) {
        line += &format!(", should be running release {expected}");
    }
    if let Some(failure) = &client.last_failure
        && failure.version != version
    {
        let error = reason(failure.error.as_deref());
        line += &format!(", release {} failed{error}", failure.version);
    }
    line + "\n"
}

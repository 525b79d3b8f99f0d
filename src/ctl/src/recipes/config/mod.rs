//! Command `config`: prints published values, publishes releases if they change anything, and lists
//! releases and clients.

pub(crate) mod draft;
pub(crate) mod follow;
pub(crate) mod rollout;

use etcd_client::http::Method;
use serde_json::{Value, json};

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::{Config, Release};
use crate::recipes::config::draft::changes;
use crate::recipes::rest::{Document, call, list, plain};

pub(crate) async fn run(context: &Context, task: &Config) -> Result<(), Exit> {
    match task {
        Config::Get { set, item } => get(context, set, item.as_deref()).await,
        Config::Set { set, edits, string } => draft::edit(context, set, edits, *string).await,
        Config::Diff { set } => {
            let mut draft =
                call(context, Method::GET, &format!("configs/{set}/draft"), None).await?;
            let json =
                json!({ "changes": draft["changes"].take(), "revision": draft["revision"].take() });
            context.out.show(&Document {
                json,
                lines: changes,
            })
        }
        Config::Discard { set } => {
            call(
                context,
                Method::DELETE,
                &format!("configs/{set}/draft"),
                None,
            )
            .await?;
            Ok(())
        }
        Config::Publish {
            set,
            draft_revision,
            release,
        } => {
            let seen =
                match draft_revision {
                    Some(seen) => json!(seen),
                    None => call(context, Method::GET, &format!("configs/{set}/draft"), None)
                        .await?["revision"]
                        .take(),
                };
            publish(context, set, release, json!({ "draft_revision": seen })).await
        }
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
            release,
        } => {
            let version = match version {
                Some(version) => json!(version),
                None => live_before(context, set).await?,
            };
            publish(context, set, release, json!({ "rollback_to": version })).await
        }
        Config::Rollout { set, action, wait } => {
            rollout::run(context, set, action.as_deref(), *wait).await
        }
        Config::Follow(flags) => follow::run(context, flags).await,
    }
}

async fn get(context: &Context, set: &str, key: Option<&str>) -> Result<(), Exit> {
    let mut values = call(
        context,
        Method::GET,
        &format!("configs/{set}?view=values"),
        None,
    )
    .await?;
    let Some(key) = key else {
        return context.out.show(&Document {
            json: values,
            lines: items,
        });
    };
    let value = values.get_mut(key).map(Value::take);
    let json = value.ok_or_else(|| Exit::absent(format!("{set} has no published value {key}")))?;
    context.out.show(&Document {
        json,
        lines: |value| plain(value) + "\n",
    })
}

/// Returns the version of the release that was live before the present one. Fails if the present
/// one is a rollback itself: when two operators react to the same incident, the second command must
/// not undo the first.
async fn live_before(context: &Context, set: &str) -> Result<Value, Exit> {
    let releases = list(context, &format!("configs/{set}/releases")).await?;
    let is_live = |release: &&Value| {
        release["labels"]
            .as_array()
            .is_some_and(|labels| labels.contains(&json!("live")))
    };
    let live = releases.as_array().into_iter().flatten().find(is_live);
    if let Some(target) = live.and_then(|live| live.get("rollback_to")) {
        return Err(Exit::conflict(format!(
            "the live release is a rollback to version {target} already; to go back further, name \
             a VERSION that \"config releases {set}\" prints"
        )));
    }
    let before = live.and_then(|live| live.get("base")).cloned();
    before.ok_or_else(|| Exit::absent(format!("{set} has no release before the live one")))
}

async fn publish(
    context: &Context,
    set: &str,
    release: &Release,
    mut body: Value,
) -> Result<(), Exit> {
    body["message"] = json!(release.message);
    body["abort_rollout"] = json!(release.abort_rollout);
    if !release.steps.is_empty() {
        let mut steps = release.steps.clone();
        steps
            .iter_mut()
            .for_each(|step| step["bake"] = json!(release.bake));
        body["rollout"] = json!({ "steps": steps, "on_failure": release.on_failure });
    }
    let releases = format!("configs/{set}/releases");
    let planned = call(
        context,
        Method::POST,
        &format!("{releases}?dry_run=true"),
        Some(&body),
    )
    .await?;
    if planned["unchanged"] == true {
        let json = json!({ "version": planned["base"], "changes": [] });
        let lines =
            |live: &Value| format!("nothing has changed since version {}\n", live["version"]);
        return context.out.show(&Document { json, lines });
    }
    if planned["base"].is_null() && planned["changes"] == json!([]) {
        return Err(Exit::absent(format!(
            "{set} has no items to publish; add some with \"config set\""
        )));
    }
    if release.abort_rollout && body.get("rollback_to").is_none() && planned["changes"] == json!([])
    {
        return Err(Exit::conflict(
            "the draft has no other changes than those of the rollout; use \"config rollout\" \
             with the action \"promote\" to give them to all clients, or with \"abort\" to \
             withdraw them",
        ));
    }
    let mut released = call(context, Method::POST, &releases, Some(&body)).await?;
    let version = released["version"].clone();
    if !release.steps.is_empty() && !release.wait {
        released["rollout"] = rollout::read(context, set).await?;
    }
    let lines = |released: &Value| {
        let rollout = released
            .get("rollout")
            .map(rollout::lines)
            .unwrap_or_default();
        format!(
            "version {}\n{}{rollout}",
            released["version"],
            changes(released)
        )
    };
    context.out.show(&Document {
        json: released,
        lines,
    })?;
    if release.wait {
        rollout::follow(context, set, &version).await
    } else {
        Ok(())
    }
}

/// Formats the values, one item per line.
pub(crate) fn items(values: &Value) -> String {
    let items = values.as_object().into_iter().flatten();
    items
        .map(|(key, value)| format!("{key}={}\n", plain(value)))
        .collect()
}

/// Formats releases, one per line: the version, the time, the author, the labels and the message.
pub(crate) fn releases(releases: &Value) -> String {
    let line = |release: &Value| {
        let text = |field: &str| release[field].as_str().unwrap_or_default().to_owned();
        let labels = release["labels"]
            .as_array()
            .into_iter()
            .flatten()
            .map(plain);
        let copied = release
            .get("rollback_to")
            .map(|version| format!("rollback to {version}"));
        let parts = [
            format!("version {}", release["version"]),
            text("released_at"),
            text("author"),
        ];
        let parts = parts
            .into_iter()
            .chain(labels)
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

/// Formats clients, one per line: the name, the release and its result, the release that the client
/// should run, and the last failure.
pub(crate) fn clients(clients: &Value) -> String {
    let line = |client: &Value| {
        let version = &client["version"];
        let failure = &client["last_failure"];
        let mut line = format!(
            "{}, version {version} {}{}",
            plain(&client["name"]),
            plain(&client["status"]),
            reason(client)
        );
        if let Some(expected) = client
            .get("expected")
            .filter(|expected| *expected != version)
        {
            line += &format!(", should run version {expected}");
        }
        if failure.is_object() && failure["version"] != *version {
            line += &format!(", version {} failed{}", failure["version"], reason(failure));
        }
        line + "\n"
    };
    clients.as_array().into_iter().flatten().map(line).collect()
}

/// Formats the error of a client, if it has reported one.
pub(crate) fn reason(failure: &Value) -> String {
    failure["error"]
        .as_str()
        .map(|error| format!(": {error}"))
        .unwrap_or_default()
}

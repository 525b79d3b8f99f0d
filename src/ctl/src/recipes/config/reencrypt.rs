//! Implements `config reencrypt`, which re-encrypts every config's secrets with the members' first
//! key and lists the configs that still depend on another key.
//!
//! We re-encrypt a config's secrets by rolling back to its live release. To decide whether a config
//! is finished, we rely solely on the member's listing.

use std::collections::HashMap;

use client::Method;
use rest_model::{ListedConfig, ReleasedDocument, RolloutStatus};
use serde_json::json;

use crate::access::quota::Quotas;
use crate::context::Context;
use crate::exit::Exit;
use crate::namespace::Namespace;
use crate::printable;
use crate::recipes::rest::{Document, call, list, parse};

pub(crate) async fn run(context: &Context) -> Result<(), Exit> {
    let only = context.namespace.as_ref().and_then(Namespace::chosen);
    let namespaces = match only {
        Some(name) => vec![name.to_owned()],
        None => {
            let all: Vec<Quotas> = list(context, "namespaces").await?;
            all.into_iter().map(|namespace| namespace.name).collect()
        }
    };
    let mut published = Vec::new();
    let mut remaining = Vec::new();
    for namespace in namespaces {
        let path = format!("ns/{namespace}/configs");
        let mut refusals = HashMap::new();
        for set in list(context, &path).await? {
            match reencrypt(context, &path, &set).await {
                Ok(Some(version)) => published.push((name(&set), version)),
                Ok(None) => {}
                Err(exit) => _ = refusals.insert(name(&set), exit.text.unwrap_or_default()),
            }
        }
        for set in list(context, &path).await? {
            if let Some(obstacle) = obstacle(&set) {
                let reason = refusals.remove(&name(&set));
                remaining.push((name(&set), reason.unwrap_or_else(|| obstacle.to_owned())));
            }
        }
    }
    context.out.show(&report(only, &published, &remaining))?;
    if remaining.is_empty() {
        return Ok(());
    }
    Err(Exit::failed(
        "some secrets still depend on an old key; keep that key, fix the configurations listed \
         above, and run this command again",
    ))
}

/// Republishes the live release of `set` if that would re-encrypt any secrets with the first key,
/// and returns the new version. `set` is an entry from the listing.
async fn reencrypt(context: &Context, sets: &str, set: &ListedConfig) -> Result<Option<u64>, Exit> {
    let live = set.version;
    if set.old_key_secrets == 0 || live.is_none() || is_rolling_out(set) {
        return Ok(None);
    }
    // Without `base`, we could revert a release that went live after we fetched the listing.
    let body = json!({"rollback_to": live, "base": live, "message": "re-encrypt with a new key"});
    let path = format!("{sets}/{}/{}/releases", set.app, set.env);
    let released = call(context, Method::POST, &path, Some(&body)).await?;
    Ok(Some(parse::<ReleasedDocument>(&released)?.about.version))
}

/// Explains why `set` may still depend on an old key, and how to fix that.
fn obstacle(set: &ListedConfig) -> Option<&'static str> {
    if set.old_key_secrets == 0 {
        None
    } else if is_rolling_out(set) {
        Some("a rollout is in progress; wait for it to finish or abort it")
    } else {
        Some(
            "the member can't decrypt one of this configuration's secrets; restore the missing \
             key or set the secret again",
        )
    }
}

fn is_rolling_out(set: &ListedConfig) -> bool {
    let rollout = set.rollout.as_ref();
    rollout.is_some_and(|rollout| rollout.state == RolloutStatus::Running)
}

fn name(set: &ListedConfig) -> String {
    format!("{}/{} in {}", set.app, set.env, set.namespace)
}

/// Lists each config that we `published` with its new version, and each `remaining` config with the
/// reason.
fn report(
    namespace: Option<&str>,
    published: &[(String, u64)],
    remaining: &[(String, String)],
) -> Document {
    let mut lines = Vec::new();
    let (mut done, mut left) = (Vec::new(), Vec::new());
    for (name, version) in published {
        lines.push(format!("{name}: published release {version}"));
        done.push(json!({"name": name, "version": version}));
    }
    for (name, reason) in remaining {
        lines.push(format!("{name} still depends on an old key: {reason}"));
        left.push(json!({"name": name, "reason": reason}));
    }
    if remaining.is_empty() {
        let scope = namespace.map_or_else(
            || "any namespace".to_owned(),
            |name| format!("namespace {name}"),
        );
        lines.push(format!("No configuration in {scope} depends on an old key"));
    }
    Document {
        json: json!({"namespace": namespace, "published": done, "remaining": left}),
        text: lines
            .iter()
            .map(|line| printable::line(line) + "\n")
            .collect(),
    }
}

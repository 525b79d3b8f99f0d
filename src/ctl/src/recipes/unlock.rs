//! Implements the `unlock` command, which breaks another client's lock or removes an election's
//! leader.

use client::Method;
use rest_model::Holder;
use serde::Deserialize;
use serde_json::Value;

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Unlock;
use crate::recipes::rest::{self, escaped, get, parse, request, show, summary};

/// The part of a lock's or election's state that says who has it.
#[derive(Deserialize)]
struct Front {
    // Without `deserialize_with`, serde would take any other document for a free lock.
    #[serde(alias = "leader", deserialize_with = "Option::deserialize")]
    holder: Option<Value>,
}

/// Breaks the holder's claim or the leader's candidacy, and prints whose it was.
pub(crate) async fn run(context: &Context, flags: &Unlock) -> Result<(), Exit> {
    let (kind, claims, done) = if flags.election {
        ("elections", "candidates", "leader removed; previous leader")
    } else {
        ("locks", "claims", "lock released; previous holder")
    };
    let Some(json) = holder(context, kind, &flags.name).await? else {
        return Err(Exit::absent(explain_absence(context, flags).await?));
    };
    let holder: Holder = parse(&json)?;
    let (name, id) = (escaped(&flags.name), escaped(&holder.id));
    let mut claim = format!("{kind}/{name}/{claims}/{id}?force=true");
    if let Some(reason) = &flags.reason {
        claim += &format!("&reason={}", escaped(reason));
    }
    // Match on the fencing token so that we don't break a newer claim that reuses the same ID.
    let token = format!("\"{}\"", holder.token);
    let release = request(context, Method::DELETE, &claim)?.header("if-match", &token);
    rest::send_with_key(release).await?;
    show(context, json, |holder| {
        format!("{done}: {}\n", summary(holder))
    })
}

async fn holder(context: &Context, kind: &str, name: &str) -> Result<Option<Value>, Exit> {
    let front: Front = get(context, &format!("{kind}/{}", escaped(name))).await?;
    Ok(front.holder)
}

/// Says that there's nothing to break, and suggests what the user may have meant.
async fn explain_absence(context: &Context, flags: &Unlock) -> Result<String, Exit> {
    let name = &flags.name;
    let (absence, other_kind, hint) = if flags.election {
        (
            format!("election {name:?} has no leader"),
            "locks",
            "a lock with that name is held; to break it, leave out --election",
        )
    } else {
        (
            format!("lock {name:?} is not held"),
            "elections",
            "an election with that name has a leader; to remove the leader, add --election",
        )
    };
    // The user may not have permission to read the other kind.
    if let Ok(Some(_)) = holder(context, other_kind, name).await {
        return Ok(format!("{absence}, but {hint}"));
    }
    let mut text = format!("{absence}; if it's in another namespace, use --ns");
    if !flags.election {
        text += &format!(
            ". To break a claim on a read-write lock or semaphore, send DELETE \
             /v1/ns/{}/KIND/NAME/claims/ID?force=true",
            rest::effective_namespace(context).await?.name()
        );
    }
    Ok(text)
}

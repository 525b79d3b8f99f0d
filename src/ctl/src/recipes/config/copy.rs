//! Implements `config copy`, which publishes one configuration's live release to another.
//!
//! Secrets are encrypted for a particular configuration, so we have to reveal them and publish them
//! again. We never print them, because the diff comes from the member, which leaves them out.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rest_model::{Encoding, ItemDocument};
use serde_json::{Value, json};

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::ConfigCopy;
use crate::printable;
use crate::recipes::config::current::{self, Current};
use crate::recipes::config::live::{FILE, name_keys};
use crate::recipes::config::publish::Publication;
use crate::recipes::rest::plain;

pub(super) async fn run(context: &Context, flags: &ConfigCopy) -> Result<(), Exit> {
    let mut from = Current::read(context, &flags.from).await?;
    if from.live == 0 {
        return Err(Exit::absent(format!(
            "{} has no live release to copy",
            flags.from
        )));
    }
    let mut to = Current::read(context, &flags.to).await?;
    let is_kept = |key: &str| flags.keep_secrets && has_secret(&to, key);
    let needs_revealing = |(key, item): (&String, &ItemDocument)| item.secret && !is_kept(key);
    if from.items.iter().any(needs_revealing) {
        from.reveal(context, &flags.from).await?;
        if !flags.keep_secrets && to.items.values().any(|item| item.secret) {
            // This only lets us skip the secrets that are already the same. Someone who can't read
            // the destination's secrets may still replace them.
            let _ = to.reveal(context, &flags.to).await;
        }
    }
    let mut body = items(flags, &from, &to)?;
    add_schema(context, flags, from.live, &mut body).await?;
    let unconfirmed = add_deletions(flags, &from, &to, &mut body);
    let replaced = replaced_secrets(flags, &from, &to);
    Publication::new(context, &flags.to, &flags.release, body)
        .with("allow_exposed", flags.allow_exposed.then_some(true))
        .after(to.newest)
        .asking_to_delete(unconfirmed)
        .asking_to_replace(replaced)
        .run()
        .await
}

/// Returns the body of a release that writes the items of `from`.
fn items(flags: &ConfigCopy, from: &Current, to: &Current) -> Result<Value, Exit> {
    let mut body = json!({ "base": to.live, "changes": {}, "files": {} });
    let (mut secrets, mut kept) = (Vec::new(), Vec::new());
    for (key, item) in &from.items {
        if flags.keep_secrets && has_secret(to, key) {
            kept.push(key);
            continue;
        }
        let same = to.items.get(key).filter(|old| has_same_content(old, item));
        if item.secret || from.secret_keys.contains(key) {
            secrets.push(key.as_str());
            // Encrypting the value again would make every copy look like a change.
            if same.is_some_and(|old| old.secret) {
                continue;
            }
        } else if to.secret_keys.contains(key) && same.is_none_or(|old| old.secret) {
            return Err(Exit::conflict(printable::line(&format!(
                "{key} is a secret in {} but not in {}; make it a secret in both, or pass \
                 --keep-secrets",
                flags.to, flags.from
            ))));
        }
        let value = item.value.clone().unwrap_or_default();
        if item.encoding == Some(Encoding::Base64) {
            body["files"][key] = value;
        } else if item.content_type.as_deref() == Some(FILE) {
            body["files"][key] = STANDARD.encode(plain(&value)).into();
        } else {
            body["changes"][key] = value;
        }
    }
    name_keys(&format!("keeping the secrets of {}", flags.to), kept);
    body["secret"] = secrets.into();
    Ok(body)
}

/// Returns the secrets of `to` that need confirmation because they'd get a different value. A
/// secret that we couldn't reveal counts as different.
fn replaced_secrets<'a>(flags: &ConfigCopy, from: &'a Current, to: &Current) -> Vec<&'a str> {
    if flags.keep_secrets || flags.prune || flags.yes {
        return Vec::new();
    }
    let items = from.items.iter();
    items
        .filter(|(key, item)| has_secret(to, key) && !has_same_content(&to.items[*key], item))
        .map(|(key, _)| key.as_str())
        .collect()
}

/// Adds the schema of release `version`. We leave out an unchanged schema, since sending it
/// requires permission to change the schema.
async fn add_schema(
    context: &Context,
    flags: &ConfigCopy,
    version: u64,
    body: &mut Value,
) -> Result<(), Exit> {
    let schema = current::schema(context, &flags.from, &format!("?version={version}")).await?;
    if schema == current::schema(context, &flags.to, "").await? {
        return Ok(());
    }
    match schema {
        Value::Null if flags.prune => body["delete_schema"] = true.into(),
        Value::Null => eprintln!("keeping the schema of {}", flags.to),
        schema => body["schema"] = schema,
    }
    Ok(())
}

/// Deletes the items that only `to` has, and returns the keys that need confirmation. As in
/// `config apply`, files are only deleted with `--prune`, and secrets never are.
fn add_deletions<'a>(
    flags: &ConfigCopy,
    from: &Current,
    to: &'a Current,
    body: &mut Value,
) -> Vec<&'a str> {
    let (mut kept, mut unconfirmed) = (Vec::new(), Vec::new());
    for (key, item) in &to.items {
        if from.items.contains_key(key) {
            continue;
        }
        if to.secret_keys.contains(key)
            || item.content_type.as_deref() == Some(FILE) && !flags.prune
        {
            kept.push(key);
            continue;
        }
        body["changes"][key] = Value::Null;
        if !flags.prune && !flags.yes {
            unconfirmed.push(key.as_str());
        }
    }
    name_keys(&format!("keeping items that only {} has", flags.to), kept);
    unconfirmed
}

fn has_same_content(first: &ItemDocument, second: &ItemDocument) -> bool {
    first.value == second.value
        && first.encoding == second.encoding
        && first.content_type == second.content_type
}

fn has_secret(config: &Current, key: &str) -> bool {
    config.items.get(key).is_some_and(|item| item.secret)
}

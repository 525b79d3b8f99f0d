//! Command `config apply`: publishes the difference between files and the live release.
//!
//! The release is one request. The member refuses it if the newest or the live release is no longer
//! the one that this command has read.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::Method;
use serde_json::{Value, json};

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Apply;
use crate::recipes::config::formats::{self, Values, is_below, is_flag};
use crate::recipes::config::publish::Publication;
use crate::recipes::rest::call;

/// The media type of an item that `--file` has stored.
const FILE: &str = "application/octet-stream";

/// The content of the files.
struct Desired {
    /// Values and flags.
    values: Values,
    /// Whole files, in base64.
    files: BTreeMap<String, String>,
    schema: Option<Value>,
}

/// The state of the configuration. A version of 0 means that there is no such release.
struct Current {
    newest: u64,
    live: u64,
    /// The items of the live release, as `view=full` has them.
    items: Values,
    /// The schema of the live release, or null.
    schema: Value,
    secret_keys: Vec<String>,
}

pub(crate) async fn run(context: &Context, flags: &Apply) -> Result<(), Exit> {
    let desired = Desired::read(flags)?;
    let current = Current::read(context, &flags.set).await?;
    if let Some(key) = current.secret_keys.iter().find(|key| desired.has(key)) {
        return Err(Exit::invalid_input(format!(
            "{key} is a secret; remove it from the files, and write it with \
             \"config set --secret\" and the same --ns"
        )));
    }
    check_flat_schema(&desired, &current, flags)?;
    let body = difference(desired, &current, flags);
    let publication =
        Publication::new(context, &flags.set, &flags.release, body).after(current.newest);
    if flags.dry_run {
        publication.preview().await
    } else {
        publication.publish().await
    }
}

impl Desired {
    fn read(flags: &Apply) -> Result<Self, Exit> {
        let mut desired = Self {
            values: formats::read_values(&flags.values, &flags.profile)?,
            files: BTreeMap::new(),
            schema: flags
                .schema
                .as_deref()
                .map(formats::read_document)
                .transpose()?,
        };
        if !flags.values.is_empty() && desired.values.is_empty() && !flags.prune {
            return Err(Exit::invalid_input(
                "the files have no values; to delete all items, add --prune",
            ));
        }
        if desired.schema.as_ref().is_some_and(Value::is_null) {
            return Err(Exit::invalid_input("the file of --schema is empty"));
        }
        if let Some(path) = &flags.flags {
            for (key, flag) in formats::read_flags(path)? {
                desired.check_unused(&key)?;
                desired.values.insert(key, flag);
            }
        }
        for (key, path) in &flags.file {
            desired.check_unused(key)?;
            let bytes = formats::read_bytes(path)?;
            desired.files.insert(key.clone(), STANDARD.encode(bytes));
        }
        Ok(desired)
    }

    fn has(&self, key: &str) -> bool {
        self.values.contains_key(key) || self.files.contains_key(key)
    }

    fn check_unused(&self, key: &str) -> Result<(), Exit> {
        if self.has(key) {
            return Err(Exit::invalid_input(format!(
                "-f, --flags and --file give the key {key} twice"
            )));
        }
        Ok(())
    }
}

impl Current {
    /// All reads are linearizable.
    async fn read(context: &Context, set: &str) -> Result<Self, Exit> {
        let get = async |path: &str| match call(
            context,
            Method::GET,
            &format!("configs/{set}{path}"),
            None,
        )
        .await
        {
            Err(exit) if exit.is_absent() => Ok(Value::Null),
            response => response,
        };
        let releases = get("/releases?limit=1").await?;
        let release = get("?view=full&consistency=linearizable").await?;
        let live = release["version"].as_u64().unwrap_or(0);
        let schema = match live {
            0 => Value::Null,
            _ => get(&format!("/schema?version={live}")).await?,
        };
        let draft = get("/draft?view=full").await?;
        let secret_keys = draft["secret_keys"].as_array().into_iter().flatten();
        Ok(Self {
            newest: releases["items"][0]["version"].as_u64().unwrap_or(0),
            live,
            items: release["items"].as_object().cloned().unwrap_or_default(),
            schema,
            secret_keys: secret_keys
                .filter_map(Value::as_str)
                .map(str::to_owned)
                .collect(),
        })
    }

    fn has_value(&self, key: &str, value: &Value) -> bool {
        let item = self.items.get(key);
        item.is_some_and(|item| item["value"] == *value && item["content_type"] != FILE)
    }

    fn has_file(&self, key: &str, base64: &str) -> bool {
        let Some(item) = self
            .items
            .get(key)
            .filter(|item| item["content_type"] == FILE)
        else {
            return false;
        };
        match item["value"].as_str() {
            Some(text) if item["encoding"] == "utf8" => STANDARD.encode(text) == base64,
            encoded => encoded == Some(base64),
        }
    }
}

/// Refuses a schema that describes an object where the release has dotted keys. It would check
/// none of them.
fn check_flat_schema(desired: &Desired, current: &Current, flags: &Apply) -> Result<(), Exit> {
    let schema = desired.schema.as_ref().unwrap_or(&Value::Null);
    let kept = current
        .items
        .iter()
        .filter(|(_, item)| !is_deleted(item, flags));
    let keys: BTreeSet<&String> = kept.chain(&desired.values).map(|(key, _)| key).collect();
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        let allows_object = property.is_object()
            && property["type"]
                .as_str()
                .is_none_or(|kind| kind == "object");
        if allows_object
            && !keys.contains(name)
            && let Some(key) = keys.iter().find(|key| is_below(key, name))
        {
            return Err(Exit::invalid_input(format!(
                "the schema's property {name:?} checks nothing, because items have flat keys; \
                 give each key its own property, such as {key:?}"
            )));
        }
    }
    Ok(())
}

/// Returns the body of the release. It lacks equal items, so that their edits in the draft stay.
fn difference(desired: Desired, current: &Current, flags: &Apply) -> Value {
    let mut changes = Values::new();
    for (key, item) in &current.items {
        if !desired.has(key) && !current.secret_keys.contains(key) && is_deleted(item, flags) {
            changes.insert(key.clone(), Value::Null);
        }
    }
    let Desired {
        mut values,
        mut files,
        schema,
    } = desired;
    values.retain(|key, value| !current.has_value(key, value));
    files.retain(|key, base64| !current.has_file(key, base64));
    changes.append(&mut values);
    let mut body = json!({ "base": current.live, "changes": changes, "files": files });
    let schema = schema.or(flags.prune.then_some(Value::Null));
    if let Some(schema) = schema.filter(|schema| *schema != current.schema) {
        body["schema"] = schema;
    }
    body
}

/// Whether the command deletes a live item that the files lack.
fn is_deleted(item: &Value, flags: &Apply) -> bool {
    if item["secret"] == true {
        false
    } else if item["content_type"] == FILE {
        flags.prune
    } else if is_flag(&item["value"]) {
        flags.prune || flags.flags.is_some()
    } else {
        flags.prune || !flags.values.is_empty()
    }
}

//! Implements `config apply`, which publishes the contents of the input files as one release, in a
//! single request.
//!
//! The member rejects the request if the newest or live release has changed since this command read
//! them.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rest_model::ItemDocument;
use serde_json::{Value, json};

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Apply;
use crate::recipes::config::current::{self, Current};
use crate::recipes::config::formats::{self, Values, is_flag};
use crate::recipes::config::live::FILE;
use crate::recipes::config::publish::{Publication, is_named};
use crate::recipes::config::{secret_mark, secrets};

/// The contents of the input files.
struct Desired {
    /// Values and feature flags.
    values: Values,
    /// Whole files, encoded as base64.
    files: BTreeMap<String, String>,
    schema: Option<Value>,
}

pub(crate) async fn run(context: &Context, flags: &Apply) -> Result<(), Exit> {
    let desired = Desired::read(flags)?;
    let current = Current::read(context, &flags.set).await?;
    // After a failed rollout, a key that's marked secret may still have a plaintext value in the
    // live release. It's fine for the input files to contain that same value.
    let is_live = |key: &str| {
        let live = current
            .items
            .get(key)
            .map(|item| item.value.as_ref().unwrap_or(&Value::Null));
        live.is_some() && live == desired.values.get(key)
    };
    let mut secret_keys = current.secret_keys.iter();
    if let Some(key) = secret_keys.find(|key| desired.has(key) && !is_live(key)) {
        return Err(Exit::invalid_input(format!(
            "{key} is a secret; remove it from your files and set it with --secret {key}=@FILE"
        )));
    }
    let mut body =
        json!({ "base": current.live, "changes": desired.values, "files": desired.files });
    secrets::add(&mut body, &flags.secret)?;
    secrets::keep_types(&mut body, &current)?;
    // We send values even if they're unchanged, because two spellings of a key have to appear in
    // the same request. We leave out an unchanged schema, though, since sending it requires
    // permission to change the schema.
    if let Some(schema) = desired.schema.or(flags.prune.then_some(Value::Null))
        && schema != current::schema(context, &flags.set, "").await?
    {
        match schema {
            Value::Null => body["delete_schema"] = true.into(),
            schema => body["schema"] = schema,
        }
    }
    let mut unconfirmed = Vec::new();
    for (key, item) in &current.items {
        if !is_named(&body, key) && !current.secret_keys.contains(key) && is_deleted(item, flags) {
            body["changes"][key] = Value::Null;
            if !flags.prune && !flags.yes {
                unconfirmed.push(key.as_str());
            }
        }
    }
    Publication::new(context, &flags.set, &flags.release, body)
        .with("allow_exposed", flags.allow_exposed.then_some(true))
        .after(current.newest)
        .asking_to_delete(unconfirmed)
        .run()
        .await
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
                "the files contain no values; add --prune if you want to delete all items",
            ));
        }
        if desired.schema.as_ref().is_some_and(Value::is_null) {
            return Err(Exit::invalid_input("the --schema file is empty"));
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
            secret_mark::check_bytes(path.display(), &bytes)?;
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
                "key {key} is defined more than once across -f, --flags, and --file"
            )));
        }
        Ok(())
    }
}

/// Returns whether a live item should be deleted when it's missing from the input files.
fn is_deleted(item: &ItemDocument, flags: &Apply) -> bool {
    if item.secret {
        false
    } else if item.content_type.as_deref() == Some(FILE) {
        flags.prune
    } else if item.value.as_ref().is_some_and(is_flag) {
        flags.prune || flags.flags.is_some()
    } else {
        flags.prune || !flags.values.is_empty()
    }
}

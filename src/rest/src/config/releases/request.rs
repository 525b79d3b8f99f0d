//! The body of a request for a release, and the rules for combining its fields.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use configuration::item::{file_item, plain_item};
use configuration::set::{ConfigSet, check_item};
use coordination::config::{Edits, PublishRequest, Source};
use recipes::config::{ITEMS_MAX, Item};
use serde::Deserialize;
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::config::releases::rollout::PlanRequest;
use crate::problem::Problem;

/// Longest message in bytes.
const MESSAGE_BYTES_MAX: usize = 4096;

/// A request for a release. It has either changes of the live release, or `rollback_to`.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"changes": {"pool.size": 50}, "message": "larger pool"}))]
pub(crate) struct ReleaseRequest {
    /// A description for people. At most 4096 bytes.
    message: Option<String>,
    /// New values. Each member replaces the whole item of that name, and `null` deletes the item.
    /// To add a second spelling of a live key, such as `maxSize` beside `max-size`, name both.
    #[schema(value_type = Option<serde_json::Map<String, Value>>)]
    changes: Option<Map<String, Value>>,
    /// Deletes these items, as `null` in `changes` does. Many generated clients cannot send `null`.
    delete: Option<Vec<String>>,
    /// New items, each with its bytes in base64. Their media type is `application/octet-stream`.
    files: Option<BTreeMap<String, String>>,
    /// Encrypts these items at rest, and all later values of their keys. If there is a schema, a
    /// key that is not secret yet needs the scope `config:schema`.
    #[schema(value_type = Option<Vec<String>>)]
    secret: Option<BTreeSet<String>>,
    /// Ends the secrecy of these keys. Each needs a new value, or must be deleted. It excludes a
    /// rollout, and needs the right to read secrets, except in a check.
    #[schema(value_type = Option<Vec<String>>)]
    not_secret: Option<BTreeSet<String>>,
    /// The new JSON Schema. An access token needs the scope `config:schema`, except in a check.
    schema: Option<Value>,
    /// Deletes the schema. This needs the same scope as changing it.
    delete_schema: Option<bool>,
    /// Publishes the items and the schema of this release again. If that changes the schema, it
    /// needs the scope `config:schema`.
    rollback_to: Option<u64>,
    /// Publishes only if this release is live; 0: only if none is.
    base: Option<u64>,
    /// Aborts an active rollout. The new release does not have the changes of that rollout.
    abort_rollout: Option<bool>,
    /// Sends the release to canaries first, and rolls it back automatically if clients fail.
    rollout: Option<PlanRequest>,
}

impl ReleaseRequest {
    /// Checks the request, as far as that needs no stored data.
    pub(super) fn parse(
        self,
        set: ConfigSet,
        expected_latest: Option<u64>,
    ) -> Result<PublishRequest, Problem> {
        if self
            .message
            .as_ref()
            .is_some_and(|message| message.len() > MESSAGE_BYTES_MAX)
        {
            return Err(Problem::invalid(format!(
                "a message has at most {MESSAGE_BYTES_MAX} bytes"
            )));
        }
        Ok(PublishRequest {
            set,
            source: self.source()?,
            message: self.message.unwrap_or_default(),
            expected_latest,
            expected_live: self.base,
            aborts_rollout: self.abort_rollout.unwrap_or(false),
            may_change_schema: false,
            rollout: self.rollout.as_ref().map(PlanRequest::plan).transpose()?,
        })
    }

    fn source(&self) -> Result<Source, Problem> {
        let edits = Edits {
            items: self.items()?,
            schema: self.schema_text()?,
            secret: self.secret.clone().unwrap_or_default(),
            not_secret: self.not_secret.clone().unwrap_or_default(),
        };
        self.check_secrecy(&edits)?;
        let has_edits = !edits.items.is_empty()
            || edits.schema.is_some()
            || !edits.secret.is_empty()
            || !edits.not_secret.is_empty();
        match self.rollback_to {
            Some(_) if has_edits => Err(Problem::invalid(
                r#""rollback_to" excludes all other changes"#,
            )),
            Some(version) => Ok(Source::Rollback(version)),
            None if has_edits || self.changes.is_some() => Ok(Source::Changes(edits)),
            None => Err(Problem::invalid(
                r#"a release needs content, such as {"changes":{"KEY":1}} or {"rollback_to":1}"#,
            )),
        }
    }

    fn check_secrecy(&self, edits: &Edits) -> Result<(), Problem> {
        for key in edits.secret.iter().chain(&edits.not_secret) {
            check_item(key)?;
        }
        if let Some(key) = edits.secret.intersection(&edits.not_secret).next() {
            return Err(Problem::invalid(format!(
                r#"{key} is in "secret" and in "not_secret""#
            )));
        }
        // After a failed rollout, the live release would have a secret whose next value is clear.
        if !edits.not_secret.is_empty() && self.rollout.is_some() {
            return Err(Problem::invalid(
                r#""not_secret" can't be combined with a rollout; publish it directly"#,
            ));
        }
        Ok(())
    }

    /// Joins `changes`, `files` and `delete`.
    fn items(&self) -> Result<BTreeMap<String, Option<Item>>, Problem> {
        let mut items = BTreeMap::new();
        let mut add = |key: &String, item: Option<Item>| {
            check_item(key)?;
            if items.get(key).is_some_and(|first| *first != item) {
                return Err(Problem::invalid(format!(
                    r#"{key} is in more than one of "changes", "files" and "delete""#
                )));
            }
            // A request can delete all items, and add as many.
            if items.len() == 2 * ITEMS_MAX {
                return Err(Problem::invalid(format!(
                    "too many changes: a configuration has at most {ITEMS_MAX} items"
                )));
            }
            items.insert(key.clone(), item);
            Ok(())
        };
        for (key, value) in self.changes.iter().flatten() {
            add(key, (!value.is_null()).then(|| plain_item(value)))?;
        }
        for (key, text) in self.files.iter().flatten() {
            let bytes = STANDARD
                .decode(text)
                .map_err(|_| Problem::invalid(format!("the file {key:.512} is not base64")))?;
            add(key, Some(file_item(bytes.into())))?;
        }
        for key in self.delete.iter().flatten() {
            add(key, None)?;
        }
        Ok(items)
    }

    /// Joins `schema` and `delete_schema`.
    fn schema_text(&self) -> Result<Option<Option<String>>, Problem> {
        match (&self.schema, self.delete_schema.unwrap_or(false)) {
            (None, false) => Ok(None),
            (None, true) => Ok(Some(None)),
            (Some(schema), false) => Ok(Some(Some(schema.to_string()))),
            (Some(_), true) => Err(Problem::invalid(
                r#"give either "schema" or "delete_schema""#,
            )),
        }
    }
}

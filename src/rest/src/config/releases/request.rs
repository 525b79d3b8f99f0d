//! Defines the body of a release request and checks which of its fields can be combined.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use configuration::item::{file_item, plain_item};
use configuration::set::{ConfigSet, check_item};
use coordination::config::{Edits, PublishRequest, Rollback, RollbackSecrets, Source};
use recipes::config::{ITEMS_MAX, Item};
use serde::Deserialize;
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::config::releases::rollout::PlanRequest;
use crate::problem::Problem;

/// The maximum length of a release's message, in bytes.
const MESSAGE_BYTES_MAX: usize = 4096;

/// The release to publish. Specify either changes to the live release or `rollback_to`, but not
/// both.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"changes": {"pool.size": 50}, "message": "larger pool"}))]
pub(crate) struct ReleaseRequest {
    /// A human-readable description of the release, up to 4096 bytes.
    message: Option<String>,
    /// The items to set, by key. Each value replaces the entire item, and `null` deletes it. To add
    /// a different spelling of an existing key, such as `maxSize` alongside `max-size`, include
    /// both keys.
    #[schema(value_type = Option<serde_json::Map<String, Value>>)]
    changes: Option<Map<String, Value>>,
    /// The keys of items to delete. This is equivalent to setting them to `null` in `changes`, and
    /// is provided because many generated clients can't send `null`.
    delete: Option<Vec<String>>,
    /// Binary items to set, as a map of keys to base64-encoded contents. They're stored with the
    /// media type `application/octet-stream`.
    files: Option<BTreeMap<String, String>>,
    /// Keys to mark as secret. Their values are encrypted at rest in this release and all later
    /// ones. If the configuration has a schema, marking a new key as secret requires the
    /// `config:schema` scope.
    #[schema(value_type = Option<Vec<String>>)]
    secret: Option<BTreeSet<String>>,
    /// Set to `true` to make a key secret even though a retained release has the same value in
    /// plaintext, where anyone who can read the configuration can still see it.
    allow_exposed: Option<bool>,
    /// Keys that should no longer be secret. You must also set a new value for each key or delete
    /// it. Can't be combined with `rollout`. Requires permission to read secrets, unless you're
    /// only validating the release.
    #[schema(value_type = Option<Vec<String>>)]
    not_secret: Option<BTreeSet<String>>,
    /// A new JSON Schema for the configuration. If you use an access token, setting this requires
    /// the `config:schema` scope, unless you're only validating the release.
    schema: Option<Value>,
    /// Set to `true` to delete the schema. Requires the same scope as setting `schema`.
    delete_schema: Option<bool>,
    /// The version of an earlier release to restore. Its items and schema are published as a new
    /// release. Requires the `config:schema` scope if this changes the schema.
    rollback_to: Option<u64>,
    /// What a rollback should do with secrets that differ from the live ones: `keep` the live
    /// values, or `restore` the earlier ones. Required if there are any.
    rollback_secrets: Option<SecretChoice>,
    /// Only publish if the live release has this version. Use 0 to publish only if there's no live
    /// release.
    base: Option<u64>,
    /// Set to `true` to abort any rollout that's in progress. The new release won't include that
    /// rollout's changes.
    abort_rollout: Option<bool>,
    /// Rolls the release out in stages, starting with a few canary clients, and rolls it back
    /// automatically if clients fail.
    rollout: Option<PlanRequest>,
}

/// What a rollback does with the secrets that it would change.
#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum SecretChoice {
    /// Keep the secrets of the live release.
    Keep,
    /// Restore the secrets of the earlier release.
    Restore,
}

impl ReleaseRequest {
    /// Converts the body to a `PublishRequest`, running only the checks that don't need stored
    /// data.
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
                "`message` must be at most {MESSAGE_BYTES_MAX} bytes"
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
            allows_exposed: self.allow_exposed.unwrap_or(false),
        };
        self.check_secrecy(&edits)?;
        let has_edits = !edits.items.is_empty()
            || edits.schema.is_some()
            || !edits.secret.is_empty()
            || !edits.not_secret.is_empty();
        match self.rollback_to {
            Some(_) if has_edits => Err(Problem::invalid(
                r#""rollback_to" can't be combined with other changes"#,
            )),
            Some(_) if edits.allows_exposed => Err(Problem::invalid(
                r#""allow_exposed" doesn't apply to a rollback; use "rollback_secrets" instead"#,
            )),
            Some(version) => Ok(Source::Rollback(Rollback {
                version,
                secrets: self.rollback_secrets.map(|choice| match choice {
                    SecretChoice::Keep => RollbackSecrets::Keep,
                    SecretChoice::Restore => RollbackSecrets::Restore,
                }),
                may_read_secrets: false,
            })),
            None if self.rollback_secrets.is_some() => Err(Problem::invalid(
                r#""rollback_secrets" can only be used with "rollback_to""#,
            )),
            None if has_edits || self.changes.is_some() => Ok(Source::Changes(edits)),
            None => Err(Problem::invalid(
                r#"nothing to publish; send a body such as {"changes":{"KEY":1}} or {"rollback_to":1}"#,
            )),
        }
    }

    fn check_secrecy(&self, edits: &Edits) -> Result<(), Problem> {
        for key in edits.secret.iter().chain(&edits.not_secret) {
            check_item(key)?;
        }
        if let Some(key) = edits.secret.intersection(&edits.not_secret).next() {
            return Err(Problem::invalid(format!(
                r#"{key} can't be listed in both "secret" and "not_secret""#
            )));
        }
        // If the rollout failed, the key would still be a secret in the live release, but its next
        // value would be stored in plaintext.
        if !edits.not_secret.is_empty() && self.rollout.is_some() {
            return Err(Problem::invalid(
                r#""not_secret" can't be combined with a rollout; publish it directly"#,
            ));
        }
        Ok(())
    }

    /// Merges `changes`, `files`, and `delete` into a single map.
    fn items(&self) -> Result<BTreeMap<String, Option<Item>>, Problem> {
        let mut items = BTreeMap::new();
        let mut add = |key: &String, item: Option<Item>| {
            check_item(key)?;
            if items.get(key).is_some_and(|first| *first != item) {
                return Err(Problem::invalid(format!(
                    r#"{key} can only appear in one of "changes", "files", or "delete""#
                )));
            }
            // The limit is doubled because a request may delete every item and add just as many.
            if items.len() == 2 * ITEMS_MAX {
                return Err(Problem::invalid(format!(
                    "too many changes: a configuration can't have more than {ITEMS_MAX} items"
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
                .map_err(|_| Problem::invalid(format!("file {key:.512} is not valid base64")))?;
            add(key, Some(file_item(bytes.into())))?;
        }
        for key in self.delete.iter().flatten() {
            add(key, None)?;
        }
        Ok(items)
    }

    /// Merges `schema` and `delete_schema` into a single edit.
    fn schema_text(&self) -> Result<Option<Option<String>>, Problem> {
        match (&self.schema, self.delete_schema.unwrap_or(false)) {
            (None, false) => Ok(None),
            (None, true) => Ok(Some(None)),
            (Some(schema), false) => Ok(Some(Some(schema.to_string()))),
            (Some(_), true) => Err(Problem::invalid(
                r#""schema" and "delete_schema" can't be used together"#,
            )),
        }
    }
}

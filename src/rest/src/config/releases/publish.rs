//! Publishes a release from the draft, from changes in the request, or from an older release. Also
//! checks such a release without publishing it.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::http::header::{ETAG, IF_MATCH, IF_NONE_MATCH, LOCATION};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use configuration::diff::{PatchOperation, SchemaChange, changed_secrets, diff, schema_change};
use configuration::item::{Items, size};
use configuration::set::{ConfigSet, check_item};
use coordination::config;
use coordination::config::{Edits, PublishRequest, Published, Source, release};
use model::Revision;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::config::item;
use crate::config::releases::rollout::PlanRequest;
use crate::config::releases::{ReleaseSummary, ReleasedDocument};
use crate::config::schema;
use crate::config::set::{LIVE, SetParams, SetPath, set_url};
use crate::lock::if_lock::IfLock;
use crate::problem::Problem;
use crate::request::body::LargeJson;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::conditions::Tags;
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::reply::reply;
use crate::state::Rest;

/// Longest message in bytes.
const MESSAGE_BYTES_MAX: usize = 4096;

/// Most bytes of values whose event fits into 64 KiB, the default buffer of Go's SSE libraries.
/// The rest is for the other fields of the event, and for the heartbeats before it.
const SMALL_VALUES_BYTES_MAX: usize = 64 * 1024 - 1536;

const SIZE_WARNING: &str = "With this release, the configuration's event can exceed 64 KiB. Some \
    SSE libraries then get no more releases, and report no error. Raise their buffer size, as the \
    guide \"Follow over HTTP\" shows. The SDKs and browsers are not affected.";

/// A request for a release. Without `changes`, `delete`, `delete_schema` and `rollback_to`, it
/// publishes the draft.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"changes": {"pool.size": 50}, "message": "larger pool"}))]
pub(crate) struct ReleaseRequest {
    /// A description for people. At most 4096 bytes.
    #[serde(default)]
    pub(crate) message: String,
    /// Publishes the live release with these changes, without other edits of the draft. Each member
    /// replaces the whole item of that name, and `null` deletes the item. The draft gets the
    /// changes too.
    #[serde(default)]
    #[schema(value_type = Option<serde_json::Map<String, Value>>)]
    pub(crate) changes: Option<Map<String, Value>>,
    /// Publishes the live release without these items, as `null` in `changes` does. Many generated
    /// clients cannot send `null`.
    #[serde(default)]
    pub(crate) delete: Option<Vec<String>>,
    /// Publishes the live release without its schema, as `"schema": null` does.
    #[serde(default)]
    pub(crate) delete_schema: bool,
    /// With `changes`: more items, each with its bytes in base64. Their media type is
    /// `application/octet-stream`.
    #[serde(default)]
    pub(crate) files: BTreeMap<String, String>,
    /// With `changes`: the new JSON Schema of the release and of the draft. `null` deletes the
    /// schema. It needs the right to edit the draft, except in a check.
    #[serde(default, deserialize_with = "keep_null")]
    pub(crate) schema: Option<Value>,
    /// With `changes` or `rollback_to`: publishes only if this release is live; 0: only if none is.
    #[serde(default)]
    pub(crate) base: Option<u64>,
    /// Publishes the items and the schema of this release again. The draft loses the changes that
    /// the live release has against it, except for items that were edited since.
    #[serde(default)]
    pub(crate) rollback_to: Option<u64>,
    /// Publishes only if the draft has not changed after this revision: the `revision` of the draft
    /// that was reviewed.
    #[serde(default)]
    pub(crate) draft_revision: Option<i64>,
    /// Aborts an active rollout. The changes of that rollout leave the draft.
    #[serde(default)]
    pub(crate) abort_rollout: bool,
    /// Gives the release to clients in steps, as they report that they have applied it.
    #[serde(default)]
    pub(crate) rollout: Option<PlanRequest>,
}

/// The result of the check of a release.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ReleaseCheck {
    /// Always true: an invalid release is a problem.
    pub(crate) valid: bool,
    /// The release to which the changes refer. Absent for the first release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) base: Option<u64>,
    /// Whether the release would have the items and the schema of `base`, while no rollout is
    /// active. Then there is nothing to publish.
    pub(crate) unchanged: bool,
    /// The changes that clients would get, as a JSON Patch.
    pub(crate) changes: Vec<PatchOperation>,
    /// The change of the schema; absent if it stays.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) schema_change: Option<SchemaChange>,
    /// For a rollback: the secrets that it sets to earlier values, adds or removes. An earlier
    /// password may be revoked, or known to others.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(examples("db.password"))]
    pub(crate) changed_secrets: Vec<String>,
}

impl ReleaseRequest {
    /// Replaces `delete` and `delete_schema` by their form with `null`.
    fn with_nulls(mut self) -> Result<Self, Problem> {
        if let Some(keys) = self.delete.take() {
            // A request without `changes` publishes the whole draft. A program may have computed an
            // empty `delete` list and does not mean that, so `changes` is set even then.
            let changes = self.changes.get_or_insert_default();
            for key in keys {
                check_item(&key)?;
                let is_written = changes.get(&key).is_some_and(|value| !value.is_null());
                if is_written || self.files.contains_key(&key) {
                    return Err(Problem::invalid(format!(
                        r#"{key} is in "delete", and has a new value"#
                    )));
                }
                changes.insert(key, Value::Null);
            }
        }
        if self.delete_schema {
            if self.schema.as_ref().is_some_and(|schema| !schema.is_null()) {
                return Err(Problem::invalid(
                    r#"give either "schema" or "delete_schema""#,
                ));
            }
            self.schema = Some(Value::Null);
            self.changes.get_or_insert_default();
        }
        Ok(self)
    }

    fn parse(
        self,
        set: ConfigSet,
        expected_latest: Option<u64>,
    ) -> Result<PublishRequest, Problem> {
        let needs_changes = self.base.is_some() && self.rollback_to.is_none();
        let has_edits = !self.files.is_empty() || self.schema.is_some() || needs_changes;
        if has_edits && self.changes.is_none() {
            return Err(Problem::invalid(
                r#""files", "schema" and "base" need "changes", which may be empty"#,
            ));
        }
        let source = match (self.changes, self.rollback_to) {
            (None, None) => Source::Draft,
            (Some(values), None) => Source::Changes(Edits {
                files: decode_files(self.files, &values)?,
                values,
                schema: self
                    .schema
                    .map(|schema| (!schema.is_null()).then(|| schema.to_string())),
            }),
            (None, Some(version)) => Source::Rollback(version),
            (Some(_), Some(_)) => {
                return Err(Problem::invalid(
                    r#""rollback_to" excludes "changes", "delete" and "delete_schema""#,
                ));
            }
        };
        if self.message.len() > MESSAGE_BYTES_MAX {
            return Err(Problem::invalid(format!(
                "a message has at most {MESSAGE_BYTES_MAX} bytes"
            )));
        }
        Ok(PublishRequest {
            set,
            source,
            message: self.message,
            draft_revision: self.draft_revision.map(Revision::new),
            expected_latest,
            expected_live: self.base,
            aborts_rollout: self.abort_rollout,
            rollout: self.rollout.as_ref().map(PlanRequest::plan).transpose()?,
        })
    }
}

/// Publish a release. A release is an immutable, numbered snapshot of items. Send `changes` to
/// change some items, `rollback_to` to return to an earlier release, or neither to publish the
/// draft.
///
/// The items must satisfy the schema. All clients get the release in one step, unless it has a
/// rollout.
#[utoipa::path(
    post,
    path = "/configs/{app}/{env}/releases",
    operation_id = "publishConfig",
    tag = "configuration",
    params(
        SetParams,
        (
            "If-Match" = Option<String>,
            Header,
            description = "The version of the newest release in quotes: only if there is no newer \
                one"
        ),
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "`*`: only if there is no release yet"
        ),
        IfLock, IdempotencyKey,
    ),
    request_body = ReleaseRequest,
    responses(
        (status = 201, description = "Released", body = ReleasedDocument, headers(
            ("Location" = String, description = "The release"),
            ("ETag" = String, description = "Its version in quotes"))),
        (
            status = 404,
            description = "`config-not-found`: the release in `rollback_to` does not exist"
        ),
        (status = 409, description = "`rollout-active`, `draft-changed`, `no-clients`, \
            `secret-unreadable` or `config-too-large`"),
        (status = 412, description = "`version-conflict`"),
        (status = 422, description = "`schema-violation` or `invalid-flag`, with `errors`"),
    )
)]
pub(crate) async fn publish(
    Call(caller, SetPath(set)): Call<SetPath>,
    headers: HeaderMap,
    Idempotent(rest, LargeJson(request)): Idempotent<LargeJson<ReleaseRequest>>,
) -> Result<Response, Problem> {
    let request = request.with_nulls()?;
    if request.schema.is_some() {
        schema::permit_edit(&rest, &caller, &set).await?;
    }
    let request = request.parse(set, expected_version(&headers)?)?;
    let settings = &rest.config_settings;
    let published = config::publish(&rest.coordinator, &caller, settings, &request).await?;
    released(&rest, &caller, &request.set, published).await
}

/// Check a release. It takes the body of a publish, validates the release, and shows the changes
/// that clients would get. It writes nothing, so the right to read is enough.
#[utoipa::path(
    post,
    path = "/configs/{app}/{env}/release-checks",
    operation_id = "checkConfigRelease",
    tag = "configuration",
    params(SetParams),
    request_body = ReleaseRequest,
    responses(
        (status = 200, description = "The release is valid", body = ReleaseCheck),
        (
            status = 404,
            description = "`config-not-found`: the release in `rollback_to` does not exist"
        ),
        (status = 409, description = "`rollout-active`, `draft-changed`, `secret-unreadable` or \
            `config-too-large`"),
        (status = 412, description = "`version-conflict`"),
        (status = 422, description = "`schema-violation` or `invalid-flag`, with `errors`"),
    )
)]
pub(crate) async fn check(
    State(rest): State<Rest>,
    Call(caller, SetPath(set)): Call<SetPath>,
    LargeJson(request): LargeJson<ReleaseRequest>,
) -> Result<Response, Problem> {
    let request = request.with_nulls()?.parse(set, None)?;
    let settings = &rest.config_settings;
    let preview = config::preview(&rest.coordinator, &caller, settings, &request).await?;
    let before = &preview.base_content.items;
    let after = &preview.content.items;
    let response = || {
        let checked = ReleaseCheck {
            valid: true,
            base: preview.base,
            unchanged: preview.is_unchanged(),
            changes: diff(before, after),
            schema_change: schema_change(&preview.base_content, &preview.content),
            changed_secrets: secrets_of_rollback(
                request.source.rollback_to(),
                preview.base,
                before,
                after,
            ),
        };
        reply(StatusCode::OK, rest.handle().revision(), [], &checked)
    };
    Ok(rest
        .coordinator
        .render(&caller, size(before) + size(after), response)
        .await)
}

/// The response for a release that was made at `revision`.
async fn released(
    rest: &Rest,
    caller: &Caller,
    set: &ConfigSet,
    Published { version, revision }: Published,
) -> Result<Response, Problem> {
    let release = release::content(&rest.coordinator, caller, set, version).await?;
    let about = release::metadata(&rest.coordinator, caller, set, version).await?;
    let base = release::content_or_empty(&rest.coordinator, caller, set, about.base).await?;
    let location = (LOCATION, format!("{}/releases/{version}", set_url(set)));
    let etag = (ETAG, format!("\"{version}\""));
    let response = || {
        let document = ReleasedDocument {
            about: ReleaseSummary::new(version, &about),
            label: LIVE,
            changes: diff(&base.items, &release.items),
            schema_change: schema_change(&base, &release),
            changed_secrets: secrets_of_rollback(
                about.rollback_to,
                about.base,
                &base.items,
                &release.items,
            ),
            warning: (is_large(&release.items) && !is_large(&base.items)).then_some(SIZE_WARNING),
            revision: revision.get(),
        };
        reply(StatusCode::CREATED, revision, [location, etag], &document)
    };
    Ok(rest
        .coordinator
        .render(caller, size(&base.items) + size(&release.items), response)
        .await)
}

/// Whether the JSON of the items exceeds [`SMALL_VALUES_BYTES_MAX`]. A secret counts with its
/// stored size, because a stream may reveal it.
fn is_large(items: &Items) -> bool {
    let mut bytes = 0;
    items.iter().any(|(key, stored)| {
        let shown = item::document(stored).value;
        bytes += key.len() + r#""":,"#.len();
        bytes += shown.map_or(stored.value.len(), |value| value.to_string().len());
        bytes > SMALL_VALUES_BYTES_MAX
    })
}

/// The secrets that a release changes, if it is a rollback. A rollback to the live release only
/// encrypts them again.
fn secrets_of_rollback(
    rollback_to: Option<u64>,
    base: Option<u64>,
    before: &Items,
    after: &Items,
) -> Vec<String> {
    if rollback_to.is_none() || rollback_to == base {
        return Vec::new();
    }
    changed_secrets(before, after)
}

/// Deserializes a field for which `null` differs from its absence.
fn keep_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}

fn decode_files(
    files: BTreeMap<String, String>,
    values: &Map<String, Value>,
) -> Result<BTreeMap<String, Bytes>, Problem> {
    let decode = |(key, text): (String, String)| {
        check_item(&key)?;
        if values.contains_key(&key) {
            return Err(Problem::invalid(format!(
                r#"{key} is in "changes" and in "files""#
            )));
        }
        let bytes = STANDARD
            .decode(text)
            .map_err(|error| Problem::invalid(format!("the file {key} is not base64: {error}")))?;
        Ok((key, Bytes::from(bytes)))
    };
    files.into_iter().map(decode).collect()
}

/// The version that the newest release must have, by the headers. 0 means that there must be none.
fn expected_version(headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    let refusal = || {
        Problem::invalid("If-Match is the version of a release in quotes, If-None-Match is \"*\"")
    };
    match (
        Tags::parse_one(headers, &IF_MATCH)?,
        Tags::parse_one(headers, &IF_NONE_MATCH)?,
    ) {
        (None, None) => Ok(None),
        (None, Some(Tags::Any)) => Ok(Some(0)),
        (Some(Tags::Listed(tags)), None) => {
            let version = tags.first().and_then(|tag| u64::try_from(tag.get()).ok());
            version.map(Some).ok_or_else(refusal)
        }
        (Some(_), _) | (None, Some(_)) => Err(refusal()),
    }
}

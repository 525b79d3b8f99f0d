//! Publishes a release from the draft, from changes in the request, or from an older release.
//!
//! This member composes and checks the release. The log then decides: the draft and the live
//! release must not have changed since this member read them. Otherwise it starts again.

use std::sync::Arc;

use axum::http::header::{ETAG, IF_MATCH, IF_NONE_MATCH, LOCATION};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use configuration::diff::{JsonPatch, diff};
use configuration::item::{check_memory, plain, size};
use configuration::schema::Instance;
use configuration::secret::is_sealed;
use configuration::set::{ConfigSet, check_name};
use model::{KeyRange, KeyValue, Revision};
use recipes::Outcome;
use recipes::config::{
    Content, ITEMS_MAX, Item, LIVE, OnFailure, Plan, Publish, PublishOutcome, REVERTED_MAX,
    Rollout, Target, Write, number,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::config::clients;
use crate::config::draft::{Draft, read_together, too_large};
use crate::config::draft_items::draft_changed;
use crate::config::edits::{ATTEMPTS_MAX, writes_of};
use crate::config::flags::check::check_flags;
use crate::config::releases::metadata::ReleaseMetadata;
use crate::config::releases::read::{about, base_at, find_release, release_at};
use crate::config::releases::rollout::PlanRequest;
use crate::config::releases::{ReleaseSummary, ReleasedDocument};
use crate::config::schema;
use crate::config::set::{SetParams, SetPath, set_url};
use crate::lock::if_lock::IfLock;
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::request::body::LargeJson;
use crate::request::caller::Caller;
use crate::request::conditions::Tags;
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::request::timestamp::Timestamp;
use crate::state::Rest;

/// Longest message in bytes.
const MESSAGE_BYTES_MAX: usize = 4096;

/// A request for a release. Without `changes` and `rollback_to` it publishes the draft.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"message": "larger pool"}))]
pub(crate) struct ReleaseRequest {
    /// A description for people. At most 4096 bytes.
    #[serde(default)]
    pub(crate) message: String,
    /// Publishes the live release with these changes, without other edits of the draft. Each member
    /// replaces the whole item of that name, and `null` deletes the item. If the release is for
    /// `live`, the draft gets the changes too.
    #[serde(default)]
    #[schema(value_type = Option<serde_json::Map<String, Value>>)]
    pub(crate) changes: Option<Map<String, Value>>,
    /// Publishes the items and the schema of this release again. The draft loses the changes that
    /// the live release has against it, except for items that were edited since.
    #[serde(default)]
    pub(crate) rollback_to: Option<u64>,
    /// Publishes only if the draft has not changed after this revision: the `revision` of the draft
    /// that was reviewed.
    #[serde(default)]
    pub(crate) draft_revision: Option<i64>,
    /// The label that will name the release. `live` is the default; `null` moves no label.
    #[serde(default = "live")]
    #[schema(examples("live"))]
    pub(crate) label: Option<String>,
    /// Aborts an active rollout to the label. The changes of that rollout leave the draft.
    #[serde(default)]
    pub(crate) abort_rollout: bool,
    /// Moves the label in steps, as clients report that they have applied the release.
    #[serde(default)]
    pub(crate) rollout: Option<PlanRequest>,
    /// Publishes the release now, and moves the label or begins the rollout at this time. Until
    /// then `…/rollout` shows it as scheduled, and `…/rollout/abort` cancels it.
    #[serde(default)]
    pub(crate) publish_at: Option<Timestamp>,
}

impl Default for ReleaseRequest {
    fn default() -> Self {
        Self {
            message: String::new(),
            changes: None,
            rollback_to: None,
            draft_revision: None,
            label: live(),
            abort_rollout: false,
            rollout: None,
            publish_at: None,
        }
    }
}

/// The default label.
fn live() -> Option<String> {
    Some(LIVE.to_owned())
}

/// The result of a dry run.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "valid": true,
    "base": 41,
    "unchanged": false,
    "changes": [{"op": "replace", "path": "/pool.size", "old": 40, "value": 50}]
}))]
pub(crate) struct DryRun {
    /// Always true: an invalid release is a problem.
    pub(crate) valid: bool,
    /// The release to which the changes refer. Absent for the first release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) base: Option<u64>,
    /// Whether the release would have the items and the schema of `base`, while no rollout is
    /// active for the label. Then there is nothing to publish.
    pub(crate) unchanged: bool,
    /// The changes that clients would get, as a JSON Patch.
    pub(crate) changes: JsonPatch,
}

/// The state that a release builds on.
struct Basis {
    /// The release to which the changes refer, with its content.
    base: (Option<u64>, Arc<Content>),
    /// The active rollout that prevents the release, unless the request aborts it.
    active: Option<Rollout>,
    draft: Option<Draft>,
}

/// A release before it is proposed.
struct Composed {
    content: Content,
    /// Changes of the draft in the same revision.
    writes: Vec<Write>,
}

impl ReleaseRequest {
    fn check(&self) -> Result<(), Problem> {
        if self.changes.is_some() && self.rollback_to.is_some() {
            return Err(Problem::invalid(
                "give either \"changes\" or \"rollback_to\"",
            ));
        }
        if self.message.len() > MESSAGE_BYTES_MAX {
            return Err(Problem::invalid(format!(
                "a message has at most {MESSAGE_BYTES_MAX} bytes"
            )));
        }
        if (self.rollout.is_some() || self.publish_at.is_some() || self.abort_rollout)
            && self.label.is_none()
        {
            return Err(Problem::invalid(
                "\"rollout\", \"publish_at\" and \"abort_rollout\" are for a label",
            ));
        }
        if let Some(label) = &self.label {
            check_name("a label", label)?;
        }
        Ok(())
    }

    async fn target(
        &self,
        rest: &Rest,
        caller: &Caller,
        set: &ConfigSet,
    ) -> Result<Target, Problem> {
        let Some(label) = self.label.clone() else {
            return Ok(Target::Kept);
        };
        let label = label.into();
        let begins_at_ms = self.publish_at.map(Timestamp::ms);
        match (&self.rollout, begins_at_ms) {
            (None, None) => Ok(Target::Label(label)),
            (None, Some(_)) => {
                let plan = Plan {
                    steps: Vec::new(),
                    on_failure: OnFailure::Halt,
                };
                Ok(Target::Rollout {
                    label,
                    plan,
                    begins_at_ms,
                })
            }
            (Some(plan), _) => {
                let plan = if plan.counts_clients() {
                    clients::with_live_clients(rest, caller, set, |clients| plan.plan(set, clients))
                        .await??
                } else {
                    plan.plan(set, &[])?
                };
                Ok(Target::Rollout {
                    label,
                    plan,
                    begins_at_ms,
                })
            }
        }
    }

    /// Reads the state that the release builds on. The draft is absent if it does not matter.
    async fn basis(
        &self,
        rest: &Rest,
        caller: &Caller,
        set: &ConfigSet,
        target: &Target,
    ) -> Result<Basis, Problem> {
        let label = self.label.as_deref().unwrap_or(LIVE);
        let parts = [
            format!("labels/{label}"),
            format!("labels/{LIVE}"),
            "rollout".to_owned(),
        ];
        let keys = parts.map(|part| KeyRange::Single(set.key(&part)));
        let (_, [named, live, rollout]) = read_together(rest, caller, keys, Revision::ZERO).await?;
        let version = |label: &[KeyValue]| label.first().and_then(|kv| number(&kv.value));
        let base = version(&named).or_else(|| version(&live));
        let rollout = rollout.first().and_then(|kv| Rollout::parse(&kv.value));
        let active = rollout.filter(|rollout| target.waits_for(rollout));
        let is_of_draft = self.changes.is_none() && self.rollback_to.is_none();
        let draft = match self.draft_revision {
            None if !is_of_draft => None,
            seen => {
                let draft = Draft::read(rest, caller, set).await?;
                if seen.is_some_and(|seen| draft.changed.get() > seen) {
                    return Err(draft_changed().seen_at(draft.revision));
                }
                Some(draft)
            }
        };
        Ok(Basis {
            base: (base, base_at(rest, caller, set, base).await?),
            active,
            draft,
        })
    }

    /// Composes the content of the release.
    async fn compose(
        &self,
        rest: &Rest,
        caller: &Caller,
        set: &ConfigSet,
        basis: &Basis,
    ) -> Result<Composed, Problem> {
        if let Some(changes) = &self.changes {
            let changes = rest.changes(caller, set, changes).await?;
            let is_live = self.label.as_deref() == Some(LIVE);
            let writes = if is_live {
                writes_of(&changes, rest, caller)
            } else {
                Vec::new()
            };
            let mut content = Content::clone(&basis.base.1);
            for (key, item) in changes {
                match item {
                    Some(item) => _ = content.items.insert(key, item),
                    None => _ = content.items.remove(&key),
                }
            }
            return Ok(Composed { content, writes });
        }
        let mut content = match (self.rollback_to, &basis.draft) {
            (Some(version), _) => {
                Arc::unwrap_or_clone(release_at(rest, caller, set, version).await?)
            }
            (None, draft) => draft
                .as_ref()
                .map(|draft| draft.content.clone())
                .unwrap_or_default(),
        };
        // Takes the changes of an aborted rollout out of the draft, and so out of a release of it.
        if let Some(rollout) = basis
            .active
            .as_ref()
            .filter(|_| self.abort_rollout && self.rollback_to.is_none())
            && let Some(base) = rollout.base
            && let Some(release) = find_release(rest, caller, set, rollout.version).await?
            && let Some(base) = find_release(rest, caller, set, base).await?
        {
            content.revert(&release, &base);
        }
        Ok(Composed {
            content,
            writes: Vec::new(),
        })
    }
}

/// Publishes a release: an immutable, numbered snapshot of items.
///
/// The items must satisfy the schema. All clients that follow the label get the release in one
/// step.
#[utoipa::path(
    post,
    path = "/configs/{app}/{env}/releases",
    operation_id = "publishConfig",
    tag = "configuration",
    params(
        SetParams,
        (
            "dry_run" = Option<bool>,
            Query,
            description = "`true`: checks and compares the release, but does not publish it"
        ),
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
            status = 200,
            description = "With `dry_run`: the changes that clients would get",
            body = DryRun
        ),
        (
            status = 404,
            description = "`config-not-found`: the release in `rollback_to` does not exist"
        ),
        (status = 409, description = "`rollout-active`, `draft-changed` or `config-too-large`"),
        (status = 412, description = "`version-conflict`"),
        (status = 422, description = "`schema-violation` or `invalid-flag`, with `errors`"),
    )
)]
pub(crate) async fn publish(
    caller: Caller,
    SetPath(set): SetPath,
    mut query: Query,
    headers: HeaderMap,
    Idempotent(rest, LargeJson(request)): Idempotent<LargeJson<ReleaseRequest>>,
) -> Result<Response, Problem> {
    let is_dry = query
        .choice("dry_run", &[("true", true), ("false", false)])?
        .unwrap_or(false);
    query.finish()?;
    request.check()?;
    let expect = expected_version(&headers)?;
    if let Some((revision, version)) = stored_response(&rest, &caller, is_dry).await? {
        return released(&rest, &caller, &set, request.label, version, revision).await;
    }
    if request
        .publish_at
        .is_some_and(|at| at.ms() <= rest.handle.cluster_clock_ms())
    {
        return Err(Problem::invalid(
            "the time in publish_at has passed; without it the release is published at once",
        ));
    }
    let target = request.target(&rest, &caller, &set).await?;
    for _ in 0..ATTEMPTS_MAX {
        let basis = request.basis(&rest, &caller, &set, &target).await?;
        let Composed { content, writes } = request.compose(&rest, &caller, &set, &basis).await?;
        check(&rest, &caller, &set, &content).await?;
        let (base, base_content) = basis.base;
        let may_revert = request.rollback_to.is_some() || matches!(target, Target::Rollout { .. });
        if may_revert && base.is_some() && content.difference(&base_content).len() > REVERTED_MAX {
            return Err(too_many_changes());
        }
        if is_dry {
            let response = || {
                let changes = diff(&base_content.items, &content.items);
                let is_same =
                    base.is_some() && changes.is_empty() && base_content.schema == content.schema;
                let dry_run = DryRun {
                    valid: true,
                    base,
                    unchanged: is_same && basis.active.is_none(),
                    changes,
                };
                reply(StatusCode::OK, rest.handle.revision(), [], &dry_run)
            };
            let bytes = size(&base_content.items) + size(&content.items);
            return Ok(rest.render(&caller, bytes, response).await);
        }
        let written = rest.written_by(&caller);
        let about = ReleaseMetadata {
            message: request.message.clone(),
            author: written.author,
            at_ms: written.at_ms,
            base,
            rollback_to: request.rollback_to,
            item_count: content.items.len(),
            has_schema: content.schema.is_some(),
        };
        let publish = Publish {
            set: set.prefix(),
            content: content.write(),
            about: about.write(),
            base,
            writes,
            rollback_to: request.rollback_to,
            draft: basis.draft.map(|draft| draft.revision),
            expect,
            aborts: basis
                .active
                .filter(|_| request.abort_rollout)
                .map(|rollout| rollout.version),
            target: target.clone(),
        };
        let (revision, outcome) = rest
            .handle
            .run(caller.identity(), publish)
            .await
            .map_err(Problem::of_write)?;
        match outcome {
            PublishOutcome::Published { version } => {
                return released(&rest, &caller, &set, request.label, version, revision).await;
            }
            PublishOutcome::Outdated => {}
            // A rollout has begun since this request looked for one.
            PublishOutcome::RolloutActive { .. } if request.abort_rollout => {}
            refused => return Err(refusal(&refused, revision)),
        }
    }
    Err(Problem::new(
        Kind::DraftChanged,
        "the draft or the label was changed each time while it was being published",
    ))
}

/// The version that an earlier request with the same idempotency key has made. The present draft
/// does not matter then.
async fn stored_response(
    rest: &Rest,
    caller: &Caller,
    is_dry: bool,
) -> Result<Option<(Revision, u64)>, Problem> {
    if is_dry {
        return Ok(None);
    }
    let before = rest
        .handle
        .stored_response(caller.identity())
        .await
        .map_err(Problem::of_write)?;
    match before {
        None => Ok(None),
        Some((revision, Outcome::Publish(PublishOutcome::Published { version }))) => {
            Ok(Some((revision, version)))
        }
        // Another client has overwritten the stored response.
        Some(_) => Err(Problem::of_write(node::Error::KeyReused)),
    }
}

/// The response for a release that was made at `revision`.
async fn released(
    rest: &Rest,
    caller: &Caller,
    set: &ConfigSet,
    label: Option<String>,
    version: u64,
    revision: Revision,
) -> Result<Response, Problem> {
    let release = release_at(rest, caller, set, version).await?;
    let about = about(rest, caller, set, version).await?;
    let base = base_at(rest, caller, set, about.base).await?;
    let location = (LOCATION, format!("{}/releases/{version}", set_url(set)));
    let etag = (ETAG, format!("\"{version}\""));
    let response = || {
        let document = ReleasedDocument {
            about: ReleaseSummary::of(version, &about),
            label,
            changes: diff(&base.items, &release.items),
            revision: revision.get(),
        };
        reply(StatusCode::CREATED, revision, [location, etag], &document)
    };
    Ok(rest
        .render(caller, size(&base.items) + size(&release.items), response)
        .await)
}

/// Checks the number and the size of the items, the flags, and the items against the schema.
/// It decrypts no secret, because the caller may lack the right to read it.
async fn check(
    rest: &Rest,
    caller: &Caller,
    set: &ConfigSet,
    content: &Content,
) -> Result<(), Problem> {
    if content.items.len() > ITEMS_MAX {
        return Err(too_large(set));
    }
    check_memory(&content.items)?;
    check_flags(rest, caller, set, content.items.iter().collect()).await?;
    let Some(text) = content.schema.clone() else {
        return Ok(());
    };
    let entry = |(key, item): (&String, &Item)| {
        let value = (!is_sealed(&item.value)).then(|| plain(item));
        (key.clone(), value)
    };
    let instance = || content.items.iter().map(entry).collect::<Instance>();
    let instance = rest.render(caller, size(&content.items), instance).await;
    schema::check(rest, caller, text.into(), Some(instance)).await
}

/// The problem of a release with more changes than a draft can lose at once.
fn too_many_changes() -> Problem {
    let detail = format!(
        "a release with \"rollout\", \"publish_at\" or \"rollback_to\" changes at most \
         {REVERTED_MAX} items; publish the changes in parts, or move the label with PUT \
         …/labels/{{label}}"
    );
    Problem::new(Kind::ConfigTooLarge, detail)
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

/// The problem for an outcome without a release.
fn refusal(outcome: &PublishOutcome, revision: Revision) -> Problem {
    match outcome {
        PublishOutcome::Conflict { latest } => {
            let detail = match latest {
                0 => "there is no release yet".to_owned(),
                latest => format!("the newest release is {latest}"),
            };
            let extensions = ProblemExtensions {
                current_version: Some(*latest),
                ..ProblemExtensions::default()
            };
            Problem::new(Kind::VersionConflict, detail)
                .seen_at(revision)
                .with(extensions)
        }
        PublishOutcome::RolloutActive { version } => rollout_active(*version),
        PublishOutcome::Published { .. } | PublishOutcome::Outdated => {
            unreachable!("neither is a refusal")
        }
    }
}

/// The problem of an active rollout.
pub(crate) fn rollout_active(version: u64) -> Problem {
    let extensions = ProblemExtensions {
        current_version: Some(version),
        ..ProblemExtensions::default()
    };
    Problem::new(
        Kind::RolloutActive,
        format!("release {version} is being rolled out, or is scheduled"),
    )
    .with(extensions)
}

//! Publishes a release, or validates it in a dry run.

use axum::extract::State;
use axum::http::header::{ETAG, IF_MATCH, IF_NONE_MATCH, LOCATION};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use configuration::diff::{changed_secrets, diff, schema_change};
use configuration::item::{Items, size};
use configuration::set::ConfigSet;
use configuration::summary::SummarizedContent;
use coordination::config;
use coordination::config::{PublishRequest, Published, Source, clients, release, secrets};
use rest_model::{ReleaseCheck, ReleasedDocument};

use crate::config::item;
use crate::config::releases::release_summary;
use crate::config::releases::request::ReleaseRequest;
use crate::config::releases::rollout_detail::uncounted_note;
use crate::config::schema;
use crate::config::set::{SetParams, SetPath, set_url};
use crate::lock::if_lock::IfLock;
use crate::middleware::audit::EndedSecrecy;
use crate::problem::{Kind, Problem};
use crate::request::body::LargeJson;
use crate::request::caller::Caller;
use crate::request::conditions::Tags;
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::plain::Plain;
use crate::request::reply::reply;
use crate::state::Rest;

/// How many bytes of values an event can carry and still fit in 64 KiB, the default buffer size in
/// Go SSE libraries. The margin leaves room for the event's other fields and any heartbeats before
/// it.
const SMALL_VALUES_BYTES_MAX: usize = 64 * 1024 - 1536;

const SIZE_WARNING: &str = "This release can push the configuration's stream event past 64 KiB, \
     at which point some SSE libraries silently stop receiving releases. If you use one, \
     increase its buffer size (see docs/config/streaming.md). The Quorate SDKs and browsers \
     aren't affected.";

/// Publish a release. Creates a release, which is an immutable, numbered snapshot of a
/// configuration's items. Use `changes` to update individual items, or `rollback_to` to restore an
/// earlier release.
///
/// If the configuration has a schema, the items must match it. The release goes live for every
/// client immediately unless you include `rollout`.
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
            description = "Only publish if the newest release has this version. Put the number \
                 in double quotes"
        ),
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "Set to `*` to publish only if the configuration has no releases yet"
        ),
        IfLock, IdempotencyKey,
    ),
    request_body = ReleaseRequest,
    responses(
        (status = 201, description = "The release was published", body = ReleasedDocument, headers(
            ("Location" = String, description = "The path of the new release"),
            ("ETag" = String, description = "The release's version number, in double quotes"))),
        (
            status = 404,
            description = "`config-not-found`: the release specified by `rollback_to` doesn't \
                 exist"
        ),
        (status = 409, description = "`rollout-active`, `config-contended`, `no-clients`, \
            `secret-exposed`, `rollback-changes-secrets`, `secret-unreadable` or \
            `config-too-large`"),
        (status = 412, description = "`version-conflict`"),
        (status = 422, description = "`schema-violation` or `invalid-flag`. See `errors` for \
             details"),
    )
)]
pub(crate) async fn publish(
    Plain(caller, SetPath(set)): Plain<SetPath>,
    headers: HeaderMap,
    Idempotent(rest, LargeJson(request)): Idempotent<LargeJson<ReleaseRequest>>,
) -> Result<Response, Problem> {
    let mut request = request.parse(set, expected_version(&headers)?)?;
    note_access_to_secrets(&rest, &caller, &mut request).await;
    let names_schema = matches!(&request.source, Source::Changes(edits) if edits.schema.is_some());
    request.may_change_schema = match schema::permit_edit(&rest, &caller, &request.set).await {
        Ok(()) => true,
        Err(problem) if problem.kind() == Kind::PermissionDenied && !names_schema => false,
        Err(problem) => return Err(problem),
    };
    let ends_secrecy =
        matches!(&request.source, Source::Changes(edits) if !edits.not_secret.is_empty());
    // Making a key non-secret requires permission to read secrets, because the caller would then be
    // able to read the next value that someone else publishes for that key.
    if ends_secrecy {
        item::permit_secrets(&rest, &caller, &request.set).await?;
    }
    let settings = &rest.config_settings;
    let published = match config::publish(&rest.coordinator, &caller, settings, &request).await {
        Err(error @ config::Error::SchemaProtected(_)) => {
            return Err(schema::name_scope(error.into(), &caller, &request.set));
        }
        Err(error) => return Err(naming_uncounted(&rest, &caller, &request.set, error).await),
        Ok(published) => published,
    };
    let mut response = released(&rest, &caller, &request, published).await?;
    if ends_secrecy {
        response.extensions_mut().insert(EndedSecrecy);
    }
    Ok(response)
}

/// Validate a release. Performs a dry run of `publishConfig`: it accepts the same request body,
/// validates the release, and returns the changes that clients would receive. Nothing is written,
/// so you only need read permission.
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
            description = "`config-not-found`: the release specified by `rollback_to` doesn't \
                 exist"
        ),
        (status = 409, description = "`no-clients`, `secret-exposed`, \
            `rollback-changes-secrets`, `secret-unreadable` or `config-too-large`"),
        (status = 412, description = "`version-conflict`"),
        (status = 422, description = "`schema-violation` or `invalid-flag`. See `errors` for \
             details"),
    )
)]
pub(crate) async fn check(
    State(rest): State<Rest>,
    Plain(caller, SetPath(set)): Plain<SetPath>,
    LargeJson(request): LargeJson<ReleaseRequest>,
) -> Result<Response, Problem> {
    let mut request = request.parse(set, None)?;
    note_access_to_secrets(&rest, &caller, &mut request).await;
    let settings = &rest.config_settings;
    let preview = config::preview(&rest.coordinator, &caller, settings, &request).await?;
    // Pipelines skip unchanged releases, so an unchanged release shouldn't fail the check just
    // because no client is running.
    if let Some(plan) = &request.rollout
        && !preview.is_unchanged()
        && let Err(error) =
            config::rollout::check_clients(&rest.coordinator, &caller, &request.set, plan).await
    {
        return Err(naming_uncounted(&rest, &caller, &request.set, error).await);
    }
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

/// Tells a rollback whether it may compare the values of secrets on the caller's behalf.
async fn note_access_to_secrets(rest: &Rest, caller: &Caller, request: &mut PublishRequest) {
    if let Source::Rollback(rollback) = &mut request.source {
        let permitted = item::permit_secrets(rest, caller, &request.set).await;
        rollback.may_read_secrets = permitted.is_ok();
    }
}

/// Converts `error` to a problem. If a rollout couldn't start for lack of clients, the problem
/// names the ones that are connected but don't count.
async fn naming_uncounted(
    rest: &Rest,
    caller: &Caller,
    set: &ConfigSet,
    error: config::Error,
) -> Problem {
    let problem = Problem::from(error);
    if problem.kind() != Kind::NoClients {
        return problem;
    }
    // If this read fails, the original problem is still the more useful one.
    let names = clients::uncounted(&rest.coordinator, caller, set).await;
    match uncounted_note(&names.unwrap_or_default()) {
        Some(note) => problem.with_note(format!("rollouts {note}")),
        None => problem,
    }
}

async fn released(
    rest: &Rest,
    caller: &Caller,
    request: &PublishRequest,
    Published { version, revision }: Published,
) -> Result<Response, Problem> {
    let set = &request.set;
    // The keys are already marked as secret by now, so a concurrent release can't add a plaintext
    // value that this scan would miss.
    let shown_in = match &request.source {
        Source::Changes(edits) => {
            secrets::releases_showing(&rest.coordinator, caller, set, &edits.secret).await?
        }
        Source::Rollback(_) => Vec::new(),
    };
    let release = release::content(&rest.coordinator, caller, set, version).await?;
    let about = release::metadata(&rest.coordinator, caller, set, version).await?;
    let base = release::content_or_empty(&rest.coordinator, caller, set, about.base).await?;
    let location = (LOCATION, format!("{}/releases/{version}", set_url(set)));
    let etag = (ETAG, format!("\"{version}\""));
    let response = || {
        let document = ReleasedDocument {
            about: release_summary(version, &about),
            shown_in,
            changes: diff(&base.items, &release.items),
            schema_change: schema_change(&base, &release),
            changed_secrets: secrets_of_rollback(
                about.rollback_to,
                about.base,
                &base.items,
                &release.items,
            ),
            warning: (is_large(&release) && !is_large(&base)).then_some(SIZE_WARNING.into()),
            revision: revision.get(),
        };
        reply(StatusCode::CREATED, revision, [location, etag], &document)
    };
    Ok(rest
        .coordinator
        .render(caller, size(&base.items) + size(&release.items), response)
        .await)
}

/// Returns whether the items' JSON is larger than [`SMALL_VALUES_BYTES_MAX`]. Secrets count at
/// their stored size, since a stream may reveal them.
fn is_large(content: &SummarizedContent) -> bool {
    let mut bytes = 0;
    content.entries().any(|(key, _, summary)| {
        bytes += key.len() + r#""":,"#.len() + summary.shown_bytes();
        bytes > SMALL_VALUES_BYTES_MAX
    })
}

/// Returns the secrets that a rollback changes. The list is empty if this isn't a rollback, or if
/// it's a rollback to the live release, which only re-encrypts the secrets.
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

/// Returns the version that the latest release must have, according to the headers. Zero means that
/// there must not be any releases.
fn expected_version(headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    let refusal = || {
        Problem::invalid(
            "If-Match must be a release version in double quotes, and If-None-Match must be \"*\"",
        )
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

//! The label `live`, which names the release that clients get.

use axum::extract::State;
use axum::http::header::ETAG;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use configuration::set::ConfigSet;
use coordination::config;
use coordination::config::{release, secrets};
use recipes::config::{Expect, LabelOutcome, MoveLabel};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::config::set::{LIVE, LabelPath, SetParams, set_url};
use crate::lock::if_lock::{Guarded, IfLock};
use crate::problem::{Kind, Problem};
use crate::request::body::Json;
use crate::request::caller::Caller;
use crate::request::conditions::{conflict, expectations};
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::state::Rest;

/// The new position of a label.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"version": 1}))]
pub(crate) struct LabelRequest {
    /// The release that the label will name.
    pub(crate) version: u64,
}

/// A label.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LabelDocument {
    /// Its name.
    pub(crate) name: String,
    /// Its path.
    pub(crate) resource: String,
    /// The release that it names.
    pub(crate) version: u64,
    /// Revision of the last move; also its ETag.
    pub(crate) mod_revision: i64,
}

/// Get the live label. It says which release is live.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/labels/{label}",
    operation_id = "getConfigLabel",
    tag = "configuration",
    params(
        SetParams,
        ("label" = String, Path, description = "Always `live`", example = "live"),
    ),
    responses(
        (status = 200, description = "The label", body = LabelDocument),
        (status = 404, description = "`config-not-found`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    LabelPath(set): LabelPath,
    Query(()): Query<()>,
) -> Result<Response, Problem> {
    present(&rest, &caller, &set, StatusCode::OK).await
}

/// Make a release live. The release must exist. All clients get it in one step. Repeating it is
/// safe.
///
/// The draft stays as it is. So prefer a release with `rollback_to`, unless the rollback changes
/// more than 2000 items.
#[utoipa::path(
    put,
    path = "/configs/{app}/{env}/labels/{label}",
    operation_id = "moveConfigLabel",
    tag = "configuration",
    params(
        SetParams,
        ("label" = String, Path, description = "Always `live`", example = "live"),
        (
            "If-Match" = Option<String>,
            Header,
            description = "The label's ETag: only if it has not moved"
        ),
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "`*`: only if no release is live"
        ),
        IfLock,
    ),
    request_body = LabelRequest,
    responses(
        (status = 201, description = "The label was created", body = LabelDocument),
        (status = 200, description = "The label names the release", body = LabelDocument),
        (status = 404, description = "`config-not-found`: there is no such release"),
        (status = 409, description = "`rollout-active`, `secret-exposed` or `secret-unreadable`"),
        (status = 412, description = "`version-conflict`"),
    )
)]
pub(crate) async fn put(
    Guarded(rest): Guarded,
    caller: Caller,
    LabelPath(set): LabelPath,
    Query(()): Query<()>,
    headers: HeaderMap,
    Json(request): Json<LabelRequest>,
) -> Result<Response, Problem> {
    let command = MoveLabel {
        set: set.prefix(),
        version: request.version,
        expect: expectation(&headers)?,
    };
    let content = release::content(&rest.coordinator, &caller, &set, request.version).await?;
    let items = content.items.iter().collect();
    let vault = &rest.config_settings.vault;
    secrets::check_readable(&rest.coordinator, &caller, &set, vault, items).await?;
    let (revision, outcome) = rest
        .handle()
        .run(caller.identity(), command)
        .await
        .map_err(Problem::from_write_error)?;
    let status = match outcome {
        LabelOutcome::Moved { is_new: true } => StatusCode::CREATED,
        LabelOutcome::Moved { is_new: false } => StatusCode::OK,
        LabelOutcome::NoSuchRelease => {
            let detail = format!("there is no release {}", request.version);
            return Err(Problem::new(Kind::ConfigNotFound, detail).seen_at(revision));
        }
        LabelOutcome::ExposesSecret => {
            let detail = "the release has a secret in the clear; publish it with rollback_to";
            return Err(Problem::new(Kind::SecretExposed, detail));
        }
        LabelOutcome::Conflict { current } => return Err(conflict("the label", current, revision)),
        LabelOutcome::RolloutActive { version } => {
            return Err(config::Error::RolloutActive { version }.into());
        }
    };
    // Read the label again for the response, because another client may have moved it since.
    present(&rest, &caller, &set, status).await
}

/// Responds with the present label.
async fn present(
    rest: &Rest,
    caller: &Caller,
    set: &ConfigSet,
    status: StatusCode,
) -> Result<Response, Problem> {
    let (revision, label) = release::label(&rest.coordinator, caller, set).await?;
    let label = label.ok_or_else(|| Problem::new(Kind::ConfigNotFound, "no release is live"))?;
    let document = LabelDocument {
        name: LIVE.to_owned(),
        resource: format!("{}/labels/{LIVE}", set_url(set)),
        version: label.version,
        mod_revision: label.mod_revision.get(),
    };
    let etag = (ETAG, format!("\"{}\"", label.mod_revision));
    Ok(reply(status, revision, [etag], &document))
}

fn expectation(headers: &HeaderMap) -> Result<Option<Expect>, Problem> {
    let mut expected = expectations(headers)?;
    match expected.len() {
        0 | 1 => Ok(expected.pop()),
        _ => Err(Problem::invalid("give either If-Match or If-None-Match")),
    }
}

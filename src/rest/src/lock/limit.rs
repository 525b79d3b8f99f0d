//! Declares and overrides semaphore limits.

use axum::extract::State;
use axum::http::header::IF_NONE_MATCH;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use model::{ClusterVersion, Identity, Revision};
use recipes::Resource;
use recipes::lock::{ChangeLimit, LimitChange, LimitOutcome, SetLimit};
use rest_model::Named;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::lock::shared::no_limit;
use crate::problem::{Kind, Problem};
use crate::request::body::Json;
use crate::request::conditions::Tags;
use crate::request::plain::Plain;
use crate::request::reply::reply;
use crate::state::Rest;

/// A request to set a semaphore's limit. It must have exactly one of the two fields.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"limit": 3}))]
pub(crate) struct LimitRequest {
    /// The total number of permits, which overrides any declared limit. New claims that ask for
    /// more than this fail with 409 `permits-exceed-limit`.
    limit: Option<u32>,
    /// The total number of permits according to the client's code. It takes effect unless there's
    /// an override. Send it once, before the client's first claim. Below cluster version 2, it
    /// only applies to a new semaphore.
    declared_limit: Option<u32>,
}

/// The result of setting a semaphore's limit.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LimitState {
    /// The semaphore's name, namespace, and path.
    #[serde(flatten)]
    named: Named,
    /// The total number of permits that's now in effect.
    #[schema(examples(3))]
    limit: u32,
    /// The limit that a client declared most recently, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples(4))]
    declared_limit: Option<u32>,
    /// The limit that an operator set, if any, which wins over `declared_limit`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples(3))]
    override_limit: Option<u32>,
    /// The previous limit. Omitted if the semaphore didn't have one.
    #[serde(skip_serializing_if = "Option::is_none")]
    previous: Option<u32>,
    /// The store revision of this response.
    revision: i64,
}

/// Set a semaphore's limit. Creates the semaphore or changes its number of permits. If you lower
/// the limit below the number in use, current holders keep their permits and new claims have to
/// wait.
#[utoipa::path(
    put,
    path = "/semaphores/{name}",
    operation_id = "setSemaphoreLimit",
    tag = "semaphores",
    params((
        "name" = String,
        Path,
        description = "The semaphore name. Encode any slashes as `%2F`.",
        example = "workers"
    ), (
        "If-None-Match" = Option<String>,
        Header,
        description = "Pass `*` to set `limit` only if the semaphore doesn't have one yet."
    )),
    request_body = LimitRequest,
    responses(
        (status = 201, description = "The semaphore was created", body = LimitState),
        (status = 200, description = "The limit was updated", body = LimitState),
        (status = 412, description = "`version-conflict`"),
    )
)]
pub(crate) async fn set_limit(
    State(rest): State<Rest>,
    Plain(caller, resource): Plain,
    headers: HeaderMap,
    Json(request): Json<LimitRequest>,
) -> Result<Response, Problem> {
    let if_absent = match Tags::parse(&headers, &IF_NONE_MATCH)? {
        None => false,
        Some(Tags::Any) => true,
        Some(Tags::Listed(_)) => {
            return Err(Problem::invalid("If-None-Match must be * for a semaphore"));
        }
    };
    let (limit, (revision, outcome)) = match (request.limit, request.declared_limit) {
        (Some(limit), None) => {
            let done = set(&rest, caller.0, &resource, limit, if_absent).await?;
            (limit, done)
        }
        (None, Some(_)) if if_absent => {
            return Err(Problem::invalid(
                "If-None-Match can't be used with `declared_limit`",
            ));
        }
        (None, Some(limit)) if has_sources(&rest) => {
            let done = change(&rest, caller.0, &resource, LimitChange::Declare { limit }).await?;
            (done.1.sources.limit().unwrap_or(limit), done)
        }
        (None, Some(limit)) => {
            let done = set(&rest, caller.0, &resource, limit, true).await?;
            (done.1.previous.unwrap_or(limit), done)
        }
        (None, None) | (Some(_), Some(_)) => {
            return Err(Problem::invalid(
                "set either `limit` or `declared_limit` to the total number of permits",
            ));
        }
    };
    let status = match outcome.previous {
        None => StatusCode::CREATED,
        Some(previous) if if_absent => {
            let name = &resource.name;
            let detail = format!("semaphore {name} already has a limit of {previous}");
            return Err(Problem::new(Kind::VersionConflict, detail));
        }
        Some(_) => StatusCode::OK,
    };
    let document = LimitState::new(&resource, limit, outcome, revision);
    Ok(reply(status, revision, [], &document))
}

/// Clear a semaphore's override. The limit goes back to the one that a client declared most
/// recently.
#[utoipa::path(
    delete,
    path = "/semaphores/{name}/override",
    operation_id = "clearSemaphoreOverride",
    tag = "semaphores",
    params((
        "name" = String,
        Path,
        description = "The semaphore name. Encode any slashes as `%2F`.",
        example = "workers"
    )),
    responses(
        (status = 200, description = "The declared limit is in effect", body = LimitState),
        (
            status = 404,
            description = "`semaphore-not-found`: no limit has been set for this semaphore"
        ),
        (
            status = 409,
            description = "`no-declared-limit`: no client has declared a limit to go back to"
        ),
    )
)]
pub(crate) async fn clear_override(
    State(rest): State<Rest>,
    Plain(caller, resource): Plain,
) -> Result<Response, Problem> {
    if !has_sources(&rest) {
        return Err(Problem::new(
            Kind::NoDeclaredLimit,
            "limits can't be declared until the cluster reaches cluster version 2; change the \
             limit with PUT {\"limit\": …}",
        ));
    }
    let (revision, outcome) =
        change(&rest, caller.0, &resource, LimitChange::ClearOverride).await?;
    let previous = outcome.previous.ok_or_else(|| no_limit(&resource))?;
    let limit = outcome.sources.declared_limit.ok_or_else(|| {
        let name = &resource.name;
        let detail = format!(
            "no client has declared a limit for semaphore {name}, so the limit is still \
             {previous}; change it with PUT {{\"limit\": …}}"
        );
        Problem::new(Kind::NoDeclaredLimit, detail)
    })?;
    let document = LimitState::new(&resource, limit, outcome, revision);
    Ok(reply(StatusCode::OK, revision, [], &document))
}

impl LimitState {
    fn new(resource: &Resource, limit: u32, outcome: LimitOutcome, revision: Revision) -> Self {
        Self {
            named: Named::new(resource),
            limit,
            declared_limit: outcome.sources.declared_limit,
            override_limit: outcome.sources.override_limit,
            previous: outcome.previous,
            revision: revision.get(),
        }
    }
}

/// Returns whether every member can tell a declared limit from an override.
fn has_sources(rest: &Rest) -> bool {
    rest.handle().cluster().cluster_version() >= ClusterVersion::V2
}

async fn set(
    rest: &Rest,
    caller: Identity,
    resource: &Resource,
    limit: u32,
    if_absent: bool,
) -> Result<(Revision, LimitOutcome), Problem> {
    let command = SetLimit {
        prefix: resource.prefix(),
        key: resource.record(),
        limit,
        if_absent,
    };
    let done = rest.handle().run(caller, command).await;
    done.map_err(Problem::from_write_error)
}

async fn change(
    rest: &Rest,
    caller: Identity,
    resource: &Resource,
    change: LimitChange,
) -> Result<(Revision, LimitOutcome), Problem> {
    let command = ChangeLimit {
        prefix: resource.prefix(),
        key: resource.record(),
        change,
    };
    let done = rest.handle().run(caller, command).await;
    done.map_err(Problem::from_write_error)
}

//! The OpenFeature Remote Evaluation Protocol: every OpenFeature SDK with a provider for it reads
//! flags here.
//!
//! The base URL names the set: `…/v1/configs/{app}/{env}`. Flags are items of the live
//! release, because a rollout selects clients, never users. See `configuration::flags` for
//! the format of flags, and `events.rs` for the stream of changes.

use axum::extract::State;
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, ETAG};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use configuration::flags::{Context, EvaluationError, Reason};
use configuration::item::check_parsed_bytes;
use configuration::release::Release;
use configuration::selection::Selection;
use configuration::set::ConfigSet;
use coordination::config;
use coordination::config::{HeldRelease, Lookup};
use node::{Consistency, Freshness};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::{IntoParams, ToSchema};

use crate::config::flags::events::EventStream;
use crate::config::freshness::{ConsistencyParams, marked};
use crate::config::set::{ItemPath, SetParams, SetPath};
use crate::middleware::tickets::Sealer;
use crate::problem::{Kind, Problem, ProblemDocument};
use crate::request::body::Json;
use crate::request::caller::Caller;
use crate::request::conditions::is_cached;
use crate::request::query::Query;
use crate::request::reply::json_response;
use crate::site::tag_of;
use crate::state::Rest;

/// Error code for a malformed request body.
const INVALID_CONTEXT: &str = "INVALID_CONTEXT";

/// Providers send these to get past caches. Each evaluation here reads the newest release.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct CacheParams {
    /// Accepted and ignored
    #[serde(rename = "flagConfigEtag")]
    _etag: Option<String>,
    /// Accepted and ignored
    #[serde(rename = "flagConfigLastModified")]
    _last_modified: Option<String>,
}

/// The context of an evaluation.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(example = json!({"context": {"targetingKey": "web-1", "zone": "a"}}))]
pub(crate) struct EvaluationRequest {
    /// `targetingKey` and other attributes.
    #[schema(value_type = Option<serde_json::Map<String, Value>>)]
    pub(crate) context: Option<Map<String, Value>>,
}

/// The result of evaluating all flags.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BulkEvaluation {
    /// All flags, by key.
    pub(crate) flags: Vec<EvaluatedFlag>,
    /// Streams that announce changes of the flags.
    pub(crate) event_streams: [EventStream; 1],
}

/// The value of a flag, or its error.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum EvaluatedFlag {
    /// The flag has a value.
    Evaluated(Evaluated),
    /// The evaluation failed.
    NotEvaluated(NotEvaluated),
}

/// The value of an evaluated flag (OpenFeature Remote Evaluation Protocol).
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct Evaluated {
    /// The flag.
    pub(crate) key: String,
    /// Its value. Absent for a flag that is disabled or has no default: then the caller's own
    /// default applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub(crate) value: Option<Value>,
    /// The variant that has this value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) variant: Option<String>,
    /// `TARGETING_MATCH`: the rule chose the variant; `DEFAULT`: the rule chose none; `STATIC`: the
    /// flag has no rule; `DISABLED`.
    pub(crate) reason: &'static str,
    /// Metadata of the flag.
    #[serde(skip_serializing_if = "Map::is_empty")]
    #[schema(value_type = serde_json::Map<String, Value>)]
    pub(crate) metadata: Map<String, Value>,
}

/// The error of a flag that could not be evaluated (OpenFeature Remote Evaluation Protocol).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct NotEvaluated {
    /// The flag.
    pub(crate) key: String,
    /// `FLAG_NOT_FOUND`, `PARSE_ERROR`, `INVALID_CONTEXT` or `GENERAL`.
    pub(crate) error_code: &'static str,
    /// The error in words.
    pub(crate) error_details: String,
}

/// The error of a bulk evaluation as a whole (OpenFeature Remote Evaluation Protocol).
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BulkEvaluationFailure {
    /// `INVALID_CONTEXT`.
    pub(crate) error_code: &'static str,
    /// The error in words.
    pub(crate) error_details: String,
}

impl EvaluationRequest {
    /// As in flagd, a context needs no `targetingKey`.
    fn checked(Json(request): Json<Self>) -> Result<Self, Problem> {
        match request
            .context
            .as_ref()
            .and_then(|context| context.get("targetingKey"))
        {
            None | Some(Value::Null | Value::String(_)) => Ok(request),
            Some(_) => Err(Problem::invalid("targetingKey must be a string")),
        }
    }
}

fn evaluate(
    key: &str,
    release: &Release,
    context: &mut Context,
) -> Result<Evaluated, NotEvaluated> {
    let resolution = release
        .evaluate(key, context)
        .map_err(|error| NotEvaluated {
            key: key.to_owned(),
            error_code: match error {
                EvaluationError::NotAFlag | EvaluationError::Invalid(_) => "PARSE_ERROR",
                EvaluationError::UnknownVariant(_)
                | EvaluationError::NotANumber
                | EvaluationError::NotAnArray
                | EvaluationError::OverBudget => "GENERAL",
            },
            error_details: error.to_string(),
        })?;
    Ok(Evaluated {
        key: key.to_owned(),
        value: resolution.value,
        variant: resolution.variant,
        reason: match resolution.reason {
            Reason::Static => "STATIC",
            Reason::TargetingMatch => "TARGETING_MATCH",
            Reason::Default => "DEFAULT",
            Reason::Disabled => "DISABLED",
        },
        metadata: resolution.metadata,
    })
}

/// The live release, which may be stale.
async fn configuration(
    rest: &Rest,
    caller: &Caller,
    set: ConfigSet,
    requested: &ConsistencyParams,
) -> Result<(Lookup, HeldRelease), Problem> {
    let coordinator = &rest.coordinator;
    let selection = Selection::live(set);
    let found = config::lookup(coordinator, caller, &selection, Consistency::StaleAllowed).await?;
    requested.check(found.freshness)?;
    let release = config::hold(coordinator, caller, &selection.set, found.id).await?;
    Ok((found, release))
}

/// Prepares the ticket for the stream of a caller with a token. An evaluation must not fail or wait
/// for it. Without a ticket the stream is refused, and the provider evaluates again.
async fn stream_sealer<'a>(
    rest: &Rest,
    headers: &'a HeaderMap,
    freshness: Freshness,
) -> Option<Sealer<'a>> {
    let authorization = headers.get(AUTHORIZATION)?.as_bytes();
    let handle = rest.handle();
    let can_seal = freshness == Freshness::Current || rest.tickets.has_key(handle);
    if !can_seal {
        return None;
    }
    rest.tickets.sealer(handle, authorization).await.ok()
}

/// Evaluate a flag. This is the OpenFeature Remote Evaluation Protocol (OFREP).
#[utoipa::path(
    post,
    path = "/configs/{app}/{env}/ofrep/v1/evaluate/flags/{*key}",
    operation_id = "evaluateFlag",
    tag = "configuration",
    params(
        SetParams, ConsistencyParams,
        ("key" = String, Path, description = "The flag", example = "new-checkout"),
    ),
    request_body = EvaluationRequest,
    responses(
        (status = 200, description = "The value of the flag", body = Evaluated),
        (
            status = 400,
            description = "The item is no flag, its rule failed, or the request is invalid",
            content(
                (NotEvaluated = "application/json"),
                (ProblemDocument = "application/problem+json"),
            )
        ),
        (status = 404, description = "There is no such flag", body = NotEvaluated),
    )
)]
pub(crate) async fn evaluate_one(
    State(rest): State<Rest>,
    caller: Caller,
    ItemPath { set, key }: ItemPath,
    Query(requested): Query<ConsistencyParams>,
    body: Result<Json<EvaluationRequest>, Problem>,
) -> Result<Response, Problem> {
    let request = match body.and_then(EvaluationRequest::checked) {
        Err(problem) if problem.kind() == Kind::InvalidRequest => {
            let failure = NotEvaluated {
                key,
                error_code: INVALID_CONTEXT,
                error_details: problem.detail().to_owned(),
            };
            return Ok((StatusCode::BAD_REQUEST, json_response(&failure)).into_response());
        }
        request => request?,
    };
    let (found, held) = configuration(&rest, &caller, set, &requested).await?;
    let item = held
        .get()
        .and_then(|release| release.content().items.get(&key));
    let Some((release, item)) = held.get().zip(item) else {
        let missing = NotEvaluated {
            key,
            error_code: "FLAG_NOT_FOUND",
            error_details: "there is no such flag in the live release".to_owned(),
        };
        let response = (StatusCode::NOT_FOUND, json_response(&missing)).into_response();
        return Ok(marked(found.freshness, response));
    };
    let response = || match evaluate(
        &key,
        release,
        &mut Context::new(
            request.context.unwrap_or_default(),
            rest.handle().wall_clock_ms() / 1000,
        ),
    ) {
        Ok(evaluated) => json_response(&evaluated),
        Err(error) => (StatusCode::BAD_REQUEST, json_response(&error)).into_response(),
    };
    let response = rest.coordinator.render(&caller, item.value.len(), response);
    Ok(marked(found.freshness, response.await))
}

/// Evaluate all flags. This is the OpenFeature Remote Evaluation Protocol (OFREP).
#[utoipa::path(
    post,
    path = "/configs/{app}/{env}/ofrep/v1/evaluate/flags",
    operation_id = "evaluateFlags",
    tag = "configuration",
    params(
        SetParams,
        CacheParams, ConsistencyParams,
        ("If-None-Match" = Option<String>, Header, description = "The ETag of the client's copy"),
    ),
    request_body = EvaluationRequest,
    responses(
        (status = 200, description = "The value of each flag", body = BulkEvaluation,
            headers(("ETag" = String, description = "Identifies these values"))),
        (status = 304, description = "The values have not changed"),
        (status = 400, description = "The request is invalid", content(
            (BulkEvaluationFailure = "application/json"),
            (ProblemDocument = "application/problem+json"),
        )),
    )
)]
pub(crate) async fn evaluate_all(
    State(rest): State<Rest>,
    caller: Caller,
    SetPath(set): SetPath,
    Query((_cache, requested)): Query<(CacheParams, ConsistencyParams)>,
    headers: HeaderMap,
    body: Result<Json<EvaluationRequest>, Problem>,
) -> Result<Response, Problem> {
    let request = match body.and_then(EvaluationRequest::checked) {
        Err(problem) if problem.kind() == Kind::InvalidRequest => {
            let failure = BulkEvaluationFailure {
                error_code: INVALID_CONTEXT,
                error_details: problem.detail().to_owned(),
            };
            return Ok((StatusCode::BAD_REQUEST, json_response(&failure)).into_response());
        }
        request => request?,
    };
    let (found, held) = configuration(&rest, &caller, set.clone(), &requested).await?;
    check_parsed_bytes(held.get().map_or(0, Release::parsed_bytes))?;
    let bytes = held.get().map_or(0, Release::flags_size);
    let sealer = stream_sealer(&rest, &headers, found.freshness).await;
    let response = || {
        let mut context = Context::new(
            request.context.unwrap_or_default(),
            rest.handle().wall_clock_ms() / 1000,
        );
        let flags = held
            .get()
            .into_iter()
            .flat_map(|release| release.flag_keys().map(move |key| (key, release)));
        let flags = flags.map(
            |(key, release)| match evaluate(key, release, &mut context) {
                Ok(evaluated) => EvaluatedFlag::Evaluated(evaluated),
                Err(error) => EvaluatedFlag::NotEvaluated(error),
            },
        );
        let flags: Vec<EvaluatedFlag> = flags.collect();
        // The ETag covers the values, not the release: two releases with the same values are equal
        // to the client.
        let mut tagged = serde_json::to_vec(&flags).expect("flags are JSON");
        tagged.extend(sealer.iter().flat_map(Sealer::fingerprint));
        let tag = tag_of(tagged);
        if is_cached(&headers, &tag) {
            return Ok((tag, StatusCode::NOT_MODIFIED.into_response()));
        }
        let stream = EventStream::new(&set, rest.cursor(found.revision), sealer.as_ref())?;
        let evaluation = BulkEvaluation {
            flags,
            event_streams: [stream],
        };
        Ok::<_, Problem>((tag, json_response(&evaluation)))
    };
    let (tag, mut response) = rest.coordinator.render(&caller, bytes, response).await?;
    let headers = response.headers_mut();
    headers.insert(
        ETAG,
        HeaderValue::try_from(tag).expect("hexadecimal digits are a header value"),
    );
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    Ok(marked(found.freshness, response))
}

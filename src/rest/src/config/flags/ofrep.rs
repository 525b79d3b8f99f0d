//! Implements the OpenFeature Remote Evaluation Protocol, so that any OpenFeature SDK with a
//! provider for the protocol can read flags.
//!
//! The base URL, `…/v1/configs/{app}/{env}`, identifies the configuration set. Flags always come
//! from the live release, because rollouts target clients and never users.
//!
//! See `configuration::flags` for the flag format and `events.rs` for the change stream.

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
use crate::request::body::RoundedJson;
use crate::request::caller::Caller;
use crate::request::conditions::is_cached;
use crate::request::query::Query;
use crate::request::reply::json_response;
use crate::site::tag_of;
use crate::state::Rest;

/// The error code for a malformed request body.
const INVALID_CONTEXT: &str = "INVALID_CONTEXT";

/// Cache-busting parameters sent by providers. We ignore them because every evaluation already
/// reads the latest release.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct CacheParams {
    /// Ignored. Accepted for compatibility with OpenFeature providers, which send it to bypass
    /// caches
    #[serde(rename = "flagConfigEtag")]
    _etag: Option<String>,
    /// Ignored. Accepted for compatibility with OpenFeature providers, which send it to bypass
    /// caches
    #[serde(rename = "flagConfigLastModified")]
    _last_modified: Option<String>,
}

/// A request to evaluate feature flags.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(example = json!({"context": {"targetingKey": "web-1", "zone": "a"}}))]
pub(crate) struct EvaluationRequest {
    /// The evaluation context: `targetingKey` and any other attributes that your targeting rules
    /// use.
    #[schema(value_type = Option<serde_json::Map<String, Value>>)]
    pub(crate) context: Option<Map<String, Value>>,
}

/// The result of evaluating all flags.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BulkEvaluation {
    /// The result for each flag, sorted by key.
    pub(crate) flags: Vec<EvaluatedFlag>,
    /// Event streams that you can subscribe to for flag changes.
    pub(crate) event_streams: [EventStream; 1],
}

/// The result of evaluating a flag, which is either a value or an error.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum EvaluatedFlag {
    /// The flag was evaluated successfully.
    Evaluated(Evaluated),
    /// The flag couldn't be evaluated.
    NotEvaluated(NotEvaluated),
}

/// A successful flag evaluation, in OpenFeature Remote Evaluation Protocol (OFREP) format.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct Evaluated {
    /// The flag key.
    pub(crate) key: String,
    /// The flag's value. Omitted if the flag is disabled or has no default variant to fall back on,
    /// in which case you should use your own default.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<serde_json::Value>)]
    pub(crate) value: Option<Value>,
    /// The name of the variant that was selected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) variant: Option<String>,
    /// Why the flag evaluated to this value: `TARGETING_MATCH` if the targeting rule selected a
    /// variant, `DEFAULT` if it didn't, `STATIC` if the flag has no rule, or `DISABLED` if the flag
    /// is disabled.
    pub(crate) reason: &'static str,
    /// The metadata from the flag's definition.
    #[serde(skip_serializing_if = "Map::is_empty")]
    #[schema(value_type = serde_json::Map<String, Value>)]
    pub(crate) metadata: Map<String, Value>,
}

/// A failed flag evaluation, in OpenFeature Remote Evaluation Protocol (OFREP) format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct NotEvaluated {
    /// The flag key.
    pub(crate) key: String,
    /// The error code: `FLAG_NOT_FOUND`, `PARSE_ERROR`, `INVALID_CONTEXT`, or `GENERAL`.
    pub(crate) error_code: &'static str,
    /// A human-readable error message.
    pub(crate) error_details: String,
}

/// An error that caused an entire bulk evaluation to fail, in OpenFeature Remote Evaluation
/// Protocol (OFREP) format.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BulkEvaluationFailure {
    /// The error code. Always `INVALID_CONTEXT`.
    pub(crate) error_code: &'static str,
    /// A human-readable error message.
    pub(crate) error_details: String,
}

impl EvaluationRequest {
    /// Validates the request. As in flagd, `targetingKey` is optional.
    fn checked(RoundedJson(request): RoundedJson<Self>) -> Result<Self, Problem> {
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

/// Returns the live release, which may be stale.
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

/// Prepares to issue a stream ticket if the caller sent an access token.
///
/// This must never fail or delay the evaluation. If we don't issue a ticket, the stream will be
/// rejected and the provider will evaluate its flags again.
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

/// Evaluate a flag. Returns a feature flag's value for the context you provide. This endpoint
/// implements the OpenFeature Remote Evaluation Protocol (OFREP).
#[utoipa::path(
    post,
    path = "/configs/{app}/{env}/ofrep/v1/evaluate/flags/{*key}",
    operation_id = "evaluateFlag",
    tag = "configuration",
    params(
        SetParams, ConsistencyParams,
        ("key" = String, Path, description = "The flag key", example = "new-checkout"),
    ),
    request_body = EvaluationRequest,
    responses(
        (status = 200, description = "The flag's value", body = Evaluated),
        (
            status = 400,
            description = "The item isn't a flag, its targeting rule failed, or the request is \
                 invalid",
            content(
                (NotEvaluated = "application/json"),
                (ProblemDocument = "application/problem+json"),
            )
        ),
        (status = 404, description = "The flag doesn't exist", body = NotEvaluated),
    )
)]
pub(crate) async fn evaluate_one(
    State(rest): State<Rest>,
    caller: Caller,
    ItemPath { set, key }: ItemPath,
    Query(requested): Query<ConsistencyParams>,
    body: Result<RoundedJson<EvaluationRequest>, Problem>,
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
            error_details: "flag not found in the live release".to_owned(),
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

/// Evaluate all flags. Returns the value of every feature flag in the configuration for the context
/// you provide. This endpoint implements the OpenFeature Remote Evaluation Protocol (OFREP).
#[utoipa::path(
    post,
    path = "/configs/{app}/{env}/ofrep/v1/evaluate/flags",
    operation_id = "evaluateFlags",
    tag = "configuration",
    params(
        SetParams,
        CacheParams, ConsistencyParams,
        ("If-None-Match" = Option<String>, Header, description = "The ETag from a previous \
             evaluation. The request returns 304 if the values haven't changed"),
    ),
    request_body = EvaluationRequest,
    responses(
        (status = 200, description = "The result for each flag", body = BulkEvaluation,
            headers(("ETag" = String, description = "An identifier for these results, for use in \
                 `If-None-Match`"))),
        (status = 304, description = "The flag values haven't changed"),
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
    body: Result<RoundedJson<EvaluationRequest>, Problem>,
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
        // The ETag is a hash of the values rather than the release, because the client doesn't care
        // which release they came from.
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

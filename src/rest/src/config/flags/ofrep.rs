//! The OpenFeature Remote Evaluation Protocol: every OpenFeature SDK with a provider for it reads
//! flags here.
//!
//! The base URL names the set: `…/v1/configs/{app}/{env}`. Flags are items of the client's
//! configuration. Its `targetingKey` is the client name in rollouts. See `flag.rs` for the format
//! of flags, and `events.rs` for the stream of changes.

use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, ETAG, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use model::Revision;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use crate::config::flags::events::EventStream;
use crate::config::flags::flag::{Context, EXPECTED, Evaluated, NotEvaluated, evaluate, is_flag};
use crate::config::item::plain;
use crate::config::layers::{Client, Pointers, Selection};
use crate::config::releases::read::Effective;
use crate::config::set::{ConfigSet, ItemPath, SetParams, SetPath};
use crate::events::cursor::Cursor;
use crate::problem::{Problem, ProblemDocument};
use crate::request::body::Json;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::request::reply::json_response;
use crate::site::tag_of;
use crate::state::Rest;

/// The context of an evaluation.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(example = json!({"context": {"targetingKey": "web-1", "zone": "a"}}))]
pub(crate) struct EvaluationRequest {
    /// `targetingKey` and other attributes. Those that are texts also count as the client's labels.
    #[serde(default)]
    #[schema(value_type = serde_json::Map<String, Value>)]
    pub(crate) context: Map<String, Value>,
}

/// The result of evaluating all flags.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(example = json!({
    "flags": [{"key": "new-checkout", "value": true, "variant": "on", "reason": "STATIC"}],
    "eventStreams": [{"type": "sse",
        "endpoint": {"requestUri": "/v1/configs/shop/prod/ofrep/v1/events?cursor=cdf818194e3a8c32.18423"}}]
}))]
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

impl EvaluationRequest {
    /// The client of the context, as rollouts see it.
    fn client(&self) -> Option<Client> {
        let name = self.context.get("targetingKey")?.as_str()?.to_owned();
        let texts = self
            .context
            .iter()
            .filter(|(name, _)| *name != "targetingKey");
        let labels = texts
            .filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())))
            .collect();
        Some(Client { name, labels })
    }
}

/// The configuration of the client, and its revision.
async fn configuration(
    rest: &Rest,
    caller: &Caller,
    set: ConfigSet,
    request: &EvaluationRequest,
) -> Result<(Revision, Effective), Problem> {
    let selection = Selection {
        client: request.client(),
        ..Selection::of(set, &mut Query::default())?
    };
    let (revision, pointers) = Pointers::read(rest, caller, &selection, Revision::ZERO).await?;
    Ok((
        revision,
        Effective::read(rest, caller, &selection, pointers.versions(&selection)).await?,
    ))
}

/// Evaluates a flag (OpenFeature Remote Evaluation Protocol).
#[utoipa::path(
    post,
    path = "/configs/{app}/{env}/ofrep/v1/evaluate/flags/{*key}",
    operation_id = "evaluateFlag",
    tag = "configuration",
    params(
        SetParams,
        ("key" = String, Path, description = "The flag", example = "new-checkout"),
    ),
    request_body = EvaluationRequest,
    responses(
        (status = 200, description = "The value of the flag", body = Evaluated),
        (status = 400, description = "The evaluation failed, or the request is invalid", content(
            (NotEvaluated = "application/json"),
            (ProblemDocument = "application/problem+json"),
        )),
        (status = 404, description = "There is no such flag", body = NotEvaluated),
        (status = 422, description = "The item is not a flag, because it is not an object", body = NotEvaluated),
    )
)]
pub(crate) async fn evaluate_one(
    State(rest): State<Rest>,
    Call(caller, ItemPath { set, key }): Call<ItemPath>,
    Json(request): Json<EvaluationRequest>,
) -> Result<Response, Problem> {
    let namespace = set.namespace.clone();
    let (_, effective) = configuration(&rest, &caller, set, &request).await?;
    let Some((_, item)) = effective.items().get(key.as_str()).copied() else {
        let missing = NotEvaluated {
            key,
            error_code: "FLAG_NOT_FOUND",
            error_details: "there is no such flag in the configuration of this client".to_owned(),
        };
        return Ok((StatusCode::NOT_FOUND, json_response(&missing)).into_response());
    };
    let answer = || {
        if !plain(item).is_object() {
            let wrong = NotEvaluated {
                key,
                error_code: "PARSE_ERROR",
                error_details: EXPECTED.to_owned(),
            };
            return (StatusCode::UNPROCESSABLE_ENTITY, json_response(&wrong)).into_response();
        }
        match evaluate(
            &key,
            item,
            &mut Context::new(request.context, rest.handle.wall_clock_ms() / 1000),
        ) {
            Ok(evaluated) => json_response(&evaluated),
            Err(error) => (StatusCode::BAD_REQUEST, json_response(&error)).into_response(),
        }
    };
    Ok(rest
        .rendering
        .run(&namespace, item.value.len(), answer)
        .await)
}

/// Evaluates all flags (OpenFeature Remote Evaluation Protocol).
#[utoipa::path(
    post,
    path = "/configs/{app}/{env}/ofrep/v1/evaluate/flags",
    operation_id = "evaluateFlags",
    tag = "configuration",
    params(
        SetParams,
        ("If-None-Match" = Option<String>, Header, description = "The ETag of the client's copy"),
    ),
    request_body = EvaluationRequest,
    responses(
        (status = 200, description = "The value of each flag", body = BulkEvaluation,
            headers(("ETag" = String, description = "Identifies these values"))),
        (status = 304, description = "The values have not changed"),
    )
)]
pub(crate) async fn evaluate_all(
    State(rest): State<Rest>,
    Call(caller, SetPath(set)): Call<SetPath>,
    headers: HeaderMap,
    Json(request): Json<EvaluationRequest>,
) -> Result<Response, Problem> {
    let (revision, effective) = configuration(&rest, &caller, set.clone(), &request).await?;
    effective.check_memory()?;
    let answer = || {
        let mut context = Context::new(request.context, rest.handle.wall_clock_ms() / 1000);
        let flags = effective
            .items()
            .into_iter()
            .filter(|(_, (_, item))| is_flag(item));
        let flags = flags.map(|(key, (_, item))| match evaluate(key, item, &mut context) {
            Ok(evaluated) => EvaluatedFlag::Evaluated(evaluated),
            Err(error) => EvaluatedFlag::NotEvaluated(error),
        });
        let flags: Vec<EvaluatedFlag> = flags.collect();
        // The ETag covers the values, not the release: two releases with the same values are equal
        // to the client.
        let tag = tag_of(serde_json::to_vec(&flags).expect("flags are JSON"));
        let known = headers
            .get(IF_NONE_MATCH)
            .and_then(|value| value.to_str().ok());
        if known.is_some_and(|known| known.split(',').any(|known| known.trim() == tag)) {
            return (tag, StatusCode::NOT_MODIFIED.into_response());
        }
        let since = Cursor {
            epoch: rest.epoch(),
            revision,
        };
        (
            tag,
            json_response(&BulkEvaluation {
                flags,
                event_streams: [EventStream::of(&set, since)],
            }),
        )
    };
    let (tag, mut response) = rest
        .rendering
        .run(&set.namespace, effective.size(), answer)
        .await;
    let headers = response.headers_mut();
    headers.insert(
        ETAG,
        HeaderValue::try_from(tag).expect("hexadecimal digits are a header value"),
    );
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    Ok(response)
}

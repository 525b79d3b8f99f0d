//! Serves counters, which support atomic increments with optional bounds.

use axum::extract::State;
use axum::http::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use coordination::ReadAt;
use model::{KeyRange, RangeRequest, Revision};
use recipes::counter::{CounterOutcome, Increment, SetCounter};
use recipes::{Recipe, Resource, ResourceKind};
use rest_model::Named;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::deletion;
use crate::lists::{Item, list_of};
use crate::lock::if_lock::IfLock;
use crate::operation::Target;
use crate::problem::{Kind, Problem};
use crate::request::body::Json;
use crate::request::caller::Caller;
use crate::request::conditions::{Tags, conflict};
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::plain::Plain;
use crate::request::reply::reply;
use crate::routes::{Route, routes};
use crate::state::Rest;

pub(crate) fn table() -> Vec<Route> {
    [
        routes! {
            Target::Resource(ResourceKind::Counters);
            increment =>
                callers: Participants, effect: Write, holds: Nothing, scope: "acquire",
                audit: Routine, retry: IdempotencyKey;
            show =>
                callers: Readers, effect: Read, holds: Nothing, scope: "read", audit: Read;
            set =>
                callers: Participants, effect: Write, holds: Nothing, scope: "acquire",
                audit: Routine, retry: IdempotencyKey;
            deletion::counter =>
                callers: Participants, effect: Write, holds: Nothing, scope: "acquire",
                audit: Change, retry: Never;
        },
        list(),
    ]
    .concat()
}

/// A request to increment a counter. All fields are optional.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"by": 1}))]
pub(crate) struct IncrementRequest {
    /// The amount to add. Use a negative number to decrement. Defaults to 1.
    pub(crate) by: Option<i64>,
    /// Reject the increment if the result would be less than this value.
    pub(crate) min: Option<i64>,
    /// Reject the increment if the result would be greater than this value.
    pub(crate) max: Option<i64>,
}

/// A request to set a counter.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"value": 100}))]
pub(crate) struct CounterRequest {
    /// The counter's new value.
    #[schema(value_type = i64)]
    pub(crate) value: Option<i64>,
}

/// An integer counter that clients can update atomically.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Counter {
    /// The counter's name, namespace, and path.
    #[serde(flatten)]
    pub(crate) named: Named,
    /// The current value, or 0 if the counter has never been written.
    #[schema(examples(99))]
    pub(crate) value: i64,
    /// The store revision at which the counter last changed, or 0 if it has never been written.
    /// Also returned in the `ETag` header.
    pub(crate) mod_revision: i64,
    /// The store revision of this response.
    pub(crate) revision: i64,
}

impl Counter {
    fn new(counter: &Resource, value: i64, mod_revision: Revision, revision: Revision) -> Self {
        Self {
            named: Named::new(counter),
            value,
            mod_revision: mod_revision.get(),
            revision: revision.get(),
        }
    }
}

impl Item for Counter {
    async fn read(
        at: ReadAt<'_>,
        _: &Rest,
        resource: Resource,
    ) -> Result<Option<Self>, node::Error> {
        let Some(kv) = at.key(resource.etcd_name().into()).await? else {
            return Ok(None);
        };
        let value = recipes::counter::number(&kv.value);
        Ok(value.map(|value| Self::new(&resource, value, kv.mod_revision, at.revision)))
    }
}

list_of!(
    list,
    "/counters",
    "listCounters",
    "counters",
    Counters,
    Counter
);

fn respond(counter: &Resource, value: i64, mod_revision: Revision, revision: Revision) -> Response {
    let tag = format!("\"{mod_revision}\"");
    reply(
        StatusCode::OK,
        revision,
        [(ETAG, tag)],
        &Counter::new(counter, value, mod_revision, revision),
    )
}

async fn change(
    rest: &Rest,
    caller: Caller,
    resource: &Resource,
    recipe: impl Recipe<Outcome = CounterOutcome>,
) -> Result<Response, Problem> {
    let name = &resource.name;
    let (revision, outcome) = rest
        .handle()
        .run(caller.0, recipe)
        .await
        .map_err(Problem::from_write_error)?;
    match outcome {
        CounterOutcome::Changed { value, counter } => {
            Ok(respond(resource, value, counter.mod_revision, revision))
        }
        CounterOutcome::OutOfBounds { value } => {
            let detail = format!(
                "the increment would put counter {name} out of bounds; its \
                 current value is {value}"
            );
            Err(Problem::new(Kind::CounterOutOfBounds, detail).seen_at(revision))
        }
        CounterOutcome::Conflict { current } => Err(conflict(name, current, revision)),
        CounterOutcome::NotANumber => Err(not_a_number(name)),
    }
}

fn not_a_number(name: &str) -> Problem {
    Problem::new(
        Kind::NotANumber,
        format!("the value stored for counter {name} is not a number"),
    )
}

/// Increment a counter. Atomically adds `by` to the counter and returns the new value. If the
/// result would be out of bounds, the request fails and the counter is left unchanged.
#[utoipa::path(
    post,
    path = "/counters/{name}/increments",
    operation_id = "incrementCounter",
    tag = "counters",
    params(
        (
            "name" = String,
            Path,
            description = "The counter name. Encode any slashes as `%2F`.",
            example = "stock"
        ),
        IfLock, IdempotencyKey,
    ),
    request_body = IncrementRequest,
    responses(
        (status = 200, description = "The updated counter", body = Counter),
        (status = 409, description = "`counter-out-of-bounds` or `not-a-number`"),
    )
)]
pub(crate) async fn increment(
    Plain(caller, counter): Plain,
    Idempotent(rest, Json(request)): Idempotent<Json<IncrementRequest>>,
) -> Result<Response, Problem> {
    let IncrementRequest { by, min, max } = request;
    if min.zip(max).is_some_and(|(min, max)| min > max) {
        return Err(Problem::invalid("`min` must not be greater than `max`"));
    }
    let increment = Increment {
        key: counter.etcd_name().into(),
        by: by.unwrap_or(1),
        min,
        max,
    };
    change(&rest, caller, &counter, increment).await
}

/// Set a counter. Overwrites the current value. To avoid overwriting another client's change, pass
/// the `mod_revision` you last read in `If-Match`.
#[utoipa::path(
    put,
    path = "/counters/{name}",
    operation_id = "setCounter",
    tag = "counters",
    params(
        (
            "name" = String,
            Path,
            description = "The counter name. Encode any slashes as `%2F`.",
            example = "stock"
        ),
        (
            "If-Match" = Option<String>,
            Header,
            description = "Only set the counter if its `mod_revision` matches this value. \
                 Enclose the number in double quotes."
        ),
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "Pass `*` to set the counter only if it has never been written."
        ),
        IfLock,
        IdempotencyKey,
    ),
    request_body = CounterRequest,
    responses(
        (status = 200, description = "The updated counter", body = Counter),
        (status = 412, description = "`version-conflict`"),
    )
)]
pub(crate) async fn set(
    Plain(caller, counter): Plain,
    headers: HeaderMap,
    Idempotent(rest, Json(request)): Idempotent<Json<CounterRequest>>,
) -> Result<Response, Problem> {
    let value = request
        .value
        .ok_or_else(|| Problem::invalid("`value` is required"))?;
    let expect = expected(&headers)?;
    let set = SetCounter {
        key: counter.etcd_name().into(),
        value,
        expect,
    };
    change(&rest, caller, &counter, set).await
}

/// Returns the revision that the request's headers expect the counter to be at, if any. Zero means
/// that the counter has never been modified.
fn expected(headers: &HeaderMap) -> Result<Option<Revision>, Problem> {
    match (
        Tags::parse_one(headers, &IF_MATCH)?,
        Tags::parse_one(headers, &IF_NONE_MATCH)?,
    ) {
        (None, None) => Ok(None),
        (Some(Tags::Listed(tags)), None) => Ok(Some(tags[0])),
        (None, Some(Tags::Any)) => Ok(Some(Revision::ZERO)),
        _ => Err(Problem::invalid(
            "unsupported precondition; counters accept either If-Match with a revision or \
             If-None-Match: *",
        )),
    }
}

/// Get a counter. Returns the current value, or 0 if the counter has never been written.
#[utoipa::path(
    get,
    path = "/counters/{name}",
    operation_id = "getCounter",
    tag = "counters",
    params(
        (
            "name" = String,
            Path,
            description = "The counter name. Encode any slashes as `%2F`.",
            example = "stock"
        ),
    ),
    responses(
        (status = 200, description = "The counter", body = Counter),
        (status = 409, description = "`not-a-number`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    Plain(caller, counter): Plain,
) -> Result<Response, Problem> {
    let key: Bytes = counter.etcd_name().into();
    let read = rest
        .handle()
        .range(&caller, RangeRequest::new(KeyRange::Single(key)))
        .await
        .map_err(Problem::from_read_error)?;
    let Some(kv) = read.kvs.first() else {
        return Ok(respond(&counter, 0, Revision::ZERO, read.revision));
    };
    let value = recipes::counter::number(&kv.value).ok_or_else(|| not_a_number(&counter.name))?;
    Ok(respond(&counter, value, kv.mod_revision, read.revision))
}

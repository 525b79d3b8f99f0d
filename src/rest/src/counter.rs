//! Counters: numbers with atomic increments and bounds.

use axum::extract::State;
use axum::http::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use coordination::ReadAt;
use model::{KeyRange, RangeRequest, Revision};
use recipes::counter::{CounterOutcome, Increment, SetCounter};
use recipes::{Recipe, Resource, ResourceKind};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::deletion;
use crate::lists::{Item, list_of};
use crate::lock::if_lock::IfLock;
use crate::operation::Target;
use crate::problem::{Kind, Problem};
use crate::request::body::Json;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::conditions::{Tags, conflict};
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::reply::reply;
use crate::request::resource::Named;
use crate::routes::{Route, routes};
use crate::state::Rest;

/// The operations on counters.
pub(crate) fn table() -> Vec<Route> {
    [
        routes! {
            Target::Resource(ResourceKind::Counters);
            increment: Participants, Write, Nothing, scope "acquire", audit Routine,
                retry IdempotencyKey;
            show: Readers, Read, Nothing, scope "read", audit Read;
            set: Participants, Write, Nothing, scope "acquire", audit Routine, retry IdempotencyKey;
            deletion::counter: Participants, Write, Nothing, scope "acquire", audit Change,
                retry Never;
        },
        list(),
    ]
    .concat()
}

/// An increment. All fields are optional.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"by": 1}))]
pub(crate) struct IncrementRequest {
    /// Difference; may be negative. Default 1.
    pub(crate) by: Option<i64>,
    /// Lower bound for the new value.
    pub(crate) min: Option<i64>,
    /// Upper bound for the new value.
    pub(crate) max: Option<i64>,
}

/// A new value of a counter.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"value": 100}))]
pub(crate) struct CounterRequest {
    /// The value.
    #[schema(value_type = i64)]
    pub(crate) value: Option<i64>,
}

/// A counter.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Counter {
    /// Its name, namespace and path.
    #[serde(flatten)]
    pub(crate) named: Named,
    /// Its value; 0 for a counter that was never changed.
    #[schema(examples(99))]
    pub(crate) value: i64,
    /// Store revision of the last change, and the ETag; 0 for a counter that was never changed.
    pub(crate) mod_revision: i64,
    /// Store revision of this response.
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
    async fn read(at: ReadAt<'_>, resource: Resource) -> Result<Option<Self>, node::Error> {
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
            let detail = format!("{name}: the value is {value}, and the sum is out of bounds");
            Err(Problem::new(Kind::CounterOutOfBounds, detail).seen_at(revision))
        }
        CounterOutcome::Conflict { current } => Err(conflict(name, current, revision)),
        CounterOutcome::NotANumber => Err(not_a_number(name)),
    }
}

fn not_a_number(name: &str) -> Problem {
    Problem::new(
        Kind::NotANumber,
        format!("{name}: the value of its key is not a number"),
    )
}

/// Increment a counter. The addition is atomic. If the sum is out of bounds, the counter does not
/// change.
#[utoipa::path(
    post,
    path = "/counters/{name}/increments",
    operation_id = "incrementCounter",
    tag = "counters",
    params(
        (
            "name" = String,
            Path,
            description = "Its name; a slash in it is written %2F",
            example = "stock"
        ),
        IfLock, IdempotencyKey,
    ),
    request_body = IncrementRequest,
    responses(
        (status = 200, description = "The counter with its new value", body = Counter),
        (status = 409, description = "`counter-out-of-bounds` or `not-a-number`"),
    )
)]
pub(crate) async fn increment(
    Call(caller, counter): Call,
    Idempotent(rest, Json(request)): Idempotent<Json<IncrementRequest>>,
) -> Result<Response, Problem> {
    let IncrementRequest { by, min, max } = request;
    if min.zip(max).is_some_and(|(min, max)| min > max) {
        return Err(Problem::invalid("min is above max"));
    }
    let increment = Increment {
        key: counter.etcd_name().into(),
        by: by.unwrap_or(1),
        min,
        max,
    };
    change(&rest, caller, &counter, increment).await
}

/// Set a counter. With `If-Match` only if the last change was at that revision.
#[utoipa::path(
    put,
    path = "/counters/{name}",
    operation_id = "setCounter",
    tag = "counters",
    params(
        ("name" = String, Path, description = "Its name", example = "stock"),
        (
            "If-Match" = Option<String>,
            Header,
            description = "The counter's `mod_revision` in quotes"
        ),
        (
            "If-None-Match" = Option<String>,
            Header,
            description = "`*`: only if the counter was never changed"
        ),
        IfLock, IdempotencyKey,
    ),
    request_body = CounterRequest,
    responses(
        (status = 200, description = "The counter with its new value", body = Counter),
        (status = 412, description = "`version-conflict`"),
    )
)]
pub(crate) async fn set(
    Call(caller, counter): Call,
    headers: HeaderMap,
    Idempotent(rest, Json(request)): Idempotent<Json<CounterRequest>>,
) -> Result<Response, Problem> {
    let value = request
        .value
        .ok_or_else(|| Problem::invalid("value is missing"))?;
    let expect = expected(&headers)?;
    let set = SetCounter {
        key: counter.etcd_name().into(),
        value,
        expect,
    };
    change(&rest, caller, &counter, set).await
}

/// Required revision of a counter, from the headers; zero for a counter that was never changed.
fn expected(headers: &HeaderMap) -> Result<Option<Revision>, Problem> {
    match (
        Tags::parse_one(headers, &IF_MATCH)?,
        Tags::parse_one(headers, &IF_NONE_MATCH)?,
    ) {
        (None, None) => Ok(None),
        (Some(Tags::Listed(tags)), None) => Ok(Some(tags[0])),
        (None, Some(Tags::Any)) => Ok(Some(Revision::ZERO)),
        _ => Err(Problem::invalid(
            "a counter accepts If-Match with a revision, or If-None-Match: *, or neither",
        )),
    }
}

/// Get a counter. The value of a counter that was never changed is 0.
#[utoipa::path(
    get,
    path = "/counters/{name}",
    operation_id = "getCounter",
    tag = "counters",
    params(("name" = String, Path, description = "Its name", example = "stock")),
    responses(
        (status = 200, description = "The counter", body = Counter),
        (status = 409, description = "`not-a-number`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    Call(caller, counter): Call,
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

//! Barriers: clients wait while a barrier is held.
//!
//! A barrier is one key, exactly that of its name, as in etcd's recipe. It has no owner, and stays
//! until a client releases it.

pub(crate) mod cyclic;
pub(crate) mod latch;
pub(crate) mod parties;
pub(crate) mod routes;

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use coordination::{ReadAt, barrier};
use model::Revision;
use recipes::Resource;
use recipes::barrier::{HoldBarrier, HoldOutcome, ReleaseBarrier};
use serde::Serialize;
use utoipa::ToSchema;

use crate::lists::{Item, list_of};
use crate::lock::if_lock::IfLock;
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::idempotency::{IdempotencyKey, Idempotent};
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::request::resource::Named;
use crate::request::wait::BarrierWaitParams;
use crate::state::Rest;

/// A barrier.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = BarrierState)]
pub(crate) struct Barrier {
    /// Its name, namespace and path.
    #[serde(flatten)]
    pub(crate) named: Named,
    /// Whether the barrier is held. Waiting clients continue when it is released.
    pub(crate) held: bool,
    /// Store revision at which it was set up; absent while it is not held.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) create_revision: Option<i64>,
    /// Its key.
    #[schema(examples("/default/barriers/imports"))]
    pub(crate) etcd_key: String,
    /// Store revision of this response.
    pub(crate) revision: i64,
}

impl Barrier {
    /// The barrier, held since `create_revision` or free.
    fn new(barrier: &Resource, create_revision: Option<Revision>, revision: Revision) -> Self {
        Self {
            named: Named::new(barrier),
            held: create_revision.is_some(),
            create_revision: create_revision.map(Revision::get),
            etcd_key: barrier.etcd_name(),
            revision: revision.get(),
        }
    }
}

impl Item for Barrier {
    async fn read(at: ReadAt<'_>, resource: Resource) -> Result<Option<Self>, node::Error> {
        let held = at.key(resource.etcd_name().into()).await?;
        Ok(held.map(|kv| Self::new(&resource, Some(kv.create_revision), at.revision)))
    }
}

list_of!(
    list,
    "/barriers",
    "listBarriers",
    "barriers",
    Barriers,
    Barrier
);

/// Set up a barrier. From now on, clients that wait for it wait until its release.
#[utoipa::path(
    put,
    path = "/barriers/{name}",
    operation_id = "holdBarrier",
    tag = "barriers",
    params(
        (
            "name" = String,
            Path,
            description = "Its name; a slash in it is written %2F",
            example = "imports"
        ),
        IfLock, IdempotencyKey,
    ),
    responses(
        (status = 201, description = "Held since this request", body = Barrier),
        (status = 200, description = "Held already", body = Barrier),
    )
)]
pub(crate) async fn hold(
    Call(caller, barrier): Call,
    Idempotent(rest, _): Idempotent<Body>,
) -> Result<Response, Problem> {
    let hold = HoldBarrier {
        key: barrier.etcd_name().into(),
    };
    let (revision, outcome) = rest
        .handle()
        .run(caller.0, hold)
        .await
        .map_err(Problem::from_write_error)?;
    let HoldOutcome {
        create_revision,
        is_new,
    } = outcome;
    let status = if is_new {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    Ok(reply(
        status,
        revision,
        [],
        &Barrier::new(&barrier, Some(create_revision), revision),
    ))
}

/// Get a barrier. With `wait`, the request succeeds only if the barrier is or becomes free.
#[utoipa::path(
    get,
    path = "/barriers/{name}",
    operation_id = "getBarrier",
    tag = "barriers",
    params(
        ("name" = String, Path, description = "Its name", example = "imports"),
        BarrierWaitParams,
    ),
    responses(
        (status = 200, description = "The barrier; with `wait`, it has been free", body = Barrier),
        (
            status = 409,
            description = "`wait-timeout`: the barrier is still held; or `barrier-mismatch`: the \
                name is that of a cyclic barrier or a latch"
        ),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    barrier: Resource,
    Query(params): Query<BarrierWaitParams>,
) -> Result<Response, Problem> {
    let wait = params.of_read()?;
    let free = barrier::wait_until_free(
        &rest.coordinator,
        &caller,
        &barrier,
        params.create_revision(),
        wait.unwrap_or_default(),
    );
    let seen = rest
        .unless_stopping(free)
        .await?
        .map_err(Problem::from_read_error)?;
    if wait.is_some() && !seen.was_held {
        parties::check_kind(&rest, &caller, &barrier).await?;
    }
    let state = Barrier::new(&barrier, seen.held_since, seen.revision);
    if wait.is_some() && !seen.has_passed {
        let timeout = Problem::new(Kind::WaitTimeout, "the barrier is still held");
        return Err(timeout.seen_at(seen.revision).with(ProblemExtensions {
            create_revision: state.create_revision,
            ..ProblemExtensions::default()
        }));
    }
    Ok(reply(StatusCode::OK, seen.revision, [], &state))
}

/// Release a barrier. All waiting clients continue.
#[utoipa::path(
    delete,
    path = "/barriers/{name}",
    operation_id = "releaseBarrier",
    tag = "barriers",
    params(
        ("name" = String, Path, description = "Its name", example = "imports"),
        IfLock, IdempotencyKey,
    ),
    responses((status = 204, description = "The barrier is free"))
)]
pub(crate) async fn release(
    Call(caller, barrier): Call,
    Idempotent(rest, _): Idempotent<Body>,
) -> Result<Response, Problem> {
    let key = barrier.etcd_name().into();
    rest.handle()
        .run(caller.0, ReleaseBarrier { key })
        .await
        .map_err(Problem::from_write_error)?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

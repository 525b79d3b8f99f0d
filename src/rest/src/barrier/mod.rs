//! Barriers: clients wait while a barrier is held.
//!
//! A barrier is one key, exactly that of its name, as in etcd's recipe. It has no owner, and stays
//! until a client releases it.

pub(crate) mod cyclic;
pub(crate) mod double;
pub(crate) mod latch;
pub(crate) mod parties;
pub(crate) mod routes;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use coordination::{ReadAt, barrier};
use model::{KeyValue, Revision};
use recipes::Resource;
use recipes::barrier::{HoldBarrier, HoldOutcome};
use serde::Serialize;
use utoipa::ToSchema;

use crate::lists::{Item, list_of};
use crate::lock::if_lock::{Guarded, IfLock};
use crate::problem::Problem;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::request::resource::Named;
use crate::request::wait::WaitParams;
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
    #[schema(examples("/default/barriers/migration"))]
    pub(crate) etcd_key: String,
    /// Store revision of this response.
    pub(crate) revision: i64,
}

impl Barrier {
    /// The barrier with the key `kv`.
    fn new(barrier: &Resource, kv: Option<&KeyValue>, revision: Revision) -> Self {
        Self {
            named: Named::new(barrier),
            held: kv.is_some(),
            create_revision: kv.map(|kv| kv.create_revision.get()),
            etcd_key: barrier.etcd_name(),
            revision: revision.get(),
        }
    }
}

impl Item for Barrier {
    async fn read(at: ReadAt<'_>, resource: Resource) -> Result<Option<Self>, node::Error> {
        let held = at.key(resource.etcd_name().into()).await?;
        Ok(held.map(|kv| Self::new(&resource, Some(&kv), at.revision)))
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

/// Set up a barrier. From now on, clients that wait for it wait until its release. A repetition is
/// safe.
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
            example = "migration"
        ),
        IfLock
    ),
    responses(
        (status = 201, description = "Held since this request", body = Barrier),
        (status = 200, description = "Held already", body = Barrier),
    )
)]
pub(crate) async fn hold(
    Guarded(rest): Guarded,
    Call(caller, barrier): Call,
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
        barrier: kv,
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
        &Barrier::new(&barrier, Some(&kv), revision),
    ))
}

/// Get a barrier. With `wait` the response comes as soon as the barrier is free.
#[utoipa::path(
    get,
    path = "/barriers/{name}",
    operation_id = "getBarrier",
    tag = "barriers",
    params(
        ("name" = String, Path, description = "Its name", example = "migration"),
        WaitParams,
    ),
    responses((status = 200, description = "The barrier, held or free", body = Barrier))
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    barrier: Resource,
    Query(wait): Query<WaitParams>,
) -> Result<Response, Problem> {
    let wait = wait.duration()?;
    let free = barrier::wait_until_free(&rest.coordinator, &caller, &barrier, wait);
    let (revision, held) = rest
        .unless_stopping(free)
        .await?
        .map_err(Problem::from_read_error)?;
    Ok(reply(
        StatusCode::OK,
        revision,
        [],
        &Barrier::new(&barrier, held.as_ref(), revision),
    ))
}

/// Release a barrier. All waiting clients continue. A repetition is safe.
#[utoipa::path(
    delete,
    path = "/barriers/{name}",
    operation_id = "releaseBarrier",
    tag = "barriers",
    params(("name" = String, Path, description = "Its name", example = "migration"), IfLock),
    responses((status = 204, description = "The barrier is free"))
)]
pub(crate) async fn release(
    Guarded(rest): Guarded,
    Call(caller, barrier): Call,
) -> Result<Response, Problem> {
    let key = barrier.etcd_name().into();
    rest.handle()
        .run(caller.0, recipes::lock::Unlock { key, token: None })
        .await
        .map_err(Problem::from_write_error)?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

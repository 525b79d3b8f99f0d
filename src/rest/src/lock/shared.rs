//! Serves the locks that can have several holders, namely read-write locks and semaphores.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use coordination::ReadAt;
use coordination::lock::{self, ClaimCounts};
use model::{Identity, Revision};
use recipes::lock::{ClaimTarget, LimitSources, SemaphoreLimit};
use recipes::{Resource, ResourceKind};
use rest_model::{Holder, Mode, Named};
use serde::Serialize;
use utoipa::ToSchema;

use crate::lists::{Item, list_of};
use crate::lock::Claims;
use crate::lock::holder::{Waiter, read_holder};
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::page::{PageParams, PageSize};
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::state::Rest;

/// The hint we give when a semaphore doesn't have a limit.
pub(crate) const NO_LIMIT: &str =
    "the semaphore has no limit yet; set one with PUT {\"declared_limit\": …}";

/// A summary of a read-write lock or semaphore.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SharedLock {
    /// The name, namespace, and path of the lock or semaphore.
    #[serde(flatten)]
    pub(crate) named: Named,
    /// The total number of permits. Semaphores only.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples(3))]
    pub(crate) limit: Option<u32>,
    /// The limit that a client declared most recently, if any. Semaphores only.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples(4))]
    pub(crate) declared_limit: Option<u32>,
    /// The limit that an operator set, if any, which wins over `declared_limit`. Semaphores only.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples(3))]
    pub(crate) override_limit: Option<u32>,
    /// The number of permits in use. Semaphores only.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples(1))]
    pub(crate) used: Option<u64>,
    /// The mode in which a read-write lock is currently held. Omitted if the lock is free.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mode: Option<Mode>,
    /// The number of claims currently held.
    #[schema(examples(1))]
    pub(crate) holding: usize,
    /// The total number of claims waiting in line.
    #[schema(examples(1))]
    pub(crate) waiting: usize,
    /// The etcd key prefix under which claims are stored. For a read-write lock, this is also the
    /// name that etcd clients use.
    #[schema(examples("/default/rw-locks/catalog"))]
    pub(crate) etcd_prefix: String,
    /// The store revision of this response.
    pub(crate) revision: i64,
}

/// A read-write lock or semaphore, including its holders and wait queue.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SharedLockState {
    /// A summary of the lock or semaphore.
    #[serde(flatten)]
    pub(crate) lock: SharedLock,
    /// The current holders, in arrival order. `holders` and `queue` are paginated together as one
    /// list.
    pub(crate) holders: Vec<Holder>,
    /// The claims waiting in line, in arrival order.
    pub(crate) queue: Vec<Waiter>,
    /// Pass this value as `page_token` to get the next page. Omitted on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_page_token: Option<String>,
}

list_of!(
    list_rw_locks,
    "/rw-locks",
    "listRwLocks",
    "rw-locks",
    RwLocks,
    SharedLock
);
list_of!(
    list_semaphores,
    "/semaphores",
    "listSemaphores",
    "semaphores",
    Semaphores,
    SharedLock
);

/// Get a read-write lock. Returns the current holders and the clients waiting in line.
#[utoipa::path(
    get,
    path = "/rw-locks/{name}",
    operation_id = "getRwLock",
    tag = "rw-locks",
    params(
        (
            "name" = String,
            Path,
            description = "The lock name. Encode any slashes as `%2F`.",
            example = "catalog"
        ),
        PageParams,
    ),
    responses((status = 200, description = "The current state of the lock", body = SharedLockState))
)]
pub(crate) async fn show_rw_lock(
    State(rest): State<Rest>,
    caller: Caller,
    resource: Resource,
    Query(page): Query<PageParams>,
) -> Result<Response, Problem> {
    show(&rest, &caller, &resource, page).await
}

/// Get a semaphore. Returns the limit, the clients holding permits, and the clients waiting in
/// line.
#[utoipa::path(
    get,
    path = "/semaphores/{name}",
    operation_id = "getSemaphore",
    tag = "semaphores",
    params(
        (
            "name" = String,
            Path,
            description = "The semaphore name. Encode any slashes as `%2F`.",
            example = "workers"
        ),
        PageParams,
    ),
    responses(
        (status = 200, description = "The current state of the semaphore", body = SharedLockState),
        (
            status = 404,
            description = "`semaphore-not-found`: no limit has been set for this \
             semaphore"
        ),
    )
)]
pub(crate) async fn show_semaphore(
    State(rest): State<Rest>,
    caller: Caller,
    resource: Resource,
    Query(page): Query<PageParams>,
) -> Result<Response, Problem> {
    show(&rest, &caller, &resource, page).await
}

/// Builds the error for a semaphore that doesn't exist.
pub(super) fn no_limit(semaphore: &Resource) -> Problem {
    Problem::new(
        Kind::SemaphoreNotFound,
        format!("{}: {NO_LIMIT}", semaphore.name),
    )
}

async fn show(
    rest: &Rest,
    caller: &Identity,
    resource: &Resource,
    page: PageParams,
) -> Result<Response, Problem> {
    let prefix = resource.prefix();
    let claims = Claims::read(rest, &prefix, page).await?;
    let revision = claims.revision;
    let found = SharedLock::read(rest.coordinator.at(caller, revision), resource)
        .await
        .map_err(Problem::from_read_error)?;
    let (lock, last_holder) = found.ok_or_else(|| no_limit(resource))?;
    let mut holders = Vec::new();
    let mut queue = Vec::new();
    let mut size = PageSize::default();
    let mut used = 0;
    while let Some(kv) = claims.kvs.get(used).filter(|_| !size.is_full()) {
        used += 1;
        if kv.create_revision <= last_holder {
            holders.push(size.count(read_holder(&rest.coordinator, caller, resource, kv).await));
        } else {
            queue.push(size.count(Waiter::read(rest, caller, resource, kv).await));
        }
    }
    let next_page_token = claims.next_page_token(&prefix, used);
    Ok(reply(
        StatusCode::OK,
        revision,
        [],
        &SharedLockState {
            lock,
            holders,
            queue,
            next_page_token,
        },
    ))
}

impl SharedLock {
    /// Reads the lock, along with the create revision of the last claim that holds it. Returns
    /// `None` for a semaphore that doesn't have a limit.
    async fn read(
        at: ReadAt<'_>,
        resource: &Resource,
    ) -> Result<Option<(Self, Revision)>, node::Error> {
        let prefix = resource.prefix();
        let (target, limit, sources) = match resource.kind {
            ResourceKind::Semaphores => {
                let limit = resource.record();
                let Some(kv) = at.key(limit.clone()).await? else {
                    return Ok(None);
                };
                let permits = SemaphoreLimit::read(&kv.value).limit;
                (
                    ClaimTarget::Permits {
                        prefix,
                        limit,
                        permits: 1,
                    },
                    Some(permits),
                    LimitSources::read(&kv.value),
                )
            }
            _ => (
                ClaimTarget::Writer { prefix },
                None,
                LimitSources::default(),
            ),
        };
        let ClaimCounts {
            counts,
            last_holder,
            held,
            is_shared,
        } = lock::count(at.coordinator, at.caller, &target, at.revision).await?;
        let mode = if is_shared {
            Mode::Shared
        } else {
            Mode::Exclusive
        };
        let lock = Self {
            named: Named::new(resource),
            limit,
            declared_limit: sources.declared_limit,
            override_limit: sources.override_limit,
            used: limit.is_some().then_some(held),
            mode: (limit.is_none() && counts.holders > 0).then_some(mode),
            holding: counts.holders,
            waiting: counts.waiting(),
            etcd_prefix: resource.etcd_name(),
            revision: at.revision.get(),
        };
        Ok(Some((lock, last_holder)))
    }
}

impl Item for SharedLock {
    async fn read(
        at: ReadAt<'_>,
        _: &Rest,
        resource: Resource,
    ) -> Result<Option<Self>, node::Error> {
        Ok(Self::read(at, &resource).await?.map(|(lock, _)| lock))
    }
}

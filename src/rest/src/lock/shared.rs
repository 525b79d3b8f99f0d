//! Locks with several holders: read-write locks, and semaphores with their limits.

use axum::extract::State;
use axum::http::header::IF_NONE_MATCH;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use coordination::ReadAt;
use coordination::lock::{self, ClaimCounts};
use model::{Identity, Revision};
use recipes::lock::{ClaimTarget, SemaphoreLimit, SetLimit};
use recipes::{Resource, ResourceKind};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::lists::{Item, list_of};
use crate::lock::Claims;
use crate::lock::holder::Waiter;
use crate::problem::documents::{Holder, Mode};
use crate::problem::{Kind, Problem};
use crate::request::body::Json;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::conditions::Tags;
use crate::request::page::{PageParams, PageSize};
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::request::resource::Named;
use crate::state::Rest;

/// Advice for a semaphore without a limit.
pub(crate) const NO_LIMIT: &str =
    "the semaphore has no limit; set one first with PUT {\"limit\": …}";

/// A read-write lock or a semaphore.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SharedLock {
    /// Its name, namespace and path.
    #[serde(flatten)]
    pub(crate) named: Named,
    /// Number of permits of a semaphore.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples(3))]
    pub(crate) limit: Option<u32>,
    /// Number of permits of a semaphore that are in use.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples(1))]
    pub(crate) used: Option<u64>,
    /// Mode of a read-write lock; absent while it is free.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) mode: Option<Mode>,
    /// Number of holding claims.
    #[schema(examples(1))]
    pub(crate) holding: usize,
    /// Number of waiting claims.
    #[schema(examples(1))]
    pub(crate) waiting: usize,
    /// Prefix of the keys of the claims. For a read-write lock it is also the name of the lock for
    /// etcd clients.
    #[schema(examples("/default/rw-locks/catalog"))]
    pub(crate) etcd_prefix: String,
    /// Store revision of this response.
    pub(crate) revision: i64,
}

/// A read-write lock or a semaphore with its claims.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SharedLockState {
    /// The lock.
    #[serde(flatten)]
    pub(crate) lock: SharedLock,
    /// Holding claims in the order of their arrival. `holders` and `queue` together are one page.
    pub(crate) holders: Vec<Holder>,
    /// Waiting claims in the order of their arrival.
    pub(crate) queue: Vec<Waiter>,
    /// Token of the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_page_token: Option<String>,
}

/// The limit of a semaphore.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"limit": 3}))]
pub(crate) struct LimitRequest {
    /// Number of permits. A new claim for more gets 409 `permits-exceed-limit`.
    #[schema(value_type = u32)]
    pub(crate) limit: Option<u32>,
}

/// The limit of a semaphore after a change.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LimitState {
    /// Its name, namespace and path.
    #[serde(flatten)]
    pub(crate) named: Named,
    /// Number of permits.
    #[schema(examples(3))]
    pub(crate) limit: u32,
    /// Previous number of permits; absent if the semaphore had no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) previous: Option<u32>,
    /// Store revision of this response.
    pub(crate) revision: i64,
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

/// Get a read-write lock. The response has its holders and its queue.
#[utoipa::path(
    get,
    path = "/rw-locks/{name}",
    operation_id = "getRwLock",
    tag = "rw-locks",
    params(
        (
            "name" = String,
            Path,
            description = "Its name; a slash in it is written %2F",
            example = "catalog"
        ),
        PageParams,
    ),
    responses((status = 200, description = "The lock, free or held", body = SharedLockState))
)]
pub(crate) async fn show_rw_lock(
    State(rest): State<Rest>,
    caller: Caller,
    resource: Resource,
    Query(page): Query<PageParams>,
) -> Result<Response, Problem> {
    show(&rest, &caller, &resource, page).await
}

/// Get a semaphore. The response has its holders and its queue.
#[utoipa::path(
    get,
    path = "/semaphores/{name}",
    operation_id = "getSemaphore",
    tag = "semaphores",
    params(
        (
            "name" = String,
            Path,
            description = "Its name; a slash in it is written %2F",
            example = "workers"
        ),
        PageParams,
    ),
    responses(
        (status = 200, description = "The semaphore", body = SharedLockState),
        (status = 404, description = "`semaphore-not-found`: the semaphore has no limit"),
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

async fn show(
    rest: &Rest,
    caller: &Identity,
    resource: &Resource,
    page: PageParams,
) -> Result<Response, Problem> {
    let prefix = resource.prefix();
    let claims = Claims::read(rest, caller, &prefix, page).await?;
    let revision = claims.revision;
    let found = SharedLock::read(rest.coordinator.at(caller, revision), resource)
        .await
        .map_err(Problem::from_read_error)?;
    let (lock, last_holder) = found.ok_or_else(|| {
        Problem::new(
            Kind::SemaphoreNotFound,
            format!("{}: {NO_LIMIT}", resource.name),
        )
    })?;
    let mut holders = Vec::new();
    let mut queue = Vec::new();
    let mut size = PageSize::default();
    let mut used = 0;
    while let Some(kv) = claims.kvs.get(used).filter(|_| !size.is_full()) {
        used += 1;
        if kv.create_revision <= last_holder {
            holders.push(size.count(Holder::new(&rest.coordinator, caller, resource, kv).await));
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
    /// The lock, with the create revision of the last holding claim; `None` for a semaphore without
    /// a limit.
    async fn read(
        at: ReadAt<'_>,
        resource: &Resource,
    ) -> Result<Option<(Self, Revision)>, node::Error> {
        let prefix = resource.prefix();
        let (target, limit) = match resource.kind {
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
                )
            }
            _ => (ClaimTarget::Writer { prefix }, None),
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
    async fn read(at: ReadAt<'_>, resource: Resource) -> Result<Option<Self>, node::Error> {
        Ok(Self::read(at, &resource).await?.map(|(lock, _)| lock))
    }
}

/// Set the limit of a semaphore. If more permits are in use than the new limit allows, their
/// holders keep them, and new claims wait.
#[utoipa::path(
    put,
    path = "/semaphores/{name}",
    operation_id = "setSemaphoreLimit",
    tag = "semaphores",
    params((
        "name" = String,
        Path,
        description = "Its name; a slash in it is written %2F",
        example = "workers"
    ), (
        "If-None-Match" = Option<String>,
        Header,
        description = "`*`: only if the semaphore has no limit yet"
    )),
    request_body = LimitRequest,
    responses(
        (status = 201, description = "The semaphore had no limit before", body = LimitState),
        (status = 200, description = "The semaphore has the new limit", body = LimitState),
        (status = 412, description = "`version-conflict`"),
    )
)]
pub(crate) async fn set_limit(
    State(rest): State<Rest>,
    Call(caller, resource): Call,
    headers: HeaderMap,
    Json(request): Json<LimitRequest>,
) -> Result<Response, Problem> {
    let limit = request
        .limit
        .ok_or_else(|| Problem::invalid("limit is missing: the number of permits"))?;
    let if_absent = match Tags::parse(&headers, &IF_NONE_MATCH)? {
        None => false,
        Some(Tags::Any) => true,
        Some(Tags::Listed(_)) => {
            return Err(Problem::invalid(
                "a semaphore accepts only If-None-Match: *",
            ));
        }
    };
    let prefix = resource.prefix();
    let set = SetLimit {
        prefix,
        key: resource.record(),
        limit,
        if_absent,
    };
    let (revision, outcome) = rest
        .handle()
        .run(caller.0, set)
        .await
        .map_err(Problem::from_write_error)?;
    if if_absent && let Some(previous) = outcome.previous {
        let detail = format!("{} has the limit {previous} already", resource.name);
        return Err(Problem::new(Kind::VersionConflict, detail));
    }
    let status = if outcome.previous.is_some() {
        StatusCode::OK
    } else {
        StatusCode::CREATED
    };
    let document = LimitState {
        named: Named::new(&resource),
        limit,
        previous: outcome.previous,
        revision: revision.get(),
    };
    Ok(reply(status, revision, [], &document))
}

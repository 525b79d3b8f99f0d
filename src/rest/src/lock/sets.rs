//! Lock sets: the claims under the name of a set.
//!
//! A set has no locks of its own. Each claim names its locks, and is in their queues, so two claims
//! on one set can hold at the same time.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use coordination::{ReadAt, lock};
use recipes::Resource;
use serde::Serialize;
use tokio::task::coop::consume_budget;
use utoipa::ToSchema;

use crate::lists::{Item, list_of};
use crate::lock::Claims;
use crate::lock::holder::Waiter;
use crate::problem::Problem;
use crate::problem::documents::Holder;
use crate::request::caller::Caller;
use crate::request::page::{PageParams, PageSize};
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::request::resource::Named;
use crate::state::Rest;

/// A lock set.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LockSet {
    /// Its name, namespace and path.
    #[serde(flatten)]
    pub(crate) named: Named,
    /// Number of claims, holding and waiting.
    #[schema(examples(1))]
    pub(crate) claims: i64,
    /// Store revision of this response.
    pub(crate) revision: i64,
}

/// A lock set with its claims.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LockSetState {
    /// The set.
    #[serde(flatten)]
    pub(crate) set: LockSet,
    /// Holding claims in the order of their arrival. `holders` and `queue` together are one page.
    pub(crate) holders: Vec<Holder>,
    /// Waiting claims in the order of their arrival.
    pub(crate) queue: Vec<Waiter>,
    /// Token of the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_page_token: Option<String>,
}

list_of!(
    list,
    "/lock-sets",
    "listLockSets",
    "lock-sets",
    LockSets,
    LockSet
);

/// Shows a lock set: the claims under its name.
#[utoipa::path(
    get,
    path = "/lock-sets/{name}",
    operation_id = "getLockSet",
    tag = "lock-sets",
    params(
        (
            "name" = String,
            Path,
            description = "Its name; a slash in it is written %2F",
            example = "transfer"
        ),
        PageParams,
    ),
    responses((status = 200, description = "The set, with or without claims", body = LockSetState))
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    resource: Resource,
    Query(page): Query<PageParams>,
) -> Result<Response, Problem> {
    let claims = Claims::read(&rest, &caller, &resource.prefix(), page).await?;
    let mut holders = Vec::new();
    let mut queue = Vec::new();
    let mut size = PageSize::default();
    let mut used = 0;
    while let Some(kv) = claims.kvs.get(used).filter(|_| !size.is_full()) {
        used += 1;
        // The record has the names of the locks. Their queues decide whether the claim holds.
        let claim =
            lock::known_claim_of(&rest.coordinator, &caller, &resource.claimable(), kv.lease).await;
        match claim.map_err(Problem::from_read_error)? {
            Some(claim) if claim.is_held() => holders
                .push(size.count(Holder::new(&rest.coordinator, &caller, &resource, kv).await)),
            Some(_) => queue.push(
                size.count(
                    Waiter::new(&resource, kv)
                        .with_name(&rest, &caller, &resource)
                        .await,
                ),
            ),
            None => consume_budget().await,
        }
    }
    let revision = claims.revision;
    let next_page_token = claims.next_page_token(&resource.prefix(), used);
    let set = LockSet {
        named: Named::new(&resource),
        claims: claims.count,
        revision: revision.get(),
    };
    Ok(reply(
        StatusCode::OK,
        revision,
        [],
        &LockSetState {
            set,
            holders,
            queue,
            next_page_token,
        },
    ))
}

impl Item for LockSet {
    async fn read(at: ReadAt<'_>, resource: Resource) -> Result<Option<Self>, node::Error> {
        let claims = at.count(resource.prefix()).await?;
        Ok((claims > 0).then(|| Self {
            named: Named::new(&resource),
            claims,
            revision: at.revision.get(),
        }))
    }
}

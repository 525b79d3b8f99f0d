//! Reports who holds a lock and who's waiting for it.
//!
//! A lock has no record of its own. It's just the queue of claims under its prefix, and it's free
//! when that queue is empty.

pub(crate) mod claim;
pub(crate) mod events;
pub(crate) mod holder;
pub(crate) mod if_lock;
mod limit;
pub(crate) mod routes;
pub(crate) mod shared;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use coordination::ReadAt;
use model::{Identity, KeyRange, KeyValue, RangeRequest, Revision, SortOrder, SortTarget};
use recipes::Resource;
use rest_model::{Lock, LockStatus, Named};
use serde::Serialize;
use utoipa::ToSchema;

use crate::lists::{Item, list_of};
use crate::lock::holder::{Waiter, read_holder};
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::page::{Page, PageParams, PageSize, PageToken, invalid_token};
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::session::lifetime::expires_in;
use crate::state::Rest;

/// A lock, including the claims waiting for it.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LockState {
    /// A summary of the lock.
    #[serde(flatten)]
    pub(crate) lock: Lock,
    /// One page of the claims waiting for the lock, in arrival order.
    pub(crate) queue: Vec<Waiter>,
    /// Pass this value as `page_token` to get the next page of `queue`. Omitted on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_page_token: Option<String>,
}

list_of!(list, "/locks", "listLocks", "locks", Locks, Lock);

/// Get a lock. Returns the current holder and the clients waiting in line. A lock that no one has
/// claimed is reported as `free`.
#[utoipa::path(
    get,
    path = "/locks/{name}",
    operation_id = "getLock",
    tag = "locks",
    params(
        (
            "name" = String,
            Path,
            description = "The lock name. Encode any slashes as `%2F`.",
            example = "nightly"
        ),
        PageParams,
    ),
    responses((status = 200, description = "The current state of the lock", body = LockState))
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    resource: Resource,
    Query(page): Query<PageParams>,
) -> Result<Response, Problem> {
    let prefix = resource.prefix();
    let page = Page::new(page, &prefix)?;
    let WaitQueuePage {
        holder,
        waiters,
        has_more,
        claims,
        revision,
    } = WaitQueuePage::read(&rest, &caller, &prefix, &page, first_revision(&page)?)
        .await
        .map_err(|error| page.problem(error))?;
    let lifetime = match &holder {
        Some(kv) => expires_in(&rest.coordinator, kv).await,
        None => None,
    };
    let mut lock = summarize(
        rest.coordinator.at(&caller, revision),
        &resource,
        holder.as_ref(),
        claims,
    )
    .await;
    lock.holder = lock.holder.map(|holder| holder.with_lifetime(lifetime));
    let queue = queue_of(&rest, &caller, &resource, waiters.iter().collect()).await;
    let last = waiters[..queue.len()]
        .last()
        .filter(|_| has_more || queue.len() < waiters.len());
    let state = LockState {
        lock,
        queue,
        next_page_token: last
            .map(|last| page_after(revision, &prefix, last.create_revision).encode()),
    };
    Ok(reply(StatusCode::OK, revision, [], &state))
}

/// Describes as many waiters as fit on a page, starting from the front of the queue.
pub(crate) async fn queue_of(
    rest: &Rest,
    caller: &Identity,
    lock: &Resource,
    waiters: Vec<&KeyValue>,
) -> Vec<Waiter> {
    let mut queue = Vec::new();
    let mut size = PageSize::default();
    for kv in waiters {
        queue.push(size.count(Waiter::read(rest, caller, lock, kv).await));
        if size.is_full() {
            break;
        }
    }
    queue
}

/// Summarizes a lock, given the `first` claim in its queue and the total number of `claims`.
async fn summarize(
    at: ReadAt<'_>,
    resource: &Resource,
    first: Option<&KeyValue>,
    claims: i64,
) -> Lock {
    let holder = match first {
        Some(kv) => Some(read_holder(at.coordinator, at.caller, resource, kv).await),
        None => None,
    };
    Lock {
        named: Named::new(resource),
        state: if holder.is_some() {
            LockStatus::Held.into()
        } else {
            LockStatus::Free.into()
        },
        holder,
        waiting: (claims - 1).max(0),
        etcd_prefix: resource.etcd_name(),
        revision: at.revision.get(),
    }
}

impl Item for Lock {
    async fn read(
        at: ReadAt<'_>,
        _: &Rest,
        resource: Resource,
    ) -> Result<Option<Self>, node::Error> {
        let wait_queue = at
            .range(by_creation(&resource.prefix()).with_limit(1))
            .await?;
        let Some(first) = wait_queue.kvs.first() else {
            return Ok(None);
        };
        Ok(Some(
            summarize(at, &resource, Some(first), wait_queue.count).await,
        ))
    }
}

/// One page of a lock's wait queue.
struct WaitQueuePage {
    holder: Option<KeyValue>,
    waiters: Vec<KeyValue>,
    has_more: bool,
    /// The total number of claims, including the holder's.
    claims: i64,
    revision: Revision,
}

impl WaitQueuePage {
    async fn read(
        rest: &Rest,
        caller: &Identity,
        prefix: &Bytes,
        page: &Page,
        min_create_revision: Revision,
    ) -> Result<Self, node::Error> {
        let Some(cursor) = &page.from else {
            let first = by_creation(prefix).with_limit(page.limit + 1);
            let read = rest.call().read_range(first).await?;
            let mut kvs = read.kvs.into_iter();
            let holder = kvs.next();
            let waiters = kvs.collect();
            return Ok(Self {
                holder,
                waiters,
                has_more: read.more,
                claims: read.count,
                revision: read.revision,
            });
        };
        let at = by_creation(prefix).at(cursor.revision);
        let head = rest
            .handle()
            .range(caller, at.clone().with_limit(1))
            .await?;
        let rest_of_queue = RangeRequest {
            min_create_revision,
            ..at
        }
        .with_limit(page.limit);
        let read = rest.call().read_range(rest_of_queue).await?;
        Ok(Self {
            holder: head.kvs.into_iter().next(),
            waiters: read.kvs,
            has_more: read.more,
            claims: head.count,
            revision: cursor.revision,
        })
    }
}

/// A page of claims, in arrival order, from a queue that can have several holders.
pub(crate) struct Claims {
    pub(crate) kvs: Vec<KeyValue>,
    has_more: bool,
    /// The revision that all of the pages are read at.
    pub(crate) revision: Revision,
}

impl Claims {
    /// Reads the requested page, for a request that takes no other parameters.
    pub(crate) async fn read(
        rest: &Rest,
        prefix: &Bytes,
        page: PageParams,
    ) -> Result<Self, Problem> {
        let page = Page::new(page, prefix)?;
        let min_create_revision = first_revision(&page)?;
        let range = RangeRequest {
            min_create_revision,
            ..by_creation(prefix).at(page.revision())
        };
        let range = range.with_limit(page.limit);
        let read = rest
            .call()
            .read_range(range)
            .await
            .map_err(|error| page.problem(error))?;
        let revision = page.from.map_or(read.revision, |from| from.revision);
        Ok(Self {
            kvs: read.kvs,
            has_more: read.more,
            revision,
        })
    }

    /// Returns the token for the next page, assuming that this one ends after `used` claims.
    pub(crate) fn next_page_token(&self, prefix: &Bytes, used: usize) -> Option<String> {
        let last = self.kvs[..used]
            .last()
            .filter(|_| self.has_more || used < self.kvs.len())?;
        Some(page_after(self.revision, prefix, last.create_revision).encode())
    }
}

/// Returns the position just after the claim whose create revision is `last`.
fn page_after(revision: Revision, prefix: &Bytes, last: Revision) -> PageToken {
    PageToken {
        revision,
        prefix: prefix.clone(),
        after: Bytes::copy_from_slice(&last.get().to_be_bytes()),
    }
}

/// Returns the lowest create revision that belongs on a page of claims.
fn first_revision(page: &Page) -> Result<Revision, Problem> {
    let Some(from) = &page.from else {
        return Ok(Revision::ZERO);
    };
    let last = from.after[..].try_into().ok().map(i64::from_be_bytes);
    let last = last.filter(|last| (1..=from.revision.get().min(i64::MAX - 1)).contains(last));
    Ok(Revision::new(last.ok_or_else(invalid_token)?).next())
}

/// Builds a request for a queue's claims in arrival order. The store caches that order for the later
/// pages at the same revision.
pub(crate) fn by_creation(prefix: &Bytes) -> RangeRequest {
    RangeRequest {
        order: SortOrder::Ascend,
        target: SortTarget::Create,
        ..RangeRequest::new(KeyRange::prefix(prefix.clone()))
    }
}

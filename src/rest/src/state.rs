//! State that all routes share: the handle of the member, the data that this API keeps between
//! requests, and reads at one revision.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;

use api::{AccessTokens, Draining, FencingKeys, INLINE_BYTES_MAX, Requests, UserRates, WakeQueues};
use bytes::Bytes;
use configuration::secret::Vault;
use model::{Identity, KeyRange, KeyValue, RangeRequest, RangeResponse, Revision};
use node::{Error, Handle, KeyedSemaphore, MemoryReservation};
use recipes::ResourceKind;
use tokio::task::yield_now;

use crate::config::counts_cache::CountsCache;
use crate::config::state::ConfigState;
use crate::events::cursor::{Cursor, Epoch};
use crate::middleware::quota_usage::QuotaUsage;
use crate::middleware::tickets::Tickets;
use crate::problem::{Kind, Problem};
use crate::rendering::{Rendering, bytes_of};
use crate::request::request_id::RequestIds;
use crate::routes::ReadFields;

/// Memory in bytes that a stream can keep without a reservation.
const UNCOUNTED_BYTES_MAX: usize = 16 * 1024;

/// State that all routes share. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Rest {
    /// The member. Some routes replace it by a handle whose writes depend on the request's
    /// conditions.
    pub(crate) handle: Handle,
    pub(crate) shared: Arc<Shared>,
}

/// The part that is the same for all requests.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) draining: Draining,
    pub(crate) request_ids: RequestIds,
    pub(crate) requests: Requests,
    pub(crate) configs: ConfigState,
    pub(crate) config_counts: CountsCache,
    pub(crate) vault: Vault,
    pub(crate) fencing_keys: Option<FencingKeys>,
    pub(crate) user_rates: UserRates,
    pub(crate) access_tokens: AccessTokens,
    pub(crate) quota_usage: QuotaUsage,
    pub(crate) tickets: Tickets,
    /// The permits of each tenant for the sessions in its batches of keepalives.
    pub(crate) batch_renewals: KeyedSemaphore,
    pub(crate) lists: BTreeMap<ResourceKind, ReadFields>,
    pub(crate) schema_program: Option<PathBuf>,
    pub(crate) rendering: Rendering,
    pub(crate) wake_queues: WakeQueues,
}

/// Reads from the store of this member at `revision`, which it has applied. Zero is the newest.
#[derive(Clone, Copy)]
pub(crate) struct ReadAt<'a> {
    pub(crate) rest: &'a Rest,
    pub(crate) caller: &'a Identity,
    pub(crate) revision: Revision,
}

impl Deref for Rest {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

impl Rest {
    pub(crate) fn epoch(&self) -> Epoch {
        Epoch::of(self.handle.header().cluster_id)
    }

    /// The cursor of everything up to `revision`.
    pub(crate) fn cursor(&self, revision: Revision) -> Cursor {
        Cursor {
            epoch: self.epoch(),
            revision,
        }
    }

    /// Reads of `caller` at `revision`.
    pub(crate) fn at<'a>(&'a self, caller: &'a Identity, revision: Revision) -> ReadAt<'a> {
        ReadAt {
            rest: self,
            caller,
            revision,
        }
    }

    /// Reads of `caller` at the newest revision of this member.
    pub(crate) fn latest<'a>(&'a self, caller: &'a Identity) -> ReadAt<'a> {
        self.at(caller, Revision::ZERO)
    }

    /// Refuses requests for queues that have more keys together than members can follow.
    pub(crate) fn check_wait_queues<'a>(
        &self,
        caller: &Identity,
        wait_queues: impl Iterator<Item = &'a Bytes>,
    ) -> Result<(), Problem> {
        self.handle
            .locks()
            .check_wait_queues(caller, wait_queues)
            .map_err(Problem::of_read)
    }

    /// Counts the `bytes` that a stream keeps, as followed keys of its user in the namespace of
    /// `key`. A few bytes need no reservation, because the request counts for them.
    pub(crate) fn count_kept(
        &self,
        caller: &Identity,
        key: &[u8],
        bytes: usize,
    ) -> Result<Option<MemoryReservation>, Error> {
        (bytes > UNCOUNTED_BYTES_MAX)
            .then(|| {
                self.handle
                    .reserve_followed(caller, node::namespace_or_folder(key), bytes)
            })
            .transpose()
    }

    /// Waits for `response`, unless the member stops before. Dropping `response` cancels its
    /// operation.
    pub(crate) fn unless_stopping<T>(
        &self,
        response: impl Future<Output = T>,
    ) -> impl Future<Output = Result<T, Problem>> {
        // An `async fn` would keep two copies of this large future.
        let response = Box::pin(response);
        let mut draining = self.draining.clone();
        async move {
            tokio::select! {
                response = response => Ok(response),
                () = draining.begun() => Err(Problem::new(
                    Kind::NotReady,
                    "the member is stopping; the request was cancelled"
                )),
            }
        }
    }
}

impl ReadAt<'_> {
    /// Reads a range. Lets other tasks run after a large response, because a request can read
    /// thousands of records.
    pub(crate) async fn range(self, range: RangeRequest) -> Result<RangeResponse, Error> {
        let range = RangeRequest {
            serializable: true,
            ..range.at(self.revision)
        };
        let read = self.rest.handle.range(self.caller, range).await?;
        if bytes_of(&read.kvs) > INLINE_BYTES_MAX {
            yield_now().await;
        }
        Ok(read)
    }

    /// Reads a key, if it exists.
    pub(crate) async fn key(self, key: Bytes) -> Result<Option<KeyValue>, Error> {
        Ok(self
            .range(RangeRequest::new(KeyRange::Single(key)))
            .await?
            .kvs
            .pop())
    }

    /// Counts the keys with `prefix`.
    pub(crate) async fn count(self, prefix: Bytes) -> Result<i64, Error> {
        let keys = RangeRequest {
            count_only: true,
            ..RangeRequest::new(KeyRange::prefix(prefix))
        };
        Ok(self.range(keys).await?.count)
    }
}

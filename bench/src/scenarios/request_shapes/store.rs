//! Fills the store for the request shapes, sends their requests, and checks the responses.

use bytes::Bytes;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, HashKvRequest, PutRequest, RangeRequest, RangeResponse,
    RequestOp, SnapshotRequest, TxnRequest, WatchCreateRequest, WatchRequest,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::connection::Connections;
use crate::keys::{KeySpace, Picker};
use crate::sample::Failure;
use crate::servers::Server;

const VALUE_BYTES: usize = 4 << 10;
const PUTS_PER_TXN: usize = 50;
const GETS: usize = 100;
/// The range that contains every key in a [`KeySpace`].
const START: Bytes = Bytes::from_static(b"key/");
const END: Bytes = Bytes::from_static(b"key0");
/// A key outside that range, which is only written once.
const QUIET_KEY: Bytes = Bytes::from_static(b"quiet");

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Paging {
    /// At the latest revision, with no sort order.
    Unordered,
    /// At the latest revision, explicitly asking for the order that the keys already have.
    Ascending,
    /// At an old revision, with no sort order.
    Old,
}

pub(super) struct Store {
    user: Connections,
    root: Connections,
    keys: KeySpace,
    picker: Picker,
    /// The revision at which every key had been written once.
    filled: i64,
    /// A revision from before nearly all of the overwrites.
    pub(super) old: i64,
    latest: i64,
}

impl Store {
    /// Connects to `member`, writes `count` keys in random order, and overwrites half of them.
    pub(super) async fn fill(
        server: &Server,
        member: usize,
        count: usize,
        seed: u64,
    ) -> Result<Self, Failure> {
        let keys = KeySpace::new(count, seed);
        let mut store = Self {
            user: Connections::open(&[server.endpoint_of(member)], 1).await?,
            root: Connections::open(&[server.root_endpoint_of(member)], 1).await?,
            picker: keys.picker(0),
            keys,
            filled: 0,
            old: 0,
            latest: 0,
        };
        store.put_random_keys(count).await?;
        store.filled = store.latest;
        store.old = store.latest;
        store.put_random_keys(count / 2).await?;
        store.put(&[QUIET_KEY]).await?;
        Ok(store)
    }

    /// Overwrites the last key. We do this before every measurement so that a server can't answer
    /// from a cache that any write would have invalidated.
    pub(super) async fn advance(&mut self) -> Result<(), Failure> {
        self.put(&[self.last_key()]).await
    }

    pub(super) async fn gets(&mut self, revision: i64) -> Result<(), Failure> {
        for _ in 0..GETS {
            let request = RangeRequest {
                key: self.keys.key(self.picker.number()),
                revision,
                ..RangeRequest::default()
            };
            expect_keys(self.range(request).await?.kvs.len() as i64, 1)?;
        }
        Ok(())
    }

    pub(super) async fn count(&self, revision: i64) -> Result<(), Failure> {
        let request = RangeRequest {
            count_only: true,
            revision,
            ..all_keys()
        };
        expect_keys(self.range(request).await?.count, self.keys.count())
    }

    /// Reads up to `pages` pages from the start of the range, all at the same revision.
    pub(super) async fn pages(
        &self,
        paging: Paging,
        page_size: usize,
        pages: usize,
    ) -> Result<(), Failure> {
        let (revision, order) = match paging {
            Paging::Unordered => (self.latest, SortOrder::None),
            Paging::Ascending => (self.latest, SortOrder::Ascend),
            Paging::Old => (self.old, SortOrder::None),
        };
        let mut key = START;
        for first in (0..self.keys.count()).step_by(page_size).take(pages) {
            let request = RangeRequest {
                key,
                limit: page_size as i64,
                revision,
                sort_order: order.into(),
                ..all_keys()
            };
            let page = self.range(request).await?;
            let remaining = self.keys.count() - first;
            expect_keys(page.count, remaining)?;
            expect_keys(page.kvs.len() as i64, remaining.min(page_size))?;
            key = [&page.kvs[page.kvs.len() - 1].key[..], b"\0"]
                .concat()
                .into();
        }
        Ok(())
    }

    pub(super) async fn keys_only(&self) -> Result<(), Failure> {
        let request = RangeRequest {
            keys_only: true,
            ..all_keys()
        };
        expect_keys(
            self.range(request).await?.kvs.len() as i64,
            self.keys.count(),
        )
    }

    /// Gets the key that sorts last by `target`. After [`Self::advance`], the last key is also the
    /// most recently modified one.
    pub(super) async fn last_by(&self, target: SortTarget) -> Result<(), Failure> {
        let request = RangeRequest {
            limit: 1,
            sort_order: SortOrder::Descend.into(),
            sort_target: target.into(),
            ..all_keys()
        };
        let found = self.range(request).await?.kvs.pop().map(|kv| kv.key);
        if found != Some(self.last_key()) {
            return Err(Failure::broken(format!(
                "expected the last key, but got {found:?}"
            )));
        }
        Ok(())
    }

    pub(super) async fn resume_quiet_watchers(&self, watchers: usize) -> Result<(), Failure> {
        self.resume(QUIET_KEY, Bytes::new(), watchers, watchers)
            .await
    }

    pub(super) async fn resume_busy_watcher(&self) -> Result<(), Failure> {
        self.resume(START, END, 1, self.keys.count() / 2).await
    }

    pub(super) async fn hash(&self) -> Result<(), Failure> {
        let mut maintenance = self.root.maintenance(0);
        maintenance.hash_kv(HashKvRequest::default()).await?;
        Ok(())
    }

    pub(super) async fn snapshot(&self) -> Result<(), Failure> {
        let mut maintenance = self.root.maintenance(0);
        let mut chunks = maintenance.snapshot(SnapshotRequest {}).await?.into_inner();
        while chunks.message().await?.is_some() {}
        Ok(())
    }

    pub(super) async fn delete_one_percent(&self) -> Result<(), Failure> {
        let count = self.keys.count() / 100;
        let request = DeleteRangeRequest {
            key: START,
            range_end: self.keys.key(count),
            ..DeleteRangeRequest::default()
        };
        let response = self.user.kv(0).delete_range(request).await?;
        expect_keys(response.into_inner().deleted, count)
    }

    pub(super) async fn compact(&self) -> Result<(), Failure> {
        let request = CompactionRequest {
            revision: self.latest,
            physical: true,
        };
        self.root.kv(0).compact(request).await?;
        Ok(())
    }

    /// Starts `watchers` watchers from just after the fill, and waits for `events` events in total.
    async fn resume(
        &self,
        key: Bytes,
        range_end: Bytes,
        watchers: usize,
        events: usize,
    ) -> Result<(), Failure> {
        let request = WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(WatchCreateRequest {
                key,
                range_end,
                start_revision: self.filled + 1,
                ..WatchCreateRequest::default()
            })),
        };
        let (requests, outgoing) = mpsc::channel(watchers);
        for _ in 0..watchers {
            requests
                .try_send(request.clone())
                .expect("the channel has room for every request");
        }
        let mut watch = self.user.watch(0).max_decoding_message_size(usize::MAX);
        let mut responses = watch
            .watch(ReceiverStream::new(outgoing))
            .await?
            .into_inner();
        let mut received = 0;
        while received < events {
            match responses.message().await? {
                Some(response) if response.canceled => {
                    let reason = response.cancel_reason;
                    return Err(Failure::broken(format!(
                        "the server canceled a watcher: {reason}"
                    )));
                }
                Some(response) => received += response.events.len(),
                None => return Err(Failure::broken("a watch stream closed unexpectedly")),
            }
        }
        Ok(())
    }

    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Failure> {
        let mut kv = self.user.kv(0).max_decoding_message_size(usize::MAX);
        Ok(kv.range(request).await?.into_inner())
    }

    async fn put_random_keys(&mut self, count: usize) -> Result<(), Failure> {
        let numbers = self.picker.distinct_numbers(count);
        let keys: Vec<Bytes> = numbers.map(|number| self.keys.key(number)).collect();
        for batch in keys.chunks(PUTS_PER_TXN) {
            self.put(batch).await?;
        }
        Ok(())
    }

    /// Writes random values to `keys` in one transaction.
    async fn put(&mut self, keys: &[Bytes]) -> Result<(), Failure> {
        let puts = keys.iter().map(|key| RequestOp {
            request: Some(Request::RequestPut(PutRequest {
                key: key.clone(),
                value: self.picker.value(VALUE_BYTES),
                ..PutRequest::default()
            })),
        });
        let request = TxnRequest {
            success: puts.collect(),
            ..TxnRequest::default()
        };
        let header = self.user.kv(0).txn(request).await?.into_inner().header;
        let header = header.ok_or_else(|| Failure::broken("the txn response has no header"))?;
        self.latest = header.revision;
        Ok(())
    }

    fn last_key(&self) -> Bytes {
        self.keys.key(self.keys.count() - 1)
    }
}

fn all_keys() -> RangeRequest {
    RangeRequest {
        key: START,
        range_end: END,
        ..RangeRequest::default()
    }
}

fn expect_keys(found: i64, expected: usize) -> Result<(), Failure> {
    if found != expected as i64 {
        return Err(Failure::broken(format!(
            "expected {expected} keys, but got {found}"
        )));
    }
    Ok(())
}

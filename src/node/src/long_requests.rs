//! Admission of long reads and writes.
//!
//! Long reads run on the threads that also flush the store, read the log for other members and
//! check passwords. They never take all of these threads, and one user never has the permits of all
//! long reads.
//!
//! The state machine executes one command after the other. While it reads or deletes very many
//! keys, all other writes wait. So a user has only one such command in progress, and the members
//! execute the writes of others in between.

use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use model::{Identity, KeyRange};
use parking_lot::Mutex;
use state::Reader;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::error::{Error, Unavailable};
use crate::keyed_semaphore::KeyedSemaphore;
use crate::request_size::{GARBAGE_MAX, is_obstructed, meets_garbage};

/// Maximum number of concurrent long reads. The program has 16 threads for blocking work.
const READS_MAX: usize = 10;

/// Maximum number of concurrent long reads of one user.
const OF_USER_MAX: usize = 8;

/// Time after which a read of a user other than root is [slow](UserReads).
const QUICK_READ: Duration = Duration::from_millis(250);

/// Maximum number of concurrent long writes.
const WRITES_MAX: usize = 2;

/// Maximum number of concurrent reads with large responses.
const LARGE_READS_MAX: usize = 2;

/// Unflushed bytes above which long writes wait. Short writes leave about as many at most: they
/// fill two memtables.
const UNFLUSHED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Longest wait for the store between the ends of two large leases. Leases must end even if the
/// store cannot flush.
pub(crate) const STORE_WAIT_MAX: Duration = Duration::from_secs(3);

/// Interval of the checks whether the store has caught up.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Permits for long requests of one kind.
#[derive(Debug)]
pub(crate) struct LongRequests {
    all: Arc<Semaphore>,
    users: KeyedSemaphore,
}

/// Permit for one long request. Dropping it releases the permit.
#[derive(Debug)]
pub(crate) struct LongRequestPermit {
    _own: OwnedSemaphorePermit,
    _of_all: OwnedSemaphorePermit,
}

impl LongRequests {
    pub(crate) fn reads() -> Self {
        Self {
            all: Arc::new(Semaphore::new(READS_MAX)),
            users: KeyedSemaphore::new(OF_USER_MAX),
        }
    }

    /// For reads whose responses take much memory.
    pub(crate) fn large_reads() -> Self {
        Self {
            all: Arc::new(Semaphore::new(LARGE_READS_MAX)),
            users: KeyedSemaphore::new(1),
        }
    }

    pub(crate) fn writes() -> Self {
        Self {
            all: Arc::new(Semaphore::new(WRITES_MAX)),
            users: KeyedSemaphore::new(1),
        }
    }

    /// Waits until a request of `user` may begin.
    pub(crate) async fn acquire(&self, user: &str) -> Result<LongRequestPermit, Unavailable> {
        self.acquire_after(user, std::future::ready(())).await
    }

    /// As [`Self::acquire`]. It waits for `ready` after the earlier requests of `user`, and delays
    /// no other user meanwhile.
    pub(crate) async fn acquire_after(
        &self,
        user: &str,
        ready: impl Future<Output = ()>,
    ) -> Result<LongRequestPermit, Unavailable> {
        let own = self.users.of(user.as_bytes());
        let own = own
            .acquire_owned()
            .await
            .map_err(|_closed| Unavailable::Stopped)?;
        ready.await;
        let of_all = Arc::clone(&self.all)
            .acquire_owned()
            .await
            .map_err(|_closed| Unavailable::Stopped)?;
        Ok(LongRequestPermit {
            _own: own,
            _of_all: of_all,
        })
    }
}

/// Further permits for the long reads of users other than root. A read keeps a processor busy, and
/// too many of them would slow down the state machine.
#[derive(Debug)]
pub(crate) struct UserReads {
    /// For the first [`QUICK_READ`] of a read.
    quick: LongRequests,
    /// For the rest. Such reads can take minutes, and quick ones must not wait for them.
    slow: LongRequests,
}

impl UserReads {
    pub(crate) fn new(processors: usize) -> Self {
        // The slow reads leave some of all permits for quick ones.
        let all = processors.clamp(2, READS_MAX - 2);
        let permits = || LongRequests {
            all: Arc::new(Semaphore::new(all)),
            users: KeyedSemaphore::new(all / 2),
        };
        Self {
            quick: permits(),
            slow: permits(),
        }
    }

    /// Runs a read of `user`. If it turns out slow while no permit for that is free, it ends, waits
    /// for a permit, and begins again.
    pub(crate) async fn run<T, F: Future<Output = Result<T, Error>>>(
        &self,
        user: &str,
        read: impl Fn(HeldPermit) -> F,
    ) -> Result<T, Error> {
        let held = Arc::new(Mutex::new(Some(self.quick.acquire(user).await?)));
        let mut reading = Box::pin(read(Arc::clone(&held)));
        if let Ok(reply) = tokio::time::timeout(QUICK_READ, &mut reading).await {
            return reply;
        }
        let mut slow = pin!(self.slow.acquire(user));
        if let Poll::Ready(slow) = futures::poll!(&mut slow) {
            *held.lock() = Some(slow?);
            return reading.await;
        }
        drop((reading, held));
        read(Arc::new(Mutex::new(Some(slow.await?)))).await
    }
}

/// The permit of a user's read. The thread of the read keeps it until the read has ended.
pub(crate) type HeldPermit = Arc<Mutex<Option<LongRequestPermit>>>;

/// Whether the store is flushing, and much data waits for the disk. Without a flush, a wait would
/// not end: only the next write starts one.
pub(crate) fn is_store_behind(reader: &Reader) -> bool {
    reader.is_flushing() && reader.unflushed_bytes() > UNFLUSHED_BYTES_MAX
}

/// Waits until the store has flushed the earlier long writes. Otherwise, all writes would wait for
/// the flush.
pub(crate) async fn wait_for_store(reader: &Reader) {
    while is_store_behind(reader) {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Waits until the store is ready for a long write of a user other than root, which scans `ranges`.
/// Asks for merges through `wanted` while garbage [obstructs](is_obstructed) the scan. The garbage
/// of other tenants causes no wait.
pub(crate) async fn wait_for_merge(
    reader: &Reader,
    identity: &Identity,
    ranges: &[KeyRange],
    wanted: &Notify,
) {
    let needs_merge = || {
        is_obstructed(reader, ranges)
            || (reader.garbage() >= GARBAGE_MAX && meets_garbage(reader, identity, ranges))
    };
    while needs_merge() || is_store_behind(reader) {
        if is_obstructed(reader, ranges) {
            // A running merge must not start the next one.
            wanted.notify_waiters();
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// The turns of the writes that waiting requests make after a change, such as taking a message.
///
/// One change can wake thousands of them, and each can be long. So a tenant has only one of them
/// under way.
#[derive(Debug)]
pub(crate) struct WokenWrites(KeyedSemaphore);

impl Default for WokenWrites {
    fn default() -> Self {
        Self(KeyedSemaphore::new(1))
    }
}

impl WokenWrites {
    /// Waits for the earlier woken writes of `user`, and for the flush of their data. Keep the
    /// result until the write has ended.
    pub(crate) async fn turn(&self, user: &str, reader: &Reader) -> OwnedSemaphorePermit {
        let turn = self.0.of(user.as_bytes()).acquire_owned().await;
        let _late = tokio::time::timeout(STORE_WAIT_MAX, wait_for_store(reader)).await;
        turn.expect("the semaphore is never closed")
    }
}

/// Pauses after the end of a lease with much data, which the member proposed at `begun`. Other
/// writes get at least half of the time. Then it waits for `flushed`: if the next lease filled a
/// memtable during a flush, all writes would wait for the disk.
pub(crate) async fn backoff_after(begun: Instant, flushed: impl Future<Output = ()>) {
    tokio::time::sleep(begun.elapsed()).await;
    let _late = tokio::time::timeout(STORE_WAIT_MAX, flushed).await;
}

/// Waits until no flush is in progress.
pub(crate) async fn wait_for_flush(reader: Reader) {
    while reader.is_flushing() {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use model::{DeleteRequest, Op, PutRequest, RangeRequest, TxnRequest};
    use tokio::sync::oneshot;
    use tokio::task::{spawn_blocking, yield_now};
    use tokio::time::timeout;

    use super::*;
    use crate::request_size::USER_PLACES;
    use crate::testing;

    #[test]
    fn long_reads_leave_threads_for_other_work() {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime
            .max_blocking_threads(READS_MAX + 1)
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            let directory = tempfile::tempdir().unwrap();
            let node = testing::start(directory.path().join("a")).await;
            let begin = |number: usize| {
                let (end, ended) = oneshot::channel::<()>();
                let handle = node.handle();
                let user = Identity::of_user(number.to_string(), 1);
                let read = async move {
                    handle
                        .read_on_thread(&user, |_| Ok(ended.blocking_recv().is_err()))
                        .await
                };
                (end, tokio::spawn(read))
            };
            let reads: Vec<_> = (0..2 * READS_MAX).map(begin).collect();
            // All of them are polled before this task continues.
            yield_now().await;
            let other = timeout(testkit::TIMEOUT, spawn_blocking(|| ())).await;
            other.expect("a thread for other work").unwrap();
            for (end, read) in reads {
                drop(end);
                assert!(read.await.unwrap().unwrap());
            }
            node.stop().await.unwrap();
        });
    }

    #[tokio::test]
    async fn only_long_reads_wait_for_each_other() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let handle = node.handle();
        let begin = || {
            handle
                .inner()
                .long_reads
                .acquire("")
                .now_or_never()
                .map(Result::unwrap)
        };
        let taken: Vec<LongRequestPermit> = std::iter::from_fn(begin).collect();
        let range = RangeRequest::new(KeyRange::prefix("k".into()));
        let names = RangeRequest {
            keys_only: true,
            serializable: true,
            ..range
        };
        let mut stream = handle
            .range_stream(Identity::default(), names, 1024)
            .await
            .unwrap();
        assert!(
            stream.next().now_or_never().is_none(),
            "it waits for its turn"
        );
        let txn = |range| {
            let range = RangeRequest {
                serializable: true,
                ..RangeRequest::new(range)
            };
            let txn = TxnRequest {
                success: vec![Op::Range(range)],
                ..TxnRequest::default()
            };
            handle.txn(Identity::default(), txn).now_or_never()
        };
        assert!(txn(KeyRange::prefix("k".into())).is_none());
        txn(KeyRange::Single("k".into()))
            .expect("it does not wait")
            .unwrap();
        drop((taken, stream, handle));
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn a_long_read_keeps_no_permit_while_nobody_polls_it() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let handle = node.handle();
        let identity = Identity::default();
        let all = &handle.inner().long_reads.all;
        let count = u32::try_from(READS_MAX).unwrap();
        let taken = all.acquire_many(count).await.unwrap();
        let mut unpolled = Box::pin(handle.read_on_thread(&identity, |_| Ok(())));
        assert!((&mut unpolled).now_or_never().is_none());
        yield_now().await;
        drop(taken);
        drop(
            timeout(Duration::from_secs(60), all.acquire_many(count))
                .await
                .expect("all permits"),
        );
        unpolled.await.unwrap();
        drop(handle);
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn a_long_read_ends_when_its_caller_is_gone() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let (begin, begun) = oneshot::channel();
        let (go_on, may_go_on) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let read = move |reader: &Reader| {
            let all = RangeRequest::new(KeyRange::prefix("".into()));
            begin.send(reader.range(&all).is_ok()).unwrap();
            may_go_on.blocking_recv().unwrap();
            end.send(reader.range(&all).is_ok()).unwrap();
            Ok(())
        };
        let handle = node.handle();
        let caller =
            tokio::spawn(async move { handle.read_on_thread(&Identity::default(), read).await });
        assert!(begun.await.unwrap());
        caller.abort();
        assert!(caller.await.unwrap_err().is_cancelled());
        go_on.send(()).unwrap();
        assert!(!ended.await.unwrap());
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn short_writes_pass_long_ones_that_wait() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let handle = node.handle();
        let put = async |key: &'static str| {
            let put = PutRequest {
                key: key.into(),
                ..PutRequest::default()
            };
            handle.put(Identity::default(), put).await.unwrap()
        };
        for key in ["a", "b", "c"] {
            put(key).await;
        }
        let turn = handle
            .context()
            .proposer
            .long_writes
            .acquire("")
            .await
            .unwrap();
        let all = DeleteRequest {
            range: KeyRange::prefix("".into()),
            prev_kv: false,
        };
        let mut long = Box::pin(handle.delete(Identity::default(), all));
        assert!((&mut long).now_or_never().is_none());
        // Otherwise, the deletion would be applied before this write.
        put("d").await;
        assert_eq!(
            handle
                .context()
                .reader
                .range(&RangeRequest::new(KeyRange::prefix("".into())))
                .unwrap()
                .count,
            4
        );
        drop(turn);
        let next = timeout(
            Duration::from_secs(60),
            handle.context().proposer.long_writes.acquire(""),
        )
        .await;
        drop(next.expect("a write that nobody polls keeps no turn"));
        assert_eq!(long.await.unwrap().deleted, 4);
        drop(handle);
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn a_small_request_that_replaces_large_values_waits_for_a_turn() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let handle = node.handle();
        let eve = testing::enable_auth(&handle).await;
        let put = |key: usize, bytes| PutRequest {
            key: format!("/eve/{key}").into(),
            value: vec![0; bytes].into(),
            ..PutRequest::default()
        };
        for key in 0..5 {
            handle.put(eve.clone(), put(key, 1_000_000)).await.unwrap();
        }
        let replace = TxnRequest {
            success: (0..5).map(|key| Op::Put(put(key, 0))).collect(),
            ..TxnRequest::default()
        };
        let turn = handle
            .context()
            .proposer
            .long_writes
            .acquire(eve.tenant())
            .await
            .unwrap();
        let mut large = Box::pin(handle.txn(eve.clone(), replace));
        assert!((&mut large).now_or_never().is_none());
        // Otherwise, the transaction would be applied before this write.
        let later = handle.put(eve, put(5, 0)).await.unwrap().revision;
        drop(turn);
        assert!(large.await.unwrap().revision > later);
        drop(handle);
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn a_write_keeps_its_place_after_its_client_has_hung_up() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let handle = node.handle();
        let eve = testing::enable_auth(&handle).await;
        let places = handle.inner().user_writes.of(eve.tenant().as_bytes());
        let put = PutRequest {
            key: "/eve/a".into(),
            ..PutRequest::default()
        };
        assert!(handle.put(eve, put).now_or_never().is_none());
        assert!(places.try_acquire_many(USER_PLACES).is_err());
        drop(
            timeout(Duration::from_secs(60), places.acquire_many(USER_PLACES))
                .await
                .expect("all places"),
        );
        let written = handle
            .context()
            .reader
            .range(&RangeRequest::new(KeyRange::prefix("/eve/".into())));
        assert_eq!(written.unwrap().count, 1);
        drop(handle);
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn long_writes_wait_until_the_member_has_removed_its_garbage() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let handle = node.handle();
        let all = KeyRange::prefix("".into());
        let reader = &handle.context().reader;
        let root = Identity::default;
        testing::store_many_keys(&handle, "/k/").await;
        let merged = || async {
            wait_for_merge(reader, &root(), std::slice::from_ref(&all), &Notify::new()).await
        };
        assert!(merged().now_or_never().is_some());
        handle
            .delete(
                root(),
                DeleteRequest {
                    range: all.clone(),
                    prev_kv: false,
                },
            )
            .await
            .unwrap();
        handle.context().consensus.flush().await.unwrap();
        timeout(Duration::from_secs(60), merged())
            .await
            .expect("a merge");
        assert_eq!(reader.garbage(), 0);
        drop(handle);
        node.stop().await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn quick_reads_pass_slow_ones_and_a_user_has_few_of_these() {
        let reads = UserReads::new(2);
        let running = Arc::new(());
        let slow = |user| {
            Box::pin(reads.run(user, |permit| {
                let kept = (permit, Arc::clone(&running));
                async move {
                    let _kept = kept;
                    std::future::pending::<Result<(), Error>>().await
                }
            }))
        };
        let mut all = futures::future::join_all(["a", "a", "a", "b", "b", "c"].map(slow));
        assert!(timeout(10 * QUICK_READ, &mut all).await.is_err());
        assert_eq!(Arc::strong_count(&running) - 1, 2);
        assert_eq!(
            reads.run("a", |_| async { Ok(7) }).now_or_never(),
            Some(Ok(7))
        );
    }

    #[tokio::test]
    async fn only_users_need_further_permits_for_long_reads() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let handle = node.handle();
        let eve = testing::enable_auth(&handle).await;
        let UserReads { quick, slow } = &handle.inner().user_reads;
        let all = [quick, slow].map(|reads| Arc::clone(&reads.all));
        let free =
            move |_: &Reader| Ok(all.iter().map(|all| all.available_permits()).sum::<usize>());
        let for_root = handle
            .read_blocking(&Identity::cluster(), free.clone())
            .await
            .unwrap();
        assert!(handle.read_blocking(&eve, free).await.unwrap() < for_root);
        drop(handle);
        node.stop().await.unwrap();
    }

    #[tokio::test]
    async fn a_user_with_many_long_reads_leaves_capacity_for_others() {
        let reads = LongRequests::reads();
        let begin = |user| reads.acquire(user).now_or_never().map(Result::unwrap);
        let mut greedy: Vec<LongRequestPermit> = std::iter::from_fn(|| begin("greedy")).collect();
        assert_eq!(greedy.len(), OF_USER_MAX);
        let _other = begin("other").unwrap();
        greedy.pop();
        assert!(begin("greedy").is_some());
    }
}

//! Tests the write path on a complete member, using virtual time.

mod admitting;
mod estimates;
mod fencing;
mod memory;
mod retries;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use admission::{FairLimiter, Permit, Tenant};
use bytes::Bytes;
use consensus::Execution;
use model::{DeleteRequest, Identity, KeyRange, LeaseId, Op, PutRequest, RangeRequest, TxnRequest};
use recipes::lock::{Claim, ClaimTarget, Enqueue, Suffix};
use recipes::session::Session;
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::ids::wall_clock_ms;
use crate::{Config, Handle, Node, testing};

/// A member with authentication enabled.
struct Member {
    handle: Handle,
    /// A user with permissions under `/eve/`.
    eve: Identity,
    root: Identity,
    /// While this is `false`, the log doesn't sync anything.
    disk_responds: watch::Sender<bool>,
    _node: Node,
    _directory: TempDir,
}

impl Member {
    async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    async fn start_with(configure: impl FnOnce(&mut Config)) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut config = testing::config(directory.path().to_owned());
        config.limits.txn_ops_max = 20_000;
        configure(&mut config);
        let (disk_responds, responds) = watch::channel(true);
        let mut environment = testing::environment(Arc::new(wall_clock_ms), directory.path());
        environment.log.execution = Execution::inline(Arc::new(move || {
            let mut responds = responds.clone();
            Box::pin(async move { drop(responds.wait_for(|responds| *responds).await) })
        }));
        let node = testing::leading(Node::start_in(config, environment).await.unwrap()).await;
        let handle = node.handle();
        let eve = testing::enable_auth(&handle).await;
        Self {
            root: Identity::from_user(model::ROOT.to_owned(), eve.auth_revision),
            eve,
            handle,
            disk_responds,
            _node: node,
            _directory: directory,
        }
    }

    /// Writes `keys` values of `bytes` bytes each under `prefix`, as root.
    async fn fill(&self, prefix: &str, keys: usize, bytes: usize, lease: LeaseId) {
        let of_number = |number| Op::Put(put(&format!("{prefix}{number}"), bytes, lease));
        let puts: Vec<_> = (0..keys).map(of_number).collect();
        for part in puts.chunks(1 + 50_000 / (bytes + 100)) {
            let written = self.handle.txn(self.root.clone(), txn(part.to_vec()));
            written.await.unwrap();
        }
    }

    async fn grant(&self, id: LeaseId, ttl: i64) -> LeaseId {
        let granted = self.handle.leases().grant(self.eve.clone(), id, ttl);
        granted.await.unwrap().1
    }

    fn count(&self, prefix: &'static str) -> i64 {
        let reader = &self.handle.context().reader;
        reader.range(&range(prefix)).unwrap().count
    }

    fn retries(&self) -> u64 {
        self.handle.metrics().write_retries.load(Ordering::Relaxed)
    }

    fn small(&self) -> &FairLimiter {
        &self.handle.limiters().small_writes
    }

    fn large(&self) -> &FairLimiter {
        &self.handle.limiters().large_writes
    }
}

/// Acquires all of eve's permits, provided that none of them are in use.
fn occupy(limiter: &FairLimiter) -> Option<Permit> {
    limiter.share(Tenant::Named("eve")).try_acquire(u32::MAX)
}

async fn until(condition: impl Fn() -> bool) {
    let deadline = Instant::now() + testkit::TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "the condition is still false");
        sleep(Duration::from_millis(10)).await;
    }
}

fn put(key: &str, bytes: usize, lease: LeaseId) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: vec![0; bytes].into(),
        lease,
        ..PutRequest::default()
    }
}

fn range(prefix: &'static str) -> RangeRequest {
    RangeRequest::new(KeyRange::prefix(prefix.into()))
}

fn delete(prefix: &'static str) -> DeleteRequest {
    DeleteRequest {
        range: KeyRange::prefix(prefix.into()),
        prev_kv: false,
    }
}

fn txn(success: Vec<Op>) -> TxnRequest {
    TxnRequest {
        success,
        ..TxnRequest::default()
    }
}

fn mutex_claim(prefix: &str, session: Session) -> Claim {
    let prefix = prefix.to_owned().into();
    Claim {
        session,
        suffix: Suffix::NONE,
        target: ClaimTarget::Mutex { prefix },
        record: None,
        enqueue: Enqueue::Enqueue { waiting_max: None },
        meta: Bytes::new(),
        is_dated: false,
    }
}

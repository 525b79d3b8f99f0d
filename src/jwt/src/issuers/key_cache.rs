//! Cache for the keys of an issuer.
//!
//! From its first use on, a task reads the keys periodically. So an idle member, or one that only
//! serves open streams, notices a withdrawn key too. At most one read is in progress, and it
//! continues when its caller stops waiting. Meanwhile the cached keys are used, and they stay if
//! the read fails. Only a caller that needs an uncached key waits.

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::Algorithm;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::sync::watch as latest;
use tokio::time::{Instant, sleep, timeout};

use crate::issuers::key_set::KeySet;
use crate::issuers::key_source::KeySource;

/// Deadline for a read of the keys.
const READ_MAX: Duration = Duration::from_secs(5);

/// Minimum time from a read to one for an unknown key, so that no client can make this service
/// flood the issuer. Any client can start this cooldown with a forged token, and tokens of a new
/// key are refused meanwhile. So it is short.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Cached keys of an issuer. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct KeyCache(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    source: KeySource,
    keys: ArcSwap<KeySet>,
    refresh_state: Mutex<RefreshState>,
    /// Number of reads that have ended.
    reads: latest::Sender<u64>,
}

#[derive(Debug, Default)]
struct RefreshState {
    /// Start of the last read.
    at: Option<Instant>,
    is_in_progress: bool,
}

impl KeyCache {
    pub(crate) fn new(source: KeySource) -> Self {
        let keys = ArcSwap::default();
        let refresh_state = Mutex::default();
        let (reads, _) = latest::channel(0);
        Self(Arc::new(Inner {
            source,
            keys,
            refresh_state,
            reads,
        }))
    }

    /// Returns the cached keys.
    pub(crate) fn current(&self) -> Arc<KeySet> {
        self.0.keys.load_full()
    }

    /// Withdraws the tokens that were verified so far. The keys stay valid.
    pub(crate) fn withdraw_tokens(&self) {
        self.0.keys.rcu(|keys| keys.renewed());
    }

    /// Returns the keys if one of them has this id and may be used with `algorithm`. If there is
    /// none, it waits for a new read.
    pub(crate) async fn with(&self, id: Option<&str>, algorithm: Algorithm) -> Option<Arc<KeySet>> {
        let has_it = |keys: &Arc<KeySet>| keys.find(id, algorithm).is_some();
        let keys = self.current();
        if has_it(&keys) {
            return Some(keys);
        }
        let mut reads = self.refresh_if_due(RETRY_AFTER)?;
        // The cached keys decide, even after a timeout.
        let _ = timeout(READ_MAX, reads.changed()).await;
        Some(self.0.keys.load_full()).filter(has_it)
    }

    /// Begins a read unless the last one began less than `pause` ago. Returns a receiver for the
    /// end of the read in progress. The first read starts the periodic ones.
    fn refresh_if_due(&self, pause: Duration) -> Option<latest::Receiver<u64>> {
        let mut refresh_state = self.0.refresh_state.lock();
        let reads = self.0.reads.subscribe();
        if refresh_state.is_in_progress {
            return Some(reads);
        }
        if refresh_state.at.is_some_and(|at| at.elapsed() < pause) {
            return None;
        }
        if refresh_state.at.is_none() {
            tokio::spawn(refresh(
                Arc::downgrade(&self.0),
                self.0.source.refresh_after(),
            ));
        }
        *refresh_state = RefreshState {
            at: Some(Instant::now()),
            is_in_progress: true,
        };
        let reading = RefreshGuard(Arc::clone(&self.0));
        tokio::spawn(async move { reading.0.read().await });
        Some(reads)
    }
}

/// Reads the keys after each `period`, as long as the cache exists.
async fn refresh(cache: Weak<Inner>, period: Duration) {
    loop {
        sleep(period).await;
        let Some(cache) = cache.upgrade().map(KeyCache) else {
            return;
        };
        drop(cache.refresh_if_due(Duration::ZERO));
    }
}

impl Inner {
    async fn read(&self) {
        let read = timeout(READ_MAX, self.source.read()).await;
        let document = read.unwrap_or_else(|_| Err("no response in time".to_owned()));
        let keys = match document {
            Ok(document) if self.keys.load().is_of(&document) => return,
            Ok(document) => KeySet::parse(document),
            Err(reason) => Err(reason),
        };
        match keys {
            Ok(keys) => {
                if keys.is_empty() {
                    tracing::warn!(
                        source = %self.source,
                        "an issuer has no public key for signatures: members refuse all its tokens"
                    );
                }
                self.keys.store(Arc::new(keys.replacing(&self.keys.load())));
                tracing::info!(
                    source = %self.source, "read the keys of an issuer of access tokens"
                );
            }
            Err(reason) => {
                tracing::warn!(
                    source = %self.source,
                    reason,
                    "cannot read the keys of an issuer of access tokens; the last ones stay in \
                     force"
                );
            }
        }
    }
}

/// Read in progress. Its drop reports the end, also after a panic.
struct RefreshGuard(Arc<Inner>);

impl Drop for RefreshGuard {
    fn drop(&mut self) {
        self.0.refresh_state.lock().is_in_progress = false;
        self.0.reads.send_modify(|reads| *reads += 1);
    }
}

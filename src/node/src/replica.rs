//! Detects that a read replica is stale, so that the clients of its streams move to other members.
//!
//! No commit needs a replica, so the cluster continues however far it is behind. Heartbeats do not
//! show that: they also reach a replica that lags, and also come from a leader that has lost its
//! quorum. So the replica regularly makes a linearizable read, as its readiness probe does.

use std::sync::atomic::Ordering;

use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::Handle;
use crate::sub_handles::Cluster;

impl Cluster<'_> {
    /// Whether this member is a read replica: it serves all requests, and has no vote.
    #[must_use]
    pub fn is_replica(self) -> bool {
        self.handle.context().consensus.is_replica()
    }

    /// Whether this member is a read replica whose last linearizable read failed. Its watchers may
    /// be far behind. The call takes no lock.
    #[must_use]
    pub fn is_stale_replica(self) -> bool {
        self.handle.inner().is_stale_replica.load(Ordering::Relaxed)
    }
}

/// Keeps [`Cluster::is_stale_replica`] up to date. Runs until it is dropped.
pub(crate) async fn watch_staleness(handle: Handle) {
    let config = handle.config();
    let consensus = &handle.context().consensus;
    let published = &handle.inner().is_stale_replica;
    let mut ticks = interval(config.election_timeout);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let deadline = Instant::now() + config.request_timeout();
        let is_stale = consensus.is_replica() && consensus.read_index(deadline).await.is_err();
        let was_stale = published.swap(is_stale, Ordering::Relaxed);
        if is_stale && !was_stale {
            tracing::warn!("this replica is stale, and ends the streams of its clients");
        } else if was_stale && !is_stale {
            tracing::info!("this replica is up to date again");
        }
    }
}

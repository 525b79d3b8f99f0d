//! Measures how many round trips each type of request takes, using virtual time and many concurrent
//! clients.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, BoxFuture};
use model::{LeaseId, LogIndex};
use tokio::time::{Instant, sleep};

use super::cluster::{Cluster, id, in_virtual_time, url};
use super::soon;
use crate::{Execution, KeepaliveResult, LeaseLifetime, LeaseSource, NotLeading};

const ROUND_TRIP: Duration = Duration::from_millis(100);

/// Extra time allowed for lingering and syncs.
const SLACK: Duration = Duration::from_millis(10);

struct AnyLease;

impl LeaseSource for AnyLease {
    fn renew(
        &self,
        leases: Vec<(LeaseId, Option<LogIndex>)>,
    ) -> BoxFuture<'static, Vec<KeepaliveResult>> {
        Box::pin(future::ready(vec![Ok(Some(10)); leases.len()]))
    }

    fn lifetimes(
        &self,
        _ids: Vec<LeaseId>,
        _checked_at: Option<LogIndex>,
    ) -> BoxFuture<'static, Result<Vec<Option<LeaseLifetime>>, NotLeading>> {
        Box::pin(future::ready(Err(NotLeading)))
    }
}

/// Starts 64 requests 3 ms apart and returns the highest latency.
async fn slowest<T>(request: impl AsyncFn() -> T) -> Duration {
    let client = async |number| {
        sleep(number * Duration::from_millis(3)).await;
        let sent = Instant::now();
        request().await;
        sent.elapsed()
    };
    let latencies = future::join_all((0..64_u32).map(client)).await;
    latencies.into_iter().max().unwrap()
}

#[tokio::test(start_paused = true)]
async fn reads_keepalives_and_forwarded_writes_need_one_round_trip() {
    in_virtual_time(async |execution| {
        let cluster = Cluster::run_by(execution, &[1, 2, 3], 10_000).await;
        let leader = cluster.leader().await;
        let leading = &cluster.at(leader).handle;
        leading.serve_leases(Arc::new(AnyLease));
        let follower = cluster.at(cluster.follower().await);
        follower.put("k", "v").await;
        for member in 1..=3 {
            cluster.wires.delay_calls(&url(member), ROUND_TRIP);
        }
        let keepalive = || {
            follower.handle.renew_lease(
                id(leader),
                LeaseId::new(1),
                crate::PermissionCheck::Skipped,
            )
        };
        let latencies = [
            slowest(async || leading.read_index(soon()).await.unwrap()).await,
            slowest(async || follower.handle.read_index(soon()).await.unwrap()).await,
            slowest(async || keepalive().await.unwrap()).await,
            // A write's second round trip is for replication, which the simulated connections don't
            // delay.
            slowest(async || follower.put("k", "v").await).await,
        ];
        let is_one_call = |latency| (ROUND_TRIP..ROUND_TRIP + SLACK).contains(&latency);
        assert!(latencies.into_iter().all(is_one_call), "{latencies:?}");
        cluster.shutdown().await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn reads_on_leader_are_confirmed_by_nearest_follower() {
    in_virtual_time(async |execution| {
        let cluster = Cluster::run_by(execution, &[1, 2, 3], 10_000).await;
        let leader = cluster.leader().await;
        let handle = &cluster.at(leader).handle;
        for near in (1..=3).filter(|member| *member != leader) {
            for member in 1..=3 {
                let delay = Duration::from_millis(if member == near { 2 } else { 14 });
                cluster.wires.delay_calls(&url(member), delay);
            }
            sleep(handle.config.timing.heartbeat).await;
            let latency = slowest(async || handle.read_index(soon()).await.unwrap()).await;
            assert_eq!(latency, Duration::from_millis(2));
        }
        cluster.shutdown().await;
    })
    .await;
}

/// Returns the latency of a new leader's first write. To commit that write, the leader needs a
/// follower that's missing the last entry.
async fn first_write(execution: Execution, entries: usize) -> Duration {
    let cluster = Cluster::run_by(execution, &[1, 2, 3], 10_000).await;
    let leader = cluster.leader().await;
    let behind = cluster.follower().await;
    future::join_all((0..entries).map(|_| cluster.at(behind).put("k", "v"))).await;
    cluster.wires.starve(&url(behind));
    cluster.at(leader).put("k", "missed").await;
    cluster.wires.cut(&url(leader));
    cluster.wires.slow_down(&url(behind), ROUND_TRIP);
    cluster.wires.feed(&url(behind));
    let successor = cluster.at(6 - leader - behind);
    while !successor.handle.status().is_leader {
        sleep(SLACK).await;
    }
    let begun = Instant::now();
    successor.put("k", "v").await;
    let latency = begun.elapsed();
    cluster.shutdown().await;
    latency
}

#[tokio::test(start_paused = true)]
async fn first_write_of_new_leader_is_not_delayed_by_longer_log() {
    in_virtual_time(async |execution| {
        let short = first_write(execution.clone(), 10).await;
        let long = first_write(execution, 2_000).await;
        assert!(long < short + 2 * ROUND_TRIP, "{short:?}, {long:?}");
    })
    .await;
}

//! Checks the cluster after all faults have been repaired.
//!
//! Every member must serve requests and have the same data, and the set of voters must be stable.
//! We then inject faults that a healthy cluster must tolerate.

use std::time::Duration;

use testkit::Rng;
use testkit::checker::history::{Op, Outcome, Request};
use tokio::time::{sleep, timeout};

use crate::clients::{Watchers, send_request};
use crate::cluster::Cluster;
use crate::condition::Condition;
use crate::invariants::{self, Invariants};
use crate::member::has_priorities;
use crate::recording::Recording;
use crate::trace::{trace, violation};
use crate::workloads::{Workloads, silent_client};

/// How long the cluster sits idle at the end. This exceeds the TTL of any lease that the clients
/// left behind.
const QUIET: Duration = Duration::from_secs(12);

/// The time allowed between the last fault and every member responding again.
pub(crate) const RECOVERY: Duration = Duration::from_secs(15);

/// Returns [`RECOVERY`], or a longer limit under a slow condition. An election, a join, and a log
/// copy may have to happen in sequence, and each takes many round trips and syncs.
pub(crate) fn time_limit(cluster: &Cluster) -> Duration {
    match cluster.condition {
        Condition::Fast => RECOVERY,
        _ => 3 * RECOVERY,
    }
}

/// Runs the checks on a cluster that has just been repaired.
pub(crate) async fn check(
    seed: u64,
    cluster: &Cluster,
    recording: &Recording,
    watchers: &Watchers,
    invariants: &Invariants,
    workloads: &mut Workloads,
) {
    trace!(cluster.trace, "all failures are repaired");
    let limit = time_limit(cluster);
    if timeout(limit, all_serve(cluster, recording)).await.is_err() {
        violation!(
            cluster.trace,
            "liveness",
            "not every member serves {limit:?} after the last fault"
        );
        return;
    }
    workloads.finish(cluster).await;
    // A member that's shutting down can still accept a write, and may take up to five more seconds
    // to exit.
    let stop_time = Duration::from_secs(5);
    if timeout(stop_time, converged(cluster, watchers))
        .await
        .is_err()
    {
        cluster
            .nodes()
            .into_iter()
            .for_each(|node| cluster.start(node));
    }
    if timeout(limit - stop_time, converged(cluster, watchers))
        .await
        .is_err()
    {
        let revisions: Vec<_> = cluster
            .processes()
            .iter()
            .map(|(node, p)| (*node, p.handle.revision()))
            .collect();
        violation!(
            cluster.trace,
            "liveness",
            "members or watchers stay behind: {revisions:?}, {}",
            watchers.reached(cluster)
        );
        return;
    }
    invariants::stable_voters::check(cluster).await;
    // These checks would mistake a handover to a higher-priority member for an unstable leader.
    if cluster.condition == Condition::Fast && !has_priorities(seed) {
        check_tight_limits(seed, cluster, recording).await;
    }
    invariants::progress::check(seed, cluster, recording).await;
    let silent_client = Box::pin(silent_client::check(seed, cluster, recording));
    tokio::join!(sleep(QUIET), silent_client);
    let last = Request::one(Op::List(String::new()));
    send_request(
        cluster,
        recording,
        "recovery",
        cluster.nodes()[0],
        last,
        Duration::from_secs(3),
    )
    .await;
    if timeout(limit, converged(cluster, watchers)).await.is_err() {
        violation!(
            cluster.trace,
            "liveness",
            "watchers do not receive the end of leases"
        );
    }
    invariants::stable_voters::check(cluster).await;
    invariants::at_the_end(cluster, invariants).await;
}

/// Runs the checks whose time limits are too tight for anything but fast links and disks.
async fn check_tight_limits(seed: u64, cluster: &Cluster, recording: &Recording) {
    invariants::replicas::check(seed, cluster, recording).await;
    if Rng::for_part(seed, "peace").once_in(4) {
        invariants::healthy_majority::check(seed, cluster, recording).await;
    } else {
        invariants::stable_leader::check(seed, cluster, recording).await;
        invariants::fast_failover::check(seed, cluster, recording).await;
        invariants::failover_writes::check(seed, cluster, recording).await;
        invariants::closed_port::check(seed, cluster, recording).await;
        invariants::stalled_disks::check(seed, cluster, recording).await;
    }
}

/// Starts any stopped members and waits until every member has accepted a write.
pub(crate) async fn all_serve(cluster: &Cluster, recording: &Recording) {
    for node in cluster.nodes() {
        let mut nth = 0;
        loop {
            nth += 1;
            // This also restarts members that were still shutting down when the faults stopped.
            cluster
                .nodes()
                .into_iter()
                .for_each(|node| cluster.start(node));
            let value = format!("{node}-{nth}-{}", cluster.trace.now());
            let op = Op::Put {
                key: format!("peace{node}"),
                value,
                lease: 0,
            };
            let timeout = Duration::from_secs(3);
            let outcome = send_request(
                cluster,
                recording,
                "recovery",
                node,
                Request::one(op),
                timeout,
            )
            .await;
            if matches!(outcome, Outcome::Completed(_)) {
                break;
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
}

async fn converged(cluster: &Cluster, watchers: &Watchers) {
    loop {
        let revisions: Vec<i64> = cluster
            .processes()
            .iter()
            .map(|(_, p)| p.handle.revision().get())
            .collect();
        let newest = revisions.iter().copied().max().unwrap_or(0);
        let is_whole = revisions.len() == cluster.nodes().len();
        if is_whole
            && revisions.iter().all(|revision| *revision == newest)
            && watchers.reached(cluster) >= newest
        {
            return;
        }
        sleep(Duration::from_millis(20)).await;
    }
}

//! Checks after all failures are repaired: every member serves again, all have the same data, and
//! the voters are stable. Then come failures that a healthy cluster must tolerate.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::checker::history::{Op, Outcome, Request};
use crate::clients::{Watchers, ask};
use crate::cluster::Cluster;
use crate::invariants::{self, Invariants};
use crate::recording::Recording;
use crate::rng::Rng;
use crate::trace::{trace, violation};

/// Time without requests at the end. It is longer than the TTL of any lease that a client has left
/// behind.
const QUIET: Duration = Duration::from_secs(12);

/// Time limit after the last fault until every member answers again.
pub(crate) const RECOVERY: Duration = Duration::from_secs(15);

/// Checks a cluster whose failures have just been repaired.
pub(crate) async fn look(
    seed: u64,
    cluster: &Cluster,
    recording: &Recording,
    watchers: &Watchers,
    invariants: &Invariants,
) {
    trace!(cluster.trace, "all failures are repaired");
    if timeout(RECOVERY, all_serve(cluster, recording))
        .await
        .is_err()
    {
        violation!(
            cluster.trace,
            "liveness",
            "not every member serves {RECOVERY:?} after the last fault"
        );
        return;
    }
    if timeout(RECOVERY, converged(cluster, watchers))
        .await
        .is_err()
    {
        let revisions: Vec<_> = cluster
            .processes()
            .iter()
            .map(|(place, p)| (*place, p.handle.revision()))
            .collect();
        violation!(
            cluster.trace,
            "liveness",
            "members or watchers stay behind: {revisions:?}, {}",
            watchers.reached(cluster)
        );
        return;
    }
    invariants::stable_voters::look(cluster).await;
    if Rng::for_part(seed, "peace").once_in(4) {
        invariants::healthy_majority::look(seed, cluster, recording).await;
    } else {
        invariants::stable_leader::look(seed, cluster, recording).await;
        invariants::closed_port::look(seed, cluster, recording).await;
    }
    sleep(QUIET).await;
    let last = Request::one(Op::List(String::new()));
    ask(
        cluster,
        recording,
        "recovery",
        cluster.places()[0],
        last,
        Duration::from_secs(3),
    )
    .await;
    if timeout(RECOVERY, converged(cluster, watchers))
        .await
        .is_err()
    {
        violation!(
            cluster.trace,
            "liveness",
            "watchers do not receive the end of leases"
        );
    }
    invariants::stable_voters::look(cluster).await;
    invariants::at_the_end(cluster, invariants).await;
}

/// Starts all stopped members, and waits until each has accepted a write.
pub(crate) async fn all_serve(cluster: &Cluster, recording: &Recording) {
    for place in cluster.places() {
        let mut nth = 0;
        loop {
            nth += 1;
            // This also restarts members that were still stopping when the failures ended.
            cluster
                .places()
                .into_iter()
                .for_each(|place| cluster.start(place));
            let value = format!("{place}-{nth}-{}", cluster.trace.now());
            let op = Op::Put {
                key: format!("peace{place}"),
                value,
                lease: 0,
            };
            let patience = Duration::from_secs(3);
            let outcome = ask(
                cluster,
                recording,
                "recovery",
                place,
                Request::one(op),
                patience,
            )
            .await;
            if matches!(outcome, Outcome::Answered(_)) {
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
        let is_whole = revisions.len() == cluster.places().len();
        if is_whole
            && revisions.iter().all(|revision| *revision == newest)
            && watchers.reached(cluster) >= newest
        {
            return;
        }
        sleep(Duration::from_millis(20)).await;
    }
}

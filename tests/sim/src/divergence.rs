//! The end of some runs: the data of one member change behind its back. It must stop, the others
//! must go on, and the alarm must end when the member has joined again without its data.
//!
//! The member serves wrong data until the next comparison, so no history is recorded.

use std::time::Duration;

use model::AlarmKind;
use testkit::Rng;
use testkit::divergence::Divergence;
use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;
use crate::invariants::no_false_alarm::differences;
use crate::invariants::stable_voters;
use crate::network::NodeIndex;
use crate::recording::Recording;
use crate::recovery::all_serve;
use crate::trace::{trace, violation};

/// Percentage of the runs with several voters in which a member diverges.
const PERCENT: u64 = 25;

/// Time limit for the detection and the recovery.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Time between two checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Makes a member diverge in a part of the runs, and checks the consequences.
pub(crate) async fn check(seed: u64, cluster: &Cluster) {
    let mut rng = Rng::for_part(seed, "divergence");
    if cluster.voters().len() < 3 || !rng.percent(PERCENT) {
        return;
    }
    cluster.network.forget_observers();
    let victim = rng.pick(&cluster.nodes());
    let divergence = rng.pick(&[Divergence::Revision(1 << 40), Divergence::ExtraKey]);
    let leads = rng.once_in(2);
    let steps = async {
        detect(cluster, victim, divergence, leads).await;
        replace(cluster, victim).await;
    };
    if timeout(TIMEOUT, steps).await.is_err() {
        violation!(
            cluster.trace,
            "divergence",
            "{divergence:?} of {victim} is not found and healed within {TIMEOUT:?}"
        );
    }
}

async fn detect(cluster: &Cluster, victim: NodeIndex, divergence: Divergence, leads: bool) {
    let process = cluster.process(victim).expect("all members run");
    let id = process.handle.header().member_id;
    cluster.stop(victim);
    process.died().await;
    cluster.diverge(victim, divergence);
    cluster.start(victim);
    if leads {
        for (_, process) in cluster.processes() {
            // Only the leader accepts, and the victim may stop first.
            let transfer = async move { process.handle.cluster().move_leader(id).await };
            process.incarnation.spawn(transfer);
        }
    }
    until(|| cluster.is_down(victim) && !differences(cluster).is_empty()).await;
    trace!(cluster.trace, "{victim} is restarted on its diverged data");
    cluster.start(victim);
    until(|| cluster.is_down(victim)).await;
    for alarm in differences(cluster) {
        if (alarm.kind, alarm.member) != (AlarmKind::Diverged, id) {
            violation!(cluster.trace, "false alarm", "{alarm}");
        }
    }
}

async fn replace(cluster: &Cluster, victim: NodeIndex) {
    cluster.lose_disks(victim);
    for node in cluster.nodes() {
        cluster.list(victim, node);
    }
    all_serve(cluster, &Recording::default()).await;
    until(|| differences(cluster).is_empty()).await;
    stable_voters::check(cluster).await;
}

async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        sleep(POLL_INTERVAL).await;
    }
}

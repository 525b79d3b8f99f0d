//! Tests disaster recovery in the final phase of some runs.
//!
//! The majority is lost, or at least the operator believes so. To recover, either one member
//! continues alone or every member starts from a backup. In other runs nothing is lost, but the
//! operator makes a mistake.
//!
//! The new cluster's history differs from what the clients recorded, so we give that cluster its
//! own watches and invariants. We also compare its data with the old cluster's: every key must
//! still exist, and fencing tokens must keep increasing. REST clients hold on to their locks
//! throughout.

mod claimants;
mod mistakes;
mod recovery_mistakes;
mod rollbacks;

use std::time::Duration;

use model::{Identity, KeyValue, RangeRequest};
use testkit::Rng;
use tokio::time::{Instant, sleep, timeout};

use self::claimants::Claimants;
use self::mistakes::Mistake;
use self::recovery_mistakes::RecoveryMistake;
use self::rollbacks::Rollback;
use crate::cluster::{Cluster, ExitCause};
use crate::convert::prefixed;
use crate::invariants::Invariants;
use crate::invariants::fencing_tokens::Tokens;
use crate::invariants::stable_voters;
use crate::network::NodeIndex;
use crate::recording::Recording;
use crate::recovery::all_serve;
use crate::trace::{trace, violation};

/// The percentage of multi-member runs that end in a disaster.
const PERCENT: u64 = 40;

/// The time limit for the whole recovery.
const TIMEOUT: Duration = Duration::from_secs(150);

const RETRY_BACKOFF: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disaster {
    /// A majority of the members lose their disks. The survivor with the longest log continues
    /// alone, and all the others join it.
    LostMajority,
    /// One member continues alone even though the majority is only paused. The operator may go on
    /// to confirm the recovery.
    FalseAlarm,
    /// Every disk is lost, but there's a backup.
    Restoration,
    /// Most or all of the disks are rolled back to a snapshot.
    VolumeRollback(Rollback),
    /// The operator makes a mistake during a recovery.
    RecoveryMistake(RecoveryMistake),
    /// The operator makes a mistake on a minority of the members in a healthy cluster.
    Mistake(Mistake),
}

/// The disasters that a run picks from. Remove a line to disable that disaster.
const DISASTERS: &[Disaster] = &[
    Disaster::LostMajority,
    Disaster::FalseAlarm,
    Disaster::Restoration,
    Disaster::VolumeRollback(Rollback::SlowClock),
    Disaster::VolumeRollback(Rollback::SlowClockAndLateVoter),
    Disaster::VolumeRollback(Rollback::CutOffVoter),
    Disaster::RecoveryMistake(RecoveryMistake::FlagOnAll),
    Disaster::RecoveryMistake(RecoveryMistake::FlagBesideSuccessor),
    Disaster::RecoveryMistake(RecoveryMistake::TwoSuccessors),
    Disaster::RecoveryMistake(RecoveryMistake::FlagOnStaleMember),
    Disaster::RecoveryMistake(RecoveryMistake::OtherBump),
    Disaster::RecoveryMistake(RecoveryMistake::RestoreTwice),
    Disaster::RecoveryMistake(RecoveryMistake::RestoreWithoutList),
    Disaster::RecoveryMistake(RecoveryMistake::UnlistedSpare),
    Disaster::Mistake(Mistake::Restore),
    Disaster::Mistake(Mistake::Recovery),
    Disaster::Mistake(Mistake::Drill),
    Disaster::Mistake(Mistake::Rollback),
];

/// Injects a disaster into some runs and checks that the cluster recovers.
pub(crate) async fn check(seed: u64, cluster: &Cluster) {
    let mut rng = Rng::for_part(seed, "disaster");
    cluster.network.forget_observers();
    // The operator stops the read replicas before starting a recovery.
    for replica in cluster.replicas() {
        cluster.retire(replica);
    }
    if cluster.nodes().len() < 3 || !rng.percent(PERCENT) {
        return;
    }
    let disaster = rng.pick(DISASTERS);
    trace!(cluster.trace, "disaster: {disaster:?}");
    // Fencing tokens only keep increasing across multiple recoveries if the clocks agree.
    for node in cluster.nodes() {
        cluster.configure(node, |setup| setup.late = 0);
    }
    let recover = async {
        let mut tokens = Tokens::default();
        let node = rng.pick(&cluster.nodes());
        tokens.take(cluster, node).await;
        let mut claimants = Claimants::claim(seed, cluster).await;
        if let Disaster::VolumeRollback(rollback) = disaster {
            rollbacks::strike(rollback, &mut rng, cluster, &mut claimants).await;
        }
        claimants.take_new_token().await;
        // Every member needs the claims, since any of them may become the source of a backup.
        all_serve(cluster, &Recording::default()).await;
        let before = written(cluster).await;
        let struck = Instant::now();
        let survive = async {
            let watch = strike(disaster, seed, &mut rng, cluster, &mut tokens).await;
            all_serve(cluster, &Recording::default()).await;
            if disaster == Disaster::Restoration {
                claimants.outwait(struck).await;
            }
            watch
        };
        let _watch = tokio::select! {
            biased;
            watch = survive => watch,
            () = claimants.persist() => None,
        };
        claimants.take_new_token().await;
        let after = written(cluster).await;
        if before != after {
            violation!(
                cluster.trace,
                "disaster",
                "{disaster:?} makes {after:?} of {before:?}"
            );
        }
        tokens.take(cluster, node).await;
        stable_voters::check(cluster).await;
    };
    let limit = match disaster {
        // The outages in this kind of disaster need extra time.
        Disaster::Mistake(_) => 3 * TIMEOUT,
        Disaster::LostMajority
        | Disaster::FalseAlarm
        | Disaster::Restoration
        | Disaster::VolumeRollback(_)
        | Disaster::RecoveryMistake(_) => TIMEOUT,
    };
    if timeout(limit, recover).await.is_err() {
        violation!(
            cluster.trace,
            "liveness",
            "the cluster has not recovered from {disaster:?} after {limit:?}"
        );
    }
    cluster.network.forget_observers();
}

/// Brings about the disaster. Returns the invariants to check until the end of the run, if any.
async fn strike(
    disaster: Disaster,
    seed: u64,
    rng: &mut Rng,
    cluster: &Cluster,
    tokens: &mut Tokens,
) -> Option<Invariants> {
    match disaster {
        Disaster::LostMajority => return Some(lose_majority(rng, cluster).await),
        Disaster::Restoration => return Some(restore(rng, cluster)),
        // A rollback needs the claimants, so it has already happened.
        Disaster::VolumeRollback(_) => {}
        Disaster::RecoveryMistake(mistake) => {
            recovery_mistakes::make(mistake, rng, cluster, tokens).await;
        }
        Disaster::Mistake(mistake) => mistakes::make(mistake, seed, rng, cluster).await,
        Disaster::FalseAlarm => go_on_beside(rng, cluster, tokens).await,
    }
    None
}

/// Returns the keys that the clients wrote, as seen by the first member that's able to read them.
async fn written(cluster: &Cluster) -> Vec<KeyValue> {
    loop {
        for node in cluster.nodes() {
            let all = RangeRequest::new(prefixed("k"));
            let request = cluster.send_request(node, TIMEOUT, |handle| async move {
                handle.range(&Identity::cluster(), all).await
            });
            if let Ok(response) = request.await {
                return response.kvs;
            }
        }
        sleep(RETRY_BACKOFF).await;
    }
}

fn kill_all(cluster: &Cluster) {
    cluster
        .nodes()
        .into_iter()
        .for_each(|node| cluster.kill(node, ExitCause::Killed));
}

async fn lose_majority(rng: &mut Rng, cluster: &Cluster) -> Invariants {
    kill_all(cluster);
    let mut nodes = cluster.nodes();
    rng.shuffle(&mut nodes);
    nodes.sort_by_key(|node| {
        cluster
            .disk(*node)
            .and_then(|disk| disk.written())
            .and_then(|log| log.last())
    });
    let survivor = nodes.pop().expect("several members");
    // The members that lose their disks make up at least a majority of the cluster.
    let lost = (nodes.len().div_ceil(2) + 1).max(rng.index(nodes.len() + 1));
    nodes[..lost]
        .iter()
        .for_each(|node| cluster.lose_disks(*node));
    cluster.go_on_alone(survivor);
    // A member without data only contacts the members in its configuration. If the survivor was
    // added later, the operator has to list it there first, as described in
    // `docs/operations/recovery.md`.
    nodes.iter().for_each(|node| cluster.list(*node, survivor));
    let watch = Invariants::watch(cluster);
    cluster.start(survivor);
    // Some of the other members may still have their old data, in which case they won't join a
    // successor until it has been confirmed.
    confirm(cluster, survivor).await;
    watch
}

fn restore(rng: &mut Rng, cluster: &Cluster) -> Invariants {
    kill_all(cluster);
    let nodes = cluster.nodes();
    let backup = cluster.backup(rng.pick(&nodes));
    for node in &nodes {
        cluster.restore(*node, &backup, &nodes, None);
    }
    Invariants::watch(cluster)
}

/// Makes one member continue alone while the others are paused. Once they resume, they must yield
/// if the operator confirmed the recovery. Otherwise, the lone member must yield.
async fn go_on_beside(rng: &mut Rng, cluster: &Cluster, tokens: &mut Tokens) {
    let alone = rng.pick(&cluster.nodes());
    let others: Vec<NodeIndex> = cluster
        .nodes()
        .into_iter()
        .filter(|node| *node != alone)
        .collect();
    cluster.kill(alone, ExitCause::Killed);
    others.iter().for_each(|node| cluster.pause(*node, TIMEOUT));
    cluster.go_on_alone(alone);
    cluster.start(alone);
    while cluster
        .process(alone)
        .is_none_or(|process| process.handle.status().leader.is_none())
    {
        sleep(RETRY_BACKOFF).await;
    }
    tokens.take(cluster, alone).await;
    let highest = cluster
        .process(alone)
        .map(|process| process.handle.revision());
    let (winner, losers) = if rng.once_in(2) {
        confirm(cluster, alone).await;
        (alone, others)
    } else {
        (others[0], vec![alone])
    };
    sleep(Duration::from_millis(rng.between(0, 3000))).await;
    cluster.resume();
    while !losers.iter().all(|node| cluster.is_down(*node)) {
        sleep(RETRY_BACKOFF).await;
    }
    // The real binary restarts a member after it yields. That's when the winner learns the loser's
    // revision.
    losers.iter().for_each(|node| cluster.start(*node));
    while cluster
        .process(winner)
        .map(|process| process.handle.revision())
        < highest
    {
        sleep(RETRY_BACKOFF).await;
    }
    // The losers' later writes are lost. Each loser logs this, and the operator then deletes its
    // data.
    for node in losers {
        cluster.kill(node, ExitCause::Killed);
        cluster.lose_disks(node);
        cluster.list(node, winner);
    }
}

/// Confirms a recovery, like `quorate confirm-recovery`.
async fn confirm(cluster: &Cluster, node: NodeIndex) {
    trace!(cluster.trace, "the recovery of {node} is confirmed");
    loop {
        let request = cluster.send_request(node, TIMEOUT, |handle| async move {
            let former = handle.cluster().recovery()?.unwrap_or_default().cluster;
            handle
                .cluster()
                .confirm_recovery(cluster.tenants.root(), former)
                .await
        });
        if matches!(request.await, Ok(true)) {
            return;
        }
        sleep(RETRY_BACKOFF).await;
    }
}

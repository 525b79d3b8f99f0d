//! Rolls members' disks back after they've issued fencing tokens, together with a second fault.

use std::time::Duration;

use testkit::Rng;
use tokio::time::{sleep, timeout};

use super::claimants::Claimants;
use super::{TIMEOUT, kill_all, written};
use crate::cluster::{Cluster, ExitCause};
use crate::network::NodeIndex;
use crate::recording::Recording;
use crate::recovery::all_serve;
use crate::trace::violation;

/// How long the late voter stays down.
const ABSENCE: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rollback {
    /// Every disk is rolled back, and one member's clock is an hour slow.
    SlowClock,
    /// Every disk is rolled back. One voter's clock is far behind, and another voter starts late.
    SlowClockAndLateVoter,
    /// One voter keeps running, but is paused while the others are snapshotted and rolled back.
    CutOffVoter,
}

/// Issues tokens that the rollback loses, and checks that the next token is higher.
pub(super) async fn strike(
    rollback: Rollback,
    rng: &mut Rng,
    cluster: &Cluster,
    claimants: &mut Claimants,
) {
    let before = written(cluster).await;
    let mut voters: Vec<NodeIndex> = cluster.voters().into_keys().collect();
    rng.shuffle(&mut voters);
    let can_spare_one =
        voters.len() >= 3 && voters.iter().all(|node| cluster.nodes().contains(node));
    if rollback == Rollback::CutOffVoter && can_spare_one {
        cut_off(voters[0], rng, cluster, claimants).await;
    } else {
        // Each member saves a copy of its disks when it starts.
        kill_all(cluster);
        all_serve(cluster, &Recording::default()).await;
        claimants.take_new_token().await;
        kill_all(cluster);
        let nodes = cluster.nodes();
        nodes.iter().for_each(|node| cluster.roll_disks_back(*node));
        if rollback == Rollback::SlowClockAndLateVoter && can_spare_one {
            start_one_late(&voters, cluster, claimants).await;
        } else if can_spare_one {
            cluster.configure(voters[0], |setup| setup.late = 3_600_000);
        }
    }
    all_serve(cluster, &Recording::default()).await;
    let after = written(cluster).await;
    if before != after {
        violation!(
            cluster.trace,
            "disaster",
            "{rollback:?} makes {after:?} of {before:?}"
        );
    }
}

async fn start_one_late(voters: &[NodeIndex], cluster: &Cluster, claimants: &mut Claimants) {
    cluster.configure(voters[0], |setup| setup.late = 365 * 24 * 3_600_000);
    let early = cluster
        .nodes()
        .into_iter()
        .filter(|node| *node != voters[1]);
    early.for_each(|node| cluster.start(node));
    // With three voters, no claim should succeed yet. If one does, its token gets checked.
    let _ = timeout(ABSENCE, claimants.take_new_token()).await;
}

async fn cut_off(paused: NodeIndex, rng: &mut Rng, cluster: &Cluster, claimants: &mut Claimants) {
    claimants.take_new_token_through(paused).await;
    cluster.pause(paused, TIMEOUT);
    let mut others = cluster.nodes();
    others.retain(|node| *node != paused);
    let kill = || {
        others
            .iter()
            .for_each(|node| cluster.kill(*node, ExitCause::Killed))
    };
    let start = || others.iter().for_each(|node| cluster.start(*node));

    // A paused member would otherwise read about the lost history when it resumes.
    for node in &others {
        cluster
            .network
            .set(*node, paused, |link| link.is_cut = true);
    }
    // The snapshots must be newer than the paused member's log, or it would notice the loss.
    claimants.take_new_token_through(others[0]).await;
    sleep(Duration::from_secs(2)).await;
    kill();
    start();
    claimants.take_new_token_through(others[0]).await;
    kill();
    others
        .iter()
        .for_each(|node| cluster.roll_disks_back(*node));
    start();
    sleep(Duration::from_millis(rng.between(0, 3000))).await;
    cluster.network.heal();
    cluster.resume();
    let via = if rng.once_in(2) { paused } else { others[0] };
    claimants.take_new_token_through(via).await;
}

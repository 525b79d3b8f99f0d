//! A disconnected member does not depose the leader, neither after its return nor with messages
//! that arrive before. Term and leader stay the same, and the other members accept writes all the
//! time, although one of their disks stalls now and then.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::checker::history::{Op, Outcome, Request};
use crate::clients::ask;
use crate::cluster::Cluster;
use crate::disk::{HEALTHY, Pace};
use crate::network::Place;
use crate::recording::Recording;
use crate::rng::Rng;
use crate::trace::{trace, violation};

/// Time for which the member is disconnected: longer than twenty elections.
const APART: Duration = Duration::from_secs(12);

/// Time after the return in which the member could depose the leader.
const TOGETHER: Duration = Duration::from_secs(3);

/// Duration of a disk stall. Meanwhile the member answers no heartbeats, and the leader must
/// tolerate that for an election timeout. The stall is long enough for a follower to start an
/// election if its leader becomes silent after a third of it.
const STALL: Duration = Duration::from_millis(850);

/// Timeout of a write. It is longer than a disk stall.
const PATIENCE: Duration = Duration::from_secs(2);

/// Disconnects a follower in one or both directions, and checks the invariant.
pub(crate) async fn look(seed: u64, cluster: &Cluster, recording: &Recording) {
    let mut rng = Rng::for_part(seed, "apart");
    let before = leader(cluster);
    // A transfer that the nemesis has requested may be about to end.
    sleep(Duration::from_millis(200)).await;
    let Some((leader, term)) = leader(cluster).filter(|now| Some(*now) == before) else {
        return;
    };
    let followers: Vec<Place> = cluster
        .places()
        .into_iter()
        .filter(|place| *place != leader)
        .collect();
    if followers.len() < 2 {
        return;
    }
    let apart = rng.pick(&followers);
    let (inward, outward) = rng.pick(&[(true, true), (true, false), (false, true)]);
    // If the member is disconnected from the leader only, it could persuade the others to elect a
    // new one. If it is disconnected from all, it cannot ask anybody before its return.
    let others = if rng.once_in(2) {
        vec![leader]
    } else {
        cluster.places()
    };
    trace!(
        cluster.trace,
        "{apart} is disconnected from {others:?}, inward {inward}, outward {outward}"
    );
    for other in others.into_iter().filter(|other| *other != apart) {
        cluster
            .network
            .set(other, apart, |link| link.is_cut = inward);
        cluster
            .network
            .set(apart, other, |link| link.is_cut = outward);
    }
    let needed: Vec<Place> = cluster
        .places()
        .into_iter()
        .filter(|place| *place != apart)
        .collect();
    let end = Instant::now() + APART;
    let mut nth = 0;
    while Instant::now() < end {
        nth += 1;
        let op = Op::Put {
            key: "apart".to_owned(),
            value: format!("apart-{nth}"),
            lease: 0,
        };
        let write = ask(
            cluster,
            recording,
            "apart",
            leader,
            Request::one(op),
            PATIENCE,
        );
        let stalled = rng.once_in(4).then(|| rng.pick(&needed));
        let (outcome, ()) = tokio::join!(write, stall(cluster, stalled));
        if !matches!(outcome, Outcome::Answered(_)) {
            violation!(
                cluster.trace,
                "stable leader",
                "a write fails while {apart} is disconnected"
            );
        }
        sleep(Duration::from_millis(400)).await;
    }
    cluster.network.heal();
    sleep(TOGETHER).await;
    for (place, process) in cluster.processes() {
        let status = process.handle.status();
        let now = status.leader.and_then(|id| cluster.place_of(id));
        if status.term.get() != term || now != Some(leader) {
            let now_term = status.term.get();
            let back = apart;
            violation!(
                cluster.trace,
                "stable leader",
                "{leader} led term {term} before {back} returned; {place} reports {now:?} in {now_term}"
            );
        }
    }
}

/// Stalls a disk for a moment.
async fn stall(cluster: &Cluster, place: Option<Place>) {
    if let Some((place, disk)) = place.and_then(|place| Some((place, cluster.disk(place)?))) {
        trace!(cluster.trace, "the disk of {place} stalls for {STALL:?}");
        disk.set_pace(Pace::Frozen);
        sleep(STALL).await;
        disk.set_pace(HEALTHY);
    }
}

/// Returns the leader and the term if all members report the same.
pub(super) fn leader(cluster: &Cluster) -> Option<(Place, u64)> {
    let statuses: Vec<_> = cluster
        .processes()
        .iter()
        .map(|(_, process)| process.handle.status())
        .collect();
    let first = statuses.first()?;
    let is_same = statuses
        .iter()
        .all(|status| (status.leader, status.term) == (first.leader, first.term));
    let place = cluster.place_of(first.leader?)?;
    is_same.then_some((place, first.term.get()))
}

//! Tests adding, promoting, and removing members, as well as members that lose their log.

use std::time::Duration;

use model::ClusterVersion;
use tokio::time::{Instant, sleep, timeout};

use super::cluster::{Cluster, id, in_virtual_time, learner, until, url};
use super::soon;
use crate::{Error, MemberChange, MembersError};

/// A follower restarts with an empty disk while the leader still holds acknowledgments from its old
/// log. The follower must report the loss and stop.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_stops_after_losing_acknowledged_entries() {
    let mut cluster = Cluster::stable(&[1, 2, 3]).await;
    let leader = cluster.leader().await;
    let member = cluster.follower().await;
    cluster.at(leader).put("k", "v").await;
    cluster.caught_up(member, leader).await;
    cluster.stop(member).await;
    cluster.disks.remove(&member);
    // Arrange for a new entry to reach the member before any heartbeat does.
    cluster.at(leader).put("k", "while it is down").await;
    cluster
        .wires
        .delay_calls(&url(member), Duration::from_secs(1));
    cluster.start(member).await;
    let faults = cluster.at(member).faults.clone();
    until(|| matches!(faults.lock()[..], [Error::LostLog(_)])).await;
    cluster.stop(member).await;
    cluster.at(leader).put("k", "w").await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retried_removal_is_not_acknowledged_before_commit() {
    let cluster = Cluster::stable(&[1, 2, 3]).await;
    let leader = cluster.leader().await;
    // We use a learner because removing one is always allowed.
    cluster
        .change_members(leader, MemberChange::Add(learner(4)))
        .await;
    [1, 2, 3]
        .iter()
        .filter(|member| **member != leader)
        .for_each(|member| cluster.wires.cut(&url(*member)));
    let remove = || {
        let deadline = Instant::now() + Duration::from_millis(300);
        cluster
            .at(leader)
            .handle
            .change_members(MemberChange::Remove(id(4)), deadline)
    };
    assert_eq!(remove().await, Err(MembersError::Unknown));
    // The leader will have stepped down if it has been partitioned for long enough.
    let again = remove().await;
    assert!(
        matches!(again, Err(MembersError::Unknown | MembersError::NoLeader)),
        "{again:?}"
    );
    [1, 2, 3]
        .iter()
        .for_each(|member| cluster.wires.heal(&url(*member)));
    let again = cluster
        .at(leader)
        .handle
        .change_members(MemberChange::Remove(id(4)), soon())
        .await;
    assert_eq!(again, Err(MembersError::NotFound));
    cluster.shutdown().await;
}

/// A learner has to discover its removal on its own, because it gets no more messages once it's
/// removed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_learner_detects_its_removal() {
    let mut cluster = Cluster::stable(&[1]).await;
    cluster
        .change_members(1, MemberChange::Add(learner(2)))
        .await;
    cluster.start(2).await;
    cluster.caught_up(2, 1).await;
    cluster.change_members(1, MemberChange::Remove(id(2))).await;
    let faults = cluster.at(2).faults.clone();
    until(|| matches!(faults.lock()[..], [Error::Removed])).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_adds_learner_promotes_it_and_removes_member() {
    let mut cluster = Cluster::stable(&[1, 2, 3]).await;
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    for n in 0..50 {
        cluster.at(leader).put(&format!("k{n}"), "v").await;
    }
    // Go through a follower, which forwards the change to the leader.
    let members = cluster
        .change_members(follower, MemberChange::Add(learner(4)))
        .await;
    assert_eq!(members.len(), 4);
    let rejected = cluster
        .at(follower)
        .handle
        .change_members(MemberChange::Promote(id(4)), soon())
        .await;
    assert_eq!(
        rejected,
        Err(MembersError::LearnerNotReady),
        "it has not even started"
    );

    cluster.start(4).await;
    cluster.caught_up(4, leader).await;
    let describe = MemberChange::Describe {
        id: id(4),
        name: "n4".to_owned(),
        client_urls: vec!["http://c4".to_owned()],
        max_cluster_version: ClusterVersion::NEWEST,
    };
    cluster.change_members(4, describe).await;
    cluster
        .change_members(4, MemberChange::Promote(id(4)))
        .await;
    let promotions = [1, 2, 3].map(|member| cluster.at(member).handle.measured().promotions);
    assert_eq!(promotions.iter().sum::<u64>(), 1, "the leader counts it");
    let removed = cluster.follower().await;
    let members = cluster
        .change_members(leader, MemberChange::Remove(id(removed)))
        .await;
    assert!(
        members
            .iter()
            .all(|member| member.id != id(removed) && !member.is_learner())
    );
    let described = &members
        .iter()
        .find(|member| member.id == id(4))
        .unwrap()
        .info;
    assert_eq!(described.client_urls, ["http://c4"]);
    assert_eq!(described.max_cluster_version, ClusterVersion::NEWEST);

    let notified = async {
        while cluster.at(removed).faults.lock().is_empty() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(20), notified).await.unwrap();
    assert!(matches!(
        cluster.at(removed).faults.lock()[0],
        Error::Removed
    ));
    cluster.stop(removed).await;
    cluster.at(4).put("k", "after").await;

    // The removed member no longer receives any messages, so it has to find out by asking.
    cluster.start(removed).await;
    let notified = async {
        while cluster.at(removed).faults.lock().is_empty() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(20), notified).await.unwrap();
    assert!(matches!(
        cluster.at(removed).faults.lock()[0],
        Error::Removed
    ));
    cluster.shutdown().await;
}

/// Until a removed member stops, its clients get no responses.
#[tokio::test(start_paused = true)]
async fn removed_follower_or_leader_stops_immediately() {
    for is_leader in [false, true] {
        in_virtual_time(async |execution| {
            let cluster = Cluster::run_by(execution, &[1, 2, 3], 100).await;
            let leader = cluster.leader().await;
            let follower = cluster.follower().await;
            let removed = if is_leader { leader } else { follower };
            cluster
                .change_members(leader, MemberChange::Remove(id(removed)))
                .await;
            sleep(Duration::from_millis(50)).await;
            let faults = cluster.at(removed).faults.clone();
            assert!(matches!(faults.lock()[..], [Error::Removed]));
            cluster.shutdown().await;
        })
        .await;
    }
}

/// The stopped member answered a heartbeat only moments ago, so it still looks healthy.
#[tokio::test(start_paused = true)]
async fn removal_right_after_another_member_stops_keeps_quorum() {
    in_virtual_time(async |execution| {
        let mut cluster = Cluster::with_default_timing(execution, &[1, 2, 3]).await;
        let leader = cluster.leader().await;
        let stopped = cluster.follower().await;
        let running = 6 - leader - stopped;
        until(|| cluster.at(leader).handle.responding().len() == 3).await;
        cluster.stop(stopped).await;

        let handle = &cluster.at(leader).handle;
        let remove = |member| handle.change_members(MemberChange::Remove(id(member)), soon());
        assert_eq!(remove(running).await, Err(MembersError::Unhealthy));
        assert_eq!(remove(stopped).await.unwrap().len(), 2);
        cluster.at(running).put("k", "v").await;
        cluster.shutdown().await;
    })
    .await;
}

/// A leader checks for its own removal whenever it briefly loses its quorum.
#[tokio::test(start_paused = true)]
async fn leader_stops_checking_for_removal_after_one_round() {
    in_virtual_time(async |execution| {
        let cluster = Cluster::with_default_timing(execution, &[1, 2, 3]).await;
        let leader = cluster.leader().await;
        // Without a delay, an endless loop would never let virtual time advance.
        cluster
            .wires
            .delay_calls(&url(leader), Duration::from_millis(10));
        let before = cluster.wires.probes();
        cluster.at(leader).handle.removal_notice.notify_one();
        sleep(Duration::from_secs(2)).await;
        assert_eq!(cluster.wires.probes() - before, 2, "one for each peer");
        cluster.shutdown().await;
    })
    .await;
}

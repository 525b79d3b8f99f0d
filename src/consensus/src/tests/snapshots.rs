//! Tests sending snapshots to lagging members and retaining the log for them.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::cluster::{Cluster, in_virtual_time, until, url};
use super::soon;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: writes more entries than the log keeps"]
async fn lagging_follower_repeatedly_catches_up_from_snapshot() {
    let mut cluster = Cluster::with_snapshots_every(&[1, 2, 3], 100).await;
    for round in 0..2 {
        let leader = cluster.leader().await;
        let behind = cluster.follower().await;
        cluster.stop(behind).await;
        cluster.write_more_than_logs_keep(leader, round).await;
        cluster.start(behind).await;
        cluster.caught_up(behind, leader).await;
        assert_eq!(
            cluster.at(behind).reader.hash().unwrap(),
            cluster.at(leader).reader.hash().unwrap()
        );
        cluster.at(behind).put("k", "back").await;
        // The received snapshot should survive a restart.
        cluster.stop(behind).await;
        cluster.start(behind).await;
        cluster.at(behind).handle.read_index(soon()).await.unwrap();
        assert_eq!(cluster.at(behind).get("k").as_deref(), Some("back"));
    }
    cluster.shutdown().await;
}

/// No connection lasts long enough for the whole snapshot, so the transfer can only complete by
/// resuming.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_transfer_resumes_across_broken_connections() {
    let mut cluster = Cluster::with_snapshots_every(&[1, 2, 3], 100).await;
    let leader = cluster.leader().await;
    let behind = cluster.follower().await;
    cluster.stop(behind).await;
    for key in 0..10 {
        cluster
            .at(leader)
            .put(&format!("large{key}"), &"x".repeat(100_000))
            .await;
    }
    cluster.write_more_than_logs_keep(leader, 0).await;
    // Allow only the head and one chunk per connection.
    cluster.wires.break_snapshots_after(2);
    cluster.start(behind).await;
    cluster.caught_up(behind, leader).await;
    assert_eq!(
        cluster.at(behind).reader.hash().unwrap(),
        cluster.at(leader).reader.hash().unwrap()
    );
    cluster.shutdown().await;
}

/// The timeout for lack of progress must start when the connection breaks, no matter how long the
/// connection lasted.
#[tokio::test(start_paused = true)]
#[ignore = "slow: writes more entries than the log keeps"]
async fn snapshot_transfer_resumes_after_long_lived_connection_breaks() {
    in_virtual_time(async |execution| {
        let mut cluster = Cluster::run_by(execution, &[1, 2, 3], 100).await;
        let leader = cluster.leader().await;
        let behind = cluster.follower().await;
        cluster.stop(behind).await;
        for key in 0..10 {
            cluster
                .at(leader)
                .put(&format!("large{key}"), &"x".repeat(100_000))
                .await;
        }
        cluster.write_more_than_logs_keep(leader, 0).await;
        // The head and three chunks will take more than a minute.
        cluster
            .wires
            .slow_down(&url(behind), Duration::from_secs(20));
        cluster.wires.break_snapshots_after(4);
        cluster.start(behind).await;
        let target = cluster.at(leader).handle.status().applied;
        while cluster.at(behind).handle.status().applied < target {
            sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(cluster.wires.snapshots(), 1);
        cluster.shutdown().await;
    })
    .await;
}

/// The entries written during the transfer must come from the log, however many there are.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: writes more entries than the log keeps"]
async fn follower_catches_up_from_log_after_snapshot() {
    let mut cluster = Cluster::with_snapshots_every(&[1, 2, 3], 100).await;
    let leader = cluster.leader().await;
    let behind = cluster.follower().await;
    cluster.stop(behind).await;
    cluster.write_more_than_logs_keep(leader, 0).await;
    // Let only the head through, so the transfer starts but never finishes.
    cluster.wires.break_snapshots_after(1);
    cluster.start(behind).await;
    let begun = async {
        while cluster.wires.snapshots() == 0 {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(20), begun).await.unwrap();
    cluster.write_much(leader, 1).await;
    cluster.wires.break_snapshots_after(usize::MAX);
    cluster.caught_up(behind, leader).await;
    assert_eq!(cluster.wires.snapshots(), 1);
    // Purging has resumed, so falling behind again requires another snapshot.
    cluster.stop(behind).await;
    cluster.write_more_than_logs_keep(leader, 2).await;
    cluster.start(behind).await;
    cluster.caught_up(behind, leader).await;
    assert_eq!(cluster.wires.snapshots(), 2);
    cluster.shutdown().await;
}

/// A member that's down is offered a snapshot over and over, and those offers must not pin the log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: writes more entries than the log keeps"]
async fn absent_member_does_not_block_log_purge() {
    let mut cluster = Cluster::with_snapshots_every(&[1, 2, 3], 100).await;
    let leader = cluster.leader().await;
    let away = cluster.follower().await;
    cluster.stop(away).await;
    for round in 0..3 {
        cluster.write_more_than_logs_keep(leader, round).await;
    }
    cluster.shutdown().await;
}

/// A member that can't keep up with the write rate should get a snapshot instead of pinning the
/// log.
#[tokio::test(start_paused = true)]
#[ignore = "slow: writes more entries than the log keeps"]
async fn slow_member_does_not_block_log_purge() {
    in_virtual_time(async |execution| {
        let cluster = Cluster::run_by(execution, &[1, 2, 3], 100).await;
        let leader = cluster.leader().await;
        let slow = cluster.follower().await;
        cluster.wires.slow_down(&url(slow), Duration::from_secs(10));
        cluster.write_much(leader, 0).await;
        let behind = cluster.at(leader).handle.status().last;
        while cluster.purged(leader) < behind.get() {
            for n in 0..200 {
                cluster.at(leader).put("k", &n.to_string()).await;
            }
            sleep(Duration::from_secs(1)).await;
        }
        cluster.wires.slow_down(&url(slow), Duration::ZERO);
        cluster.caught_up(slow, leader).await;
        assert!(cluster.wires.snapshots() > 0);
        cluster.shutdown().await;
    })
    .await;
}

/// When the limit on bytes sets our goal, openraft purges only up to the previous flush. A member
/// that's between the two needs the log, because nothing will send it a snapshot.
#[tokio::test(start_paused = true)]
async fn member_that_lagged_at_two_flushes_catches_up_in_idle_cluster() {
    in_virtual_time(async |execution| {
        let mut cluster = Cluster::run_by(execution, &[1, 2, 3], 1_500).await;
        let (behind, leader) = (cluster.leader().await, cluster.follower().await);
        cluster.catch_up_bytes = 500;
        cluster.stop(leader).await;
        cluster.start(leader).await;
        cluster.caught_up(leader, behind).await;
        cluster.move_leader(behind, leader).await;
        cluster.write(leader, 0, 1_300).await;
        // The member is further behind at the second flush, so it counts as slow.
        for (round, missed) in [(1, 300), (2, 1_800)] {
            cluster.caught_up(behind, leader).await;
            cluster.stop(behind).await;
            sleep(Duration::from_secs(31)).await;
            cluster.write(leader, round, missed).await;
            sleep(Duration::from_secs(1)).await;
            cluster.start(behind).await;
        }
        cluster.caught_up(behind, leader).await;
        cluster.shutdown().await;
    })
    .await;
}

/// If the disk fills up while we're retaining the log for a peer, we need that space back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: writes more entries than the log keeps"]
async fn log_retained_for_peers_is_purged_when_disk_is_full() {
    let mut cluster = Cluster::with_snapshots_every(&[1, 2, 3], 100).await;
    let old = cluster.leader().await;
    let full = cluster.follower().await;
    cluster.stop(full).await;
    let storage = cluster.exchange_store(full);
    cluster.start(full).await;
    cluster.caught_up(full, old).await;
    cluster.move_leader(old, full).await;

    cluster.stop(old).await;
    cluster.write_more_than_logs_keep(full, 0).await;
    // The transfer starts but never finishes.
    cluster.wires.break_snapshots_after(1);
    cluster.start(old).await;
    until(|| cluster.wires.snapshots() > 0).await;
    cluster.write_much(full, 1).await;
    let kept = cluster.purged(full);
    storage.limit(0);
    let handle = cluster.at(full).handle.clone();
    while !handle.lacks_capacity() {
        cluster.at(full).put("k", "v").await;
    }
    until(|| cluster.purged(full) > kept).await;
    storage.limit(u64::MAX);
    cluster.wires.break_snapshots_after(usize::MAX);
    cluster.caught_up(old, full).await;
    drop(handle);
    cluster.shutdown().await;
}

/// Installing the leader's state doesn't require a flush, so a flush that's waiting for space must
/// not delay it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: writes more entries than the log keeps"]
async fn follower_installs_leader_snapshot_even_when_its_disk_is_full() {
    let mut cluster = Cluster::with_snapshots_every(&[1, 2, 3], 100).await;
    let leader = cluster.leader().await;
    let full = cluster.follower().await;
    cluster.stop(full).await;
    let storage = cluster.exchange_store(full);
    cluster.start(full).await;
    cluster.caught_up(full, leader).await;
    storage.limit(0);
    let handle = cluster.at(full).handle.clone();
    while !handle.lacks_capacity() {
        cluster.at(leader).put("k", "v").await;
    }
    cluster.wires.starve(&url(full));
    cluster.write_more_than_logs_keep(leader, 0).await;
    cluster.wires.feed(&url(full));
    cluster.caught_up(full, leader).await;
    drop(handle);
    cluster.shutdown().await;
}

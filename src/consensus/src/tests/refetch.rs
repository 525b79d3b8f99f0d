//! Tests members that lose their state in various ways, and then either fetch it from another
//! member or fail to start.

use std::sync::Arc;

use bytes::Bytes;
use state::{Fault, MemoryLocation, MemoryStorage, Storage};

use super::cluster::{Cluster, url};
use super::{Disks, put, soon};
use crate::{Error, ProposeError};

/// Returns a store that has our marker but no head.
fn corrupted() -> MemoryLocation {
    let storage = MemoryStorage::new();
    let mark = Bytes::from_static(b"quorate\x07");
    storage
        .ingest(&mut std::iter::once((Bytes::from_static(&[0]), Some(mark))))
        .unwrap();
    MemoryLocation::over(Arc::new(storage))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_or_corrupt_state_is_fetched_from_peer() {
    let mut cluster = Cluster::with_snapshots_every(&[1, 2, 3], 100).await;
    let leader = cluster.leader().await;
    cluster.write_more_than_logs_keep(leader, 0).await;
    for lost in [MemoryLocation::new(), corrupted()] {
        let member = cluster.follower().await;
        let leader = cluster.leader().await;
        cluster.caught_up(member, leader).await;
        let vote = cluster.at(member).handle.term();
        cluster.stop(member).await;
        cluster.disks.get_mut(&member).unwrap().location = lost;
        cluster.at(leader).put("while it is away", "1").await;
        cluster.start(member).await;
        cluster.caught_up(member, leader).await;
        assert!(
            cluster.at(member).handle.term() >= vote,
            "its votes are kept"
        );
        assert_eq!(
            cluster.at(member).reader.hash().unwrap(),
            cluster.at(leader).reader.hash().unwrap()
        );
        cluster.put_past_snapshots(member, "back").await;
        // The fetched state should survive a restart.
        cluster.stop(member).await;
        cluster.start(member).await;
        cluster.at(member).handle.read_index(soon()).await.unwrap();
        assert_eq!(cluster.at(member).get("k").as_deref(), Some("back"));
    }
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: writes more entries than the log keeps"]
async fn refetch_accepts_state_ahead_of_local_log() {
    let mut cluster = Cluster::with_snapshots_every(&[1, 2, 3], 100).await;
    let leader = cluster.leader().await;
    let member = cluster.follower().await;
    cluster.at(leader).put("k", "before").await;
    cluster.caught_up(member, leader).await;
    cluster.stop(member).await;
    // After this, the other members' logs start beyond the end of this member's log.
    cluster.write_more_than_logs_keep(leader, 0).await;
    cluster.disks.get_mut(&member).unwrap().location = corrupted();
    // Either of the other members may be asked for its state.
    cluster.caught_up(6 - leader - member, leader).await;
    cluster.start(member).await;
    assert!(
        cluster.at(member).reader.hash().unwrap() == cluster.at(leader).reader.hash().unwrap(),
        "at once"
    );
    cluster.put_past_snapshots(member, "after").await;
    cluster.stop(member).await;
    cluster.start(member).await;
    cluster.at(member).handle.read_index(soon()).await.unwrap();
    assert_eq!(cluster.at(member).get("k").as_deref(), Some("after"));
    cluster.shutdown().await;
}

impl Cluster {
    /// Sends a write to a member that may be about to receive the leader's snapshot. We retry
    /// because the snapshot could include this write.
    async fn put_past_snapshots(&self, member: u64, value: &str) {
        while let Err(error) = self
            .at(member)
            .handle
            .propose(put("k", value), soon())
            .await
        {
            assert_eq!(error, ProposeError::Overtaken);
        }
    }
}

/// A write that arrives inside a snapshot gets no reply. If we didn't return an error, the caller
/// would wait until its deadline.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_applied_via_snapshot_immediately_returns_unknown_outcome() {
    let cluster = Cluster::with_snapshots_every(&[1, 2, 3], 100).await;
    let leader = cluster.leader().await;
    let member = cluster.follower().await;
    cluster.at(member).put("k", "before").await;
    cluster.wires.starve(&url(member));
    let handle = cluster.at(member).handle.clone();
    // This deadline outlasts all of the writes below.
    let late = tokio::time::Instant::now() + std::time::Duration::from_secs(300);
    let overtaken = tokio::spawn(async move { handle.propose(put("k", "after"), late).await });
    let is_written = async {
        while cluster.at(leader).get("k").as_deref() != Some("after") {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout_at(soon(), is_written).await.unwrap();
    let log = cluster.disks[&leader].log();
    let first_segment = || {
        log.fs
            .list(&log.dir)
            .unwrap()
            .into_iter()
            .filter(|name| name.ends_with(".wal"))
            .min()
    };
    let segment = first_segment();
    for round in 0.. {
        cluster.write_more_than_logs_keep(leader, round).await;
        if first_segment() != segment {
            break;
        }
    }
    cluster.wires.feed(&url(member));
    assert_eq!(
        overtaken.await.unwrap().unwrap_err(),
        ProposeError::Overtaken
    );
    assert_eq!(cluster.at(member).get("k").as_deref(), Some("after"));
    cluster.shutdown().await;
}

#[tokio::test]
async fn corrupt_state_is_rebuilt_from_complete_log_without_peers() {
    let disks = Disks::new();
    let member = disks.start().await;
    member.put("k", "v").await;
    member.stop().await;
    let disks = Disks {
        location: corrupted(),
        ..disks
    };
    for _ in 0..2 {
        let member = disks.start().await;
        member.handle.read_index(soon()).await.unwrap();
        assert_eq!(member.get("k").as_deref(), Some("v"));
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: writes more entries than the log keeps"]
async fn error_from_failed_refetch_lists_peers_that_were_tried() {
    let mut cluster = Cluster::with_snapshots_every(&[1, 2, 3], 100).await;
    let leader = cluster.leader().await;
    cluster.write_more_than_logs_keep(leader, 0).await;
    let member = cluster.follower().await;
    cluster.caught_up(member, leader).await;
    cluster.stop(member).await;
    let kept = cluster.disks[&member].location.clone();
    cluster.wires.cut(&url(member));
    for (location, is_behind) in [(MemoryLocation::new(), true), (corrupted(), false)] {
        cluster.disks.get_mut(&member).unwrap().location = location;
        let Err(error) = cluster.try_start(member).await else {
            panic!("started without a state")
        };
        let message = error.to_string();
        let Error::StateNotFetched { lost, tried } = error else {
            panic!("{message}")
        };
        match *lost {
            Error::LogBehindState { applied: None, .. } => assert!(is_behind),
            Error::State(Fault::Corrupt(_)) => assert!(!is_behind),
            other => panic!("{other}"),
        }
        for other in [1, 2, 3].into_iter().filter(|other| *other != member) {
            assert!(tried.contains(&format!("member {other}: ")), "{tried}");
        }
    }
    // The failed attempts didn't write anything, so the member can still start from its own state.
    cluster.wires.heal(&url(member));
    cluster.disks.get_mut(&member).unwrap().location = kept;
    cluster.start(member).await;
    cluster.caught_up(member, leader).await;
    cluster.shutdown().await;
}

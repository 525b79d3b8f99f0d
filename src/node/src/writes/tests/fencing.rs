//! Tests the floor for fencing tokens on members whose clocks are wrong.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::revision_by_clock;
use futures::future::join_all;
use model::{Identity, Revision};
use recipes::lock::{Claim, ClaimOutcome, ClaimTarget, Enqueue, Suffix};
use recipes::session::Session;

use crate::ids::WallClock;
use crate::{Handle, PeerListen, testing};

const NOW_MS: u64 = 1_800_000_000_000;
const YEAR_MS: u64 = 365 * 86_400_000;

fn clock(time_ms: u64) -> WallClock {
    Arc::new(move || time_ms)
}

async fn acquire(handle: &Handle, prefix: &'static str) -> Revision {
    let claim = Claim {
        session: Session::New(handle.leases().new_lease(60).unwrap()),
        suffix: Suffix::NONE,
        target: ClaimTarget::Mutex {
            prefix: prefix.into(),
        },
        record: None,
        enqueue: Enqueue::TryOnly,
        meta: Bytes::new(),
        is_dated: true,
    };
    match handle.run(Identity::default(), claim).await.unwrap().1 {
        ClaimOutcome::Claimed { claim, .. } => claim.token,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn unusable_clock_leaves_revision_alone() {
    for time_ms in [0, NOW_MS * 100] {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start_by(clock(time_ms), directory.path()).await;
        assert_eq!(acquire(&node.handle(), "a/").await, Revision::new(2));
        node.stop().await.unwrap();
    }
}

#[tokio::test]
#[ignore = "slow: starts two clusters"]
async fn one_wrong_clock_does_not_move_floor() {
    for wrong_ms in [NOW_MS + YEAR_MS, NOW_MS - YEAR_MS] {
        let directory = tempfile::tempdir().unwrap();
        let urls = [(); 3].map(|()| vec![format!("http://127.0.0.1:{}", testkit::free_port())]);
        let names = ["a", "b", "c"].map(String::from);
        let start = async |index: usize, time_ms| {
            let mut config = testing::config(directory.path().join(&names[index]));
            std::fs::create_dir(&config.data_dir).unwrap();
            config.name.clone_from(&names[index]);
            config.initial_cluster.members = names.clone().into_iter().zip(urls.clone()).collect();
            config.peer_urls.clone_from(&urls[index]);
            config.peer_listen = PeerListen::At(urls[index].clone());
            config.heartbeat_interval = Duration::from_millis(100);
            config.election_timeout = Duration::from_secs(2);
            let node = testing::start_with_peers(clock(time_ms), config).await;
            node.ready().await;
            node
        };
        let nodes = join_all([start(0, wrong_ms), start(1, NOW_MS), start(2, NOW_MS)]).await;
        let handle = nodes[0].handle();
        let poller = testkit::Poller::start();
        while !handle.cluster().members().iter().all(|member| member.votes) {
            poller.wait("three voters").await;
        }
        let first = acquire(&handle, "a/").await;
        let [earliest, latest] = [NOW_MS, NOW_MS + 60_000].map(revision_by_clock);
        assert!((earliest..latest).contains(&Some(first)), "{first}");
        assert_eq!(acquire(&nodes[1].handle(), "b/").await, first.next());
        join_all(
            nodes
                .into_iter()
                .map(async |node| node.stop().await.unwrap()),
        )
        .await;
    }
}

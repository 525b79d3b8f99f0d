//! Tests the floor for fencing tokens on members whose clocks are wrong.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::revision_by_clock;
use futures::future::join_all;
use model::{Identity, Revision};
use recipes::lock::{Claim, ClaimOutcome, ClaimTarget, Enqueue, Suffix};
use recipes::session::Session;

use crate::ids::WallClock;
use crate::{Error, Handle, Node, PeerListen, Unavailable, testing};

const NOW_MS: u64 = 1_800_000_000_000;
const YEAR_MS: u64 = 365 * 86_400_000;

fn clock(time_ms: u64) -> WallClock {
    Arc::new(move || time_ms)
}

struct Cluster<'a> {
    directory: &'a Path,
    members: [(String, Vec<String>); 3],
}

impl<'a> Cluster<'a> {
    fn new(directory: &'a Path) -> Self {
        let url = || format!("http://127.0.0.1:{}", testkit::free_port());
        let members = ["a", "b", "c"].map(|name| (name.to_owned(), vec![url()]));
        Self { directory, members }
    }

    async fn start(&self, index: usize, time_ms: u64) -> Node {
        let (name, urls) = &self.members[index];
        let mut config = testing::config(self.directory.join(name));
        std::fs::create_dir_all(&config.data_dir).unwrap();
        config.name.clone_from(name);
        config.initial_cluster.members = self.members.clone().into_iter().collect();
        config.peer_urls.clone_from(urls);
        config.peer_listen = PeerListen::At(urls.clone());
        config.heartbeat_interval = Duration::from_millis(100);
        config.election_timeout = Duration::from_secs(2);
        let node = testing::start_with_peers(clock(time_ms), config).await;
        node.ready().await;
        node
    }
}

async fn acquire(handle: &Handle, prefix: &'static str) -> Revision {
    try_acquire(handle, prefix).await.unwrap()
}

async fn try_acquire(handle: &Handle, prefix: &'static str) -> Result<Revision, Error> {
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
    match handle.run(Identity::default(), claim).await?.1 {
        ClaimOutcome::Claimed { claim, .. } => Ok(claim.token),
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
        let cluster = Cluster::new(directory.path());
        let start = |index, time_ms| cluster.start(index, time_ms);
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

#[tokio::test]
#[ignore = "slow: starts a cluster twice"]
async fn slow_clock_blocks_claims_until_a_majority_of_clocks_is_right() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = Cluster::new(directory.path());
    let stop = async |node: Node| node.stop().await.unwrap();
    let nodes = join_all((0..3).map(|index| cluster.start(index, NOW_MS))).await;
    let handle = nodes[0].handle();
    let poller = testkit::Poller::start();
    while !handle.cluster().members().iter().all(|member| member.votes) {
        poller.wait("three voters").await;
    }
    let before = acquire(&handle, "a/").await;
    drop(handle);
    join_all(nodes.into_iter().map(stop)).await;

    let later_ms = NOW_MS + 3_600_000;
    let mut nodes = join_all([cluster.start(0, 0), cluster.start(1, later_ms)]).await;
    for node in &nodes {
        let claimed = try_acquire(&node.handle(), "b/").await;
        assert_eq!(claimed, Err(Unavailable::ClocksBehind.into()));
    }
    nodes.push(cluster.start(2, later_ms).await);
    let after = acquire(&nodes[0].handle(), "b/").await;
    assert!(
        Some(after) > revision_by_clock(later_ms),
        "{after} after {before}"
    );
    join_all(nodes.into_iter().map(stop)).await;
}

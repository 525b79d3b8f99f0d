//! Tests that clients of the surviving members don't notice when the leader fails, and that clients
//! of a stopping member learn what happened to their writes.

use std::cell::Cell;

use futures::future::join_all;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use testkit_process::http::request;
use testkit_process::{Cluster, Condition, LONG_ELECTION_TIMEOUT, Member, Program, channel};

/// Half of the writers use gRPC and the other half use REST.
const WRITERS: usize = 16;

/// How many writes must succeed before the leader fails, and again afterward.
const WRITES_PER_PHASE: i64 = 100;

#[tokio::test]
async fn every_write_is_applied_once_when_leader_is_killed() {
    write_through(|leader| leader.kill()).await;
}

#[tokio::test]
async fn every_write_is_applied_once_when_leader_is_frozen() {
    write_through(|leader| leader.freeze()).await;
}

/// Writes through both followers without retrying, while `fail` takes out the leader.
async fn write_through(fail: impl FnOnce(&mut Member)) {
    if Program::chosen() == Program::Etcd {
        return;
    }
    let mut cluster = Cluster::start(3, 0, &[]).await;
    cluster.agree().await;
    let leader = cluster.leader().await;
    let followers = [1, 2].map(|n| cluster.members[(leader + n) % 3].client_url.clone());
    let before = revision(&followers[0]).await;

    let written = Cell::new(0);
    let writer = async |number: usize| {
        let url = &followers[number % 2];
        let mut kv = KvClient::new(channel(url));
        while written.get() < 2 * WRITES_PER_PHASE {
            if number < WRITERS / 2 {
                let put = PutRequest {
                    key: "k".into(),
                    ..PutRequest::default()
                };
                kv.put(put).await.expect("a gRPC write");
            } else {
                let reply = request(url, "PUT", "/v1/kv/k", "", "{}").await;
                let reply = reply.expect("a response");
                assert!(reply.status < 300, "{}", reply.body);
            }
            written.set(written.get() + 1);
        }
    };
    let failure = async {
        while written.get() < WRITES_PER_PHASE {
            tokio::task::yield_now().await;
        }
        fail(&mut cluster.members[leader]);
    };
    tokio::join!(join_all((0..WRITERS).map(writer)), failure);

    // Each write creates one revision, so a duplicate or a lost write would change the count.
    assert_eq!(revision(&followers[0]).await - before, written.get());
}

async fn revision(url: &str) -> i64 {
    let range = RangeRequest {
        key: "k".into(),
        ..RangeRequest::default()
    };
    let response = KvClient::new(channel(url)).range(range).await;
    let header = response.expect("a read").into_inner().header;
    header.expect("a header").revision
}

#[tokio::test]
async fn stopping_member_reports_unknown_outcome_for_write_it_cannot_finish() {
    if Program::chosen() == Program::Etcd {
        return;
    }
    let mut cluster = Cluster::start(3, 0, &[LONG_ELECTION_TIMEOUT]).await;
    cluster.agree().await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let [leader_url, follower_url] =
        [leader, follower].map(|n| cluster.members[n].client_url.clone());
    let before = revision(&leader_url).await;
    // The write reaches the leader, but the follower never hears back.
    cluster.network.set(leader, follower, Condition::Cut);

    let stop = async {
        let committed = async || (revision(&leader_url).await > before).then_some(());
        cluster.until("the write", committed).await;
        assert!(cluster.members[follower].stop().await.success());
    };
    let (reply, ()) = tokio::join!(request(&follower_url, "PUT", "/v1/kv/k", "", "{}"), stop);
    let reply = reply.expect("a response");
    assert_eq!(
        (reply.status, &reply.body["outcome"]),
        (503, &"unknown".into())
    );
}

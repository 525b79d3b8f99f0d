//! Tests clusters that span several zones, where some members are preferred as leader and a link
//! may drop large packets.

use std::process::Command;

use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{MemberRemoveRequest, PutRequest, RangeRequest};
use testkit_process::{Cluster, Condition, LONG_ELECTION_TIMEOUT};
use tokio::task::spawn_blocking;

#[tokio::test]
async fn leader_that_is_shutting_down_hands_over_to_the_highest_priority_member() {
    let mut cluster = Cluster::prepare(3, 0, &[LONG_ELECTION_TIMEOUT]).await;
    start(&mut cluster).await;
    // Each member takes a turn being the distant one, so the test can't pass just because the
    // random IDs happen to be in a lucky order.
    for distant in 0..3 {
        let near = [(distant + 1) % 3, (distant + 2) % 3];
        for (number, priority) in [(distant, 0), (near[0], 7), (near[1], 7)] {
            stop(&mut cluster, number).await;
            let variable = ("QUORATE_LEADER_PRIORITY", priority.to_string());
            cluster.members[number].variables.push(variable);
            start(&mut cluster).await;
        }
        cluster.hand_over(near[0]).await;
        for (leader, next) in [(near[0], near[1]), (near[1], near[0])] {
            wait_for_reconnect(&cluster, leader, next).await;
            stop(&mut cluster, leader).await;
            assert_eq!(cluster.leader().await, next);
            start(&mut cluster).await;
        }
    }
    wait_for_status(&cluster, 0, &["PRIORITY", " 7 "]).await;
}

#[tokio::test]
async fn voter_behind_mtu_black_hole_is_not_counted_as_healthy() {
    let cluster = Cluster::start(3, 0, &["--election-timeout=1500"]).await;
    write_through_all(&cluster).await;
    let stuck = (cluster.leader().await + 1) % 3;
    let others = [(stuck + 1) % 3, (stuck + 2) % 3];
    cluster.network.around(stuck, Condition::Mtu(9_000));
    write(&cluster, others[0], 100_000).await;
    let finding = format!("m{stuck} is stalled: it isn't accepting log entries");
    for number in others {
        let expected = [&finding, "will lose quorum if any working", "MTU"];
        wait_for_status(&cluster, number, &expected).await;
    }
    let leader = cluster.leader().await;
    cluster
        .wait_for_log(
            leader,
            "not accepting log entries; check its disk and the MTU",
        )
        .await;
    let id = cluster.id_of(3 - leader - stuck).await;
    let removed = cluster
        .membership(leader)
        .member_remove(MemberRemoveRequest { id })
        .await;
    let rejection = removed.expect_err("the quorum needs this voter");
    assert_eq!(rejection.message(), "etcdserver: unhealthy cluster");

    cluster.network.heal();
    wait_for_status(&cluster, leader, &["can tolerate one member"]).await;
}

/// Starts any stopped members and waits until all three are serving requests.
async fn start(cluster: &mut Cluster) {
    for number in 0..3 {
        if !cluster.members[number].is_running() {
            cluster.start_member(number);
        }
    }
    write_through_all(cluster).await;
}

async fn stop(cluster: &mut Cluster, number: usize) {
    assert!(cluster.members[number].stop().await.success());
}

/// Waits until the leader can replicate to `member` and query it. A member that has just restarted
/// can forward writes before the leader's reconnect backoff is over, but it can't take over yet.
async fn wait_for_reconnect(cluster: &Cluster, leader: usize, member: usize) {
    write(cluster, leader, 1).await;
    let range = RangeRequest {
        key: "k".into(),
        ..RangeRequest::default()
    };
    let mut kv = KvClient::new(cluster.channel(member));
    cluster
        .until("a read", async || kv.range(range.clone()).await.ok())
        .await;
    wait_for_status(cluster, leader, &["can tolerate one member failure"]).await;
}

async fn write_through_all(cluster: &Cluster) {
    for number in 0..3 {
        write(cluster, number, 1).await;
    }
}

async fn write(cluster: &Cluster, number: usize, bytes: usize) {
    let put = PutRequest {
        key: "k".into(),
        value: vec![0; bytes].into(),
        ..PutRequest::default()
    };
    let mut kv = KvClient::new(cluster.channel(number));
    cluster
        .until("a write", async || kv.put(put.clone()).await.ok())
        .await;
}

/// Waits until running `quorate status` against the member prints every string in `texts`.
async fn wait_for_status(cluster: &Cluster, number: usize, texts: &[&str]) {
    let prints = async || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command.args(["status", "--endpoints", &cluster.members[number].client_url]);
        let output = spawn_blocking(move || command.output()).await.ok()?.ok()?;
        let output = String::from_utf8_lossy(&output.stdout);
        texts.iter().all(|text| output.contains(text)).then_some(())
    };
    cluster
        .until(&format!("a status with {texts:?}"), prints)
        .await;
}

//! Tests the errors that only occur in multi-member clusters. These errors must use etcd's codes
//! and messages.

use std::time::{Duration, Instant};

use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    MemberAddRequest, MemberRemoveRequest, MoveLeaderRequest, PutRequest, WatchCreateRequest,
    WatchRequest,
};
use testkit_process::{Cluster, Condition, LONG_ELECTION_TIMEOUT, Program};
use tokio_stream::StreamExt;
use tonic::{Code, Request, Response, Status};

#[track_caller]
fn assert_rejected<T: std::fmt::Debug>(
    response: Result<Response<T>, Status>,
    code: Code,
    text: &str,
) {
    let status = response.expect_err("a refusal");
    assert_eq!((status.code(), status.message()), (code, text));
}

#[tokio::test]
async fn cluster_errors_match_etcd_messages() {
    let mut cluster = Cluster::start(3, 1, &[LONG_ELECTION_TIMEOUT]).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let status = cluster
        .until("a status", async || cluster.status(follower).await)
        .await;
    let target_id = status.header.expect("a header").member_id;
    let moved = cluster
        .maintenance(follower)
        .move_leader(MoveLeaderRequest { target_id })
        .await;
    assert_rejected(moved, Code::FailedPrecondition, "etcdserver: not leader");

    let peer_ur_ls = vec![cluster.members[3].peer_url.clone()];
    let learner = MemberAddRequest {
        peer_ur_ls,
        is_learner: true,
    };
    let added = cluster
        .membership(leader)
        .member_add(learner)
        .await
        .expect("a learner")
        .into_inner();
    let id = added.member.expect("it is in the response").id;
    cluster.join_member(3, &[0, 1, 2]);
    let is_learner = async || {
        cluster
            .status(3)
            .await
            .filter(|status| status.is_learner)
            .map(drop)
    };
    cluster.until("a learner that serves", is_learner).await;
    let put = PutRequest {
        key: "k".into(),
        ..Default::default()
    };
    let written = KvClient::new(cluster.channel(3)).put(put).await;
    assert_rejected(
        written,
        Code::FailedPrecondition,
        "etcdserver: rpc not supported for learner",
    );
    cluster
        .membership(leader)
        .member_remove(MemberRemoveRequest { id })
        .await
        .expect("it goes");

    // Only three members have started, but a cluster of six voters would need four for a quorum.
    let add = async |number: u16| {
        let peer_ur_ls = vec![format!("http://127.0.0.1:{number}")];
        cluster
            .membership(leader)
            .member_add(MemberAddRequest {
                peer_ur_ls,
                is_learner: false,
            })
            .await
    };
    // The leader rejects these requests until it has heard from every member recently.
    cluster.until("four", async || add(1).await.ok()).await;
    cluster.until("five", async || add(2).await.ok()).await;
    let few = "etcdserver: re-configuration failed due to not enough started members";
    assert_rejected(add(3).await, Code::Unknown, few);
}

#[tokio::test]
async fn adding_voter_fails_while_another_is_unreachable() {
    let cluster = Cluster::start(3, 0, &[LONG_ELECTION_TIMEOUT]).await;
    let leader = cluster.leader().await;
    // The leader only tracks how long a member has been silent once that member has responded to
    // it.
    let reaches_all = async || {
        let known = cluster.known(leader).await?;
        let mut members = known["members"].as_array()?.iter();
        members
            .all(|member| member["reachable"] == true)
            .then_some(())
    };
    cluster.until("all members", reaches_all).await;
    cluster.network.around((leader + 1) % 3, Condition::Cut);
    let misses_one = async || {
        let known = cluster.known(leader).await?;
        known["members"]
            .as_array()?
            .iter()
            .any(|member| member["unreachable_since"].is_string())
            .then_some(())
    };
    cluster
        .until("a leader that misses a member", misses_one)
        .await;
    let voter = MemberAddRequest {
        peer_ur_ls: vec!["http://127.0.0.1:1".to_owned()],
        is_learner: false,
    };
    let added = cluster.membership(leader).member_add(voter).await;
    assert_rejected(added, Code::Unavailable, "etcdserver: unhealthy cluster");
}

/// The old leader can't tell whether the snapshot includes its write, so it must not resend it.
#[tokio::test]
async fn write_has_unknown_outcome_if_member_needs_snapshot_after_failover() {
    let flags = [
        LONG_ELECTION_TIMEOUT,
        "--snapshot-count=10",
        "--snapshot-catchup-entries=1",
    ];
    let cluster = Cluster::start(3, 0, &flags).await;
    let put = |key: &str| PutRequest {
        key: key.to_owned().into(),
        ..Default::default()
    };
    let old = cluster.leader().await;
    let mut kv = KvClient::new(cluster.channel(old));
    // Open the connection now, so that the next write arrives before the leader notices that it's
    // isolated.
    kv.put(put("before")).await.expect("all are in touch");
    // A cut would only delay the new leader's first entries, and those prove that the write is
    // lost.
    cluster.network.around(old, Condition::Reset);
    let replaced = async {
        let others: Vec<usize> = (0..3).filter(|member| *member != old).collect();
        let next = cluster.leader_among(&others).await;
        let mut majority = KvClient::new(cluster.channel(next));
        let began = Instant::now();
        for written in 1..=200 {
            majority.put(put("kept")).await.expect("a write");
            // The later writes only give the new leader time to purge its log. On a slow machine,
            // they would outlast the old leader's request.
            if written >= 30 && began.elapsed() > Duration::from_secs(2) {
                break;
            }
        }
        cluster.network.heal();
    };
    let (written, ()) = tokio::join!(kv.put(put("lost")), replaced);
    assert_rejected(
        written,
        Code::Unavailable,
        "etcdserver: request timed out, possibly due to previous leader failure",
    );
}

/// Transferring leadership to a paused member would leave the cluster without a leader (openraft
/// #2088).
#[tokio::test]
async fn leadership_is_not_transferred_to_unresponsive_member() {
    let cluster = Cluster::start(3, 0, &[LONG_ELECTION_TIMEOUT]).await;
    let leader = cluster.leader().await;
    // A leader that hasn't received any responses recently reports that there's no leader.
    let says = async |member: usize| {
        cluster
            .status(member)
            .await
            .filter(|status| status.leader != 0)
    };
    let status = async |member: usize| cluster.until("a status", async || says(member).await).await;
    let before = status(leader).await;
    let target = (leader + 1) % 3;
    let target_id = status(target).await.header.expect("a header").member_id;
    // The leader has only just heard from the target.
    cluster.members[target].freeze();
    let moved = cluster
        .maintenance(leader)
        .move_leader(MoveLeaderRequest { target_id })
        .await;
    assert_rejected(
        moved,
        Code::Unknown,
        "etcdserver: request timed out, leader transfer took too long",
    );
    let after = status(leader).await;
    assert_eq!(
        (after.leader, after.raft_term),
        (before.leader, before.raft_term)
    );
    cluster.members[target].thaw();
    cluster.hand_over(target).await;
}

/// A watch that requires a leader closes when its member loses the leader, so that the client can
/// switch members. If the watch is opened during an election (right after all the members start,
/// for example), it waits for a leader.
#[tokio::test]
async fn watch_that_requires_a_leader_closes_on_leader_loss_and_waits_if_reopened() {
    let mut cluster = Cluster::start(3, 0, &[LONG_ELECTION_TIMEOUT]).await;
    let knows = async || cluster.status(0).await.filter(|status| status.leader != 0);
    cluster.until("a member that knows its leader", knows).await;
    let create = WatchCreateRequest {
        key: "k".into(),
        ..WatchCreateRequest::default()
    };
    let create = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    let channel = cluster.channel(0);
    let open = async |needs_leader: bool| {
        let mut request =
            Request::new(tokio_stream::iter([create.clone()]).chain(tokio_stream::pending()));
        if needs_leader {
            request
                .metadata_mut()
                .insert("hasleader", "true".parse().expect("text"));
        }
        let mut watch = WatchClient::new(channel.clone())
            .watch(request)
            .await
            .expect("a stream")
            .into_inner();
        assert!(
            watch
                .message()
                .await
                .expect("a response")
                .expect("a response")
                .created
        );
        watch
    };
    let mut with = open(true).await;
    let mut without = open(false).await;
    cluster.members[1].kill();
    cluster.members[2].kill();
    let is_quorate = Program::chosen() == Program::Quorate;
    // A restarted member knows its membership, but it isn't ready without a majority.
    let lines = ["serving clients before", "ready to serve client requests"];
    let [served, was_ready] = lines.map(|line| cluster.members[1].has_logged(line));
    cluster.network.around(1, Condition::Cut);
    cluster.start_member(1);
    if is_quorate {
        let serves = async || (cluster.members[1].has_logged(lines[0]) > served).then_some(());
        cluster
            .until("a member that serves what it can", serves)
            .await;
        assert_eq!(cluster.members[1].has_logged(lines[1]), was_ready);
    }
    let status = with.message().await.expect_err("there is no leader");
    assert_eq!(
        (status.code(), status.message()),
        (Code::Unavailable, "etcdserver: no leader")
    );
    cluster.network.heal();
    if is_quorate {
        open(true).await;
    }
    // The other watch stays open, and receives events once there's a leader again.
    cluster.leader_among(&[0, 1]).await;
    let put = PutRequest {
        key: "k".into(),
        ..PutRequest::default()
    };
    KvClient::new(cluster.channel(0))
        .put(put)
        .await
        .expect("a majority");
    assert_eq!(
        without
            .message()
            .await
            .expect("a stream")
            .expect("an event")
            .events
            .len(),
        1
    );
}

/// A member that isn't admitted keeps retrying without changing anything in the cluster.
#[tokio::test]
async fn unadmitted_members_wait_and_leader_reports_reason() {
    if Program::chosen() == Program::Etcd {
        return; // In etcd, these members would exit.
    }
    let mut cluster = Cluster::start(3, 2, &[]).await;
    cluster.members[3].name = "m0".to_owned();
    cluster.join_member(3, &[1, 2]);
    let nowhere = "http://127.0.0.1:1";
    cluster.members[4].peer_url = nowhere.to_owned();
    cluster.join_member(4, &[0, 1, 2]);
    let running = format!(
        "m0 is already running at {}; stop it",
        cluster.members[0].peer_url
    );
    for (name, reason) in [
        ("m0", running),
        ("m4", format!("the leader cannot reach m4 at {nowhere}")),
    ] {
        let rejection = cluster.refusal_of(name).await;
        assert!(rejection.contains(&reason), "{rejection}");
    }
    assert!(!cluster.members[3].has_ended() && !cluster.members[4].has_ended());
    let known = cluster
        .until("the list of members", async || cluster.known(0).await)
        .await;
    assert_eq!(known["members"].as_array().map(Vec::len), Some(3));
}

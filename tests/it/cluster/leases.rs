//! Tests individual leases across leader changes.

use std::time::{Duration, Instant};

use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseTimeToLiveRequest};
use testkit_process::http::request;
use testkit_process::{Cluster, Condition, LONG_ELECTION_TIMEOUT, Program};
use tokio_stream::StreamExt;

const TTL: Duration = Duration::from_secs(6);

async fn grant(cluster: &Cluster, at: usize, id: i64) {
    let ttl = i64::try_from(TTL.as_secs()).expect("a short time");
    let mut leases = LeaseClient::new(cluster.channel(at));
    let granted = async || match leases.lease_grant(LeaseGrantRequest { ttl, id }).await {
        Ok(_) => Some(()),
        // An earlier attempt may have succeeded even though its response was lost.
        Err(status) => (status.message() == "etcdserver: lease already exists").then_some(()),
    };
    cluster.until("a grant", granted).await;
}

/// Renews a lease and returns its new TTL in seconds, which is zero if the lease is gone.
async fn renew(cluster: &Cluster, at: usize, id: i64) -> Option<i64> {
    let mut leases = LeaseClient::new(cluster.channel(at));
    let responses = leases
        .lease_keep_alive(tokio_stream::once(LeaseKeepAliveRequest { id }))
        .await;
    responses
        .ok()?
        .into_inner()
        .message()
        .await
        .ok()?
        .map(|response| response.ttl)
}

/// We pause the leader while its lease timer is running, and renew the lease through the other
/// members. When the old leader resumes, its clock says that the lease has expired, but the lease
/// must stay valid.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deposed_leader_does_not_expire_renewed_lease() {
    let cluster = Cluster::start(3, 0, &[]).await;
    let old = cluster.leader().await;
    let others: Vec<usize> = (0..3).filter(|number| *number != old).collect();
    for round in 1..=3 {
        grant(&cluster, old, round).await;
    }
    cluster.members[old].freeze();
    let paused = Instant::now();
    cluster.leader_among(&others).await;
    let mut ticks = tokio::time::interval(TTL / 4);
    while paused.elapsed() < TTL + TTL / 2 {
        ticks.tick().await;
        for lease in 1..=3 {
            let renewed = cluster
                .until("a renewal", async || {
                    renew(&cluster, others[0], lease).await
                })
                .await;
            assert!(renewed > 0, "lease {lease} is gone while it is renewed");
        }
    }
    cluster.members[old].thaw();
    // By the time the old leader reports a leader again, it has finished its pending work.
    let back = async || {
        cluster
            .status(old)
            .await
            .filter(|status| status.leader != 0)
    };
    cluster.until("the old leader as a follower", back).await;
    for _ in 0..4 {
        tokio::time::sleep(TTL / 12).await;
        for lease in 1..=3 {
            let renewed = cluster
                .until("a renewal", async || {
                    renew(&cluster, others[1], lease).await
                })
                .await;
            assert!(renewed > 0, "a deposed leader ended lease {lease}");
        }
    }
}

/// If a leader's followers haven't confirmed its leadership recently, it may have been replaced, so
/// it must not renew anything.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_without_quorum_confirmation_does_not_renew_leases() {
    let cluster = Cluster::start(3, 0, &[]).await;
    let leader = cluster.leader().await;
    grant(&cluster, leader, 1).await;
    let renewed = async || {
        tokio::time::timeout(TTL / 12, renew(&cluster, leader, 1))
            .await
            .ok()
            .flatten()
    };
    cluster.until("a renewal", renewed).await;
    let followers: Vec<usize> = (0..3).filter(|number| *number != leader).collect();
    followers
        .iter()
        .for_each(|number| cluster.members[*number].freeze());
    // The last confirmation remains valid for a short time.
    cluster
        .until("the end of that", async || {
            renewed().await.is_none().then_some(())
        })
        .await;
    for _ in 0..5 {
        assert_eq!(
            renewed().await,
            None,
            "there may be a new leader, which may have ended the lease"
        );
    }
    followers
        .iter()
        .for_each(|number| cluster.members[*number].thaw());
    cluster.until("a response", renewed).await;
}

/// Clients only switch members after a keepalive fails, so it has to fail before the lease expires.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitioned_member_fails_keepalives_in_time_to_renew_elsewhere() {
    if Program::chosen() == Program::Etcd {
        return;
    }
    let cluster = Cluster::start(3, 0, &[]).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let post = async |at: usize, path: &str, body: &str| {
        let reply = request(&cluster.members[at].client_url, "POST", path, "", body).await;
        reply.expect("a response")
    };
    // This is shorter than the request timeout.
    let session = post(follower, "/v1/sessions", r#"{"ttl":"6s"}"#).await.body;
    let id = session["id"].as_str().expect("an id");
    let keepalive = format!("/v1/sessions/{id}/keepalive");
    grant(&cluster, follower, 1).await;
    let mut leases = LeaseClient::new(cluster.channel(follower));
    cluster.network.around(follower, Condition::Cut);

    let over_rest = async {
        assert_eq!(post(follower, &keepalive, "{}").await.status, 503);
        assert_eq!(post(leader, &keepalive, "{}").await.status, 200);
    };
    let over_grpc = async {
        // Like the Go client, we keep the stream open and require a leader.
        let requests = tokio_stream::once(LeaseKeepAliveRequest { id: 1 });
        let mut stream = tonic::Request::new(requests.chain(tokio_stream::pending()));
        let has_leader = "true".parse().expect("text");
        stream.metadata_mut().insert("hasleader", has_leader);
        let renewed = async {
            leases
                .lease_keep_alive(stream)
                .await?
                .get_mut()
                .message()
                .await
        };
        let status = renewed.await.expect_err("there is no leader");
        assert_eq!(status.message(), "etcdserver: no leader");
        assert_eq!(renew(&cluster, leader, 1).await, Some(6));
    };
    tokio::join!(over_rest, over_grpc);
}

/// The follower doesn't receive any entries, but its calls still reach the leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lagging_follower_authorizes_renewal_with_current_roles() {
    if Program::chosen() == Program::Etcd {
        return;
    }
    let cluster = Cluster::start(3, 0, &[LONG_ELECTION_TIMEOUT]).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let post = async |at: usize, path: &str, headers: &str, body: &str| {
        request(&cluster.members[at].client_url, "POST", path, headers, body)
            .await
            .expect("a response")
    };
    let ann = r#"{"name":"ann","password":"secret"}"#;
    for (path, body) in [
        ("user/add", r#"{"name":"root","password":"secret"}"#),
        ("user/grant", r#"{"user":"root","role":"root"}"#),
        ("user/add", ann),
        ("user/grant", r#"{"user":"ann","role":"root"}"#),
        ("enable", "{}"),
    ] {
        assert_eq!(
            post(leader, &format!("/v3/auth/{path}"), "", body)
                .await
                .status,
            200,
            "{path}"
        );
    }
    let login = post(leader, "/v3/auth/authenticate", "", ann).await.body;
    let token = format!(
        "Authorization: Bearer {}\r\n",
        login["token"].as_str().expect("a token")
    );
    let session = post(leader, "/v1/sessions", &token, r#"{"ttl":"10m"}"#)
        .await
        .body;
    let keepalive = format!(
        "/v1/sessions/{}/keepalive",
        session["id"].as_str().expect("an id")
    );
    let status = async || post(follower, &keepalive, &token, "{}").await.status;
    cluster
        .until("a renewal", async || (status().await == 200).then_some(()))
        .await;
    cluster.network.close_port(follower, leader);
    post(leader, "/v3/kv/put", &token, r#"{"key":"aw=="}"#).await;
    assert_eq!(status().await, 200, "a backlog must not block keepalives");
    assert_eq!(
        post(
            leader,
            "/v3/auth/user/revoke",
            &token,
            r#"{"name":"ann","role":"root"}"#
        )
        .await
        .status,
        200
    );
    assert_ne!(
        tokio::time::timeout(TTL / 12, status()).await.ok(),
        Some(200)
    );
    cluster.network.heal();
    cluster
        .until("a refusal", async || (status().await == 403).then_some(()))
        .await;

    let login = post(
        leader,
        "/v3/auth/authenticate",
        "",
        r#"{"name":"root","password":"secret"}"#,
    )
    .await
    .body;
    let root = format!(
        "Authorization: Bearer {}\r\n",
        login["token"].as_str().expect("a token")
    );
    cluster.network.set(
        leader,
        follower,
        Condition::Late(Duration::from_millis(100)),
    );
    assert_eq!(
        post(
            leader,
            "/v3/auth/user/grant",
            &root,
            r#"{"user":"ann","role":"root"}"#
        )
        .await
        .status,
        200
    );
    assert_eq!(
        status().await,
        200,
        "the follower catches up before it refuses"
    );
}

/// The follower can still reach the leader, and the leader doesn't check who requested a membership
/// change.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_who_lost_root_cannot_change_membership_through_a_lagging_follower() {
    if Program::chosen() == Program::Etcd {
        return;
    }
    let cluster = Cluster::start(3, 0, &[LONG_ELECTION_TIMEOUT]).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let post = async |at: usize, path: &str, headers: &str, body: &str| {
        request(
            &cluster.members[at].client_url,
            "POST",
            &format!("/v3/{path}"),
            headers,
            body,
        )
        .await
        .expect("a response")
    };
    let ann = r#"{"name":"ann","password":"secret"}"#;
    for (path, body) in [
        ("auth/user/add", r#"{"name":"root","password":"secret"}"#),
        ("auth/user/grant", r#"{"user":"root","role":"root"}"#),
        ("auth/user/add", ann),
        ("auth/user/grant", r#"{"user":"ann","role":"root"}"#),
        ("auth/enable", "{}"),
    ] {
        assert_eq!(post(leader, path, "", body).await.status, 200, "{path}");
    }
    let login = post(leader, "auth/authenticate", "", ann).await.body;
    let token = format!(
        "Authorization: {}\r\n",
        login["token"].as_str().expect("a token")
    );
    let read = async || {
        post(follower, "kv/range", &token, r#"{"key":"YQ=="}"#)
            .await
            .status
    };
    cluster
        .until("the follower has applied all", async || {
            (read().await == 200).then_some(())
        })
        .await;
    cluster.network.close_port(follower, leader);
    assert_eq!(
        post(
            leader,
            "auth/user/revoke",
            &token,
            r#"{"name":"ann","role":"root"}"#
        )
        .await
        .status,
        200
    );
    let learner = r#"{"peerURLs":["http://127.0.0.1:1"],"isLearner":true}"#;
    let add = async || post(follower, "cluster/member/add", &token, learner).await;
    assert_eq!(add().await.body["message"], "etcdserver: no leader");
    cluster.network.heal();
    cluster
        .until("a refusal", async || {
            (add().await.status == 403).then_some(())
        })
        .await;
    let members = post(leader, "cluster/member/list", &token, "{}").await.body;
    assert_eq!(members["members"].as_array().expect("members").len(), 3);
}

/// On the follower, the name in the token might still refer to a deleted user who had different
/// roles.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_follower_rejects_jwt_newer_than_its_state() {
    if Program::chosen() == Program::Etcd {
        return;
    }
    let secret = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(secret.path(), "a secret").expect("written");
    let tokens = format!(
        "--auth-token=jwt,sign-method=HS256,priv-key={}",
        secret.path().display()
    );
    let cluster = Cluster::start(3, 0, &[LONG_ELECTION_TIMEOUT, &tokens]).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let post = async |at: usize, path: &str, headers: &str, body: &str| {
        request(
            &cluster.members[at].client_url,
            "POST",
            &format!("/v3/{path}"),
            headers,
            body,
        )
        .await
        .expect("a response")
    };
    let root = r#"{"name":"root","password":"secret"}"#;
    for (path, body) in [
        ("auth/user/add", root),
        ("auth/user/grant", r#"{"user":"root","role":"root"}"#),
        ("auth/enable", "{}"),
    ] {
        assert_eq!(post(leader, path, "", body).await.status, 200, "{path}");
    }
    let log_in = async || {
        let login = post(leader, "auth/authenticate", "", root).await.body;
        format!(
            "Authorization: {}\r\n",
            login["token"].as_str().expect("a token")
        )
    };
    let read = async |token: &str| {
        post(
            follower,
            "kv/range",
            token,
            r#"{"key":"YQ==","serializable":true}"#,
        )
        .await
        .status
    };
    let token = log_in().await;
    cluster
        .until("the follower has applied all", async || {
            (read("").await != 200).then_some(())
        })
        .await;
    assert_eq!(read(&token).await, 200);
    cluster.network.close_port(follower, leader);
    assert_eq!(
        post(leader, "auth/role/add", &token, r#"{"name":"r"}"#)
            .await
            .status,
        200
    );
    let token = log_in().await;
    assert_eq!(read(&token).await, 401);
    cluster.network.heal();
    cluster
        .until("a read", async || (read(&token).await == 200).then_some(()))
        .await;
}

/// An unrenewed lease must expire even if the leader changes twice per TTL. The upper bound of
/// twice the TTL is checked in virtual time by the lease table's tests.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_expires_despite_frequent_leader_changes() {
    if Program::chosen() == Program::Etcd {
        // In etcd, a new leader resets every lease to its full TTL.
        return;
    }
    let cluster = Cluster::start(3, 0, &[]).await;
    let id = 42;
    let granted = Instant::now();
    grant(&cluster, 0, id).await;
    let mut transfers = 0;
    let ended = loop {
        cluster.hand_over((cluster.leader().await + 1) % 3).await;
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let left = LeaseClient::new(cluster.channel(0))
            .lease_time_to_live(request)
            .await;
        if left.is_ok_and(|left| left.into_inner().ttl < 0) {
            break granted.elapsed();
        }
        // We count transfers instead of time, because a slow machine takes longer but doesn't need
        // more transfers.
        transfers += 1;
        assert!(transfers < 8, "the lease does not end");
        tokio::time::sleep(TTL / 2).await;
    };
    assert!(ended >= TTL, "the lease ended after {ended:?}");
}

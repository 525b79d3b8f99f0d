//! Tests that fencing tokens keep increasing when a cluster loses history, and that a restore or
//! recovery doesn't revive old claims.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use etcd_client::request::put;
use serde_json::{Value, json};
use testkit::Poller;
use testkit_process::http::{Reply, claim_id, exchange, request};
use testkit_process::{Cluster, Condition, Outcome, Program, Server, client, fresh, quorate};

/// Every revision that's derived from the clock is higher than this.
const CLOCK_BASED: i64 = 1_000_000_000_000;

async fn call(url: &str, line: &str, headers: &str, body: &Value) -> Reply {
    let (method, path) = line.split_once(' ').expect("a method and a path");
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    let poller = Poller::start();
    loop {
        match request(url, method, path, headers, &body).await {
            Ok(reply) if reply.status < 500 => return reply,
            other => poller.wait(&format!("{line}: {other:?}")).await,
        }
    }
}

async fn status(url: &str, line: &str) -> u16 {
    call(url, line, "", &Value::Null).await.status
}

async fn succeed(url: &str, line: &str, body: &Value) -> Value {
    let reply = call(url, line, "", body).await;
    assert!(reply.status < 300, "{line}: {reply:?}");
    reply.body
}

async fn acquire(url: &str, lock: &str) -> i64 {
    let line = format!("POST /v1/locks/{lock}/claims");
    let claim = succeed(url, &line, &json!({"ttl": "10m"})).await;
    claim["token"].as_i64().expect("a token")
}

async fn open_session(url: &str, ttl: &str) -> String {
    let session = succeed(url, "POST /v1/sessions", &json!({"ttl": ttl})).await;
    session["id"].as_str().expect("an ID").to_owned()
}

async fn write_fenced(url: &str, lock: &str, token: i64) -> u16 {
    let header = format!("If-Lock: \"{lock}\";token={token}\r\n");
    call(url, "PUT /v1/kv/fenced", &header, &json!(1))
        .await
        .status
}

fn copy(from: &Path, to: &Path) {
    Command::new("cp").arg("-a").arg(from).arg(to).succeeds();
}

#[tokio::test]
async fn each_kind_of_token_increases_after_disk_is_wiped() {
    let mut last = 0;
    for (line, body) in [
        ("POST /v1/locks/a/claims", json!({"ttl": "9s"})),
        (
            "POST /v1/rw-locks/a/claims",
            json!({"ttl": "9s", "mode": "shared"}),
        ),
        (
            "POST /v1/elections/a/candidates",
            json!({"ttl": "9s", "value": "a"}),
        ),
        ("POST /v1/queues/a/claims", json!({"ttl": "9s"})),
    ] {
        let (_dir, data) = fresh();
        let server = Server::start(&data, &[]);
        succeed(&server.url, "POST /v1/queues/a/messages", &json!({})).await;
        let claim = succeed(&server.url, line, &body).await;
        let token = claim["token"].as_i64().expect("a token");
        assert!(
            token > last.max(CLOCK_BASED),
            "{line}: {token} after {last}"
        );
        last = token;
    }
}

#[tokio::test]
async fn etcd_clients_never_cause_a_jump() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let etcdctl = dir.path().join("etcdctl");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_quorate"), &etcdctl).expect("a link");
    Command::new(etcdctl)
        .args(["--endpoints", &server.url, "lock", "a", "true"])
        .succeeds();
    let lease = json!({"TTL": 60, "ID": 7});
    succeed(&server.url, "POST /v3/lease/grant", &lease).await;
    let claim = json!({"name": "YQ==", "lease": 7});
    succeed(&server.url, "POST /v3/lock/lock", &claim).await;
    let campaign = json!({"name": "Yg==", "lease": 7, "value": "YQ=="});
    let elected = succeed(&server.url, "POST /v3/election/campaign", &campaign).await;
    assert_eq!(elected["leader"]["rev"], "5");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_jump_after_volume_rollback_but_not_after_rolling_restart() {
    if Program::chosen() == Program::Etcd {
        return;
    }
    let mut cluster = Cluster::start(3, 0, &[]).await;
    let urls = cluster.client_urls();
    let held = acquire(&urls[0], "held").await;
    let snapshot =
        |cluster: &Cluster, number: usize| cluster.members[number].data.with_extension("snapshot");
    for number in 0..3 {
        // A member learns about the floor from its peers when it starts or is asked for a token.
        acquire(&urls[(number + 1) % 3], &format!("before{number}")).await;
        cluster.members[number].stop().await;
        copy(&cluster.members[number].data, &snapshot(&cluster, number));
        cluster.start_member(number);
        let token = acquire(&urls[number], &format!("after{number}")).await;
        assert!(token - held < 100, "{token} after {held}");
    }
    let last = acquire(&urls[0], "lost").await;
    for number in 0..3 {
        cluster.members[number].kill();
        let data = &cluster.members[number].data;
        std::fs::remove_dir_all(data).expect("a directory");
        copy(&snapshot(&cluster, number), data);
    }
    // The third member stays down.
    (0..2).for_each(|number| cluster.start_member(number));
    let token = acquire(&urls[1], "lost").await;
    assert!(token > last + 1000, "{token} after {last}");
    assert!(write_fenced(&urls[0], "held", held).await < 300);
}

/// The member that was cut off still believes that the floor was raised.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_jump_after_rollback_of_a_majority_while_one_member_was_frozen() {
    if Program::chosen() == Program::Etcd {
        return;
    }
    let mut cluster = Cluster::start(3, 0, &[]).await;
    let urls = cluster.client_urls();
    let snapshot =
        |cluster: &Cluster, number: usize| cluster.members[number].data.with_extension("snapshot");
    // The claim goes to the frozen member in one round, and to a restored one in the other.
    for (round, via) in [0, 1].into_iter().enumerate() {
        for (number, url) in urls.iter().enumerate() {
            acquire(url, &format!("before{round}{number}")).await;
        }
        cluster.members[0].freeze();
        // Otherwise, the leader would fill the frozen member's socket with the entries that we lose.
        for number in 1..3 {
            cluster.members[number].kill();
            cluster.start_member(number);
        }
        acquire(&urls[1], &format!("kept{round}")).await;
        for number in 1..3 {
            cluster.members[number].freeze();
            copy(&cluster.members[number].data, &snapshot(&cluster, number));
            cluster.members[number].thaw();
        }
        let mut last = 0;
        for lock in 0..20 {
            last = acquire(&urls[1], &format!("lost{round}{lock}")).await;
        }
        for number in 1..3 {
            cluster.members[number].kill();
            let data = &cluster.members[number].data;
            std::fs::remove_dir_all(data).expect("a directory");
            std::fs::rename(snapshot(&cluster, number), data).expect("a snapshot");
        }
        (1..3).for_each(|number| cluster.start_member(number));
        cluster.members[0].thaw();
        let token = acquire(&urls[via], &format!("after{round}")).await;
        assert!(token > last, "{token} after {last}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_crash_causes_no_jump() {
    if Program::chosen() == Program::Etcd {
        return;
    }
    let mut cluster = Cluster::start(3, 0, &[]).await;
    let urls = cluster.client_urls();
    let mut before = 0;
    for (number, url) in urls.iter().enumerate() {
        cluster.votes(number).await;
        before = acquire(url, &format!("before{number}")).await;
    }
    let leader = cluster.leader().await;
    cluster.members[leader].kill();
    let after = acquire(&urls[(leader + 1) % 3], "after").await;
    assert!(after - before < 100, "{after} after {before}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_that_only_reaches_the_leader_causes_no_jump() {
    if Program::chosen() == Program::Etcd {
        return;
    }
    let mut cluster = Cluster::start(2, 1, &[]).await;
    cluster.flags.push("--vote=false".to_owned());
    cluster.start_member(2);
    let url = cluster.members[2].client_url.clone();
    let first = acquire(&cluster.members[0].client_url, "first").await;
    acquire(&url, "second").await;
    let follower = 1 - cluster.leader_among(&[0, 1]).await;
    cluster.network.set(2, follower, Condition::Cut);
    for lock in ["a", "b"] {
        // Let the replica's last poll expire.
        tokio::time::sleep(Duration::from_secs(2)).await;
        let token = acquire(&url, lock).await;
        assert!(token - first < 100, "{token} after {first}");
    }
}

#[tokio::test]
async fn etcd_clients_see_skipped_revisions_as_compacted() {
    let (_dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let written = client(&server.url).put(put("k", "v")).await.expect("a put");
    let last = written.header.expect("a header").revision;
    let floor = acquire(&server.url, "a").await - 1;

    for (revision, is_lost) in [
        (last, false),
        (last + 1, true),
        (floor - 1, true),
        (floor, false),
    ] {
        let range = json!({"key": "aw==", "revision": revision});
        let read = call(&server.url, "POST /v3/kv/range", "", &range).await;
        let error = read.body["error"].as_str().unwrap_or_default();
        assert_eq!(error.ends_with("has been compacted"), is_lost, "{read:?}");
        let txn = json!({"success": [{"request_range": range}]});
        succeed(&server.url, "POST /v3/kv/txn", &txn).await;
    }

    let watch = format!("watch k --rev {} --endpoints {}", last + 2, server.url);
    quorate(&data, &watch).fails_with("has been compacted");
    let compact = json!({"revision": last + 5});
    succeed(&server.url, "POST /v3/kv/compaction", &compact).await;
}

/// The sessions that exist when a cluster is backed up.
struct Backed {
    holder: String,
    waiter: String,
    idle: String,
    delivery: String,
    token: i64,
    term: i64,
    /// The token of a lock that an etcd client holds.
    etcd_token: i64,
    /// The token of a lock whose holder repeats its request.
    repeated_token: i64,
}

async fn repeat(url: &str, headers: &str) -> Reply {
    let line = "PUT /v1/locks/repeated/claims/0b7c5a1e-93d4-4f6b-8a20-5e1f7c3d9b42";
    call(url, line, headers, &json!({"ttl": "10m"})).await
}

async fn take(url: &str) -> Reply {
    let (key, ttl) = ("Idempotency-Key: take\r\n", json!({"ttl": "10m"}));
    call(url, "POST /v1/queues/q/claims", key, &ttl).await
}

async fn claim_everything(url: &str) -> Backed {
    let holder = open_session(url, "6s").await;
    let waiter = open_session(url, "10m").await;
    let claim = |session| format!("PUT /v1/locks/pay/claims/{}", claim_id(session));
    let held = succeed(url, &claim(&holder), &json!({})).await;
    succeed(url, &claim(&waiter), &json!({"keep_position": true})).await;
    let campaign = format!("PUT /v1/elections/e/candidates/{}", claim_id(&waiter));
    let elected = succeed(url, &campaign, &json!({"value": "old"})).await;
    let idle = open_session(url, "10m").await;
    succeed(url, "POST /v3/lease/grant", &json!({"TTL": 600, "ID": 7})).await;
    // This is `/default/locks/etcd`.
    let lock = json!({"name": "L2RlZmF1bHQvbG9ja3MvZXRjZA==", "lease": 7});
    succeed(url, "POST /v3/lock/lock", &lock).await;
    let etcd = succeed(url, "GET /v1/locks/etcd", &Value::Null).await;
    succeed(url, "POST /v1/queues/q/messages", &json!({})).await;
    let taken = take(url).await.body;
    let number = |value: &Value| value.as_i64().expect("a token");
    Backed {
        delivery: taken["claim"].as_str().expect("a delivery").to_owned(),
        token: number(&held["token"]),
        term: number(&elected["token"]),
        etcd_token: number(&etcd["holder"]["token"]),
        repeated_token: number(&repeat(url, "").await.body["token"]),
        holder,
        waiter,
        idle,
    }
}

async fn assert_superseded(url: &str, backed: &Backed, started: Instant) {
    assert_eq!(write_fenced(url, "pay", backed.token).await, 412);
    let term = format!("If-Match: \"{}\"\r\n", backed.term);
    let proclaimed = call(url, "PUT /v1/elections/e/value", &term, &json!(1)).await;
    assert_eq!(proclaimed.status, 412, "{proclaimed:?}");
    for session in [&backed.holder, &backed.waiter] {
        let claim = claim_id(session);
        for line in [
            format!("POST /v1/sessions/{session}/keepalive"),
            format!("GET /v1/locks/pay/claims/{claim}"),
            format!("GET /v1/locks/pay/claims/{claim}?wait=1s"),
            format!("PUT /v1/locks/pay/claims/{claim}"),
            format!("PUT /v1/locks/other/claims/{claim}"),
            format!("DELETE /v1/locks/pay/claims/{claim}"),
            format!("DELETE /v1/elections/e/candidates/{claim}"),
        ] {
            assert_eq!(status(url, &line).await, 404, "{line}");
        }
        // A client that gives up on its session must not free the lock early.
        status(url, &format!("DELETE /v1/sessions/{session}?lost=true")).await;
        let lease = i64::from_str_radix(session, 16).expect("a lease ID");
        let lock = json!({"name": "YQ==", "lease": lease}).to_string();
        let locked = request(url, "POST", "/v3/lock/lock", "", &lock).await;
        let error = &locked.expect("a response").body["error"];
        assert_eq!(error, "etcdserver: requested lease not found");
        let keys = succeed(url, "GET /v1/kv?prefix=a%2F", &Value::Null).await;
        assert_eq!(keys["items"], json!([]));
        let body = json!({"ID": lease}).to_string();
        let renewed = exchange(url, "POST", "/v3/lease/keepalive", "", &body).await;
        let renewed = renewed.expect("a response");
        assert!(
            renewed.contains(r#""ID""#) && !renewed.contains("TTL"),
            "{renewed}"
        );
    }
    for headers in ["", &format!("If-Match: \"{}\"\r\n", backed.repeated_token)] {
        assert_eq!(repeat(url, headers).await.body["code"], "claim-lost");
    }
    let retried = take(url).await;
    assert!(retried.status >= 400, "{retried:?}");
    let ack = format!("DELETE /v1/queues/q/claims/{}", backed.delivery);
    assert_eq!(status(url, &ack).await, 404);
    let history = succeed(url, "GET /v1/elections/e/history", &Value::Null).await;
    assert_eq!(history["holds"], json!([]));
    let lock = succeed(url, "GET /v1/locks/pay", &Value::Null).await;
    assert_eq!(lock["holder"]["restored"], true);
    let keepalive = format!("POST /v1/sessions/{}/keepalive", backed.idle);
    assert_eq!(status(url, &keepalive).await, 200);
    assert!(write_fenced(url, "etcd", backed.etcd_token).await < 300);

    let waiter = claim_id(&backed.waiter);
    let broken = format!("DELETE /v1/locks/pay/claims/{waiter}?force=true");
    assert_eq!(status(url, &broken).await, 204);
    let next = succeed(
        url,
        "POST /v1/locks/pay/claims",
        &json!({"ttl": "9s", "wait": "25s"}),
    )
    .await;
    assert!(started.elapsed() >= Duration::from_secs(6));
    assert!(next["token"].as_i64() > Some(backed.etcd_token), "{next}");
}

#[tokio::test]
async fn restored_claims_only_block_their_locks() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let backed = claim_everything(&server.url).await;
    let save = format!("snapshot save backup --endpoints {}", server.url);
    quorate(dir.path(), &save).succeeds();
    server.kill();
    quorate(dir.path(), "snapshot restore backup --data-dir restored").succeeds();
    let restored = dir.path().join("restored");
    // The marks have to survive a restart.
    Server::start(&restored, &[]).kill();
    let started = Instant::now();
    let server = Server::start(&restored, &[]);
    assert_superseded(&server.url, &backed, started).await;
}

#[tokio::test]
async fn only_a_forced_close_ends_a_restored_session() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let claim = json!({"ttl": "10m"});
    let claim = succeed(&server.url, "POST /v1/locks/a/claims", &claim).await;
    let session = claim["session"].as_str().expect("a session");
    let save = format!("snapshot save backup --endpoints {}", server.url);
    quorate(dir.path(), &save).succeeds();
    server.kill();
    quorate(dir.path(), "snapshot restore backup --data-dir restored").succeeds();
    let server = Server::start(&dir.path().join("restored"), &[]);

    let end = format!("session end {session} --endpoints {}", server.url);
    quorate(dir.path(), &end).fails_with("--force");
    let lock = succeed(&server.url, "GET /v1/locks/a", &Value::Null).await;
    assert_eq!(lock["holder"]["restored"], true);
    quorate(dir.path(), &format!("{end} --force")).succeeds();
    assert!(Some(acquire(&server.url, "a").await) > claim["token"].as_i64());
}

#[tokio::test]
async fn recovered_claims_only_block_their_locks() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let backed = claim_everything(&server.url).await;
    server.kill();
    quorate(
        dir.path(),
        &format!("recover --data-dir {}", data.display()),
    )
    .succeeds();
    let started = Instant::now();
    let server = Server::start(&data, &[]);
    assert_superseded(&server.url, &backed, started).await;
}

#[tokio::test]
async fn id_of_restored_session_can_be_used_again() {
    let (dir, data) = fresh();
    let server = Server::start(&data, &[]);
    let (open, settings) = ("PUT /v1/sessions/1f", json!({"ttl": "10m"}));
    let claim = format!("PUT /v1/locks/pay/claims/{}", claim_id("1f"));
    succeed(&server.url, open, &settings).await;
    succeed(&server.url, &claim, &json!({})).await;
    let save = format!("snapshot save backup --endpoints {}", server.url);
    quorate(dir.path(), &save).succeeds();
    server.kill();
    quorate(dir.path(), "snapshot restore backup --data-dir restored").succeeds();
    let server = Server::start(&dir.path().join("restored"), &[]);
    assert_eq!(call(&server.url, open, "", &settings).await.status, 409);
    succeed(&server.url, "POST /v3/lease/revoke", &json!({"ID": 0x1f})).await;
    succeed(&server.url, open, &settings).await;
    let token = succeed(&server.url, &claim, &json!({})).await["token"].as_i64();
    assert!(write_fenced(&server.url, "pay", token.expect("a token")).await < 300);
}

#[tokio::test]
async fn jump_does_not_make_compaction_by_revisions_drop_history() {
    let (_dir, data) = fresh();
    let flags = [
        "--auto-compaction-mode=revision",
        "--auto-compaction-retention=6",
    ];
    let server = Server::start(&data, &flags);
    for value in 0..10 {
        let written = client(&server.url).put(put("k", value.to_string())).await;
        written.expect("a write");
    }
    acquire(&server.url, "a").await;
    server.terminate().await;
    // Compaction by revisions runs at startup, and then every five minutes.
    let server = Server::start(&data, &flags);
    server.logged("compacted history").await;
    assert_eq!(status(&server.url, "GET /v1/kv/k?revision=5").await, 410);
    assert_eq!(status(&server.url, "GET /v1/kv/k?revision=6").await, 200);
}

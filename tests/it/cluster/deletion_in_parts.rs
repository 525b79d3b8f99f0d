//! Tests `quorate del --in-parts`, which deletes ranges that exceed the budget for a single write.

use std::ops::Range;
use std::process::Command;

use etcd_client::pb::RangeRequest;
use etcd_client::request::{get_prefix, put, then_put, txn};
use etcd_client::{Client, Config};
use testkit::TIMEOUT;
use testkit_process::{Cluster, Outcome, Process, quorate};

const DELETE: &str = "del --prefix old/ --in-parts";

fn command(cluster: &Cluster, line: &str) -> Command {
    let mut command = quorate(&cluster.members[0].data, line);
    command.env("ETCDCTL_ENDPOINTS", cluster.client_urls().join(","));
    command
}

fn connect(cluster: &Cluster) -> Client {
    let config = Config {
        request_timeout: TIMEOUT,
        ..Config::at(cluster.client_urls())
    };
    Client::new(config).expect("valid settings")
}

/// Writes numbered keys under `old/`.
async fn fill(cluster: &Cluster, numbers: Range<u32>) {
    let client = connect(cluster);
    let puts: Vec<_> = numbers
        .map(|n| then_put(put(format!("old/{n:05}"), "v")))
        .collect();
    for puts in puts.chunks(100) {
        let write = async || client.txn(txn([], puts, [])).await.ok();
        cluster.until("a write", write).await;
    }
}

/// Returns the number of keys under `old/`, or `None` if no member responds.
async fn count(client: &Client) -> Option<i64> {
    let request = RangeRequest {
        count_only: true,
        ..get_prefix("old/")
    };
    Some(client.range(request).await.ok()?.count)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delete_batches_shrink_to_budget_and_stay_in_range() {
    let cluster = Cluster::start(1, 0, &["--bcrypt-cost=4", "--max-write-work=10000"]).await;
    fill(&cluster, 0..2500).await;
    // These two values are too large to fit in the same part.
    for key in ["old/02400", "old/02401"] {
        let large = put(key, vec![0; 1_400_000]);
        connect(&cluster).put(large).await.expect("a put");
    }
    for line in [
        "put old before",
        "put old0 after",
        "user add root:secret",
        "user add bob:secret",
        "role add cleaner",
        "role grant-permission cleaner readwrite old/ --prefix",
        "user grant-role bob cleaner",
        "auth enable",
    ] {
        command(&cluster, line).succeeds();
    }
    let bob = |line: &str| command(&cluster, &format!("{line} --user=bob:secret"));
    bob("del --prefix old/").fails_with("--in-parts --prefix PREFIX");
    bob("del --prefix old --in-parts").fails_with("permission denied");
    bob(DELETE).arg("--prev-kv").fails_with("--prev-kv");
    bob("del --in-parts old/").fails_with("add --prefix");
    assert_eq!(
        bob("del old/00100 old/01100 --range --in-parts").succeeds(),
        "1000\n"
    );
    assert_eq!(bob(DELETE).succeeds(), "1500\n");
    let mut neighbours = command(&cluster, "del a --from-key --in-parts --user=root:secret");
    assert_eq!(neighbours.succeeds(), "2\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delete_in_parts_survives_failover_and_is_repeatable_when_quota_is_full() {
    const KEYS: u32 = 6_000;
    // Keep the alarm raised so that every part runs into it.
    let flags = ["--quota-backend-bytes=160000", "--quota-auto-disarm=false"];
    let mut cluster = Cluster::start(3, 0, &flags).await;
    fill(&cluster, 0..KEYS).await;
    let client = connect(&cluster);
    let is_full = async || {
        client.put(put("new", vec![0; 100_000])).await.err()?;
        let status = command(&cluster, "status").output().ok()?.stdout;
        String::from_utf8_lossy(&status)
            .contains("del --in-parts --prefix PREFIX")
            .then_some(())
    };
    cluster.until("the advice for a full store", is_full).await;

    let leader = cluster.leader().await;
    let mut deletion = Process::new(cluster.members[0].data.with_file_name("del.log"));
    deletion
        .spawn(&mut command(&cluster, DELETE))
        .expect("the program runs");
    let has_begun = async || count(&client).await.filter(|left| *left < KEYS.into());
    cluster.until("the first part", has_begun).await;
    cluster.members[leader].kill();
    assert!(deletion.ended().await.success());
    assert_eq!(count(&client).await, Some(0));

    assert_eq!(command(&cluster, DELETE).succeeds(), "0\n");
    command(&cluster, "put new value").fails_with("database space exceeded");
    cluster.start_member(leader);
    cluster.agree().await;
}

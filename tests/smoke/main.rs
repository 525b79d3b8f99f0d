//! Tests the four main use cases, failover, and a restart against three real processes.
//!
//! These are the only process tests that a plain `cargo test` runs, so they need to be fast and
//! can't depend on external tools. The thorough tests, with load and a faulty network, are in
//! `tests/it`.

use std::collections::BTreeMap;
use std::time::Duration;

use client::{BoxError, Builder, Quorate};
use etcd_client::request::{get, put, watch};
use serde_json::json;
use testkit::TIMEOUT;
use testkit_process::{Cluster, http};
use tokio::sync::watch as latest;
use tokio::time::timeout;

const MEMBERS: [usize; 3] = [0, 1, 2];

#[tokio::test]
async fn lock_handoff_across_members_increases_fencing_token() {
    with_cluster(async |cluster| {
        let (first, second) = (sdk(cluster, 0), sdk(cluster, 1));
        let held = first.lock("job").await?;
        let token = held.token();
        assert!(second.try_lock("job").await?.is_none());

        held.release().await?;
        assert!(second.lock("job").await?.token() > token);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn every_member_reports_elected_leader() {
    with_cluster(async |cluster| {
        let candidate = sdk(cluster, 0);
        let _term = candidate.election("worker").campaign("10.0.0.7").await?;
        for member in MEMBERS {
            let leader = sdk(cluster, member).election("worker").leader().await?;
            assert_eq!(leader.ok_or("no leader")?.value(), b"10.0.0.7");
        }
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn config_subscriber_receives_next_release() {
    with_cluster(async |cluster| {
        let (publisher, follower) = (sdk(cluster, 0), sdk(cluster, 1));
        publisher
            .publish("shop/prod", json!({"color": "blue"}))
            .await?;
        let (sender, mut color) = latest::channel(String::new());
        let _settings = follower
            .config::<BTreeMap<String, String>>("shop/prod")
            .apply(move |values| Ok(sender.send(values["color"].clone())?))
            .await?;
        assert_eq!(*color.borrow(), "blue");

        publisher
            .publish("shop/prod", json!({"color": "green"}))
            .await?;
        color.wait_for(|color| color == "green").await?;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn api_page_and_openapi_document_are_served() {
    with_cluster(async |cluster| {
        let url = &cluster.members[0].client_url;
        let page = http::exchange(url, "GET", "/docs", "", "").await?;
        assert!(page.starts_with("HTTP/1.1 200") && page.contains("<html"));
        let document = http::request(url, "GET", "/openapi.json", "", "").await?;
        assert_eq!(document.status, 200);
        let mut paths = document.body["paths"].as_object().ok_or("no paths")?.keys();
        assert!(paths.any(|path| path.starts_with("/v1/locks/")));
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn grpc_put_reaches_readers_and_watchers_on_other_members() {
    with_cluster(async |cluster| {
        let mut watcher = grpc(cluster, 1).watch(watch("hello")).await?;
        grpc(cluster, 0).put(put("hello", "world")).await?;

        let read = grpc(cluster, 2).range(get("hello")).await?;
        assert_eq!(read.kvs[0].value, "world");
        let event = loop {
            if let Some(event) = watcher.next().await?.events.pop() {
                break event;
            }
        };
        assert_eq!(event.kv.ok_or("no key")?.value, "world");
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn held_lock_survives_leader_crash() {
    with_cluster(async |cluster| {
        let leader = cluster.leader().await;
        let holder = sdk(cluster, leader);
        let held = holder.lock("job").await?;

        cluster.members[leader].kill();
        let rival = sdk(cluster, cluster.leader().await);
        assert!(rival.try_lock("job").await?.is_none());
        // The release would fail if we had lost the lock. The request also has to reach one of the
        // other members.
        let token = held.token();
        held.release().await?;
        assert!(rival.lock("job").await?.token() > token);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn acknowledged_put_survives_full_cluster_crash() {
    with_cluster(async |cluster| {
        grpc(cluster, 0).put(put("hello", "world")).await?;

        for member in MEMBERS {
            cluster.members[member].kill();
        }
        start_members(cluster).await;
        for member in MEMBERS {
            let read = grpc(cluster, member).range(get("hello")).await?;
            assert_eq!(read.kvs[0].value, "world");
        }
        Ok(())
    })
    .await;
}

async fn with_cluster(test: impl AsyncFnOnce(&mut Cluster) -> Result<(), BoxError>) {
    let mut cluster = Cluster::prepare(MEMBERS.len(), 0, &[]).await;
    cluster.bypass_network();
    start_members(&mut cluster).await;
    // This timeout is only here to catch hangs.
    timeout(Duration::from_secs(120), Box::pin(test(&mut cluster)))
        .await
        .expect("the test ends")
        .expect("each call succeeds");
}

/// Starts every member on its existing data, and waits until each one can serve a read.
async fn start_members(cluster: &mut Cluster) {
    for member in MEMBERS {
        cluster.start_member(member);
    }
    for member in MEMBERS {
        let client = grpc(cluster, member);
        let read = async || client.range(get("any")).await.ok();
        cluster.until("a read", read).await;
    }
}

/// Returns a client for the recipes API. It connects to the member `first` and fails over to the
/// others.
fn sdk(cluster: &Cluster, first: usize) -> Quorate {
    let mut urls = cluster.client_urls();
    urls.rotate_left(first);
    Builder::default()
        .endpoints(urls)
        .endpoints_in_order(true)
        // Use a TTL long enough that a stalled machine can't cost us a lock.
        .ttl(Duration::from_secs(120))
        .timeout(TIMEOUT)
        .build()
        .expect("valid settings")
}

/// Returns a client for the etcd API. It only talks to the given member.
fn grpc(cluster: &Cluster, member: usize) -> etcd_client::Client {
    testkit_process::client(&cluster.members[member].client_url)
}

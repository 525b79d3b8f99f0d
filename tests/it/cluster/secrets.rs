//! Tests that configuration secrets are never written to disk in plaintext, and that a member
//! reports the ones it can't decrypt.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use testkit_process::Cluster;
use testkit_process::http::request;

const SET: &str = "/v1/configs/shop/prod";
const SECRET: &str = "Zq8-swordfish-Xw3";
const PUBLIC: &str = "Kj5-mackerel-Vb7";

/// Each attempt encrypts the secret again, which would make the two attempts look like different
/// commands.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_with_secrets_is_published_once_across_failover() {
    let dir = tempfile::tempdir().expect("a temporary folder");
    let key = dir.path().join("key");
    fs::write(&key, "5a".repeat(32)).expect("a file");
    let flag = format!("--config-secret-key-file={}", key.display());
    let mut cluster = Cluster::start(3, 0, &[&flag]).await;
    let release = json!({"changes": {"password": SECRET, "user": PUBLIC}, "secret": ["password"]});
    let release = release.to_string();
    let leader = cluster.leader().await;
    let first = send(&cluster, leader, "POST", "/releases", &release).await;
    cluster.members[leader].kill();

    let other = (leader + 1) % 3;
    assert_eq!(
        send(&cluster, other, "POST", "/releases", &release).await,
        first
    );
    let live = send(&cluster, other, "GET", "?secrets=reveal", "").await;
    assert_eq!(live["version"], 1);
    assert_eq!(live["values"]["password"], SECRET);
    cluster.members[other].kill();
    assert!(
        contains(&cluster.members[other].data, PUBLIC),
        "the search can find a value"
    );
    for number in [leader, other] {
        assert!(!contains(&cluster.members[number].data, SECRET));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_names_member_that_cannot_decrypt_live_secrets() {
    let dir = tempfile::tempdir().expect("a temporary folder");
    let key = dir.path().join("key");
    fs::write(&key, "5a".repeat(32)).expect("a file");
    let flag = format!("--config-secret-key-file={}", key.display());
    let mut cluster = Cluster::start(3, 0, &[&flag]).await;
    let release = json!({"changes": {"password": SECRET}, "secret": ["password"]});
    send(&cluster, 0, "POST", "/releases", &release.to_string()).await;
    send(&cluster, 2, "GET", "?secrets=reveal", "").await;

    cluster.members[2].kill();
    fs::write(&key, "6b".repeat(32)).expect("a file");
    cluster.start_member(2);
    let warning = format!(
        "secrets can't be decrypted on {}\"",
        cluster.members[2].name
    );
    let url = &cluster.members[0].client_url;
    let health = async || {
        let reply = request(url, "GET", "/v1/cluster", "", "").await.ok()?;
        Some(reply.body["health"].to_string())
    };
    let warned = async || health().await.filter(|text| text.contains(&warning));
    let text = cluster.until("the warning", warned).await;
    assert!(!text.contains("shop"), "other tenants can read {text}");
    let logged = async || {
        cluster.members[2]
            .output()
            .contains("shop/prod in default")
            .then_some(())
    };
    cluster.until("the log entry", logged).await;

    // Older releases still contain the secret, but only the live one matters.
    let path = format!("{SET}/releases");
    let delete = async || {
        let headers = "Idempotency-Key: two\r\n";
        let reply = request(url, "POST", &path, headers, r#"{"delete": ["password"]}"#).await;
        reply.ok().filter(|reply| reply.status < 300)
    };
    cluster.until("the deletion", delete).await;
    let cleared = async || {
        let text = health().await?;
        let is_clear = !text.contains("decrypted") && !text.contains("unreachable");
        (is_clear && text.contains("accepting writes")).then_some(())
    };
    cluster.until("the warning to clear", cleared).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_checks_secrets_in_release_that_is_rolling_out() {
    let dir = tempfile::tempdir().expect("a temporary folder");
    let key = dir.path().join("key");
    fs::write(&key, "5a".repeat(32)).expect("a file");
    let flag = format!("--config-secret-key-file={}", key.display());
    let mut cluster = Cluster::start(3, 0, &[&flag]).await;
    cluster.members[2].kill();
    fs::write(&key, "6b".repeat(32)).expect("a file");
    cluster.start_member(2);

    // A rollout needs a client that has reported its status.
    let url = &cluster.members[0].client_url;
    let post = async |path: &str, body: &str| {
        let attempt = async || {
            let reply = request(url, "POST", path, "", body).await;
            reply.ok().filter(|reply| reply.status < 300)
        };
        cluster.until(path, attempt).await.body
    };
    let first = post(&format!("{SET}/releases"), r#"{"changes": {"a": 1}}"#).await;
    let session = post("/v1/sessions", r#"{"ttl": "1h"}"#).await;
    let report =
        json!({"session": session["id"], "version": first["version"], "status": "applied"});
    send(&cluster, 0, "PUT", "/clients/web-1", &report.to_string()).await;

    let release = json!({
        "changes": {"password": SECRET},
        "secret": ["password"],
        "rollout": {"canaries": ["web-1"], "bake": "24h"},
    });
    let published = send(&cluster, 0, "POST", "/releases", &release.to_string()).await;
    let rollout = send(&cluster, 0, "GET", "/rollout", "").await;
    assert_eq!(rollout["state"], "running", "{published}");
    cluster.wait_for_log(2, "shop/prod in default").await;
}

/// Sends a request, retrying until the member is available.
async fn send(cluster: &Cluster, member: usize, method: &str, path: &str, body: &str) -> Value {
    let url = &cluster.members[member].client_url;
    let path = format!("{SET}{path}");
    let attempt = async || {
        let reply = request(url, method, &path, "Idempotency-Key: one\r\n", body).await;
        reply.ok().filter(|reply| reply.status < 500)
    };
    cluster.until(&path, attempt).await.body
}

/// Returns whether a file contains `text`. Directories are searched recursively.
fn contains(path: &Path, text: &str) -> bool {
    if path.is_dir() {
        let mut entries = fs::read_dir(path).expect("a folder");
        return entries.any(|entry| contains(&entry.expect("an entry").path(), text));
    }
    String::from_utf8_lossy(&fs::read(path).expect("a file")).contains(text)
}

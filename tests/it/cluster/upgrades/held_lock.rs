//! Holds one lock for a whole test, with a second session waiting for it.
//!
//! The load's clients hold their locks only briefly and tolerate losing them, so they can't tell us
//! whether a lock survived.

use std::time::Duration;

use serde_json::Value;
use testkit_process::{Cluster, http};
use tokio::task::JoinSet;

const LOCK: &str = "/v1/locks/upgrade";

/// The test outlasts this TTL, so the sessions only survive if their keepalives work.
const SESSION: &str = r#"{"ttl":"20s"}"#;

const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct HeldLock {
    holder: String,
    waiter: String,
    token: i64,
    _keepalives: JoinSet<()>,
}

impl HeldLock {
    pub(super) async fn acquire(cluster: &Cluster) -> Self {
        let mut keepalives = JoinSet::new();
        let mut claim = async |body| {
            let session = call(cluster, 0, "POST", "/v1/sessions", "", SESSION).await;
            let session = session["id"].as_str().expect("a session ID").to_owned();
            keepalives.spawn(keep_alive(cluster.client_urls(), session.clone()));
            let claim = call(cluster, 0, "PUT", &claim_path(LOCK, &session), "", body).await;
            (session, claim["token"].as_i64())
        };
        let (holder, token) = claim("{}").await;
        let (waiter, _) = claim(r#"{"wait":"0s","keep_position":true}"#).await;
        Self {
            holder,
            waiter,
            token: token.expect("a fencing token"),
            _keepalives: keepalives,
        }
    }

    /// Asserts that the member reports the original holder, fencing token, and waiter, and that it
    /// accepts a keepalive and a fenced write from the holder.
    pub(super) async fn assert_held(&self, cluster: &Cluster, member: usize) {
        let lock = call(cluster, member, "GET", LOCK, "", "").await;
        assert_eq!(lock["holder"]["session"], self.holder, "{lock}");
        assert_eq!(lock["holder"]["token"], self.token, "{lock}");
        assert_eq!(lock["queue"][0]["session"], self.waiter, "{lock}");
        let keepalive = keepalive_path(&self.holder);
        call(cluster, member, "POST", &keepalive, "", "").await;

        // The fenced write acquires another lock, because the history checker would reject a write
        // to any other key that it didn't record.
        let other = claim_path("/v1/locks/fenced", &self.holder);
        let fence = format!("If-Lock: \"upgrade\";token={}\r\n", self.token);
        call(cluster, member, "PUT", &other, &fence, "{}").await;
        call(cluster, member, "DELETE", &other, "", "").await;
    }

    /// Releases the lock, and asserts that the waiter acquires it with a higher fencing token.
    pub(super) async fn release_to_waiter(self, cluster: &Cluster) {
        let claim = claim_path(LOCK, &self.holder);
        let token = format!("If-Match: \"{}\"\r\n", self.token);
        call(cluster, 0, "DELETE", &claim, &token, "").await;
        let lock = call(cluster, 0, "GET", LOCK, "", "").await;
        let holder = &lock["holder"];
        assert_eq!(holder["session"], self.waiter, "{lock}");
        assert!(holder["token"].as_i64() > Some(self.token), "{lock}");
    }
}

/// Sends keepalives to each member in turn. We ignore the results, since members are often down and
/// [`HeldLock::assert_held`] will notice a lost session.
async fn keep_alive(urls: Vec<String>, session: String) {
    let path = keepalive_path(&session);
    for url in urls.iter().cycle() {
        let keepalive = http::request(url, "POST", &path, "", "");
        let _ = tokio::time::timeout(2 * KEEPALIVE_INTERVAL, keepalive).await;
        tokio::time::sleep(KEEPALIVE_INTERVAL).await;
    }
}

/// Resends a request while the member is unavailable, and asserts that it then succeeds.
async fn call(
    cluster: &Cluster,
    member: usize,
    method: &str,
    path: &str,
    headers: &str,
    body: &str,
) -> Value {
    let url = &cluster.members[member].client_url;
    let send = async || {
        let reply = http::request(url, method, path, headers, body).await.ok()?;
        (reply.status < 500 && reply.status != 429).then_some(reply)
    };
    let reply = cluster.until(path, send).await;
    assert!(reply.status < 300, "{method} {path}: {reply:?}");
    reply.body
}

fn claim_path(lock: &str, session: &str) -> String {
    format!("{lock}/claims/{}", http::claim_id(session))
}

fn keepalive_path(session: &str) -> String {
    format!("/v1/sessions/{session}/keepalive")
}

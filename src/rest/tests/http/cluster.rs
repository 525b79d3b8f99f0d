//! Tests the cluster status endpoints, which report member health, traffic, and the caller's
//! identity.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use serde_json::{Value, json};
use testkit::Poller;

use crate::access::call;
use crate::issuers::{provider, token};
use crate::support::{Issuer, RestMember, joined, log_in, seconds, secured};

#[tokio::test]
async fn member_reports_health_and_traffic() {
    let member = RestMember::start().await;
    let cluster = member.client.get("/v1/cluster").await.expect(200);
    let own = &cluster["members"][0];
    assert_eq!(
        (&own["reachable"], &own["behind"]),
        (&json!(true), &json!(0))
    );
    assert!(own["store_bytes"].as_u64() > Some(0), "{own}");
    let disk =
        ["free_bytes", "total_bytes"].map(|field| own["disk"][field].as_u64().expect("a number"));
    assert!(disk[0] <= disk[1] && disk[1] > 0, "{own}");
    let times = [&own["started_at"], &cluster["leader_since"]]
        .map(|time| time.as_str().expect("a time").to_owned());
    assert!(times[0] <= times[1], "{cluster}");
    assert_eq!(
        (own.get("round_trip"), own.get("unreachable_since")),
        (None, None),
        "a member does not call itself"
    );
    member.stop().await;
}

#[tokio::test]
#[ignore = "slow: waits for a 5-second sampling interval"]
async fn traffic_endpoint_counts_requests() {
    let member = RestMember::start().await;
    let client = member.client;
    let sum = |counts: &Value| {
        counts
            .as_array()
            .expect("counts")
            .iter()
            .filter_map(Value::as_u64)
            .sum::<u64>()
    };
    client.put("/v1/kv/a", "1").await.expect(201);
    let poller = Poller::start();
    // Each data point covers 5 seconds, and the earlier ones are empty.
    let traffic = loop {
        let traffic = client.get("/v1/cluster/traffic").await.expect(200);
        if sum(&traffic["writes"]) > 0 && sum(&traffic["requests"]) > 0 {
            break traffic;
        }
        poller.wait(&traffic.to_string()).await;
    };
    for counts in ["requests", "writes", "failed", "p99"] {
        assert_eq!(
            traffic[counts].as_array().expect("counts").len(),
            180,
            "{counts}"
        );
    }
    let cluster = client.get("/v1/cluster").await.expect(200);
    assert_eq!(
        (&traffic["step"], &traffic["members"]),
        (&json!("5s"), &json!([cluster["served_by"]]))
    );
    assert_eq!(sum(&traffic["failed"]), 0, "{traffic}");
    let p99: Vec<&Value> = traffic["p99"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|p99| !p99.is_null())
        .collect();
    assert!(
        !p99.is_empty() && p99.iter().all(|p99| seconds(p99) > 0.0),
        "{traffic}"
    );
    member.stop().await;
}

#[tokio::test]
async fn callers_can_read_their_identity() {
    let open = RestMember::start().await;
    assert_eq!(
        open.client.get("/v1/me").await.expect(200),
        json!({"authentication": false})
    );
    open.stop().await;

    let issuer = Issuer::limited_to("pay");
    let member = secured(issuer.access_tokens()).await;
    let client = member.client;
    let request = async |token: &str| {
        client
            .call(Method::GET, "/v1/me", &[("authorization", token)], "")
            .await
            .expect(200)
    };
    let svc = request(&log_in(&member, "svc").await).await;
    assert_eq!(
        svc,
        json!({
            "authentication": true,
            "user": "svc",
            "roles": ["svc"],
            "readable": [key_range("/default/", "/default0")],
        })
    );
    let mut subject = request(&issuer.token("ci-7", "locks:read kv:read")).await;
    let expires_at = subject["expires_at"].take();
    assert!(expires_at.as_str().expect("a time").ends_with('Z'));
    assert!(
        subject["subject"]
            .as_str()
            .expect("a text")
            .contains("ci-7"),
        "{subject}"
    );
    assert_eq!(
        (&subject["namespaces"], subject.get("user")),
        (&json!(["pay"]), None)
    );
    assert_eq!(subject["scopes"], json!(["kv:read", "locks:read"]));
    for path in ["/v1/me", "/v1/cluster", "/v1/cluster/traffic"] {
        client.get(path).await.problem(401, "unauthenticated");
    }
    member.stop().await;
}

#[tokio::test]
async fn identity_lists_readable_ranges_unless_caller_has_full_access() {
    let rules = json!([
        {"match": {"roles": "eu"}, "namespace": "pay", "prefix": "eu-", "scopes": ["config:read"]},
        {"match": {"roles": "eu"}, "keys": ["app/"], "scopes": ["kv:read"]},
        {"match": {"roles": "admin"}, "scopes": ["cluster:admin"]},
    ]);
    let issuer = provider()
        .with("raw_keys", json!(true))
        .with("cluster_admin", json!(true))
        .with("rules", rules);
    let member = secured(issuer.access_tokens()).await;
    let readable = async |token: String| {
        let me = call(member.client, &token, Method::GET, "/v1/me", "").await;
        me.expect(200).get("readable").cloned()
    };
    assert_eq!(
        readable(token(&issuer, json!({"roles": ["eu"]}))).await,
        Some(json!([
            key_range("/pay/_meta/config/eu-", "/pay/_meta/config/eu."),
            key_range("/pay/_sessions/", "/pay/_sessions0"),
            key_range("/pay/config/eu-", "/pay/config/eu."),
            key_range("app/", "app0"),
        ]))
    );
    let admin = token(&issuer, json!({"roles": ["admin"]}));
    assert_eq!(readable(admin).await, None);
    let nobody = log_in(&member, "nobody").await;
    assert_eq!(readable(nobody).await, Some(json!([])));
    member.stop().await;
}

fn key_range(key: &str, range_end: &str) -> Value {
    json!({"key": STANDARD.encode(key), "range_end": STANDARD.encode(range_end)})
}

#[tokio::test]
async fn revision_bump_does_not_disrupt_holders_waiters_or_watchers() {
    const CLAIMS: &str = "/v1/locks/job/claims";
    let member = RestMember::start().await;
    let client = member.client;
    let holder = client.post(CLAIMS, r#"{"ttl":"5m"}"#).await;
    holder.expect(201);
    let waiter = tokio::spawn(client.post(CLAIMS, r#"{"ttl":"5m","wait":"1m"}"#));
    client.until_waiting("job", 1).await;
    let mut live = client.watch("prefix=a/", &[]).await;
    assert_eq!(live.line().await, "retry: 2000");
    let cursor = live.expect("snapshot").await.id;

    let raised = client.post("/v1/cluster/revision/raise", "").await;
    assert_eq!(raised.status, 204);
    let raised: i64 = raised.header("revision").parse().unwrap();
    assert!((1 << 40..1 << 52).contains(&raised), "{raised}");

    let written = client.put("/v1/kv/a/1", "1").await.expect(201);
    assert!(written["mod_revision"].as_i64().unwrap() > raised);
    let mut resumed = client
        .watch("prefix=a/", &[("last-event-id", &cursor)])
        .await;
    assert_eq!(resumed.line().await, "retry: 2000");
    for mut events in [live, resumed] {
        let change = events.expect("change").await;
        assert_eq!(change.data["revision"], written["mod_revision"]);
    }
    let claim = client.get(holder.header("location")).await.expect(200);
    assert_eq!(claim["state"], "held");
    assert_eq!(claim["token"], holder.json()["token"]);
    client.delete(holder.header("location")).await;
    assert_eq!(joined(waiter).await.expect(201)["state"], "held");
    member.stop().await;
}

//! Tests namespace quotas: what they limit, which errors they return at the limit, and which
//! requests they never reject.

use http::Method;
use model::{AuthCommand, Identity, Quota, ROOT, SetQuota};
use serde_json::{Value, json};
use testkit::Poller;

use crate::service_tokens::external;
use crate::support::{Client, Issuer, RestMember, secured};
use crate::tenants::User;

async fn set(client: Client, namespace: &str, quota: &Value) -> Value {
    client
        .put(
            &format!("/v1/namespaces/{namespace}/quota"),
            &quota.to_string(),
        )
        .await
        .expect(200)
}

#[tokio::test]
async fn tenant_over_quota_is_rejected_with_advice() {
    let member = RestMember::start().await;
    let client = member.client;
    client
        .put("/v1/ns/pay/counters/a", r#"{"value":1}"#)
        .await
        .expect(200);
    assert_eq!(
        client.get("/v1/namespaces/pay").await.expect(200),
        json!({"name": "pay"})
    );
    let tenant = set(client, "pay", &json!({"keys": 2, "sessions": 1})).await;
    assert_eq!(tenant["quota"], json!({"keys": 2, "sessions": 1}));
    assert_eq!(tenant["usage"]["keys"], 1);

    let session = client
        .post("/v1/ns/pay/sessions", r#"{"ttl":"5m"}"#)
        .await
        .expect(201);
    let rejected = client
        .put("/v1/ns/pay/counters/b", r#"{"value":1}"#)
        .await
        .problem(429, "quota-exceeded");
    assert_eq!(rejected["violated-policies"], json!(["keys"]));
    let detail = rejected["detail"].as_str().expect("a text");
    assert!(
        detail.contains("limited to 2 keys") && detail.contains("raise the quota"),
        "{detail}"
    );
    // The quota applies to every API, but only in this namespace.
    let put = r#"{"key":"L3BheS9jb3VudGVycy9i"}"#;
    let headers = [("content-type", "application/json")];
    assert_eq!(
        client
            .send_request(Method::POST, "/v3/kv/put", &headers, put)
            .await
            .status,
        429
    );
    client
        .put("/v1/counters/b", r#"{"value":1}"#)
        .await
        .expect(200);

    set(client, "pay", &json!({"sessions": 1})).await;
    let rejected = client
        .post("/v1/ns/pay/sessions", r#"{"ttl":"5m"}"#)
        .await
        .problem(429, "quota-exceeded");
    assert_eq!(rejected["violated-policies"], json!(["sessions"]));
    client
        .delete(&format!(
            "/v1/ns/pay/sessions/{}",
            session["id"].as_str().expect("an id")
        ))
        .await
        .expect(204);
    client
        .post("/v1/ns/pay/sessions", r#"{"ttl":"5m"}"#)
        .await
        .expect(201);

    client.delete("/v1/namespaces/pay/quota").await.expect(204);
    client
        .post("/v1/ns/pay/sessions", r#"{"ttl":"5m"}"#)
        .await
        .expect(201);
    member.stop().await;
}

#[tokio::test]
async fn quota_error_blames_caller_when_per_subject_limit_is_exceeded() {
    let member = RestMember::start().await;
    let client = member.client;
    set(
        client,
        "default",
        &json!({"writes_per_second_per_subject": 0}),
    )
    .await;
    let rejected = client
        .put("/v1/counters/a", r#"{"value":1}"#)
        .await
        .problem(429, "quota-exceeded");
    let detail = rejected["detail"].as_str().expect("a detail");
    assert!(detail.starts_with("you have exceeded"), "{detail}");
    assert!(detail.contains("0 writes per second"), "{detail}");
    assert!(!detail.contains("try again"), "{detail}");
    member.stop().await;
}

#[tokio::test]
async fn rate_limit_headers_reflect_writes_but_not_keepalives() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = client.session().await;
    set(
        client,
        "default",
        &json!({"writes_per_second": 1, "writes_per_second_per_subject": 1000}),
    )
    .await;
    let first = client.put("/v1/counters/a", r#"{"value":1}"#).await;
    first.expect(200);
    assert_eq!(
        first.header("ratelimit-policy"),
        r#""writes-of-subject";q=1000;w=1, "writes";q=1;w=1"#
    );
    assert_eq!(
        first.header("ratelimit"),
        r#""writes-of-subject";r=999;t=1, "writes";r=0;t=1"#
    );
    // Send two more requests concurrently, against a limit of one write per second.
    let write = || client.put("/v1/counters/a", r#"{"value":1}"#);
    let (one, other) = tokio::join!(write(), write());
    let rejected = if one.status == 429 { one } else { other };
    assert_eq!(
        rejected.problem(429, "quota-exceeded")["violated-policies"],
        json!(["writes"])
    );
    assert_eq!(rejected.header("retry-after"), "1");
    for _ in 0..5 {
        client
            .post(&format!("/v1/sessions/{session}/keepalive"), "")
            .await
            .expect(200);
        client.get("/v1/counters/a").await.expect(200);
    }
    client
        .delete(&format!("/v1/sessions/{session}"))
        .await
        .expect(204);
    member.stop().await;
}

#[tokio::test]
async fn streams_and_waiters_count_toward_quota_while_open() {
    let member = RestMember::start().await;
    let client = member.client;
    set(client, "default", &json!({"streams": 1, "waiters": 0})).await;
    let path = "/v1/elections/a/events";
    let mut first = client.events(Method::GET, path, &[]).await;
    first.expect("no-leader").await;
    assert_eq!(first.headers["ratelimit"], r#""streams";r=0"#);
    assert_eq!(
        first.headers["ratelimit-policy"],
        r#""streams";q=1;qu="concurrent-requests""#
    );
    assert_eq!(
        client.get(path).await.problem(429, "quota-exceeded")["violated-policies"],
        json!(["streams"])
    );
    let claimed = client
        .post("/v1/locks/a/claims", r#"{"ttl":"5m","wait":"1s"}"#)
        .await;
    assert_eq!(
        claimed.problem(429, "quota-exceeded")["violated-policies"],
        json!(["waiters"])
    );
    drop(first);
    let poller = Poller::start();
    while client
        .send_request(Method::HEAD, path, &[], "")
        .await
        .status
        == 429
    {
        poller.wait("the slot has to become free").await;
    }
    member.stop().await;
}

#[tokio::test]
async fn namespaces_are_discovered_from_their_keys() {
    let member = RestMember::start().await;
    let client = member.client;
    for key in [
        "/pay-old/a",
        "/pay/a",
        "/pay/b",
        "/shop/a",
        "/not one/a",
        "/none",
        "none/a",
        "//a",
    ] {
        client
            .call(
                Method::PUT,
                &format!("/v1/kv/{}", key.replace('/', "%2F").replace(' ', "%20")),
                &[],
                "",
            )
            .await
            .expect(201);
    }
    set(client, "empty", &json!({})).await;
    let names = |page: &Value| -> Vec<String> {
        let all = page["items"].as_array().expect("a list").iter();
        all.map(|namespace| namespace["name"].as_str().expect("a name").to_owned())
            .collect()
    };
    let all = client.get("/v1/namespaces").await.expect(200);
    assert_eq!(names(&all), ["empty", "pay-old", "pay", "shop"]);
    let mut paged = Vec::new();
    let mut path = "/v1/namespaces?limit=1".to_owned();
    loop {
        let page = client.get(&path).await.expect(200);
        paged.extend(names(&page));
        let Some(token) = page["next_page_token"].as_str() else {
            break;
        };
        path = format!("/v1/namespaces?limit=1&page_token={token}");
    }
    assert_eq!(paged, names(&all));
    client
        .put("/v1/namespaces/-/quota", "{}")
        .await
        .problem(400, "invalid-request");
    member.stop().await;
}

/// Taking a message writes an extra key, but it's also how space gets freed.
#[tokio::test]
async fn queue_can_be_drained_in_full_namespace() {
    let member = RestMember::start().await;
    let client = member.client;
    set(client, "pay", &json!({"keys": 4})).await;
    let jobs = "/v1/ns/pay/queues/jobs";
    let mut sent = 0;
    while client
        .call(Method::POST, &format!("{jobs}/messages"), &[], "job")
        .await
        .status
        == 201
    {
        sent += 1;
    }
    assert!(sent > 0);
    for _ in 0..sent {
        let delivery = client
            .post(&format!("{jobs}/claims"), r#"{"ttl":"1m"}"#)
            .await
            .expect(201);
        client
            .delete(&format!(
                "{jobs}/claims/{}",
                delivery["claim"].as_str().expect("a text")
            ))
            .await
            .expect(204);
    }
    client
        .call(Method::POST, &format!("{jobs}/messages"), &[], "job")
        .await
        .expect(201);
    member.stop().await;
}

/// If denied requests counted, an outsider could block a tenant and learn its quota.
#[tokio::test]
async fn denied_requests_from_strangers_do_not_consume_quota() {
    let member = secured(None).await;
    let quota = Quota {
        writes_per_second: Some(1),
        ..Quota::default()
    };
    let change = SetQuota {
        namespace: "alice".into(),
        quota: Some(quota),
    };
    member
        .handle()
        .namespaces()
        .set_quota(Identity::cluster(), change)
        .await
        .expect("the cluster may");
    let count = r#"{"value":1}"#;
    for name in ["svc", "reader", "nobody"] {
        let outsider = User::create(&member, name).await;
        for _ in 0..3 {
            outsider
                .call(Method::PUT, "/v1/ns/alice/counters/a", count)
                .await
                .problem(403, "permission-denied");
        }
    }
    User::create(&member, "alice")
        .await
        .call(Method::PUT, "/v1/ns/alice/counters/a", count)
        .await
        .expect(200);
    member.stop().await;
}

/// A token for watching configs can open sessions, so it does have some write permission in the
/// namespace.
#[tokio::test]
async fn denied_writes_and_waiting_reads_cannot_exhaust_quota() {
    let issuer = Issuer::limited_to("pay");
    let member = secured(issuer.access_tokens()).await;
    let quota = Quota {
        writes_per_second: Some(1),
        waiters: Some(4),
        ..Quota::default()
    };
    let change = SetQuota {
        namespace: "pay".into(),
        quota: Some(quota),
    };
    member
        .handle()
        .namespaces()
        .set_quota(Identity::cluster(), change)
        .await
        .expect("the cluster may");
    let [watcher, owner] =
        ["config:read", "sync:admin"].map(|scope| User::with(&member, issuer.token(scope, scope)));
    let count = r#"{"value":1}"#;
    for _ in 0..3 {
        watcher
            .call(Method::PUT, "/v1/ns/pay/counters/a", count)
            .await
            .problem(403, "permission-denied");
    }
    owner
        .call(Method::PUT, "/v1/ns/pay/counters/a", count)
        .await
        .expect(200);
    let read = owner
        .call(Method::GET, "/v1/ns/pay/barriers/a?wait=0s", "")
        .await;
    assert_eq!(
        read.header("ratelimit-policy"),
        r#""waiters";q=3;qu="concurrent-requests""#
    );
    member.stop().await;
}

#[tokio::test]
async fn stored_responses_use_no_quota() {
    let member = RestMember::start().await;
    let client = member.client;
    set(client, "pay", &json!({"keys": 3})).await;
    let post = async |path: &str, number: u8| {
        let path = format!("/v1/ns/pay/queues/a/{path}");
        let key = format!("{path}-{number}");
        let headers = [
            ("content-type", "application/json"),
            ("idempotency-key", &key),
        ];
        let response = client
            .call(Method::POST, &path, &headers, r#"{"ttl":"10m"}"#)
            .await;
        response.expect(201);
        response
    };
    for number in 0..5 {
        post("messages", number).await;
        client
            .delete(post("claims", number).await.header("location"))
            .await
            .expect(204);
    }
    let usage = client.get("/v1/namespaces/pay").await.expect(200)["usage"].take();
    assert_eq!((&usage["keys"], &usage["bytes"]), (&json!(0), &json!(0)));
    let listed = client
        .send_request(Method::POST, "/v3/lease/leases", &[], "{}")
        .await;
    assert_eq!(
        listed.expect(200)["leases"],
        Value::Null,
        "no client sees their leases"
    );
    member.stop().await;
}

#[tokio::test]
async fn admin_config_changes_bypass_write_rate_limit() {
    const SET: &str = "/v1/configs/shop/prod";
    const RELEASE: &str = r#"{"changes":{"a":1}}"#;
    let member = RestMember::start().await;
    let client = member.client;
    let releases = format!("{SET}/releases");
    client.post(&releases, RELEASE).await.expect(201);
    let session = client.connect_fleet(SET, &["web"]).await;
    let exhausted = json!({"writes_per_second": 0, "writes_per_second_per_subject": 0});
    set(client, "default", &exhausted).await;
    for action in ["abort", "promote"] {
        let rollout = r#"{"changes":{"a":2},"rollout":{}}"#;
        client.post(&releases, rollout).await.expect(201);
        client
            .post(&format!("{SET}/rollout/{action}"), "")
            .await
            .expect(200);
    }
    let report = json!({"session": session, "version": 3, "status": "applied"}).to_string();
    client
        .put(&format!("{SET}/clients/web"), &report)
        .await
        .expect(429);

    let mut services = Vec::new();
    for (scope, prefix, status) in [
        ("config:admin", "shop/", 201),
        ("config:admin", "other/", 429),
        ("config:publish", "shop/", 429),
    ] {
        let request = json!({"name": "ci", "scopes": [scope], "prefix": prefix, "widen": true});
        services.push((
            external(&member, String::new()).create(request).await,
            status,
        ));
    }
    member.handle().auth().ensure_root("password").await;
    for (service, status) in services {
        service
            .send(r#"POST configs/shop/prod/releases {"rollback_to":1}"#)
            .await
            .expect(status);
    }
    member.stop().await;
}

#[tokio::test]
async fn root_is_the_only_password_user_exempt_from_the_write_rate_limit() {
    let member = secured(None).await;
    let promotion = AuthCommand::UserGrantRole {
        user: "nobody".to_owned(),
        role: ROOT.to_owned(),
    };
    member
        .handle()
        .auth()
        .change(Identity::cluster(), promotion)
        .await
        .expect("allowed");
    let root = User::create(&member, "nobody").await;
    let alice = User::create(&member, "alice").await;
    root.call(
        Method::PUT,
        "/v1/namespaces/alice/quota",
        r#"{"writes_per_second":0}"#,
    )
    .await
    .expect(200);
    for (user, status) in [(&root, 201), (&alice, 429)] {
        user.call(
            Method::POST,
            "/v1/ns/alice/configs/a/b/releases",
            r#"{"changes":{}}"#,
        )
        .await
        .expect(status);
    }
    root.call(Method::PUT, "/v1/ns/alice/counters/a", r#"{"value":1}"#)
        .await
        .expect(429);
    member.stop().await;
}

#[tokio::test]
async fn client_can_report_a_failure_to_a_rollout_even_when_quotas_are_exhausted() {
    const SET: &str = "/v1/configs/shop/prod";
    for quota in ["keys", "bytes", "writes_per_second"] {
        let member = RestMember::start().await;
        let client = member.client;
        let releases = format!("{SET}/releases");
        client
            .post(&releases, r#"{"changes":{}}"#)
            .await
            .expect(201);
        let session = client.connect_fleet(SET, &["web"]).await;
        client
            .post(&releases, r#"{"changes":{},"rollout":{}}"#)
            .await
            .expect(201);
        set(client, "default", &json!({quota: 0})).await;
        let report = json!({"session": session, "version": 2, "status": "failed"}).to_string();
        client
            .put(&format!("{SET}/clients/web"), &report)
            .await
            .expect(200);
        let rollout = client.get(&format!("{SET}/rollout")).await.expect(200);
        assert_eq!(rollout["state"], "rolled-back", "{quota}");
        client
            .put(&format!("{SET}/clients/new"), &report)
            .await
            .expect(429);
        member.stop().await;
    }
}

#[tokio::test]
async fn rollout_can_finish_in_full_namespace() {
    const SET: &str = "/v1/configs/shop/prod";
    let member = RestMember::start().await;
    let client = member.client;
    let releases = format!("{SET}/releases");
    client
        .post(&releases, r#"{"changes":{}}"#)
        .await
        .expect(201);
    client.connect_fleet(SET, &["web"]).await;
    client
        .post(&releases, r#"{"changes":{},"rollout":{}}"#)
        .await
        .expect(201);
    set(client, "default", &json!({"bytes": 0})).await;
    client
        .post(&format!("{SET}/rollout/promote"), "")
        .await
        .expect(200);
    member.stop().await;
}

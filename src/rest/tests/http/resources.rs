//! Tests the list of all resources, which covers every kind, can be searched by name, and only
//! shows what the caller is allowed to read.

use http::Method;
use serde_json::{Value, json};

use crate::support::{Client, KEEP, RestMember, SUFFIX, log_in, secured};

const NONE: [&str; 0] = [];

/// Runs a search and returns each result as `kind name`.
async fn found(client: Client, query: &str) -> Vec<String> {
    labels(
        &client
            .get(&format!("/v1/resources?{query}"))
            .await
            .expect(200),
    )
}

fn labels(page: &Value) -> Vec<String> {
    let items = page["items"].as_array().expect("items").iter();
    items
        .map(|item| {
            format!(
                "{} {}",
                item["kind"].as_str().expect("text"),
                item["name"].as_str().expect("text")
            )
        })
        .collect()
}

/// Creates many kinds of resources, and returns the ID of the session that holds them. The session
/// is named `billing-7`.
async fn fill(client: Client) -> String {
    let session = client
        .post("/v1/sessions", r#"{"ttl":"5m","name":"billing-7"}"#)
        .await
        .expect(201);
    let session = session["id"].as_str().expect("a text").to_owned();
    client
        .put(
            &format!("/v1/locks/invoices%2Fmay/claims/{session}.{SUFFIX}"),
            "",
        )
        .await
        .expect(201);
    client
        .put("/v1/semaphores/licences", r#"{"limit":5}"#)
        .await
        .expect(201);
    client
        .put(
            &format!("/v1/semaphores/licences/claims/{session}.{SUFFIX}"),
            r#"{"permits":2}"#,
        )
        .await
        .expect(201);
    client
        .put(
            &format!("/v1/rw-locks/catalogue/claims/{session}.{SUFFIX}"),
            r#"{"mode":"shared"}"#,
        )
        .await
        .expect(201);
    client
        .call(Method::POST, "/v1/queues/Invoices/messages", &[], "x")
        .await
        .expect(201);
    client
        .post("/v1/configs/shop/prod/releases", r#"{"changes":{"a":1}}"#)
        .await
        .expect(201);
    client
        .put("/v1/kv/%2Fdefault/kv/invoice", "1")
        .await
        .expect(201);
    client.put("/v1/kv/elsewhere", "1").await.expect(201);
    session
}

#[tokio::test]
async fn resource_list_includes_every_named_resource() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = fill(client).await;
    let all = client.get("/v1/resources").await.expect(200);
    let expected = [
        "locks invoices/may",
        "rw-locks catalogue",
        "semaphores licences",
        "queues Invoices",
        "configs shop/prod",
        "sessions billing-7",
        "kv /default/kv/invoice",
    ];
    assert_eq!(labels(&all), expected);
    let item = |at: usize| all["items"][at].clone();
    let lock = item(0);
    assert_eq!(lock["resource"], "/v1/locks/invoices%2Fmay");
    assert_eq!(
        (&lock["state"]["state"], &lock["state"]["holder"]["name"]),
        (&"held".into(), &"billing-7".into())
    );
    assert_eq!(
        item(1)["state"],
        json!({"mode": "shared", "holding": 1, "waiting": 0})
    );
    assert_eq!(
        item(2)["state"],
        json!({"limit": 5, "override_limit": 5, "used": 2, "holding": 1, "waiting": 0})
    );
    assert_eq!(
        (&item(3)["state"]["messages"], item(3)["state"].get("name")),
        (&json!(1), None)
    );
    assert_eq!(
        (&item(5)["state"], &item(6)["state"]),
        (&json!({"id": session, "ttl": "300s"}), &json!({}))
    );
    for item in all["items"].as_array().unwrap() {
        let resource = item["resource"].as_str().expect("a path");
        if item["kind"] != "configs" {
            client.get(resource).await.expect(200);
        }
    }
    assert_eq!(
        client.get("/v1/ns/shop/resources").await.expect(200)["items"],
        json!([])
    );
    member.stop().await;
}

#[tokio::test]
async fn name_search_is_case_insensitive() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = fill(client).await;
    let invoices = [
        "locks invoices/may",
        "queues Invoices",
        "kv /default/kv/invoice",
    ];
    assert_eq!(found(client, "match=INVOICE").await, invoices);
    assert_eq!(
        found(client, "match=invoice&kind=kv,queues").await,
        invoices[1..]
    );
    assert_eq!(
        found(client, "match=invoice&except=locks,sessions").await,
        invoices[1..]
    );
    assert_eq!(found(client, "match=Billing").await, ["sessions billing-7"]);
    assert_eq!(
        found(client, &format!("match={session}")).await,
        ["sessions billing-7"]
    );
    assert_eq!(found(client, "match=prod").await, ["configs shop/prod"]);
    assert_eq!(
        found(client, "match=default").await,
        NONE,
        "only names are searched"
    );
    for parameter in ["kind", "except"] {
        let path = format!("/v1/resources?{parameter}=locks,boats");
        let unknown = client.get(&path).await.problem(400, "invalid-request");
        assert!(
            unknown["detail"]
                .as_str()
                .expect("a text")
                .contains("boats"),
            "{unknown}"
        );
    }
    client
        .get("/v1/ns/-/resources")
        .await
        .problem(400, "invalid-request");
    member.stop().await;
}

#[tokio::test]
async fn resource_pages_resume_at_same_revision() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = fill(client).await;
    let all = client.get("/v1/resources").await.expect(200);
    let mut listed = Vec::new();
    let mut query = "limit=2".to_owned();
    loop {
        let page = client
            .get(&format!("/v1/resources?{query}"))
            .await
            .expect(200);
        assert_eq!(page["revision"], all["revision"]);
        listed.extend(page["items"].as_array().expect("items").clone());
        // Every page is read at the same revision, so this change won't show up.
        client
            .put(
                &format!("/v1/locks/{}/claims/{session}.{SUFFIX}", listed.len()),
                KEEP,
            )
            .await
            .expect(201);
        let Some(token) = page["next_page_token"].as_str() else {
            break;
        };
        client
            .get(&format!("/v1/resources?match=a&page_token={token}"))
            .await
            .problem(400, "invalid-request");
        query = format!("limit=2&page_token={token}");
    }
    assert_eq!(json!(listed), all["items"]);
    member.stop().await;
}

#[tokio::test]
async fn search_returns_only_readable_resources() {
    let member = secured(None).await;
    let client = member.client;
    let svc = log_in(&member, "svc").await;
    let alice = log_in(&member, "alice").await;
    let request = async |token: &str, method, path: &str, document: &'static str| {
        let headers = [
            ("authorization", token),
            ("content-type", "application/json"),
        ];
        client.call(method, path, &headers, document).await
    };
    request(
        &svc,
        Method::POST,
        "/v1/locks/pay/claims",
        r#"{"ttl":"5m"}"#,
    )
    .await
    .expect(201);
    let seen = request(&svc, Method::GET, "/v1/resources?kind=locks", "")
        .await
        .expect(200);
    assert_eq!(labels(&seen), ["locks pay"]);
    for query in ["", "?kind=locks", "?kind=sessions,kv"] {
        let rejected = request(&alice, Method::GET, &format!("/v1/resources{query}"), "").await;
        rejected.problem(403, "permission-denied");
    }
    assert_eq!(
        request(&alice, Method::GET, "/v1/ns/alice/resources", "")
            .await
            .expect(200)["items"],
        json!([])
    );
    member.stop().await;
}

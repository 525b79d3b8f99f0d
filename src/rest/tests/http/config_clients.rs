//! Tests the releases, failures, and timestamps in client reports.

use serde_json::{Value, json};

use crate::config_time::pass_stage;
use crate::support::{Client, RestMember};

const SET: &str = "/v1/configs/shop/prod";

async fn publish(client: Client, request: Value) {
    client
        .post(&format!("{SET}/releases"), &request.to_string())
        .await
        .expect(201);
}

async fn report(client: Client, session: &str, name: &str, version: u64) -> Value {
    let report = json!({"session": session, "version": version, "status": "applied"});
    client
        .put(&format!("{SET}/clients/{name}"), &report.to_string())
        .await
        .json()
}

#[tokio::test]
async fn list_counts_clients_that_failed_on_the_live_release() {
    let member = RestMember::start().await;
    let client = member.client;
    for size in [1, 2] {
        publish(client, json!({"changes": {"size": size}})).await;
    }
    let session = client.post("/v1/sessions", "{}").await.expect(201)["id"].take();
    for (name, version, status) in [
        ("old", 1, "failed"),
        ("fine", 2, "applied"),
        ("failed", 2, "failed"),
        ("rejected", 2, "rejected"),
    ] {
        let report = json!({"session": session, "version": version, "status": status});
        let path = format!("{SET}/clients/{name}");
        client.put(&path, &report.to_string()).await.expect(201);
    }
    let set = client.get("/v1/configs").await.expect(200)["items"][0].take();
    assert_eq!(
        (&set["clients"], &set["failed_clients"]),
        (&json!(4), &json!(2))
    );
    member.stop().await;
}

#[tokio::test]
async fn filter_for_lagging_clients_compares_each_with_its_expected_release() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = client.session().await;
    publish(client, json!({"changes": {}})).await;
    for name in ["web-1", "web-2", "web-3"] {
        report(client, &session, name, 1).await;
    }
    let list = async |query: &str| {
        client
            .get(&format!("{SET}/clients?{query}"))
            .await
            .expect(200)
    };
    let names = |list: &Value| -> Vec<String> {
        let clients = list["items"].as_array().expect("clients").iter();
        clients
            .map(|client| {
                format!(
                    "{} {}",
                    client["name"].as_str().unwrap(),
                    client["expected"]
                )
            })
            .collect()
    };
    let plan = json!({"canaries": ["web-1", "web-2"], "bake": "0s"});
    publish(client, json!({"changes": {}, "rollout": plan})).await;
    assert_eq!(
        names(&list("behind=true").await),
        ["web-1 2", "web-2 2"],
        "the rollout has not reached the third client"
    );
    assert_eq!(names(&list("behind=false").await), ["web-3 null"]);
    for name in ["web-1", "web-2"] {
        report(client, &session, name, 2).await;
    }
    pass_stage(client, &session, "canary").await;
    let left = list("behind=true").await;
    assert_eq!(
        (names(&left), &left["behind"]),
        (vec!["web-3 2".to_owned()], &json!(1))
    );
    assert_eq!(
        left["counts"],
        json!({"1": {"applied": 1}, "2": {"applied": 2}})
    );
    client
        .delete(&format!("/v1/sessions/{session}"))
        .await
        .expect(204);
    assert_eq!(
        list("").await["counts"],
        json!({}),
        "reports end with their sessions"
    );
    member.stop().await;
}

#[tokio::test]
async fn bake_time_starts_once_ninety_percent_of_clients_apply_the_release() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = client.session().await;
    publish(client, json!({"changes": {}})).await;
    for number in 0..12 {
        report(client, &session, &format!("web-{number}"), 1).await;
    }
    publish(client, json!({"changes": {}, "rollout": {}})).await;
    let rollout = async || client.get(&format!("{SET}/rollout")).await.expect(200);
    for number in 0..11 {
        assert_eq!(rollout().await.get("baking"), None);
        report(client, &session, &format!("web-{number}"), 2).await;
    }
    let baking = rollout().await;
    assert_eq!(baking["baking"], true);
    assert_eq!(baking["selected"], 12);
    let defaults = ["stage", "bake", "timeout", "max_failures"].map(|field| &baking[field]);
    assert_eq!(defaults, ["all", "60s", "600s", "0"]);
    member.stop().await;
}

#[tokio::test]
async fn only_listed_canaries_receive_release_first() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, json!({"changes": {}})).await;
    let names = ["web-1", "web-1~2", "canary-x7", "web-10", "web"];
    client.connect_fleet(SET, &names).await;
    let plan = json!({"canaries": ["web-1", "canary-*"]});
    publish(client, json!({"changes": {}, "rollout": plan})).await;
    for (name, version) in names.into_iter().zip([2, 2, 2, 1, 1]) {
        let read = client.get(&format!("{SET}?client={name}")).await;
        assert_eq!(read.expect(200)["version"], version, "{name}");
    }
    let rollout = client.get(&format!("{SET}/rollout")).await.expect(200);
    assert_eq!(rollout["selected"], 3);
    assert_eq!(rollout["canaries"], plan["canaries"]);
    member.stop().await;
}

#[tokio::test]
async fn unusable_canaries_are_rejected_before_publishing() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, json!({"changes": {}})).await;
    client.connect_fleet(SET, &["web-1", "web-1~2"]).await;
    let revision = member.handle().revision();
    for (canaries, status, code, advice) in [
        (vec!["web-1", "wbe-*"], 409, "no-clients", "wbe-*"),
        (vec!["*-1"], 409, "no-clients", "prefix followed by *"),
        (vec!["*"], 400, "invalid-request", "every client"),
        (vec![""], 400, "invalid-request", "expected a client name"),
        (vec!["web-1~2"], 400, "invalid-request", "share a name"),
        (vec!["web-1"; 65], 400, "invalid-request", "at most 64"),
    ] {
        let release = json!({"changes": {"a": 1}, "rollout": {"canaries": canaries}}).to_string();
        for path in ["release-checks", "releases"] {
            let response = client.post(&format!("{SET}/{path}"), &release).await;
            let detail = response.problem(status, code)["detail"].to_string();
            assert!(detail.contains(advice), "{path}: {detail}");
        }
    }
    assert_eq!(member.handle().revision(), revision);
    member.stop().await;
}

#[tokio::test]
async fn all_pages_of_the_client_list_come_from_the_same_revision() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = client.session().await;
    publish(client, json!({"changes": {}})).await;
    for name in ["b", "d"] {
        report(client, &session, name, 1).await;
    }
    let first = client
        .get(&format!("{SET}/clients?limit=1"))
        .await
        .expect(200);
    report(client, &session, "c", 1).await;
    let token = first["next_page_token"].as_str().expect("there is more");
    let second = client
        .get(&format!("{SET}/clients?limit=1&page_token={token}"))
        .await
        .expect(200);
    assert_eq!(
        (&first["items"][0]["name"], &second["items"][0]["name"]),
        (&json!("b"), &json!("d"))
    );
    assert_eq!(
        (&second["revision"], second.get("next_page_token")),
        (&first["revision"], None)
    );
    member.stop().await;
}

/// If we allowed this, a rollout would count the two processes as a single client.
#[tokio::test]
async fn two_processes_cannot_report_under_one_name() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, json!({"changes": {}})).await;
    let old = client.session().await;
    let new = client.session().await;
    let first = report(client, &old, "web-1", 1).await;
    assert_eq!(first["resource"], "/v1/configs/shop/prod/clients/web-1");
    assert!(first["since"].as_str().expect("a time").ends_with('Z'));
    let other = json!({"session": new, "version": 1, "status": "failed"}).to_string();
    let conflict = client
        .put(&format!("{SET}/clients/web-1"), &other)
        .await
        .problem(409, "client-conflict");
    assert!(
        conflict["detail"].as_str().expect("a text").contains(&old),
        "{conflict}"
    );
    client
        .delete(&format!("/v1/sessions/{old}"))
        .await
        .expect(204);
    client
        .put(&format!("{SET}/clients/web-1"), &other)
        .await
        .expect(201);
    member.stop().await;
}

/// After a rollback, the client reports an older release, but operators still need to see why it
/// failed.
#[tokio::test]
async fn client_failure_persists_until_newer_release_is_applied() {
    let member = RestMember::start().await;
    let client = member.client;
    for _ in 0..3 {
        publish(client, json!({"changes": {}})).await;
    }
    let session = client.session().await;
    let failed =
        json!({"session": session, "version": 2, "status": "failed", "error": "no memory"})
            .to_string();
    client
        .put(&format!("{SET}/clients/web-1"), &failed)
        .await
        .expect(201);
    for (version, kept) in [
        (1, json!({"version": 2, "error": "no memory"})),
        (3, Value::Null),
        (1, Value::Null),
    ] {
        let reported = report(client, &session, "web-1", version).await;
        assert_eq!(
            (&reported["last_failure"], &reported["status"]),
            (&kept, &json!("applied")),
            "{version}"
        );
    }
    member.stop().await;
}

#[tokio::test]
async fn session_can_report_only_in_its_own_namespace() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, json!({"changes": {}})).await;
    let elsewhere = client
        .post("/v1/ns/pay/sessions", r#"{"ttl":"1m"}"#)
        .await
        .expect(201);
    let report = json!({"session": elsewhere["id"], "version": 1, "status": "applied"}).to_string();
    client
        .put(&format!("{SET}/clients/web-1"), &report)
        .await
        .problem(404, "session-not-found");
    member.stop().await;
}

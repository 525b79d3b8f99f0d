//! Tests the content, history, and rollouts of config releases.

use http::Method;
use serde_json::{Value, json};

use crate::config_time::pass_stage;
use crate::support::{Client, RestMember, TestResponse};

const SET: &str = "/v1/configs/shop/prod";

async fn publish(client: Client, request: Value) -> TestResponse {
    client
        .post(&format!("{SET}/releases"), &request.to_string())
        .await
}

async fn live(client: Client) -> Value {
    client.get(&format!("{SET}/values")).await.expect(200)
}

/// Covers lines 14–18 of the API acceptance test.
#[tokio::test]
async fn config_can_be_published_updated_and_rolled_back() {
    let member = RestMember::start().await;
    let client = member.client;
    let missing = client.get(SET).await.problem(404, "config-not-found");
    let next_step = "nothing has been published yet; publish a release with \
        \"quorate config set shop/prod KEY=VALUE --ns default\" or \
        POST /v1/ns/default/configs/shop/prod/releases";
    assert_eq!(missing["detail"], next_step);

    let first = publish(
        client,
        json!({"changes": {"pool.size": 50, "colour": "red"}}),
    )
    .await
    .expect(201);
    assert_eq!(first["version"], 1);
    assert_eq!(
        live(client).await,
        json!({"colour": "red", "pool.size": 50})
    );

    let second = publish(client, json!({"changes": {"colour": "blue"}}))
        .await
        .expect(201);
    assert_eq!(
        (&second["version"], &second["base"]),
        (&json!(2), &json!(1))
    );
    assert_eq!(
        second["changes"],
        json!([{"op": "replace", "path": "/colour", "old": "red", "value": "blue"}])
    );

    let third = publish(client, json!({"rollback_to": 1})).await.expect(201);
    assert_eq!(
        (&third["version"], &third["rollback_to"]),
        (&json!(3), &json!(1))
    );
    assert_eq!(
        live(client).await,
        json!({"colour": "red", "pool.size": 50})
    );

    for set in ["shop/test", "other/prod"] {
        client
            .post(
                &format!("/v1/configs/{set}/releases"),
                r#"{"changes":{"a":1}}"#,
            )
            .await
            .expect(201);
    }
    let mut listed = Vec::new();
    let mut token = String::new();
    loop {
        let page = client
            .get(&format!("/v1/configs?limit=2{token}"))
            .await
            .expect(200);
        listed.extend(page["items"].as_array().expect("items").clone());
        let Some(next) = page["next_page_token"].as_str() else {
            break;
        };
        token = format!("&page_token={next}");
    }
    let urls: Vec<_> = listed
        .iter()
        .map(|config| config["resource"].as_str().expect("a path"))
        .collect();
    assert_eq!(
        urls,
        [
            "/v1/configs/other/prod",
            "/v1/configs/shop/prod",
            "/v1/configs/shop/test"
        ]
    );
    let prod = &listed[1];
    let test = &listed[2];
    assert_eq!(
        (&prod["app"], &prod["env"], &prod["version"]),
        (&json!("shop"), &json!("prod"), &json!(3))
    );
    assert!(prod["released_at"].as_str().expect("a time").ends_with('Z') && test["version"] == 1);
    member.stop().await;
}

#[tokio::test]
async fn config_list_includes_client_and_flag_counts() {
    let member = RestMember::start().await;
    let client = member.client;
    let listed = async || client.get("/v1/configs").await.expect(200)["items"][0].clone();
    let flag = json!({
        "state": "ENABLED",
        "variants": {"on": true, "off": false},
        "defaultVariant": "off"
    });
    publish(
        client,
        json!({"message": "first", "changes": {"beta": flag}}),
    )
    .await
    .expect(201);
    let session = client.connect_fleet(SET, &["web-1"]).await;
    publish(
        client,
        json!({"message": "try", "changes": {"a": 1}, "rollout": {}}),
    )
    .await
    .expect(201);
    let set = listed().await;
    assert_eq!(
        (&set["live"]["version"], &set["live"]["message"]),
        (&json!(1), &json!("first"))
    );
    assert_eq!(
        (&set["newest"]["version"], &set["newest"]["message"]),
        (&json!(2), &json!("try"))
    );
    assert_eq!([&set["clients"], &set["flags"]], [1, 1]);
    client
        .delete(&format!("/v1/sessions/{session}"))
        .await
        .expect(204);
    assert_eq!(listed().await["clients"], 0);
    member.stop().await;
}

#[tokio::test]
async fn release_history_survives_compaction() {
    let member = RestMember::start().await;
    let client = member.client;
    for value in ["1", "2", "3"] {
        publish(client, json!({"message": value, "changes": {"a": value}}))
            .await
            .expect(201);
    }
    let handle = member.handle();
    let now = member.handle().revision();
    handle
        .maintenance()
        .compact(model::Identity::default(), now, false)
        .await
        .expect("a compaction");
    publish(client, json!({"rollback_to": 1})).await.expect(201);
    assert_eq!(live(client).await, json!({"a": "1"}));
    let list = client
        .get(&format!("{SET}/releases?limit=3"))
        .await
        .expect(200);
    let versions: Vec<_> = list["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|release| &release["version"])
        .collect();
    assert_eq!(versions, [4, 3, 2]);
    assert_eq!(
        (&list["items"][0]["live"], &list["items"][0]["item_count"]),
        (&json!(true), &json!(1))
    );
    let token = list["next_page_token"].as_str().expect("there is more");
    let rest = client
        .get(&format!("{SET}/releases?limit=3&page_token={token}"))
        .await
        .expect(200);
    assert_eq!(
        (&rest["items"][0]["version"], rest.get("next_page_token")),
        (&json!(1), None)
    );
    assert_eq!(
        client.get(&format!("{SET}/releases/2")).await.expect(200)["values"],
        json!({"a": "2"})
    );
    let diff = async |query: &str| client.get(&format!("{SET}/releases/{query}")).await;
    assert_eq!(
        diff("3/diff?against=1").await.header("content-type"),
        "application/json-patch+json"
    );
    assert_eq!(
        diff("3/diff?against=1").await.json(),
        json!([{"op": "replace", "path": "/a", "old": "1", "value": "3"}])
    );
    assert_eq!(
        diff("1/diff").await.json(),
        json!([{"op": "add", "path": "/a", "value": "1"}])
    );
    publish(client, json!({"rollback_to": 9}))
        .await
        .problem(404, "config-not-found");
    member.stop().await;
}

#[tokio::test]
async fn concurrent_releases_lose_no_changes() {
    let member = RestMember::start().await;
    let client = member.client;
    let releases = ["a", "b", "c", "d"].map(|key| publish(client, json!({"changes": {key: 1}})));
    for response in futures::future::join_all(releases).await {
        response.expect(201);
    }
    assert_eq!(live(client).await, json!({"a": 1, "b": 1, "c": 1, "d": 1}));
    member.stop().await;
}

#[tokio::test]
async fn changes_are_relative_to_live_release() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, json!({"changes": {"a": 1, "b": 1}}))
        .await
        .expect(201);
    publish(client, json!({"changes": {"a": 2}}))
        .await
        .expect(201);
    assert_eq!(live(client).await, json!({"a": 2, "b": 1}));
    let next = publish(client, json!({"changes": {"b": null}}))
        .await
        .expect(201);
    assert_eq!(
        (&next["base"], &next["changes"]),
        (
            &json!(2),
            &json!([{"op": "remove", "path": "/b", "old": 1}])
        )
    );
    let patch = client.get(&format!("{SET}/releases/3/diff")).await.json();
    assert_eq!(patch, json!([{"op": "remove", "path": "/b", "old": 1}]));
    member.stop().await;
}

#[tokio::test]
async fn conditional_publish_rejects_version_conflict() {
    let member = RestMember::start().await;
    let client = member.client;
    let path = format!("{SET}/releases");
    let publish_if = async |name: &str, value: &str| {
        let headers = [("content-type", "application/json"), (name, value)];
        client
            .call(Method::POST, &path, &headers, r#"{"changes":{}}"#)
            .await
    };
    publish_if("if-none-match", "*").await.expect(201);
    let conflict = publish_if("if-none-match", "*")
        .await
        .problem(412, "version-conflict");
    assert_eq!(conflict["current_version"], 1);
    assert_eq!(
        publish_if("if-match", "\"1\"").await.header("etag"),
        "\"2\""
    );
    publish_if("if-match", "\"1\"")
        .await
        .problem(412, "version-conflict");
    member.stop().await;
}

#[tokio::test]
async fn failed_rollout_discards_its_values_but_a_key_it_made_secret_stays_secret() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, json!({"changes": {"timeout": 5, "pin": 1}}))
        .await
        .expect(201);
    let session = client.connect_fleet(SET, &["web-1"]).await;
    let bad = json!({"changes": {"timeout": 0, "pin": 2}, "secret": ["pin"], "rollout": {}});
    publish(client, bad).await.expect(201);
    let report = json!({"session": session, "version": 2, "status": "failed"});
    client
        .put(&format!("{SET}/clients/web-1"), &report.to_string())
        .await
        .expect(200);
    let rollout = client.get(&format!("{SET}/rollout")).await.expect(200);
    assert_eq!(rollout["state"], "rolled-back");
    publish(client, json!({"changes": {"pin": 3}}))
        .await
        .expect(201);
    let next = client.get(SET).await.expect(200);
    assert_eq!(next["values"], json!({"timeout": 5}));
    assert_eq!(next["secrets"], json!(["pin"]));
    let rollback = json!({"rollback_to": 2, "rollback_secrets": "restore"});
    publish(client, rollback).await.expect(201);
    assert_eq!(live(client).await, json!({"timeout": 0}));
    member.stop().await;
}

#[tokio::test]
async fn rollback_can_change_every_item_of_largest_release() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, json!({"changes": {}})).await.expect(201);
    let all: Value = (0..10_000).map(|number| (number.to_string(), 1)).collect();
    publish(client, json!({"changes": all})).await.expect(201);
    for (version, values) in [(1, json!({})), (2, all)] {
        publish(client, json!({"rollback_to": version}))
            .await
            .expect(201);
        assert_eq!(live(client).await, values);
    }
    member.stop().await;
}

#[tokio::test]
async fn single_request_replaces_active_rollout() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, json!({"changes": {"checkout": true, "pool": 1}}))
        .await
        .expect(201);
    client.connect_fleet(SET, &["web-1"]).await;
    publish(client, json!({"changes": {"pool": 2}, "rollout": {}}))
        .await
        .expect(201);
    let rejected = publish(client, json!({"changes": {"checkout": false}})).await;
    assert_eq!(
        rejected.problem(409, "rollout-active")["current_version"],
        2
    );
    let urgent = json!({"changes": {"checkout": false}, "abort_rollout": true});
    let release = publish(client, urgent).await.expect(201);
    assert_eq!([&release["version"], &release["base"]], [3, 1]);
    let aborted = client.get(&format!("{SET}/rollout")).await.expect(200);
    assert_eq!(aborted["state"], "aborted");
    assert_eq!(live(client).await, json!({"checkout": false, "pool": 1}));
    member.stop().await;
}

#[tokio::test]
async fn rollout_advances_as_clients_report_their_status() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, json!({"changes": {"a": "1"}}))
        .await
        .expect(201);
    let session = client.connect_fleet(SET, &["web-1", "web-2"]).await;
    let roll_out = async |value: &str| {
        let plan = json!({"canaries": ["web-1"], "bake": "0s"});
        publish(client, json!({"changes": {"a": value}, "rollout": plan}))
            .await
            .expect(201)
    };
    roll_out("2").await;
    publish(client, json!({"changes": {}}))
        .await
        .problem(409, "rollout-active");
    let read = async |query: &str| {
        client
            .get(&format!("{SET}/values?{query}"))
            .await
            .expect(200)
    };
    assert_eq!(read("").await, json!({"a": "1"}));
    assert_eq!(read("client=web-1").await, json!({"a": "2"}));
    assert_eq!(read("client=web-2").await, json!({"a": "1"}));
    let report = async |name: &str, version: u64, status: &str| {
        let body = json!({"session": session, "version": version, "status": status});
        client
            .put(&format!("{SET}/clients/{name}"), &body.to_string())
            .await
    };
    report("web-1", 9, "applied")
        .await
        .problem(404, "config-not-found");
    let first = report("web-1", 2, "applied").await.expect(200);
    let again = report("web-1", 2, "applied").await.expect(200);
    assert_eq!(first, again, "a repetition changes nothing");
    let late = report("web-1", 2, "applying").await.expect(200);
    assert_eq!(first, late, "the response has the stored report");
    pass_stage(client, &session, "canary").await;
    assert_eq!(read("client=web-2").await, json!({"a": "2"}));
    assert_eq!(read("").await, json!({"a": "1"}));
    let rollout = async || client.get(&format!("{SET}/rollout")).await.expect(200);
    let running = rollout().await;
    assert_eq!(
        (&running["state"], &running["stage"], &running["applied"]),
        (&json!("running"), &json!("all"), &json!(1))
    );
    report("web-2", 2, "applied").await.expect(200);
    pass_stage(client, &session, "all").await;
    assert_eq!(read("").await, json!({"a": "2"}), "it is live");
    assert_eq!(rollout().await["state"], "completed");
    let control = async |action: &str| client.post(&format!("{SET}/rollout/{action}"), "").await;
    control("abort").await.problem(409, "rollout-ended");

    roll_out("3").await;
    control("abort?version=2")
        .await
        .problem(412, "version-conflict");
    assert_eq!(read("client=web-1").await, json!({"a": "3"}));
    report("web-1", 3, "failed").await.expect(200);
    assert_eq!(rollout().await["state"], "rolled-back");
    assert_eq!(read("client=web-1").await, json!({"a": "2"}));
    member.stop().await;
}

#[tokio::test]
async fn error_for_an_oversized_release_states_the_size_limit() {
    let member = RestMember::start().await;
    for (items, bytes, status, limit) in [
        (10_001, 1, 409, "10000 items"),
        (18, 100_000, 413, "--max-request-bytes"),
    ] {
        let item = |number| (format!("k{number}"), json!("x".repeat(bytes)));
        let changes: serde_json::Map<_, _> = (0..items).map(item).collect();
        let request = json!({"changes": changes}).to_string();
        let rejected = member
            .client
            .post("/v1/configs/shop/prod/releases", &request)
            .await
            .expect(status);
        assert!(rejected["detail"].to_string().contains(limit), "{rejected}");
    }
    member.stop().await;
}

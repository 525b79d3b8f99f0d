//! Export and import of configuration in each format.

use http::Method;
use recipes::config::ITEMS_MAX;
use serde_json::{Value, json};

use crate::support::{Client, RestMember, log_in, secured};

const SET: &str = "/v1/configs/shop/prod";

async fn put(client: Client, path: &str, value: &'static [u8]) {
    let written = client
        .call(Method::PUT, path, &[("content-type", "text/plain")], value)
        .await;
    assert!((200..300).contains(&written.status), "{path}");
}

#[tokio::test]
async fn every_export_can_be_imported() {
    let member = RestMember::start().await;
    let client = member.client;
    put(client, &format!("{SET}/draft/motd"), b"a\nb\n").await;
    put(client, &format!("{SET}/draft/raw"), b"\xff\x00").await;
    put(client, "/v1/configs/shop/test/draft/pool.size", b"50").await;
    put(client, "/v1/configs/other/test/draft/a", b"1").await;
    let before = client.get("/v1/configs:export").await.expect(200);
    let prod = json!({"app": "shop", "env": "prod", "values": {"motd": "a\nb\n"},
        "items": {"raw": {"value": "/wA=", "base64": true, "content_type": "text/plain"}}});
    assert_eq!(before["sets"][1], prod);
    for form in ["application/json", "application/yaml"] {
        let sent = client
            .call(Method::GET, "/v1/configs:export", &[("accept", form)], "")
            .await;
        assert_eq!((sent.status, sent.header("content-type")), (200, form));
        put(client, &format!("{SET}/draft/motd"), b"changed").await;
        client
            .delete("/v1/configs/shop/test/draft/pool.size")
            .await
            .expect(204);
        let path = "/v1/configs:import?mode=replace";
        client
            .call(
                Method::POST,
                path,
                &[("content-type", form)],
                sent.body.clone(),
            )
            .await
            .expect(200);
        assert_eq!(
            client.get("/v1/configs:export").await.expect(200),
            before,
            "{form}"
        );
    }
    let of_app = client.get("/v1/configs:export?app=shop").await.expect(200);
    assert_eq!(of_app["sets"].as_array().map(Vec::len), Some(2));
    member.stop().await;
}

#[tokio::test]
async fn an_import_adds_to_a_draft_or_replaces_it() {
    let member = RestMember::start().await;
    let client = member.client;
    // Neither the formatting of a JSON value nor a missing media type counts as a difference.
    let as_json = [("content-type", "application/json")];
    client
        .call(
            Method::PUT,
            &format!("{SET}/draft/limits"),
            &as_json,
            r#"{ "cpu": 2 }"#,
        )
        .await
        .expect(201);
    client
        .call(Method::PUT, &format!("{SET}/draft/a"), &[], "1")
        .await
        .expect(201);
    client
        .put(&format!("{SET}/schema"), r#"{"type":"object"}"#)
        .await
        .expect(204);
    let exported = client.get("/v1/configs:export?env=prod").await.expect(200);
    let import = async |query: &str| {
        let imported = client
            .post(
                &format!("/v1/configs:import?{query}"),
                &exported.to_string(),
            )
            .await
            .expect(200);
        imported["sets"][0].clone()
    };
    assert_eq!(import("mode=replace").await["changes"], json!([]));
    put(client, &format!("{SET}/draft/a"), b"2").await;
    put(client, &format!("{SET}/draft/d"), b"1").await;
    let dry = import("mode=replace&dry_run=true").await;
    let changes = json!([
        {"op": "replace", "path": "/a", "old": "2", "value": "1"},
        {"op": "remove", "path": "/d", "old": "1"}
    ]);
    assert_eq!((&dry["changes"], &dry["edited"]), (&changes, &Value::Null));
    assert_eq!(import("mode=merge").await["edited"]["replaced"], 1);
    let draft = async || {
        client
            .get(&format!("{SET}/draft?view=values"))
            .await
            .expect(200)
    };
    assert_eq!(
        draft().await,
        json!({"a": "1", "d": "1", "limits": {"cpu": 2}})
    );
    import("mode=replace").await;
    assert_eq!(draft().await, json!({"a": "1", "limits": {"cpu": 2}}));
    assert_eq!(
        client.get("/v1/configs:export?env=prod").await.expect(200),
        exported
    );
    member.stop().await;
}

#[tokio::test]
async fn an_import_that_changes_too_many_items_names_the_set_also_in_a_dry_run() {
    let member = RestMember::start().await;
    let import = async |query: &str, name: &str, items: usize| {
        let values: Value = (0..items)
            .map(|number| (format!("{name}{number}"), 1))
            .collect();
        let body = json!({"sets": [{"app": "shop", "env": "prod", "values": values}]});
        member
            .client
            .post(
                &format!("/v1/configs:import?mode=replace{query}"),
                &body.to_string(),
            )
            .await
    };
    import("", "old", 1).await.expect(200);
    import("&dry_run=true", "new", ITEMS_MAX - 1)
        .await
        .expect(200);
    for query in ["&dry_run=true", ""] {
        let problem = import(query, "new", ITEMS_MAX)
            .await
            .problem(409, "config-too-large");
        assert!(
            problem["detail"]
                .as_str()
                .expect("a text")
                .contains("shop/prod"),
            "{problem}"
        );
    }
    member.stop().await;
}

/// Parsing a body can take seconds.
#[tokio::test]
async fn the_member_parses_nothing_for_a_client_without_the_right_to_import() {
    let member = secured(None).await;
    for (user, query, status) in [
        ("nobody", "", 403),
        ("reader", "", 403),
        ("reader", "?dry_run=true", 400),
        ("svc", "", 400),
    ] {
        let token = log_in(&member, user).await;
        let headers = [
            ("authorization", token.as_str()),
            ("content-type", "application/yaml"),
        ];
        let path = format!("/v1/configs:import{query}");
        let response = member
            .client
            .call(Method::POST, &path, &headers, "no: [configuration")
            .await;
        assert_eq!(response.status, status, "{user} {query}: {response:?}");
    }
    member.stop().await;
}

#[tokio::test]
async fn an_invalid_import_is_refused_by_name() {
    let member = RestMember::start().await;
    let client = member.client;
    let import = async |form: &str, body: &'static str| {
        client
            .call(
                Method::POST,
                "/v1/configs:import",
                &[("content-type", form)],
                body,
            )
            .await
    };
    let typo = import(
        "application/yaml",
        "sets:\n- app: shop\n  env: prod\n  itms: {}\n",
    )
    .await;
    assert_eq!(typo.problem(400, "invalid-request")["line"], 4);
    import("text/plain", "sets: []")
        .await
        .problem(415, "unsupported-media-type");
    let twice = "sets:\n- {app: shop, env: prod, items: {}}\n- {app: shop, env: prod, items: {}}\n";
    let problem = import("application/yaml", twice)
        .await
        .problem(400, "invalid-request");
    assert_eq!(problem["detail"], "shop/prod appears twice");
    for (items, name) in [
        ("{values: {a: null}}", "a"),
        ("{values: {b: 1}, items: {b: {value: x}}}", "b"),
    ] {
        let set = items.replacen('{', "{app: shop, env: prod, ", 1);
        let body = format!("sets: [{set}]");
        let refused = client
            .call(
                Method::POST,
                "/v1/configs:import",
                &[("content-type", "application/yaml")],
                body,
            )
            .await;
        assert!(
            refused.problem(400, "invalid-request")["detail"]
                .as_str()
                .expect("a text")
                .starts_with(name)
        );
    }
    member.stop().await;
}

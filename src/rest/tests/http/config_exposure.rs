//! Tests that a key can't become secret with a value that's still readable in plaintext.

use serde_json::{Value, json};

use crate::support::{Client, RestMember, TestResponse};

const SET: &str = "/v1/configs/shop/prod";

async fn post(client: Client, path: &str, request: &Value) -> TestResponse {
    client
        .post(&format!("{SET}/{path}"), &request.to_string())
        .await
}

async fn release(client: Client, request: Value) -> Value {
    post(client, "releases", &request).await.expect(201)
}

#[tokio::test]
async fn first_secret_value_must_not_be_in_a_retained_release() {
    let member = RestMember::start().await;
    let client = member.client;
    release(client, json!({"changes": {"pin": 73914682, "user": "ann"}})).await;
    release(client, json!({"changes": {"pin": "swordfish"}})).await;
    for mut request in [
        json!({}),
        json!({"changes": {"pin": "swordfish"}}),
        json!({"changes": {"pin": 73914682}}),
        json!({"changes": {"pin": "73914682"}}),
        // This is "swordfish" with a line break.
        json!({"files": {"pin": "c3dvcmRmaXNoCg=="}}),
    ] {
        request["secret"] = json!(["pin"]);
        for path in ["release-checks", "releases"] {
            let response = post(client, path, &request).await;
            let problem = response.problem(409, "secret-exposed");
            assert_eq!(problem["keys"], json!(["pin"]), "{request}");
            let text = problem.to_string();
            assert!(!text.contains("swordfish") && !text.contains("73914682"));
        }
    }
    let listed = client.get(&format!("{SET}/releases")).await.expect(200);
    assert_eq!(listed["secret_keys"], json!([]));
    let fresh = json!({"changes": {"pin": "ann"}, "secret": ["pin"]});
    assert_eq!(release(client, fresh).await["version"], 3);
    member.stop().await;
}

#[tokio::test]
async fn caller_only_has_to_insist_once() {
    let member = RestMember::start().await;
    let client = member.client;
    release(client, json!({"changes": {"pin": 1}})).await;
    let request = json!({"changes": {"pin": 1}, "secret": ["pin"]});
    let mut insisting = request.clone();
    insisting["allow_exposed"] = true.into();
    for request in [insisting, request] {
        assert_eq!(release(client, request).await["shown_in"], json!([1]));
        assert_eq!(client.get(SET).await.expect(200)["secrets"], json!(["pin"]));
    }
    member.stop().await;
}

#[tokio::test]
async fn value_in_an_aborted_rollout_counts_as_exposed() {
    let member = RestMember::start().await;
    let client = member.client;
    release(client, json!({"changes": {"size": 1}})).await;
    client.connect_fleet(SET, &["web-1"]).await;
    release(client, json!({"changes": {"pin": 1}, "rollout": {}})).await;
    let request = json!({"changes": {"pin": 1}, "secret": ["pin"], "abort_rollout": true});
    let response = post(client, "releases", &request).await;
    response.problem(409, "secret-exposed");
    let request = json!({"changes": {"pin": 2}, "secret": ["pin"], "abort_rollout": true});
    assert_eq!(release(client, request).await["version"], 3);
    member.stop().await;
}

#[tokio::test]
async fn value_is_exposed_under_any_spelling_of_its_key() {
    let member = RestMember::start().await;
    let client = member.client;
    let values =
        json!({"DB_PASSWORD": "a", "mq": {"host": "h", "password": "b"}, "pw": "\u{feff}c\r\n"});
    release(client, json!({"changes": values})).await;
    release(client, json!({"delete": ["DB_PASSWORD", "mq", "pw"]})).await;
    for (key, value) in [
        ("db.password", json!("a")),
        ("db", json!({"password": "a"})),
        ("mq.password", json!("b")),
        ("pw", json!("c")),
    ] {
        let request = json!({"changes": {key: value}, "secret": [key]});
        let response = post(client, "releases", &request).await;
        assert_eq!(
            response.problem(409, "secret-exposed")["keys"],
            json!([key])
        );
    }
    let rotated = json!({"mq": {"host": "h", "password": "new"}});
    release(client, json!({"changes": rotated, "secret": ["mq"]})).await;
    member.stop().await;
}

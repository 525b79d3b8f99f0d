//! Rollouts and time: steps with a minimum duration.

use http::Method;
use serde_json::{Value, json};

use crate::support::{Client, Events, RestMember};

const SET: &str = "/v1/configs/shop/prod";

async fn publish(client: Client, request: Value) {
    client
        .post(&format!("{SET}/releases"), &request.to_string())
        .await
        .expect(201);
}

async fn rollout(client: Client) -> Value {
    client.get(&format!("{SET}/rollout")).await.expect(200)
}

/// The event stream of a client that has applied the first release.
async fn follow(client: Client) -> Events {
    publish(client, json!({"changes": {"a": "1"}})).await;
    let mut events = client
        .events(Method::GET, &format!("{SET}/events"), &[])
        .await;
    events.expect("snapshot").await;
    events
}

#[tokio::test]
async fn a_step_bakes_before_the_next_begins() {
    let member = RestMember::start().await;
    let client = member.client;
    let mut events = follow(client).await;
    let session = client.session().await;
    let roll_out = async |version: u64, bake: &str| {
        let steps = json!([{"percent": 100, "min_acks": 1, "bake": bake}]);
        publish(
            client,
            json!({"changes": {"a": version}, "rollout": {"steps": steps}}),
        )
        .await;
        let report =
            json!({"session": session, "version": version, "status": "applied"}).to_string();
        client.put(&format!("{SET}/clients/web-1"), &report).await
    };
    roll_out(2, "720h").await;
    let baking = rollout(client).await;
    assert_eq!(
        (&baking["state"], &baking["baking"]),
        (&json!("running"), &json!(true))
    );
    assert_eq!(baking["steps"][0]["bake"], "2592000s");
    client
        .post(&format!("{SET}/rollout/abort"), "")
        .await
        .expect(200);
    roll_out(3, "5ms").await;
    assert_eq!(
        events.expect("release").await.data["version"],
        3,
        "only the end of the bake time can have advanced the rollout"
    );
    assert_eq!(rollout(client).await["state"], "completed");
    let endless = json!({"rollout": {"steps": [{"percent": 100, "min_acks": 1, "bake": "721h"}]}})
        .to_string();
    client
        .post(&format!("{SET}/releases"), &endless)
        .await
        .problem(400, "invalid-request");
    member.stop().await;
}

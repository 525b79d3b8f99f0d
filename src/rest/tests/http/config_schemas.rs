//! Tests that the server enforces the schemas it accepts, including those that 0.1 stored.

use configuration::item::plain_item;
use model::Identity;
use recipes::config::{Content, Publish};
use serde_json::{Value, json};

use crate::support::{Client, RestMember, TestResponse};

const SET: &str = "/v1/configs/shop/prod";

async fn publish(client: Client, request: Value) -> TestResponse {
    client
        .post(&format!("{SET}/releases"), &request.to_string())
        .await
}

/// Returns the first violation in a request that must be rejected.
async fn violation(client: Client, request: Value) -> Value {
    let response = publish(client, request).await;
    response.problem(422, "schema-violation")["errors"][0].take()
}

fn nested() -> Value {
    let size = json!({"type": "integer", "maximum": 100});
    json!({"properties": {"pool": {"type": "object", "properties": {"size": size}}}})
}

/// Publishes a first release with an oversized pool, without validating it against `schema`.
async fn store_unchecked(member: &RestMember, schema: &Value) {
    let content = Content {
        items: [("pool.size".to_owned(), plain_item(&json!(500)))].into(),
        schema: Some(schema.to_string()),
    };
    let command = Publish {
        set: "/default/config/shop/prod/".into(),
        content: content.write(),
        about: r#"{"item_count":1,"has_schema":true}"#.into(),
        base: None,
        not_secret: Vec::new(),
        expect: None,
        aborts: None,
        rollout: None,
    };
    let stored = member.handle().run(Identity::default(), command).await;
    stored.expect("a release");
}

#[tokio::test]
async fn nested_schema_checks_dotted_keys() {
    let member = RestMember::start().await;
    let client = member.client;
    let schema = json!({
        "$schema": "http://json-schema.org/draft-07/schema#",
        "allOf": [{"$ref": "#/definitions/settings"}],
        "definitions": {"settings": nested()},
    });
    let request = |size: Value| json!({"changes": {"pool.size": size}, "schema": schema});
    let too_large = violation(client, request(json!(500))).await;
    assert_eq!(too_large["pointer"], "/pool.size");
    publish(client, request(json!(50))).await.expect(201);
    let mistyped = violation(client, json!({"changes": {"pool.size": "50"}})).await;
    assert_eq!(
        mistyped["detail"],
        r#"value is not of type "integer" (found a string)"#
    );
    member.stop().await;
}

#[tokio::test]
async fn schema_checks_a_secret_when_it_is_written() {
    let member = RestMember::start().await;
    let client = member.client;
    let schema = json!({"properties": {"pin": {"type": "integer"}}});
    let first = json!({"changes": {"pin": 1}, "secret": ["pin"], "schema": schema});
    publish(client, first).await.expect(201);
    let found = violation(client, json!({"changes": {"pin": "swordfish"}})).await;
    assert_eq!(found["pointer"], "/pin");
    assert!(!found.to_string().contains("swordfish"), "{found}");
    // If this failed, the schema's author would learn something about the stored value.
    let probe = json!({"schema": {"properties": {"pin": {"minimum": 2}}}});
    publish(client, probe).await.expect(201);
    member.stop().await;
}

#[tokio::test]
async fn unenforced_schema_blocks_neither_rollbacks_nor_unrelated_changes() {
    let member = RestMember::start().await;
    let client = member.client;
    let mut schema = nested();
    schema["$schema"] = "https://example.com/dialect".into();
    store_unchecked(&member, &schema).await;
    publish(client, json!({"changes": {"pool.min": 1, "color": "red"}}))
        .await
        .expect(201);
    let found = violation(client, json!({"changes": {"pool.size": 600}})).await;
    assert_eq!(found["pointer"], "/pool.size");
    for request in [
        json!({"changes": {"pool.size": 500, "color": "blue"}, "schema": schema}),
        json!({"changes": {"pool.size": 50}, "schema": nested()}),
        json!({"rollback_to": 1}),
    ] {
        publish(client, request).await.expect(201);
    }
    let values = client.get(&format!("{SET}/values")).await;
    assert_eq!(values.expect(200), json!({"pool.size": 500}));
    member.stop().await;
}

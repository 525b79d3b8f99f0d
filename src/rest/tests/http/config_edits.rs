//! Releases that change values, files and the schema in one request.

use serde_json::json;

use crate::support::RestMember;

const SET: &str = "/v1/configs/shop/prod";
const RELEASES: &str = "/v1/configs/shop/prod/releases";

#[tokio::test]
async fn a_release_needs_the_base_that_its_client_has_read() {
    let member = RestMember::start().await;
    let client = member.client;
    let publish = async |base: u64| {
        let body = json!({"base": base, "changes": {"a": base}});
        client.post(RELEASES, &body.to_string()).await
    };
    publish(0).await.expect(201);
    publish(0).await.problem(412, "version-conflict");
    publish(1).await.expect(201);
    client
        .put(&format!("{SET}/labels/live"), r#"{"version":1}"#)
        .await
        .expect(200);
    publish(2).await.problem(412, "version-conflict");
    member.stop().await;
}

#[tokio::test]
async fn a_file_is_part_of_the_release_and_of_the_draft() {
    let member = RestMember::start().await;
    let client = member.client;
    let before = member.handle().revision();
    for body in [
        json!({"files": {"a": ""}}),
        json!({"schema": null}),
        json!({"changes": {"b": 1}, "files": {"a": "?"}}),
        json!({"changes": {"a": 1}, "files": {"a": ""}}),
        json!({"changes": {}, "files": {"../a": ""}}),
    ] {
        client.post(RELEASES, &body.to_string()).await.expect(400);
    }
    let body = json!({"changes": {"a": 1}, "files": {"b": "/w=="}});
    let released = client.post(RELEASES, &body.to_string()).await.expect(201);
    assert_eq!(released["revision"], before.get() + 1);
    let draft = client
        .get(&format!("{SET}/draft?view=full"))
        .await
        .expect(200);
    assert_eq!(draft["changes"], json!([]));
    assert_eq!(draft["items"]["b"]["encoding"], "base64");
    member.stop().await;
}

//! Tests that secrets stay hidden across edits and rollbacks, require a grant, and survive key
//! rotation.

use http::Method;
use model::{
    Access, AuthCommand, Identity, KeyRange, KeyValue, Permission, PutRequest, ROOT, RangeRequest,
};
use serde_json::{Value, json};
use server::{Options, SecretKey};
use sha2::{Digest, Sha256};

use crate::support::{Client, Issuer, RestMember, TestResponse, options, secured};
use crate::tenants::User;

const SET: &str = "/v1/configs/shop/prod";

async fn publish(client: Client, request: Value) -> TestResponse {
    client
        .post(&format!("{SET}/releases"), &request.to_string())
        .await
}

async fn publish_pin(client: Client, value: i64) -> Value {
    publish(
        client,
        json!({"changes": {"pin": value}, "secret": ["pin"]}),
    )
    .await
    .expect(201)
}

/// Asserts that the live release contains `value` and keeps it hidden.
async fn assert_secret(client: Client, value: i64) {
    let get = async |path: &str| client.get(&format!("{SET}{path}")).await;
    assert_eq!(get("").await.expect(200)["secrets"], json!(["pin"]));
    assert_eq!(
        get("?secrets=reveal").await.expect(200)["values"]["pin"],
        value
    );
}

async fn stored(member: &RestMember) -> Vec<KeyValue> {
    let all = RangeRequest::new(KeyRange::prefix("/default/".into()));
    member
        .handle()
        .range(&Identity::default(), all)
        .await
        .expect("all keys")
        .kvs
}

/// Replaces `old` with a member that has the same data but uses the given secret keys.
async fn with_keys(old: RestMember, keys: &[u8]) -> RestMember {
    let new = RestMember::start_with(Options {
        config_secret_keys: keys.iter().map(|key| SecretKey::new([*key; 32])).collect(),
        ..options()
    })
    .await;
    for KeyValue { key, value, .. } in stored(&old).await {
        let put = PutRequest {
            key,
            value,
            ..PutRequest::default()
        };
        new.handle()
            .put(Identity::default(), put)
            .await
            .expect("a copy");
    }
    old.stop().await;
    new
}

#[tokio::test]
async fn key_stays_secret_until_explicitly_made_public() {
    let member = RestMember::start().await;
    let client = member.client;
    let release = async |request| publish(client, request).await.expect(201);
    let get = async |path: &str| client.get(&format!("{SET}/{path}")).await.expect(200);
    release(json!({"changes": {"pin": 1}})).await;
    assert_eq!(
        release(json!({"secret": ["pin"], "allow_exposed": true})).await["shown_in"],
        json!([1])
    );
    assert_secret(client, 1).await;
    release(json!({"delete": ["pin"]})).await;
    assert_eq!(get("releases").await["secret_keys"], json!(["pin"]));
    release(json!({"changes": {"pin": 4}})).await;
    assert_secret(client, 4).await;
    release(json!({"rollback_to": 1, "rollback_secrets": "restore"})).await;
    assert_secret(client, 1).await;
    publish(client, json!({"not_secret": ["pin"]}))
        .await
        .problem(400, "invalid-request");
    for value in [json!(5), Value::Null] {
        publish_pin(client, 7).await;
        release(json!({"changes": {"pin": value}, "not_secret": ["pin"]})).await;
        assert_eq!(get("releases").await["secret_keys"], json!([]));
        release(json!({"changes": {"pin": 6}})).await;
        assert_eq!(get("values").await, json!({"pin": 6}));
    }
    member.stop().await;
}

#[tokio::test]
async fn user_needs_explicit_grant_for_secrets() {
    let member = secured(None).await;
    let change = async |command| {
        let handle = member.handle();
        let root = Identity::from_user(ROOT.to_owned(), handle.auth().current().revision());
        handle.auth().change(root, command).await.expect("allowed");
    };
    let writer = User::create(&member, "svc").await;
    let reader = User::create(&member, "reader").await;
    let write =
        async |method, path: &str, body| writer.call(method, &format!("{SET}/{path}"), body).await;
    let reveal = async |path| {
        reader
            .call(Method::GET, &format!("{SET}{path}?secrets=reveal"), "")
            .await
    };
    for (body, status) in [
        (r#"{"changes":{"pin":1},"secret":["pin"]}"#, 201),
        (r#"{"changes":{"pin":2},"not_secret":["pin"]}"#, 403),
        (r#"{"delete":["pin"],"not_secret":["pin"]}"#, 403),
    ] {
        write(Method::POST, "releases", body).await.expect(status);
    }
    let folder = "/default/config/shop/prod/secrets/";
    for path in ["", "/values", "/events"] {
        let rejected = reveal(path).await.problem(403, "permission-denied");
        assert!(
            rejected["detail"].to_string().contains(folder),
            "{rejected}"
        );
    }
    let grant = |access| AuthCommand::RoleGrantPermission {
        role: "reader".to_owned(),
        permission: Permission {
            access,
            range: KeyRange::prefix(folder.into()),
        },
    };
    change(grant(Access::Read)).await;
    assert_eq!(reveal("").await.expect(200)["values"]["pin"], 1);
    let path = format!("{SET}/events?secrets=reveal");
    let headers = [("authorization", reader.token.as_str())];
    let mut events = member.client.events(Method::GET, &path, &headers).await;
    assert_eq!(events.expect("message").await.data["values"]["pin"], 1);
    // This overwrites the read permission.
    change(grant(Access::Write)).await;
    write(Method::POST, "releases", r#"{"changes":{"pin":3}}"#)
        .await
        .expect(201);
    let rejection = events.expect("problem").await;
    assert_eq!(rejection.data["missing"]["keys"], folder);
    assert!(events.is_over().await);
    member.stop().await;
}

#[tokio::test]
async fn secrets_stay_readable_after_key_rotation_and_rollback() {
    let member = RestMember::start().await;
    publish_pin(member.client, 1).await;
    let member = with_keys(member, &[8, 7]).await;
    assert_secret(member.client, 1).await;
    let rollback = json!({"rollback_to": 1, "rollback_secrets": "restore"});
    for request in [json!({"changes": {"pin": 2}}), rollback.clone()] {
        publish(member.client, request).await.expect(201);
    }
    let member = with_keys(member, &[8]).await;
    let client = member.client;
    publish(client, rollback)
        .await
        .problem(409, "secret-unreadable");
    publish(
        client,
        json!({"rollback_to": 1, "rollback_secrets": "keep"}),
    )
    .await
    .expect(201);
    assert_secret(client, 1).await;
    member.stop().await;
}

/// A plain hash would let anyone with a backup test their guesses at a secret.
#[tokio::test]
async fn store_contains_no_plain_hash_of_publish_request() {
    let member = RestMember::start().await;
    let release = format!("{SET}/releases");
    for (path, body, is_plain) in [
        (
            release.as_str(),
            r#"{"changes":{"pin":1},"secret":["pin"]}"#,
            false,
        ),
        ("/v1/queues/jobs/messages", "1", true),
    ] {
        let headers = [
            ("content-type", "application/json"),
            ("idempotency-key", path),
        ];
        member
            .client
            .call(Method::POST, path, &headers, body)
            .await
            .expect(201);
        let guess = Sha256::digest(format!("POST\0{path}\0{body}"));
        let has_guess = |kv: &KeyValue| kv.value.windows(16).any(|bytes| bytes == &guess[..16]);
        assert_eq!(
            stored(&member).await.iter().any(has_guess),
            is_plain,
            "{path}"
        );
    }
    member.stop().await;
}

#[tokio::test]
async fn ticket_key_is_not_stored_and_rotates_with_key_file() {
    let member = RestMember::start().await;
    let request = json!({"stream": "/v1/watch?prefix=a"}).to_string();
    let ticket = member.client.post("/v1/stream-tickets", &request).await;
    let ticket = ticket.expect(201);
    let url = ticket["url"].as_str().expect("a URL");
    assert_eq!(member.handle().auth().ticket_key(), None);
    let member = with_keys(member, &[8, 7]).await;
    let mut events = member.client.events(Method::GET, url, &[]).await;
    events.expect("snapshot").await;
    drop(events);
    let member = with_keys(member, &[8]).await;
    let accept = [("accept", "text/event-stream")];
    let rejected = member.client.call(Method::GET, url, &accept, "").await;
    rejected.problem(401, "unauthenticated");
    member.stop().await;
}

#[tokio::test]
async fn rollback_lists_changed_secrets() {
    let member = RestMember::start().await;
    let client = member.client;
    publish_pin(client, 1).await;
    let replaced = publish(client, json!({"changes": {"pin": 2}})).await;
    assert_eq!(replaced.expect(201)["changed_secrets"], Value::Null);
    let resized = publish(client, json!({"changes": {"size": 1}})).await;
    resized.expect(201);
    let checks = format!("{SET}/release-checks");
    for (version, expected) in [(2, Value::Null), (1, json!(["pin"]))] {
        let request = json!({"rollback_to": version, "rollback_secrets": "restore"});
        let checked = client.post(&checks, &request.to_string()).await;
        assert_eq!(checked.expect(200)["changed_secrets"], expected);
        let released = publish(client, request).await;
        assert_eq!(released.expect(201)["changed_secrets"], expected);
    }
    publish(client, json!({"rollback_to": 4, "base": 4}))
        .await
        .problem(412, "version-conflict");
    member.stop().await;
}

#[tokio::test]
async fn client_report_cannot_be_used_to_leak_a_secret_or_confirm_a_guess() {
    const SET: &str = "/v1/ns/default/configs/shop/prod";
    let issuer = Issuer::limited_to("default");
    let member = secured(issuer.access_tokens()).await;
    let user = |name: &str, scope: &str| User::with(&member, issuer.token(name, scope));
    let admin = user("admin", "config:admin");
    let release = r#"{"changes":{"pin":4711},"secret":["pin"]}"#;
    let releases = format!("{SET}/releases");
    admin
        .call(Method::POST, &releases, release)
        .await
        .expect(201);
    for (name, scope, expected) in [
        ("service", "config:read config:secrets", "bad pin [secret]"),
        ("guesser", "config:read", "bad pin 4711"),
    ] {
        let client = user(name, scope);
        let session = client
            .call(Method::POST, "/v1/ns/default/sessions", "{}")
            .await;
        let report = json!({
            "session": session.expect(201)["id"],
            "version": 1,
            "status": "failed",
            "error": "bad pin 4711",
        });
        let path = format!("{SET}/clients/{name}");
        let stored = client.call(Method::PUT, &path, &report.to_string()).await;
        let stored = stored.expect(201);
        assert_eq!(stored["error"], expected);
        assert_eq!(stored["last_failure"]["error"], expected);
    }
    member.stop().await;
}

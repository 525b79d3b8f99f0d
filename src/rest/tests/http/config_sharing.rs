//! Tests that a member shares work between config clients, while still giving each client its own
//! response.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use admission::{Purpose, Tenant};
use configuration::set::ConfigSet;
use coordination::config::release;
use http::Method;
use model::{Access, AuthCommand, Identity, KeyRange, Permission, ROOT};
use recipes::names::Namespace;
use rest_model::ConfigDocument;
use serde_json::{Value, json};

use crate::support::{Client, EPOCH, Events, RestMember, secured};
use crate::tenants::User;

const SET: &str = "/v1/configs/shop/prod";

/// Publishes a release and returns its revision.
async fn publish(client: Client, env: &str, changes: Value) -> i64 {
    let request = json!({"changes": changes}).to_string();
    let response = client
        .post(&format!("/v1/configs/shop/{env}/releases"), &request)
        .await;
    response.expect(201);
    response.header("revision").parse().expect("a revision")
}

/// Opens a stream and consumes its first event.
async fn subscribe(client: Client, query: &str, headers: &[(&str, &str)]) -> Events {
    let mut events = client
        .events(Method::GET, &format!("{SET}/events?{query}"), headers)
        .await;
    events.next().await;
    events
}

async fn evaluate(client: Client, path: &str) -> Value {
    client
        .post(&format!("{SET}/ofrep/v1/evaluate/{path}"), "{}")
        .await
        .json()
}

#[tokio::test]
async fn publish_parses_only_the_changed_item_at_any_size() {
    let member = RestMember::start().await;
    let (coordinator, caller) = (member.coordinator(), Identity::default());
    let flag = json!({"state": "ENABLED", "variants": {"on": 1}, "defaultVariant": "on"});
    for size in [10, 200] {
        let env = format!("size{size}");
        let flags = (0..size).map(|number| (format!("flag{number}"), flag.clone()));
        publish(member.client, &env, flags.collect()).await;
        publish(member.client, &env, json!({"flag3": false})).await;
        let set = ConfigSet::parse(Namespace::default(), "shop", &env).unwrap();
        let read = |version| release::content(&coordinator, &caller, &set, version);
        let (old, new) = (read(1).await.unwrap(), read(2).await.unwrap());
        let mut parsed = Vec::new();
        // Parsing would have created a new summary, or a new copy of the value.
        for ((key, a, summary_a), (_, b, summary_b)) in old.entries().zip(new.entries()) {
            if !Arc::ptr_eq(summary_a, summary_b) || a.value.as_ptr() != b.value.as_ptr() {
                parsed.push(key);
            }
        }
        assert_eq!(parsed, ["flag3"]);
    }
    member.stop().await;
}

#[tokio::test]
async fn document_built_from_stored_text_matches_its_model() {
    let member = RestMember::start().await;
    let client = member.client;
    let values =
        json!({"\"items\":{": "\"values\":{\n", "items": {}, "values": [1.5, {"a": null}]});
    let secret = r#""items":{}"#;
    let request =
        json!({"changes": {secret: {"pin": 7}}, "secret": [secret], "files": {"f": "/w=="}});
    publish(client, "prod", values.clone()).await;
    client
        .post(&format!("{SET}/releases"), &request.to_string())
        .await
        .expect(201);
    for query in [
        "",
        "view=full",
        "secrets=reveal",
        "view=full&secrets=reveal",
    ] {
        let response = client.get(&format!("{SET}?{query}")).await;
        let document: ConfigDocument = serde_json::from_value(response.expect(200)).unwrap();
        assert_eq!(response.body, serde_json::to_string(&document).unwrap());
        let mut expected = values.clone();
        expected["f"] = json!("/w==");
        if query.contains("reveal") {
            expected[secret] = json!({"pin": 7});
        }
        assert_eq!(json!(document.plain.values), expected);
        assert_eq!(document.items.is_some(), query.contains("full"));
        for (key, item) in document.items.iter().flatten() {
            assert_eq!(item.value.as_ref(), expected.get(key));
        }
    }
    member.stop().await;
}

#[tokio::test]
async fn extra_subscribers_need_no_extra_watchers_or_reads_to_get_a_release() {
    const SUBSCRIBERS: u64 = 40;
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, "prod", json!({"a": 1})).await;
    let watchers = || member.handle().watch_counters().watchers.get();
    let reads = || member.handle().metrics().ranges.load(Ordering::Relaxed);
    let mut subscribers = Vec::new();
    for number in 0..SUBSCRIBERS {
        subscribers.push(subscribe(client, &format!("client=web-{number}"), &[]).await);
    }
    let reads_before = reads();
    let revision = publish(client, "prod", json!({"a": 2})).await;
    for events in &mut subscribers {
        assert_eq!(events.expect("message").await.data["revision"], revision);
    }
    assert!(
        reads() - reads_before < SUBSCRIBERS,
        "{reads_before} {}",
        reads()
    );
    assert!(watchers() < SUBSCRIBERS, "{}", watchers());
    member.stop().await;
}

/// This test relies on the member needing a permit to parse or render anything large.
#[tokio::test]
async fn release_is_parsed_and_rendered_once() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, "prod", json!({"flag": true})).await;
    let large = "x".repeat(2 * server::INLINE_BYTES_MAX);
    publish(client, "prod", json!({"large": large})).await;
    let read_all = async || {
        subscribe(client, "", &[]).await;
        assert_eq!(evaluate(client, "flags/flag").await["value"], true);
        assert_eq!(evaluate(client, "flags").await["flags"][0]["value"], true);
        client.get(SET).await.expect(200)
    };
    let mut document = read_all().await;
    document["revision"] = publish(client, "other", json!({"a": 1})).await.into();
    let share = member.handle().limiters().encoding.share(Tenant::Trusted);
    let all_permits: Vec<_> = std::iter::from_fn(|| share.try_acquire(1)).collect();
    assert_eq!(read_all().await, document);
    drop(all_permits);
    member.stop().await;
}

/// Subscribers end up at different revisions when a fleet connects to a busy cluster and has to
/// wait for response memory.
#[tokio::test]
async fn subscribers_at_different_revisions_share_one_rendered_release() {
    const BYTES: usize = 200_000;
    const SUBSCRIBERS: usize = 5;
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, "prod", json!({"large": "x".repeat(BYTES)})).await;
    let memory = member.handle().memory().clone();
    let watched = memory.watched_keys(b"default");
    let full = [Purpose::Responses, Purpose::SmallResponses]
        .map(|part| memory.count(part, memory.bytes_max(part) + 1));
    let path = format!("{SET}/events");
    let mut subscribers = Vec::new();
    for number in 0..SUBSCRIBERS {
        let revision = publish(client, "other", json!({"a": number})).await;
        subscribers.push((revision, client.events(Method::GET, &path, &[]).await));
    }
    let used = watched.used(Purpose::Streams);
    assert!((BYTES..2 * BYTES).contains(&used), "{used}");
    drop(full);
    for (revision, events) in &mut subscribers {
        let data = events.expect("message").await.data;
        assert_eq!(data["revision"], *revision);
        assert_eq!(data["values"]["large"].as_str().map(str::len), Some(BYTES));
    }
    let used = watched.used(Purpose::Streams);
    assert!(used < BYTES, "idle followers hold {used} bytes");
    member.stop().await;
}

#[tokio::test]
async fn reused_version_number_does_not_return_deleted_values() {
    let member = RestMember::start().await;
    let client = member.client;
    let mut events = subscribe(client, "", &[]).await;
    for value in [true, false, true] {
        publish(client, "prod", json!({"flag": value})).await;
        let document = client.get(SET).await.expect(200);
        assert_eq!(document["version"], 1);
        assert_eq!(document["values"]["flag"], value);
        assert_eq!(evaluate(client, "flags/flag").await["value"], value);
        assert_eq!(events.expect("message").await.data["values"]["flag"], value);
        client.delete(SET).await.expect(204);
        events.expect("absent").await;
        client
            .get(&format!("{SET}/releases/1"))
            .await
            .problem(404, "config-not-found");
        assert_eq!(
            evaluate(client, "flags/flag").await["errorCode"],
            "FLAG_NOT_FOUND"
        );
    }
    member.stop().await;
}

#[tokio::test]
async fn each_client_receives_only_requested_format_and_secrets() {
    let member = RestMember::start().await;
    let client = member.client;
    let mut revealing = subscribe(client, "secrets=reveal", &[]).await;
    let mut hiding = subscribe(client, "", &[]).await;
    let mut full = subscribe(client, "view=full", &[]).await;
    let accept = [("accept", "application/x-ndjson")];
    let mut lines = client
        .events(Method::GET, &format!("{SET}/events"), &accept)
        .await;
    lines.line().await;
    client
        .post(
            &format!("{SET}/releases"),
            r#"{"changes":{"pin":1234},"secret":["pin"]}"#,
        )
        .await
        .expect(201);
    assert_eq!(
        revealing.expect("message").await.data["values"],
        json!({"pin": 1234})
    );
    let hidden = hiding.expect("message").await.data;
    assert_eq!(
        (&hidden["values"], &hidden["secrets"], hidden.get("items")),
        (&json!({}), &json!(["pin"]), None)
    );
    let items = &full.expect("message").await.data["items"];
    assert_eq!(
        *items,
        json!({"pin": {"secret": true, "secret_type": "number", "content_type": "application/json"}})
    );
    let mut line = String::new();
    while line.is_empty() {
        line = lines.line().await;
    }
    let line: Value = serde_json::from_str(&line).expect("JSON");
    assert_eq!(line, json!({"event": "message", "data": hidden}));
    let get = async |query| client.get(&format!("{SET}?{query}")).await.expect(200);
    assert_eq!(get("secrets=reveal").await["values"], json!({"pin": 1234}));
    assert_eq!(get("").await["values"], json!({}));
    for (query, values) in [("secrets=reveal", json!({"pin": 1234})), ("", json!({}))] {
        let response = client.get(&format!("{SET}/values?{query}")).await;
        assert_eq!(response.expect(200), values);
    }
    member.stop().await;
}

#[tokio::test]
async fn cached_release_still_requires_read_permission() {
    let member = secured(None).await;
    let handle = member.handle();
    for pointer in ["prod/live", "prod/rollout"] {
        let root = Identity::from_user(ROOT.to_owned(), handle.auth().current().revision());
        let grant = AuthCommand::RoleGrantPermission {
            role: "alice".to_owned(),
            permission: Permission {
                access: Access::Read,
                range: KeyRange::prefix(format!("/default/config/shop/{pointer}").into()),
            },
        };
        handle.auth().change(root, grant).await.expect("allowed");
    }
    let svc = User::create(&member, "svc").await;
    let alice = User::create(&member, "alice").await;
    let mut allowed = subscribe(member.client, "", &[("authorization", &svc.token)]).await;
    let mut denied = subscribe(member.client, "", &[("authorization", &alice.token)]).await;
    svc.call(
        Method::POST,
        &format!("{SET}/releases"),
        r#"{"changes":{"a":true}}"#,
    )
    .await
    .expect(201);
    allowed.expect("message").await;
    denied.expect("auth-expired").await;
    alice
        .call(Method::GET, &format!("{SET}/events"), "")
        .await
        .expect(403);
    for (user, status) in [(&svc, 200), (&alice, 403)] {
        user.call(Method::GET, SET, "").await.expect(status);
        let flag = format!("{SET}/ofrep/v1/evaluate/flags/a");
        user.call(Method::POST, &flag, "{}").await.expect(status);
    }
    drop(handle);
    member.stop().await;
}

/// If every report woke the subscribers, the cost of a rollout would be quadratic in the number of
/// clients.
#[tokio::test]
async fn client_report_wakes_no_subscribers_when_stage_is_unchanged() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, "prod", json!({"a": 1})).await;
    client.connect_fleet(SET, &["web-2"]).await;
    let request = json!({"changes": {"a": 2}, "rollout": {}}).to_string();
    client
        .post(&format!("{SET}/releases"), &request)
        .await
        .expect(201);
    let mut events = client
        .events(Method::GET, &format!("{SET}/ofrep/v1/events"), &[])
        .await;
    let report = json!({"session": client.session().await, "version": 2, "status": "applied"});
    client
        .put(&format!("{SET}/clients/web-1"), &report.to_string())
        .await
        .expect(201);
    let aborted = client.post(&format!("{SET}/rollout/abort"), "").await;
    let id = format!("{EPOCH}.{}", aborted.header("revision"));
    let mut event = events.next().await;
    // On a slow machine, a progress event may arrive first.
    while event.name == "progress" {
        event = events.next().await;
    }
    assert_eq!((event.name.as_str(), event.id), ("message", id));
    member.stop().await;
}

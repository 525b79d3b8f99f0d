//! Streams of a configuration lose, repeat and skip no change.

use std::pin::pin;
use std::time::Duration;

use admission::Purpose;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::support::{Client, EPOCH, Events, RestMember, seconds};

const SET: &str = "/v1/configs/shop/prod";

async fn publish(client: Client, changes: Value) -> i64 {
    let request = json!({"changes": changes}).to_string();
    let response = client.post(&format!("{SET}/releases"), &request).await;
    response.expect(201);
    response.header("revision").parse().expect("a revision")
}

async fn watch(client: Client, query: &str, headers: &[(&str, &str)]) -> Events {
    client
        .events(http::Method::GET, &format!("{SET}/events?{query}"), headers)
        .await
}

fn id(revision: i64) -> String {
    format!("{EPOCH}.{revision}")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

/// Type, key and value of each changed item.
fn changes(data: &Value) -> Vec<(&str, &str, &Value)> {
    let changes = data["changes"].as_array().expect("changes").iter();
    changes
        .map(|change| {
            (
                text(&change["type"]),
                text(&change["key"]),
                &change["value"],
            )
        })
        .collect()
}

#[tokio::test]
async fn a_release_is_one_event_for_all_its_changes() {
    let member = RestMember::start().await;
    let client = member.client;
    let first = publish(client, json!({"a": "1", "b": "1", "c": "1"})).await;
    let mut events = watch(client, "view=full", &[]).await;
    let snapshot = events.expect("snapshot").await;
    assert_eq!(
        (snapshot.id, &snapshot.data["version"]),
        (id(first), &json!(1))
    );
    assert_eq!(
        snapshot.data["values"],
        json!({"a": "1", "b": "1", "c": "1"})
    );
    assert_eq!(
        snapshot.data["items"]["b"],
        json!({"value": "1", "encoding": "utf8",
        "content_type": "text/plain; charset=utf-8"})
    );
    let second = publish(client, json!({"b": "2", "c": "2", "d": "2"})).await;
    let release = events.expect("release").await;
    assert_eq!(
        (release.id, &release.data["version"], &release.data["label"]),
        (id(second), &json!(2), &json!("live"))
    );
    let two = json!("2");
    assert_eq!(
        changes(&release.data),
        [("put", "b", &two), ("put", "c", &two), ("put", "d", &two)],
    );
    assert_eq!(release.data["changes"][1]["prev"]["value"], "1");
    let third = publish(client, json!({"b": null})).await;
    let release = events.expect("release").await;
    assert_eq!(
        (release.id, changes(&release.data)),
        (id(third), vec![("delete", "b", &Value::Null)])
    );
    member.stop().await;
}

#[tokio::test]
async fn a_resumed_stream_has_exactly_the_changes() {
    let member = RestMember::start().await;
    let client = member.client;
    let first = publish(client, json!({"a": "1"})).await;
    let mut expected = Vec::new();
    for number in 2..5 {
        expected.push(publish(client, json!({"a": number.to_string()})).await);
        expected.push(publish(client, json!({"b": number.to_string()})).await);
    }
    for (query, headers) in [
        (String::new(), vec![("last-event-id", id(first))]),
        (format!("cursor={}", id(first)), vec![]),
        ("cursor=7.7".to_owned(), vec![("last-event-id", id(first))]),
    ] {
        let headers: Vec<_> = headers
            .iter()
            .map(|(name, value)| (*name, value.as_str()))
            .collect();
        let mut events = watch(client, &query, &headers).await;
        for revision in &expected {
            let release = events.expect("release").await;
            assert_eq!(release.id, id(*revision));
            assert_eq!(release.data.get("coalesced"), None);
        }
    }
    let document = client.get(SET).await.expect(200);
    let cursor = document["cursor"].as_str().expect("a text").to_owned();
    let mut events = watch(client, &format!("cursor={cursor}"), &[]).await;
    let next = publish(client, json!({"a": "5"})).await;
    assert_eq!(
        events.expect("release").await.id,
        id(next),
        "a watch continues from the cursor of a document"
    );
    member.stop().await;
}

#[tokio::test]
async fn a_cursor_that_compaction_has_passed_is_a_reset() {
    let member = RestMember::start().await;
    let client = member.client;
    let first = publish(client, json!({"a": "1"})).await;
    let last = publish(client, json!({"a": "2"})).await;
    let handle = member.handle();
    let now = member.handle().revision();
    handle
        .maintenance()
        .compact(model::Identity::default(), now, false)
        .await
        .expect("a compaction");
    let mut events = watch(client, "", &[("last-event-id", &id(first))]).await;
    let reset = events.expect("reset").await;
    assert_eq!(
        (reset.id, &reset.data["reason"]),
        (id(last), &json!("compacted"))
    );
    assert_eq!(
        (&reset.data["from"], &reset.data["to"]),
        (&json!(id(first)), &json!(id(last)))
    );
    assert_eq!(reset.data["values"], json!({"a": "2"}));
    let next = publish(client, json!({"a": "3"})).await;
    assert_eq!(events.expect("release").await.id, id(next));
    let mut kept = watch(client, "", &[("last-event-id", &id(last))]).await;
    assert_eq!(
        kept.expect("release").await.id,
        id(next),
        "the compact revision itself can still be read"
    );
    member.stop().await;
}

#[tokio::test]
async fn a_cursor_of_another_history_is_a_reset() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, json!({"a": "1"})).await;
    for (cursor, reason) in [
        ("7.1", "epoch"),
        (&*id(1_000_000), "future"),
        ("soon", "unknown"),
    ] {
        let mut events = watch(client, "", &[("last-event-id", cursor)]).await;
        assert_eq!(
            events.expect("reset").await.data["reason"],
            reason,
            "{cursor}"
        );
    }
    member.stop().await;
}

#[tokio::test]
async fn drafts_and_aborted_rollouts_cause_no_events() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, json!({"a": "1"})).await;
    let mut events = watch(client, "", &[]).await;
    events.expect("snapshot").await;
    client
        .call(http::Method::PUT, &format!("{SET}/draft/a"), &[], "draft")
        .await
        .expect(200);
    let rollout = json!({"steps": [{"percent": 100, "min_acks": 1}]});
    let kept = json!({"changes": {"a": "2"}, "rollout": rollout}).to_string();
    client
        .post(&format!("{SET}/releases"), &kept)
        .await
        .expect(201);
    client
        .post(&format!("{SET}/rollout/abort"), "")
        .await
        .expect(200);
    let moved = client
        .put(&format!("{SET}/labels/live"), r#"{"version":2}"#)
        .await;
    let release = events.expect("release").await;
    assert_eq!(release.id, id(moved.header("revision").parse().unwrap()));
    assert_eq!(changes(&release.data), [("put", "a", &json!("2"))]);
    member.stop().await;
}

#[tokio::test]
async fn a_client_gets_a_release_with_its_step_of_the_rollout() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, json!({"a": "1"})).await;
    let mut first = watch(client, "client=web-1&client_labels=zone:a", &[]).await;
    let mut second = watch(client, "client=web-2", &[]).await;
    first.expect("snapshot").await;
    second.expect("snapshot").await;
    let steps = json!([
        {"selector": {"zone": "a"}, "min_acks": 1, "bake": "0s"},
        {"percent": 100, "min_acks": 2, "bake": "0s"}
    ]);
    let request = json!({"changes": {"a": "2"}, "rollout": {"steps": steps}}).to_string();
    client
        .post(&format!("{SET}/releases"), &request)
        .await
        .expect(201);
    assert_eq!(first.expect("release").await.data["version"], 2);
    let session = client.session().await;
    let report = json!({"session": session, "version": 2, "status": "applied"}).to_string();
    let acked = client.put(&format!("{SET}/clients/web-1"), &report).await;
    let release = second.expect("release").await;
    assert_eq!(
        release.id,
        id(acked.header("revision").parse().unwrap()),
        "the client's report has completed the step"
    );
    client
        .post(&format!("{SET}/rollout/abort"), "")
        .await
        .expect(200);
    for events in [&mut first, &mut second] {
        assert_eq!(events.expect("release").await.data["version"], 1);
    }
    member.stop().await;
}

#[tokio::test]
async fn the_end_of_a_rollout_does_not_send_its_clients_back() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, json!({"a": "1"})).await;
    let request =
        json!({"changes": {"a": "2"}, "rollout": {"steps": [{"percent": 100, "min_acks": 1}]}});
    client
        .post(&format!("{SET}/releases"), &request.to_string())
        .await
        .expect(201);
    let mut events = watch(client, "client=web-1", &[]).await;
    assert_eq!(events.expect("snapshot").await.data["version"], 2);
    // One revision ends the rollout, and then moves the label.
    client
        .post(&format!("{SET}/rollout/promote"), "")
        .await
        .expect(200);
    let next = publish(client, json!({"a": "3"})).await;
    assert_eq!(events.expect("release").await.id, id(next));
    member.stop().await;
}

#[tokio::test]
async fn a_slow_client_gets_the_newest_state_once() {
    let member = RestMember::start().await;
    let client = member.client;
    let first = publish(client, json!({"a": "0"})).await;
    // More than the queue and the buffers of the connection hold.
    let large = "x".repeat(300_000);
    let mut last = 0;
    let mut events = watch(client, "", &[]).await;
    assert_eq!(events.expect("snapshot").await.id, id(first));
    for number in 1..40 {
        last = publish(
            client,
            json!({"a": number.to_string(), "large": format!("{number}{large}")}),
        )
        .await;
    }
    let mut event = vec![id(first)];
    let mut coalesced = false;
    while event.last() != Some(&id(last)) {
        let release = events.expect("release").await;
        coalesced |= release.data["coalesced"] == true;
        event.push(release.id);
    }
    assert!(coalesced && event.len() < 40, "{event:?}");
    member.stop().await;
}

#[tokio::test]
async fn releases_and_events_count_as_followed_keys() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, json!({"a": "1"})).await;
    let mut events = watch(client, "", &[]).await;
    events.expect("snapshot").await;
    let all = member
        .handle()
        .reserve_followed(
            &model::Identity::default(),
            b"default",
            admission::FOLLOWED_BYTES_MAX + 1,
        )
        .expect("the user is below its limit");
    client.get(SET).await.expect(200);
    client.get(&format!("{SET}/events")).await.expect(429);
    publish(client, json!({"a": "2"})).await;
    assert_eq!(events.expect("problem").await.data["status"], 429);
    drop(all);
    assert_eq!(
        watch(client, "", &[]).await.expect("snapshot").await.data["version"],
        2
    );
    member.stop().await;
}

#[tokio::test]
async fn lines_of_json_are_the_same_events() {
    let member = RestMember::start().await;
    let client = member.client;
    let first = publish(client, json!({"a": "1"})).await;
    let mut lines = watch(client, "", &[("accept", "application/x-ndjson")]).await;
    let line: Value = serde_json::from_str(&lines.line().await).expect("JSON");
    assert_eq!(
        (&line["event"], &line["id"]),
        (&json!("snapshot"), &json!(id(first)))
    );
    member.stop().await;
}

#[tokio::test]
async fn a_stopping_member_sends_goaway_with_a_delay() {
    let member = RestMember::start().await;
    let client = member.client;
    let mut events = watch(client, "", &[]).await;
    events.expect("snapshot").await;
    member.begin_shutdown();
    let goaway = events.expect("goaway").await;
    assert_eq!(goaway.data["code"], "not-ready");
    assert!(
        seconds(&goaway.data["retry_after"]) <= 3.0,
        "{}",
        goaway.data
    );
    assert!(events.is_over().await);
    member.stop().await;
}

/// A release for a whole fleet fills the memory for responses.
#[tokio::test]
async fn a_large_release_waits_for_memory() {
    let member = RestMember::start().await;
    let client = member.client;
    publish(client, json!({"a": "small"})).await;
    let mut events = watch(client, "", &[]).await;
    events.expect("snapshot").await;
    let memory = member.handle().memory().clone();
    let full = memory.count(Purpose::Responses, memory.bytes_max(Purpose::Responses) + 1);
    let revision = publish(client, json!({"a": "x".repeat(20_000)})).await;
    let mut release = pin!(events.expect("release"));
    let early = timeout(Duration::from_millis(300), &mut release).await;
    assert!(early.is_err(), "the event did not wait");
    drop(full);
    assert_eq!(release.await.id, id(revision));
}

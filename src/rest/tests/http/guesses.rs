//! Tests that a wrong guess about how the API works gets a helpful error and changes nothing.

use serde_json::json;

use crate::support::{RestMember, SUFFIX, TestResponse};

#[track_caller]
fn assert_advice(response: &TestResponse, status: u16, advice: &str) {
    let problem = response.expect(status);
    let detail = problem["detail"].as_str().expect("a detail");
    assert!(detail.contains(advice), "expected {advice:?} in {detail:?}");
}

#[tokio::test]
async fn wrong_path_or_method_suggests_likely_operation() {
    let member = RestMember::start().await;
    for (guess, status, suggestion) in [
        (
            "POST locks/x",
            405,
            "PUT /v1/locks/{name}/claims/{id} (acquireLockInSession)",
        ),
        ("PUT lock/x", 404, "(acquireLockInSession)"),
        ("POST locks/release", 405, "(acquireLockInSession)"),
        ("POST locks/x/acquire", 404, "(acquireLockInSession)"),
        ("POST locks/x/release", 404, "(releaseLock)"),
        ("DELETE locks/x", 405, "(releaseLock)"),
        (
            "POST locks/x/keepalive",
            404,
            "mean POST /v1/sessions/{id}/keepalive",
        ),
        ("POST queues/x/claims/1/ack", 404, "mean DELETE /v1/queues/"),
        ("GET locks/x/status", 404, "(getLock)"),
        (
            "POST ns/a/rw-locks/x",
            405,
            "PUT /v1/ns/{ns}/rw-locks/{name}/claims/{id}",
        ),
        (
            "POST semaphores/x/acquire",
            404,
            "(acquirePermitsInSession)",
        ),
        (
            "POST elections/x/campaign",
            404,
            "/candidates/{id} (campaignInSession)",
        ),
        ("POST elections/x/resign", 404, "(resignFromElection)"),
        ("GET elections/x/leader", 404, "(getElection)"),
        (
            "PUT barriers/x",
            405,
            "PUT /v1/barriers/{name}/parties/{party}",
        ),
        ("GET barriers/x/wait", 404, "(getBarrier)"),
        ("PUT configs/shop/prod", 405, "/releases (publishConfig)"),
        ("GET config/shop/prod", 404, "(getEffectiveConfig)"),
        ("GET configs/shop/prod/watch", 404, "/events (watchConfig)"),
        ("GET sessions/1f/keepalive", 405, "(keepSessionAlive)"),
        ("POST queues/x", 405, "(sendMessage)"),
        ("POST queues/x/take", 404, "(takeMessage)"),
        ("POST kv/a/b", 405, "PUT /v1/kv/{key} (putKey)"),
        (
            "GET nothing/x",
            404,
            "see /docs for the available endpoints",
        ),
    ] {
        let (method, path) = guess.split_once(' ').unwrap();
        let path = format!("/v1/{path}");
        let response = member.client.call(method.parse().unwrap(), &path, &[], "");
        assert_advice(&response.await, status, suggestion);
    }
    member.stop().await;
}

#[tokio::test]
async fn unknown_verb_lists_main_operations_instead_of_guessing() {
    let member = RestMember::start().await;
    for (guess, wanted) in [
        ("POST locks/x/unlock", "(releaseLock)"),
        ("POST locks/x/claims/1f/renew", "(keepSessionAlive)"),
        ("POST sessions/1f/heartbeat", "(keepSessionAlive)"),
        ("POST elections/x/leave", "(resignFromElection)"),
        ("POST barriers/x/wait", "(getBarrier)"),
        ("GET barriers/x/parties/p", "(getBarrier)"),
        ("POST queues/x/pop", "(takeMessage)"),
        ("DELETE queues/x/messages/1", "(ackMessage)"),
        ("PUT configs/shop/prod/values", "(publishConfig)"),
    ] {
        let (method, path) = guess.split_once(' ').unwrap();
        let path = format!("/v1/{path}");
        let response = member
            .client
            .call(method.parse().unwrap(), &path, &[], "")
            .await;
        let text = String::from_utf8_lossy(&response.body);
        assert!(
            text.contains("one of these") && text.contains(wanted),
            "{guess}: {text}"
        );
    }
    member.stop().await;
}

#[tokio::test]
async fn error_for_an_invalid_claim_id_suffix_explains_the_format() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = client.session().await;
    let revision = member.handle().revision();
    for (path, advice) in [
        (format!("/v1/locks/a/claims/{session}"), ".SUFFIX"),
        (format!("/v1/elections/a/candidates/{session}"), ".SUFFIX"),
        (format!("/v1/locks/a/claims/{session}.1"), "16 to 36"),
    ] {
        assert_advice(&client.put(&path, "").await, 400, advice);
    }
    assert_eq!(member.handle().revision(), revision, "nothing was written");
    member.stop().await;
}

#[tokio::test]
async fn claim_cannot_change_its_mode() {
    let member = RestMember::start().await;
    let client = member.client;
    let session = client.session().await;
    for (mode, other) in [("shared", "exclusive"), ("exclusive", "shared")] {
        let claim = format!("/v1/rw-locks/{mode}/claims/{session}.{SUFFIX}");
        let body = |mode| json!({"mode": mode}).to_string();
        client.put(&claim, &body(mode)).await.expect(201);
        let revision = member.handle().revision();
        assert_advice(&client.put(&claim, &body(other)).await, 409, "release it");
        assert_eq!(member.handle().revision(), revision, "nothing was written");
    }
    member.stop().await;
}

//! Tests that responses only reveal a session's user or subject to callers who are allowed to read
//! that session.

use http::Method;
use model::{Access, AuthCommand, Identity, KeyRange, Permission};
use serde_json::Value;

use crate::access::call;
use crate::operations::text_of;
use crate::support::{ISSUER, Issuer, RestMember, key_path, log_in, secured};

const TTL: &str = r#"{"ttl":"5m"}"#;

async fn send(member: &RestMember, bearer: &str, method: Method, path: &str, body: &str) -> Value {
    let response = call(member.client, bearer, method, path, body).await;
    assert!(response.status < 300, "{path}: {response:?}");
    response.expect(response.status)
}

#[tokio::test]
async fn claims_of_every_kind_and_their_sessions_show_their_owner() {
    let issuer = Issuer::new("default");
    let member = secured(issuer.access_tokens()).await;
    let billing = issuer.token("billing", "locks:acquire elections:acquire sync:acquire");
    let subject = format!("{ISSUER}#billing");
    let svc = log_in(&member, "svc").await;
    let reader = log_in(&member, "reader").await;
    let read = async |path: &str| send(&member, &reader, Method::GET, path, "").await;
    send(
        &member,
        &svc,
        Method::PUT,
        "/v1/ns/default/semaphores/a",
        r#"{"limit":1}"#,
    )
    .await;
    let queued = r#"{"ttl":"5m","keep_position":true}"#;
    for (kind, collection, body, first, second) in [
        ("locks", "claims", queued, "/holder", "/queue/0"),
        ("rw-locks", "claims", queued, "/holders/0", "/queue/0"),
        ("semaphores", "claims", queued, "/holders/0", "/queue/0"),
        (
            "elections",
            "candidates",
            queued,
            "/leader",
            "/candidates/0",
        ),
        ("groups", "members", TTL, "/members/0", "/members/1"),
    ] {
        for (bearer, pointer, owner) in [(&billing, first, &*subject), (&svc, second, "svc")] {
            let path = format!("/v1/ns/default/{kind}/a/{collection}");
            let made = send(&member, bearer, Method::POST, &path, body).await;
            let shown = read(&format!("/v1/{kind}/a")).await;
            assert_eq!(shown.pointer(pointer).expect(kind)["owner"], owner);
            let session = format!("/v1/ns/default/sessions/{}", text_of(&made["session"]));
            assert_eq!(read(&session).await["owner"], owner);
        }
    }
    for list in ["sessions", "locks", "resources?kind=sessions"] {
        let listed = read(&format!("/v1/{list}")).await.to_string();
        assert!(listed.contains(&subject), "{listed}");
    }
    member.stop().await;
}

#[tokio::test]
async fn history_records_owner_but_hides_it_from_strangers() {
    let member = secured(None).await;
    let observe = AuthCommand::RoleGrantPermission {
        role: "alice".to_owned(),
        permission: Permission {
            access: Access::Read,
            range: KeyRange::prefix("/default/locks/".into()),
        },
    };
    let handle = member.handle();
    handle
        .auth()
        .change(Identity::cluster(), observe)
        .await
        .expect("the cluster may");
    let svc = log_in(&member, "svc").await;
    let alice = log_in(&member, "alice").await;
    let claim = async || {
        let made = send(&member, &svc, Method::POST, "/v1/locks/a/claims", TTL).await;
        text_of(&made["session"])
    };
    for collection in ["locks/a/claims", "sessions"] {
        let path = format!("/v1/{collection}/{}", claim().await);
        send(&member, &svc, Method::DELETE, &path, "").await;
    }
    let session = claim().await;
    let history = send(&member, &svc, Method::GET, "/v1/locks/a/history", "").await;
    for index in 0..3 {
        assert_eq!(history["holds"][index]["owner"], "svc", "{history}");
    }

    // Alice also learns nothing if she creates keys in her own namespace and names them after the
    // other tenant's session.
    for kind in ["locks", "groups"] {
        let forged = key_path(&format!("/alice/{kind}/a/{session}"));
        send(&member, &alice, Method::PUT, &forged, "1").await;
    }
    for path in [
        "locks/a",
        "locks/a/history",
        "ns/alice/locks/a",
        "ns/alice/groups/a",
    ] {
        let shown = send(&member, &alice, Method::GET, &format!("/v1/{path}"), "").await;
        let text = shown.to_string();
        assert!(text.contains(&session) && !text.contains("svc"), "{text}");
    }
    member.stop().await;
}

#[tokio::test]
async fn denial_says_whether_the_session_is_foreign_or_the_namespace_is_wrong() {
    let issuer = Issuer::limited_to("pay");
    let member = secured(issuer.access_tokens()).await;
    let [owner, other] = ["a", "b"].map(|name| issuer.token(name, "locks:acquire"));
    let made = send(
        &member,
        &owner,
        Method::POST,
        "/v1/ns/pay/locks/a/claims",
        TTL,
    )
    .await;
    let id = text_of(&made["session"]);
    let rejection = async |bearer: &str, method: Method, path: &str, hint: &str| {
        let response = call(member.client, bearer, method, path, "").await;
        let problem = response.problem(403, "permission-denied");
        assert!(text_of(&problem["detail"]).contains(hint), "{problem}");
        problem
    };
    for (method, path) in [
        (Method::DELETE, format!("/v1/ns/pay/locks/a/claims/{id}")),
        (Method::DELETE, format!("/v1/ns/pay/sessions/{id}")),
        (Method::POST, format!("/v1/ns/pay/sessions/{id}/keepalive")),
        (
            Method::PUT,
            format!("/v1/ns/pay/locks/b/claims/{id}.0123456789abcdef"),
        ),
    ] {
        let problem = rejection(&other, method, &path, "belongs to another client").await;
        assert_eq!(problem["missing"], Value::Null);
    }
    rejection(&other, Method::GET, "/v1/ns/shop/locks/a", "only in pay").await;
    let alice = log_in(&member, "alice").await;
    rejection(&alice, Method::GET, "/v1/locks/a", "\"default\" was used").await;
    member.stop().await;
}

#[tokio::test]
async fn only_the_owner_can_release_without_force() {
    let issuer = Issuer::new("default");
    let member = secured(issuer.access_tokens()).await;
    let owner = issuer.token("billing", "locks:acquire elections:acquire sync:acquire");
    let admin = issuer.token("operator", "locks:admin elections:admin sync:admin");
    let writer = log_in(&member, "svc").await;
    let limit = r#"{"limit":1}"#;
    send(&member, &writer, Method::PUT, "/v1/semaphores/a", limit).await;
    for collection in [
        "locks/a/claims",
        "rw-locks/a/claims",
        "semaphores/a/claims",
        "elections/a/candidates",
    ] {
        let collection = format!("/v1/ns/default/{collection}");
        for breaker in [&admin, &writer] {
            let made = send(&member, &owner, Method::POST, &collection, TTL).await;
            let path = format!("{collection}/{}", text_of(&made["id"]));
            let unforced = call(member.client, breaker, Method::DELETE, &path, "").await;
            let problem = unforced.problem(403, "permission-denied");
            assert!(text_of(&problem["detail"]).contains("force=true"));
            send(&member, &owner, Method::GET, &path, "").await;

            let forced = format!("{path}?force=true&reason=stuck");
            send(&member, breaker, Method::DELETE, &forced, "").await;
            let gone = call(member.client, &owner, Method::GET, &path, "").await;
            gone.problem(404, "claim-not-found");
            send(&member, breaker, Method::DELETE, &path, "").await;
        }
        let made = send(&member, &owner, Method::POST, &collection, TTL).await;
        let path = format!("{collection}/{}", text_of(&made["id"]));
        send(&member, &owner, Method::DELETE, &path, "").await;
    }
    member.stop().await;
}

#[tokio::test]
async fn breaking_a_claim_fails_in_the_wrong_namespace_and_is_otherwise_idempotent() {
    let member = RestMember::start().await;
    let client = member.client;
    let made = client
        .post("/v1/ns/pay/locks/a/claims", TTL)
        .await
        .expect(201);
    let force = format!("locks/a/claims/{}?force=true", text_of(&made["id"]));
    let problem = client
        .delete(&format!("/v1/{force}"))
        .await
        .problem(400, "invalid-request");
    assert!(text_of(&problem["detail"]).contains("/v1/ns/pay/"));
    for _ in 0..2 {
        client
            .delete(&format!("/v1/ns/pay/{force}"))
            .await
            .expect(204);
    }
    member.stop().await;
}

#[tokio::test]
async fn break_does_not_reveal_other_tenants_claims() {
    let member = secured(None).await;
    let svc = log_in(&member, "svc").await;
    let alice = log_in(&member, "alice").await;
    let made = send(&member, &svc, Method::POST, "/v1/locks/a/claims", TTL).await;
    let id = text_of(&made["id"]);
    let path = format!("/v1/ns/alice/locks/a/claims/{id}?force=true");
    send(&member, &alice, Method::DELETE, &path, "").await;
    member.stop().await;
}

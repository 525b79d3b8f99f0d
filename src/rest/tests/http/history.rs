//! Tests the history of locks and elections.

use http::Method;
use model::{Access, AuthCommand, Identity, KeyRange, Permission};
use serde_json::{Value, json};
use testkit::Poller;

use crate::support::{Issuer, KEEP, RestMember, SUFFIX, key_path, secured};
use crate::tenants::User;

/// Opens a session that holds the lock `name`, and returns the paths of the session and the claim.
async fn hold(user: &User, name: &str) -> (String, String) {
    let opened = user
        .call(
            Method::POST,
            "/v1/ns/default/sessions",
            r#"{"name":"worker","ttl":"5m"}"#,
        )
        .await
        .expect(201);
    let id = opened["id"].as_str().expect("an id");
    let claim = format!("/v1/ns/default/locks/{name}/claims/{id}.{SUFFIX}");
    user.call(Method::PUT, &claim, "").await.expect(201);
    (format!("/v1/ns/default/sessions/{id}"), claim)
}

async fn delete(user: &User, path: &str) {
    user.call(Method::DELETE, path, "").await.expect(204);
}

/// Waits for the lock's only hold to end, and returns that hold.
async fn ended_hold(user: &User, name: &str) -> Value {
    let poller = Poller::start();
    loop {
        let path = format!("/v1/locks/{name}/history");
        let mut holds = user.call(Method::GET, &path, "").await.expect(200)["holds"].take();
        assert_eq!(holds.as_array().map(Vec::len), Some(1), "{name}: {holds}");
        if holds[0]["until"].is_string() {
            return holds[0].take();
        }
        poller.wait(&format!("the hold of {name} shall end")).await;
    }
}

#[tokio::test]
async fn history_records_why_each_hold_ended() {
    let issuer = Issuer::new("default");
    let member = secured(issuer.access_tokens()).await;
    let owner = User::with(&member, issuer.token("job", "locks:acquire locks:read"));
    let operator = User::create(&member, "svc").await;

    let (_, claim) = hold(&owner, "release").await;
    delete(&owner, &claim).await;
    let (session, _) = hold(&owner, "close").await;
    delete(&owner, &session).await;
    let (session, _) = hold(&owner, "abandon").await;
    delete(&owner, &format!("{session}?lost=true")).await;
    let (_, claim) = hold(&owner, "break").await;
    delete(&operator, &format!("{claim}?force=true&reason=stuck")).await;
    let (_, claim) = hold(&owner, "foreign-release").await;
    let key = claim.replace("/v1/ns", "").replace("/claims", "");
    delete(&operator, &key_path(&key)).await;
    let (session, _) = hold(&owner, "foreign-close").await;
    delete(&operator, &session).await;
    let (session, _) = hold(&owner, "expiry").await;
    delete(&owner, &format!("{session}?after=2s")).await;

    for (name, cause, by, reason) in [
        ("release", "released", None, None),
        ("close", "closed", None, None),
        ("abandon", "abandoned", None, None),
        ("break", "broken", Some("svc"), Some("stuck")),
        ("foreign-release", "broken", Some("svc"), None),
        ("foreign-close", "broken", Some("svc"), None),
        ("expiry", "expired", None, None),
    ] {
        let hold = ended_hold(&operator, name).await;
        let found = ["name", "cause", "by", "reason"].map(|field| hold[field].as_str());
        assert_eq!(found, [Some("worker"), Some(cause), by, reason], "{name}");
        assert!(hold["since"].is_string(), "{name}: {hold}");
    }
    member.stop().await;
}

#[tokio::test]
async fn history_requires_read_permission_and_hides_names_of_unreadable_sessions() {
    let member = secured(None).await;
    let owner = User::create(&member, "svc").await;
    let (session, _) = hold(&owner, "job").await;
    delete(&owner, &session).await;
    assert_eq!(ended_hold(&owner, "job").await["name"], "worker");

    let alice = User::create(&member, "alice").await;
    for path in ["/v1/locks/job/history", "/v1/elections/job/history"] {
        alice.call(Method::GET, path, "").await.expect(403);
    }
    let own = alice
        .call(Method::GET, "/v1/ns/alice/locks/job/history", "")
        .await;
    assert_eq!(own.expect(200)["holds"], json!([]));

    let grant = AuthCommand::RoleGrantPermission {
        role: "alice".to_owned(),
        permission: Permission {
            access: Access::Read,
            range: KeyRange::prefix("/default/locks/".into()),
        },
    };
    member
        .handle()
        .auth()
        .change(Identity::cluster(), grant)
        .await
        .unwrap();
    let observer = User::create(&member, "alice").await;
    assert_eq!(ended_hold(&observer, "job").await.get("name"), None);
    member.stop().await;
}

#[tokio::test]
async fn election_history_lists_leaders_up_to_given_time() {
    let member = RestMember::start().await;
    let client = member.client;
    let first = client.session().await;
    let second = client.session().await;
    let candidacy = |session: &str| format!("/v1/elections/db/candidates/{session}.{SUFFIX}");
    client.put(&candidacy(&first), "{}").await.expect(201);
    client.put(&candidacy(&second), KEEP).await.expect(202);
    client.delete(&candidacy(&first)).await.expect(204);

    let read = async |query: &str| {
        client
            .get(&format!("/v1/elections/db/history{query}"))
            .await
    };
    let holds = read("").await.expect(200)["holds"].take();
    assert_eq!(holds[0]["session"], second);
    assert_eq!(holds[0]["id"], format!("{second}.{SUFFIX}"));
    assert_eq!(holds[0].get("cause"), None);
    assert_eq!(holds[0]["since"], holds[1]["until"]);
    assert_eq!(holds[1]["session"], first);
    assert_eq!(holds[1]["id"], format!("{first}.{SUFFIX}"));
    assert_eq!(holds[1]["cause"], "released");
    assert_eq!(
        read("?at=2999-01-01T00:00:00%2B02:00").await.expect(200)["holds"],
        holds
    );
    assert_eq!(
        read("?at=1900-01-01T00:00:00Z").await.expect(200)["holds"],
        json!([])
    );
    read("?at=yesterday").await.expect(400);
    member.stop().await;
}

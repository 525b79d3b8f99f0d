//! Tests the history of locks and elections, and the list of a namespace's losses.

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

async fn let_alice_read(member: &RestMember, prefix: &'static str) -> User {
    let grant = AuthCommand::RoleGrantPermission {
        role: "alice".to_owned(),
        permission: Permission {
            access: Access::Read,
            range: KeyRange::prefix(prefix.into()),
        },
    };
    let handle = member.handle();
    handle
        .auth()
        .change(Identity::cluster(), grant)
        .await
        .expect("the grant succeeds");
    User::create(member, "alice").await
}

/// Reads every page of the losses, and returns the resources' paths without `/v1/`.
async fn losses(user: &User, query: &str) -> Vec<String> {
    let first = format!("/v1/ns/default/losses?{query}");
    let (mut path, mut found) = (first.clone(), Vec::new());
    loop {
        let page = user.call(Method::GET, &path, "").await.expect(200);
        assert!(page["complete_since"].is_string(), "{page}");
        let items = page["items"].as_array().expect("a list").iter();
        found.extend(items.map(|loss| {
            loss["resource"]
                .as_str()
                .expect("a path")
                .replace("/v1/", "")
        }));
        match page["next_page_token"].as_str() {
            Some(token) => path = format!("{first}&page_token={token}"),
            None => return found,
        }
    }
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

    let observer = let_alice_read(&member, "/default/locks/").await;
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

#[tokio::test]
async fn losses_list_the_holders_of_every_kind_of_lock_but_not_the_waiters() {
    let member = secured(None).await;
    let owner = User::create(&member, "svc").await;
    for (name, limit) in [("one", 1), ("two", 2)] {
        let (path, body) = (
            format!("/v1/semaphores/{name}"),
            json!({"declared_limit": limit}),
        );
        owner
            .call(Method::PUT, &path, &body.to_string())
            .await
            .expect(201);
    }
    let mut sessions = Vec::new();
    for (lock, status) in [("first", 201), ("second", 202)] {
        let (session, _) = hold(&owner, lock).await;
        let id = session.rsplit('/').next().unwrap();
        for (path, body, status) in [
            ("locks/job/claims", KEEP, status),
            ("elections/job/candidates", KEEP, status),
            ("rw-locks/read/claims", r#"{"mode":"shared"}"#, 201),
            ("rw-locks/write/claims", KEEP, status),
            ("semaphores/one/claims", KEEP, status),
            ("semaphores/two/claims", "", 201),
        ] {
            let claim = format!("/v1/ns/default/{path}/{id}.{SUFFIX}");
            owner.call(Method::PUT, &claim, body).await.expect(status);
        }
        sessions.push(session);
    }
    delete(&owner, &format!("{}?lost=true", sessions[1])).await;
    let second = ["semaphores/two", "rw-locks/read", "locks/second"];
    assert_eq!(losses(&owner, "").await, second);

    delete(&owner, &format!("{}?lost=true", sessions[0])).await;
    let all = losses(&owner, "").await;
    assert_eq!(all.len(), 10, "{all:?}");
    assert_eq!(losses(&owner, "limit=3").await, all);
    for holder in ["worker", "svc"] {
        assert_eq!(losses(&owner, &format!("holder={holder}")).await, all);
    }
    let id = sessions[1].rsplit('/').next().unwrap();
    assert_eq!(
        losses(&owner, &format!("holder={id}&limit=1")).await,
        second
    );
    assert_eq!(losses(&owner, "kind=elections").await, ["elections/job"]);
    for query in [
        "kind=queues",
        "kind=",
        "holder=",
        "page_token=AAAA",
        "limit=0",
    ] {
        let path = format!("/v1/losses?{query}");
        owner.call(Method::GET, &path, "").await.expect(400);
    }
    member.stop().await;
}

#[tokio::test]
async fn losses_only_reveal_the_locks_and_sessions_that_the_caller_may_read() {
    let member = secured(None).await;
    let owner = User::create(&member, "svc").await;
    for lock in ["open", "secret"] {
        let (session, _) = hold(&owner, lock).await;
        delete(&owner, &format!("{session}?lost=true")).await;
    }
    let alice = User::create(&member, "alice").await;
    alice.call(Method::GET, "/v1/losses", "").await.expect(403);
    let own = alice.call(Method::GET, "/v1/ns/alice/losses", "").await;
    assert_eq!(own.expect(200)["items"], json!([]));

    let alice = let_alice_read(&member, "/default/locks/open/").await;
    let page = async |query: &str| {
        let path = format!("/v1/losses?limit=1{query}");
        alice.call(Method::GET, &path, "").await.expect(200)
    };
    let loss = page("").await["items"][0].take();
    assert_eq!(loss["name"], "open");
    assert_eq!(
        [loss["hold"].get("name"), loss["hold"].get("owner")],
        [None; 2]
    );
    let no_match = page("&holder=nobody").await;
    assert_eq!(no_match["items"], json!([]));
    assert_eq!(page("&holder=worker").await, no_match);
    assert_eq!(page("&holder=svc").await, no_match);

    let alice = let_alice_read(&member, "/default/_sessions/").await;
    assert_eq!(losses(&alice, "holder=worker").await, ["locks/open"]);
    member.stop().await;
}

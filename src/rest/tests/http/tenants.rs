//! Tests what the cluster's users can and can't do with other tenants' sessions.

use coordination::session;
use http::Method;
use model::{
    Access, AuthCommand, Identity, KeyRange, LeaseId, Permission, PutRequest, ROOT, Rejection,
};
use serde_json::json;

use crate::support::{Client, Issuer, RestMember, SUFFIX, TestResponse, log_in, seconds, secured};

/// A client that is logged in.
#[derive(Clone)]
pub(crate) struct User {
    client: Client,
    pub(crate) token: String,
}

impl User {
    pub(crate) async fn create(member: &RestMember, name: &str) -> Self {
        Self {
            client: member.client,
            token: log_in(member, name).await,
        }
    }

    /// Creates a user from the value of an `Authorization` header.
    pub(crate) const fn with(member: &RestMember, token: String) -> Self {
        Self {
            client: member.client,
            token,
        }
    }

    pub(crate) async fn call(&self, method: Method, path: &str, document: &str) -> TestResponse {
        let headers = [
            ("authorization", self.token.as_str()),
            ("content-type", "application/json"),
        ];
        let headers = if document.is_empty() {
            &headers[..1]
        } else {
            &headers[..]
        };
        self.client
            .send_request(method, path, headers, document.to_owned())
            .await
    }
}

/// If tenants weren't charged separately, a reader could pin releases in memory at another tenant's
/// expense.
#[tokio::test]
async fn each_tenant_is_charged_for_the_config_releases_it_keeps_in_memory() {
    let member = secured(None).await;
    let handle = member.handle();
    let set = "/v1/configs/shop/prod";
    let svc = User::create(&member, "svc").await;
    let reader = User::create(&member, "reader").await;
    svc.call(
        Method::POST,
        &format!("{set}/releases"),
        r#"{"changes":{"a":"1"}}"#,
    )
    .await
    .expect(201);
    let headers = [("authorization", svc.token.as_str())];
    let mut events = member
        .client
        .events(Method::GET, &format!("{set}/events"), &headers)
        .await;
    events.expect("message").await;
    let identity = handle
        .auth()
        .identify(reader.token.strip_prefix("Bearer "))
        .await
        .expect("a user");
    let all = handle
        .reserve_watched(&identity, b"default", admission::WATCHED_BYTES_MAX + 1)
        .expect("the first reservation");
    reader.call(Method::GET, set, "").await.expect(429);
    drop((all, handle));
    reader.call(Method::GET, set, "").await.expect(200);
    member.stop().await;
}

#[tokio::test]
async fn admin_can_renew_foreign_session_but_not_change_ttl() {
    let issuer = crate::support::Issuer::new("default");
    let member = secured(issuer.access_tokens()).await;
    let svc = User::create(&member, "svc").await;
    let admin = User::with(&member, issuer.token("admin", "locks:admin"));
    let session = svc
        .call(Method::POST, "/v1/ns/default/sessions", r#"{"ttl":"600s"}"#)
        .await
        .expect(201);
    let path = format!(
        "/v1/ns/default/sessions/{}/keepalive",
        session["id"].as_str().expect("an id")
    );
    let shorten = path.replace("/keepalive", "?after=2s");
    let refused = admin.call(Method::DELETE, &shorten, "").await;
    refused.problem(403, "permission-denied");
    let force = path.replace("/keepalive", "?force=true");
    for caller in [&admin, &svc] {
        let refused = caller.call(Method::DELETE, &force, "").await;
        refused.problem(403, "permission-denied");
    }
    let refused = admin
        .call(Method::POST, &path, r#"{"ttl":"1h"}"#)
        .await
        .problem(403, "permission-denied");
    assert!(
        refused["detail"]
            .as_str()
            .expect("a text")
            .ends_with("can change its TTL"),
        "{refused}"
    );
    assert_eq!(
        admin.call(Method::POST, &path, "").await.expect(200)["ttl"],
        "600s"
    );
    member.stop().await;
}

#[tokio::test]
async fn keepalive_of_foreign_session_is_charged_to_sender() {
    let issuer = crate::support::Issuer::new("default");
    let member = secured(issuer.access_tokens()).await;
    let svc = User::create(&member, "svc").await;
    let owner = User::with(&member, issuer.token("owner", "locks:acquire"));
    let session = owner
        .call(Method::POST, "/v1/ns/default/sessions", r#"{"ttl":"600s"}"#)
        .await
        .expect(201);
    let id = session["id"].as_str().expect("an id");
    let handle = member.handle();
    let lease = model::LeaseId::new(i64::from_str_radix(id, 16).expect("a number"));
    let identity = handle
        .auth()
        .identify(svc.token.strip_prefix("Bearer "))
        .await
        .expect("a user");
    assert!(handle.leases().needs_charge(&identity, lease));
    svc.call(
        Method::POST,
        &format!("/v1/ns/default/sessions/{id}/keepalive"),
        "",
    )
    .await
    .expect(200);
    assert!(!handle.leases().needs_charge(&identity, lease));
    drop(handle);
    member.stop().await;
}

#[tokio::test]
async fn session_is_accessible_only_to_its_tenant() {
    let member = secured(None).await;
    let svc = User::create(&member, "svc").await;
    let claimed = svc
        .call(Method::POST, "/v1/locks/pay/claims", r#"{"ttl":"10m"}"#)
        .await
        .expect(201);
    let session = claimed["session"].as_str().expect("a session").to_owned();
    let operations = [
        (Method::POST, format!("/sessions/{session}/keepalive"), ""),
        (Method::GET, format!("/sessions/{session}/events"), ""),
        (
            Method::PUT,
            format!("/locks/other/claims/{session}.{SUFFIX}"),
            "{}",
        ),
        (Method::PUT, format!("/groups/g/members/{session}"), "{}"),
        (Method::DELETE, format!("/locks/pay/claims/{session}"), ""),
        (Method::DELETE, format!("/sessions/{session}"), ""),
    ];
    for name in ["reader", "alice", "nobody"] {
        let user = User::create(&member, name).await;
        for (method, path, document) in &operations {
            let response = user
                .call(method.clone(), &format!("/v1{path}"), document)
                .await;
            assert_eq!(response.status, 403, "{name} {method} {path}: {response:?}");
        }
    }
    // The session doesn't exist in Alice's own namespace.
    let alice = User::create(&member, "alice").await;
    for (method, path) in [
        (Method::POST, "/keepalive"),
        (Method::GET, "/events"),
        (Method::DELETE, ""),
        (Method::GET, ""),
    ] {
        let path = format!("/v1/ns/alice/sessions/{session}{path}");
        alice
            .call(method, &path, "")
            .await
            .problem(404, "session-not-found");
    }
    let state = svc
        .call(Method::GET, &format!("/v1/sessions/{session}"), "")
        .await
        .expect(200);
    assert!(
        seconds(&state["expires_in"]) > 60.0,
        "its TTL is unchanged: {state}"
    );
    assert_eq!(
        svc.call(Method::GET, "/v1/locks/pay", "").await.expect(200)["state"],
        "held"
    );
    // Any user who can write the session's keys can use the session.
    svc.call(
        Method::POST,
        &format!("/v1/sessions/{session}/keepalive"),
        "",
    )
    .await
    .expect(200);
    svc.call(Method::DELETE, &format!("/v1/sessions/{session}"), "")
        .await
        .expect(204);
    member.stop().await;
}

#[tokio::test]
async fn session_stays_closed_when_another_client_reuses_its_id() {
    let issuer = Issuer::new("default");
    let member = secured(issuer.access_tokens()).await;
    let svc = User::create(&member, "svc").await;
    let other = User::with(&member, issuer.token("other", "locks:acquire"));
    let ttl = r#"{"ttl":"10m"}"#;
    let claim_once = async || {
        let headers = [
            ("authorization", svc.token.as_str()),
            ("content-type", "application/json"),
            ("idempotency-key", "once"),
        ];
        member
            .client
            .send_request(
                Method::POST,
                "/v1/ns/default/locks/pay/claims",
                &headers,
                ttl,
            )
            .await
    };
    let id = claim_once().await.expect(201)["session"]
        .as_str()
        .expect("a session")
        .to_owned();
    let session = format!("/v1/ns/default/sessions/{id}");
    let claim = format!("/v1/ns/default/locks/pay/claims/{id}.{SUFFIX}");
    svc.call(Method::DELETE, &session, "").await.expect(204);
    other.call(Method::PUT, &session, ttl).await.expect(201);
    other.call(Method::PUT, &claim, "{}").await.expect(201);

    claim_once().await.problem(409, "claim-lost");
    svc.call(Method::PUT, &session, ttl)
        .await
        .problem(409, "session-conflict");
    for (method, path, document) in [
        (Method::POST, format!("{session}/keepalive"), ""),
        (
            Method::POST,
            format!("{session}/keepalive"),
            r#"{"ttl":"1h"}"#,
        ),
        (Method::GET, format!("{session}/events"), ""),
        (Method::PUT, claim.clone(), "{}"),
        (
            Method::PUT,
            format!("/v1/ns/default/groups/g/members/{id}"),
            "{}",
        ),
        (
            Method::PUT,
            format!("/v1/kv/%2Fdefault%2Fk?session={id}"),
            "1",
        ),
    ] {
        svc.call(method, &path, document)
            .await
            .problem(404, "session-not-found");
    }
    // An error would kill the keepalive stream, which an etcd client also uses to renew its other
    // leases.
    let handle = member.handle();
    let lease = LeaseId::new(i64::from_str_radix(&id, 16).expect("an id"));
    let denied = Err(model::Rejection::PermissionDenied.into());
    for (name, expected) in [("svc", Ok(None)), ("alice", Ok(None)), (ROOT, denied)] {
        let user = Identity::from_user(name.to_owned(), handle.auth().current().revision());
        assert_eq!(
            handle.leases().keep_alive_for(&user, lease).await,
            expected,
            "{name}"
        );
    }

    other.call(Method::PUT, &session, ttl).await.expect(200);
    other
        .call(Method::POST, &format!("{session}/keepalive"), "")
        .await
        .expect(200);
    svc.call(Method::GET, &session, "").await.expect(200);
    svc.call(Method::DELETE, &claim, "").await.expect(403);
    let forced = format!("{claim}?force=true");
    svc.call(Method::DELETE, &forced, "").await.expect(204);
    svc.call(Method::DELETE, &session, "").await.expect(204);
    assert!(handle.leases().info(lease).is_none());
    drop(handle);
    member.stop().await;
}

#[tokio::test]
async fn client_cannot_see_foreign_claim_under_reused_session_id() {
    let issuer = Issuer::new("default");
    let member = secured(issuer.access_tokens()).await;
    let svc = User::create(&member, "svc").await;
    let other = User::with(
        &member,
        issuer.token("other", "locks:acquire elections:acquire"),
    );
    other
        .call(
            Method::PUT,
            "/v1/ns/default/sessions/1f",
            r#"{"ttl":"10m"}"#,
        )
        .await
        .expect(201);
    let claim = "/v1/ns/default/rw-locks/pay/claims/1f.0123456789abcdef";
    for (path, document) in [
        (claim, r#"{"mode":"shared"}"#),
        (
            "/v1/ns/default/elections/e/candidates/1f.0123456789abcdef",
            r#"{"value":"a"}"#,
        ),
    ] {
        other.call(Method::PUT, path, document).await.expect(201);
        for path in [path.to_owned(), format!("{path}?wait=1s")] {
            svc.call(Method::GET, &path, "")
                .await
                .problem(404, "claim-not-found");
            other.call(Method::GET, &path, "").await.expect(200);
        }
    }
    member.stop().await;
}

/// Each of these requests is a no-op, either always or when it's repeated.
#[tokio::test]
async fn no_op_request_still_requires_permission() {
    let member = secured(None).await;
    let svc = User::create(&member, "svc").await;
    let others = [
        User::create(&member, "reader").await,
        User::create(&member, "alice").await,
        User::create(&member, "nobody").await,
    ];
    for (method, path, document) in [
        (
            Method::POST,
            "configs/shop/prod/releases",
            r#"{"changes":{"a":1}}"#,
        ),
        (Method::DELETE, "configs/shop/prod/releases/9", ""),
        (Method::PUT, "barriers/b/parties/a", r#"{"count":1}"#),
        (Method::PUT, "semaphores/s", r#"{"limit":1}"#),
        (Method::PUT, "schedules/s", r#"{"cron":"0 3 * * *"}"#),
        (Method::DELETE, "barriers/absent", ""),
    ] {
        let path = format!("/v1/{path}");
        let allowed = svc.call(method.clone(), &path, document).await;
        assert!(
            (200..300).contains(&allowed.status),
            "{method} {path}: {allowed:?}"
        );
        for other in &others {
            let refused = other.call(method.clone(), &path, document).await;
            assert_eq!(
                refused.status, 403,
                "{method} {path} {document}: {refused:?}"
            );
        }
    }
    // A release check only needs read permission.
    let check = "/v1/configs/shop/prod/release-checks";
    let [reader, alice, _] = &others;
    assert_eq!(
        reader
            .call(Method::POST, check, r#"{"changes":{}}"#)
            .await
            .expect(200)["unchanged"],
        true
    );
    alice
        .call(Method::POST, check, r#"{"changes":{}}"#)
        .await
        .problem(403, "permission-denied");
    member.stop().await;
}

#[tokio::test]
async fn denial_names_the_lock_that_the_caller_may_not_read() {
    let issuer = Issuer::limited_to("alice");
    let member = secured(issuer.access_tokens()).await;
    let put = async |token: &str| {
        let headers = [
            ("authorization", token),
            ("if-lock", r#""pay";ns="default";token=1"#),
        ];
        member
            .client
            .call(Method::PUT, "/v1/kv/%2Falice%2Fkv%2Fa", &headers, "x")
            .await
    };
    let refused = put(&log_in(&member, "alice").await)
        .await
        .problem(403, "permission-denied");
    let detail = refused["detail"].as_str().expect("a text");
    let needed = r#"read permission for keys starting with "/default/locks/pay/", as well as for "/default/locks/pay""#;
    assert!(detail.ends_with(needed), "{detail}");
    let refused = put(&issuer.token("a", "kv:write"))
        .await
        .problem(403, "permission-denied");
    assert_eq!(
        refused["missing"],
        json!({"scope": "locks:read", "keys": "/default/locks/pay"})
    );
    member.stop().await;
}

#[tokio::test]
async fn if_lock_on_election_requires_read_permission() {
    let issuer = Issuer::limited_to("alice");
    let member = secured(issuer.access_tokens()).await;
    let put = async |scope| {
        let token = issuer.token("a", scope);
        let headers = [
            ("authorization", token.as_str()),
            ("if-lock", r#""e";kind="election";ns="alice";token=1"#),
        ];
        member
            .client
            .call(Method::PUT, "/v1/kv/%2Falice%2Fkv%2Fa", &headers, "x")
            .await
    };
    let refused = put("kv:write locks:read")
        .await
        .problem(403, "permission-denied");
    assert_eq!(
        refused["missing"],
        json!({"scope": "elections:read", "keys": "/alice/elections/e"})
    );
    put("kv:write elections:read")
        .await
        .problem(412, "fencing-token-stale");
    member.stop().await;
}

fn identity_of(member: &RestMember, name: &str) -> Identity {
    Identity::from_user(name.to_owned(), member.handle().auth().current().revision())
}

#[tokio::test]
async fn record_without_lease_is_not_treated_as_claim() {
    let member = secured(None).await;
    let record = r#"{"key":"/alice/rw-locks/x/write/1"}"#;
    for (key, value) in [
        ("/alice/rw-locks/x/write/1", ""),
        ("/alice/_meta/rw-locks/x/1", record),
    ] {
        let put = PutRequest {
            key: key.into(),
            value: value.into(),
            ..Default::default()
        };
        member
            .handle()
            .put(identity_of(&member, "alice"), put)
            .await
            .expect("her own key");
    }
    let read = User::create(&member, "alice")
        .await
        .call(Method::GET, "/v1/ns/alice/rw-locks/x/claims/1", "")
        .await;
    read.problem(404, "claim-not-found");
    member.stop().await;
}

#[tokio::test]
async fn responses_do_not_leak_size_of_unreadable_wait_queue() {
    let member = secured(None).await;
    let alice = identity_of(&member, "alice");
    // Too many slashes trigger the same rejection as too many keys.
    for (namespace, is_checked) in [("alice", true), ("default", false)] {
        let wait_queue = format!("/{namespace}/{}", "a/".repeat(30)).into();
        assert_eq!(
            member
                .handle()
                .check_wait_queues(&alice, [&wait_queue])
                .is_err(),
            is_checked,
            "{namespace}"
        );
    }
    member.stop().await;
}

#[tokio::test]
async fn unauthorized_client_cannot_learn_whether_session_exists() {
    let member = secured(None).await;
    let svc = User::create(&member, "svc").await;
    let alice = User::create(&member, "alice").await;
    svc.call(Method::PUT, "/v1/sessions/1f", r#"{"ttl":"10m"}"#)
        .await
        .expect(201);
    for path in [
        "/v1/sessions/1f",
        "/v1/sessions/2f",
        "/v1/ns/other/sessions/1f",
    ] {
        alice
            .call(Method::DELETE, path, "")
            .await
            .problem(403, "permission-denied");
    }
    let handle = member.handle();
    let coordinator = member.coordinator();
    let lease = Some(LeaseId::new(0x1f));
    let opened = session::open(
        &coordinator,
        identity_of(&member, "alice"),
        lease,
        60,
        "/default/_sessions/".into(),
        "".into(),
    )
    .await;
    assert_eq!(
        opened.err(),
        Some(model::Rejection::PermissionDenied.into())
    );
    drop(handle);
    member.stop().await;
}

#[tokio::test]
async fn client_without_write_permission_cannot_use_ownerless_lease() {
    let member = secured(None).await;
    let handle = member.handle();
    let lease = handle
        .leases()
        .grant(Identity::cluster(), LeaseId::NONE, 600)
        .await
        .expect("a lease")
        .1;
    for (name, may) in [("nobody", false), ("reader", false), ("svc", true)] {
        let user = identity_of(&member, name);
        assert_eq!(
            handle.leases().keep_alive_for(&user, lease).await.is_ok(),
            may,
            "{name}"
        );
        assert_eq!(
            handle.leases().revoke(user, lease).await.is_ok(),
            may,
            "{name}"
        );
    }
    drop(handle);
    member.stop().await;
}

#[tokio::test]
async fn reading_lease_ttl_requires_permission() {
    let member = secured(None).await;
    let handle = member.handle();
    let svc = identity_of(&member, "svc");
    let lease = handle
        .leases()
        .grant(svc.clone(), LeaseId::NONE, 600)
        .await
        .expect("a lease")
        .1;
    let alice = identity_of(&member, "alice");
    for (client, with_keys) in [(&svc, false), (&svc, true), (&alice, false), (&alice, true)] {
        let lifetime = handle
            .leases()
            .time_to_live(client, lease, with_keys)
            .await
            .expect("a response");
        assert_eq!(
            lifetime.is_some(),
            client.user == "svc",
            "only its owner sees a lease without keys"
        );
    }
    assert_eq!(
        [&svc, &alice].map(|client| handle.auth().leases_for(client)),
        [Ok(vec![lease]), Ok(vec![])]
    );
    let put = model::PutRequest {
        key: "/default/a".into(),
        lease,
        ..Default::default()
    };
    handle.put(svc, put).await.expect("its own key");
    for (name, may) in [
        ("svc", true),
        ("reader", true),
        ("alice", false),
        ("nobody", false),
    ] {
        let lifetime = handle
            .leases()
            .time_to_live(&identity_of(&member, name), lease, false)
            .await;
        assert_eq!(
            lifetime.err(),
            (!may).then(|| model::Rejection::PermissionDenied.into()),
            "{name}"
        );
    }
    drop(handle);
    member.stop().await;
}

#[tokio::test]
async fn responses_do_not_leak_ttl_of_foreign_session() {
    let member = secured(None).await;
    let svc = User::create(&member, "svc").await;
    let alice = User::create(&member, "alice").await;
    let session = svc
        .call(Method::POST, "/v1/sessions", r#"{"ttl":"10m"}"#)
        .await
        .expect(201);
    let id = session["id"].as_str().expect("a session");
    for (folder, members) in [("locks", "claims"), ("elections", "candidates")] {
        let key = format!("/alice/{folder}/x/{id}");
        let path = format!("{folder}/x/{members}/{id}");
        let put = PutRequest {
            key: key.into(),
            ..PutRequest::default()
        };
        member
            .handle()
            .put(identity_of(&member, "alice"), put)
            .await
            .expect("her own key");
        let claim = alice
            .call(Method::GET, &format!("/v1/ns/alice/{path}"), "")
            .await
            .expect(200);
        assert!(claim["ttl"].is_null(), "{claim}");
    }
    alice
        .call(Method::PUT, "/v1/ns/alice/sessions/2f", r#"{"ttl":"10m"}"#)
        .await
        .expect(201);
    let listed = alice
        .call(
            Method::GET,
            &format!("/v1/ns/alice/sessions?ids={id},2f"),
            "",
        )
        .await
        .expect(200);
    assert!(
        listed["items"][0]["id"] == "2f" && listed["items"][1].is_null(),
        "{listed}"
    );
    member.stop().await;
}

#[tokio::test]
async fn token_receives_notices_only_for_sessions_it_may_use() {
    let issuer = Issuer::new("default");
    let member = secured(issuer.access_tokens()).await;
    let svc = User::create(&member, "svc").await;
    let [holder, other] = [("holder", "locks:acquire"), ("other", "sync:admin")]
        .map(|(subject, scope)| User::with(&member, issuer.token(subject, scope)));
    let opened = holder
        .call(Method::POST, "/v1/ns/default/sessions", r#"{"ttl":"10m"}"#)
        .await
        .expect(201);
    let id = opened["id"].as_str().expect("a session");
    let stream = format!("/v1/ns/default/sessions/{id}/events");
    let claim = format!("/v1/ns/default/locks/pay/claims/{id}.{SUFFIX}");
    // The session has no claims yet, so both callers may subscribe.
    let mut own = member
        .client
        .events(
            Method::GET,
            &stream,
            &[("authorization", holder.token.as_str())],
        )
        .await;
    let mut others = member
        .client
        .events(
            Method::GET,
            &stream,
            &[("authorization", other.token.as_str())],
        )
        .await;
    own.expect("session").await;
    others.expect("session").await;
    holder.call(Method::PUT, &claim, "{}").await.expect(201);
    own.expect("granted").await;

    svc.call(
        Method::DELETE,
        &format!("{claim}?force=true&reason=stuck"),
        "",
    )
    .await
    .expect(204);
    let lost = own.expect("lost").await.data;
    assert_eq!(lost["reason"], "broken");
    assert_eq!(lost["detail"], "stuck");
    let notice = format!("/v1/kv/%2Fdefault%2F_notices%2F{id}");
    other
        .call(Method::GET, &notice, "")
        .await
        .problem(403, "permission-denied");
    holder
        .call(Method::DELETE, &format!("/v1/ns/default/sessions/{id}"), "")
        .await
        .expect(204);
    others.expect("ended").await;
    drop((own, others));
    member.stop().await;
}

#[tokio::test]
async fn user_who_may_only_send_config_reports_can_read_only_their_own_sessions() {
    let member = secured(None).await;
    let range = KeyRange::prefix("/default/config/shop/prod/clients/".into());
    let permission = Permission {
        access: Access::Write,
        range,
    };
    let grant = AuthCommand::RoleGrantPermission {
        role: "alice".to_owned(),
        permission,
    };
    member
        .handle()
        .auth()
        .change(Identity::cluster(), grant)
        .await
        .expect("a permission");
    let alice = User::create(&member, "alice").await;
    let svc = User::create(&member, "svc").await;
    let document = r#"{"ttl":"10m"}"#;
    svc.call(Method::PUT, "/v1/sessions/2f", document)
        .await
        .expect(201);
    for status in [201, 200] {
        alice
            .call(Method::PUT, "/v1/sessions/1f", document)
            .await
            .expect(status);
    }
    alice
        .call(Method::GET, "/v1/sessions/1f", "")
        .await
        .expect(200);
    let headers = [("authorization", alice.token.as_str())];
    let mut events = member
        .client
        .events(Method::GET, "/v1/sessions/1f/events", &headers)
        .await;
    events.expect("session").await;
    for path in ["/v1/sessions", "/v1/sessions/2f", "/v1/sessions/2f/events"] {
        alice
            .call(Method::GET, path, "")
            .await
            .problem(403, "permission-denied");
    }
    alice
        .call(Method::DELETE, "/v1/sessions/1f", "")
        .await
        .expect(204);
    events.expect("ended").await;
    alice
        .call(Method::GET, "/v1/sessions/1f", "")
        .await
        .problem(404, "session-not-found");
    member.stop().await;
}

#[tokio::test]
async fn prefix_admin_can_remove_contender_whose_session_holds_other_keys() {
    let issuer = Issuer::new("default");
    let member = secured(issuer.access_tokens()).await;
    let svc = User::create(&member, "svc").await;
    let prefix = json!({"ns": "default", "prefix": "zz"});
    let with = |scope| User::with(&member, issuer.token_in(&prefix, "other", scope, 600));
    let admin = with("elections:admin sync:admin");
    let participant = with("elections:acquire sync:acquire");
    svc.call(
        Method::PUT,
        "/v1/ns/default/sessions/1f",
        r#"{"ttl":"10m"}"#,
    )
    .await
    .expect(201);
    svc.call(
        Method::PUT,
        "/v1/ns/default/locks/job/claims/1f.0123456789abcdef",
        "",
    )
    .await
    .expect(201);
    for (path, query) in [
        (
            "/v1/ns/default/elections/zz/candidates/1f.0123456789abcdef",
            "?force=true",
        ),
        ("/v1/ns/default/groups/zz/members/1f", ""),
    ] {
        svc.call(Method::PUT, path, "").await.expect(201);
        let path = &format!("{path}{query}");
        participant
            .call(Method::DELETE, path, "")
            .await
            .problem(403, "permission-denied");
        admin.call(Method::DELETE, path, "").await.expect(204);
    }
    assert_eq!(
        member.handle().leases().keys(LeaseId::new(0x1f)).len(),
        3,
        "the record, the lock, and the notice"
    );
    member.stop().await;
}

#[tokio::test]
async fn write_survives_auth_change_unless_permission_or_login_is_revoked() {
    let member = secured(None).await;
    let handle = member.handle();
    let svc = Identity::from_user("svc".to_owned(), handle.auth().current().revision());
    let put = PutRequest {
        key: "/default/kv/a".into(),
        ..PutRequest::default()
    };
    let name = || "svc".to_owned();
    for (change, refusal) in [
        (
            AuthCommand::RoleAdd {
                name: "other".to_owned(),
            },
            None,
        ),
        (
            AuthCommand::UserRevokeRole {
                user: name(),
                role: name(),
            },
            Some(Rejection::PermissionDenied),
        ),
        (
            AuthCommand::UserDelete { name: name() },
            Some(Rejection::PermissionDenied),
        ),
        (
            AuthCommand::UserAdd {
                name: name(),
                password: None,
            },
            Some(Rejection::InvalidAuthToken),
        ),
        (
            AuthCommand::UserGrantRole {
                user: name(),
                role: name(),
            },
            Some(Rejection::InvalidAuthToken),
        ),
    ] {
        handle
            .auth()
            .change(Identity::cluster(), change)
            .await
            .expect("a change");
        assert_eq!(
            handle.put(svc.clone(), put.clone()).await.err(),
            refusal.map(node::Error::from)
        );
    }
    let ended = Some(Rejection::InvalidAuthToken.into());
    assert_eq!(
        handle.auth().user_roles(&svc, "svc").await.err(),
        ended,
        "the roles of the new user"
    );
    assert_eq!(
        handle.auth().role_permissions(&svc, "svc").await.err(),
        ended
    );
    drop(handle);
    member.stop().await;
}

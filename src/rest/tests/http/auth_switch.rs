//! Tests that an access token identifies the same caller and namespace whether or not
//! authentication is enabled.

use http::Method;
use model::{AuthCommand, Identity};
use serde_json::json;
use server::Options;
use testkit::Poller;

use crate::operations::text_of;
use crate::service_tokens::{Service, billing, external};
use crate::support::{ISSUER, Issuer, RestMember, log_in, options, secured, until_written};

const CLAIM: &str = "locks/l/claims/a1.0123456789abcdef";
const RIVAL: &str = r#"POST locks/l/claims {"ttl":"5m"}"#;
const WAITER: &str = r#"POST locks/l/claims {"ttl":"5m","wait":"5m"}"#;

/// The authentication state before and after each of the two possible switches.
const SWITCHES: [[AuthCommand; 2]; 2] = [
    [AuthCommand::Disable, AuthCommand::Enable],
    [AuthCommand::Enable, AuthCommand::Disable],
];

/// Starts a member that has users and trusts `issuer`, but has authentication disabled. Also
/// returns a client that sends no token.
async fn start(issuer: &Issuer) -> (RestMember, Service) {
    let member = secured(issuer.access_tokens()).await;
    switch(&member, AuthCommand::Disable).await;
    let anonymous = external(&member, String::new());
    (member, anonymous)
}

pub(crate) async fn switch(member: &RestMember, command: AuthCommand) {
    let handle = member.handle();
    let changed = handle.auth().change(Identity::cluster(), command).await;
    changed.expect("the cluster may");
}

async fn hold(service: &Service) {
    service.succeeds(r#"PUT sessions/a1 {"ttl":"5m"}"#).await;
    service.send(&format!("PUT {CLAIM}")).await.expect(201);
}

/// Reads a key through the etcd API and returns the HTTP status.
async fn etcd_status(member: &RestMember, bearer: &str) -> u16 {
    let headers = [("authorization", bearer)];
    let (client, body) = (member.client, r#"{"key":"YQ=="}"#);
    let response = client.send_request(Method::POST, "/v3/kv/range", &headers, body);
    response.await.status
}

#[tokio::test]
async fn holder_waiter_and_stream_survive_auth_switch() {
    let issuer = Issuer::limited_to("pay");
    for [before, after] in SWITCHES {
        for oidc in [None, Some(issuer.token("billing", "locks:acquire"))] {
            let (member, anonymous) = start(&issuer).await;
            let service = match oidc {
                Some(bearer) => external(&member, bearer).in_namespace("pay"),
                None => anonymous.create(billing()).await,
            };
            switch(&member, before.clone()).await;
            hold(&service).await;
            let headers = [("authorization", service.bearer.as_str())];
            let watch = member.client.watch("prefix=/pay/locks/l/", &headers);
            let mut watch = watch.await;
            let mut waiter = Box::pin(service.send(WAITER));
            until_written(&member.handle(), "/pay/locks/l/", waiter.as_mut()).await;

            switch(&member, after.clone()).await;
            service.send(RIVAL).await.expect(409);
            service.succeeds("POST sessions/a1/keepalive").await;
            service.succeeds(&format!("DELETE {CLAIM}")).await;
            assert_eq!(waiter.await.expect(201)["state"], "held");
            while watch.next().await.data["changes"][0]["type"] != "delete" {}
            member.stop().await;
        }
    }
}

#[tokio::test]
async fn request_retried_across_auth_switch_applies_once() {
    for switches in SWITCHES {
        let (member, anonymous) = start(&Issuer::new("pay")).await;
        let service = anonymous.create(billing()).await;
        let headers = [
            ("authorization", service.bearer.as_str()),
            ("content-type", "application/json"),
            ("idempotency-key", "once"),
        ];
        for command in switches {
            switch(&member, command).await;
            let path = "/v1/ns/pay/counters/c/increments";
            let response = member.client.call(Method::POST, path, &headers, "{}").await;
            assert!(response.status < 300, "{response:?}");
        }
        assert_eq!(service.send("GET counters/c").await.expect(200)["value"], 1);
        member.stop().await;
    }
}

#[tokio::test]
async fn token_keeps_subject_and_gets_full_access_while_auth_is_disabled() {
    let (member, anonymous) = start(&Issuer::new("pay")).await;
    let service = anonymous.create(billing()).await;
    let me = service.send("GET me").await.expect(200);
    assert_eq!(
        json!([me["authentication"], me["subject"], me["namespace"]]),
        json!([false, "quorate#billing", "pay"])
    );
    service.succeeds("POST ns/shop/counters/c/increments").await;
    service.succeeds("GET tokens").await;
    member.stop().await;
}

#[tokio::test]
async fn stream_url_preserves_token_namespace() {
    let (member, anonymous) = start(&Issuer::new("pay")).await;
    let service = anonymous.create(billing()).await;
    let release = r#"POST ns/pay/configs/a/b/releases {"changes":{"dark":true}}"#;
    anonymous.succeeds(release).await;
    let request = r#"POST stream-tickets {"stream":"/v1/configs/a/b/events"}"#;
    let ticket = text_of(&service.send(request).await.expect(201)["url"]);
    let request = "POST configs/a/b/ofrep/v1/evaluate/flags {}";
    let flags = service.send(request).await.expect(200);
    let of_flags = text_of(&flags["eventStreams"][0]["endpoint"]["requestUri"]);
    for command in [AuthCommand::Disable, AuthCommand::Enable] {
        switch(&member, command).await;
        let mut events = member.client.events(Method::GET, &ticket, &[]).await;
        assert_eq!(events.next().await.data["values"]["dark"], true);
        member.client.events(Method::GET, &of_flags, &[]).await;
    }
    member.stop().await;
}

#[tokio::test]
async fn invalid_access_token_is_rejected_while_auth_is_disabled() {
    let issuer = Issuer::limited_to("pay");
    let (member, anonymous) = start(&issuer).await;
    let brief = json!({"name": "brief", "expires_in": "1s"});
    let brief = anonymous.create(brief).await;
    let valid = anonymous.create(billing()).await;
    let revoked = anonymous.create(billing()).await;
    let revoke = format!("DELETE tokens/{}", revoked.id);
    anonymous.succeeds(&revoke).await;
    let poller = Poller::start();
    while brief.send("GET me").await.status == 200 {
        poller.wait("an expiry").await;
    }
    for (bearer, reason) in [
        (brief.bearer, "expired"),
        (issuer.token_for("billing", "kv:read", -3600), "expired"),
        (revoked.bearer, "revoked"),
        (format!("'{}'", valid.bearer), "just the token"),
    ] {
        assert_eq!(etcd_status(&member, &bearer).await, 401, "{reason}");
        external(&member, bearer).assert_rejected(reason).await;
    }
    member.stop().await;
}

#[tokio::test]
async fn revoking_a_token_ends_its_streams_and_pending_waits_while_auth_is_disabled() {
    let (member, anonymous) = start(&Issuer::new("pay")).await;
    let service = anonymous.create(billing()).await;
    hold(&service).await;
    let headers = [("authorization", service.bearer.as_str())];
    let mut watch = member.client.watch("prefix=/pay/kv/", &headers).await;
    let mut waiter = Box::pin(service.send(WAITER));
    until_written(&member.handle(), "/pay/locks/l/", waiter.as_mut()).await;

    let revoke = format!("DELETE tokens/{}", service.id);
    anonymous.succeeds(&revoke).await;
    waiter.await.problem(401, "unauthenticated");
    while watch.next().await.name != "auth-expired" {}
    member.stop().await;
}

#[tokio::test]
async fn unverifiable_token_returns_503_while_auth_is_disabled() {
    let issuer = Issuer::limited_to("pay").with("jwks_file", json!("missing"));
    let member = RestMember::start_with(Options {
        access_tokens: issuer.access_tokens().expect("an issuer"),
        ..options()
    })
    .await;
    let service = external(&member, issuer.token("billing", "locks:acquire"));
    service.send(RIVAL).await.problem(503, "not-ready");
    assert_eq!(etcd_status(&member, &service.bearer).await, 503);
    member.stop().await;
}

#[tokio::test]
async fn only_rest_api_rejects_unknown_issuer_while_auth_is_disabled() {
    let member = RestMember::start().await;
    let stranger = external(&member, Issuer::new("pay").token("billing", "kv:read"));
    stranger.assert_rejected("issuer is not trusted").await;
    stranger.send(RIVAL).await.expect(401);
    assert_eq!(etcd_status(&member, &stranger.bearer).await, 200);
    member.stop().await;
}

#[tokio::test]
async fn non_access_tokens_are_ignored_while_auth_is_disabled() {
    let member = secured(None).await;
    let login = log_in(&member, "nobody").await;
    switch(&member, AuthCommand::Disable).await;
    for text in [&login, "Basic YTpi", "Bearer a.b.c", "Bearer \"\""] {
        assert_eq!(etcd_status(&member, text).await, 200, "{text}");
        let me = external(&member, text.to_owned()).send("GET me").await;
        assert_eq!(me.expect(200), json!({"authentication": false}), "{text}");
    }
    member.stop().await;
}

#[tokio::test]
async fn session_opened_without_token_stays_ownerless() {
    const KEEPALIVE: &str = "POST sessions/a1/keepalive";
    let (member, anonymous) = start(&Issuer::new("pay")).await;
    let service = anonymous.create(json!({"name": "billing"})).await;
    hold(&anonymous).await;
    service.send(RIVAL).await.expect(409);
    service.succeeds(KEEPALIVE).await;

    switch(&member, AuthCommand::Enable).await;
    let denied = service.send(KEEPALIVE).await.expect(403);
    assert!(text_of(&denied["detail"]).contains("opened without credentials"));
    let writer = external(&member, log_in(&member, "svc").await);
    writer.succeeds(KEEPALIVE).await;
    assert!(writer.send("GET sessions/a1").await.expect(200)["owner"].is_null());
    member.stop().await;
}

#[tokio::test]
async fn other_subject_cannot_renew_session_while_auth_is_disabled() {
    let (member, anonymous) = start(&Issuer::new("pay")).await;
    hold(&anonymous.create(billing()).await).await;
    let other = json!({"name": "shipping", "namespace": "pay"});
    let other = anonymous.create(other).await;
    other.send("POST sessions/a1/keepalive").await.expect(403);
    member.stop().await;
}

#[tokio::test]
async fn auth_check_lists_exactly_the_sessions_that_enabling_auth_would_break() {
    let issuer = Issuer::limited_to("pay");
    let (member, anonymous) = start(&issuer).await;
    let with_keys = json!({"name": "billing", "namespace": "pay", "keys": ["services/"]});
    let covered = anonymous.create(with_keys).await;
    let narrow = anonymous.create(billing()).await;
    let oidc = external(&member, issuer.token("web", "locks:acquire kv:write"));
    let revoked = anonymous.create(json!({"name": "gone"})).await;
    let namesake = json!({"name": "billing", "widen": true});
    let namesake = anonymous.create(namesake).await;
    let sessions = [
        ("a1", &covered, "services/a1", 200),
        ("a2", &oidc, "%2Fpay/kv/a2", 200),
        ("b1", &narrow, "services/b1", 403),
        ("b2", &oidc, "services/b2", 403),
        ("c1", &anonymous, "services/c1", 401),
        ("c2", &revoked, "services/c2", 401),
    ];
    for (id, client, key, _) in sessions {
        client
            .succeeds(&format!(r#"PUT ns/pay/sessions/{id} {{"ttl":"5m"}}"#))
            .await;
        client
            .succeeds(&format!("PUT kv/{key}?session={id} 1"))
            .await;
    }
    for client in [&anonymous, &revoked] {
        client.succeeds("POST queues/q/messages?delay=1h 1").await;
        client
            .succeeds(&format!(
                r#"PUT barriers/b{}/parties/a {{"count":2,"ttl":"1h"}}"#,
                client.id
            ))
            .await;
        client
            .succeeds(&format!("PUT kv/expiring{}?ttl=5m 1", client.id))
            .await;
    }
    anonymous
        .succeeds(&format!("DELETE tokens/{}", revoked.id))
        .await;
    member
        .client
        .send_request(
            Method::POST,
            "/v3/lease/grant",
            &[],
            r#"{"ID":209,"TTL":300}"#,
        )
        .await
        .expect(200);

    let check = anonymous.send("GET cluster/auth-check").await.expect(200);
    let expected = json!([
        {"id": "b1", "owner": "quorate#billing", "key": "services/b1"},
        {"id": "b2", "owner": format!("{ISSUER}#web"), "key": "services/b2"},
        {"id": "c1", "key": "services/c1"},
        {"id": "c2", "owner": "quorate#gone"},
        {"id": "d1"},
    ]);
    assert_eq!(check, json!({"sessions": expected}));

    switch(&member, AuthCommand::Enable).await;
    for (id, client, key, status) in sessions {
        let renewed = client
            .send(&format!("POST ns/pay/sessions/{id}/keepalive"))
            .await;
        let detail = text_of(&renewed.expect(status)["detail"]);
        assert_eq!(detail.contains(key), status == 403, "{id}: {detail}");
    }
    covered.succeeds("PUT kv/services/later?session=a1 1").await;
    let denied = narrow.send("PUT kv/%2Fpay/kv/b?session=b1 1").await;
    assert!(text_of(&denied.expect(403)["detail"]).contains("services/b1"));
    for path in ["sessions/b1", "ns/pay/sessions/b1"] {
        let denied = namesake
            .send(&format!("POST {path}/keepalive"))
            .await
            .json()
            .to_string();
        assert!(
            denied.contains("detail")
                && !denied.contains("services/")
                && !denied.contains("_sessions/b1"),
            "{denied}"
        );
    }
    member.stop().await;
}

//! Tests tokens that the cluster issues, as well as subjects whose permissions come from their
//! issuer's settings.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use model::{AuthCommand, Identity, ServiceToken, TokenDigest, TokenPermissions};
use serde_json::{Value, json};
use testkit::{Poller, TIMEOUT};
use tokio::time::timeout;

use crate::access::call;
use crate::operations::text_of;
use crate::rate_limits::metrics;
use crate::support::{Client, ISSUER, Issuer, RestMember, TestResponse, secured, until_written};

pub(crate) struct Service {
    client: Client,
    pub(crate) id: String,
    pub(crate) bearer: String,
    /// The path prefix for every request.
    base: String,
}

impl Service {
    /// Makes every request specify `namespace`.
    pub(crate) fn in_namespace(self, namespace: &str) -> Self {
        Self {
            base: format!("/v1/ns/{namespace}"),
            ..self
        }
    }

    /// Sends a request written like `PUT locks/a {…}`, where the path is relative to `/v1/`.
    pub(crate) async fn send(&self, request: &str) -> TestResponse {
        let mut parts = request.splitn(3, ' ');
        let method = parts.next().expect("a method").parse().expect("a method");
        let path = format!("{}/{}", self.base, parts.next().expect("a path"));
        call(
            self.client,
            &self.bearer,
            method,
            &path,
            parts.next().unwrap_or_default(),
        )
        .await
    }

    pub(crate) async fn succeeds(&self, request: &str) {
        let response = self.send(request).await;
        assert!(response.status < 300, "{request}: {response:?}");
    }

    pub(crate) async fn create(&self, request: Value) -> Self {
        let created = self
            .send(&format!("POST tokens {request}"))
            .await
            .expect(201);
        Self {
            client: self.client,
            id: text_of(&created["id"]),
            bearer: format!("Bearer {}", text_of(&created["token"])),
            base: "/v1".to_owned(),
        }
    }

    /// Asserts that the token is rejected for the given reason.
    pub(crate) async fn assert_rejected(&self, reason: &str) {
        let response = self.send("GET me").await;
        let problem = response.problem(401, "unauthenticated");
        assert!(text_of(&problem["detail"]).contains(reason), "{problem}");
        assert!(response.header("www-authenticate").contains(reason));
    }
}

pub(crate) fn external(member: &RestMember, bearer: String) -> Service {
    Service {
        client: member.client,
        id: String::new(),
        bearer,
        base: "/v1".to_owned(),
    }
}

/// Starts a member with authentication enabled, and returns it along with an admin who holds a
/// service token.
pub(crate) async fn start() -> (RestMember, Service) {
    let member = RestMember::start().await;
    let request = json!({"name": "admin", "scopes": ["cluster:admin"], "expires_in": "never"});
    let admin = external(&member, String::new()).create(request).await;
    member.handle().auth().ensure_root("password").await;
    (member, admin)
}

pub(crate) fn billing() -> Value {
    json!({"name": "billing", "namespace": "pay"})
}

#[tokio::test]
async fn default_scopes_allow_all_sdk_calls() {
    let (member, admin) = start().await;
    admin
        .succeeds(r#"POST ns/pay/configs/shop/prod/releases {"changes":{"size":1}}"#)
        .await;
    let service = admin.create(billing()).await;
    for request in [
        r#"PUT sessions/a1 {"ttl":"5m"}"#,
        "POST sessions/a1/keepalive",
        "PUT locks/l/claims/a1.0123456789abcdef",
        "DELETE locks/l/claims/a1.0123456789abcdef",
        r#"PUT rw-locks/r/claims/a1.0123456789abcdef {"mode":"shared"}"#,
        r#"PUT semaphores/s {"limit":2}"#,
        "PUT semaphores/s/claims/a1.0123456789abcdef",
        r#"PUT elections/e/candidates/a1.0123456789abcdef {"value":"me"}"#,
        r#"PUT groups/g/members/a1 {"value":"me"}"#,
        r#"PUT barriers/b/parties/a {"count":1,"ttl":"1h"}"#,
        "GET barriers/b?wait=0s",
        r#"POST barriers/b/abort {"reason":"failed"}"#,
        "DELETE barriers/b",
        r#"PUT counters/c {"value":1}"#,
        "POST counters/c/increments",
        "POST queues/q/messages 1",
        r#"POST queues/q/claims {"session":"a1","max_attempts":3}"#,
        r#"PUT schedules/s {"cron":"0 3 * * *"}"#,
        "DELETE schedules/s",
        "GET configs/shop/prod",
        r#"PUT configs/shop/prod/clients/me {"session":"a1","version":1,"status":"applied"}"#,
        "PUT kv/%2Fpay/kv/color 1",
        "GET kv?prefix=/pay/kv/",
        "DELETE kv/%2Fpay/kv/color",
        "DELETE sessions/a1",
    ] {
        service.succeeds(request).await;
    }

    admin
        .succeeds(r#"PUT ns/pay/sessions/b2 {"ttl":"5m"}"#)
        .await;
    admin
        .succeeds("PUT ns/pay/locks/l/claims/b2.0123456789abcdef")
        .await;
    for request in [
        "DELETE locks/l/claims/b2.0123456789abcdef?force=true",
        "DELETE sessions/b2",
        r#"POST configs/shop/prod/releases {"changes":{"size":2}}"#,
        "GET ns/shop/locks/l",
        "GET tokens",
        r#"POST tokens {"name":"more"}"#,
    ] {
        assert_eq!(service.send(request).await.status, 403, "{request}");
    }
    member.stop().await;
}

#[tokio::test]
async fn secrets_need_their_own_scope() {
    let (member, admin) = start().await;
    admin
        .succeeds(r#"POST configs/shop/prod/releases {"changes":{"pin":1234},"secret":["pin"]}"#)
        .await;
    let service = admin.create(json!({"name": "a"})).await;
    for path in ["", "/values", "/events"] {
        let request = format!("GET configs/shop/prod{path}?secrets=reveal");
        let problem = service
            .send(&request)
            .await
            .problem(403, "permission-denied");
        assert_eq!(problem["missing"]["scope"], "config:secrets");
    }
    let trusted = admin
        .create(json!({"name": "b", "scopes": ["default", "config:secrets"]}))
        .await;
    let shown = trusted.send("GET configs/shop/prod?secrets=reveal").await;
    assert_eq!(shown.expect(200)["values"]["pin"], 1234);
    member.stop().await;
}

#[tokio::test]
async fn config_check_cannot_confirm_guessed_secret() {
    const SET: &str = "configs/shop/prod";
    let (member, admin) = start().await;
    let release = json!({"changes": {"db/pin": 1234}, "secret": ["db/pin"]});
    admin
        .succeeds(&format!("POST {SET}/releases {release}"))
        .await;
    let editor = admin
        .create(json!({"name": "editor", "scopes": ["config:schema"]}))
        .await;
    let check = format!("POST {SET}/release-checks");
    let responses_to = async |guess: u32| {
        let values = json!({"db/pin": guess});
        let is_guess = json!({"properties": {"db/pin": {"const": guess}}});
        let mut responses = Vec::new();
        for (schema, status) in [
            (json!({"required": ["db/pin"], "allOf": [is_guess]}), 200),
            (json!({"if": is_guess, "then": false}), 200),
            (json!({"not": {"const": values}}), 200),
            (json!({"not": {"required": ["db/pin"]}}), 422),
        ] {
            let request = format!("{check} {}", json!({"schema": schema}));
            responses.push(editor.send(&request).await.expect(status)["errors"].take());
        }
        let request = format!("{check} {}", json!({"changes": values}));
        responses.push(editor.send(&request).await.expect(200));
        responses
    };
    assert_eq!(responses_to(1234).await, responses_to(4321).await);
    member.stop().await;
}

#[tokio::test]
async fn removing_schema_requires_schema_scope() {
    let (member, admin) = start().await;
    let publisher = admin
        .create(json!({"name": "publisher", "scopes": ["config:publish"]}))
        .await;
    let release = r#"POST configs/shop/prod/releases {"changes":{"a":1},"delete_schema":true}"#;
    let problem = publisher.send(release).await.expect(403);
    assert_eq!(problem["missing"]["scope"], "config:schema");
    let deletion = r#"POST configs/shop/prod/releases {"delete_schema":true}"#;
    publisher.send(deletion).await.expect(403);
    admin.succeeds(release).await;
    member.stop().await;
}

#[tokio::test]
async fn publisher_cannot_bypass_schema_by_rolling_back_or_making_a_key_secret() {
    let (member, admin) = start().await;
    let publisher = admin
        .create(json!({"name": "publisher", "scopes": ["config:publish"]}))
        .await;
    let release = |body: &str| format!("POST configs/shop/prod/releases {body}");
    let secret = release(r#"{"changes":{"a":1,"pin":1},"secret":["pin"]}"#);
    publisher.succeeds(&secret).await;
    admin.succeeds(&release(r#"{"schema":{}}"#)).await;
    publisher.succeeds(&secret).await;
    let rollback = release(r#"{"rollback_to":2,"rollback_secrets":"restore"}"#);
    publisher.succeeds(&rollback).await;
    for (body, reason) in [
        (r#"{"changes":{"a":2},"secret":["a"]}"#, "making a a secret"),
        (
            r#"{"rollback_to":1,"rollback_secrets":"keep"}"#,
            "would change the schema",
        ),
    ] {
        let problem = publisher.send(&release(body)).await.expect(403);
        assert_eq!(problem["missing"]["scope"], "config:schema");
        assert!(problem["detail"].to_string().contains(reason), "{problem}");
        admin.succeeds(&release(body)).await;
    }
    member.stop().await;
}

#[tokio::test]
async fn schema_check_requires_only_read_permission() {
    let (member, admin) = start().await;
    let check = |key: &str| {
        let body = json!({"changes": {"a": 1}, "schema": {"required": [key]}});
        format!("POST configs/shop/prod/release-checks {body}")
    };
    let reader = admin
        .create(json!({"name": "reader", "scopes": ["config:read"]}))
        .await;
    reader.send(&check("a")).await.expect(200);
    reader.send(&check("b")).await.expect(422);
    admin.send("GET configs/shop/prod/schema").await.expect(404);
    let stranger = admin
        .create(json!({"name": "stranger", "scopes": ["locks:acquire"]}))
        .await;
    stranger.send(&check("b")).await.expect(403);
    member.stop().await;
}

#[tokio::test]
async fn revoking_a_token_ends_its_streams_and_waits_but_its_successor_keeps_the_lock() {
    let (member, admin) = start().await;
    let old = admin.create(billing()).await;
    let new = admin.create(billing()).await;
    old.succeeds(r#"PUT sessions/a1 {"ttl":"5m"}"#).await;
    old.succeeds("PUT locks/l/claims/a1.0123456789abcdef").await;
    let headers = [("authorization", old.bearer.as_str())];
    let mut streams = Vec::new();
    for path in [
        "/v1/sessions/a1/events",
        "/v1/watch?prefix=/pay/kv/",
        "/v1/locks/l/events",
    ] {
        streams.push(member.client.events(Method::GET, path, &headers).await);
    }
    let mut waiting = Box::pin(old.send(r#"POST locks/l/claims {"ttl":"5m","wait":"5m"}"#));
    until_written(&member.handle(), "/pay/locks/l/", waiting.as_mut()).await;

    let revoke = format!("DELETE tokens/{}", old.id);
    admin.succeeds(&revoke).await;
    waiting.await.problem(401, "unauthenticated");
    for mut stream in streams {
        while stream.next().await.name != "auth-expired" {}
        assert!(stream.is_over().await);
    }
    old.assert_rejected("revoked").await;
    admin.send(&revoke).await.problem(404, "not-found");

    new.succeeds("POST sessions/a1/keepalive").await;
    assert_eq!(
        new.send("GET locks/l/claims/a1.0123456789abcdef")
            .await
            .expect(200)["state"],
        "held"
    );
    new.succeeds("DELETE locks/l/claims/a1.0123456789abcdef")
        .await;
    member.stop().await;
}

#[tokio::test]
async fn token_expires_and_token_list_omits_secrets() {
    let (member, admin) = start().await;
    let brief = admin
        .create(json!({"name": "brief", "expires_in": "1s"}))
        .await;
    let expiry = async {
        while brief.send("GET me").await.status == 200 {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    timeout(TIMEOUT, expiry).await.expect("an expiry");
    brief.assert_rejected("expired").await;

    let items = admin.send("GET tokens").await.expect(200)["items"].take();
    assert_eq!(items[0]["id"], admin.id);
    assert!(items[0]["expires_at"].is_null() && items[0]["token"].is_null());
    assert_eq!([&items[0]["expired"], &items[1]["expired"]], [false, true]);

    let handle = member.handle();
    let notice = node::restored_tokens_notice(&handle.auth().current(), handle.wall_clock_ms())
        .expect("a valid token");
    assert!(notice.contains(&admin.id) && !notice.contains(&brief.id));

    // The stored record contains all of the token's claims, but not its signature.
    let (claims, _) = admin.bearer.rsplit_once('.').expect("a signature");
    external(&member, format!("{claims}."))
        .assert_rejected("was not issued")
        .await;
    member.stop().await;
}

#[tokio::test]
async fn invalid_request_creates_no_token() {
    let member = RestMember::start().await;
    for request in [
        json!({"name": ""}),
        json!({"name": "a#b"}),
        json!({"name": "a", "namespace": "a/b"}),
        json!({"name": "a", "prefix": ""}),
        json!({"name": "a", "prefix": "a\n"}),
        json!({"name": "a", "prefix": "/".repeat(67)}),
        json!({"name": "a", "scopes": []}),
        json!({"name": "a", "scopes": ["locks:write"]}),
        json!({"name": "a", "expires_in": "0d"}),
        json!({"name": "a", "expires_in": "90"}),
        json!({"name": "a", "expires_in": "4294967295d"}),
    ] {
        let response = member.client.post("/v1/tokens", &request.to_string()).await;
        assert_eq!(response.status, 400, "{request}");
    }
    assert_eq!(
        member.client.get("/v1/tokens").await.expect(200)["items"],
        json!([])
    );
    member.stop().await;
}

#[tokio::test]
async fn kubernetes_service_account_gets_permissions_of_its_subject() {
    const BILLING: &str = "system:serviceaccount:prod:billing";
    let issuer = Issuer::new("shop").with("plain_jwt", json!(true)).with(
        "rules",
        json!([{"match": {"sub": BILLING}, "namespace": "pay"}]),
    );
    let member = secured(issuer.access_tokens()).await;
    let account = |changes: Value| {
        let mut claims = json!({
            "iss": ISSUER,
            "aud": ["quorate"],
            "sub": BILLING,
            "exp": jwt::get_current_timestamp() + 3600,
            "kubernetes.io": {"namespace": "prod"},
        });
        for (name, value) in changes.as_object().expect("claims") {
            claims[name] = value.clone();
        }
        external(&member, issuer.plain_token(&claims))
    };
    account(json!({}))
        .succeeds(r#"POST ns/pay/locks/l/claims {"ttl":"5m"}"#)
        .await;
    let boastful = account(json!({"scope": "cluster:admin", "coord": [{"ns": "shop"}]}));
    assert_eq!(boastful.send("GET ns/shop/locks/l").await.status, 403);
    for (changes, reason) in [
        (
            json!({"sub": "system:serviceaccount:prod:web"}),
            "checked claims: sub",
        ),
        (json!({"aud": "kubernetes"}), "audience"),
        (json!({"iss": "another"}), "issuer is not trusted"),
        (json!({"exp": 10_000_000_000_u64}), "lifetime is too long"),
    ] {
        account(changes).assert_rejected(reason).await;
    }
    member.stop().await;
}

#[tokio::test]
async fn token_prefix_covers_exactly_one_config() {
    let (member, admin) = start().await;
    for scopes in [
        json!(["config:schema", "config:publish"]),
        json!(["cluster:admin"]),
    ] {
        let request =
            json!({"name": "deploy", "scopes": scopes, "prefix": "shop/staging/", "widen": true});
        let deploy = admin.create(request).await;
        for request in [
            r#"POST configs/SET/releases {"delete_schema":true}"#,
            r#"POST configs/SET/releases {"changes":{"size":2}}"#,
            "GET configs/SET",
            "GET configs/SET/releases",
            r#"POST configs/SET/releases {"changes":{"size":3}}"#,
        ] {
            deploy
                .succeeds(&request.replace("SET", "shop/staging"))
                .await;
            for other in ["shop/prod", "shop/staging2", "shop2/staging"] {
                deploy
                    .send(&request.replace("SET", other))
                    .await
                    .expect(403);
            }
        }
        deploy.send("GET tokens").await.expect(403);
    }
    member.stop().await;
}

#[tokio::test]
async fn maximum_length_prefix_restricts_locks_and_keys() {
    let (member, admin) = start().await;
    let prefix = "p".repeat(200);
    let namespace = "n".repeat(63);
    let request = json!({"name": "a", "namespace": namespace, "prefix": prefix});
    let service = admin.create(request).await;
    service.succeeds(r#"PUT sessions/a1 {"ttl":"5m"}"#).await;
    for (name, status) in [(prefix.as_str(), 201), ("other", 403)] {
        for request in [
            format!("PUT locks/{name}/claims/a1.0123456789abcdef"),
            format!("PUT kv/%2F{namespace}/kv/{name} 1"),
        ] {
            service.send(&request).await.expect(status);
        }
    }
    member.stop().await;
}

#[tokio::test]
async fn token_records_its_creator() {
    let (member, admin) = start().await;
    admin.create(billing()).await;
    let listed = admin.send("GET tokens").await.expect(200);
    assert_eq!(listed["items"][0]["created_by"], Value::Null);
    assert_eq!(listed["items"][1]["created_by"], "quorate#admin");
    member.stop().await;
}

#[tokio::test]
async fn admins_are_warned_before_long_lived_token_expires() {
    const HOUR_MS: u64 = 3600 * 1000;
    const DAY_MS: u64 = 24 * HOUR_MS;
    let (member, admin) = start().await;
    let short_lived = admin
        .create(json!({"name": "job", "expires_in": "14d"}))
        .await;
    let findings = async |caller: &Service| {
        caller.send("GET cluster").await.expect(200)["health"]["findings"].to_string()
    };
    let now_ms = member.handle().wall_clock_ms();
    for (end_ms, warning) in [
        (now_ms + 14 * DAY_MS + HOUR_MS, None),
        (now_ms + 14 * DAY_MS, Some("billing expires within 14 days")),
        (now_ms + 2 * HOUR_MS, Some("billing expires within a day")),
        (now_ms, Some("billing has expired")),
    ] {
        let token = ServiceToken {
            digest: TokenDigest([1; 32]),
            name: "billing".to_owned(),
            permissions: TokenPermissions::default(),
            created_by: None,
            created_at_ms: end_ms - 90 * DAY_MS,
            expires_at_ms: Some(end_ms),
        };
        let id = token.id();
        let add = AuthCommand::ServiceTokenAdd(token.into());
        member
            .handle()
            .auth()
            .change(Identity::cluster(), add)
            .await
            .expect("the cluster may");

        let found = findings(&admin).await;
        match warning {
            Some(text) => assert!(found.contains(text), "{found}"),
            None => assert!(!found.contains("token"), "{found}"),
        }
        assert!(!findings(&short_lived).await.contains("token"));
        let count = u8::from(warning.is_some());
        let sample = format!("quorate_service_tokens_expiring {count}\n");
        assert!(metrics(&member).await.contains(&sample), "{sample}");
        let listed = admin.send("GET tokens").await.expect(200);
        assert_eq!(listed["items"][1]["needs_rotation"], warning.is_some());
        admin.succeeds(&format!("DELETE tokens/{id}")).await;
    }
    member.stop().await;
}

#[tokio::test]
async fn logout_does_not_revoke_service_token() {
    let (member, admin) = start().await;
    assert_eq!(
        admin.send("DELETE login").await.expect(200)["revoked"],
        false
    );
    admin.succeeds("GET me").await;
    member.stop().await;
}

#[tokio::test]
async fn quoted_token_or_repeated_scheme_is_rejected_with_hint() {
    let (member, admin) = start().await;
    let token = admin.bearer.trim_start_matches("Bearer ");
    for bearer in [
        format!("Bearer \"{token}\""),
        format!("'Bearer {token}'"),
        format!("Bearer Bearer {token}"),
    ] {
        external(&member, bearer)
            .assert_rejected("just the token")
            .await;
    }
    member.stop().await;
}

#[tokio::test]
#[ignore = "slow: waits for a lease TTL to elapse"]
async fn revoking_canary_token_triggers_rollback_and_updates_metrics() {
    let (member, admin) = start().await;
    let request = json!({"name": "web", "namespace": "default"});
    let canary = admin.create(request).await;
    let session = canary.send(r#"POST sessions {"ttl":"5s"}"#).await;
    let id = text_of(&session.expect(201)["id"]);
    for (version, rollout) in [(1, None), (2, Some(json!({"bake": "0s"})))] {
        let release = json!({"changes": {}, "rollout": rollout});
        admin
            .succeeds(&format!("POST configs/a/b/releases {release}"))
            .await;
        let report = json!({"session": id, "version": version, "status": "applied"});
        canary
            .succeeds(&format!("PUT configs/a/b/clients/web {report}"))
            .await;
    }
    admin
        .succeeds(&format!("DELETE tokens/{}", canary.id))
        .await;
    let keepalive = format!("POST sessions/{id}/keepalive");
    let poller = Poller::start();
    loop {
        canary.send(&keepalive).await.expect(401);
        let rollout = admin.send("GET configs/a/b/rollout").await.expect(200);
        if rollout["state"] == "rolled-back" {
            break;
        }
        poller.wait(&format!("a rollback, but: {rollout}")).await;
    }
    assert!(metrics(&member).await.contains(r#"code="401""#));
    member.stop().await;
}

#[tokio::test]
async fn raw_key_token_covers_its_keys_and_their_leases_but_no_namespace() {
    let (member, admin) = start().await;
    for scopes in [json!(null), json!(["cluster:admin"])] {
        let request = json!({"name": "billing", "keys": ["services/"], "scopes": scopes});
        let service = admin.create(request).await;
        assert_eq!(
            service.send("GET me").await.expect(200)["namespaces"],
            json!([])
        );
        let headers = [("authorization", service.bearer.as_str())];
        let mut events = member.client.watch("prefix=services/", &headers).await;
        events.expect("snapshot").await;
        let etcd = async |path: &str, body: Value| {
            let path = format!("/v3/{path}");
            call(
                member.client,
                &service.bearer,
                Method::POST,
                &path,
                &body.to_string(),
            )
            .await
        };
        etcd("lease/grant", json!({"ID": 0xa1, "TTL": 600}))
            .await
            .expect(200);
        let lock = |name: &str| {
            etcd(
                "lock/lock",
                json!({"name": STANDARD.encode(name), "lease": 0xa1}),
            )
        };
        lock("services/lock").await.expect(200);
        lock("services2/lock").await.expect(403);
        events.expect("change").await;
        for request in [
            "PUT kv/services/a?session=a1 1",
            "PUT kv/services/b?ttl=10m 1",
            "PUT kv/services/b?ttl=10m 2",
            "GET kv?prefix=services/",
            "DELETE kv/services/b",
        ] {
            service.succeeds(request).await;
        }
        let renewed = etcd("lease/keepalive", json!({"ID": 0xa1})).await;
        assert_eq!(renewed.expect(200)["result"]["TTL"], "600");
        etcd("lease/revoke", json!({"ID": 0xa1})).await.expect(200);
        for request in [
            "GET kv?prefix=services",
            "PUT kv/%2Fdefault/kv/a 1",
            "GET locks/a",
            "GET sessions",
            "GET tokens",
        ] {
            assert_eq!(service.send(request).await.status, 403, "{request}");
        }
    }
    member.stop().await;
}

#[tokio::test]
async fn token_request_with_invalid_keys_is_rejected_rather_than_broadened() {
    let (member, admin) = start().await;
    for (keys, prefix) in [
        (vec![], None),
        (vec![""], None),
        (vec!["a/", " b/"], None),
        (vec!["a/"], Some("a")),
        (vec!["a/"; 33], None),
    ] {
        let request =
            json!({"name": "a", "scopes": ["cluster:admin"], "keys": keys, "prefix": prefix});
        admin
            .send(&format!("POST tokens {request}"))
            .await
            .problem(400, "invalid-request");
    }
    member.stop().await;
}

//! Tests JWT claims in the forms that real OIDC providers send, as well as changes to the issuers
//! file.

use http::Method;
use serde_json::{Value, json};
use testkit::Poller;

use crate::access::call;
use crate::rate_limits::set_rate;
use crate::service_tokens::external;
use crate::support::{ISSUER, Issuer, RestMember, secured};

pub(crate) fn provider() -> Issuer {
    Issuer::new("pay").with("plain_jwt", json!(true))
}

pub(crate) fn token(issuer: &Issuer, mut claims: Value) -> String {
    claims["iss"] = ISSUER.into();
    claims["aud"] = "quorate".into();
    claims["sub"] = "billing".into();
    claims["exp"] = (jwt::get_current_timestamp() + 3600).into();
    issuer.plain_token(&claims)
}

/// Returns rules that grant each role the default scopes in its namespace.
fn role_rules(roles: &[(&str, &str)]) -> Value {
    roles
        .iter()
        .map(|(role, namespace)| json!({"match": {"roles": role}, "namespace": namespace}))
        .collect()
}

async fn status(member: &RestMember, token: &str, path: &str) -> u16 {
    call(member.client, token, Method::GET, path, "")
        .await
        .status
}

#[tokio::test]
async fn scope_claim_accepts_string_or_array() {
    let issuer = provider();
    let member = secured(issuer.access_tokens()).await;
    for (claims, expected) in [
        (json!({"scope": "openid locks:read"}), 200),
        (json!({"scope": ["openid", "locks:read"]}), 200),
        (json!({"scp": "openid locks:read"}), 200),
        (json!({"scp": ["locks:read"]}), 200),
        (json!({"roles": ["locks:read"]}), 403),
        (json!({"scope": 7}), 403),
    ] {
        let token = token(&issuer, claims.clone());
        assert_eq!(
            status(&member, &token, "/v1/ns/default/locks/a").await,
            expected,
            "{claims}"
        );
    }
    member.stop().await;
}

#[tokio::test]
async fn values_of_jwt_claims_are_mapped_to_permissions() {
    let rules = [
        "realm_access.roles",
        "groups",
        "scp",
        "https://example.com/roles",
        "kubernetes.io.namespace",
    ]
    .map(|claim| json!({"match": {claim: "pay"}, "namespace": "pay"}));
    let issuer = provider().with("rules", json!(rules));
    let member = secured(issuer.access_tokens()).await;
    for (claims, expected) in [
        (json!({"realm_access": {"roles": ["other", "pay"]}}), 200),
        (json!({"groups": "pay"}), 200),
        (json!({"scp": "openid pay"}), 200),
        (json!({"https://example.com/roles": ["pay"]}), 200),
        (json!({"kubernetes.io": {"namespace": "pay"}}), 200),
        (json!({"groups": "never pay"}), 401),
        (json!({"roles": ["pay"]}), 401),
        (
            json!({"scope": "locks:read", "coord": [{"ns": "pay"}]}),
            401,
        ),
    ] {
        let token = token(&issuer, claims.clone());
        let path = "/v1/ns/pay/locks/a";
        assert_eq!(status(&member, &token, path).await, expected, "{claims}");
    }
    member.stop().await;
}

#[tokio::test]
async fn token_matching_several_rules_gets_each_grant_but_no_mix_of_them() {
    let rules = json!([
        {"match": {"roles": "pay"}, "namespace": "pay", "scopes": ["locks:read"]},
        {"match": {"roles": "pay"}, "namespace": "pay", "prefix": "own-"},
        {"match": {"roles": "pay"}, "keys": ["services/"], "scopes": ["kv:read"]},
        {"match": {"roles": "shop"}, "namespace": "shop", "scopes": ["elections:read"]},
        {"match": {"roles": "bank"}, "namespace": "bank"},
    ]);
    let issuer = provider()
        .with("raw_keys", json!(true))
        .with("rules", rules);
    let member = secured(issuer.access_tokens()).await;
    let token = token(&issuer, json!({"roles": ["pay", "shop"]}));
    let me = call(member.client, &token, Method::GET, "/v1/me", "").await;
    assert_eq!(me.expect(200)["namespaces"], json!(["pay", "shop"]));
    for (path, expected) in [
        ("/v1/ns/pay/locks/a", 200),
        ("/v1/ns/shop/elections/a", 200),
        ("/v1/ns/pay/elections/a", 403),
        ("/v1/ns/shop/locks/a", 403),
        ("/v1/ns/pay/elections/own-a", 200),
        ("/v1/kv?prefix=services/", 200),
        ("/v1/kv?prefix=/pay/kv/", 403),
        ("/v1/ns/bank/locks/a", 403),
    ] {
        assert_eq!(status(&member, &token, path).await, expected, "{path}");
    }
    member.stop().await;
}

#[tokio::test]
async fn issuer_must_opt_in_to_grant_admin_access() {
    let trusted = || provider().with("cluster_admin", json!(true));
    let by_group = json!([{"match": {"groups": "ops"}, "scopes": ["cluster:admin"]}]);
    let mut on_keys = by_group.clone();
    on_keys[0]["keys"] = json!(["services/"]);
    for (issuer, expected) in [
        (provider(), 403),
        (
            trusted()
                .with("raw_keys", json!(true))
                .with("rules", on_keys),
            403,
        ),
        (trusted().with("rules", Value::Null), 401),
        (trusted(), 200),
        (trusted().with("rules", by_group), 200),
    ] {
        let member = secured(issuer.access_tokens()).await;
        let token = token(
            &issuer,
            json!({"scope": "cluster:admin", "groups": ["ops"]}),
        );
        for path in ["/v1/tokens", "/v1/ns/pay/locks/a"] {
            assert_eq!(status(&member, &token, path).await, expected, "{path}");
        }
        member.stop().await;
    }
}

#[tokio::test]
async fn streams_stay_open_when_a_role_is_added_and_close_when_one_is_removed() {
    let issuer = provider().with("rules", role_rules(&[("old", "pay")]));
    let tokens = issuer.access_tokens().expect("issuers");
    let member = secured(Some(tokens.clone())).await;
    let following = tokio::spawn(tokens.watch_issuers(member.handle()));
    let [old, new] = ["old", "new"].map(|role| token(&issuer, json!({"roles": role})));
    let headers = [("authorization", old.as_str())];
    let client = member.client;
    let mut events = client.watch("prefix=/pay/kv/", &headers).await;
    events.expect("snapshot").await;
    let put = |path| call(client, &new, Method::PUT, path, "1");

    let issuer = issuer.with(
        "rules",
        role_rules(&[("shop", "shop"), ("new", "pay"), ("old", "pay")]),
    );
    let poller = Poller::start();
    while status(&member, &new, "/v1/ns/pay/locks/a").await != 200 {
        poller.wait("the new role has no rights").await;
    }
    put("/v1/kv/%2Fpay/kv/a").await.expect(201);
    events.expect("change").await;

    let _files = issuer.with("rules", role_rules(&[("new", "pay")]));
    while status(&member, &old, "/v1/ns/pay/locks/a").await != 401 {
        poller.wait("the removed role has rights").await;
    }
    put("/v1/kv/%2Fpay/kv/b").await.expect(201);
    events.expect("auth-expired").await;
    following.abort();
    member.stop().await;
}

/// Returns an issuer with two namespaces and a role for each.
fn provider_of_two_teams() -> Issuer {
    provider().with("rules", role_rules(&[("pay", "pay"), ("shop", "shop")]))
}

/// Claims the lock at `path` with three tokens and returns the statuses. The first token has the
/// original role, the second adds another role, and the third has only the new role.
async fn claims_after_changes_of_roles(issuer: &Issuer, path: &str) -> Vec<u16> {
    let member = secured(issuer.access_tokens()).await;
    let mut statuses = Vec::new();
    for roles in [json!(["pay"]), json!(["pay", "shop"]), json!(["shop"])] {
        let token = token(issuer, json!({"roles": roles}));
        let response = call(member.client, &token, Method::POST, path, r#"{"ttl": 600}"#).await;
        if response.status == 400 {
            let problem = response.problem(400, "invalid-request").to_string();
            assert!(problem.contains("QUORATE_NAMESPACE"), "{problem}");
        }
        statuses.push(response.status);
    }
    member.stop().await;
    statuses
}

#[tokio::test]
async fn role_change_never_redirects_service_to_different_lock() {
    let listed = provider_of_two_teams().with("namespaces", json!(["shop", "pay"]));
    for issuer in [provider_of_two_teams(), listed] {
        let short = claims_after_changes_of_roles(&issuer, "/v1/locks/job/claims").await;
        assert_eq!(short, [400; 3]);
        let named = claims_after_changes_of_roles(&issuer, "/v1/ns/pay/locks/job/claims").await;
        assert_eq!(named, [201, 409, 403]);
    }
}

#[tokio::test]
async fn oidc_token_must_specify_namespace_in_if_lock() {
    let issuer = provider_of_two_teams();
    let member = secured(issuer.access_tokens()).await;
    let client = member.client;
    let token = token(&issuer, json!({"roles": ["pay"]}));
    let me = call(client, &token, Method::GET, "/v1/me", "").await;
    assert_eq!(me.expect(200).get("namespace"), None);
    let path = "/v1/ns/pay/locks/job/claims";
    let claim = call(client, &token, Method::POST, path, r#"{"ttl": 600}"#).await;
    let fence = format!("\"job\";token={}", claim.expect(201)["token"]);
    for (fence, expected) in [(format!("{fence};ns=\"pay\""), 201), (fence, 400)] {
        let headers = [
            ("authorization", token.as_str()),
            ("if-lock", fence.as_str()),
        ];
        let put = client.call(Method::PUT, "/v1/kv/%2Fpay/kv/a", &headers, "1");
        put.await.expect(expected);
    }
    let denied = call(client, &token, Method::PUT, "/v1/kv/%2Fshop/kv/a", "1").await;
    assert_eq!(denied.expect(403)["missing"]["scope"], "kv:write");
    member.stop().await;
}

#[tokio::test]
async fn token_size_limit_allows_200_groups_and_is_reported_when_exceeded() {
    let issuer = provider();
    let member = secured(issuer.access_tokens()).await;
    let with_groups = |count: usize| {
        let groups: Vec<_> = (0..count).map(|id| format!("{id:036}")).collect();
        token(&issuer, json!({"scope": "locks:read", "groups": groups}))
    };
    assert_eq!(
        status(&member, &with_groups(200), "/v1/ns/default/locks/a").await,
        200
    );
    let rejected = call(member.client, &with_groups(280), Method::GET, "/v1/me", "").await;
    let problem = rejected.problem(401, "unauthenticated").to_string();
    assert!(problem.contains("larger than 14 KiB"), "{problem}");
    member.stop().await;
}

#[tokio::test]
async fn granting_a_lease_counts_toward_the_rate_limit_of_each_namespace_in_the_token() {
    let rules = role_rules(&[("art", "art"), ("pay", "pay")]);
    let claims = json!({
        "roles": ["art", "pay"],
        "scope": "locks:acquire",
        "coord": [{"ns": "art"}, {"ns": "pay"}],
    });
    for issuer in [provider(), provider().with("rules", rules)] {
        let member = secured(issuer.access_tokens()).await;
        set_rate(&member, 0).await;
        let token = token(&issuer, claims.clone());
        let path = "/v3/lease/grant";
        call(member.client, &token, Method::POST, path, r#"{"TTL": 60}"#)
            .await
            .expect(429);
        member.stop().await;
    }
}

/// Asserts that a rule with `patterns` accepts a token with `claims`, and rejects each near miss
/// for the given reason.
///
/// A near miss overrides some of the claims. Setting a claim to `null` removes it.
async fn check_provider(patterns: Value, claims: Value, near_misses: &[(Value, &str)]) {
    let rules = json!([
        {"match": patterns, "namespace": "shop", "scopes": ["config:publish"], "prefix": "shop/prod/"},
        {"match": {"sub": "rival", "rival_id": "1"}, "namespace": "rival"},
        {"match": {"iss": ISSUER, "resource_access.rival.roles": "a"}, "namespace": "rival"},
    ]);
    let issuer = provider().with("rules", rules);
    let member = secured(issuer.access_tokens()).await;
    let client_with = |overrides: &Value| {
        let standard = json!({"iss": ISSUER, "exp": jwt::get_current_timestamp() + 3600});
        let mut all = serde_json::Map::new();
        for part in [&standard, &claims, overrides] {
            all.extend(part.as_object().expect("claims").clone());
        }
        all.retain(|_, value| !value.is_null());
        external(&member, issuer.plain_token(&all.into()))
    };
    let publish = |env| format!(r#"POST ns/shop/configs/shop/{env}/releases {{"changes":{{}}}}"#);
    let admitted = client_with(&json!({}));
    admitted.send(&publish("prod")).await.expect(201);
    let denied = admitted.send(&publish("staging")).await.expect(403);
    assert!(denied["detail"].to_string().contains("check its prefix"));
    for (overrides, reason) in near_misses {
        let denied = client_with(overrides).send(&publish("prod")).await;
        let detail = denied.problem(401, "unauthenticated")["detail"].to_string();
        assert!(detail.contains(reason), "{overrides}: {detail}");
        assert!(
            !detail.contains("rival") && !detail.contains("shop"),
            "{detail}"
        );
    }
    member.stop().await;
}

#[tokio::test]
async fn denial_does_not_reveal_nested_claim_when_issuer_has_only_one_rule() {
    let rules = json!([{"match": {"resource_access.rival.roles": "a"}, "namespace": "rival"}]);
    let issuer = provider().with("rules", rules);
    let member = secured(issuer.access_tokens()).await;
    let stranger = token(&issuer, json!({}));
    let denied = call(member.client, &stranger, Method::GET, "/v1/me", "").await;
    let detail = denied.problem(401, "unauthenticated")["detail"].to_string();
    assert!(detail.contains("no rule"), "{detail}");
    assert!(!detail.contains("rival"), "{detail}");
    member.stop().await;
}

#[tokio::test]
async fn github_actions_rule_requires_repository_and_branch() {
    let patterns = json!({"repository": "example/shop", "ref": "refs/heads/main"});
    let claims = json!({
        "aud": "quorate",
        "sub": "repo:example/shop:ref:refs/heads/main",
        "repository": "example/shop",
        "ref": "refs/heads/main",
    });
    let near_misses = [
        (json!({"repository": "stranger/shop"}), "ref, repository"),
        (json!({"repository": "example/shop2"}), "ref, repository"),
        (json!({"ref": "refs/heads/main-fix"}), "ref, repository"),
        (json!({"ref": "refs/heads/*"}), "ref, repository"),
        (json!({"ref": null}), "missing claims: ref;"),
    ];
    check_provider(patterns, claims, &near_misses).await;
}

#[tokio::test]
async fn kubernetes_rule_matches_nested_claims_and_prefixes() {
    let patterns = json!({
        "sub": "system:serviceaccount:prod:*",
        "kubernetes.io.serviceaccount.name": "deploy",
    });
    let account = |name| json!({"namespace": "prod", "serviceaccount": {"name": name}});
    let claims = json!({
        "aud": ["quorate"],
        "sub": "system:serviceaccount:prod:deploy",
        "kubernetes.io": account("deploy"),
    });
    let near_misses = [
        (json!({"sub": "system:serviceaccount:prod2:deploy"}), "sub"),
        (json!({"kubernetes.io": account("web")}), "serviceaccount"),
        (json!({"aud": ["kubernetes"]}), "aud claim"),
    ];
    check_provider(patterns, claims, &near_misses).await;
}

#[tokio::test]
async fn cognito_client_id_stands_in_for_a_missing_audience() {
    let patterns = json!({"token_use": "access", "scope": "api/publish", "version": 2});
    let claims = json!({
        "sub": "4f1c",
        "client_id": "quorate",
        "token_use": "access",
        "scope": "api/read api/publish",
        "version": 2,
    });
    let near_misses = [
        (json!({"client_id": "other"}), "client_id claim"),
        (json!({"client_id": null}), "aud claim is missing"),
        (json!({"aud": "other"}), "aud claim"),
        (json!({"aud": []}), "aud claim"),
        (json!({"scope": "api/publisher"}), "scope"),
        (json!({"token_use": "id"}), "token_use"),
    ];
    check_provider(patterns, claims, &near_misses).await;
}

#[tokio::test]
async fn keycloak_rule_matches_any_array_element() {
    let patterns = json!({"realm_access.roles": "deploy", "geprüft": true});
    let claims = json!({
        "aud": ["account", "quorate"],
        "sub": "9b2e",
        "realm_access": {"roles": ["offline_access", "deploy"]},
        "geprüft": true,
    });
    let near_misses = [
        (json!({"realm_access": {"roles": ["deployer"]}}), "roles"),
        (json!({"realm_access": {"roles": []}}), "roles"),
        (json!({"geprüft": false}), "geprüft"),
    ];
    check_provider(patterns, claims, &near_misses).await;
}

#[tokio::test]
async fn ticket_for_namespaced_stream_must_specify_namespace() {
    let issuer = provider_of_two_teams();
    let member = secured(issuer.access_tokens()).await;
    let service = external(&member, token(&issuer, json!({"roles": "pay"})));
    for (stream, status) in [
        ("/v1/configs/a/b/events", 400),
        ("/v1/ns/pay/configs/a/b/events", 201),
        ("/v1/watch?prefix=/pay/kv/", 201),
    ] {
        let request = format!("POST stream-tickets {}", json!({"stream": stream}));
        service.send(&request).await.expect(status);
    }
    member.stop().await;
}

#[tokio::test]
async fn oidc_client_can_follow_urls_in_default_namespace() {
    let issuer = Issuer::new("default");
    let member = secured(issuer.access_tokens()).await;
    let service = external(&member, issuer.token("a", "locks:acquire config:publish"))
        .in_namespace("default");
    let claim = service.send(r#"POST locks/a/claims {"ttl":"5m"}"#).await;
    assert_eq!(
        status(&member, &service.bearer, claim.header("location")).await,
        200
    );

    service
        .succeeds(r#"POST configs/a/b/releases {"changes":{}}"#)
        .await;
    let flags = service
        .send("POST configs/a/b/ofrep/v1/evaluate/flags {}")
        .await
        .expect(200);
    let stream = flags["eventStreams"][0]["endpoint"]["requestUri"]
        .as_str()
        .expect("a URL");
    member.client.events(Method::GET, stream, &[]).await;
    member.stop().await;
}

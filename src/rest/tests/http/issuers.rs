//! Claims as OIDC providers send them, and changes of the file of issuers.

use http::Method;
use serde_json::{Value, json};
use testkit::Poller;

use crate::access::call;
use crate::rate_limits::set_rate;
use crate::support::{ISSUER, Issuer, RestMember, secured};

fn provider() -> Issuer {
    Issuer::new("pay").with("plain_jwt", json!(true))
}

fn token(issuer: &Issuer, mut claims: Value) -> String {
    claims["iss"] = ISSUER.into();
    claims["aud"] = "quorate".into();
    claims["sub"] = "billing".into();
    claims["exp"] = (jwt::get_current_timestamp() + 3600).into();
    issuer.plain_token(&claims)
}

async fn status(member: &RestMember, token: &str, path: &str) -> u16 {
    call(member.client, token, Method::GET, path, "")
        .await
        .status
}

#[tokio::test]
async fn scopes_are_a_text_or_an_array() {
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
            status(&member, &token, "/v1/locks/a").await,
            expected,
            "{claims}"
        );
    }
    member.stop().await;
}

#[tokio::test]
async fn values_of_claims_map_to_rights() {
    let pay = json!({"pay": {"namespace": "pay"}});
    let mappings = json!({
        "realm_access.roles": pay, "groups": pay, "scp": pay,
        "https://example.com/roles": pay, "kubernetes.io.namespace": pay,
    });
    let issuer = provider().with("claims", mappings);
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
        for path in ["/v1/locks/a", "/v1/ns/pay/locks/a"] {
            assert_eq!(status(&member, &token, path).await, expected, "{claims}");
        }
    }
    member.stop().await;
}

#[tokio::test]
async fn the_scopes_of_a_role_stay_in_its_namespace() {
    let roles = json!({
        "pay": {"namespace": "pay", "scopes": ["locks:read"]},
        "shop": {"namespace": "shop", "scopes": ["elections:read"]},
    });
    let issuer = provider().with("claims", json!({"roles": roles}));
    let member = secured(issuer.access_tokens()).await;
    let token = token(&issuer, json!({"roles": ["pay", "shop"]}));
    for (path, expected) in [
        ("/v1/ns/pay/locks/a", 200),
        ("/v1/ns/shop/elections/a", 200),
        ("/v1/ns/pay/elections/a", 403),
        ("/v1/ns/shop/locks/a", 403),
        ("/v1/locks/a", 400),
    ] {
        assert_eq!(status(&member, &token, path).await, expected, "{path}");
    }
    member.stop().await;
}

#[tokio::test]
async fn only_an_issuer_with_the_opt_in_makes_administrators() {
    let trusted = || provider().with("cluster_admin", json!(true));
    let by_group = json!({"groups": {"ops": {"scopes": ["cluster:admin"]}}});
    let in_namespace = json!({"billing": {"namespace": "pay", "scopes": ["cluster:admin"]}});
    for (issuer, expected) in [
        (provider(), 403),
        (provider().with("claims", by_group.clone()), 403),
        (provider().with("subjects", in_namespace), 403),
        (trusted().with("claims", Value::Null), 401),
        (trusted(), 200),
        (trusted().with("claims", by_group), 200),
    ] {
        let member = secured(issuer.access_tokens()).await;
        let token = token(
            &issuer,
            json!({"scope": "cluster:admin", "groups": ["ops"]}),
        );
        for path in ["/v1/tokens", "/v1/locks/a"] {
            assert_eq!(status(&member, &token, path).await, expected, "{path}");
        }
        member.stop().await;
    }
}

#[tokio::test]
async fn a_new_role_keeps_open_streams_and_a_removed_one_ends_them() {
    let pay = json!({"namespace": "pay"});
    let issuer = provider().with("claims", json!({"roles": {"old": pay}}));
    let tokens = issuer.access_tokens().expect("issuers");
    let member = secured(Some(tokens.clone())).await;
    let following = tokio::spawn(tokens.follow_issuers(member.handle()));
    let [old, new] = ["old", "new"].map(|role| token(&issuer, json!({"roles": role})));
    let headers = [("authorization", old.as_str())];
    let client = member.client;
    let mut events = client.watch("prefix=/pay/kv/", &headers).await;
    events.expect("snapshot").await;
    let put = |path| call(client, &new, Method::PUT, path, "1");

    let issuer = issuer.with("claims", json!({"roles": {"old": pay, "new": pay}}));
    let poller = Poller::start();
    while status(&member, &new, "/v1/locks/a").await != 200 {
        poller.wait("the new role has no rights").await;
    }
    put("/v1/kv/%2Fpay/kv/a").await.expect(201);
    events.expect("change").await;

    let _files = issuer.with("claims", json!({"roles": {"new": pay}}));
    while status(&member, &old, "/v1/locks/a").await != 401 {
        poller.wait("the removed role has rights").await;
    }
    put("/v1/kv/%2Fpay/kv/b").await.expect(201);
    events.expect("auth-expired").await;
    following.abort();
    member.stop().await;
}

#[tokio::test]
async fn an_administrators_group_does_not_change_the_namespace() {
    let groups = json!({"pay": {"namespace": "pay"}, "ops": {"scopes": ["cluster:admin"]}});
    let issuer = provider()
        .with("cluster_admin", json!(true))
        .with("claims", json!({"groups": groups}));
    let member = secured(issuer.access_tokens()).await;
    for (groups, expected) in [
        (json!(["pay"]), 201),
        (json!(["pay", "ops"]), 409),
        (json!(["ops"]), 409),
    ] {
        let token = token(&issuer, json!({"groups": groups}));
        let path = "/v1/locks/a/claims";
        call(member.client, &token, Method::POST, path, r#"{"ttl": 600}"#)
            .await
            .expect(expected);
    }
    member.stop().await;
}

/// An issuer with a role for each of two namespaces.
fn provider_of_two_teams() -> Issuer {
    let roles = json!({"pay": {"namespace": "pay"}, "shop": {"namespace": "shop"}});
    provider().with("claims", json!({"roles": roles}))
}

/// The statuses of claims at one path, by tokens with an old, a further and a replaced role.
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
async fn a_path_without_a_namespace_is_refused_if_roles_can_lead_to_several() {
    let listed = provider_of_two_teams().with("namespaces", json!(["shop", "pay"]));
    for issuer in [provider_of_two_teams(), listed] {
        let short = claims_after_changes_of_roles(&issuer, "/v1/locks/job/claims").await;
        assert_eq!(short, [400; 3]);
        let named = claims_after_changes_of_roles(&issuer, "/v1/ns/pay/locks/job/claims").await;
        assert_eq!(named, [201, 409, 403]);
    }
}

#[tokio::test]
async fn a_listed_subject_keeps_its_namespace_with_any_role() {
    let subjects = json!({"billing": {"namespace": "pay"}, "web": {"namespace": "shop"}});
    let issuer = provider_of_two_teams().with("subjects", subjects);
    let statuses = claims_after_changes_of_roles(&issuer, "/v1/locks/job/claims").await;
    assert_eq!(statuses, [201, 409, 409]);
}

#[tokio::test]
async fn a_token_with_an_ambiguous_namespace_fences_writes_by_locks_that_name_theirs() {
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
async fn a_token_may_have_200_group_ids_and_the_refusal_of_a_larger_one_names_the_limit() {
    let issuer = provider();
    let member = secured(issuer.access_tokens()).await;
    let with_groups = |count: usize| {
        let groups: Vec<_> = (0..count).map(|id| format!("{id:036}")).collect();
        token(&issuer, json!({"scope": "locks:read", "groups": groups}))
    };
    assert_eq!(status(&member, &with_groups(200), "/v1/locks/a").await, 200);
    let refused = call(member.client, &with_groups(280), Method::GET, "/v1/me", "").await;
    let problem = refused.problem(401, "unauthenticated").to_string();
    assert!(problem.contains("more than 14 KiB"), "{problem}");
    member.stop().await;
}

#[tokio::test]
async fn a_lease_counts_for_each_namespace_of_its_token() {
    let groups = json!({"groups": {"art": {"namespace": "art"}, "pay": {"namespace": "pay"}}});
    let claims = json!({
        "groups": ["art", "pay"],
        "scope": "locks:acquire",
        "coord": [{"ns": "art"}, {"ns": "pay"}],
    });
    for issuer in [provider(), provider().with("claims", groups)] {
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

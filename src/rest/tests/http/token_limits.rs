//! Tests that a service token has no more access than its creator meant to give it.

use model::ClusterVersion;
use serde_json::{Value, json};
use testkit::Poller;

use crate::operations::text_of;
use crate::service_tokens::{self, Service};
use crate::support::RestMember;

const SET: &str = "configs/shop/prod";

/// Starts a secured member at cluster version 2, with one release of [`SET`].
async fn start() -> (RestMember, Service) {
    let (member, admin) = service_tokens::start().await;
    let poller = Poller::start();
    while member.handle().cluster().cluster_version() < ClusterVersion::V2 {
        poller.wait("cluster version 2").await;
    }
    admin.succeeds(&release(json!(null))).await;
    (member, admin)
}

fn release(rollout: Value) -> String {
    let body = json!({"changes": {"size": 1}, "rollout": rollout});
    format!("POST {SET}/releases {body}")
}

fn report(client: &str, session: &str, version: u64, status: &str) -> String {
    let body = json!({"session": session, "version": version, "status": status});
    format!("PUT {SET}/clients/{client} {body}")
}

/// Creates a token called `name`, which opens `session` and reports release 1 under that name.
async fn subscriber(admin: &Service, name: &str, scope: &str, session: &str) -> Service {
    let service = admin.create(json!({"name": name, "scopes": [scope]})).await;
    let open = format!(r#"PUT sessions/{session} {{"ttl":"5m"}}"#);
    service.succeeds(&open).await;
    service.succeeds(&report(name, session, 1, "applied")).await;
    service
}

#[tokio::test]
async fn recreating_token_with_more_access_needs_confirmation() {
    let (member, admin) = start().await;
    let narrow = json!({"name": "ci", "scopes": ["config:publish"], "prefix": "shop/staging/"});
    let changed = |field: &str, value: Value| {
        let mut request = narrow.clone();
        request[field] = value;
        request
    };
    let first = admin.create(narrow.clone()).await;
    for request in [
        changed("prefix", json!(null)),
        changed("prefix", json!("shop/staging*")),
        changed("scopes", json!(null)),
        changed("namespace", json!("other")),
    ] {
        let response = admin.send(&format!("POST tokens {request}")).await;
        let detail = text_of(&response.problem(409, "token-widens")["detail"]);
        assert!(detail.contains(&first.id), "{detail}");
        assert!(detail.contains("instead of config:publish on the prefix shop/staging/"));
    }
    let tokens = admin.send("GET tokens").await.expect(200);
    assert_eq!(tokens["items"].as_array().map(Vec::len), Some(2));

    admin.create(narrow.clone()).await;
    admin.create(json!({"name": "ci", "widen": true})).await;
    admin.create(json!({"name": "ci"})).await;
    let reader = json!({"name": "ci", "scopes": ["config:read"]});
    admin.create(reader).await;
    // The wider tokens are still valid, but they've been replaced.
    let forgetful = admin.send(r#"POST tokens {"name":"ci"}"#).await;
    forgetful.problem(409, "token-widens");
    member.stop().await;
}

#[tokio::test]
async fn expired_token_still_limits_its_successor() {
    let (member, admin) = start().await;
    let request = json!({"name": "ci", "scopes": ["kv:read"], "expires_in": "1s"});
    let brief = admin.create(request).await;
    let poller = Poller::start();
    while brief.send("GET me").await.status == 200 {
        poller.wait("the token to expire").await;
    }
    let wider = admin.send(r#"POST tokens {"name":"ci"}"#).await;
    wider.problem(409, "token-widens");
    let same = json!({"name": "ci", "scopes": ["kv:read"]});
    admin.create(same).await;
    member.stop().await;
}

#[tokio::test]
async fn read_only_subscriber_is_named_but_cannot_affect_rollout() {
    let (member, admin) = start().await;
    let laptop = subscriber(&admin, "laptop", "config:read", "a1").await;
    let me = laptop.send("GET me").await.expect(200);
    assert_eq!(me["scopes"], json!(["config:read"]));
    let assert_named = async |rollout: Value| {
        let publish = release(rollout);
        let check = publish
            .replace("releases", "release-checks")
            .replace(":1", ":2");
        for request in [publish, check] {
            let problem = admin.send(&request).await.problem(409, "no-clients");
            let detail = text_of(&problem["detail"]);
            assert!(detail.contains("config:report scope (laptop)"), "{detail}");
        }
    };
    assert_named(json!({})).await;
    let web = subscriber(&admin, "web", "default", "b2").await;
    assert_named(json!({"canaries": ["laptop"]})).await;

    admin.succeeds(&release(json!({"bake": "1h"}))).await;
    for (client, status) in [
        ("laptop", "applied"),
        ("laptop", "failed"),
        ("web", "failed"),
    ] {
        let response = laptop.send(&report(client, "a1", 2, status)).await;
        assert!(response.status < 300, "{response:?}");
    }
    let show = format!("GET {SET}/rollout");
    let rollout = admin.send(&show).await.expect(200);
    assert_eq!(rollout["uncounted_clients"], json!(["laptop", "web"]));
    assert!(text_of(&rollout["detail"]).contains("scope (laptop, web)."));
    laptop
        .succeeds(&report("laptop", "a1", 2, "applying"))
        .await;
    laptop.succeeds("DELETE sessions/a1").await;
    let rollout = admin.send(&show).await.expect(200);
    let fields = [
        "state",
        "selected",
        "applied",
        "failed",
        "uncounted_clients",
    ];
    let found = Value::from_iter(fields.map(|field| rollout[field].clone()));
    assert_eq!(found, json!(["running", 1, 0, 0, null]));

    web.succeeds(&report("web", "b2", 2, "failed")).await;
    assert_eq!(admin.send(&show).await.expect(200)["state"], "rolled-back");
    member.stop().await;
}

#[tokio::test]
async fn session_follows_the_report_scope_of_its_current_token() {
    let (member, admin) = start().await;
    let reporter = subscriber(&admin, "web", "config:report", "a1").await;
    let reader = json!({"name": "web", "scopes": ["config:read"]});
    let reader = admin.create(reader).await;
    for (token, uncounted, clients) in [(reader, json!(true), 0), (reporter, json!(null), 1)] {
        token.succeeds("POST sessions/a1/keepalive").await;
        let response = token.send(&report("web", "a1", 1, "applied")).await;
        assert_eq!(response.expect(201)["uncounted"], uncounted);
        let list = admin.send(&format!("GET {SET}/clients")).await.expect(200);
        assert_eq!(list["items"].as_array().map(Vec::len), Some(clients));
    }
    member.stop().await;
}

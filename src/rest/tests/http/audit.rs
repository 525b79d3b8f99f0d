//! The actions in the audit log, with the scope that `init` sets.

use http::Method;
use serde_json::{Value, json};
use server::{Audit, AuditScope, AuditTarget, Options};

use crate::access::call;
use crate::operations::text_of;
use crate::support::{RestMember, options};

const SECRET: &str = "correct-horse";

/// Acts as a token of the namespace `pay`. Returns the response that created this token.
async fn act(member: &RestMember) -> Value {
    let request = r#"{"name": "ops", "namespace": "pay", "scopes": ["cluster:admin"]}"#;
    let created = member.client.post("/v1/tokens", request).await.expect(201);
    member
        .client
        .put("/v1/namespaces/pay/quota", "{}")
        .await
        .expect(200);
    member.handle().auth().ensure_root("password").await;
    let bearer = format!("Bearer {}", text_of(&created["token"]));
    let secret = json!(SECRET).to_string();
    let session = "7";
    let claim = format!("locks/a/claims/{session}");
    for (method, path, body) in [
        (Method::PUT, "kv//pay/kv/a", "1"),
        (
            Method::PUT,
            &format!("sessions/{session}"),
            r#"{"ttl": 60}"#,
        ),
        (Method::PUT, &claim, "{}"),
        (Method::POST, "counters/a/increments", "{}"),
        (Method::POST, "queues/a/messages", "1"),
        (
            Method::DELETE,
            &format!("{claim}?force=true&reason=it+hangs"),
            "",
        ),
        (
            Method::PUT,
            "configs/a/b/draft/password?secret=true",
            &secret,
        ),
        (Method::POST, "configs/a/b/releases?dry_run=true", "{}"),
        (Method::POST, "configs/a/b/releases", "{}"),
        (Method::GET, "configs/a/b", ""),
        (Method::GET, "configs/a/b?secrets=reveal", ""),
        (Method::PUT, "configs/a/b/draft/password?secret=false", "1"),
    ] {
        let response = call(member.client, &bearer, method, &format!("/v1/{path}"), body).await;
        assert!(response.status < 300, "{path}: {response:?}");
    }
    created
}

#[tokio::test]
async fn the_log_names_actions_and_omits_ordinary_writes() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("audit.log");
    let audit = Audit::open(AuditTarget::File(file.clone()), AuditScope::Admin).expect("a file");
    let member = RestMember::start_with(Options {
        audit: Some(audit.clone()),
        ..options()
    })
    .await;
    let created = act(&member).await;
    member.stop().await;
    audit.close();

    let text = std::fs::read_to_string(file).expect("a log");
    assert!(!text.contains(SECRET) && !text.contains(&text_of(&created["token"])));
    let parse = |line| serde_json::from_str(line).expect("JSON");
    let lines: Vec<Value> = text.lines().map(parse).collect();
    let [token, _quota, force, edit, dry_run, publish, reveal, unmark] = &lines[..] else {
        panic!("{text}");
    };
    for field in ["id", "name", "namespace", "scopes", "expires_at"] {
        assert_eq!(token["created_token"][field], created[field]);
    }
    assert!(lines[1..].iter().all(|line| line["namespace"] == "pay"));
    assert_eq!(force["force"], true);
    assert_eq!(force["force_reason"], "it hangs");
    assert_eq!(edit["operation"], "putConfigDraftItem");
    assert_eq!(edit["secret"], true);
    assert_eq!(unmark["secret"], false);
    assert_eq!(dry_run["dry_run"], true);
    assert_eq!(publish["dry_run"], Value::Null);
    assert_eq!(reveal["reveals_secrets"], true);
}

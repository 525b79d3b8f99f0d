//! Calls every operation as every kind of caller, and checks that the responses match the allowed
//! callers listed in the route and method tables.
//!
//! The request bodies are the examples from the API description, and the resources are in the
//! `default` namespace.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::Method;
use http_body_util::BodyExt;
use model::{AuthCommand, Identity, ROOT, TokenPermissions};
use node::NewServiceToken;
use serde_json::{Value, json};
use server::{Callers, methods};
use testkit::TIMEOUT;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::cluster_version_logs;
use crate::operations::{self, Operation, callers_of, text_of};
use crate::support::{Issuer, RestMember, SUFFIX, key_path, log_in, secured};

/// Scopes that let a token read everything in its namespace and act as a participant.
const SCOPES: &str = "locks:acquire elections:acquire sync:acquire config:read kv:read";

/// The key that the KV requests use.
const KEY: &str = "/default/kv/a";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallerKind {
    /// A user with write access to the namespace, who opened the session and lease that the
    /// requests refer to.
    Owner,
    /// A user with read access to the namespace.
    Reader,
    /// A user with write access to a different namespace.
    OtherTenant,
    /// A user whose role was revoked after they logged in.
    Revoked,
    /// The subject of an access token with [`SCOPES`].
    Subject,
    /// A service token that has every scope, but only for raw keys outside the namespace.
    KeysToken,
    /// A caller without a token.
    Outsider,
}

impl CallerKind {
    /// Every caller except the owner, from least to most privileged.
    const OTHERS: [Self; 6] = [
        Self::Outsider,
        Self::OtherTenant,
        Self::Revoked,
        Self::KeysToken,
        Self::Reader,
        Self::Subject,
    ];

    fn is_among(self, callers: Callers) -> bool {
        match self {
            Self::Owner => callers != Callers::Admins,
            Self::Subject => callers == Callers::Participants || Self::Reader.is_among(callers),
            Self::Reader => callers == Callers::Readers || Self::Revoked.is_among(callers),
            Self::OtherTenant | Self::Revoked | Self::KeysToken => {
                matches!(callers, Callers::Users | Callers::Everybody)
            }
            Self::Outsider => callers == Callers::Everybody,
        }
    }
}

struct Attempt {
    operation: String,
    callers: Callers,
    /// Whether the request deletes resources that other requests need.
    ends: bool,
    method: Method,
    path: String,
    headers: Vec<(&'static str, String)>,
    body: Bytes,
}

/// A running member and the IDs that the requests need.
struct Trial {
    member: RestMember,
    session: String,
    /// A lease with no keys attached.
    lease: String,
    /// The create revision of [`KEY`], once the key exists.
    term: String,
    operations: Vec<Operation>,
}

impl Trial {
    /// Builds a request from `who` for each REST operation.
    fn rest_attempts(&self, who: CallerKind) -> Vec<Attempt> {
        self.operations
            .iter()
            .map(|Operation { method, path, spec }| self.request(who, path, method.clone(), spec))
            .collect()
    }

    fn request(&self, who: CallerKind, path: &str, method: Method, operation: &Value) -> Attempt {
        let id = operation["operationId"].as_str().expect("a name");
        let callers = callers_of(operation);
        // Each caller creates its own resource, so that the operation always has an effect.
        let proclaims = id.starts_with("proclaim");
        let creates = ["create", "acquire", "campaign", "join"]
            .iter()
            .any(|verb| id.starts_with(verb));
        let resource = match method {
            Method::POST if creates => format!("{who:?}-new"),
            Method::PUT if !proclaims => format!("{who:?}"),
            _ => format!("{:?}", CallerKind::Owner),
        };
        let mut url = path.to_owned();
        for parameter in operation["parameters"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|one| one["in"] == "path")
        {
            let name = parameter["name"].as_str().expect("a name");
            let value = match name {
                "id" if path.contains("/claims/") || path.contains("/candidates/") => {
                    format!("{}.{SUFFIX}", self.session)
                }
                "session" | "id" => self.session.clone(),
                "name" => resource.clone(),
                "namespace" => "default".to_owned(),
                "key" if path.starts_with("/v1/kv") => KEY.replace('/', "%2F"),
                _ => text_of(&parameter["example"]),
            };
            url = url.replace(&format!("{{{name}}}"), &value);
        }
        if matches!(path, "/v1/kv" | "/v1/watch") {
            url += "?prefix=/default/kv/";
        }
        let mut headers = Vec::new();
        if proclaims {
            headers.push(("if-match", "\"1\"".to_owned()));
        }
        let content = operation["requestBody"]["content"]
            .as_object()
            .and_then(|content| content.iter().next());
        let body = content
            .filter(|_| method != Method::DELETE)
            .map(|(media_type, content)| {
                headers.push(("content-type", media_type.clone()));
                self.example(who, content, url.contains(SUFFIX))
            });
        let ends = method == Method::DELETE;
        let body = body.unwrap_or_default().into();
        Attempt {
            operation: id.to_owned(),
            callers,
            ends,
            method,
            path: url,
            headers,
            body,
        }
    }

    /// Returns the example body, filled in with the open session and with names that are unique to
    /// the caller.
    fn example(&self, who: CallerKind, content: &Value, is_shared: bool) -> String {
        let name = format!("{who:?}");
        let mut example = content["example"].clone();
        if let Some(fields) = example.as_object_mut() {
            if let Some(session) = fields.get_mut("session") {
                *session = json!(self.session);
            }
            // A claim in a shared session has no TTL of its own.
            if is_shared {
                fields.remove("ttl");
                fields.remove("wait");
            }
            if let Some(ids) = fields.get_mut("ids") {
                *ids = json!([self.session]);
            }
        }
        text_of(&example)
            .replace("10s", "10m")
            .replace(r#""ttl":"30s""#, r#""ttl":"10m""#)
            .replace("worker-7", &name)
            .replace("shop", &name)
    }

    /// Builds a request for each gRPC method that has a JSON form. Every request has the same
    /// fields, since methods ignore fields that they don't recognize.
    fn grpc_attempts(&self, who: CallerKind) -> Vec<Attempt> {
        let attempts = methods::Method::ALL.into_iter().filter_map(|method| {
            let path = method.json_paths().first()?;
            let key = STANDARD.encode(KEY);
            let resource = match method {
                methods::Method::UserGet => "svc".to_owned(),
                // The election needs a leader, or the response will never start.
                methods::Method::Leader | methods::Method::Observe => {
                    STANDARD.encode("/default/elections/of-Owner")
                }
                methods::Method::Campaign => {
                    STANDARD.encode(format!("/default/elections/of-{who:?}"))
                }
                _ => STANDARD.encode(format!("/default/locks/of-{who:?}")),
            };
            let body = json!({
                "key": key, "value": key, "name": resource, "role": "svc", "ID": self.lease,
                "create_request": {"key": key}, "success": [{"request_put": {"key": key}}],
                "leader": {"name": resource, "key": key, "rev": self.term},
            });
            Some(Attempt {
                operation: method.to_string(),
                callers: method.callers(),
                ends: method == methods::Method::LeaseRevoke,
                method: Method::POST,
                path: format!("/v3/{path}"),
                headers: Vec::new(),
                body: body.to_string().into(),
            })
        });
        attempts.collect()
    }

    /// Sends the request and returns a description of the mismatch if the response is wrong.
    async fn attempt(&self, who: CallerKind, token: &str, attempt: Attempt) -> Option<String> {
        let Attempt {
            operation,
            callers,
            method,
            path,
            headers,
            body,
            ..
        } = attempt;
        let mut headers: Vec<_> = headers
            .iter()
            .map(|(name, value)| (*name, value.as_str()))
            .collect();
        if who != CallerKind::Outsider {
            headers.push(("authorization", token));
        }
        if who == CallerKind::Subject {
            headers.push(("quorate-namespace", "default"));
        }
        let before = self.member.handle().revision();
        let mut connections = JoinSet::new();
        let response = self
            .member
            .client
            .send(&mut connections, method, &path, &headers, body)
            .await;
        let status = response.status().as_u16();
        let is_grpc = path.starts_with("/v3/");
        // Don't wait for the body of a REST stream, which may stay silent for a while.
        let text = if is_grpc || response.headers().contains_key("content-length") {
            let frame = timeout(TIMEOUT, response.into_body().frame())
                .await
                .expect("a response");
            let data = frame
                .and_then(|frame| frame.ok()?.into_data().ok())
                .unwrap_or_default();
            String::from_utf8_lossy(&data).into_owned()
        } else {
            String::new()
        };
        let is_rejected = if is_grpc {
            text.contains("permission denied") || text.contains("user name is empty")
        } else {
            matches!(status, 401 | 403) || text.contains(r#""state":"not-found""#)
        };
        let is_fine = if who.is_among(callers) {
            !is_rejected && (is_grpc || status != 400)
        } else {
            // A reader may also be told that there's nothing to do.
            let is_idle = status == 204 || (400..500).contains(&status);
            let is_unchanged = self.member.handle().revision() == before;
            is_rejected || (who.is_among(Callers::Readers) && is_idle && is_unchanged)
        };
        (!is_fine)
            .then(|| format!("{operation} is for {callers:?}, but {who:?} got {status} {text}"))
    }
}

/// Returns the token of a user whose role was revoked after they logged in.
async fn revoked(member: &RestMember) -> String {
    let user = "nobody".to_owned();
    let role = "svc".to_owned();
    let change = async |command| {
        let root =
            Identity::from_user(ROOT.to_owned(), member.handle().auth().current().revision());
        member
            .handle()
            .auth()
            .change(root, command)
            .await
            .expect("root may");
    };
    change(AuthCommand::UserGrantRole {
        user: user.clone(),
        role: role.clone(),
    })
    .await;
    let token = log_in(member, &user).await;
    change(AuthCommand::UserRevokeRole { user, role }).await;
    token
}

async fn keys_token(member: &RestMember) -> String {
    let request = NewServiceToken {
        name: "registry".to_owned(),
        permissions: TokenPermissions {
            keys: Some(vec!["services/".to_owned()]),
            scopes: Some(vec!["cluster:admin".to_owned()]),
            ..TokenPermissions::default()
        },
        lifetime: None,
    };
    let handle = member.handle();
    let created = handle
        .auth()
        .create_service_token(Identity::cluster(), request);
    format!("Bearer {}", created.await.expect("a token").1)
}

/// Adds the commands that none of the test's callers are allowed to send, so that they appear in
/// the log too.
async fn create_and_revoke_a_token(member: &RestMember) {
    let handle = member.handle();
    let auth = handle.auth();
    let grant = AuthCommand::UserGrantRole {
        user: "nobody".to_owned(),
        role: ROOT.to_owned(),
    };
    let identity = Identity::from_user(ROOT.to_owned(), auth.current().revision());
    auth.change(identity, grant).await.expect("root may");
    let root = log_in(member, "nobody").await;
    let send = async |method, path: &str, document| {
        crate::access::call(member.client, &root, method, path, document).await
    };
    let created = send(Method::POST, "/v1/tokens", r#"{"name":"billing"}"#).await;
    let path = format!("/v1/tokens/{}", text_of(&created.expect(201)["id"]));
    assert_eq!(send(Method::DELETE, &path, "").await.status, 204);
}

#[tokio::test]
async fn every_operation_admits_only_its_declared_callers() {
    let issuer = Issuer::new("default");
    let member = secured(issuer.access_tokens()).await;
    let revoked = revoked(&member).await;
    let owner = log_in(&member, "svc").await;
    let client = member.client;
    let request = async |method, path: &str, document: &'static str| {
        let headers = [
            ("authorization", owner.as_str()),
            ("content-type", "application/json"),
        ];
        client.send_request(method, path, &headers, document).await
    };
    let session = text_of(
        &request(Method::POST, "/v1/sessions", r#"{"ttl":"10m"}"#)
            .await
            .expect(201)["id"],
    );
    let lease = text_of(
        &request(Method::POST, "/v3/lease/grant", r#"{"TTL":600}"#)
            .await
            .expect(200)["ID"],
    );
    let mut operations = operations::all(client).await;
    // If we followed the order in `/docs`, we'd close the session before releasing the claims that
    // need it.
    operations
        .sort_by_cached_key(|operation| (operation.path.clone(), operation.method.to_string()));
    let mut trial = Trial {
        member,
        session,
        lease,
        term: "1".to_owned(),
        operations,
    };

    let all = |trial: &Trial, who| {
        let mut attempts = trial.rest_attempts(who);
        attempts.extend(trial.grpc_attempts(who));
        // Sign out last, because the other requests need the token.
        attempts.sort_by_key(|attempt| attempt.operation == "signOut");
        attempts.into_iter()
    };
    let mut wrong = Vec::new();
    for attempt in all(&trial, CallerKind::Owner).filter(|attempt| !attempt.ends) {
        wrong.extend(trial.attempt(CallerKind::Owner, &owner, attempt).await);
    }
    let written = request(Method::GET, &key_path(KEY), "").await;
    trial.term = written.header("etag").trim_matches('"').to_owned();
    for who in CallerKind::OTHERS {
        let token = match who {
            CallerKind::Owner | CallerKind::Outsider => String::new(),
            CallerKind::OtherTenant => log_in(&trial.member, "alice").await,
            CallerKind::Revoked => revoked.clone(),
            CallerKind::Reader => log_in(&trial.member, "reader").await,
            CallerKind::KeysToken => keys_token(&trial.member).await,
            CallerKind::Subject => issuer.token("other", SCOPES),
        };
        for attempt in all(&trial, who) {
            wrong.extend(trial.attempt(who, &token, attempt).await);
        }
    }
    for attempt in all(&trial, CallerKind::Owner).filter(|attempt| attempt.ends) {
        wrong.extend(trial.attempt(CallerKind::Owner, &owner, attempt).await);
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    create_and_revoke_a_token(&trial.member).await;
    let data = trial.member.stop().await;
    cluster_version_logs::keep(&data.path().join("member/wal"));
}

#[tokio::test]
async fn namespaced_operations_reject_oidc_client_without_namespace() {
    let issuer = Issuer::limited_to("default");
    let token = issuer.token("other", SCOPES);
    let member = secured(issuer.access_tokens()).await;
    let (client, handle) = (member.client, member.handle());
    let mut operations = operations::all(client).await;
    operations.retain(|operation| {
        operation.spec["parameters"]
            .to_string()
            .contains("Quorate-Namespace")
    });
    assert!(operations.len() > 50, "{}", operations.len());
    let [session, lease, term] = ["1"; 3].map(str::to_owned);
    let trial = Trial {
        member,
        session,
        lease,
        term,
        operations,
    };
    for switch in [AuthCommand::Disable, AuthCommand::Enable] {
        handle
            .auth()
            .change(Identity::cluster(), switch)
            .await
            .expect("allowed");
        for attempt in trial.rest_attempts(CallerKind::Subject) {
            let mut headers = vec![("authorization", token.as_str())];
            headers.extend(
                attempt
                    .headers
                    .iter()
                    .map(|(name, value)| (*name, &**value)),
            );
            let response = client
                .send_request(attempt.method, &attempt.path, &headers, attempt.body)
                .await;
            let text = String::from_utf8_lossy(&response.body);
            assert!(
                response.status == 400 && text.contains("QUORATE_NAMESPACE"),
                "{}: {text}",
                attempt.operation
            );
        }
    }
    drop(handle);
    trial.member.stop().await;
}

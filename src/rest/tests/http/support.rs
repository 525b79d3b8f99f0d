//! A member on a free port of the loopback interface, HTTP clients, and users.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::LazyLock;
use std::sync::atomic::Ordering;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use coordination::Coordinator;
use futures::FutureExt;
use http::{HeaderMap, Method, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use jwt::{Algorithm, EncodingKey, Header, encode};
use model::{Access, AuthCommand, Identity, KeyRange, Permission, ROOT, RangeRequest};
use node::{Handle, LoginPriority};
use serde_json::{Value, json};
use server::{AccessTokens, Options, SecretKey};
use tempfile::TempDir;
use testkit::{Poller, TIMEOUT};
use tokio::net::TcpStream;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, timeout};

/// A claim that keeps its position in the queue although the request does not wait.
pub(crate) const KEEP: &str = r#"{"keep_position":true}"#;

/// The suffix of claim ids in tests whose sessions have one claim on each lock.
pub(crate) const SUFFIX: &str = "0123456789abcdef";

pub(crate) const EPOCH: &str = "cdf818194e3a8c32";

/// The text of the golden OpenAPI document.
pub(crate) static OPENAPI: LazyLock<String> = LazyLock::new(|| {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../openapi/openapi.json");
    std::fs::read_to_string(path).expect("a readable file")
});

/// Options of the server, with a key for secrets.
pub(crate) fn options() -> Options {
    Options {
        schema_program: Some(env!("CARGO_BIN_EXE_test-schema-checker").into()),
        config_secret_keys: vec![SecretKey::new([7; 32])],
        ..Options::default()
    }
}

/// A running member with a client of its REST API.
pub(crate) struct RestMember {
    pub(crate) client: Client,
    member: testkit_member::Member,
}

impl RestMember {
    pub(crate) async fn start() -> Self {
        Self::start_with(options()).await
    }

    pub(crate) async fn start_with(options: Options) -> Self {
        let member = testkit_member::Member::start_with(options).await;
        let client = Client {
            address: member.address,
        };
        Self { client, member }
    }

    /// Direct access to the recipes, without HTTP.
    pub(crate) fn coordinator(&self) -> Coordinator {
        self.member.coordinator()
    }

    /// Direct access to the member, without HTTP.
    pub(crate) fn handle(&self) -> Handle {
        self.member.handle()
    }

    /// Sends a long poll, and returns once it waits at the member.
    ///
    /// Make the change that ends the poll only then. Otherwise the poll can find the change with
    /// its first read, and the test would pass although no wake-up works.
    pub(crate) async fn long_poll<T: Send + 'static>(
        &self,
        request: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        // A finished request is counted for a moment longer, and could be mistaken for this one.
        let poller = Poller::start();
        while self.waits() > 0 {
            poller.wait("earlier waits shall end").await;
        }
        self.another_long_poll(request).await
    }

    /// As [`Self::long_poll`], while other polls or streams stay open.
    pub(crate) async fn another_long_poll<T: Send + 'static>(
        &self,
        request: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let others = self.waits();
        let poll = tokio::spawn(request);
        let poller = Poller::start();
        while self.waits() <= others {
            assert!(!poll.is_finished(), "the poll has ended without a wait");
            poller.wait("the poll shall wait").await;
        }
        poll
    }

    /// Number of watchers and waiting claims. Each long poll needs one or the other.
    fn waits(&self) -> u64 {
        let (handle, coordinator) = (self.handle(), self.coordinator());
        let claims = &coordinator.metrics().claims_waiting;
        handle.watch_counters().watchers.get() + claims.load(Ordering::Relaxed)
    }

    pub(crate) fn begin_shutdown(&self) {
        self.member.begin_shutdown();
    }

    /// Stops the server, then the member. The data directory exists until the returned value is
    /// dropped.
    pub(crate) async fn stop(self) -> TempDir {
        self.member.stop().await
    }
}

/// A client that opens a connection for every request, and closes it when the request is dropped.
#[derive(Clone, Copy)]
pub(crate) struct Client {
    address: SocketAddr,
}

/// A response.
#[derive(Debug)]
pub(crate) struct TestResponse {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl TestResponse {
    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// The value of a header; empty if it is missing.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers
            .get(name)
            .map_or("", |value| value.to_str().expect("a header of text"))
    }

    /// The document, if the status is the expected one.
    #[track_caller]
    pub(crate) fn expect(&self, status: u16) -> Value {
        assert_eq!(self.status, status, "{self:?}");
        if self.body.is_empty() {
            Value::Null
        } else {
            self.json()
        }
    }

    /// The document of a problem. Checks that it is complete and of the expected kind.
    #[track_caller]
    pub(crate) fn problem(&self, status: u16, code: &str) -> Value {
        let problem = self.expect(status);
        assert_eq!(problem["code"], code, "{problem}");
        assert_eq!(self.header("content-type"), "application/problem+json");
        assert_eq!(problem["type"], format!("/problems/{code}"));
        assert_eq!(problem["status"], status);
        assert_eq!(problem["request_id"], self.header("request-id"));
        assert_eq!(problem["revision"].to_string(), self.header("revision"));
        problem
    }
}

impl Client {
    pub(crate) async fn get(self, path: &str) -> TestResponse {
        self.call(Method::GET, path, &[], "").await
    }

    pub(crate) async fn delete(self, path: &str) -> TestResponse {
        self.call(Method::DELETE, path, &[], "").await
    }

    /// Sends a document.
    pub(crate) async fn put(self, path: &str, document: &str) -> TestResponse {
        self.call_with_json(Method::PUT, path, document).await
    }

    /// Sends a document.
    pub(crate) async fn post(self, path: &str, document: &str) -> TestResponse {
        self.call_with_json(Method::POST, path, document).await
    }

    async fn call_with_json(self, method: Method, path: &str, document: &str) -> TestResponse {
        let headers = [("content-type", "application/json")];
        self.call(method, path, &headers, document.to_owned()).await
    }

    pub(crate) async fn call(
        self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> TestResponse {
        let response = self.send_request(method, path, headers, body).await;
        assert!(
            !response.header("request-id").is_empty() && !response.header("revision").is_empty(),
            "{response:?}"
        );
        response
    }

    /// Sends a request to any path, also outside the REST API.
    pub(crate) async fn send_request(
        self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> TestResponse {
        let mut connections = JoinSet::new();
        let response = self
            .send(&mut connections, method, path, headers, body.into())
            .await;
        let status = response.status().as_u16();
        let headers = response.headers().clone();
        let body = timeout(TIMEOUT, response.into_body().collect())
            .await
            .expect("the body ends")
            .expect("whole");
        TestResponse {
            status,
            headers,
            body: body.to_bytes(),
        }
    }

    /// Opens an event stream.
    pub(crate) async fn events(
        self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
    ) -> Events {
        let mut connections = JoinSet::new();
        let response = self
            .send(&mut connections, method, path, headers, Bytes::new())
            .await;
        assert_eq!(response.status().as_u16(), 200, "{path}");
        let headers = response.headers().clone();
        Events {
            headers,
            body: response.into_body(),
            buffer: BytesMut::new(),
            _connections: connections,
        }
    }

    /// Watches keys.
    pub(crate) async fn watch(self, query: &str, headers: &[(&str, &str)]) -> Events {
        self.events(Method::GET, &format!("/v1/watch?{query}"), headers)
            .await
    }

    /// Opens a plain TCP connection.
    pub(crate) async fn connect(self) -> TcpStream {
        TcpStream::connect(self.address)
            .await
            .expect("a connection")
    }

    /// Sends a request. The connection closes when `connections` is dropped.
    pub(crate) async fn send(
        self,
        connections: &mut JoinSet<()>,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> Response<Incoming> {
        let stream = self.connect().await;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.expect("HTTP");
        connections.spawn(async move {
            // The requests show how the connection ended.
            let _ = connection.await;
        });
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header("host", "localhost");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Full::new(body)).expect("a request");
        timeout(TIMEOUT, sender.send_request(request))
            .await
            .expect("a response comes")
            .expect("a response")
    }

    /// Opens a session that outlives the test; returns its id.
    pub(crate) async fn session(self) -> String {
        let opened = self
            .post("/v1/sessions", r#"{"ttl":"5m"}"#)
            .await
            .expect(201);
        opened["id"].as_str().expect("a text").to_owned()
    }

    /// Connects configuration clients that run the live release of `set`, a path such as
    /// `/v1/configs/shop/prod`. Returns the session they share.
    pub(crate) async fn connect_fleet(self, set: &str, names: &[&str]) -> String {
        let session = self.session().await;
        let version = self.get(set).await.expect(200)["version"].take();
        let report =
            serde_json::json!({"session": session, "version": version, "status": "applied"});
        for name in names {
            self.put(&format!("{set}/clients/{name}"), &report.to_string())
                .await
                .expect(201);
        }
        session
    }

    /// Returns when this many claims wait for the lock.
    pub(crate) async fn until_waiting(self, lock: &str, waiting: i64) {
        let poller = Poller::start();
        loop {
            let state = self.get(&format!("/v1/locks/{lock}")).await.expect(200);
            if state["waiting"] == waiting {
                return;
            }
            poller
                .wait(&format!("{waiting} shall wait, but: {state}"))
                .await;
        }
    }
}

/// An event stream.
pub(crate) struct Events {
    pub(crate) headers: HeaderMap,
    body: Incoming,
    buffer: BytesMut,
    _connections: JoinSet<()>,
}

/// One server-sent event.
#[derive(Debug)]
pub(crate) struct Event {
    /// Empty if the event has no id.
    pub(crate) id: String,
    /// `message` if the event has no name, as in a browser.
    pub(crate) name: String,
    pub(crate) data: Value,
}

impl Events {
    /// The next event. Each block must have data, because some libraries deliver all blocks.
    pub(crate) async fn next(&mut self) -> Event {
        let block = self.block("\n\n").await.expect("the stream goes on");
        let field = |name: &str| {
            block
                .lines()
                .find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
        };
        let name = field("event").unwrap_or("message");
        assert!(
            OPENAPI.contains(&format!("| `{name}` | ")),
            "the event `{name}` is missing in openapi/streams.rs"
        );
        Event {
            id: field("id").unwrap_or_default().to_owned(),
            name: name.to_owned(),
            data: serde_json::from_str(field("data").expect("data")).expect("JSON"),
        }
    }

    /// The next event, which must have this name.
    pub(crate) async fn expect(&mut self, name: &str) -> Event {
        let event = self.next().await;
        assert_eq!(event.name, name, "{event:?}");
        event
    }

    /// The next line.
    pub(crate) async fn line(&mut self) -> String {
        self.block("\n").await.expect("the stream goes on")
    }

    /// Whether the stream has ended.
    pub(crate) async fn is_over(&mut self) -> bool {
        self.block("\n\n").await.is_none()
    }

    /// The text before the next `end`; `None` at the end of the stream.
    pub(crate) async fn block(&mut self, end: &str) -> Option<String> {
        loop {
            let found = self
                .buffer
                .windows(end.len())
                .position(|window| window == end.as_bytes());
            if let Some(at) = found {
                let block = self.buffer.split_to(at + end.len());
                return Some(String::from_utf8(block[..at].to_vec()).expect("text"));
            }
            let frame = timeout(TIMEOUT, self.body.frame())
                .await
                .expect("something comes")?;
            self.buffer.extend_from_slice(frame.ok()?.data_ref()?);
        }
    }
}

/// Parses a duration in a response, in seconds.
#[track_caller]
/// The path of a key, which may begin with a slash.
pub(crate) fn key_path(key: &str) -> String {
    format!("/v1/kv/{}", key.replace('/', "%2F"))
}

pub(crate) fn seconds(duration: &Value) -> f64 {
    let seconds = duration
        .as_str()
        .and_then(|text| text.strip_suffix('s')?.parse().ok());
    seconds.unwrap_or_else(|| panic!("{duration} is no duration"))
}

/// Waits for the result of a task.
pub(crate) async fn joined<T>(task: JoinHandle<T>) -> T {
    timeout(TIMEOUT, task)
        .await
        .expect("the task ends")
        .expect("without a panic")
}

/// Polls a request only until it has written a key below `prefix`. Like a request at a member that
/// is behind, it then sees all later changes at once.
pub(crate) async fn until_written(
    handle: &Handle,
    prefix: &str,
    mut request: Pin<&mut impl Future>,
) {
    let range = KeyRange::prefix(Bytes::copy_from_slice(prefix.as_bytes()));
    let deadline = Instant::now() + TIMEOUT;
    let count = async || {
        handle
            .range(&Identity::cluster(), RangeRequest::new(range.clone()))
            .await
            .expect("a count")
            .count
    };
    let before = count().await;
    while count().await == before {
        assert!(
            request.as_mut().now_or_never().is_none() && Instant::now() < deadline,
            "no key below {prefix}"
        );
        tokio::task::yield_now().await;
    }
}

/// A member with authentication on, which trusts these issuers. The passwords of its users are
/// their names: `svc` may write in `/default/`, `reader` may read there, `alice` may write in
/// `/alice/`, and `nobody` has no permission.
pub(crate) async fn secured(access_tokens: Option<AccessTokens>) -> RestMember {
    let member = RestMember::start_with(Options {
        access_tokens: access_tokens.unwrap_or_default(),
        ..options()
    })
    .await;
    let handle = member.handle();
    let change = async |command| {
        handle
            .auth()
            .change(Identity::default(), command)
            .await
            .map(drop)
            .expect("allowed")
    };
    for (name, access, prefix) in [
        ("svc", Some(Access::ReadWrite), "/default/"),
        ("reader", Some(Access::Read), "/default/"),
        ("alice", Some(Access::ReadWrite), "/alice/"),
        ("nobody", None, ""),
    ] {
        let password = handle
            .auth()
            .hash_password(name.to_owned())
            .await
            .expect("a hash");
        change(AuthCommand::UserAdd {
            name: name.to_owned(),
            password: Some(password),
        })
        .await;
        if let Some(access) = access {
            let role = || name.to_owned();
            change(AuthCommand::RoleAdd { name: role() }).await;
            let permission = Permission {
                access,
                range: KeyRange::prefix(prefix.into()),
            };
            change(AuthCommand::RoleGrantPermission {
                role: role(),
                permission,
            })
            .await;
            change(AuthCommand::UserGrantRole {
                user: name.to_owned(),
                role: role(),
            })
            .await;
        }
    }
    change(AuthCommand::UserAdd {
        name: ROOT.to_owned(),
        password: None,
    })
    .await;
    change(AuthCommand::UserGrantRole {
        user: ROOT.to_owned(),
        role: ROOT.to_owned(),
    })
    .await;
    change(AuthCommand::Enable).await;
    member
}

/// The `Authorization` header of a user of [`secured`].
pub(crate) async fn log_in(member: &RestMember, name: &str) -> String {
    let user = name.to_owned();
    let password = name.to_owned();
    let (_, token) = member
        .handle()
        .auth()
        .authenticate(user, password, LoginPriority::High)
        .await
        .expect("a token");
    format!("Bearer {token}")
}

pub(crate) const ISSUER: &str = "https://login.example";

/// An external issuer of access tokens for one namespace, and the files that make a member trust
/// it.
pub(crate) struct Issuer {
    namespace: &'static str,
    key: EncodingKey,
    files: TempDir,
}

impl Issuer {
    pub(crate) fn new(namespace: &'static str) -> Self {
        let files = tempfile::tempdir().expect("a directory");
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
        let key =
            EncodingKey::from_ec_pem(pair.serialize_pem().as_bytes()).expect("a key to sign with");
        let jwk =
            jwt::jwk::Jwk::from_encoding_key(&key, Algorithm::ES256).expect("its public half");
        let jwks = files.path().join("jwks.json");
        std::fs::write(&jwks, json!({"keys": [jwk]}).to_string()).expect("written");
        let issuers = json!([{"issuer": ISSUER, "audiences": ["quorate"], "jwks_file": jwks}]);
        std::fs::write(files.path().join("issuers.json"), issuers.to_string()).expect("written");
        Self {
            namespace,
            key,
            files,
        }
    }

    /// An issuer whose settings list only this namespace.
    pub(crate) fn limited_to(namespace: &'static str) -> Self {
        Self::new(namespace).with("namespaces", json!([namespace]))
    }

    /// Changes a field of its settings.
    pub(crate) fn with(self, field: &str, value: Value) -> Self {
        let path = self.files.path().join("issuers.json");
        let text = std::fs::read(&path).expect("a file");
        let mut issuers: Value = serde_json::from_slice(&text).expect("JSON");
        issuers[0][field] = value;
        std::fs::write(path, issuers.to_string()).expect("written");
        self
    }

    pub(crate) fn access_tokens(&self) -> Option<AccessTokens> {
        Some(
            AccessTokens::from_file(&self.files.path().join("issuers.json"))
                .expect("a list of issuers"),
        )
    }

    /// The `Authorization` header of the subject: a token that expires in `seconds`, for everything
    /// in the namespace that `scope` allows.
    pub(crate) fn token_for(&self, subject: &str, scope: &str, seconds: i64) -> String {
        self.token_in(&json!({"ns": self.namespace}), subject, scope, seconds)
    }

    /// An access token with exactly these claims, without a `typ`.
    pub(crate) fn plain_token(&self, claims: &Value) -> String {
        let mut header = Header::new(Algorithm::ES256);
        header.typ = None;
        let token = encode(&header, claims, &self.key).expect("a token");
        format!("Bearer {token}")
    }

    /// An access token for one entry of `coord`.
    pub(crate) fn token_in(
        &self,
        prefix: &Value,
        subject: &str,
        scope: &str,
        seconds: i64,
    ) -> String {
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .expect("after 1970")
            .as_secs();
        let claims = json!({
            "iss": ISSUER,
            "sub": subject,
            "aud": "quorate",
            "exp": now.saturating_add_signed(seconds),
            "scope": scope,
            "coord": [prefix],
        });
        let head = Header {
            typ: Some("at+jwt".to_owned()),
            ..Header::new(Algorithm::ES256)
        };
        format!(
            "Bearer {}",
            encode(&head, &claims, &self.key).expect("a token")
        )
    }

    pub(crate) fn token(&self, subject: &str, scope: &str) -> String {
        self.token_for(subject, scope, 600)
    }
}

//! Provides what the tests share: a member on a free loopback port, HTTP clients, and users.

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

/// A request body that keeps the claim queued even though the request doesn't wait.
pub(crate) const KEEP: &str = r#"{"keep_position":true}"#;

/// The claim ID suffix for tests in which a session has only one claim on each lock.
pub(crate) const SUFFIX: &str = "0123456789abcdef";

pub(crate) const EPOCH: &str = "cdf818194e3a8c32";

/// The golden copy of the OpenAPI document.
pub(crate) static OPENAPI: LazyLock<String> = LazyLock::new(|| {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../openapi/openapi.json");
    std::fs::read_to_string(path).expect("a readable file")
});

/// Returns the default test options, which include a key for encrypting secrets.
pub(crate) fn options() -> Options {
    Options {
        schema_program: Some(env!("CARGO_BIN_EXE_test-schema-checker").into()),
        config_secret_keys: vec![SecretKey::new([7; 32])],
        ..Options::default()
    }
}

/// A running member and a client for its REST API.
pub(crate) struct RestMember {
    pub(crate) client: Client,
    member: testkit_member::Member,
}

impl RestMember {
    pub(crate) async fn start() -> Self {
        Self::start_with(options()).await
    }

    pub(crate) async fn start_with(options: Options) -> Self {
        Self::new(testkit_member::Member::start_with(options).await)
    }

    pub(crate) async fn start_with_config(change: fn(&mut node::Config)) -> Self {
        Self::new(testkit_member::Member::start_with_config(options(), change).await)
    }

    fn new(member: testkit_member::Member) -> Self {
        let client = Client {
            address: member.address,
        };
        Self { client, member }
    }

    /// Returns the member's coordinator, for calls that bypass HTTP.
    pub(crate) fn coordinator(&self) -> Coordinator {
        self.member.coordinator()
    }

    /// Returns the member's handle, for calls that bypass HTTP.
    pub(crate) fn handle(&self) -> Handle {
        self.member.handle()
    }

    /// Sends a long poll and returns once it's parked on the member.
    ///
    /// Wait for this to return before making the change that should wake the poll. Otherwise, the
    /// poll's first read may see the change, and the test will pass even if the wakeup is broken.
    pub(crate) async fn long_poll<T: Send + 'static>(
        &self,
        request: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        // A finished request is still counted for a moment, so it could be mistaken for the new
        // one.
        let poller = Poller::start();
        while self.waits() > 0 {
            poller.wait("earlier waits shall end").await;
        }
        self.another_long_poll(request).await
    }

    /// Works like [`Self::long_poll`], but allows other polls or streams to remain open.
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

    /// Returns the number of watchers plus the number of waiting claims. Every long poll is one or
    /// the other.
    fn waits(&self) -> u64 {
        let (handle, coordinator) = (self.handle(), self.coordinator());
        let claims = &coordinator.metrics().claims_waiting;
        handle.watch_counters().watchers.get() + claims.load(Ordering::Relaxed)
    }

    pub(crate) fn begin_shutdown(&self) {
        self.member.begin_shutdown();
    }

    /// Stops the server and then the member. The data directory is kept until the return value is
    /// dropped.
    pub(crate) async fn stop(self) -> TempDir {
        self.member.stop().await
    }
}

/// An HTTP client that opens a new connection for each request. The connection closes when the
/// request is dropped.
#[derive(Clone, Copy)]
pub(crate) struct Client {
    address: SocketAddr,
}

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

    /// Returns the header's value, or an empty string if it's missing.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers
            .get(name)
            .map_or("", |value| value.to_str().expect("a header of text"))
    }

    /// Asserts that the response has the given status, and returns its JSON body.
    #[track_caller]
    pub(crate) fn expect(&self, status: u16) -> Value {
        assert_eq!(self.status, status, "{self:?}");
        if self.body.is_empty() {
            Value::Null
        } else {
            self.json()
        }
    }

    /// Asserts that the response is a complete problem with the given status and code, and returns
    /// the problem.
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

    /// Sends a `PUT` with a JSON body.
    pub(crate) async fn put(self, path: &str, document: &str) -> TestResponse {
        self.call_with_json(Method::PUT, path, document).await
    }

    /// Sends a `POST` with a JSON body.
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

    /// Sends a request to any path, including those outside the REST API.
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

    pub(crate) async fn watch(self, query: &str, headers: &[(&str, &str)]) -> Events {
        self.events(Method::GET, &format!("/v1/watch?{query}"), headers)
            .await
    }

    /// Opens a raw TCP connection.
    pub(crate) async fn connect(self) -> TcpStream {
        TcpStream::connect(self.address)
            .await
            .expect("a connection")
    }

    /// Sends a request on a new connection, which closes when `connections` is dropped.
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
            // Connection errors are reported through the requests.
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

    /// Opens a session that will outlive the test, and returns its ID.
    pub(crate) async fn session(self) -> String {
        let opened = self
            .post("/v1/sessions", r#"{"ttl":"5m"}"#)
            .await
            .expect(201);
        opened["id"].as_str().expect("a text").to_owned()
    }

    /// Connects config clients that are running the live release of `set`, and returns the session
    /// they share. `set` is a path such as `/v1/configs/shop/prod`.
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

    /// Waits until the given number of claims are queued on `lock`.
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

pub(crate) struct Events {
    pub(crate) headers: HeaderMap,
    body: Incoming,
    buffer: BytesMut,
    _connections: JoinSet<()>,
}

#[derive(Debug)]
pub(crate) struct Event {
    /// The event's ID, or an empty string if it has none.
    pub(crate) id: String,
    /// The event's name. As in browsers, an unnamed event is called `message`.
    pub(crate) name: String,
    pub(crate) data: Value,
}

impl Events {
    /// Returns the next event. Every block must contain data, because some libraries emit an event
    /// for each block.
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

    /// Returns the next event, asserting that it has the given name.
    pub(crate) async fn expect(&mut self, name: &str) -> Event {
        let event = self.next().await;
        assert_eq!(event.name, name, "{event:?}");
        event
    }

    pub(crate) async fn line(&mut self) -> String {
        self.block("\n").await.expect("the stream goes on")
    }

    pub(crate) async fn is_over(&mut self) -> bool {
        self.block("\n\n").await.is_none()
    }

    /// Returns the text up to the next `end`, or `None` if the stream has ended.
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

/// Returns the URL path for `key`, which may start with a slash.
pub(crate) fn key_path(key: &str) -> String {
    format!("/v1/kv/{}", key.replace('/', "%2F"))
}

/// Parses a duration from a response and returns it in seconds.
#[track_caller]
pub(crate) fn seconds(duration: &Value) -> f64 {
    let seconds = duration
        .as_str()
        .and_then(|text| text.strip_suffix('s')?.parse().ok());
    seconds.unwrap_or_else(|| panic!("{duration} is no duration"))
}

pub(crate) async fn joined<T>(task: JoinHandle<T>) -> T {
    timeout(TIMEOUT, task)
        .await
        .expect("the task ends")
        .expect("without a panic")
}

/// Polls `request` only until it has written a key under `prefix`. When the request is polled
/// again, it will see all later changes at once, like a request on a lagging member.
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

/// Starts a member that has authentication enabled and trusts the given issuers.
///
/// The member has the following users. Each user's password is the same as their name.
///
/// - `svc` can write to `/default/`.
/// - `reader` can read `/default/`.
/// - `alice` can write to `/alice/`.
/// - `nobody` has no permissions.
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

/// Logs in as one of the users that [`secured`] creates, and returns the `Authorization` header.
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

/// An external token issuer for one namespace, along with the files that make a member trust it.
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

    /// Creates an issuer whose settings list only `namespace`.
    pub(crate) fn limited_to(namespace: &'static str) -> Self {
        Self::new(namespace).with("namespaces", json!([namespace]))
    }

    /// Sets a field in the issuer's settings.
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

    /// Returns the `Authorization` header for a token that expires in `seconds` and grants `scope`
    /// across the whole namespace.
    pub(crate) fn token_for(&self, subject: &str, scope: &str, seconds: i64) -> String {
        self.token_in(&json!({"ns": self.namespace}), subject, scope, seconds)
    }

    /// Returns a token with exactly these claims and no `typ` header.
    pub(crate) fn plain_token(&self, claims: &Value) -> String {
        let mut header = Header::new(Algorithm::ES256);
        header.typ = None;
        let token = encode(&header, claims, &self.key).expect("a token");
        format!("Bearer {token}")
    }

    /// Returns a token whose only `coord` entry is `prefix`.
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

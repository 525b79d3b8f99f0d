//! Implements a REST client, including its choice of endpoint, its timeouts, and its retries.

use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderValue;
use axum::http::header::AUTHORIZATION;
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;
use testkit::Rng;
use tokio::time::{Instant, sleep, timeout};

use super::request::{Request, Response};
use crate::client_port::Incoming;
use crate::cluster::Cluster;
use crate::network::NodeIndex;
use crate::tenants::Service;
use crate::trace::{trace, violation};

/// The timeout for each attempt.
pub(super) const TIMEOUT: Duration = Duration::from_secs(4);

/// A REST client. Clones share the same endpoint.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) name: String,
    pub(super) cluster: Cluster,
    authorization: HeaderValue,
    /// When the fault phase ends.
    until: Instant,
    /// If set, the only member that the client can reach during the fault phase.
    pinned: Option<NodeIndex>,
    endpoint: Arc<Mutex<NodeIndex>>,
    rng: Arc<Mutex<Rng>>,
}

impl Client {
    pub(crate) fn new(
        name: String,
        service: Service,
        seed: u64,
        cluster: &Cluster,
        until: Instant,
    ) -> Self {
        let mut rng = Rng::for_part(seed, &name);
        Self {
            name,
            cluster: cluster.clone(),
            authorization: format!("Bearer {}", service.token())
                .parse()
                .expect("ASCII"),
            until,
            pinned: None,
            endpoint: Arc::new(Mutex::new(rng.pick(&cluster.nodes()))),
            rng: Arc::new(Mutex::new(rng)),
        }
    }

    /// Makes `node` the only member that the client can reach during the fault phase.
    pub(crate) fn pinned_to(self, node: NodeIndex) -> Self {
        Self {
            pinned: Some(node),
            ..self
        }
    }

    /// Returns a client whose own endpoint is `node`.
    pub(crate) fn through(&self, node: NodeIndex) -> Self {
        Self {
            pinned: None,
            endpoint: Arc::new(Mutex::new(node)),
            ..self.clone()
        }
    }

    /// Returns a client that has its own endpoint and may use any member.
    pub(crate) fn elsewhere(&self) -> Self {
        let node = self.rng().pick(&self.cluster.nodes());
        self.through(node)
    }

    pub(crate) fn rng(&self) -> MutexGuard<'_, Rng> {
        self.rng.lock()
    }

    /// Returns a string that no client has used before.
    pub(crate) fn unique(&self) -> String {
        format!("{}-{:x}", self.name, self.rng().next_u64())
    }

    /// Sleeps for between `least` and `most` milliseconds.
    pub(crate) async fn sleep_ms(&self, least: u64, most: u64) {
        let millis = self.rng().between(least, most);
        sleep(Duration::from_millis(millis)).await;
    }

    pub(crate) async fn get(&self, path: &str) -> Value {
        self.send(&Request::get(path), &[200]).await.body
    }

    /// Sends a request, retrying until the response has one of the `expected` statuses.
    pub(crate) async fn send(&self, request: &Request, expected: &[u16]) -> Response {
        let mut is_retry = false;
        loop {
            if let Some(time) = self.time_to_disconnect(6, 20) {
                // The client never sees this response, and retries immediately.
                drop(timeout(time, self.connect(request)).await);
                self.move_on();
                is_retry = true;
            }
            if let Some(response) = self.attempt(request, expected, TIMEOUT).await {
                return Response {
                    is_retry,
                    ..response
                };
            }
            is_retry = true;
        }
    }

    /// Sends a request once and accepts any response. Returns the document if the request
    /// succeeded.
    pub(crate) async fn send_unchecked(&self, request: &Request) -> Option<Value> {
        let exchange = async { self.read(self.connect(request).await?).await };
        let response = timeout(TIMEOUT, exchange).await.ok()??;
        (response.status < 300).then_some(response.body)
    }

    /// Sometimes delivers `request` late to an arbitrary member, as a proxy might. This only
    /// happens during the fault phase, with a chance of 1 in `one_in`.
    pub(crate) fn send_late(&self, one_in: u64, request: Request) {
        if Instant::now() < self.until && self.rng().once_in(one_in) {
            let proxy = self.elsewhere();
            tokio::spawn(async move {
                proxy.sleep_ms(0, 1500).await;
                proxy.send_unchecked(&request).await;
            });
        }
    }

    /// Sends a request once. If that fails, the client switches endpoints and backs off.
    pub(crate) async fn attempt(
        &self,
        request: &Request,
        expected: &[u16],
        time_limit: Duration,
    ) -> Option<Response> {
        let exchange = async {
            let incoming = self.connect(request).await?;
            self.receive(request, incoming, expected).await
        };
        let response = timeout(time_limit, exchange).await.ok().flatten();
        if response.is_none() {
            self.back_off().await;
        }
        response
    }

    /// Sends a request to the current endpoint and waits for the response head.
    pub(super) async fn connect(&self, request: &Request) -> Option<Incoming> {
        self.sleep_ms(1, 3).await;
        let pinned = self.pinned.filter(|_| Instant::now() < self.until);
        let node = pinned.unwrap_or_else(|| *self.endpoint.lock());
        let process = self.cluster.process(node)?;
        let mut http = request.to_http();
        if self.cluster.tenants.has_authentication {
            // The operator doesn't admit tenants until authentication is enabled.
            if !process.handle.auth().is_enabled() {
                return None;
            }
            http.headers_mut()
                .insert(AUTHORIZATION, self.authorization.clone());
        }
        trace!(self.cluster.trace, "{}>{node} {request}", self.name);
        process.port.send(http).await
    }

    /// Reads a response and returns it if its status is expected. Any other response must be
    /// retryable.
    pub(super) async fn receive(
        &self,
        request: &Request,
        incoming: Incoming,
        expected: &[u16],
    ) -> Option<Response> {
        let response = self.read(incoming).await?;
        if expected.contains(&response.status) {
            return Some(response);
        }
        if !response.is_retryable() {
            violation!(self.cluster.trace, "response", "{request} gets {response}");
        }
        None
    }

    async fn read(&self, incoming: Incoming) -> Option<Response> {
        let response = Response::parse(incoming.status, &incoming.body().await?);
        trace!(self.cluster.trace, "{}< {response}", self.name);
        Some(response)
    }

    /// Decides whether and when a connection breaks. During the fault phase, 1 in `one_in`
    /// connections breaks within `most` milliseconds.
    pub(crate) fn time_to_disconnect(&self, one_in: u64, most: u64) -> Option<Duration> {
        let mut rng = self.rng();
        (Instant::now() < self.until && rng.once_in(one_in))
            .then(|| Duration::from_millis(rng.between(0, most)))
    }

    pub(super) async fn back_off(&self) {
        self.move_on();
        self.sleep_ms(50, 300).await;
    }

    pub(super) fn move_on(&self) {
        *self.endpoint.lock() = self.rng().pick(&self.cluster.nodes());
    }
}

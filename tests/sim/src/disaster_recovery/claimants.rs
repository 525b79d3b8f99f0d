//! Runs REST clients that hold and wait for every kind of lock while the cluster goes through a
//! disaster.
//!
//! The clients never give up on their claims. A cluster that was restored or recovered must not
//! honor those claims, and whichever cluster survives must issue higher fencing tokens.

use std::time::Duration;

use futures::future::join_all;
use model::ClusterId;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::network::NodeIndex;
use crate::sdk::{Client, Request, number, text};
use crate::tenants::Service;
use crate::trace::violation;

/// The sessions' TTL. It outlasts the slowest restore, so that the clients get to try their claims
/// on the new cluster.
const TTL: Duration = Duration::from_secs(20);

const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The path under which each resource has its claims.
const RESOURCES: [&str; 4] = [
    "/locks/disaster/claims",
    "/rw-locks/disaster/claims",
    "/semaphores/disaster/claims",
    "/elections/disaster/candidates",
];

/// Two sessions that each have a claim on every resource. The first holds them and the second waits.
pub(super) struct Claimants {
    cluster: Cluster,
    client: Client,
    /// The cluster in which the claims were made.
    origin: ClusterId,
    sessions: Vec<String>,
    /// The fencing token of the mutex's holder.
    token: i64,
    /// The highest fencing token that any client has been given.
    highest: i64,
}

impl Claimants {
    pub(super) async fn claim(seed: u64, cluster: &Cluster) -> Self {
        let client =
            |service| Client::new("claimant".into(), service, seed, cluster, Instant::now());
        let limit = Request::put("/semaphores/disaster").json(&json!({"limit": 1}));
        client(Service::OPERATOR).send(&limit, &[200, 201]).await;
        let mut claimants = Self {
            cluster: cluster.clone(),
            client: client(Service::APPLICATION),
            origin: cluster.processes()[0].1.handle.header().cluster_id,
            sessions: Vec::new(),
            token: 0,
            highest: 0,
        };
        for _ in 0..2 {
            let session = claimants.open_session().await;
            let claims = RESOURCES.map(|resource| claimants.enqueue(resource, &session));
            let claims = join_all(claims).await;
            claimants.token = claims[0]["token"].as_i64().unwrap_or(claimants.token);
            let tokens = claims.iter().map(|claim| number(&claim["create_revision"]));
            claimants.highest = tokens.fold(claimants.highest, i64::max);
            claimants.sessions.push(session);
        }
        claimants
    }

    /// Keeps using the claims through every member, and never returns.
    pub(super) async fn persist(&self) {
        loop {
            sleep(RETRY_INTERVAL).await;
            let attempts = self.cluster.nodes().into_iter().map(async |node| {
                let cluster_id = || Some(self.cluster.process(node)?.handle.header().cluster_id);
                let client = self.client.through(node);
                for request in self.requests() {
                    // The member may move to another cluster while the request is on its way.
                    let before = cluster_id();
                    let is_honored = client.send_unchecked(&request).await.is_some();
                    let is_successor = before.is_some_and(|id| id != self.origin);
                    if is_honored && is_successor && before == cluster_id() {
                        let trace = &self.cluster.trace;
                        violation!(trace, "restored claims", "{node} honors {request}");
                    }
                }
            });
            join_all(attempts).await;
        }
    }

    /// Returns the requests that only succeed while the sessions and their claims are valid.
    fn requests(&self) -> Vec<Request> {
        let mut requests = Vec::new();
        for session in &self.sessions {
            requests.push(Request::post(&format!("/sessions/{session}/keepalive")));
            let resource = self.client.rng().pick(&RESOURCES);
            requests.push(Request::get(&claim_path(resource, session)));
        }
        let fence = format!("\"disaster\";token={}", self.token);
        requests.push(Request::put("/kv/fenced-by-disaster").header("if-lock", fence));
        requests
    }

    /// Acquires a free lock and checks that its fencing token is the highest so far.
    pub(super) async fn take_new_token(&mut self) {
        let token = self.acquire(&self.client).await;
        self.check_new_token(token);
    }

    /// Works like [`Self::take_new_token`], but sends the claim to `node`.
    pub(super) async fn take_new_token_through(&mut self, node: NodeIndex) {
        let token = self.acquire(&self.client.through(node)).await;
        self.check_new_token(token);
    }

    async fn acquire(&self, client: &Client) -> i64 {
        let path = format!("/locks/{}/claims", self.client.unique());
        let request = Request::post(&path).json(&json!({"ttl": "3s"}));
        let request = request.idempotency_key(self.client.unique());
        number(&client.send(&request, &[200, 201]).await.body["token"])
    }

    fn check_new_token(&mut self, token: i64) {
        if token <= self.highest {
            let (trace, highest) = (&self.cluster.trace, self.highest);
            violation!(
                trace,
                "fencing tokens",
                "/v1 gives {token}, after {highest}"
            );
        }
        self.highest = token;
    }

    /// Checks that the mutex stays blocked for a TTL after the claims were restored at `restored`,
    /// and that it's free eventually.
    pub(super) async fn outwait(&self, restored: Instant) {
        let request = Request::post(RESOURCES[0]).json(&json!({"ttl": "3s"}));
        while self.client.send(&request, &[201, 409]).await.status == 409 {
            sleep(RETRY_INTERVAL).await;
        }
        // The leader's clock may run fast.
        let waited = restored.elapsed();
        if waited < TTL.mul_f64(0.9) {
            let trace = &self.cluster.trace;
            violation!(
                trace,
                "restored claims",
                "the lock is free after {waited:?}"
            );
        }
    }

    async fn open_session(&self) -> String {
        let settings = json!({"ttl": format!("{}s", TTL.as_secs())});
        let request = Request::post("/sessions").json(&settings);
        text(&self.client.send(&request, &[201]).await.body["id"])
    }

    async fn enqueue(&self, resource: &str, session: &str) -> Value {
        let body = match resource.split('/').nth(1) {
            Some("elections") => json!({"keep_position": true, "value": session}),
            Some("rw-locks") => json!({"keep_position": true, "mode": "exclusive"}),
            _ => json!({"keep_position": true}),
        };
        let request = Request::put(&claim_path(resource, session)).json(&body);
        self.client.send(&request, &[200, 201, 202]).await.body
    }
}

fn claim_path(resource: &str, session: &str) -> String {
    format!("{resource}/{session}.0123456789abcdef")
}

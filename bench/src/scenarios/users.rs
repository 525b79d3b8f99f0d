//! Measures the overhead of admission control by running the same load without authentication, as
//! root, and as a regular user.
//!
//! All three run on one server and then run again in reverse order, so the server's growth affects
//! them equally.

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Method};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest,
};
use tokio::task::JoinSet;

use super::kv::{Consistency, Shape, run_over};
use super::plan::Plan;
use super::{preload, watch};
use crate::connection::{Connection, Connections, Rest};
use crate::keys::KeySpace;
use crate::load::{Operation, Window, drive};
use crate::sample::{Failure, Metric, Sample};
use crate::servers::Server;
use crate::users::{self, ROOT, USER, log_in};

const CLIENTS: usize = 64;
/// The number of responses that the server stores for each client.
const STORED_RESPONSES: usize = 65_536;
/// The lock that the clients read.
const LOCK: &str = "/v1/locks/bench";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UserLoad {
    /// Puts with `ignore_value`.
    IgnoreValue,
    /// Transactions with one put and four deletes of empty prefixes.
    Deletes,
    /// POSTs with an idempotency key, from a client that already has the maximum number of stored
    /// responses.
    Post,
    /// Linearizable gets.
    Get,
    /// Many watchers on a single key.
    Watch,
    /// GETs of a held lock.
    LockGet,
}

impl UserLoad {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::IgnoreValue => "user-ignore-value",
            Self::Deletes => "user-deletes",
            Self::Post => "user-post",
            Self::Get => "user-get",
            Self::Watch => "user-watch",
            Self::LockGet => "user-lock-get",
        }
    }

    /// Returns a one-line description.
    pub(super) fn about(self) -> &'static str {
        match self {
            Self::IgnoreValue => "Puts with ignore_value, as a regular user and as root",
            Self::Deletes => {
                "Puts that also delete four empty prefixes, as a regular user and as root"
            }
            Self::Post => "POSTs with 65,536 stored responses, as a regular user and as root",
            Self::Get => "Gets, with and without authentication",
            Self::Watch => "Watch events, with and without authentication",
            Self::LockGet => "Lock lookups, with and without authentication",
        }
    }
}

/// Measures `load` as a regular user, and compares that with running it as root and with running it
/// without authentication.
pub(super) async fn compare(
    server: &Server,
    plan: &Plan,
    load: UserLoad,
) -> Result<Sample, Failure> {
    let plan = &Plan {
        keys: KeySpace::new(CLIENTS, plan.seed),
        // Each caller gets two windows, so we make them half as long.
        window: Window {
            warm_up: plan.window.warm_up / 2,
            duration: plan.window.duration / 2,
        },
        ..plan.clone()
    };
    preload::load(server, plan, &plan.keys).await?;
    if load == UserLoad::LockGet {
        let mut rest = Rest::open(&server.endpoint()).await?;
        send(
            &mut rest,
            Method::POST,
            &format!("{LOCK}/claims"),
            r#"{"ttl":"1h"}"#,
        )
        .await?;
    }
    let connections = plan.connect(server, CLIENTS).await?;
    users::add(&connections).await?;
    let callers = [None, Some(ROOT), Some(USER)];
    let mut samples = [const { Vec::new() }; 3];
    for index in [0, 1, 2, 2, 1, 0] {
        let mut token = None;
        if let Some(name) = callers[index] {
            connections
                .auth(0)
                .auth_enable(AuthEnableRequest {})
                .await?;
            token = Some(log_in(&connections, name).await?);
        }
        if load == UserLoad::Post && samples[index].is_empty() {
            store_responses(server, token.as_ref()).await?;
        }
        samples[index].push(measure(server, plan, load, token.as_ref()).await?);
        if token.is_some() {
            let root = connections.with_token(&log_in(&connections, ROOT).await?);
            root.auth(0).auth_disable(AuthDisableRequest {}).await?;
        }
    }
    Ok(summary(samples.map(|samples| {
        Sample::median_of(&samples.iter().collect::<Vec<_>>())
    })))
}

/// Returns the regular user's metrics. The other two samples appear as ratios and in the note.
fn summary([open, root, mut user]: [Sample; 3]) -> Sample {
    let speed = |sample: &Sample| sample.figures[&Metric::Throughput];
    let cpu = |sample: &Sample| sample.figures[&Metric::ServerCpu];
    let both = |sample: &Sample| format!("{:.0} ops/s, {:.1} µs/op", speed(sample), cpu(sample));
    user.set(Metric::ThroughputOfRoot, speed(&user) / speed(&root));
    user.set(Metric::CpuOfNoAuth, cpu(&user) / cpu(&open));
    user.note = Some(format!(
        "without authentication: {}; as root: {}",
        both(&open),
        both(&root)
    ));
    user
}

async fn measure(
    server: &Server,
    plan: &Plan,
    load: UserLoad,
    token: Option<&HeaderValue>,
) -> Result<Sample, Failure> {
    let mut connections = plan.connect(server, CLIENTS).await?;
    if let Some(token) = token {
        connections = connections.with_token(token);
    }
    let clients = match load {
        UserLoad::Get => {
            let shape = Shape::Get(Consistency::Linearizable);
            return run_over(&connections, server, plan, CLIENTS, shape).await;
        }
        UserLoad::Watch => return watch::fan_out_over(&connections, server, plan).await,
        UserLoad::IgnoreValue => kv_clients(&connections, &plan.keys, Client::IgnoreValue),
        UserLoad::Deletes => kv_clients(&connections, &plan.keys, Client::Deletes),
        UserLoad::Post => rest_clients(server, token, Client::Post).await?,
        UserLoad::LockGet => rest_clients(server, token, Client::LockGet).await?,
    };
    Ok(drive(clients, || server.usage(), plan.window)
        .await?
        .plain_sample())
}

async fn store_responses(server: &Server, token: Option<&HeaderValue>) -> Result<(), Failure> {
    let mut running = JoinSet::new();
    for mut client in rest_clients(server, token, Client::Post).await? {
        running.spawn(async move {
            for _ in 0..STORED_RESPONSES / CLIENTS {
                client.call().await?;
            }
            Ok(())
        });
    }
    running.join_all().await.into_iter().collect()
}

fn kv_clients(
    connections: &Connections,
    keys: &KeySpace,
    new: fn(KvClient<Connection>, Bytes) -> Client,
) -> Vec<Client> {
    (0..CLIENTS)
        .map(|number| new(connections.kv(number), keys.key(number)))
        .collect()
}

async fn rest_clients(
    server: &Server,
    token: Option<&HeaderValue>,
    new: fn(Rest) -> Client,
) -> Result<Vec<Client>, Failure> {
    let mut clients = Vec::new();
    for endpoint in server.endpoints().iter().cycle().take(CLIENTS) {
        let rest = Rest::open(&endpoint.with_token(token.cloned())).await?;
        clients.push(new(rest));
    }
    Ok(clients)
}

/// A client for a [`UserLoad`]. Each gRPC writer has its own key.
enum Client {
    IgnoreValue(KvClient<Connection>, Bytes),
    Deletes(KvClient<Connection>, Bytes),
    Post(Rest),
    LockGet(Rest),
}

impl Operation for Client {
    async fn call(&mut self) -> Result<(), Failure> {
        match self {
            Self::IgnoreValue(kv, key) => {
                let request = PutRequest {
                    key: key.clone(),
                    ignore_value: true,
                    ..PutRequest::default()
                };
                kv.put(request).await?;
            }
            Self::Deletes(kv, key) => {
                kv.txn(put_with_deletes(key.clone())).await?;
            }
            Self::Post(rest) => {
                let key = format!("\"{:032x}\"", rand::random::<u128>());
                rest.set_header(HeaderName::from_static("idempotency-key"), &key)?;
                send(rest, Method::POST, "/v1/counters/bench/increments", "").await?;
            }
            Self::LockGet(rest) => send(rest, Method::GET, LOCK, "").await?,
        }
        Ok(())
    }
}

fn put_with_deletes(key: Bytes) -> TxnRequest {
    let put = Request::RequestPut(PutRequest {
        key,
        ..PutRequest::default()
    });
    let deletes = (0..4).map(|number| {
        Request::RequestDeleteRange(DeleteRangeRequest {
            key: format!("/empty/{number}/").into(),
            range_end: format!("/empty/{number}0").into(),
            prev_kv: false,
        })
    });
    let operation = |request| RequestOp {
        request: Some(request),
    };
    TxnRequest {
        success: deletes.chain([put]).map(operation).collect(),
        ..TxnRequest::default()
    }
}

async fn send(
    rest: &mut Rest,
    method: Method,
    path: &str,
    body: &'static str,
) -> Result<(), Failure> {
    let (status, body) = rest.call(method, path, None, body.into()).await?;
    if status.is_success() {
        return Ok(());
    }
    Err(Failure::broken(format!(
        "{path}: {status} {}",
        String::from_utf8_lossy(&body)
    )))
}

//! Measures the combined overhead of rate limits and the audit log, and how accurately the limits
//! hold under a flood.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::Method;
use proto::etcdserverpb::PutRequest;
use proto::etcdserverpb::kv_client::KvClient;
use serde_json::{Value, json};
use tokio::time::sleep;
use tonic::Code;

use super::lock::{self, LockApi, parse, unexpected};
use super::plan::Plan;
use crate::connection::{Connection, Rest};
use crate::load::{Operation, drive, drive_at_rate};
use crate::sample::{Failure, Metric, Sample};
use crate::servers::Server;

const CLIENTS: usize = 64;
/// The audit log as `quorate init` configures it.
const AUDIT_LOG: &[&str] = &["--audit-log=stderr", "--audit-log-scope=admin"];
const QUOTA: &str = "/v1/namespaces/default/quota";
/// A limit in writes per second that no load ever reaches.
const HIGH_RATE: u32 = 10_000_000;
/// The flooding tenant's rate limit on each member, and the factor by which the tenant exceeds it.
const LOW_RATE: u32 = 100;
const FLOOD_FACTOR: u32 = 10;
/// The flooding tenant's session TTL and keepalive interval.
const TTL: &str = "3s";
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LimitedLoad {
    /// Puts that stay below the limit.
    Put,
    /// Lock cycles that stay below the limit.
    Lock,
    /// Puts at ten times the limit.
    Flood,
}

impl LimitedLoad {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Put => "limits-put",
            Self::Lock => "limits-lock",
            Self::Flood => "limits-flood",
        }
    }

    /// Returns a one-line description.
    pub(super) fn about(self) -> &'static str {
        match self {
            Self::Put => "Puts with and without audit logging and a generous rate limit",
            Self::Lock => "Locks with and without audit logging and a generous rate limit",
            Self::Flood => "A tenant holds locks while sending ten times its rate limit",
        }
    }

    pub(super) async fn run(self, server: &mut Server, plan: &Plan) -> Result<Sample, Failure> {
        match self {
            Self::Put => cost(server, async |server| puts(server, plan).await).await,
            Self::Lock => {
                let locks = async |server: &Server| lock::own(server, plan, LockApi::Native).await;
                cost(server, locks).await
            }
            Self::Flood => flood(server, plan).await,
        }
    }
}

/// Measures `load` with a rate limit and the audit log enabled, and reports its throughput as a
/// percentage of the throughput with both disabled.
///
/// The two variants take turns going first, so the server's growth affects both equally.
async fn cost(
    server: &mut Server,
    load: impl AsyncFn(&Server) -> Result<Sample, Failure>,
) -> Result<Sample, Failure> {
    let mut samples = [Vec::new(), Vec::new()];
    for is_limited in [false, true, true, false] {
        let flags = if is_limited { AUDIT_LOG } else { &[] };
        server.restart_with(flags).await?;
        set_rate(server, is_limited.then_some(HIGH_RATE)).await?;
        samples[usize::from(is_limited)].push(load(server).await?);
    }
    let [without, mut with] =
        samples.map(|samples| Sample::median_of(&samples.iter().collect::<Vec<_>>()));
    let kept = with.figures[&Metric::Throughput] / without.figures[&Metric::Throughput];
    with.set(Metric::Kept, kept * 100.0);
    Ok(with)
}

async fn puts(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    let writers = writers(server, plan).await?;
    let load = drive(writers, || server.usage(), plan.window).await?;
    Ok(load.plain_sample())
}

/// Measures how far the rate of admitted writes deviates from the limit. Fails if the tenant loses
/// a lock.
async fn flood(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    set_rate(server, Some(LOW_RATE)).await?;
    let writers = writers(server, plan).await?;
    let mut holders = Vec::new();
    for member in 0..server.voters() {
        holders.push(Holder::open(server, member).await?);
    }
    let admitted = Arc::new(AtomicU64::new(0));
    // The warm-up uses up the burst allowance.
    let counts_from = Instant::now() + plan.window.warm_up;
    let flooders = writers.into_iter().map(|writer| Flooder {
        writer,
        counts_from,
        admitted: Arc::clone(&admitted),
    });
    let granted: u32 = server.endpoints().iter().map(|_| LOW_RATE).sum();
    let rate = granted * FLOOD_FACTOR;
    let load = drive_at_rate(flooders.collect(), || server.usage(), plan.window, rate);
    let mut sample = tokio::select! {
        load = load => load?.plain_sample(),
        failure = keep_locks(holders) => return Err(failure),
    };
    let per_second = admitted.load(Ordering::Relaxed) as f64 / counts_from.elapsed().as_secs_f64();
    let error = (per_second / f64::from(granted) - 1.0).abs();
    sample.set(Metric::RateError, error * 100.0);
    sample.note = Some(format!(
        "{per_second:.0} writes per second were accepted with a cluster-wide limit of {granted}, \
         and no locks were lost"
    ));
    Ok(sample)
}

/// Keeps the locks alive until a request fails or a lock is lost, and returns that failure.
async fn keep_locks(mut holders: Vec<Holder>) -> Failure {
    loop {
        for holder in &mut holders {
            if let Err(failure) = holder.keep().await {
                return failure;
            }
        }
        sleep(KEEP_ALIVE_INTERVAL).await;
    }
}

async fn set_rate(server: &Server, rate: Option<u32>) -> Result<(), Failure> {
    let mut root = Rest::open(&server.root_endpoint_of(0)).await?;
    let quota = rate.map(|rate| json!({"writes_per_second": rate}));
    let method = rate.map_or(Method::DELETE, |_| Method::PUT);
    send(&mut root, method, QUOTA, quota).await.map(drop)
}

/// Sends a request that's expected to succeed, and returns the response body.
pub(super) async fn send(
    rest: &mut Rest,
    method: Method,
    path: &str,
    document: Option<Value>,
) -> Result<Bytes, Failure> {
    let body = document.map_or_else(String::new, |document| document.to_string());
    let response = rest.call(method, path, None, body.into()).await?;
    if response.0.is_success() {
        Ok(response.1)
    } else {
        Err(unexpected(path, &response))
    }
}

async fn writers(server: &Server, plan: &Plan) -> Result<Vec<Writer>, Failure> {
    let connections = plan.connect(server, CLIENTS).await?;
    let writer = |client| Writer {
        kv: connections.kv(client),
        request: PutRequest {
            key: format!("/default/kv/{client}").into(),
            value: plan.keys.value(client),
            ..PutRequest::default()
        },
    };
    Ok((0..CLIENTS).map(writer).collect())
}

/// A client that puts its own key in the tenant's namespace.
struct Writer {
    kv: KvClient<Connection>,
    request: PutRequest,
}

impl Operation for Writer {
    async fn call(&mut self) -> Result<(), Failure> {
        self.kv.put(self.request.clone()).await?;
        Ok(())
    }
}

/// A writer that doesn't back off when it's rejected.
struct Flooder {
    writer: Writer,
    counts_from: Instant,
    admitted: Arc<AtomicU64>,
}

impl Operation for Flooder {
    async fn call(&mut self) -> Result<(), Failure> {
        let counts = Instant::now() >= self.counts_from;
        match self.writer.kv.put(self.writer.request.clone()).await {
            Ok(_) => _ = self.admitted.fetch_add(counts.into(), Ordering::Relaxed),
            Err(status) if status.code() == Code::ResourceExhausted => {}
            Err(status) => return Err(status.into()),
        }
        Ok(())
    }
}

/// A session that holds its own lock through one member.
struct Holder {
    rest: Rest,
    /// The session ID, which is also the lock name.
    id: String,
}

impl Holder {
    async fn open(server: &Server, member: usize) -> Result<Self, Failure> {
        let mut rest = Rest::open(&server.endpoint_of(member)).await?;
        let request = Some(json!({"ttl": TTL}));
        let session = send(&mut rest, Method::POST, lock::SESSIONS, request).await?;
        let id = parse::<lock::Session>(&session)?.id;
        let claim = format!("/v1/locks/{id}/claims/{id}.{:032x}", rand::random::<u128>());
        send(&mut rest, Method::PUT, &claim, None).await?;
        Ok(Self { rest, id })
    }

    async fn keep(&mut self) -> Result<(), Failure> {
        let Self { rest, id } = self;
        let keepalive = format!("/v1/sessions/{id}/keepalive");
        send(rest, Method::POST, &keepalive, None).await?;
        let state = send(rest, Method::GET, &format!("/v1/locks/{id}"), None).await?;
        if parse::<Value>(&state)?["holder"].is_null() {
            return Err(Failure::broken("the tenant lost a lock"));
        }
        Ok(())
    }
}

//! Measures 100,000 sessions waiting for one lock, and 50,000 sessions that each have an event
//! stream.
//!
//! Both scenarios use REST over HTTP/2. With a connection per session, we'd be measuring the
//! machine rather than the server.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Method, Response, StatusCode};
use hyper::body::Incoming;
use parking_lot::Mutex;
use proto::etcdserverpb::LeaseKeepAliveRequest;
use proto::etcdserverpb::lease_client::LeaseClient;
use serde::Deserialize;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::lock::{SESSIONS, Session, parse, unexpected};
use super::plan::Plan;
use crate::connection::{Connection, Connections, RestStreams};
use crate::load::Latencies;
use crate::sample::{Failure, Metric, Sample};
use crate::servers::{Server, ServerKind};

/// The number of clients that fill the queue, each with one request in flight.
const BUILDERS: usize = 64;
/// The bulk key count is divided by this to get the number of waiters, so a million keys means
/// 100,000 waiters.
const KEYS_PER_WAITER: usize = 10;
/// The bulk key count is divided by this to get the number of sessions with streams, so a million
/// keys means 50,000 sessions.
const KEYS_PER_SESSION: usize = 20;
const SESSIONS_PER_CONNECTION: usize = 100;
/// The number of handoffs we measure in each queue.
const HAND_OFFS: usize = 500;
/// How long the server gets to finish its background work before we read its memory usage.
const SETTLE: Duration = Duration::from_secs(3);
/// The body of a claim request that opens a new session and keeps its place in the queue.
const CLAIM_BODY: &str = r#"{"ttl":"600s","keep_position":true}"#;
/// The body of a session request. The TTL is short enough that without keepalives, the session
/// would expire during the measurement.
const BOUND_SESSION: &str = r#"{"ttl":"10s"}"#;
const BOUND_TTL: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
struct QueuedClaim {
    id: String,
    /// The number of claims ahead of this one. The response omits it for the holder.
    #[serde(default)]
    position: usize,
}

/// Measures the memory per waiter, and handoffs at the head of a long queue. For comparison, it
/// also measures handoffs in a short queue.
pub(super) async fn waiters(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    let rest = open(server, plan.connections).await?;
    let short = hand_offs(
        &rest,
        "short",
        &enqueue_all(&rest, "short", HAND_OFFS + 1).await?,
    )
    .await?;
    sleep(SETTLE).await;
    let before = server.usage()?;
    let count = (plan.bulk_keys / KEYS_PER_WAITER).max(HAND_OFFS + 1);
    let wait_queue = enqueue_all(&rest, "long", count).await?;
    sleep(SETTLE).await;
    let after = server.usage()?;
    let long = hand_offs(&rest, "long", &wait_queue).await?;

    let mut sample = Sample::default();
    sample.set(Metric::P50, long.micros_at(0.5));
    sample.set(Metric::P99, long.micros_at(0.99));
    sample.set(
        Metric::BytesEach,
        growth(before.rss_kib, after.rss_kib, count),
    );
    sample.set(Metric::PeakRss, after.peak_rss_kib as f64);
    let [p50, p99] = [0.5, 0.99].map(|quantile| short.micros_at(quantile) / 1_000.0);
    sample.note = Some(format!(
        "{count} waiters; with only {HAND_OFFS}, the handoff p50 is {p50:.3} ms and the p99 is \
         {p99:.3} ms"
    ));
    Ok(sample)
}

/// Measures the memory per session with an event stream, and checks that etcd keepalives keep all
/// of the sessions alive.
pub(super) async fn sessions(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    let count = (plan.bulk_keys / KEYS_PER_SESSION).max(SESSIONS_PER_CONNECTION);
    let rest = open(server, 1).await?;
    let grpc = Connections::open(&[server.endpoint()], plan.connections).await?;
    // Keep the first session's one-time costs out of the measurement.
    drop(bind(&rest[0]).await?);
    sleep(SETTLE).await;
    let before = server.usage()?;
    let mut bound = Vec::with_capacity(count);
    let mut keepalives = JoinSet::new();
    for number in 0..count.div_ceil(SESSIONS_PER_CONNECTION) {
        let connection = open(server, 1).await?.remove(0);
        let mut opening = JoinSet::new();
        let first = bound.len();
        for _ in 0..SESSIONS_PER_CONNECTION.min(count - bound.len()) {
            let connection = connection.clone();
            opening.spawn(async move { bind(&connection).await });
        }
        for session in opening.join_all().await {
            bound.push(session?);
        }
        let leases = bound[first..].iter().map(|(id, _)| keepalive_request(id));
        keepalives.spawn(keep_alive(
            grpc.lease(number),
            leases.collect::<Result<_, _>>()?,
        ));
    }
    sleep(SETTLE).await;
    let after = server.usage()?;
    let begun = Instant::now();
    sleep(BOUND_TTL * 2).await;
    let at_rest = (server.usage()?.cpu.saturating_sub(after.cpu)).as_secs_f64()
        / begun.elapsed().as_secs_f64();
    for (id, _) in bound.iter().step_by((count / HAND_OFFS).max(1)) {
        let response = rest[0]
            .call(Method::GET, &format!("{SESSIONS}/{id}"), Bytes::new())
            .await?;
        if response.0 != StatusCode::OK {
            return Err(unexpected(
                "failed to look up a session that has an open stream",
                &response,
            ));
        }
    }
    let mut sample = Sample::default();
    sample.set(
        Metric::BytesEach,
        growth(before.rss_kib, after.rss_kib, count),
    );
    sample.set(Metric::PeakRss, after.peak_rss_kib as f64);
    sample.note = Some(format!(
        "{count} idle sessions use {:.1}% of a core",
        at_rest * 100.0
    ));
    Ok(sample)
}

fn growth(before_kib: u64, after_kib: u64, count: usize) -> f64 {
    after_kib.saturating_sub(before_kib) as f64 * 1_024.0 / count as f64
}

async fn open(server: &Server, connections: usize) -> Result<Vec<RestStreams>, Failure> {
    if server.kind() != ServerKind::Quorate {
        return Err(Failure::NotOffered(
            "this server has no REST API for sessions and locks".to_owned(),
        ));
    }
    let mut all = Vec::new();
    for _ in 0..connections {
        all.push(RestStreams::open(&server.endpoint()).await?);
    }
    Ok(all)
}

/// Renews `leases` with etcd's `LeaseKeepAlive` until the future is dropped. We ignore errors
/// because the sessions are checked at the end.
async fn keep_alive(mut client: LeaseClient<Connection>, leases: Vec<LeaseKeepAliveRequest>) {
    loop {
        sleep(BOUND_TTL / 3).await;
        let requests = tokio_stream::iter(leases.clone());
        if let Ok(mut responses) = client.lease_keep_alive(requests).await {
            while let Ok(Some(_)) = responses.get_mut().message().await {}
        }
    }
}

fn keepalive_request(session: &str) -> Result<LeaseKeepAliveRequest, Failure> {
    i64::from_str_radix(session, 16)
        .map(|id| LeaseKeepAliveRequest { id })
        .map_err(|error| Failure::broken(format!("session {session}: {error}")))
}

/// Opens a session and its event stream.
async fn bind(rest: &RestStreams) -> Result<(String, Response<Incoming>), Failure> {
    let response = rest
        .call(
            Method::POST,
            SESSIONS,
            Bytes::from_static(BOUND_SESSION.as_bytes()),
        )
        .await?;
    if response.0 != StatusCode::CREATED {
        return Err(unexpected("failed to create a session", &response));
    }
    let Session { id } = parse(&response.1)?;
    let stream = rest
        .send(
            Method::GET,
            &format!("{SESSIONS}/{id}/events"),
            Bytes::new(),
        )
        .await?;
    if stream.status() != StatusCode::OK {
        return Err(Failure::broken(format!(
            "failed to open a session's event stream: {}",
            stream.status()
        )));
    }
    Ok((id, stream))
}

/// Makes `count` claims on `lock`, which must be free, and returns them in queue order.
async fn enqueue_all(
    rest: &[RestStreams],
    lock: &str,
    count: usize,
) -> Result<Vec<QueuedClaim>, Failure> {
    let begun = Arc::new(AtomicUsize::new(0));
    let claims = Arc::new(Mutex::new(Vec::with_capacity(count)));
    let path = format!("/v1/locks/{lock}/claims");
    let mut builders = JoinSet::new();
    for builder in 0..BUILDERS {
        let rest = rest[builder % rest.len()].clone();
        let path = path.clone();
        let begun = Arc::clone(&begun);
        let claims = Arc::clone(&claims);
        builders.spawn(async move {
            while begun.fetch_add(1, Ordering::Relaxed) < count {
                let response = rest
                    .call(
                        Method::POST,
                        &path,
                        Bytes::from_static(CLAIM_BODY.as_bytes()),
                    )
                    .await?;
                if !matches!(response.0, StatusCode::CREATED | StatusCode::ACCEPTED) {
                    return Err(unexpected("failed to create a claim", &response));
                }
                claims.lock().push(parse::<QueuedClaim>(&response.1)?);
            }
            Ok(())
        });
    }
    builders
        .join_all()
        .await
        .into_iter()
        .collect::<Result<(), Failure>>()?;
    let mut claims = std::mem::take(&mut *claims.lock());
    claims.sort_unstable_by_key(|claim| claim.position);
    Ok(claims)
}

/// Releases the claims in turn, and measures how long it takes the next waiting client to get the
/// lock each time.
async fn hand_offs(
    rest: &[RestStreams],
    lock: &str,
    wait_queue: &[QueuedClaim],
) -> Result<Latencies, Failure> {
    let latencies = Latencies::new();
    let claim = |claim: &QueuedClaim| format!("/v1/locks/{lock}/claims/{}", claim.id);
    for pair in wait_queue.windows(2).take(HAND_OFFS) {
        let held = claim(&pair[0]);
        let waits = format!("{}?wait=10s", claim(&pair[1]));
        let begun = Instant::now();
        let (released, granted) = tokio::join!(
            rest[0].call(Method::DELETE, &held, Bytes::new()),
            rest[1 % rest.len()].call(Method::GET, &waits, Bytes::new()),
        );
        latencies.record(begun.elapsed());
        let released = released?;
        let granted = granted?;
        if !released.0.is_success() {
            return Err(unexpected("failed to release a claim", &released));
        }
        if granted.0 != StatusCode::OK || !granted.1.windows(HELD.len()).any(|part| part == HELD) {
            return Err(unexpected(
                "the next claim in the queue didn't acquire the lock",
                &granted,
            ));
        }
    }
    Ok(latencies)
}

/// A substring of a held claim's JSON.
const HELD: &[u8] = br#""state":"held""#;

//! Outages: the time without a successful request while a member fails, stops or joins.
//!
//! A few clients send requests with pauses, so that they do not saturate the machine. A client
//! repeats a request at the next member until one responds. So the scenario measures the cluster,
//! and not a client that waits for the wrong member.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use proto::etcdserverpb::PutRequest;
use proto::v3lockpb::{LockRequest, UnlockRequest};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::plan::Plan;
use super::{lease, preload};
use crate::connection::Connections;
use crate::keys::KeySpace;
use crate::load::Latencies;
use crate::sample::{Failure, Metric, Sample};
use crate::servers::Server;

/// Number of clients. There are so many that one of them sends a request every few milliseconds,
/// also while a member does not respond.
const CLIENTS: usize = 16;
/// Pause of a client between two requests.
const REQUEST_INTERVAL: Duration = Duration::from_millis(3);
/// Timeout of an attempt. After it, the client tries the next member.
const TIMEOUT: Duration = Duration::from_millis(60);
/// Each further client has a timeout that is longer by this. Otherwise all would retry together,
/// and each gap would be a multiple of the timeout.
const TIMEOUT_STEP: Duration = Duration::from_millis(10);
/// Maximum time for all attempts of a request. After it, the request counts as failed.
const REQUEST_LIMIT: Duration = Duration::from_secs(10);
/// Pause between two outages, in which the cluster recovers.
const REST: Duration = Duration::from_secs(1);
/// Time in which the clients write before a member joins. It is about as long as the join. In this
/// time, the disk finishes its work from the load of the keys, and the longest gap shows the effect
/// of the disk alone.
const BEFORE_JOINING: Duration = Duration::from_secs(15);
/// Number of keys that the clients write.
const KEYS: usize = 1_000;

/// What happens to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outage {
    /// kill -9.
    Killed,
    /// SIGSTOP.
    Frozen,
    /// SIGTERM.
    Stopped,
}

/// Kind of the clients' requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// A put.
    Put,
    /// A separate lock for each client, which it releases at once.
    Lock,
}

/// Ends the leader several times, and measures the time without a response after each outage.
pub(super) async fn leader(
    server: &mut Server,
    plan: &Plan,
    outage: Outage,
    kind: RequestKind,
) -> Result<Sample, Failure> {
    let gaps = Latencies::new();
    let mut errors = 0;
    for _ in 0..plan.outages {
        // A restarted member needs new connections, and for etcd a new token.
        let clients = Clients::start(server, plan, kind).await?;
        sleep(REST).await;
        let leader = server.leader().await?;
        let begun = Instant::now();
        let gap = match outage {
            Outage::Killed => {
                server.kill_member(leader).await;
                clients.next_completion(begun).await?.duration_since(begun)
            }
            Outage::Frozen => {
                server.freeze_member(leader);
                clients.next_completion(begun).await?.duration_since(begun)
            }
            Outage::Stopped => {
                server.stop_member(leader).await;
                clients.next_completion(Instant::now()).await?;
                clients.longest_gap(begun).0
            }
        };
        gaps.record(gap);
        errors += clients.finish().await;
        match outage {
            Outage::Frozen => server.thaw_member(leader).await?,
            Outage::Killed | Outage::Stopped => server.restart_member(leader).await?,
        }
    }
    let mut sample = Sample::default();
    sample.set(Metric::Errors, errors as f64);
    sample.set(Metric::P50, gaps.micros_at(0.5));
    sample.set(Metric::P99, gaps.micros_at(0.99));
    sample.note = Some(format!(
        "times without a response, of {} outages",
        plan.outages
    ));
    Ok(sample)
}

/// Loads the bulk keys, adds a member, and measures the longest time without an acknowledged put,
/// both before and during the join.
pub(super) async fn join(server: &mut Server, plan: &Plan) -> Result<Sample, Failure> {
    let keys = KeySpace::new(plan.bulk_keys, plan.seed);
    preload::load(server, plan, &keys).await?;
    sleep(REST).await;
    let clients = Clients::start(server, plan, RequestKind::Put).await?;
    sleep(REST).await;
    let begun = Instant::now();
    sleep(BEFORE_JOINING).await;
    let (gap_before, _) = clients.longest_gap(begun);
    let begun = Instant::now();
    server.join_member().await?;
    let joined = begun.elapsed();
    let (gap, at) = clients.longest_gap(begun);
    let mut sample = Sample::default();
    sample.set(Metric::Errors, clients.finish().await as f64);
    let usage = server.usage()?;
    sample.set(Metric::WriteGap, gap.as_secs_f64() * 1e6);
    sample.set(Metric::JoinTime, joined.as_secs_f64());
    sample.set(Metric::PeakRss, usage.peak_rss_kib as f64);
    let at = at.duration_since(begun).as_secs_f64();
    let before = gap_before.as_secs_f64() * 1e3;
    sample.note = Some(format!(
        "{} keys; memory of all members together; gap after {at:.2} s; {before:.0} ms at most in \
         the {} s before",
        keys.count(),
        BEFORE_JOINING.as_secs()
    ));
    Ok(sample)
}

/// A successful request: the times of its last attempt and of the response.
type Completion = (Instant, Instant);

#[derive(Default)]
struct Shared {
    completions: Mutex<Vec<Completion>>,
    failed: AtomicU64,
}

impl Shared {
    /// Returns the time of the first response to an attempt that was sent after `since`.
    fn first_after(&self, since: Instant) -> Option<Instant> {
        let completions = self.completions.lock();
        let after = completions
            .iter()
            .rev()
            .take_while(|(_, completed_at)| *completed_at >= since);
        after
            .filter(|(sent, _)| *sent >= since)
            .map(|(_, completed_at)| *completed_at)
            .min()
    }
}

/// Clients that send requests until they are dropped.
struct Clients {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
}

impl Clients {
    async fn start(server: &Server, plan: &Plan, kind: RequestKind) -> Result<Self, Failure> {
        let shared = Arc::<Shared>::default();
        let mut tasks = JoinSet::new();
        let keys = KeySpace::new(KEYS, plan.seed);
        for number in 0..CLIENTS {
            let client = Client {
                connections: Connections::open(&server.endpoints(), server.voters()).await?,
                timeout: TIMEOUT + TIMEOUT_STEP.mul_f64(number as f64),
                at: number,
            };
            let requests = match kind {
                RequestKind::Put => Requests::Puts(keys.clone(), number),
                RequestKind::Lock => {
                    let lease = lease::grant_one(&client.connections, number, lease::TTL_S).await?;
                    Requests::Lock(LockRequest {
                        name: format!("outage-{lease}").into(),
                        lease,
                    })
                }
            };
            tasks.spawn(run(client, requests, Arc::clone(&shared)));
        }
        Ok(Self { shared, tasks })
    }

    /// Waits for the first response to an attempt that was sent after `since`. Returns its time.
    async fn next_completion(&self, since: Instant) -> Result<Instant, Failure> {
        let found = async {
            loop {
                if let Some(completed_at) = self.shared.first_after(since) {
                    return completed_at;
                }
                sleep(REQUEST_INTERVAL).await;
            }
        };
        timeout(REQUEST_LIMIT, found)
            .await
            .map_err(|_| Failure::broken(format!("no response for {REQUEST_LIMIT:?}")))
    }

    /// Returns the longest time between two responses from `since` until now, and its beginning.
    fn longest_gap(&self, since: Instant) -> (Duration, Instant) {
        let completions = self.shared.completions.lock();
        let mut times: Vec<Instant> = completions
            .iter()
            .map(|(_, completed_at)| *completed_at)
            .filter(|at| *at >= since)
            .collect();
        times.extend([since, Instant::now()]);
        times.sort_unstable();
        times
            .windows(2)
            .map(|pair| (pair[1] - pair[0], pair[0]))
            .max()
            .unwrap_or((Duration::ZERO, since))
    }

    /// Ends the clients. Returns the number of requests that failed in spite of their retries.
    async fn finish(mut self) -> u64 {
        self.tasks.shutdown().await;
        self.shared.failed.load(Ordering::Relaxed)
    }
}

/// Sequence of one client's requests.
enum Requests {
    /// Puts to different keys. The number is that of the next key.
    Puts(KeySpace, usize),
    /// Requests for the same lock.
    Lock(LockRequest),
}

#[derive(Clone)]
enum Request {
    Put(PutRequest),
    Lock(LockRequest),
}

impl Requests {
    fn next(&mut self) -> Request {
        match self {
            Self::Puts(keys, number) => {
                let at = *number % KEYS;
                *number += CLIENTS;
                Request::Put(PutRequest {
                    key: keys.key(at),
                    value: keys.value(at),
                    ..PutRequest::default()
                })
            }
            Self::Lock(lock) => Request::Lock(lock.clone()),
        }
    }
}

/// A client.
struct Client {
    /// One for each member. They are open before the outage, so no handshake delays a retry.
    connections: Connections,
    timeout: Duration,
    /// Number of the current connection.
    at: usize,
}

impl Client {
    /// Makes one attempt. After a failure, the next attempt goes to the next member.
    async fn send_request(&mut self, request: Request) -> Result<(), Failure> {
        let attempt = async {
            let connections = &self.connections;
            match request {
                Request::Put(put) => drop(connections.kv(self.at).put(put).await?),
                // A retry with the same lease gets the same key.
                Request::Lock(lock) => {
                    let key = connections.lock(self.at).lock(lock).await?.into_inner().key;
                    connections
                        .lock(self.at)
                        .unlock(UnlockRequest { key })
                        .await?;
                }
            }
            Ok(())
        };
        let completed_at = timeout(self.timeout, attempt)
            .await
            .unwrap_or_else(|_| Err(Failure::broken("no response")));
        if completed_at.is_err() {
            self.at += 1;
        }
        completed_at
    }
}

async fn run(mut client: Client, mut requests: Requests, shared: Arc<Shared>) {
    loop {
        let request = requests.next();
        let begun = Instant::now();
        let completion = loop {
            let sent = Instant::now();
            match client.send_request(request.clone()).await {
                Ok(()) => break Some((sent, Instant::now())),
                Err(_) if begun.elapsed() > REQUEST_LIMIT => break None,
                Err(_) => sleep(REQUEST_INTERVAL).await,
            }
        };
        match completion {
            Some(completion) => shared.completions.lock().push(completion),
            None => drop(shared.failed.fetch_add(1, Ordering::Relaxed)),
        }
        sleep(REQUEST_INTERVAL).await;
    }
}

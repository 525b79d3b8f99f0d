//! Measures how long clients go without a successful request while a member fails, stops, or joins.
//!
//! We use a few paced clients so that the machine isn't saturated. A client keeps retrying on the
//! next member until one responds, so we measure the cluster rather than a client that's stuck on
//! the wrong member.

pub(super) mod failed_puts;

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

/// Enough clients that one of them sends a request every few milliseconds, even while a member is
/// unresponsive.
const CLIENTS: usize = 16;
/// The interval between one client's requests.
const REQUEST_INTERVAL: Duration = Duration::from_millis(3);
/// How long a client waits for an attempt before trying the next member.
const TIMEOUT: Duration = Duration::from_millis(60);
/// Each client's timeout is this much longer than the previous client's. Otherwise they would all
/// retry in lockstep, and every gap would be a multiple of the timeout.
const TIMEOUT_STEP: Duration = Duration::from_millis(10);
/// How long a request may take across all of its attempts before it counts as failed.
const REQUEST_LIMIT: Duration = Duration::from_secs(10);
/// How long the cluster gets to recover between outages.
const REST: Duration = Duration::from_secs(1);
/// How long the clients write before the member joins, which is about as long as joining takes.
///
/// This gives the disk time to catch up after we load the keys. The longest gap in this period also
/// shows how much of an effect the disk has by itself.
const BEFORE_JOINING: Duration = Duration::from_secs(15);
const KEYS: usize = 1_000;

/// What happens to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outage {
    /// SIGKILL.
    Killed,
    /// SIGSTOP.
    Frozen,
    /// SIGTERM.
    Stopped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    Put,
    /// Each client acquires its own lock and immediately releases it.
    Lock,
}

/// Takes down the leader repeatedly, and measures how long clients go without a response each time.
pub(super) async fn leader(
    server: &mut Server,
    plan: &Plan,
    outage: Outage,
    kind: RequestKind,
) -> Result<Sample, Failure> {
    let gaps = Latencies::new();
    let mut errors = 0;
    for _ in 0..plan.outages {
        // A restarted member needs new connections, and etcd also needs a new token.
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
        recover(server, leader, outage).await?;
    }
    let mut sample = Sample::default();
    sample.set(Metric::Errors, errors as f64);
    sample.set(Metric::P50, gaps.micros_at(0.5));
    sample.set(Metric::P99, gaps.micros_at(0.99));
    sample.note = Some(format!(
        "p50 and p99 show the downtime across {} outages per round",
        plan.outages
    ));
    Ok(sample)
}

/// Brings `member` back after an outage, and waits until all members respond.
async fn recover(server: &mut Server, member: usize, outage: Outage) -> Result<(), Failure> {
    match outage {
        Outage::Frozen => server.thaw_member(member).await,
        Outage::Killed | Outage::Stopped => server.restart_member(member).await,
    }
}

/// Loads the bulk keys and adds a member. Measures the longest gap without an acknowledged put,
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
        "{} keys; memory is the total for all members; the longest gap came {at:.2} s into the \
         join, and was {before:.0} ms in the {} s before the join",
        keys.count(),
        BEFORE_JOINING.as_secs()
    ));
    Ok(sample)
}

/// The send time of a successful request's last attempt, and the arrival time of its response.
type Completion = (Instant, Instant);

#[derive(Default)]
struct Shared {
    completions: Mutex<Vec<Completion>>,
    failed: AtomicU64,
}

impl Shared {
    /// Returns the arrival time of the first response to an attempt sent after `since`.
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

/// Clients that keep sending requests until this is dropped.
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

    /// Waits for the first response to an attempt sent after `since`, and returns its arrival time.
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

    /// Returns the length and start of the longest gap between responses, from `since` until now.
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

    /// Stops the clients, and returns the number of requests that failed despite retries.
    async fn finish(mut self) -> u64 {
        self.tasks.shutdown().await;
        self.shared.failed.load(Ordering::Relaxed)
    }
}

/// The sequence of requests that one client sends.
enum Requests {
    /// Puts to different keys. The number is the index of the next key.
    Puts(KeySpace, usize),
    /// Requests for the same lock every time.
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

struct Client {
    /// One connection per member. They're opened before the outage so that no handshake delays a
    /// retry.
    connections: Connections,
    timeout: Duration,
    /// The index of the current connection.
    at: usize,
}

impl Client {
    /// Makes one attempt. If it fails, the next attempt goes to the next member.
    async fn send_request(&mut self, request: Request) -> Result<(), Failure> {
        let attempt = async {
            let connections = &self.connections;
            match request {
                Request::Put(put) => drop(connections.kv(self.at).put(put).await?),
                // A retry uses the same lease, so it gets the same key.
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

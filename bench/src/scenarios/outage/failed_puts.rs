//! Counts the puts that fail at the surviving members when the leader is killed or frozen.
//!
//! Writers never retry and every put has its own key, so a key with a version above 1 means that
//! the cluster applied a put twice.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use proto::mvccpb::KeyValue;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{CLIENTS, Client, Clients, Outage, REQUEST_INTERVAL, REST, Request, Shared};
use crate::connection::Connections;
use crate::keys::KeySpace;
use crate::sample::{Failure, Metric, Sample};
use crate::scenarios::Plan;
use crate::servers::Server;

/// Well above the servers' own request timeout of 7 s, so that we get to see their answer.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(20);
/// How long we allow for a signal to take effect, and how long the writers keep going once the
/// cluster accepts puts again.
const MARGIN: Duration = Duration::from_millis(200);
const PREFIX: &str = "failover/";
/// The number of keys per range request, which keeps responses below gRPC's size limit.
const PAGE_KEYS: i64 = 2_000;
/// How many distinct errors the report lists.
const ERRORS_SHOWN: usize = 3;

/// Takes down the leader `outages` times, and returns the mean number of failed puts per outage.
pub(in crate::scenarios) async fn run(
    server: &mut Server,
    plan: &Plan,
    outage: Outage,
    outages: usize,
) -> Result<Sample, Failure> {
    let mut total = Tally::default();
    let mut failures = Vec::new();
    let mut attempts = 0;
    while failures.len() < outages {
        attempts += 1;
        let prefix = format!("{PREFIX}{attempts}/");
        let leader = server.leader().await?;
        let writers = Writers::start(server, plan, leader, &prefix).await?;
        sleep(REST).await;
        if server.leader().await? != leader {
            // Taking down a follower would give us an undeserved zero, so start over.
            total
                .acknowledged
                .extend(writers.finish().await?.acknowledged);
            continue;
        }
        match outage {
            Outage::Killed => server.kill_member(leader).await,
            Outage::Frozen => server.freeze_member(leader),
            Outage::Stopped => server.stop_member(leader).await,
        }
        sleep(MARGIN).await;
        writers.clients.next_completion(Instant::now()).await?;
        sleep(MARGIN).await;
        let tally = writers.finish().await?;
        // The old leader comes back before we check, in case it replays a put that it was holding.
        super::recover(server, leader, outage).await?;
        verify(server, &prefix, &tally.acknowledged).await?;
        failures.push(tally.errors.values().sum::<u32>());
        total.add(tally);
    }
    // An outage could also have lost or repeated a put from an earlier one.
    verify(server, PREFIX, &total.acknowledged).await?;

    let failed: u32 = failures.iter().sum();
    let mut sample = Sample::default();
    sample.set(Metric::FailedPuts, f64::from(failed) / outages as f64);
    let mut note = format!(
        "{failed} puts failed and {} succeeded across {outages} outages, with at most {} failures \
         in a single outage",
        total.acknowledged.len(),
        failures.iter().max().unwrap_or(&0),
    );
    if attempts > outages {
        let _ = write!(
            note,
            "; this excludes {} unplanned leader changes",
            attempts - outages
        );
    }
    let mut errors: Vec<_> = total.errors.into_iter().collect();
    errors.sort_by_key(|(_, count)| Reverse(*count));
    for (error, count) in errors.iter().take(ERRORS_SHOWN) {
        let _ = write!(note, "; {count} × `{error}`");
    }
    sample.note = Some(note);
    Ok(sample)
}

#[derive(Default)]
struct Tally {
    /// The keys of the puts that succeeded.
    acknowledged: Vec<Bytes>,
    /// The number of failed puts for each error message.
    errors: BTreeMap<String, u32>,
}

impl Tally {
    fn add(&mut self, other: Self) {
        self.acknowledged.extend(other.acknowledged);
        for (error, count) in other.errors {
            *self.errors.entry(error).or_default() += count;
        }
    }
}

#[derive(Default)]
struct WriterState {
    stopping: AtomicBool,
    tally: Mutex<Tally>,
}

/// Clients that send puts back to back, so each has one in flight when the leader goes down.
struct Writers {
    clients: Clients,
    state: Arc<WriterState>,
}

impl Writers {
    /// Spreads the writers evenly over all voters except `leader`.
    async fn start(
        server: &Server,
        plan: &Plan,
        leader: usize,
        prefix: &str,
    ) -> Result<Self, Failure> {
        let mut survivors = server.endpoints();
        survivors.remove(leader);
        let shared = Arc::<Shared>::default();
        let state = Arc::<WriterState>::default();
        let mut tasks = JoinSet::new();
        for (number, endpoint) in survivors.iter().cycle().take(CLIENTS).enumerate() {
            let client = Client {
                connections: Connections::open(std::slice::from_ref(endpoint), 1).await?,
                timeout: CLIENT_TIMEOUT,
                at: 0,
            };
            tasks.spawn(write_puts(
                client,
                format!("{prefix}{number}/"),
                plan.keys.clone(),
                Arc::clone(&shared),
                Arc::clone(&state),
            ));
        }
        Ok(Self {
            clients: Clients { shared, tasks },
            state,
        })
    }

    /// Stops the writers, waiting for the puts in flight because those may still fail.
    async fn finish(mut self) -> Result<Tally, Failure> {
        self.state.stopping.store(true, Ordering::Relaxed);
        while let Some(joined) = self.clients.tasks.join_next().await {
            joined.map_err(|error| Failure::broken(format!("a writer crashed: {error}")))?;
        }
        Ok(std::mem::take(&mut *self.state.tally.lock()))
    }
}

async fn write_puts(
    mut client: Client,
    prefix: String,
    values: KeySpace,
    shared: Arc<Shared>,
    state: Arc<WriterState>,
) {
    let mut number = 0;
    while !state.stopping.load(Ordering::Relaxed) {
        number += 1;
        let key = Bytes::from(format!("{prefix}{number}"));
        let put = PutRequest {
            key: key.clone(),
            value: values.value(number),
            ..PutRequest::default()
        };
        let sent = Instant::now();
        match client.send_request(Request::Put(put)).await {
            Ok(()) => {
                shared.completions.lock().push((sent, Instant::now()));
                state.tally.lock().acknowledged.push(key);
            }
            Err(error) => {
                *state
                    .tally
                    .lock()
                    .errors
                    .entry(error.to_string())
                    .or_default() += 1;
                // Don't spin if the member is rejecting puts immediately.
                sleep(REQUEST_INTERVAL).await;
            }
        }
    }
}

/// Runs [`check`] on each member's keys under `prefix`.
async fn verify(server: &Server, prefix: &str, acknowledged: &[Bytes]) -> Result<(), Failure> {
    let connections = Connections::open(&server.endpoints(), server.voters()).await?;
    for member in 0..server.voters() {
        let checked = read_all(&connections, member, prefix)
            .await
            .and_then(|stored| check(acknowledged, &stored));
        checked.map_err(|error| {
            Failure::broken(format!("checking {prefix} on m{}: {error}", member + 1))
        })?;
    }
    Ok(())
}

/// Reads every key under `prefix`, which must end with a slash, using linearizable ranges.
async fn read_all(
    connections: &Connections,
    member: usize,
    prefix: &str,
) -> Result<Vec<KeyValue>, Failure> {
    // `0` is the character after `/`.
    let range_end = Bytes::from(format!("{}0", prefix.trim_end_matches('/')));
    let mut key = Bytes::from(prefix.to_owned());
    let mut stored = Vec::new();
    loop {
        let request = RangeRequest {
            key,
            range_end: range_end.clone(),
            limit: PAGE_KEYS,
            ..RangeRequest::default()
        };
        let page = timeout(CLIENT_TIMEOUT, connections.kv(member).range(request))
            .await
            .map_err(|_| Failure::broken(format!("no response for {CLIENT_TIMEOUT:?}")))??
            .into_inner();
        stored.extend(page.kvs);
        match stored.last() {
            Some(last) if page.more => key = [&last.key[..], b"\0"].concat().into(),
            _ => return Ok(stored),
        }
    }
}

/// Fails if an acknowledged put is missing or any put was applied twice. A put that failed may
/// still have been applied once.
fn check(acknowledged: &[Bytes], stored: &[KeyValue]) -> Result<(), Failure> {
    if let Some(repeated) = stored.iter().find(|pair| pair.version != 1) {
        return Err(Failure::broken(format!(
            "the put to {} was applied {} times",
            String::from_utf8_lossy(&repeated.key),
            repeated.version
        )));
    }
    let keys: HashSet<&Bytes> = stored.iter().map(|pair| &pair.key).collect();
    match acknowledged.iter().find(|key| !keys.contains(key)) {
        Some(missing) => Err(Failure::broken(format!(
            "the put to {} was acknowledged but is missing",
            String::from_utf8_lossy(missing)
        ))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a store in which only the put to `a` was acknowledged.
    fn check_versions(versions: &[(&'static str, i64)]) -> Result<(), String> {
        let stored: Vec<KeyValue> = versions
            .iter()
            .map(|&(key, version)| KeyValue {
                key: key.into(),
                version,
                ..KeyValue::default()
            })
            .collect();
        check(&["a".into()], &stored).map_err(|error| error.to_string())
    }

    #[test]
    fn failed_put_may_be_applied_once_or_not_at_all() {
        assert_eq!(check_versions(&[("a", 1)]), Ok(()));
        assert_eq!(check_versions(&[("a", 1), ("b", 1)]), Ok(()));
    }

    #[test]
    fn check_rejects_missing_acknowledged_put() {
        let error = check_versions(&[("b", 1)]).unwrap_err();
        assert_eq!(error, "the put to a was acknowledged but is missing");
    }

    #[test]
    fn check_rejects_duplicate_put_even_if_unacknowledged() {
        assert!(check_versions(&[("a", 2)]).is_err());
        let error = check_versions(&[("a", 1), ("b", 2)]).unwrap_err();
        assert_eq!(error, "the put to b was applied 2 times");
    }
}

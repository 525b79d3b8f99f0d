//! Generates load and measures how the server handles it.
//!
//! In a closed loop, each client sends its next operation as soon as the previous one completes. In
//! an open loop, operations are due at a fixed rate, whether or not the server keeps up. The
//! warm-up isn't counted, and CPU time only covers the measured window.
//!
//! When an operation fails, we count the error, and the client backs off and continues. Such errors
//! only fail the run if no operation succeeds.

mod schedule;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use self::schedule::Schedule;
use crate::process::Usage;
use crate::sample::{Failure, Metric, Sample};

/// How long a client waits after a failed operation, so that failures don't add to the load.
const ERROR_BACKOFF: Duration = Duration::from_millis(5);
/// How long we wait for in-flight operations after the window closes. Any that remain are canceled
/// and counted as a single error.
const DRAIN_LIMIT: Duration = Duration::from_secs(15);
/// Longer latencies are clamped to this value.
const LATENCY_MAX: Duration = Duration::from_secs(60);

/// An operation that a client performs repeatedly.
pub(crate) trait Operation: Send + 'static {
    /// Runs the operation once and validates the response.
    ///
    /// # Errors
    ///
    /// Fails if the server doesn't support the operation, rejects it, or returns the wrong
    /// response.
    fn call(&mut self) -> impl Future<Output = Result<(), Failure>> + Send;
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    pub(crate) warm_up: Duration,
    pub(crate) duration: Duration,
}

/// A latency histogram that many tasks can record into concurrently.
#[derive(Clone)]
pub(crate) struct Latencies {
    // All tasks run on one thread, so this lock is never contended.
    histogram: Arc<Mutex<Histogram<u64>>>,
}

impl Latencies {
    pub(crate) fn new() -> Self {
        let limit = nanos(LATENCY_MAX);
        let histogram =
            Histogram::new_with_bounds(1_000, limit, 3).expect("the bounds are constant and valid");
        Self {
            histogram: Arc::new(Mutex::new(histogram)),
        }
    }

    pub(crate) fn record(&self, latency: Duration) {
        self.histogram.lock().saturating_record(nanos(latency));
    }

    pub(crate) fn count(&self) -> u64 {
        self.histogram.lock().len()
    }

    /// Returns the latency in microseconds at `quantile`, which ranges from 0 to 1.
    pub(crate) fn micros_at(&self, quantile: f64) -> f64 {
        self.histogram.lock().value_at_quantile(quantile) as f64 / 1_000.0
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

pub(crate) struct Load {
    latencies: Latencies,
    completed: u64,
    errors: Errors,
    duration: Duration,
    server_cpu_per_s: f64,
    client_cpu_per_s: f64,
    usage: Usage,
}

impl Load {
    /// Returns the latencies of whole operations.
    pub(crate) fn latencies(&self) -> &Latencies {
        &self.latencies
    }

    /// Merges this load with the one that followed it, as if they had been a single window.
    pub(crate) fn followed_by(self, next: Self) -> Self {
        let duration = self.duration + next.duration;
        let share = self.duration.div_duration_f64(duration);
        let mean = |own: f64, other: f64| own * share + other * (1.0 - share);
        *self.latencies.histogram.lock() += &*next.latencies.histogram.lock();
        Self {
            latencies: self.latencies,
            completed: self.completed + next.completed,
            errors: Errors {
                count: self.errors.count + next.errors.count,
                first: self.errors.first.or(next.errors.first),
            },
            duration,
            server_cpu_per_s: mean(self.server_cpu_per_s, next.server_cpu_per_s),
            client_cpu_per_s: mean(self.client_cpu_per_s, next.client_cpu_per_s),
            usage: next.usage,
        }
    }

    /// Builds a sample for a scenario that counts each operation as `weight` units and measures its
    /// own `latencies`.
    pub(crate) fn sample(&self, weight: f64, latencies: &Latencies) -> Sample {
        let throughput = self.completed as f64 / self.duration.as_secs_f64() * weight;
        let mut sample = Sample::default();
        sample.set(Metric::Throughput, throughput);
        sample.set(Metric::P50, latencies.micros_at(0.5));
        sample.set(Metric::P99, latencies.micros_at(0.99));
        sample.set(Metric::ServerCpu, self.server_cpu_per_s * 1e6 / throughput);
        sample.set(Metric::ClientBusy, self.client_cpu_per_s * 100.0);
        sample.set(Metric::Rss, self.usage.rss_kib as f64);
        sample.set(Metric::Heap, self.usage.heap_kib as f64);
        sample.set(Metric::PeakRss, self.usage.peak_rss_kib as f64);
        sample.set(Metric::Errors, self.errors.count as f64);
        sample.first_error.clone_from(&self.errors.first);
        sample
    }

    /// Builds a sample for a scenario that simply counts operations.
    pub(crate) fn plain_sample(&self) -> Sample {
        self.sample(1.0, &self.latencies)
    }
}

/// Runs a closed loop, counting the operations that finish within the window. `usage` reads the
/// server's CPU and memory usage.
///
/// # Errors
///
/// Fails if the operation isn't supported, no operation succeeds, or a server process exits.
pub(crate) async fn drive<O: Operation>(
    clients: Vec<O>,
    usage: impl Fn() -> Result<Usage, Failure>,
    window: Window,
) -> Result<Load, Failure> {
    measure(clients, usage, window, None).await
}

/// Runs an open loop at `rate` operations per second, counting the operations that are due within
/// the window.
///
/// Latency is measured from when an operation was due, so it includes any wait for a free client.
///
/// # Errors
///
/// Fails if the operation isn't supported, no operation succeeds, or a server process exits.
pub(crate) async fn drive_at_rate<O: Operation>(
    clients: Vec<O>,
    usage: impl Fn() -> Result<Usage, Failure>,
    window: Window,
    rate: u32,
) -> Result<Load, Failure> {
    measure(clients, usage, window, Some(rate)).await
}

async fn measure<O: Operation>(
    clients: Vec<O>,
    usage: impl Fn() -> Result<Usage, Failure>,
    window: Window,
    rate: Option<u32>,
) -> Result<Load, Failure> {
    let now = Instant::now();
    let begin = now + window.warm_up;
    let tally = Arc::new(Tally {
        schedule: rate.map(|rate| Schedule::start(now, rate)),
        begin,
        end: begin + window.duration,
        latencies: Latencies::new(),
        completed: AtomicU64::new(0),
        errors: Mutex::new(Errors::default()),
    });
    let mut running = JoinSet::new();
    for client in clients {
        running.spawn(run_client(client, Arc::clone(&tally)));
    }
    let cpu = tokio::select! {
        cpu = cpu_of_window(&usage, &tally) => cpu?,
        failure = first_failure(&mut running) => return Err(failure),
    };
    let usage = usage()?;
    drain(&mut running, &tally).await;

    let errors = tally.errors.lock().clone();
    match &errors.first {
        Some(first) if tally.latencies.count() == 0 => Err(Failure::broken(first)),
        None if tally.latencies.count() == 0 => Err(Failure::broken(
            "no operations completed during the measurement",
        )),
        _ => Ok(Load {
            latencies: tally.latencies.clone(),
            completed: tally.completed.load(Ordering::Relaxed),
            errors,
            duration: window.duration,
            server_cpu_per_s: cpu.server,
            client_cpu_per_s: cpu.client,
            usage,
        }),
    }
}

/// The state shared by all of a load's clients.
struct Tally {
    /// `None` in a closed loop.
    schedule: Option<Arc<Schedule>>,
    begin: Instant,
    end: Instant,
    latencies: Latencies,
    /// The number of operations that finished within the window. In an open loop, the number that
    /// were due may be higher.
    completed: AtomicU64,
    errors: Mutex<Errors>,
}

#[derive(Clone, Default)]
struct Errors {
    count: u64,
    first: Option<String>,
}

impl Tally {
    fn fail(&self, reason: String) {
        let mut errors = self.errors.lock();
        errors.count += 1;
        errors.first.get_or_insert(reason);
    }
}

/// Runs one client until the window closes. It only returns an error if the whole load must be
/// aborted.
async fn run_client<O: Operation>(mut client: O, tally: Arc<Tally>) -> Result<(), Failure> {
    loop {
        let started = match &tally.schedule {
            Some(schedule) => schedule.next().await,
            None => Instant::now(),
        };
        if started >= tally.end {
            return Ok(());
        }
        match client.call().await {
            Ok(()) => {
                let ended = Instant::now();
                let window = tally.begin..tally.end;
                if window.contains(&ended) {
                    tally.completed.fetch_add(1, Ordering::Relaxed);
                }
                let counts_at = match tally.schedule {
                    Some(_) => started,
                    None => ended,
                };
                if window.contains(&counts_at) {
                    tally.latencies.record(ended - started);
                }
            }
            Err(Failure::NotOffered(reason)) => return Err(Failure::NotOffered(reason)),
            Err(Failure::Broken(reason)) => {
                tally.fail(reason);
                tokio::time::sleep(ERROR_BACKOFF).await;
            }
        }
    }
}

/// Waits for the first fatal error. This never resolves if all clients finish cleanly.
async fn first_failure(running: &mut JoinSet<Result<(), Failure>>) -> Failure {
    while let Some(joined) = running.join_next().await {
        match joined {
            Ok(Ok(())) => {}
            Ok(Err(failure)) => return failure,
            Err(error) => return Failure::broken(format!("a client crashed: {error}")),
        }
    }
    std::future::pending().await
}

/// Waits for in-flight operations, and cancels any that take too long.
async fn drain(running: &mut JoinSet<Result<(), Failure>>, tally: &Tally) {
    let all = async { while running.join_next().await.is_some() {} };
    if tokio::time::timeout(DRAIN_LIMIT, all).await.is_err() {
        tally.fail(format!(
            "{} clients were still waiting for a response {DRAIN_LIMIT:?} after the measurement",
            running.len()
        ));
    }
    running.shutdown().await;
}

/// CPU usage in CPU seconds per wall-clock second.
struct CpuRates {
    server: f64,
    client: f64,
}

/// Measures the CPU time used during the window, and divides it by the time that actually passed
/// between the two readings.
async fn cpu_of_window(
    server: impl Fn() -> Result<Usage, Failure>,
    tally: &Tally,
) -> Result<CpuRates, Failure> {
    tokio::time::sleep_until(tally.begin.into()).await;
    let begin = Instant::now();
    let server_before = server()?;
    let client_before = own_usage()?;
    tokio::time::sleep_until(tally.end.into()).await;
    let elapsed = begin.elapsed().as_secs_f64();
    let server_after = server()?;
    let client_after = own_usage()?;
    Ok(CpuRates {
        server: server_after
            .cpu
            .saturating_sub(server_before.cpu)
            .as_secs_f64()
            / elapsed,
        client: client_after
            .cpu
            .saturating_sub(client_before.cpu)
            .as_secs_f64()
            / elapsed,
    })
}

fn own_usage() -> Result<Usage, Failure> {
    Usage::new(std::process::id())
}

#[cfg(test)]
mod tests;

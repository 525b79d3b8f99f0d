//! Implements `check perf`, which writes at a fixed rate for a minute and reports whether the
//! cluster kept up.

use std::time::Duration;

use etcd_client::request::put;
use etcd_client::{Client, Error};
use tokio::sync::mpsc;
use tokio::time::{Instant, interval};

use super::{clean, load_of_size, padded, reject_used};
use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Workload;
use crate::spinner;
use crate::stdout::write;

const LASTS: Duration = Duration::from_secs(60);

/// The capacity of the results channel.
const RESULTS_MAX: usize = 4096;

/// The minimum throughput needed to pass, as a fraction of the requested rate.
const SHARE: f64 = 0.9;

/// The highest request latency that still passes.
const SLOWEST_SECS: f64 = 0.5;

/// The highest standard deviation in latency that still passes.
const STDDEV_SECS: f64 = 0.1;

const KEY_BYTES: usize = 256;
const VALUE_BYTES: usize = 1024;

/// The total writes per second and the number of clients, for each load size.
const LOADS: [(u32, u32); 4] = [(150, 50), (1000, 200), (8000, 500), (15_000, 1000)];

pub(crate) async fn perf(context: &Context, flags: &Workload) -> Result<(), Exit> {
    let (rate, clients) = load_of_size(&flags.load, LOADS)?;
    let client = context.client()?;
    reject_used(client, &flags.prefix).await?;
    let mut results = start(client, rate, clients, &flags.prefix);
    let mut durations = Vec::new();
    let mut errors = Vec::new();
    let progress = spinner::counter(&format!("writes so far (the test runs for {LASTS:?})"));
    while let Some(result) = results.recv().await {
        progress.inc(1);
        match result {
            Ok(took) => durations.push(took.as_secs_f64()),
            Err(error) => errors.push(error),
        }
    }
    drop(progress);
    clean(&context.config, flags).await?;
    verdict(rate, &durations, &errors)
}

/// Starts the writers and returns a channel of their results. The channel closes after the last
/// result.
fn start(
    client: &Client,
    rate: u32,
    clients: u32,
    prefix: &str,
) -> mpsc::Receiver<Result<Duration, Error>> {
    let (results, collected) = mpsc::channel(RESULTS_MAX);
    let period = Duration::from_secs(1) * clients / rate;
    let ends = Instant::now() + LASTS;
    for number in 0..clients {
        let client = client.clone();
        let results = results.clone();
        let prefix = prefix.to_owned();
        tokio::spawn(async move {
            let mut ticks = interval(period);
            let mut round = 0_u64;
            while Instant::now() < ends {
                ticks.tick().await;
                round += 1;
                let key = padded(&format!("{prefix}{number}/{round}/"), KEY_BYTES);
                let began = Instant::now();
                let result = client.put(put(key, vec![b'v'; VALUE_BYTES])).await;
                if results.send(result.map(|_| began.elapsed())).await.is_err() {
                    return;
                }
            }
        });
    }
    collected
}

fn verdict(wanted: u32, durations: &[f64], errors: &[Error]) -> Result<(), Exit> {
    let mut lines = Vec::new();
    let mut is_good = errors.is_empty();
    let mut check = |passes: bool, good: String, bad: String| {
        is_good &= passes;
        lines.push(if passes {
            format!("PASS: {good}")
        } else {
            format!("FAIL: {bad}")
        });
    };
    let count = f64::from(u32::try_from(durations.len()).unwrap_or(u32::MAX));
    let rate = count / LASTS.as_secs_f64();
    let wanted = f64::from(wanted);
    let throughput = format!("{rate:.0} writes/s");
    check(
        rate >= wanted * SHARE,
        format!("Throughput is {throughput}"),
        format!("Throughput too low: {throughput}"),
    );
    let slowest = durations.iter().copied().fold(0.0, f64::max);
    check(
        slowest <= SLOWEST_SECS,
        format!("Slowest request took {slowest:.6}s"),
        format!("Slowest request took too long: {slowest:.6}s"),
    );
    let mean = durations.iter().sum::<f64>() / count.max(1.0);
    let stddev = (durations
        .iter()
        .map(|took| (took - mean).powi(2))
        .sum::<f64>()
        / count.max(1.0))
    .sqrt();
    check(
        stddev <= STDDEV_SECS,
        format!("Stddev is {stddev:.6}s"),
        format!("Stddev too high: {stddev:.6}s"),
    );
    lines.extend(
        errors
            .first()
            .map(|error| format!("FAIL: {} errors; the first was: {error}", errors.len())),
    );
    lines.push(if is_good {
        "PASS".to_owned()
    } else {
        "FAIL".to_owned()
    });
    write(format!("{}\n", lines.join("\n")).as_bytes())?;
    if is_good {
        Ok(())
    } else {
        Err(Exit::already_reported())
    }
}

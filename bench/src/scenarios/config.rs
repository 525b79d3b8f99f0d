//! Measures what config subscribers cost and how long it takes to deliver a release to them.
//!
//! Each release is published only after every subscriber has received the previous one, and a
//! missed release fails the trial. The memory and CPU figures are for the members that serve the
//! subscribers.

mod publisher;
mod subscriber;

use std::time::Duration;

use publisher::Publisher;
use subscriber::Route;
use tokio::time::{Instant, sleep_until};

use super::plan::Plan;
use crate::connection::RestStreams;
use crate::process::{self, Usage};
use crate::sample::{Failure, Metric, Sample};
use crate::servers::{Server, ServerKind};

/// The number of open files we need on top of the subscribers' connections.
const OTHER_FILES: usize = 100;
/// The minimum number of releases to measure.
const RELEASES_MIN: u32 = 5;
/// The maximum number of subscribers that connect at the same time when the config is small.
const CONNECTING_MAX: usize = 64;
const LARGE_BYTES: usize = 1024 * 1024;
/// To get the number of subscribers for the large config, we divide the number for the small config
/// by this.
const LARGE_DIVISOR: usize = 10;
/// The size of the fleet, as a multiple of the number of subscribers in the scenario where each has
/// its own connection.
const FLEET_FACTOR: usize = 10;
/// The number of read replicas that serve the fleet.
const REPLICAS: usize = 2;
/// How many of the fleet's subscribers share an HTTP/2 connection.
const SUBSCRIBERS_PER_CONNECTION: usize = 100;
/// The whole fleet connects as a single user from a single address, so its streams only get 3/32 of
/// this limit. We set the limit explicitly because the default depends on the machine.
const CLIENT_MEMORY: &str = "--max-client-memory=16GiB";

struct Releases {
    count: u32,
    duration: Duration,
}

/// Measures subscribers on one member, each with its own HTTP/1.1 connection.
pub(super) async fn fan_out(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    check(server, plan.subscribers)?;
    let endpoint = server.endpoint_of(0);
    let mut publisher = Publisher::open(&endpoint).await?;
    let empty = server.usage_of(0)?;
    let routes = vec![Route::Own(endpoint); plan.subscribers];
    publisher.add_subscribers(routes, CONNECTING_MAX).await?;
    let (mut sample, _) = measure(&mut publisher, plan, empty, || server.usage_of(0)).await?;
    sample.note = Some("one HTTP/1.1 connection per subscriber".to_owned());
    Ok(sample)
}

/// Measures subscribers to a large config, all connecting at the same time to one member with the
/// default memory settings.
pub(super) async fn large(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    let subscribers = plan.subscribers / LARGE_DIVISOR;
    check(server, subscribers)?;
    let endpoint = server.endpoint_of(0);
    let mut publisher = Publisher::open(&endpoint).await?;
    publisher.grow(LARGE_BYTES).await?;
    let empty = server.usage_of(0)?;
    let routes = vec![Route::Own(endpoint); subscribers];
    let begun = Instant::now();
    publisher.add_subscribers(routes, subscribers).await?;
    let connecting = begun.elapsed();
    let (mut sample, _) = measure(&mut publisher, plan, empty, || server.usage_of(0)).await?;
    sample.note = Some(format!(
        "every subscriber had received the config {connecting:.1?} after they began connecting"
    ));
    Ok(sample)
}

/// Measures subscribers that connect to read replicas over HTTP/2, including what they cost the
/// leader.
pub(super) async fn fleet(server: &mut Server, plan: &Plan) -> Result<Sample, Failure> {
    let connections = (plan.subscribers * FLEET_FACTOR).div_ceil(SUBSCRIBERS_PER_CONNECTION);
    check(server, connections)?;
    server.restart_with(&[CLIENT_MEMORY]).await?;
    let mut replicas = Vec::new();
    for _ in 0..REPLICAS {
        replicas.push(server.add_replica().await?);
    }
    let leader = server.leader().await?;
    let mut publisher = Publisher::open(&server.endpoint_of(leader)).await?;
    let usage = || total_usage(server, &replicas);
    let empty = usage()?;
    let mut routes = Vec::new();
    for replica in replicas.iter().cycle().take(connections) {
        let connection = RestStreams::open(&server.endpoint_of(*replica)).await?;
        routes.extend(vec![Route::Shared(connection); SUBSCRIBERS_PER_CONNECTION]);
    }
    publisher.add_subscribers(routes, CONNECTING_MAX).await?;

    let before = server.usage_of(leader)?.cpu;
    let (mut sample, releases) = measure(&mut publisher, plan, empty, usage).await?;
    let with_subscribers = server.usage_of(leader)?.cpu.saturating_sub(before);

    publisher.end_subscribers().await;
    let before = server.usage_of(leader)?.cpu;
    repeat(&mut publisher, &releases).await?;
    let without_subscribers = server.usage_of(leader)?.cpu.saturating_sub(before);
    if server.leader().await? != leader {
        return Err(Failure::broken("the leader changed during the trial"));
    }

    sample.set(
        Metric::LeaderCpuOfNoFollowers,
        with_subscribers.div_duration_f64(without_subscribers),
    );
    sample.note = Some(format!(
        "{REPLICAS} replicas and {connections} HTTP/2 connections; including heartbeats, the \
         leader used {:.1?} of CPU per release, compared with {:.1?} without subscribers",
        with_subscribers / releases.count,
        without_subscribers / releases.count,
    ));
    Ok(sample)
}

/// Checks that the server supports configs and that this process can open the given number of
/// connections.
fn check(server: &Server, connections: usize) -> Result<(), Failure> {
    if server.kind() != ServerKind::Quorate {
        return Err(Failure::NotOffered(
            "this server doesn't have the config API".to_owned(),
        ));
    }
    let needed = connections + OTHER_FILES;
    let possible = process::open_files_max();
    if possible < needed as u64 {
        return Err(Failure::broken(format!(
            "the subscribers need {needed} open files, but the limit is {possible}; raise it with \
             `ulimit -n {needed}`"
        )));
    }
    Ok(())
}

/// Publishes releases for the length of one window. `empty` is what `usage` returned before the
/// subscribers connected.
async fn measure(
    publisher: &mut Publisher,
    plan: &Plan,
    empty: Usage,
    usage: impl Fn() -> Result<Usage, Failure>,
) -> Result<(Sample, Releases), Failure> {
    let before = usage()?;
    let begun = Instant::now();
    let mut count = 0;
    while count < RELEASES_MIN || begun.elapsed() < plan.window.duration {
        publisher.publish().await?;
        count += 1;
    }
    let duration = begun.elapsed();
    let after = usage()?;

    let latencies = publisher.latencies();
    let deliveries = latencies.count() as f64;
    let subscribers = deliveries / f64::from(count);
    let cpu = after.cpu.saturating_sub(before.cpu);
    let growth_kib = after.rss_kib.saturating_sub(empty.rss_kib);
    let mut sample = Sample::default();
    sample.set(Metric::Followers, subscribers);
    sample.set(Metric::Throughput, deliveries / duration.as_secs_f64());
    sample.set(Metric::P50, latencies.micros_at(0.5));
    sample.set(Metric::P99, latencies.micros_at(0.99));
    sample.set(Metric::ServerCpu, cpu.as_secs_f64() * 1e6 / deliveries);
    sample.set(Metric::Rss, after.rss_kib as f64);
    sample.set(Metric::Heap, after.heap_kib as f64);
    sample.set(Metric::PeakRss, after.peak_rss_kib as f64);
    sample.set(Metric::BytesEach, growth_kib as f64 * 1_024.0 / subscribers);
    Ok((sample, Releases { count, duration }))
}

/// Publishes the same number of releases over the same duration, so that the leader also sends the
/// same number of heartbeats.
async fn repeat(publisher: &mut Publisher, releases: &Releases) -> Result<(), Failure> {
    let begun = Instant::now();
    for number in 1..=releases.count {
        publisher.publish().await?;
        sleep_until(begun + releases.duration * number / releases.count).await;
    }
    Ok(())
}

fn total_usage(server: &Server, members: &[usize]) -> Result<Usage, Failure> {
    let mut total = Usage::default();
    for member in members {
        total += server.usage_of(*member)?;
    }
    Ok(total)
}

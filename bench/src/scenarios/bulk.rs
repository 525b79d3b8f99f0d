//! Measures the load time, memory usage, and restart time with many keys.
//!
//! A restart is timed from when the process starts until it serves a linearizable get. We restart
//! once after a `kill -9` shortly after loading, and once after a graceful stop, verifying a few
//! keys each time.

use std::time::{Duration, Instant};

use proto::etcdserverpb::RangeRequest;

use super::plan::Plan;
use super::preload;
use crate::connection::Connections;
use crate::keys::KeySpace;
use crate::sample::{Failure, Metric, Sample};
use crate::servers::Server;

/// How long the server gets to finish its background work before we read its memory usage.
const SETTLE: Duration = Duration::from_secs(3);

pub(super) async fn run(server: &mut Server, plan: &Plan) -> Result<Sample, Failure> {
    let keys = KeySpace::new(plan.bulk_keys, plan.seed);
    let mut sample = Sample::default();

    let begun = Instant::now();
    let before = server.usage()?;
    preload::load(server, plan, &keys).await?;
    let elapsed = begun.elapsed().as_secs_f64();
    let loaded = server.usage()?;
    sample.set(Metric::LoadTime, elapsed);
    sample.set(Metric::Throughput, keys.count() as f64 / elapsed);
    let cpu = loaded.cpu.saturating_sub(before.cpu);
    sample.set(
        Metric::ServerCpu,
        cpu.as_secs_f64() * 1e6 / keys.count() as f64,
    );

    tokio::time::sleep(SETTLE).await;
    let settled = server.usage()?;
    sample.set(Metric::Rss, settled.rss_kib as f64);
    sample.set(Metric::Heap, settled.heap_kib as f64);
    sample.set(Metric::PeakRss, settled.peak_rss_kib as f64);

    server.kill();
    sample.set(
        Metric::RestartAfterKill,
        server.restart().await?.as_secs_f64(),
    );
    sample.set(Metric::RestartedRss, server.usage()?.rss_kib as f64);
    check(server, &keys).await?;

    sample.set(Metric::StopTime, server.stop().await.as_secs_f64());
    sample.set(
        Metric::RestartAfterStop,
        server.restart().await?.as_secs_f64(),
    );
    check(server, &keys).await?;
    sample.note = Some(format!("{} keys", keys.count()));
    Ok(sample)
}

/// Verifies the first, middle, and last keys.
async fn check(server: &Server, keys: &KeySpace) -> Result<(), Failure> {
    let mut kv = Connections::open(&[server.endpoint()], 1).await?.kv(0);
    for number in [0, keys.count() / 2, keys.count() - 1] {
        let request = RangeRequest {
            key: keys.key(number),
            ..RangeRequest::default()
        };
        let found = kv.range(request).await?.into_inner().kvs;
        if found
            .first()
            .is_none_or(|pair| pair.value != keys.value(number))
        {
            return Err(Failure::broken(format!(
                "key {number} was acknowledged but is missing after the restart"
            )));
        }
    }
    Ok(())
}

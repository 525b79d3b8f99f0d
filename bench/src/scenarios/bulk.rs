//! Many keys: the time to load them, the memory, and the duration of a restart.
//!
//! A restart is measured from the start of the process until a linearizable get is served: once
//! after kill -9 soon after the load, and once after a graceful stop. After each restart, a few
//! keys are compared with the written values.

use std::time::{Duration, Instant};

use proto::etcdserverpb::RangeRequest;

use super::plan::Plan;
use super::preload;
use crate::connection::Connections;
use crate::keys::KeySpace;
use crate::sample::{Failure, Metric, Sample};
use crate::servers::Server;

/// Pause before the memory is read, so that the server can finish its background work.
const SETTLE: Duration = Duration::from_secs(3);

/// Loads the keys, reads the memory, and measures both restarts.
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

/// Compares the first, a middle and the last key with the written values.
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
                "key {number} was acknowledged and is lost after the restart"
            )));
        }
    }
    Ok(())
}

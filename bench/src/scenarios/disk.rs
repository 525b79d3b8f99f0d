//! Measures locks and puts on a slow disk, and counts the device writes that each WAL sync causes.
//!
//! One write per sync is the minimum. If a sync also has to commit the file system's journal, it
//! takes about three.

use bytes::Bytes;
use http::{Method, StatusCode};
use proto::etcdserverpb::PutRequest;

use super::kv::Kv;
use super::lock::{self, LockApi, unexpected};
use super::plan::Plan;
use crate::connection::Rest;
use crate::keys::{KeySpace, Picker};
use crate::load::{Operation, drive};
use crate::sample::{Failure, Metric, Sample, median};
use crate::servers::Server;

/// With this few clients, the bottleneck is the disk rather than the CPU.
const CLIENTS: usize = 16;
/// This is large enough that nearly every sync reaches a new block of the WAL.
const VALUE_BYTES: usize = 2 << 10;
/// Both etcd and Quorate export this metric.
const WAL_SYNCS: &str = "etcd_disk_wal_fsync_duration_seconds_count ";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskLoad {
    Lock,
    Put,
}

impl DiskLoad {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Lock => "slow-disk-lock",
            Self::Put => "slow-disk-put",
        }
    }

    pub(super) fn about(self) -> &'static str {
        match self {
            Self::Lock => "16 clients each acquire and release their own lock on a slow disk",
            Self::Put => "16 clients put 2 KiB values on a slow disk",
        }
    }

    pub(super) async fn run(self, server: &Server, plan: &Plan) -> Result<Sample, Failure> {
        let before = Counters::read(server).await?;
        let mut sample = match self {
            Self::Lock => lock::own_with_clients(server, plan, LockApi::Native, CLIENTS).await?,
            Self::Put => put(server, plan).await?,
        };
        let after = Counters::read(server).await?;
        let writes = (after.device_writes - before.device_writes) as f64;
        let syncs = (after.wal_syncs - before.wal_syncs) as f64;
        sample.set(Metric::WritesPerSync, writes / syncs);
        if let Some(sync_us) = median(server.disks().iter().map(|disk| disk.sync_us).collect()) {
            sample.set(Metric::IdleSync, sync_us);
        }
        Ok(sample)
    }
}

/// Totals across all members.
struct Counters {
    device_writes: u64,
    wal_syncs: u64,
}

impl Counters {
    async fn read(server: &Server) -> Result<Self, Failure> {
        let mut totals = Self {
            device_writes: 0,
            wal_syncs: 0,
        };
        for (member, disk) in server.disks().iter().enumerate() {
            totals.wal_syncs += wal_syncs(server, member).await?;
            totals.device_writes += disk.writes()?;
        }
        Ok(totals)
    }
}

async fn wal_syncs(server: &Server, member: usize) -> Result<u64, Failure> {
    let mut rest = Rest::open(&server.root_endpoint_of(member)).await?;
    let response = rest
        .call(Method::GET, "/metrics", None, Bytes::new())
        .await?;
    if response.0 != StatusCode::OK {
        return Err(unexpected("failed to read /metrics", &response));
    }
    String::from_utf8_lossy(&response.1)
        .lines()
        .find_map(|line| line.strip_prefix(WAL_SYNCS)?.parse().ok())
        .ok_or_else(|| Failure::broken(format!("{WAL_SYNCS}is missing from /metrics")))
}

async fn put(server: &Server, plan: &Plan) -> Result<Sample, Failure> {
    let connections = plan.connect(server, CLIENTS).await?;
    let writers = (0..CLIENTS).map(|client| Writer {
        kv: connections.kv(client),
        keys: plan.keys.clone(),
        picker: plan.keys.picker(client),
    });
    let load = drive(writers.collect(), || server.usage(), plan.window).await?;
    Ok(load.plain_sample())
}

struct Writer {
    kv: Kv,
    keys: KeySpace,
    picker: Picker,
}

impl Operation for Writer {
    async fn call(&mut self) -> Result<(), Failure> {
        let request = PutRequest {
            key: self.keys.key(self.picker.number()),
            value: self.picker.value(VALUE_BYTES),
            ..PutRequest::default()
        };
        self.kv.put(request).await?;
        Ok(())
    }
}

//! Measures a large store under sustained overwrites, using values of the size that Kubernetes
//! writes.
//!
//! A load that lasts a few seconds finishes before the server has to merge files or drop history,
//! which hides most of the cost of a write. This trial therefore runs for minutes on a single
//! cluster. It fills the store, overwrites random keys, reads, and finally writes larger values.
//!
//! Quorate runs with its default quota and compaction. etcd wouldn't survive the run with its own
//! defaults, so we disable its quota and compact it to keep as much history as Quorate does.
//!
//! Each stage is reported as soon as it completes. Memory, disk usage, and bytes written are all
//! per member.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use proto::etcdserverpb::{CompactionRequest, PutRequest};
use serde::Serialize;

use super::kv::{self, Kv, Shape};
use super::plan::Plan;
use super::preload;
use crate::connection::Connections;
use crate::keys::{KeySpace, Picker};
use crate::load::{Load, Operation, Window, drive};
use crate::sample::{Failure, Metric, Sample};
use crate::servers::{Programs, Server, ServerKind, Storage};

/// The name of the summary that covers the last overwrite periods.
pub(crate) const SUSTAINED: &str = "put-4k";
/// The name of the summary that repeats the overwrite period with the highest p99.
pub(crate) const WORST_PERIOD: &str = "worst-minute";
/// The name of the stage that writes larger values.
pub(crate) const LARGER_VALUES: &str = "put-64k";
/// An overwrite period's name is this prefix followed by the period's number.
pub(crate) const PERIOD: &str = "period-";

const VALUE_BYTES: usize = 4 << 10;
const LARGER_VALUE_BYTES: usize = 64 << 10;
const CLIENTS: usize = 64;
const RANGE_CLIENTS: usize = 16;
const LARGER_VALUE_CLIENTS: usize = 8;
/// etcd's quota limits the size of its file, which would outgrow the default of 2 GiB.
const ETCD_FLAGS: [&str; 1] = ["--quota-backend-bytes=-1"];
/// How much history Quorate keeps after a default compaction. It compacts at twice this size.
const RETAINED_BYTES: usize = 1 << 30;

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Size {
    pub(crate) keys: usize,
    /// The number of overwrite periods, each of which is reported separately.
    pub(crate) periods: u16,
    pub(crate) period_s: u64,
    /// The length of each stage after the overwrites.
    pub(crate) stage_s: u64,
}

impl Size {
    /// Returns the number of results in a trial: one per period, plus six for the other stages
    /// and the summaries.
    pub(crate) fn stages(self) -> usize {
        usize::from(self.periods) + 6
    }

    /// Returns how many periods the summary covers. We use the later half, when the store has
    /// settled.
    pub(crate) fn sustained_periods(self) -> u16 {
        self.periods.div_ceil(2)
    }
}

/// Runs the trial on a new cluster, calling `report` with the name, description, and result of each
/// stage.
///
/// # Errors
///
/// Fails if the cluster can't be started or filled. Any later failure becomes the result of the
/// stage where it happened.
pub(crate) async fn run(
    kind: ServerKind,
    programs: &Programs,
    plan: &Plan,
    size: Size,
    mut report: impl FnMut(&str, &'static str, Result<Sample, Failure>),
) -> Result<(), Failure> {
    let mut server = Server::start(kind, programs, Storage::Shared).await?;
    let mut history = None;
    if kind == ServerKind::Etcd {
        server.restart_with(&ETCD_FLAGS).await?;
        history = Some(Arc::default());
    }
    server.enable_auth().await?;
    let plan = Plan {
        keys: KeySpace::new(size.keys, plan.seed),
        window: window_of(size.stage_s),
        ..plan.clone()
    };
    let mut trial = Trial {
        server,
        plan,
        pickers: size.keys,
        history,
    };
    let filled = trial.fill().await?;
    report("fill", "256 clients write each key once", Ok(filled));

    let mut periods = Vec::new();
    let mut samples = Vec::new();
    for number in 1..=size.periods {
        let period = trial.overwrite(VALUE_BYTES, CLIENTS, size.period_s).await;
        let sample = period.as_ref().map(Puts::sample).map_err(Clone::clone);
        report(&format!("{PERIOD}{number}"), "Overwrites", sample.clone());
        samples.push(sample);
        periods.push(period);
    }
    let about = "The minute of overwrites with the highest p99";
    report(WORST_PERIOD, about, worst(samples));
    let sustained = periods.split_off((size.periods - size.sustained_periods()).into());
    let about = "64 clients overwrite 4 KiB values (sustained)";
    report(SUSTAINED, about, summary(sustained));

    let gets = trial.read(Shape::GET, CLIENTS).await;
    report("get", "64 clients send linearizable gets", gets);
    let ranges = trial.read(Shape::Range, RANGE_CLIENTS).await;
    report("range", "16 clients read 100-key ranges", ranges);
    let larger = trial
        .overwrite(LARGER_VALUE_BYTES, LARGER_VALUE_CLIENTS, size.stage_s)
        .await;
    let about = "8 clients overwrite keys with 64 KiB values";
    report(LARGER_VALUES, about, larger.map(|puts| puts.sample()));
    Ok(())
}

/// Returns a window with no warm-up, since each stage directly follows the previous one.
fn window_of(seconds: u64) -> Window {
    Window {
        warm_up: Duration::ZERO,
        duration: Duration::from_secs(seconds),
    }
}

/// Returns the period with the highest p99, or the first failure if any period failed.
fn worst(periods: Vec<Result<Sample, Failure>>) -> Result<Sample, Failure> {
    let periods: Vec<Sample> = periods.into_iter().collect::<Result<_, _>>()?;
    let p99 = |sample: &Sample| sample.figures[&Metric::P99];
    periods
        .into_iter()
        .max_by(|one, other| p99(one).total_cmp(&p99(other)))
        .ok_or_else(|| Failure::broken("no periods were measured"))
}

/// Merges the periods into one sample. This fails if any period did, because leaving that period
/// out would flatter the server.
fn summary(periods: Vec<Result<Puts, Failure>>) -> Result<Sample, Failure> {
    let periods: Vec<Puts> = periods.into_iter().collect::<Result<_, _>>()?;
    let all = periods.into_iter().reduce(Puts::followed_by);
    all.map(|puts| puts.sample())
        .ok_or_else(|| Failure::broken("no periods were measured"))
}

struct Trial {
    server: Server,
    plan: Plan,
    /// The index of the last picker we used. Each writer gets a new picker, since otherwise every
    /// period would repeat the first period's keys and values.
    pickers: usize,
    /// `None` if the server compacts automatically.
    history: Option<Arc<Mutex<History>>>,
}

impl Trial {
    /// Puts each key once.
    ///
    /// We don't report the bytes written for this stage, because the kernel overcounts them in the
    /// log's first segment.
    async fn fill(&self) -> Result<Sample, Failure> {
        let keys = &self.plan.keys;
        let begun = Instant::now();
        let value = |keys: &KeySpace, number| keys.picker(number).value(VALUE_BYTES);
        preload::load_values(&self.server, &self.plan, keys, value).await?;
        let mut sample = Sample::default();
        let throughput = keys.count() as f64 / begun.elapsed().as_secs_f64();
        sample.set(Metric::Throughput, throughput);
        Ok(Footprint::of(&self.server)?.added_to(sample))
    }

    async fn overwrite(
        &mut self,
        value_bytes: usize,
        clients: usize,
        seconds: u64,
    ) -> Result<Puts, Failure> {
        let server = &self.server;
        let connections = self.plan.connect(server, clients).await?;
        let root = Connections::open(&[server.root_endpoint_of(0)], 1).await?;
        // Use fewer keys for larger values, so that a fast server doesn't fill the disk.
        let key_count = self.plan.keys.count() * VALUE_BYTES / value_bytes;
        let keys = KeySpace::new(key_count, self.plan.seed);
        let mut writers = Vec::new();
        for client in 0..clients {
            self.pickers += 1;
            writers.push(Writer {
                kv: connections.kv(client),
                root: root.kv(0),
                keys: keys.clone(),
                picker: keys.picker(self.pickers),
                value_bytes,
                history: self.history.clone(),
            });
        }
        let before = server.written_bytes()?;
        let load = drive(writers, || server.usage(), window_of(seconds)).await?;
        Ok(Puts {
            load,
            written_bytes: (server.written_bytes()? - before) / server.voters() as u64,
            footprint: Footprint::of(server)?,
        })
    }

    async fn read(&self, shape: Shape, clients: usize) -> Result<Sample, Failure> {
        let sample = kv::run(&self.server, &self.plan, clients, shape).await?;
        Ok(Footprint::of(&self.server)?.added_to(sample))
    }
}

struct Puts {
    load: Load,
    /// The mean across members.
    written_bytes: u64,
    footprint: Footprint,
}

impl Puts {
    fn followed_by(self, next: Self) -> Self {
        Self {
            load: self.load.followed_by(next.load),
            written_bytes: self.written_bytes + next.written_bytes,
            footprint: self.footprint.max(next.footprint),
        }
    }

    fn sample(&self) -> Sample {
        let mut sample = self.load.plain_sample();
        let puts = self.load.latencies().count();
        sample.set(Metric::Written, self.written_bytes as f64 / puts as f64);
        self.footprint.added_to(sample)
    }
}

/// The highest memory and disk usage of any member.
#[derive(Clone, Copy, Default)]
struct Footprint {
    rss_kib: u64,
    heap_kib: u64,
    peak_rss_kib: u64,
    disk_kib: u64,
}

impl Footprint {
    fn of(server: &Server) -> Result<Self, Failure> {
        let mut highest = Self::default();
        for member in 0..server.voters() {
            let usage = server.usage_of(member)?;
            highest = highest.max(Self {
                rss_kib: usage.rss_kib,
                heap_kib: usage.heap_kib,
                peak_rss_kib: usage.peak_rss_kib,
                disk_kib: server.disk_bytes_of(member) / 1_024,
            });
        }
        Ok(highest)
    }

    fn max(self, other: Self) -> Self {
        Self {
            rss_kib: self.rss_kib.max(other.rss_kib),
            heap_kib: self.heap_kib.max(other.heap_kib),
            peak_rss_kib: self.peak_rss_kib.max(other.peak_rss_kib),
            disk_kib: self.disk_kib.max(other.disk_kib),
        }
    }

    fn added_to(self, mut sample: Sample) -> Sample {
        sample.set(Metric::Rss, self.rss_kib as f64);
        sample.set(Metric::Heap, self.heap_kib as f64);
        sample.set(Metric::PeakRss, self.peak_rss_kib as f64);
        sample.set(Metric::Disk, self.disk_kib as f64);
        sample
    }
}

/// Overwrites random keys, and compacts the store if one of its puts makes a compaction due.
struct Writer {
    kv: Kv,
    root: Kv,
    keys: KeySpace,
    picker: Picker,
    value_bytes: usize,
    history: Option<Arc<Mutex<History>>>,
}

impl Operation for Writer {
    async fn call(&mut self) -> Result<(), Failure> {
        let request = PutRequest {
            key: self.keys.key(self.picker.number()),
            value: self.picker.value(self.value_bytes),
            ..PutRequest::default()
        };
        let header = self.kv.put(request).await?.into_inner().header;
        let header = header.ok_or_else(|| Failure::broken("the put response has no header"))?;
        let due = self
            .history
            .as_ref()
            .and_then(|history| history.lock().add(header.revision, self.value_bytes));
        let Some(revision) = due else {
            return Ok(());
        };
        let request = CompactionRequest {
            revision,
            physical: false,
        };
        self.root.compact(request).await?;
        Ok(())
    }
}

/// Decides when to compact etcd, so that its history stays between one and two times
/// [`RETAINED_BYTES`].
///
/// etcd's own automatic compaction runs on a timer, which would make the size of its history depend
/// on how fast the machine is.
#[derive(Default)]
struct History {
    /// The revision that the next compaction will compact to.
    checkpoint: Option<i64>,
    bytes_since_checkpoint: usize,
}

impl History {
    /// Records a put. If a compaction is now due, returns the revision to compact to.
    fn add(&mut self, revision: i64, bytes: usize) -> Option<i64> {
        self.bytes_since_checkpoint += bytes;
        if self.bytes_since_checkpoint < RETAINED_BYTES {
            return None;
        }
        self.bytes_since_checkpoint = 0;
        self.checkpoint.replace(revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_is_halved_when_it_reaches_twice_the_retained_size() {
        let mut history = History::default();
        let compactions: Vec<_> = (1..16)
            .filter_map(|revision| Some((revision, history.add(revision, RETAINED_BYTES / 4)?)))
            .collect();
        assert_eq!(compactions, [(8, 4), (12, 8)]);
    }

    #[test]
    fn worst_period_has_highest_p99_unless_a_period_failed() {
        let period = |p99| {
            let mut sample = Sample::default();
            sample.set(Metric::P99, p99);
            Ok(sample)
        };
        let sample = worst(vec![period(2.0), period(9.0), period(4.0)]).unwrap();
        assert_eq!(sample.figures[&Metric::P99], 9.0);
        assert!(worst(vec![period(2.0), Err(Failure::broken("stalled"))]).is_err());
    }
}

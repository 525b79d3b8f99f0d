//! Applies a large number of writes to a real store and checks that no cost grows as the store
//! ages. Run it with `make age`.
//!
//! The store uses the default settings and compaction. There's no network or Raft log, and the
//! clock is virtual. All timings are in CPU time, so other load on the machine has little effect.

mod member;
mod report;
mod sample;
mod traffic;

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use state::HistoryBounds;

use crate::member::Member;
use crate::sample::{Sample, process_time};
use crate::traffic::{Traffic, write_large_values};

/// The same allocator that the server uses.
#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const USAGE: &str = "usage: age OUTPUT_DIRECTORY default|off WRITES";

/// The server's default quota.
const QUOTA_BYTES: u64 = 2 << 30;

/// The history size that fills an 8 GiB quota. A run stops when its history reaches this size.
const HISTORY_BYTES_MAX: u64 = 16 << 30;

/// The CPU time limit for a run without compaction.
const TIME_MAX: Duration = Duration::from_secs(3600);

/// The number of samples in a full run. Each fifth of the run spans many merge and compaction
/// cycles.
const SAMPLES: u64 = 500;

/// The number of samples between bursts of large values. Each fifth of a run gets the same number
/// of bursts.
const SAMPLES_PER_BURST: u64 = 5;

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [output, compaction, writes] = &arguments[..] else {
        bail!(USAGE);
    };
    let bounds = match compaction.as_str() {
        "default" => Some(HistoryBounds::from_quota(QUOTA_BYTES)),
        "off" => None,
        _ => bail!(USAGE),
    };
    let writes: u64 = writes.parse().context(USAGE)?;
    fs::create_dir_all(output)?;
    let directory = tempfile::tempdir_in(output)?;
    let mut member = Member::open(directory.path(), bounds)?;
    let mut traffic = Traffic::start(&mut member)?;
    let plot = Path::new(output).join(format!("compaction-{compaction}.svg"));
    let mut samples = Vec::new();
    println!("{}", report::header());
    for count in 1..=SAMPLES {
        let sample = Sample::take(&mut member, &mut traffic, writes / SAMPLES * count)?;
        println!("{}", report::row(&sample));
        samples.push(sample);
        fs::write(&plot, report::svg(&samples))?;
        let is_full = member.reader.history_bytes() >= HISTORY_BYTES_MAX;
        if bounds.is_none() && (is_full || process_time() >= TIME_MAX) {
            break;
        }
        if count % SAMPLES_PER_BURST == 1 {
            write_large_values(&mut member)?;
        }
    }
    report::check_flushes(&samples)?;
    if bounds.is_some() {
        report::check_growth(&samples)?;
    }
    println!("passed; the plot is {}", plot.display());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "slow: flushes 64 MiB"]
    fn large_values_can_be_written_up_to_limit_after_sampling() {
        let directory = tempfile::tempdir().unwrap();
        let mut member = Member::open(directory.path(), None).unwrap();
        let mut traffic = Traffic::start(&mut member).unwrap();
        Sample::take(&mut member, &mut traffic, 0).unwrap();
        write_large_values(&mut member).unwrap();
    }

    /// This takes over a minute, so only `make age` runs it.
    mod long {
        use super::*;

        /// At this size, the timings are too short to compare.
        #[test]
        fn small_store_keeps_history_and_disk_usage_bounded() {
            let bounds = HistoryBounds {
                versions_max: 4_000,
                retention_min: Duration::from_secs(2),
                ..HistoryBounds::from_quota(QUOTA_BYTES)
            };
            let directory = tempfile::tempdir().unwrap();
            let mut member = Member::open(directory.path(), Some(bounds)).unwrap();
            let mut traffic = Traffic::start(&mut member).unwrap();
            for count in 1..=5 {
                let sample = Sample::take(&mut member, &mut traffic, count * 20_000).unwrap();
                assert!(member.reader.history_versions() < 15_000);
                assert!(sample.disk_mib < 4.0 && sample.tables < 64.0, "{sample:?}");
            }
        }
    }
}

//! Metadata about the machine of a run. Figures of different machines cannot be compared.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Instant;

use serde::Serialize;

use crate::load::Latencies;
use crate::log_file::LogFile;
use crate::sample::Failure;

/// Number of syncs for the measurement of the disk's latency.
const SYNCS: u64 = 500;

/// Metadata about the machine.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Machine {
    /// Number of processor cores that this process may use.
    pub(crate) cores: usize,
    /// Name of the processor.
    pub(crate) processor: String,
    /// Version of the kernel.
    pub(crate) kernel: String,
    /// Memory, MiB.
    pub(crate) memory_mib: u64,
    /// Load average over the last minute before the run. Above about 0.3, other processes were
    /// active.
    pub(crate) load_average: f64,
    /// Median time of a write of 320 B and an fdatasync in the data directory, µs.
    pub(crate) fsync_p50_us: f64,
    /// 99th percentile of the same, µs.
    pub(crate) fsync_p99_us: f64,
}

impl Machine {
    /// Reads the metadata, and measures the disk of `data_root`.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub(crate) fn measure(data_root: &Path) -> Result<Self, Failure> {
        let syncs = time_syncs(data_root)?;
        Ok(Self {
            cores: std::thread::available_parallelism()?.get(),
            processor: field("/proc/cpuinfo", "model name").unwrap_or_else(unknown),
            kernel: fs::read_to_string("/proc/sys/kernel/osrelease")
                .map_or_else(|_| unknown(), trimmed),
            memory_mib: field("/proc/meminfo", "MemTotal")
                .as_deref()
                .and_then(first_number::<u64>)
                .unwrap_or_default()
                / 1_024,
            load_average: fs::read_to_string("/proc/loadavg")
                .ok()
                .as_deref()
                .and_then(first_number)
                .unwrap_or_default(),
            fsync_p50_us: syncs.micros_at(0.5),
            fsync_p99_us: syncs.micros_at(0.99),
        })
    }
}

/// Measures the write and the sync of one record.
fn time_syncs(data_root: &Path) -> io::Result<Latencies> {
    fs::create_dir_all(data_root)?;
    let mut log = LogFile::create(data_root)?;
    let latencies = Latencies::new();
    for _ in 0..SYNCS {
        let begun = Instant::now();
        log.append(1)?;
        latencies.record(begun.elapsed());
    }
    Ok(latencies)
}

/// Reads the value of the first line `name : value` in a file.
fn field(path: &str, name: &str) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    let line = text.lines().find(|line| line.starts_with(name))?;
    line.split_once(':')
        .map(|(_, value)| trimmed(value.to_owned()))
}

fn first_number<T: std::str::FromStr>(text: &str) -> Option<T> {
    text.split_whitespace().next()?.parse().ok()
}

fn trimmed(text: String) -> String {
    text.trim().to_owned()
}

fn unknown() -> String {
    "unknown".to_owned()
}

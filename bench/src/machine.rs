//! Describes the machine that a run used, since results from different machines aren't comparable.

use std::fmt;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use serde::Serialize;

use crate::load::Latencies;
use crate::log_file::LogFile;
use crate::sample::Failure;

/// The number of syncs we time to measure disk latency.
const SYNCS: u64 = 500;

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Machine {
    /// The number of cores available to this process.
    pub(crate) cores: usize,
    pub(crate) processor: String,
    pub(crate) kernel: String,
    pub(crate) memory_mib: u64,
    /// The one-minute load average before the run. Anything above about 0.3 means that other
    /// processes were active.
    pub(crate) load_average: f64,
    /// The file system that holds the data directories.
    pub(crate) file_system: FileSystem,
    /// The median time for a 320-byte write and `fdatasync` in the data directory, in microseconds.
    pub(crate) fsync_p50_us: f64,
    /// The 99th percentile time for that write and `fdatasync`, in microseconds.
    pub(crate) fsync_p99_us: f64,
}

impl Machine {
    /// Describes this machine, and measures the disk that holds `data_root`.
    ///
    /// # Errors
    ///
    /// Fails if the directory isn't writable.
    pub(crate) fn measure(data_root: &Path) -> Result<Self, Failure> {
        fs::create_dir_all(data_root)?;
        let syncs = time_syncs(data_root, SYNCS)?;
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
            file_system: FileSystem::of(data_root),
            fsync_p50_us: syncs.micros_at(0.5),
            fsync_p99_us: syncs.micros_at(0.99),
        })
    }
}

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct FileSystem {
    /// The type, such as `ext4`.
    pub(crate) kind: String,
    /// `None` if we can't tell.
    pub(crate) has_journal: Option<bool>,
}

impl FileSystem {
    /// Identifies the file system that contains `dir`.
    pub(crate) fn of(dir: &Path) -> Self {
        let kind = mount_type(dir).unwrap_or_else(unknown);
        let has_journal = match kind.as_str() {
            "ext3" | "ext4" => ext4_has_journal(dir),
            "xfs" => Some(true),
            "ext2" | "tmpfs" => Some(false),
            _ => None,
        };
        Self { kind, has_journal }
    }
}

impl fmt::Display for FileSystem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let journal = match self.has_journal {
            Some(true) => "with a journal",
            Some(false) => "without a journal",
            None => "(we couldn't tell whether it has a journal)",
        };
        write!(formatter, "{} {journal}", self.kind)
    }
}

fn mount_type(dir: &Path) -> Option<String> {
    let output = Command::new("findmnt")
        .args(["--noheadings", "--output=FSTYPE", "--target"])
        .arg(dir)
        .output()
        .ok()?;
    // If several file systems are mounted at the same place, the last one is visible.
    let types = String::from_utf8(output.stdout).ok()?;
    Some(types.lines().last()?.trim().to_owned())
}

fn ext4_has_journal(dir: &Path) -> Option<bool> {
    let id = fs::metadata(dir).ok()?.dev();
    let (major, minor) = (rustix::fs::major(id), rustix::fs::minor(id));
    let device = fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    let settings = Path::new("/sys/fs/ext4").join(device.file_name()?);
    let task = fs::read_to_string(settings.join("journal_task")).ok()?;
    Some(task.trim() != "<none>")
}

/// Measures how long it takes to write and sync a single record in `dir`.
///
/// # Errors
///
/// Fails if the directory isn't writable.
pub(crate) fn time_syncs(dir: &Path, count: u64) -> io::Result<Latencies> {
    let mut log = LogFile::create(dir)?;
    let latencies = Latencies::new();
    for _ in 0..count {
        let begun = Instant::now();
        log.append(1)?;
        latencies.record(begun.elapsed());
    }
    Ok(latencies)
}

/// Returns the value from the file's first `name : value` line.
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

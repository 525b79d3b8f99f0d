//! Reads a process's CPU, memory, and disk usage, and manages the open file limit.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::sample::Failure;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    /// User and system time across all threads since the process started.
    pub(crate) cpu: Duration,
    pub(crate) rss_kib: u64,
    /// The anonymous part of the RSS (the heap and stacks), which excludes the binary and other
    /// mapped files.
    pub(crate) heap_kib: u64,
    /// The highest RSS so far.
    pub(crate) peak_rss_kib: u64,
}

impl Usage {
    /// Reads the current usage of process `pid`.
    ///
    /// # Errors
    ///
    /// Fails if the process has exited or there's no `/proc`.
    pub(crate) fn new(pid: u32) -> Result<Self, Failure> {
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        Ok(Self {
            cpu: cpu_time(pid)?,
            rss_kib: number_after(&status, "VmRSS:").ok_or_else(|| unreadable(pid))?,
            heap_kib: number_after(&status, "RssAnon:").ok_or_else(|| unreadable(pid))?,
            peak_rss_kib: number_after(&status, "VmHWM:").ok_or_else(|| unreadable(pid))?,
        })
    }
}

impl std::ops::AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.cpu += other.cpu;
        self.rss_kib += other.rss_kib;
        self.heap_kib += other.heap_kib;
        self.peak_rss_kib += other.peak_rss_kib;
    }
}

/// Returns how many bytes the process has written to disk since it started.
///
/// # Errors
///
/// Fails if the process has exited or the kernel doesn't track this.
pub(crate) fn written_bytes(pid: u32) -> Result<u64, Failure> {
    let counters = fs::read_to_string(format!("/proc/{pid}/io"))?;
    number_after(&counters, "write_bytes:").ok_or_else(|| unreadable(pid))
}

/// Returns the disk usage of `dir`, including its subdirectories.
///
/// Unreadable files count as zero, because a running server may delete a file at any time.
pub(crate) fn disk_bytes(dir: &Path) -> u64 {
    const BLOCK_BYTES: u64 = 512;
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .map(|entry| match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => disk_bytes(&entry.path()),
            Ok(metadata) => metadata.blocks() * BLOCK_BYTES,
            Err(_) => 0,
        })
        .sum()
}

/// Raises the open file limit to the maximum, both for this process and for the servers it spawns.
pub(crate) fn allow_open_files() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // If this fails, the scenarios that need more files will report it.
    let _ = setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum,
            maximum,
        },
    );
}

pub(crate) fn open_files_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

fn unreadable(pid: u32) -> Failure {
    Failure::broken(format!(
        "failed to read resource usage from /proc/{pid}; the process has probably exited"
    ))
}

/// Reads the process's CPU clock, because `/proc` rounds CPU times to 10 ms.
#[cfg(target_os = "linux")]
fn cpu_time(pid: u32) -> std::io::Result<Duration> {
    let pid = nix::unistd::Pid::from_raw(pid.cast_signed());
    Ok(nix::time::clock_getcpuclockid(pid)?.now()?.into())
}

#[cfg(not(target_os = "linux"))]
fn cpu_time(_pid: u32) -> std::io::Result<Duration> {
    Err(std::io::ErrorKind::Unsupported.into())
}

fn number_after(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_status_parser_finds_memory_fields_by_name() {
        let status = "Name:\tx\nVmHWM:\t   900 kB\nVmRSS:\t   800 kB\n";
        assert_eq!(number_after(status, "VmRSS:"), Some(800));
        assert_eq!(number_after(status, "VmHWM:"), Some(900));
        assert_eq!(number_after(status, "VmSwap:"), None);
    }

    #[test]
    fn reading_usage_succeeds_for_own_process_and_fails_for_missing_one() {
        let usage = Usage::new(std::process::id()).unwrap();
        assert!(usage.rss_kib > 0 && usage.peak_rss_kib >= usage.rss_kib);
        assert!(usage.heap_kib > 0 && usage.heap_kib < usage.rss_kib);
        assert!(usage.cpu > Duration::ZERO);
        assert!(Usage::new(u32::MAX).is_err());
    }
}

//! Reports the process's resource usage and manages its limits. Usage is read from `/proc/self`, so
//! it's only available on Linux.

use std::fs;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The open file limit to ask for when the hard limit is infinite. macOS reports an infinite limit,
/// but may reject anything higher than this.
const OPEN_MAX: u64 = 10_240;

/// The tick rate in `/proc/self/stat`, which is 100 on every Linux platform that Rust supports.
const TICKS_PER_SECOND: f64 = 100.0;

/// The size of a page in `/proc/self/stat`.
const PAGE_BYTES: u64 = 4096;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Usage {
    /// The user and kernel time used since the process started.
    pub(crate) cpu_seconds: f64,
    /// The size of the address space.
    pub(crate) virtual_bytes: u64,
    pub(crate) resident_bytes: u64,
    /// When the process started, in seconds after boot.
    started_after_boot: f64,
}

impl Usage {
    pub(crate) fn now() -> Option<Self> {
        Self::parse(&fs::read_to_string("/proc/self/stat").ok()?)
    }

    /// Parses the contents of `/proc/self/stat`.
    ///
    /// The second field is the executable's name in parentheses. Since the name may contain
    /// anything, we look for the numbers after the last closing parenthesis.
    fn parse(stat: &str) -> Option<Self> {
        let (_, numbers) = stat.rsplit_once(')')?;
        let fields: Vec<&str> = numbers.split_ascii_whitespace().collect();
        // `fields[0]` is field 3 in proc(5).
        let field = |number: usize| {
            fields
                .get(number - 3)
                .and_then(|text| text.parse::<u64>().ok())
        };
        #[expect(clippy::cast_precision_loss, reason = "ticks stay far below 2^52")]
        let seconds = |number: usize| field(number).map(|ticks| ticks as f64 / TICKS_PER_SECOND);
        Some(Self {
            cpu_seconds: seconds(14)? + seconds(15)?,
            started_after_boot: seconds(22)?,
            virtual_bytes: field(23)?,
            resident_bytes: field(24)? * PAGE_BYTES,
        })
    }

    /// Returns when the process started, in seconds since the Unix epoch.
    pub(crate) fn started_at(&self) -> Option<f64> {
        let stat = fs::read_to_string("/proc/stat").ok()?;
        let boot: f64 = stat
            .lines()
            .find_map(|line| line.strip_prefix("btime "))?
            .trim()
            .parse()
            .ok()?;
        Some(boot + self.started_after_boot)
    }
}

/// Returns the resident anonymous memory in bytes. This covers the heap and stacks, but not the
/// binary or other mapped files.
pub(crate) fn anonymous_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"))?;
    let kib: u64 = line.split_ascii_whitespace().next()?.parse().ok()?;
    Some(kib * 1024)
}

/// Returns the number of open files. Linux 6.2 and later report the count directly. On older
/// kernels we have to list the files, which is slow when there are many.
pub(crate) fn open_files() -> Option<usize> {
    const FILES: &str = "/proc/self/fd";
    match fs::metadata(FILES).ok()?.len() {
        0 => Some(fs::read_dir(FILES).ok()?.count()),
        count => usize::try_from(count).ok(),
    }
}

/// Raises the open file limit to the maximum allowed for this process. Even a small cluster has
/// more clients than the typical limit of 1,024 allows.
pub fn raise_open_files() {
    let limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.unwrap_or(OPEN_MAX);
    if limit.current.is_some_and(|current| current < wanted)
        && let Err(error) = setrlimit(
            Resource::Nofile,
            Rlimit {
                current: Some(wanted),
                ..limit
            },
        )
    {
        tracing::warn!(
            %error,
            ?limit,
            "failed to raise the open file limit; this restricts how many clients can connect"
        );
    }
}

/// Returns the limit on open files, or `None` if there's no limit.
pub(crate) fn open_files_max() -> Option<usize> {
    getrlimit(Resource::Nofile).current?.try_into().ok()
}

/// Returns the limit on the address space in bytes, or `u64::MAX` if there's no limit.
pub(crate) fn virtual_bytes_max() -> u64 {
    getrlimit(Resource::As).current.unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_parser_handles_parentheses_and_spaces_in_process_name() {
        let stat = "7 (a) b) (c) R 1 1 1 0 -1 4194304 1 0 0 0 250 50 0 0 20 0 3 0 1200 8192 2 \
            18446744073709551615 1";
        let usage = Usage::parse(stat).expect("a line of numbers");
        let expected = Usage {
            cpu_seconds: 3.0,
            virtual_bytes: 8192,
            resident_bytes: 2 * PAGE_BYTES,
            started_after_boot: 12.0,
        };
        assert_eq!(usage, expected);
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's /proc")]
    fn usage_reports_memory_of_current_process() {
        let usage = Usage::now().expect("a look");
        assert!(usage.resident_bytes > 0 && usage.virtual_bytes > 0);
        assert!(anonymous_bytes().expect("a size") > 0);
        assert!(usage.started_at().expect("a time") > 1.6e9);
        assert!(open_files().expect("a count") > 0);
        assert!(open_files_max().is_none_or(|files| files > 3));
        assert!(virtual_bytes_max() > usage.virtual_bytes);
    }
}

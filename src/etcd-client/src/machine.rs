//! The host name, and a clock that counts the time in which the machine is suspended.

use std::time::Duration;

/// Returns the host name.
#[must_use]
pub fn host_name() -> String {
    #[cfg(unix)]
    {
        let system = rustix::system::uname();
        system.nodename().to_string_lossy().into_owned()
    }
    #[cfg(windows)]
    {
        std::env::var("COMPUTERNAME").unwrap_or_default()
    }
}

/// Returns the time since a fixed moment in the past. It includes the time in which the machine was
/// suspended. On Linux and macOS, tokio's clock does not.
#[must_use]
pub fn uptime() -> Duration {
    #[cfg(unix)]
    {
        use rustix::time::{ClockId, clock_gettime};

        #[cfg(target_os = "linux")]
        const CLOCK: ClockId = ClockId::Boottime;
        #[cfg(not(target_os = "linux"))]
        const CLOCK: ClockId = ClockId::Monotonic;

        clock_gettime(CLOCK).try_into().unwrap_or_default()
    }
    #[cfg(windows)]
    {
        use std::sync::LazyLock;
        use std::time::Instant;

        static START: LazyLock<Instant> = LazyLock::new(Instant::now);
        START.elapsed()
    }
}

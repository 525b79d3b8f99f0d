//! Facts about this machine: its name, and the time since its start.

use std::time::Duration;

use rustix::system::uname;
use rustix::time::{ClockId, clock_gettime};

#[cfg(target_os = "linux")]
const CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const CLOCK: ClockId = ClockId::Monotonic;

/// Returns the host name.
#[must_use]
pub fn host_name() -> String {
    uname().nodename().to_string_lossy().into_owned()
}

/// Returns the time since the machine has started. It includes the time in which the machine was
/// suspended. On Linux, tokio's clock does not.
#[must_use]
pub fn uptime() -> Duration {
    clock_gettime(CLOCK).try_into().unwrap_or_default()
}

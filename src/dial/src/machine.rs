//! The host name, and a clock that counts the time in which the machine is suspended.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

/// Longest time until a sleeper notices that the machine was suspended.
const SLEEP_MAX: Duration = Duration::from_millis(500);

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

/// Waits until [`uptime`] reaches `end`. It sleeps in steps of half a second, because timers stand
/// still while the machine is suspended.
pub async fn sleep_until_uptime(end: Duration) {
    while let Some(remaining) = end.checked_sub(uptime()) {
        tokio::time::sleep(remaining.min(SLEEP_MAX)).await;
    }
}

/// Runs `work` until [`uptime`] reaches `end`. Returns `None` if that comes first. After a pause or
/// a suspension beyond `end`, `work` does not continue.
pub async fn timeout_at_uptime<T>(end: Duration, work: impl Future<Output = T>) -> Option<T> {
    let mut timer = pin!(sleep_until_uptime(end));
    let mut work = pin!(work);
    poll_fn(|context| {
        if uptime() >= end || timer.as_mut().poll(context).is_ready() {
            return Poll::Ready(None);
        }
        work.as_mut().poll(context).map(Some)
    })
    .await
}

//! A disk that responds late or never, for a running process. strace delays its system calls.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::prerequisites::is_available;

/// A stall. It ends on drop, which must come before the test waits for the process.
pub(crate) struct StalledDisk {
    strace: Child,
    pid: u32,
}

impl StalledDisk {
    /// Whether strace may attach to other processes.
    pub(crate) fn is_supported() -> bool {
        let probe = "strace true && { [ $(id -u) = 0 ] || \
            ! grep -qs '[1-3]' /proc/sys/kernel/yama/ptrace_scope; }";
        is_available(
            &["sh", "-c", probe],
            "install strace, and set kernel.yama.ptrace_scope=0",
        )
    }

    /// Delays these system calls of a process by five minutes. The stall begins a moment later.
    pub(crate) fn attach(pid: u32, calls: &str) -> Self {
        Self::with_delay(pid, calls, Duration::from_secs(300))
    }

    /// As [`Self::attach`], with this delay for each call.
    pub(crate) fn with_delay(pid: u32, calls: &str, delay: Duration) -> Self {
        let delay_ms = delay.as_millis();
        let strace = Command::new("strace")
            .args(["--follow-forks", "--output=/dev/null"])
            .arg(format!("--attach={pid}"))
            .arg(format!("--trace={calls}"))
            .arg(format!("--inject={calls}:delay_enter={delay_ms}ms"))
            .stderr(Stdio::null())
            .spawn()
            .expect("strace starts");
        Self { strace, pid }
    }

    /// Whether strace has attached to each thread of the process.
    pub(crate) fn has_begun(&self) -> bool {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.pid));
        threads.expect("a running process").flatten().all(|thread| {
            std::fs::read_to_string(thread.path().join("status"))
                .is_ok_and(|status| !status.contains("TracerPid:\t0\n"))
        })
    }
}

impl Drop for StalledDisk {
    fn drop(&mut self) {
        let _ = self.strace.kill();
        let _ = self.strace.wait();
    }
}

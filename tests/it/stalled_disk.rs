//! A disk that does not respond, for a running process. strace delays its system calls.

use std::process::{Child, Command, Stdio};

use crate::prerequisites::is_available;

/// A stall. It ends on drop, which must come before the test waits for the process.
pub(crate) struct StalledDisk(Child);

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
    pub(crate) fn of(pid: u32, calls: &str) -> Self {
        let strace = Command::new("strace")
            .args(["--follow-forks", "--output=/dev/null"])
            .arg(format!("--attach={pid}"))
            .arg(format!("--trace={calls}"))
            .arg(format!("--inject={calls}:delay_enter=300s"))
            .stderr(Stdio::null())
            .spawn();
        Self(strace.expect("strace starts"))
    }
}

impl Drop for StalledDisk {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

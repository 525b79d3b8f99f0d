//! Sends signals to the user's program and all of its descendants.
//!
//! Signaling a process group isn't enough. In a terminal the program doesn't have its own group,
//! and tools like `timeout` create new groups. So we signal the program's group if it leads one,
//! and we also signal each descendant outside that group.

use std::collections::VecDeque;
use std::fs::{read, read_dir, read_to_string};
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, getpgid, getpid, kill_process, kill_process_group, test_kill_process,
    test_kill_process_group, wait, waitpid,
};

/// How often to poll processes that can exit without us getting a signal.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(crate) struct ProcessTree {
    /// The program's process ID. This is `None` if we don't know it, or if the program and its
    /// group are both gone and the ID may have been reused.
    program: Option<Pid>,
    /// This process's children that have nothing to do with the program. Any other child belongs to
    /// the program. This is `None` if we aren't adopting orphans.
    unrelated: Option<Vec<Pid>>,
    /// The session that this process was in when it started adopting orphans.
    first_session: Option<i32>,
    /// Whether to leave out processes that have called `setsid`, along with their descendants.
    spares_daemons: bool,
}

impl ProcessTree {
    /// Returns the tree of a program that has no watchdog. It won't include orphans in other
    /// process groups.
    pub(crate) const fn abandoned(program: Pid) -> Self {
        Self {
            program: Some(program),
            unrelated: None,
            first_session: None,
            spares_daemons: false,
        }
    }

    /// Makes this process a subreaper, and returns a tree of all the children it gains from now on.
    ///
    /// On systems other than Linux, the tree only includes orphans that are in the program's
    /// process group.
    pub(crate) fn adopting() -> Self {
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(Some(getpid()));
        Self {
            program: None,
            // We may already have children, because they survive an `exec`. The `tee` in
            // `> >(tee log)` is one example.
            unrelated: Some(children(getpid())),
            first_session: session(getpid()),
            spares_daemons: false,
        }
    }

    /// Removes daemons from the tree, including any processes that become daemons later.
    pub(crate) const fn spare_daemons(&mut self) {
        self.spares_daemons = true;
    }

    pub(crate) const fn set_program(&mut self, program: Option<Pid>) {
        self.program = program;
    }

    /// Reaps any adopted processes that have exited, discarding their exit statuses.
    pub(crate) fn reap(&mut self) {
        for pid in self.adopted() {
            let _ = waitpid(Some(pid), WaitOptions::NOHANG);
        }
        self.refresh();
    }

    /// Forgets the program's ID once there's no longer a process or group with that ID.
    pub(crate) fn refresh(&mut self) {
        if self.group().is_none() {
            self.program = self.program.filter(|&pid| test_kill_process(pid).is_ok());
        }
    }

    /// Returns the process group that the program created, if any. The group may outlive the
    /// program.
    pub(crate) fn group(&self) -> Option<Pid> {
        self.program
            .filter(|&pid| test_kill_process_group(pid).is_ok())
    }

    /// Sends `signal` to each process once. A child that starts at the same time may be missed.
    pub(crate) fn send(&self, signal: Signal) {
        let processes = self.processes();
        let group = self.group();
        if let Some(group) = group {
            let _ = kill_process_group(group, signal);
        }
        for pid in processes {
            if group.is_none_or(|group| getpgid(Some(pid)) != Ok(group)) {
                let _ = kill_process(pid, signal);
            }
        }
    }

    /// Returns `true` if there are still any processes that this user is allowed to signal.
    pub(crate) fn has_survivors(&self) -> bool {
        let exists = |pid| test_kill_process(pid).is_ok();
        self.group().is_some() || self.processes().into_iter().any(exists)
    }

    /// Returns the ID and name of each process. This only works on Linux.
    pub(crate) fn names(&self) -> Vec<(Pid, String)> {
        let name = |pid: Pid| {
            let name = read(format!("/proc/{}/comm", pid.as_raw_nonzero())).ok()?;
            Some((
                pid,
                String::from_utf8_lossy(name.trim_ascii_end()).into_owned(),
            ))
        };
        self.processes().into_iter().filter_map(name).collect()
    }

    /// Lists the processes with parents ahead of their children. If we signaled a child first, a
    /// script could see that step die and move on to the next one.
    fn processes(&self) -> Vec<Pid> {
        let adopted = self.adopted();
        let mut pending: VecDeque<Pid> = self.program.into_iter().chain(adopted).collect();
        let mut found = Vec::new();
        while let Some(pid) = pending.pop_front() {
            if !found.contains(&pid) && !self.spares(pid) {
                found.push(pid);
                pending.extend(children(pid));
            }
        }
        found
    }

    /// Returns `true` if we're sparing daemons and `pid` has left the program's session. That's
    /// either our current session or, in a terminal, the one we left after spawning the program.
    fn spares(&self, pid: Pid) -> bool {
        self.spares_daemons && ![self.first_session, session(getpid())].contains(&session(pid))
    }

    fn adopted(&self) -> Vec<Pid> {
        let Some(unrelated) = &self.unrelated else {
            return Vec::new();
        };
        let mut adopted = children(getpid());
        adopted.retain(|pid| !unrelated.contains(pid));
        adopted
    }
}

/// Returns `true` only if it's certain that none of this process's descendants are left, whoever
/// they belong to. Call this after [`ProcessTree::adopting`]. It may reap a child.
///
/// A subreaper inherits every orphan below it, so as long as it has a descendant, it has a child.
pub(crate) fn has_no_descendants() -> bool {
    #[cfg(target_os = "linux")]
    let is_subreaper = matches!(rustix::process::child_subreaper(), Ok(Some(_)));
    #[cfg(not(target_os = "linux"))]
    let is_subreaper = false;
    is_subreaper && matches!(wait(WaitOptions::NOHANG), Err(Errno::CHILD))
}

/// Returns the ID of a process's session. This only works on Linux. See `proc_pid_stat(5)`.
///
/// We can't use rustix's `getsid`, which assumes a nonzero result. The ID is zero if the session
/// leader is outside our PID namespace.
fn session(pid: Pid) -> Option<i32> {
    let stat = read(format!("/proc/{}/stat", pid.as_raw_nonzero())).ok()?;
    // The process name may contain any bytes, including spaces and parentheses.
    let after_name = stat.rsplit(|byte| *byte == b')').next()?;
    let mut fields = str::from_utf8(after_name).ok()?.split_whitespace();
    fields.nth(3)?.parse().ok()
}

/// Returns the children of `parent`. This only works on Linux. See `proc_tid_children(5)`.
fn children(parent: Pid) -> Vec<Pid> {
    let Ok(threads) = read_dir(format!("/proc/{}/task", parent.as_raw_nonzero())) else {
        return Vec::new();
    };
    let lists: Vec<String> = threads
        .flatten()
        .filter_map(|thread| read_to_string(thread.path().join("children")).ok())
        .collect();
    lists
        .iter()
        .flat_map(|list| list.split_whitespace())
        .filter_map(|pid| pid.parse::<i32>().ok().and_then(Pid::from_raw))
        .collect()
}

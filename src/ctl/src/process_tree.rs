//! A user's command with its descendants, as the target of signals.
//!
//! A process group alone does not cover them. In a terminal, the command has no group of its own.
//! And programs such as `timeout` start new groups. So a signal goes to each known descendant, and
//! to each group that one of them has started.

use std::collections::VecDeque;
use std::fs::{read_dir, read_to_string};
use std::time::Duration;

use rustix::process::{
    Pid, Signal, getpgid, kill_process, kill_process_group, test_kill_process,
    test_kill_process_group,
};

/// Interval of the checks for processes whose end sends no signal here.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The processes of a command.
pub(crate) struct ProcessTree {
    /// The results of the last search, parents first. Only this list leads to an orphan.
    pub(crate) known: Vec<Pid>,
}

impl ProcessTree {
    /// Adds new descendants. Forgets those that have ended, because the system reuses their ids.
    pub(crate) fn refresh(&mut self) {
        self.search(|_| {});
    }

    /// Sends a signal to all processes, once to each.
    pub(crate) fn send(&mut self, signal: Signal) {
        // A stopped process cannot start a child that the search would miss.
        self.search(|pid| {
            let _ = kill_process(pid, Signal::STOP);
        });
        for &pid in &self.known {
            let _ = kill_process_group(pid, signal);
            if !self.is_in_known_group(pid) {
                let _ = kill_process(pid, signal);
            }
        }
        // Children continue first, so that no shell sees a stopped job.
        for &pid in self.known.iter().rev() {
            let _ = kill_process(pid, Signal::CONT);
        }
    }

    /// Whether a known process or group still exists.
    pub(crate) fn has_survivors(&self) -> bool {
        self.known.iter().any(|&pid| exists(pid))
    }

    fn is_in_known_group(&self, pid: Pid) -> bool {
        getpgid(Some(pid)).is_ok_and(|group| self.known.contains(&group))
    }

    /// Calls `visit` with each process before it reads the children of that process.
    fn search(&mut self, visit: impl Fn(Pid)) {
        let mut pending = VecDeque::from(std::mem::take(&mut self.known));
        while let Some(pid) = pending.pop_front() {
            if !self.known.contains(&pid) && exists(pid) {
                visit(pid);
                self.known.push(pid);
                pending.extend(children(pid));
            }
        }
    }
}

/// Whether a process or a group has this id. A group can outlive its leader.
fn exists(pid: Pid) -> bool {
    test_kill_process(pid).is_ok() || test_kill_process_group(pid).is_ok()
}

/// Returns the child processes of a process. Only Linux lists them: `proc_tid_children(5)`.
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

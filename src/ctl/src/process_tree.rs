//! A user's command with its descendants, as the target of signals.
//!
//! Outside a terminal, they form a process group, and each signal goes to the whole group. In a
//! terminal they stay in the foreground group, because only that group may read from the keyboard.
//! There a signal goes to each descendant of the command.

use std::fs::{read_dir, read_to_string};
use std::time::Duration;

use rustix::process::{
    Pid, Signal, kill_process, kill_process_group, test_kill_process, test_kill_process_group,
};

/// Interval of the checks for processes whose end sends no signal here.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The processes of a command.
pub(crate) struct ProcessTree {
    pub(crate) root: Pid,
    /// Whether the root leads a process group.
    pub(crate) is_group: bool,
    /// The processes without a group that got SIGTERM. If their parent ends, no search finds them.
    terminated: Vec<Pid>,
}

impl ProcessTree {
    pub(crate) const fn new(root: Pid, is_group: bool) -> Self {
        Self {
            root,
            is_group,
            terminated: Vec::new(),
        }
    }

    /// Sends a signal to all processes.
    pub(crate) fn send(&mut self, signal: Signal) {
        if self.is_group {
            let _ = kill_process_group(self.root, signal);
            return;
        }
        let signalled = signal_trees([&[self.root], &self.terminated[..]].concat(), signal);
        if signal == Signal::TERM {
            self.terminated = signalled;
        }
    }

    /// Whether a process has survived SIGTERM so far.
    pub(crate) fn has_survivors(&self) -> bool {
        if self.is_group {
            return test_kill_process_group(self.root).is_ok();
        }
        self.terminated
            .iter()
            .any(|&pid| test_kill_process(pid).is_ok())
    }
}

/// Sends a signal to processes and their descendants, and returns them all.
fn signal_trees(mut pending: Vec<Pid>, signal: Signal) -> Vec<Pid> {
    let mut found = Vec::new();
    while let Some(pid) = pending.pop() {
        if !found.contains(&pid) {
            // A stopped process cannot start a child that this search would miss.
            let _ = kill_process(pid, Signal::STOP);
            found.push(pid);
            pending.extend(children(pid));
        }
    }
    for &pid in &found {
        let _ = kill_process(pid, signal);
        let _ = kill_process(pid, Signal::CONT);
    }
    found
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

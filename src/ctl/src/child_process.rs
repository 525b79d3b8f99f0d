//! Child process that runs a user's command while this program holds a lock or a message for it.
//!
//! Outside a terminal, the command and its own child processes form a process group, and each
//! signal goes to the whole group. In a terminal they stay in the foreground group, because only
//! that group may read from the keyboard. There a signal goes to each descendant of the command.

use std::fs::{read_dir, read_to_string};
use std::io::IsTerminal;
use std::time::Duration;

use rustix::process::{
    Pid, Signal, kill_process, kill_process_group, test_kill_process, test_kill_process_group,
};
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use crate::exit::Exit;
use crate::interrupts::Interrupts;

/// Maximum time that a command has to end after SIGTERM. Then it gets SIGKILL.
const GRACE: Duration = Duration::from_secs(3);

/// Interval of the checks for a command's child processes, whose end sends no signal here.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A command that was started.
pub(crate) struct ChildProcess {
    pub(crate) child: Child,
    pid: Option<Pid>,
    is_group: bool,
    /// The processes without a group that got SIGTERM. If their parent ends, no search finds them.
    terminated: Vec<Pid>,
    interrupts: Interrupts,
}

impl ChildProcess {
    /// Starts a command. It is killed when this value is dropped.
    pub(crate) fn start(command: &mut Command) -> Result<Self, Exit> {
        let interrupts = Interrupts::watch()?;
        let is_group = !std::io::stdin().is_terminal();
        if is_group {
            command.process_group(0);
        }
        let program = command
            .as_std()
            .get_program()
            .to_string_lossy()
            .into_owned();
        let hint = if program.contains(' ') {
            "; for a command line, use: sh -c '...'"
        } else {
            ""
        };
        let failed = |error| Exit::failed(format!("{program}: {error}{hint}"));
        let child = command.kill_on_drop(true).spawn().map_err(failed)?;
        let pid = child
            .id()
            .and_then(|pid| i32::try_from(pid).ok())
            .and_then(Pid::from_raw);
        Ok(Self {
            child,
            pid,
            is_group,
            terminated: Vec::new(),
            interrupts,
        })
    }

    /// Waits until the command ends. SIGTERM, SIGHUP and SIGINT are forwarded to it. After SIGTERM,
    /// its child processes end too.
    pub(crate) async fn wait(&mut self) -> Result<(), Exit> {
        let mut is_terminated = false;
        let status = loop {
            let signal = tokio::select! {
                status = self.child.wait() => break status,
                signal = self.interrupts.next() => signal,
            };
            is_terminated |= signal == Signal::TERM;
            // In a terminal, the kernel sends SIGINT to the command as well.
            if self.is_group || signal != Signal::INT {
                self.send(signal);
            }
        };
        if is_terminated {
            self.end_within(GRACE).await;
        }
        Exit::from_status(status.map_err(|error| Exit::io(&error))?)
    }

    /// Ends the command, because the lock or the message that it needs is lost. Another client can
    /// get it after `free_in`. The command ends before that.
    pub(crate) async fn stop(mut self, free_in: Duration) {
        self.send(Signal::TERM);
        self.end_within(GRACE.min(free_in / 10 * 9)).await;
    }

    /// Waits for the command and its child processes, and kills those that outlast `grace`.
    async fn end_within(&mut self, grace: Duration) {
        let ended = async {
            let _ = self.child.wait().await;
            while self.has_processes() {
                sleep(POLL_INTERVAL).await;
            }
        };
        if timeout(grace, ended).await.is_err() {
            self.send(Signal::KILL);
            // A signal takes effect later, and the caller now lets the next client in.
            let _ = self.child.wait().await;
        }
    }

    fn has_processes(&self) -> bool {
        match self.pid {
            Some(pid) if self.is_group => test_kill_process_group(pid).is_ok(),
            _ => self
                .terminated
                .iter()
                .any(|&pid| test_kill_process(pid).is_ok()),
        }
    }

    /// Sends a signal to the command and its child processes.
    fn send(&mut self, signal: Signal) {
        let Some(pid) = self.pid else { return };
        if self.is_group {
            let _ = kill_process_group(pid, signal);
            return;
        }
        let signalled = signal_trees([&[pid], &self.terminated[..]].concat(), signal);
        if signal == Signal::TERM {
            self.terminated = signalled;
        }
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

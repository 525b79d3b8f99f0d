//! Child process that runs a user's command while this program holds a lock or a message for it.

use std::io::IsTerminal;
use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use rustix::process::{Pid, Signal};
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use crate::exit::Exit;
use crate::interrupts::Interrupts;
use crate::process_tree::{POLL_INTERVAL, ProcessTree};
use crate::watchdog::Watchdog;

/// Maximum time that a command has to end after SIGTERM. Then it gets SIGKILL.
const GRACE: Duration = Duration::from_secs(3);

/// Interval of the searches for descendants. Ctrl-C can end their parent before this program reacts.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);

/// A command that was started.
pub(crate) struct ChildProcess {
    pub(crate) child: Child,
    processes: ProcessTree,
    /// Whether the command leads a process group.
    is_group: bool,
    watchdog: Option<Watchdog>,
    interrupts: Interrupts,
}

impl ChildProcess {
    /// Starts a command. It is killed when this value is dropped.
    pub(crate) fn start(command: &mut Command) -> Result<Self, Exit> {
        let interrupts = Interrupts::watch()?;
        // Only the foreground group may read from the keyboard.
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
            .and_then(Pid::from_raw)
            .expect("a process has an id until it is awaited");
        Ok(Self {
            child,
            processes: ProcessTree { known: vec![pid] },
            is_group,
            watchdog: None,
            interrupts,
        })
    }

    /// Starts a command that also ends if this program is killed. It then ends within `free_in`.
    pub(crate) fn start_with_watchdog(
        command: &mut Command,
        free_in: Duration,
    ) -> Result<Self, Exit> {
        let failed = |error| Exit::failed(format!("could not start the watchdog: {error}"));
        let mut watchdog = Watchdog::start(grace_within(free_in)).map_err(failed)?;
        let mut running = Self::start(command)?;
        watchdog.arm(&running.processes).map_err(failed)?;
        running.watchdog = Some(watchdog);
        Ok(running)
    }

    /// Waits until the command ends. SIGTERM, SIGHUP and SIGINT are forwarded to it. After a signal,
    /// its child processes end with it.
    pub(crate) async fn wait(&mut self) -> Result<(), Exit> {
        let mut last_signal = None;
        let status = loop {
            tokio::select! {
                biased;
                signal = self.interrupts.next() => {
                    last_signal = Some(signal);
                    // In a terminal, the kernel sends SIGINT to the command as well.
                    if self.is_group || signal != Signal::INT {
                        self.send(signal);
                    }
                }
                status = self.child.wait() => break status.map_err(|error| Exit::io(&error))?,
                () = sleep(SEARCH_INTERVAL) => {
                    self.processes.refresh();
                    self.update_watchdog();
                }
            }
        };
        if last_signal.is_some() || status.signal().is_some() {
            // Background jobs ignore SIGINT, and `nohup` ignores SIGHUP.
            if last_signal != Some(Signal::TERM) {
                self.send(Signal::TERM);
            }
            self.end_within(GRACE).await;
        }
        Exit::from_status(status)
    }

    /// Ends the command, because the lock or the message that it needs is lost. Another client can
    /// get it after `free_in`. The command ends before that.
    pub(crate) async fn stop(mut self, free_in: Duration) {
        if let Some(watchdog) = &mut self.watchdog {
            // No time is left for a second grace.
            watchdog.grace = Duration::ZERO;
        }
        self.send(Signal::TERM);
        self.end_within(grace_within(free_in)).await;
    }

    /// Ends the command and its child processes: with SIGTERM, and after `grace` with SIGKILL.
    pub(crate) async fn terminate(mut self, grace: Duration) {
        self.send(Signal::TERM);
        self.end_within(grace).await;
    }

    fn send(&mut self, signal: Signal) {
        self.processes.send(signal);
        self.update_watchdog();
    }

    fn update_watchdog(&mut self) {
        if let Some(watchdog) = &mut self.watchdog {
            // If the watchdog is gone, this program still ends the command.
            let _ = watchdog.arm(&self.processes);
        }
    }

    /// Waits for the command and its child processes, and kills those that outlast `grace`.
    async fn end_within(&mut self, grace: Duration) {
        let ended = async {
            let _ = self.child.wait().await;
            while self.processes.has_survivors() {
                sleep(POLL_INTERVAL).await;
            }
        };
        if timeout(grace, ended).await.is_err() {
            self.processes.send(Signal::KILL);
            // A signal takes effect later, and the caller now lets the next client in.
            let _ = self.child.wait().await;
        }
    }
}

/// The time between SIGTERM and SIGKILL, if another client can take over after `free_in`.
fn grace_within(free_in: Duration) -> Duration {
    GRACE.min(free_in / 10 * 9)
}

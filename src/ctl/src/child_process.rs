//! Child process that runs a user's command while this program holds a lock or a message for it.
//!
//! Outside a terminal, the command and its own child processes form a process group, and each
//! signal goes to the whole group. In a terminal they stay in the foreground group, because only
//! that group may read from the keyboard.

use std::io::IsTerminal;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use crate::exit::Exit;
use crate::interrupts::Interrupts;

/// Maximum time that a command has to end after SIGTERM. Then it gets SIGKILL.
const GRACE: Duration = Duration::from_secs(3);

/// A command that was started.
pub(crate) struct ChildProcess {
    pub(crate) child: Child,
    pid: Option<Pid>,
    is_group: bool,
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
            interrupts,
        })
    }

    /// Waits until the command ends. SIGTERM, SIGHUP and SIGINT are forwarded to it.
    pub(crate) async fn wait(&mut self) -> Result<(), Exit> {
        loop {
            let signal = tokio::select! {
                status = self.child.wait() =>
                    return Exit::of_status(status.map_err(|error| Exit::io(&error))?),
                signal = self.interrupts.next() => signal,
            };
            // In a terminal, the kernel sends SIGINT to the command as well.
            if self.is_group || signal != Signal::INT {
                self.send(signal);
            }
        }
    }

    /// Ends the command, because the lock or the message that it needs is lost. Another client can
    /// get it after `free_in`. The command ends before that.
    pub(crate) async fn stop(mut self, free_in: Duration) {
        self.send(Signal::TERM);
        let _ = timeout(GRACE.min(free_in / 10 * 9), self.child.wait()).await;
        self.send(Signal::KILL);
        // A signal takes effect later, and the caller now lets the next client in.
        let _ = self.child.wait().await;
    }

    /// Sends a signal to the command. Does nothing if the command has ended.
    fn send(&self, signal: Signal) {
        let Some(pid) = self.pid else { return };
        let _ = if self.is_group {
            kill_process_group(pid, signal)
        } else {
            kill_process(pid, signal)
        };
    }
}

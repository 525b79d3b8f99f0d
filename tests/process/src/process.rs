//! A child process with a log file. It gets signals by its process id, and ends with its owner.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use testkit::{Poller, TIMEOUT};

/// Interval between two checks for the exit. It is the resolution of the benchmark's stop times.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(1);

const LOG_TAIL_LINES: usize = 30;

/// A process that can be started again after it has ended. A drop kills it, and prints the end of
/// its log if the test has failed.
pub struct Process {
    child: Option<Child>,
    log: PathBuf,
}

impl Process {
    /// Returns a process that does not run yet, and empties its log file.
    pub fn new(log: PathBuf) -> Self {
        let _ = fs::remove_file(&log);
        Self { child: None, log }
    }

    /// Starts the command, and appends its output to the log.
    ///
    /// # Errors
    /// The log cannot be opened, or the program cannot run.
    pub fn spawn(&mut self, command: &mut Command) -> io::Result<()> {
        self.spawn_logging_stderr(command.stdout(self.open_log()?))
    }

    /// Whether the process was started, and has been neither killed nor awaited since.
    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }

    /// Returns the process id.
    pub fn pid(&self) -> u32 {
        self.child().id()
    }

    /// Stops the process with SIGTERM, and returns its exit status.
    pub async fn stop(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.ended().await
    }

    /// Kills the process, as a crash would.
    pub fn kill(&mut self) {
        let mut child = self.child.take().expect("a running process");
        child.kill().expect("a child can be killed");
        child.wait().expect("a child can be awaited");
    }

    /// Freezes the process. Its connections stay open, as those of a machine without power do.
    pub fn freeze(&self) {
        self.signal(Signal::STOP);
        // On a busy machine, the other threads go on until the first one has received the signal.
        while has_active_thread(self.pid()) {
            std::thread::yield_now();
        }
    }

    /// Lets a frozen process continue.
    pub fn thaw(&self) {
        self.signal(Signal::CONT);
    }

    /// Sends a signal, and does not wait for its effect.
    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(self.child()), signal).expect("the process exists");
    }

    /// Waits until the process has ended, and returns its exit status.
    pub async fn ended(&mut self) -> ExitStatus {
        let status = self.ended_within(TIMEOUT).await;
        status.expect("the process ends in time")
    }

    /// As [`Self::ended`], but returns `None` if the process still runs after `timeout`.
    pub async fn ended_within(&mut self, timeout: Duration) -> Option<ExitStatus> {
        let deadline = Instant::now() + timeout;
        while !self.has_ended() && Instant::now() < deadline {
            tokio::time::sleep(EXIT_POLL_INTERVAL).await;
        }
        let status = self.exit_status()?;
        self.child = None;
        Some(status)
    }

    /// Whether the process has ended by itself.
    pub fn has_ended(&mut self) -> bool {
        self.exit_status().is_some()
    }

    /// Waits until the log contains a text.
    pub async fn logged(&self, text: &str) {
        let poller = Poller::start();
        while self.has_logged(text) == 0 {
            poller.wait(&format!("the log has no {text:?}")).await;
        }
    }

    /// Returns how often the log contains a text.
    pub fn has_logged(&self, text: &str) -> usize {
        self.output().matches(text).count()
    }

    /// Returns the last lines of the log.
    pub fn log_tail(&self) -> String {
        let log = self.output();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n")
    }

    /// Returns the whole log, since the first start.
    pub fn output(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    pub(crate) fn spawn_logging_stderr(&mut self, command: &mut Command) -> io::Result<()> {
        assert!(!self.is_running(), "{command:?} runs already");
        command.stdin(Stdio::null()).stderr(self.open_log()?);
        self.child = Some(command.spawn()?);
        Ok(())
    }

    pub(crate) fn exit_status(&mut self) -> Option<ExitStatus> {
        let child = self.child.as_mut().expect("a running process");
        child.try_wait().expect("a child can be awaited")
    }

    fn child(&self) -> &Child {
        self.child.as_ref().expect("a running process")
    }

    fn open_log(&self) -> io::Result<File> {
        File::options().create(true).append(true).open(&self.log)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.is_running() {
            self.kill();
        }
        if std::thread::panicking() {
            eprintln!("--- {}:\n{}", self.log.display(), self.log_tail());
        }
    }
}

/// Whether `/proc` shows a thread of the process that has neither stopped nor ended.
fn has_active_thread(pid: u32) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else {
        return false;
    };
    threads.flatten().any(|thread| {
        let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        // The state follows the name of the thread, which is in parentheses.
        stat.rsplit_once(") ")
            .is_none_or(|(_, state)| !state.starts_with(['T', 'Z']))
    })
}

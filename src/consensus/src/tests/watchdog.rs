//! Fails the test run if a test gets stuck.
//!
//! Tokio's timeouts can't help when a task loops without yielding. That task may keep the timers
//! from firing, and even if the test does fail, the runtime waits for the task forever.

use std::io::Write;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;
use std::{io, process, thread};

/// Far longer than any test takes, even on an overloaded machine.
const TIMEOUT: Duration = Duration::from_secs(300);

thread_local! {
    /// Each test runs on its own thread, so this is only dropped after the test's runtime is.
    static RUNNING: Sender<()> = spawn_watchdog();
}

/// Starts watching the current test, unless it's already being watched.
pub(super) fn watch() {
    RUNNING.with(|_| ());
}

fn spawn_watchdog() -> Sender<()> {
    let test = thread::current().name().unwrap_or("a test").to_owned();
    let (running, finished) = mpsc::channel();
    thread::spawn(move || {
        if finished.recv_timeout(TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            // The test harness would capture `eprintln!`, and we exit before it prints anything.
            let _ = writeln!(
                io::stderr(),
                "{test} is stuck after {TIMEOUT:?}; a task may be looping without yielding"
            );
            process::exit(1);
        }
    });
    running
}

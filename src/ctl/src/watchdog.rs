//! A process that stops a user's command if this program is killed. Otherwise the command would
//! keep running beside the next holder of its lock.
//!
//! The watchdog is this program with a special argument. It reads orders from a pipe, and executes
//! the last one when the pipe closes. Linux's `PR_SET_PDEATHSIG` would not reach the descendants of
//! the command, and would give it no grace.

use std::io::{self, PipeWriter, Write};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, getppid};

use crate::interrupts::Interrupts;
use crate::process_tree::{POLL_INTERVAL, ProcessTree};

const ARGUMENT: &str = "--internal-watchdog";

/// Longest wait for the wrapper's exit after its pipe has closed.
const EXIT_WAIT_MAX: Duration = Duration::from_millis(500);

/// One line of JSON: the ids of the known processes, and their grace.
type Order = (Vec<u32>, Duration);

/// A running watchdog. A drop ends it, without a signal to the command.
pub(crate) struct Watchdog {
    process: Child,
    orders: PipeWriter,
    last_order: Order,
    /// The time between SIGTERM and SIGKILL in the next order.
    pub(crate) grace: Duration,
}

impl Watchdog {
    pub(crate) fn start(grace: Duration) -> io::Result<Self> {
        let (input, orders) = io::pipe()?;
        let process = Command::new(own_program().ok_or(io::ErrorKind::NotFound)?)
            .arg0("quorate")
            .arg(ARGUMENT)
            // A signal to the group of this program must not reach it.
            .process_group(0)
            .stdin(input)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        Ok(Self {
            process,
            orders,
            last_order: Order::default(),
            grace,
        })
    }

    /// Orders SIGTERM for the processes, and SIGKILL after the grace.
    pub(crate) fn arm(&mut self, processes: &ProcessTree) -> io::Result<()> {
        let id = |pid: &Pid| pid.as_raw_nonzero().get().cast_unsigned();
        let order: Order = (processes.known.iter().map(id).collect(), self.grace);
        if order != self.last_order {
            let line = serde_json::to_string(&order)? + "\n";
            self.orders.write_all(line.as_bytes())?;
            self.last_order = order;
        }
        Ok(())
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Runs the watchdog of `lock` or `elect`, if this process was started as one. Call it first in
/// `main`.
#[must_use]
pub fn run_if_watchdog() -> Option<ExitCode> {
    if std::env::args_os().nth(1)? != ARGUMENT {
        return None;
    }
    let wrapper = getppid();
    // A supervisor may signal all processes, and later kill only the wrapper. With these handlers,
    // the signals have no effect here.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build();
    let _ignored = runtime
        .as_ref()
        .map(|runtime| runtime.block_on(async { Interrupts::watch() }));
    if let Some((mut processes, grace)) = last_order() {
        let began = Instant::now();
        // The pipe closes before the exit is complete, and `send` stops processes for a moment. If
        // the exit orphans a group with a stopped process, that group gets SIGHUP: `_exit(2)`.
        while getppid() == wrapper && began.elapsed() < EXIT_WAIT_MAX.min(grace / 2) {
            std::thread::sleep(POLL_INTERVAL);
        }
        processes.send(Signal::TERM);
        while processes.has_survivors() {
            if began.elapsed() >= grace {
                processes.send(Signal::KILL);
                break;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    Some(ExitCode::SUCCESS)
}

/// Waits until the pipe closes.
fn last_order() -> Option<(ProcessTree, Duration)> {
    let lines = io::stdin().lines().map_while(Result::ok);
    // A kill can cut the last line.
    let (ids, grace): Order = lines
        .filter_map(|line| serde_json::from_str(&line).ok())
        .last()?;
    let known = ids
        .into_iter()
        .filter_map(|id| Pid::from_raw(i32::try_from(id).ok()?))
        .collect();
    Some((ProcessTree { known }, grace))
}

/// A path or a name by which this process can start its own program again.
#[must_use]
pub fn own_program() -> Option<PathBuf> {
    // Only this link still leads to the running version after an upgrade has replaced the file.
    let link = PathBuf::from("/proc/self/exe");
    if link.exists() {
        return Some(link);
    }
    // On Linux, `current_exe` needs `/proc` too. The name from the command line remains valid,
    // because this program changes neither its working directory nor `PATH`.
    std::env::current_exe()
        .ok()
        .or_else(|| std::env::args_os().next().map(PathBuf::from))
}

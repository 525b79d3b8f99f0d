//! Implements the supervisor and worker processes that perform a schema check.

use std::ffi::OsStr;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitCode};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{env, fs, io, thread};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use rustix::process::{Resource, Rlimit, Signal, setrlimit};

use super::protocol::{self, Limits, Request, Response, SUPERVISOR_ARGUMENT, WORKER_ARGUMENT};
use super::validation;
use crate::error::SchemaError;

/// How often the worker compares its resource usage with its limits.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The stack size of the validation thread. The library recurses for each subschema and reference.
const STACK_BYTES: usize = 16 * 1024 * 1024;

/// The number of `ru_maxrss` units in one MiB. macOS reports bytes, while other systems report KiB.
const RSS_PER_MIB: i64 = if cfg!(target_vendor = "apple") {
    1024 * 1024
} else {
    1024
};

/// Runs a schema check if this process was spawned by a [`Checker`](super::Checker). Otherwise,
/// returns `None`.
///
/// `main` must call this first and return the exit code immediately, because exiting is the only
/// way to stop a check that has exceeded its limits.
pub fn run_if_checker() -> Option<ExitCode> {
    let mut arguments = env::args_os();
    let program = arguments.next()?;
    let result = match arguments.next()?.to_str()? {
        SUPERVISOR_ARGUMENT => supervise(&program),
        WORKER_ARGUMENT => work(),
        _ => return None,
    };
    Some(result.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS))
}

fn supervise(program: &OsStr) -> io::Result<()> {
    // Disable core dumps, since a dump of the worker would contain the items. A sandbox may forbid
    // this call, so we ignore any error.
    let no_core_dump = Rlimit {
        current: Some(0),
        maximum: Some(0),
    };
    let _ = setrlimit(Resource::Core, no_core_dump);

    let status = Command::new(program).arg(WORKER_ARGUMENT).status()?;
    match status.signal().and_then(Signal::from_named_raw) {
        Some(Signal::ABORT | Signal::SEGV | Signal::BUS) => {
            let reason = "schema validation ran out of stack space or memory; use fewer nested subschemas \
                 and references";
            protocol::send(
                io::stdout(),
                &Response::Err(SchemaError::over_limit(reason)),
            )
        }
        _ if status.success() => Ok(()),
        _ => Err(io::Error::other("the schema validation process failed")),
    }
}

fn work() -> io::Result<()> {
    // A check can overshoot its limit between polls. If that fills the cgroup, we want the OOM
    // killer to pick this process rather than the member. The file only exists on Linux, so we
    // ignore any error.
    let _ = fs::write("/proc/self/oom_score_adj", "1000");

    let request: Request = protocol::receive(io::stdin().lock())?;
    let limits = request.limits;
    // This thread finishes when stdin closes, which happens when the member stops waiting or is
    // killed. That ends the loop below, so the worker never outlives the member.
    let input = thread::Builder::new().spawn(|| io::copy(&mut io::stdin(), &mut io::sink()))?;
    let (sender, receiver) = mpsc::sync_channel(1);
    thread::Builder::new()
        .stack_size(STACK_BYTES)
        .spawn(move || sender.send(validation::validate(&request)))?;

    while !input.is_finished() {
        match receiver.recv_timeout(POLL_INTERVAL) {
            Ok(response) => return protocol::send(io::stdout(), &response),
            Err(RecvTimeoutError::Disconnected) => {
                return Err(io::Error::other("schema validation panicked"));
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
        if let Some(limit) = exceeded(limits)? {
            let reason =
                format!("schema validation exceeded its limit of {limit}; simplify the schema");
            return protocol::send(
                io::stdout(),
                &Response::Err(SchemaError::over_limit(reason)),
            );
        }
    }
    Ok(())
}

/// Returns a description of the limit that has been exceeded, if any.
fn exceeded(limits: Limits) -> io::Result<Option<String>> {
    let usage = getrusage(UsageWho::RUSAGE_SELF)?;
    if usage.max_rss() > i64::from(limits.memory_mib) * RSS_PER_MIB {
        let limit = format!("{} MiB of memory on this member", limits.memory_mib);
        return Ok(Some(limit));
    }
    let cpu_ms = (usage.user_time() + usage.system_time()).num_milliseconds();
    if Duration::from_millis(cpu_ms.unsigned_abs()) > limits.cpu_time {
        return Ok(Some(format!("{:?} of CPU time", limits.cpu_time)));
    }
    Ok(None)
}

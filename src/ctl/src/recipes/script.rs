//! Runs the user's check, reload, or health command, and kills it if it times out.

use std::collections::BTreeMap;
use std::io::{Write, stderr};
use std::process::Stdio;
use std::time::Duration;

use client::BoxError;
use rustix::process::{Pid, Signal};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

use crate::process_tree::ProcessTree;

/// The maximum number of bytes from the end of stderr to include in a report. Reports are limited
/// to 1,000 characters.
const TAIL_BYTES_MAX: usize = 800;

/// The maximum number of stderr lines to include in a report.
const TAIL_LINES_MAX: usize = 5;

/// How long to wait for stderr to close after the command exits.
const TAIL_WAIT: Duration = Duration::from_millis(200);

/// The time limit for each health check, so that a hung check can't block the next one.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(10);

/// A guard that kills the command and its descendants when dropped, unless the command has already
/// exited.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(pid) = self
            .0
            .id()
            .and_then(|id| Pid::from_raw(id.try_into().ok()?))
        {
            ProcessTree::abandoned(pid).send(Signal::KILL);
        }
    }
}

/// Runs the `--health` script in a shell.
pub(crate) async fn check_health(
    script: String,
    variables: BTreeMap<String, String>,
) -> Result<(), BoxError> {
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &script])
        .envs(variables)
        .stdout(Stdio::null());
    run(shell, "", Instant::now() + HEALTH_TIMEOUT).await
}

/// Runs `command` with `input` on stdin, and kills it if it's still running at `deadline`. If the
/// command fails, the error includes the end of its stderr.
pub(crate) async fn run(
    mut command: Command,
    input: &str,
    deadline: Instant,
) -> Result<(), BoxError> {
    let name = command
        .as_std()
        .get_program()
        .to_string_lossy()
        .into_owned();
    command.stdin(Stdio::piped()).stderr(Stdio::piped());
    let spawned = command.spawn().map_err(|error| format!("{name}: {error}"));
    let mut child = Running(spawned?);
    let (kept, mut tail) = watch::channel(Vec::new());
    if let Some(mut errors) = child.0.stderr.take() {
        // This task outlives the command, because the command's background processes may keep
        // writing to stderr.
        tokio::spawn(async move {
            let mut chunk = [0; 4096];
            while let Ok(length @ 1..) = errors.read(&mut chunk).await {
                let _ = stderr().write_all(&chunk[..length]);
                kept.send_modify(|tail| {
                    tail.extend_from_slice(&chunk[..length]);
                    tail.drain(..tail.len().saturating_sub(TAIL_BYTES_MAX));
                });
            }
        });
    }
    let ended = async move {
        if let Some(mut stdin) = child.0.stdin.take() {
            // The command may exit without reading stdin, so we ignore write errors.
            let _ = stdin.write_all(input.as_bytes()).await;
        }
        child.0.wait().await
    };
    let ended = timeout_at(deadline, ended).await;
    let end = match ended {
        Ok(Ok(status)) if status.success() => return Ok(()),
        Ok(Ok(status)) => status.to_string(),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "timed out and was killed".to_owned(),
    };
    let _ = timeout(TAIL_WAIT, async { while tail.changed().await.is_ok() {} }).await;
    let tail = String::from_utf8_lossy(&tail.borrow()).into_owned();
    let lines: Vec<_> = tail
        .lines()
        .filter(|line| !line.trim().is_empty())
        .collect();
    let last = lines[lines.len().saturating_sub(TAIL_LINES_MAX)..].join("; ");
    let separator = if last.is_empty() { "" } else { ": " };
    Err(format!("{name}: {end}{separator}{last}").into())
}

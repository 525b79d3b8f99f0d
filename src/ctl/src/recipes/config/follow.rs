//! Command `config follow`: prints the values of each release, or runs a command with them.

use std::future::pending;
use std::io::{Write, stderr};
use std::process::Stdio;
use std::time::Duration;

use client::{BoxError, Error, Method};
use dial::host_name;
use etcd_client::escaped;
use etcd_client::http::StatusCode;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;
use tokio::runtime::Handle;
use tokio::select;
use tokio::sync::watch;
use tokio::task::block_in_place;
use tokio::time::timeout;
use tracing_subscriber::filter::LevelFilter;

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Follow;
use crate::interrupts::Interrupts;
use crate::recipes::config::items;
use crate::recipes::rest::{Document, request};

/// Maximum size of the part of a command's standard error that its report contains. A report has at
/// most 1000 characters.
const TAIL_BYTES_MAX: usize = 800;

/// Maximum number of lines in that part.
const TAIL_LINES_MAX: usize = 5;

/// Maximum time to wait for the end of a command's standard error after the command has ended.
const TAIL_WAIT: Duration = Duration::from_millis(200);

/// Time of a long poll for a release.
const POLL: Duration = Duration::from_secs(5);

pub(crate) async fn run(context: &Context, flags: &Follow) -> Result<(), Exit> {
    if flags.exec.is_empty() {
        wait_for_release(context, &flags.set, "").await?;
        return print_each(context, &flags.set).await;
    }
    let name = flags.client.clone().unwrap_or_else(host_name);
    // A rollout of the first release selects clients by these.
    let labels: Vec<_> = flags
        .label
        .iter()
        .map(|(name, value)| format!("{name}:{value}"))
        .collect();
    let client = format!(
        "&client={}&client_labels={}",
        escaped(&name),
        escaped(&labels.join(","))
    );
    wait_for_release(context, &flags.set, &client).await?;
    let command = flags.exec.clone();
    let apply = move |values: &Value| {
        block_in_place(|| Handle::current().block_on(pipe_to_command(values, &command)))
    };
    // The client logs what it cannot report to the caller, such as a missing permission.
    let warnings = tracing_subscriber::fmt()
        .with_max_level(LevelFilter::WARN)
        .with_target(false)
        .with_ansi(false)
        .with_writer(stderr);
    let _ = warnings.try_init();
    let mut interrupts = Interrupts::watch()?;
    let quorate = context.sdk_builder().name(&name).build()?;
    let follow = async {
        let _settings = quorate
            .config(&flags.set)
            .client_labels(flags.label.clone())
            .apply(apply)
            .await?;
        pending().await
    };
    select! {
        failed = follow => return failed,
        _ = interrupts.next() => {}
    }
    // Rollouts do not count this client any more, and its name is free for the next process.
    quorate.close().await;
    Ok(())
}

/// Waits until there is a release for a client. `client` has the parameters that identify it.
async fn wait_for_release(context: &Context, set: &str, client: &str) -> Result<(), Exit> {
    let mut wait = Duration::ZERO;
    loop {
        let path = format!("configs/{set}?view=values&wait={}s{client}", wait.as_secs());
        match request(context, Method::GET, &path)?.long_poll(wait).await {
            Err(error) if error.code() == Some("config-not-found") => {
                if wait.is_zero() {
                    eprintln!("waiting for the first release of {set}");
                }
                wait = POLL;
            }
            Err(error @ Error::Unavailable { .. }) => eprintln!("{error}"),
            response => return response.map(drop).map_err(Exit::from),
        }
    }
}

/// Prints the values now, and again after each new release.
async fn print_each(context: &Context, set: &str) -> Result<(), Exit> {
    let path = format!("configs/{set}?view=values&wait={}s", POLL.as_secs());
    let mut known: Option<String> = None;
    loop {
        let mut next = request(context, Method::GET, &path)?.long_poll(POLL);
        if let Some(tag) = &known {
            next = next.header("if-none-match", tag);
        }
        match next.await {
            Ok(response) if response.status == StatusCode::NOT_MODIFIED => {}
            Ok(response) => {
                let tag = response.headers.get("etag");
                known = tag.and_then(|tag| tag.to_str().ok()).map(str::to_owned);
                context.out.show(&Document {
                    json: response.json()?,
                    lines: items,
                })?;
            }
            Err(error @ Error::Unavailable { .. }) => eprintln!("{error}"),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Runs a command with the values on its standard input. The error contains the last lines of its
/// standard error.
pub(crate) async fn pipe_to_command(values: &Value, command: &[String]) -> Result<(), BoxError> {
    let failed = |error| format!("{}: {error}", command[0]);
    let mut next = Command::new(&command[0]);
    let mut child = next
        .args(&command[1..])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(failed)?;
    let (kept, mut tail) = watch::channel(Vec::new());
    if let Some(mut errors) = child.stderr.take() {
        // Continues after the end of the command, because its background processes may still write.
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
    if let Some(mut input) = child.stdin.take() {
        // The command may end without reading the values.
        let _ = input.write_all(format!("{values}\n").as_bytes()).await;
    }
    let status = child.wait().await?;
    if status.success() {
        return Ok(());
    }
    let _ = timeout(TAIL_WAIT, async { while tail.changed().await.is_ok() {} }).await;
    let tail = String::from_utf8_lossy(&tail.borrow()).into_owned();
    let lines: Vec<_> = tail
        .lines()
        .filter(|line| !line.trim().is_empty())
        .collect();
    let last = lines[lines.len().saturating_sub(TAIL_LINES_MAX)..].join("; ");
    let separator = if last.is_empty() { "" } else { ": " };
    Err(format!("{}: {status}{separator}{last}", command[0]).into())
}

//! Command `config follow`: prints the values of each release, or runs a command with them.

use std::future::pending;
use std::io::{Write, stderr};
use std::process::Stdio;
use std::time::Duration;

use client::{Options, Quorate};
use etcd_client::http::header::{ETAG, IF_NONE_MATCH};
use etcd_client::http::{Method, StatusCode};
use etcd_client::{BoxError, Error, escaped};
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
use crate::recipes::configuration::items;
use crate::recipes::rest::{Document, request};

/// Maximum size of the part of a command's standard error that its report contains. A report has at
/// most 1000 characters.
const TAIL_BYTES_MAX: usize = 800;

/// Maximum number of lines in that part.
const TAIL_LINES_MAX: usize = 5;

/// Maximum time to wait for the end of a command's standard error after the command has ended.
const TAIL_WAIT: Duration = Duration::from_millis(200);

pub(crate) async fn run(context: &Context, flags: &Follow) -> Result<(), Exit> {
    if flags.exec.is_empty() {
        wait_for_release(context, &flags.set, "").await?;
        return print_each(context, &flags.set).await;
    }
    let default = Options::default();
    let config = &context.config;
    let options = Options {
        endpoints: config.endpoints.clone(),
        namespace: context
            .namespace
            .as_ref()
            .map(|namespace| namespace.name().to_owned()),
        token: config.token.clone(),
        user: config.user.clone(),
        tls: config.tls.clone(),
        name: flags.client.clone().unwrap_or(default.name),
        labels: flags.label.iter().cloned().collect(),
        ..default
    };
    // A rollout of the first release selects clients by these.
    let labels: Vec<_> = options
        .labels
        .iter()
        .map(|(name, value)| format!("{name}:{value}"))
        .collect();
    let client = format!(
        "&client={}&client_labels={}",
        escaped(&options.name),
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
    let quorate = Quorate::with(options)?;
    let follow = async {
        let _settings = quorate.config(&flags.set, apply).await?;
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
    let mut wait = "0s";
    loop {
        let next = request(
            context,
            Method::GET,
            &format!("configs/{set}?view=values&wait={wait}{client}"),
            "",
        )?;
        match context.client.rest_wait(next).await {
            Err(Error::Problem(problem)) if problem.code() == "config-not-found" => {
                eprintln!("waiting for the first release of {set}");
                wait = "10m";
            }
            response => return response.map(drop).map_err(Exit::from),
        }
    }
}

/// Prints the values now, and again after each new release.
async fn print_each(context: &Context, set: &str) -> Result<(), Exit> {
    let mut known = None;
    loop {
        let mut next = request(
            context,
            Method::GET,
            &format!("configs/{set}?view=values&wait=10m"),
            "",
        )?;
        if let Some(tag) = known.clone() {
            next.headers_mut().insert(IF_NONE_MATCH, tag);
        }
        let response = context.client.rest_wait(next).await?;
        if response.status() != StatusCode::NOT_MODIFIED {
            known = response.headers().get(ETAG).cloned();
            context.out.show(&Document {
                json: response.into_body(),
                lines: items,
            })?;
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

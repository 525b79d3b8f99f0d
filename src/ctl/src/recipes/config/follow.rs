//! Command `config follow`: prints each release, writes it to files, or runs a command with it.

use std::future::pending;
use std::io::{Write, stderr};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::{BoxError, Error, Method, Quorate, Release};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;
use tokio::runtime::Handle;
use tokio::select;
use tokio::sync::{mpsc, watch};
use tokio::task::block_in_place;
use tokio::time::timeout;

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Follow;
use crate::interrupts::Interrupts;
use crate::recipes::config::folder::{Folder, ItemFile};
use crate::recipes::config::live::{self, items};
use crate::recipes::rest::{Document, plain};

/// Maximum size of the part of a command's standard error that its report contains. A report has at
/// most 1000 characters.
const TAIL_BYTES_MAX: usize = 800;

/// Maximum number of lines in that part.
const TAIL_LINES_MAX: usize = 5;

/// Maximum time to wait for the end of a command's standard error after the command has ended.
const TAIL_WAIT: Duration = Duration::from_millis(200);

pub(crate) async fn run(context: &Context, flags: &Follow) -> Result<(), Exit> {
    let quorate = live::client(context, flags.client.as_deref())?;
    if flags.exec.is_empty() && flags.to.is_none() {
        return print_each(context, &quorate, flags).await;
    }
    let mut interrupts = Interrupts::watch()?;
    let result = select! {
        result = apply_each(&quorate, flags) => result,
        _ = interrupts.next() => if flags.once {
            Err(Exit::failed("a signal came before the release"))
        } else {
            Ok(())
        },
    };
    // Rollouts do not count this client any more, and its name is free for the next process.
    quorate.close().await;
    result
}

/// Prints the live values now, and again after each new release. Rollouts do not see this client.
async fn print_each(context: &Context, quorate: &Quorate, flags: &Follow) -> Result<(), Exit> {
    let out = context.out;
    // The first failure ends the command, so later ones can be dropped.
    let (failures, mut failure) = mpsc::channel(1);
    let print = move |release: &Release| {
        live::name_hidden(release);
        let json = release.values.clone().into();
        if let Err(exit) = out.show(&Document { json, lines: items }) {
            let _ = failures.try_send(exit);
        }
        Ok(())
    };
    let _settings = quorate
        .config::<Value>(&flags.set)
        .secrets(flags.secrets)
        .reports(false)
        .wait_for_release()
        .apply_release(print)
        .await?;
    failure.recv().await.map_or(Ok(()), Err)
}

async fn apply_each(quorate: &Quorate, flags: &Follow) -> Result<(), Exit> {
    let open = |path: &Path| {
        Folder::open(path).map_err(|error| Exit::failed(format!("{}: {error}", path.display())))
    };
    let folder = flags.to.as_deref().map(open).transpose()?;
    // The files can be newer than the release of a member without a quorum.
    let has_files = folder.as_ref().and_then(Folder::current).is_some();
    while has_files && let Some(outage) = outage(quorate, &flags.set).await {
        eprintln!("the files stay as they are: {outage}");
        if flags.once {
            return Ok(());
        }
    }
    let own_flags = flags.clone();
    let follow = quorate
        .config::<Value>(&flags.set)
        .secrets(flags.secrets)
        .client_labels(flags.label.clone())
        .apply_release(move |release| {
            block_in_place(|| apply(&own_flags, folder.as_ref(), release))
        });
    if flags.once {
        return follow.await.map(drop).map_err(Exit::from);
    }
    let _settings = follow.wait_for_release().await?;
    pending().await
}

/// Returns the reason if no member with a quorum responds within the timeout of a command.
async fn outage(quorate: &Quorate, set: &str) -> Option<Error> {
    let path = format!("configs/{set}/labels/live");
    let error = quorate.request(Method::GET, &path).await.err();
    error.filter(|error| matches!(error, Error::Unavailable { .. }))
}

fn apply(flags: &Follow, folder: Option<&Folder>, release: &Release) -> Result<(), BoxError> {
    live::name_hidden(release);
    let Some(folder) = folder else {
        return run_command(release, &flags.exec, None);
    };
    let result = replace_files(flags, folder, release);
    if let Err(error) = folder.remove_unused() {
        eprintln!("old files stay in {}: {error}", folder.path().display());
    }
    result
}

fn replace_files(flags: &Follow, folder: &Folder, release: &Release) -> Result<(), BoxError> {
    let staged = folder.stage(&files_of(release)?)?;
    if let Some(check) = &flags.check {
        let shell = ["sh", "-c", check].map(str::to_owned);
        run_command(release, &shell, Some(&staged))?;
    }
    let previous = folder.current();
    folder.activate(&staged)?;
    let result = run_command(release, &flags.exec, Some(folder.path()));
    if let (Err(_), Some(previous)) = (&result, previous) {
        // The next start of the program must not find files that it has refused.
        folder.activate(&previous)?;
    }
    result
}

fn files_of(release: &Release) -> Result<Vec<ItemFile<'_>>, BoxError> {
    let mut files = Vec::new();
    for (key, value) in &release.values {
        let item = release
            .items
            .get(key)
            .ok_or("the response lacks the metadata of an item")?;
        let bytes = match item.encoding.as_deref() {
            Some("base64") => STANDARD.decode(plain(value))?,
            _ => plain(value).into_bytes(),
        };
        files.push(ItemFile {
            key,
            bytes,
            is_secret: item.secret,
        });
    }
    Ok(files)
}

/// Runs a command, if there is one, and blocks until it ends.
fn run_command(
    release: &Release,
    command: &[String],
    folder: Option<&Path>,
) -> Result<(), BoxError> {
    if command.is_empty() {
        return Ok(());
    }
    let values = release.values.clone().into();
    let result = Handle::current().block_on(pipe_to_command(&values, command, folder));
    let has_secrets = release.secrets.is_empty() && release.items.values().any(|item| item.secret);
    if has_secrets && result.is_err() {
        // All readers of the configuration see the report, and the output can quote a secret.
        return Err(format!("{} failed; see the log of this client", command[0]).into());
    }
    result
}

/// Runs a command with the values on its standard input, and `folder` in `QUORATE_CONFIG_DIR`. The
/// error contains the last lines of its standard error.
pub(crate) async fn pipe_to_command(
    values: &Value,
    command: &[String],
    folder: Option<&Path>,
) -> Result<(), BoxError> {
    let failed = |error| format!("{}: {error}", command[0]);
    let mut next = Command::new(&command[0]);
    next.envs(folder.map(|folder| ("QUORATE_CONFIG_DIR", folder)));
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

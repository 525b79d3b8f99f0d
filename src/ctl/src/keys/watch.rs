//! Implements the `watch` command, which prints events as they happen and can run a command for
//! each one.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;

use clap::{Args, FromArgMatches};
use etcd_client::pb::{WatchCreateRequest, WatchResponse};
use etcd_client::{Client, Error};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::sync::Notify;

use crate::context::Context;
use crate::exit::{Exit, text_of};
use crate::flags::{Watch, parsed};
use crate::keys::get::bounds;
use crate::shell_words::split;
use crate::show::go_format::quoted;
use crate::show::{Printer, Watched};
use crate::stdout::write;

/// The environment variable that supplies the key if there isn't one in the arguments. `RANGE_END`
/// does the same for the range end.
const KEY: &str = "ETCDCTL_WATCH_KEY";
const RANGE_END: &str = "ETCDCTL_WATCH_RANGE_END";

pub(crate) async fn watch(context: &Context, flags: &Watch) -> Result<(), Exit> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let range = match (variable(KEY), variable(RANGE_END)) {
        (None, Some(end)) => {
            return Err(Exit::bad_args(format!(
                "{KEY} is empty but got {RANGE_END}={}",
                quoted(end.as_bytes())
            )));
        }
        (key, end) => key.into_iter().chain(end).collect::<Vec<_>>(),
    };
    if flags.interactive {
        let has_words = !flags.words.is_empty() || !flags.exec.is_empty();
        let has_flags = flags.prefix || flags.rev != 0 || flags.prev_kv || flags.progress_notify;
        if (has_words || has_flags) && !context.is_etcdctl {
            return Err(Exit::bad_args(
                "--interactive reads each watch from stdin, so put the key and its options there",
            ));
        }
        return interactive(context, &range).await;
    }
    if std::env::args_os()
        .next_back()
        .is_some_and(|last| last == "--")
    {
        return Err(Exit::bad_args(
            "bad number of arguments (found separator --, but no commands)",
        ));
    }
    let request = request(flags, &range)?;
    let error = watch_changes(
        context.client()?,
        context.out,
        &flags.exec,
        request,
        &Notify::new(),
    )
    .await?;
    eprintln!("watch was canceled ({})", text_of(&error));
    Err(Exit::interrupted("watch is canceled by the server"))
}

/// Builds a watch request from the flags and the environment.
fn request(flags: &Watch, environment: &[OsString]) -> Result<WatchCreateRequest, Exit> {
    if !environment.is_empty() && !flags.words.is_empty() {
        return Err(Exit::bad_args(
            "bad number of arguments (found conflicting environment key)",
        ));
    }
    let words = if environment.is_empty() {
        &flags.words[..]
    } else {
        environment
    };
    let (key, range_end) = match words {
        [_, _] if flags.prefix => {
            return Err(Exit::bad_args(
                "`range_end` and `--prefix` are mutually exclusive",
            ));
        }
        [key] | [key, _] => bounds(key, words.get(1), flags.prefix, false),
        _ => return Err(Exit::bad_args("bad number of arguments")),
    };
    Ok(WatchCreateRequest {
        key,
        range_end,
        start_revision: flags.rev,
        prev_kv: flags.prev_kv,
        progress_notify: flags.progress_notify,
        ..WatchCreateRequest::default()
    })
}

/// Reads watch commands from stdin and runs the watches concurrently.
async fn interactive(context: &Context, environment: &[OsString]) -> Result<(), Exit> {
    let mut lines = BufReader::new(tokio::io::stdin()).split(b'\n');
    let progress = Arc::new(Notify::new());
    while let Some(line) = lines
        .next_segment()
        .await
        .map_err(|error| Exit::io(&error))?
    {
        let words = split(&line);
        let line = String::from_utf8_lossy(&line);
        let Some(words) = words.filter(|words| !words.is_empty()) else {
            eprintln!("Invalid command: {line} (watch and progress supported)");
            continue;
        };
        match words[0].as_bytes() {
            b"progress" => progress.notify_waiters(),
            b"watch" => {
                let flags = parsed(Watch::augment_args(clap::Command::new("watch")), &words);
                let flags = match flags.and_then(|flags| Watch::from_arg_matches(&flags)) {
                    Ok(flags) => flags,
                    Err(error) => {
                        eprintln!(
                            "Invalid command {line} ({})",
                            error.to_string().lines().next().unwrap_or_default()
                        );
                        continue;
                    }
                };
                let request = request(&flags, environment)?;
                let client = context.client()?.clone();
                let out = context.out;
                let progress = Arc::clone(&progress);
                tokio::spawn(async move {
                    if let Ok(error) =
                        watch_changes(&client, out, &flags.exec, request, &progress).await
                    {
                        eprintln!("watch was canceled ({})", text_of(&error));
                    }
                });
            }
            _ => eprintln!("Invalid command {line} (only support watch)"),
        }
    }
    Err(Exit::invalid_input("Error reading watch request line: EOF"))
}

/// Prints each event and runs `exec` for it until the server cancels the watch. Returns the
/// server's reason for canceling.
async fn watch_changes(
    client: &Client,
    out: Printer,
    exec: &[OsString],
    request: WatchCreateRequest,
    progress: &Notify,
) -> Result<Error, Exit> {
    let mut watcher = match client.watch(request).await {
        Ok(watcher) => watcher,
        Err(error @ (Error::Compacted { .. } | Error::WatchCanceled(_))) => return Ok(error),
        Err(error) => return Err(error.into()),
    };
    loop {
        let response = tokio::select! {
            response = watcher.next() => response,
            () = progress.notified() => {
                watcher.request_progress();
                continue;
            }
        };
        match response {
            Ok(response) => handle(out, exec, &response).await?,
            Err(error) => return Ok(error),
        }
    }
}

async fn handle(out: Printer, exec: &[OsString], response: &WatchResponse) -> Result<(), Exit> {
    let revision = response.header.map_or(0, |header| header.revision);
    if response.events.is_empty() {
        write(format!("progress notify: {revision}\n").as_bytes())?;
    }
    out.show(&Watched(response))?;
    let Some((program, arguments)) = exec.split_first() else {
        return Ok(());
    };
    for event in &response.events {
        let kv = event.kv.clone().unwrap_or_default();
        let status = Command::new(program)
            .args(arguments)
            .env("ETCD_WATCH_REVISION", revision.to_string())
            .env(
                "ETCD_WATCH_EVENT_TYPE",
                quoted(event.r#type().as_str_name().as_bytes()),
            )
            .env("ETCD_WATCH_KEY", quoted(&kv.key))
            .env("ETCD_WATCH_VALUE", quoted(&kv.value))
            .status()
            .await;
        let failed = match status {
            Ok(status) if status.success() => continue,
            Ok(status) => status.to_string(),
            Err(error) => error.to_string(),
        };
        eprintln!("command {exec:?} error ({failed})");
        return Err(Exit::already_reported());
    }
    Ok(())
}

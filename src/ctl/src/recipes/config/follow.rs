//! Implements `config follow`, which prints each release, writes it to files, or runs a command for
//! it.

use std::collections::BTreeSet;
use std::future::pending;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::{BoxError, Error, Method, Quorate, Release};
use tokio::process::Command;
use tokio::runtime::Handle;
use tokio::select;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep};

use crate::context::{Context, build};
use crate::exit::Exit;
use crate::flags::Follow;
use crate::interrupts::Interrupts;
use crate::recipes::config::listing;
use crate::recipes::config::live::{self, Unbound};
use crate::recipes::config::output_dir::{ItemFile, OutputDir, Source};
use crate::recipes::config::variables::Variables;
use crate::recipes::script;

/// How often we retry after our credentials have been rejected.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn run(context: &Context, flags: &Follow) -> Result<(), Exit> {
    let rejected = Arc::new(Notify::new());
    let hook = rejected.clone();
    let builder = live::client(
        context,
        flags.client.as_deref(),
        flags.token_file.as_deref(),
    )?;
    let quorate = build(builder.on_error(move |error| {
        if is_unauthenticated(error) {
            hook.notify_one();
        }
    }))?;
    let time = context.config.request_timeout;
    let locked_out = Box::pin(permanent_failure(&quorate, &flags.set, &rejected, time));
    if flags.exec.is_empty() && flags.to.is_none() {
        return select! {
            result = print_each(context, &quorate, flags) => result,
            error = locked_out => Err(error.into()),
        };
    }
    let mut interrupts = Interrupts::watch()?;
    let result = select! {
        result = apply_each(&quorate, flags) => result,
        // Return without closing the client. The members would also reject a request to delete the
        // session, so we let the session expire.
        error = locked_out => return Err(error.into()),
        _ = interrupts.next() => if flags.once {
            Err(Exit::failed("interrupted before the release was applied"))
        } else {
            Ok(())
        },
    };
    // Closing the client removes it from rollout counts and frees its name for the next process.
    quorate.close().await;
    result
}

/// Resolves once the members have been rejecting our credentials for as long as `time`. If we kept
/// going after that, the files would go stale without anyone noticing.
async fn permanent_failure(
    quorate: &Quorate,
    set: &str,
    rejected: &Notify,
    time: Duration,
) -> Error {
    loop {
        rejected.notified().await;
        let began = Instant::now();
        while let Some(error) = probe(quorate, set).await.filter(is_unauthenticated) {
            if began.elapsed() >= time {
                return error;
            }
            sleep(PROBE_INTERVAL).await;
        }
    }
}

fn is_unauthenticated(error: &Error) -> bool {
    matches!(error, Error::Problem(problem) if problem.status == 401)
}

/// Prints the live values now and after every new release, without taking part in rollouts.
async fn print_each(context: &Context, quorate: &Quorate, flags: &Follow) -> Result<(), Exit> {
    let out = context.out;
    // The command exits on the first failure, so it's fine to drop later ones.
    let (failures, mut failure) = mpsc::channel(1);
    let print = move |release: &Release| {
        live::name_hidden(release);
        if let Err(exit) = listing::show(out, release) {
            let _ = failures.try_send(exit);
        }
        Ok(())
    };
    let _settings = quorate
        .config::<Unbound>(&flags.set)
        .secrets(flags.secrets)
        .reports(false)
        .wait_for_release()
        .apply_release(print)
        .await?;
    failure.recv().await.map_or(Ok(()), Err)
}

async fn apply_each(quorate: &Quorate, flags: &Follow) -> Result<(), Exit> {
    let open = |path: &Path| {
        OutputDir::open(path).map_err(|error| Exit::failed(format!("{}: {error}", path.display())))
    };
    let dir = flags.to.as_deref().map(open).transpose()?;
    // The existing files may be newer than the release we'd get from a member that has no quorum.
    let has_files = dir.as_ref().is_some_and(|dir| has_usable_files(flags, dir));
    while has_files
        && let Some(outage @ Error::Unavailable { .. }) = probe(quorate, &flags.set).await
    {
        eprintln!("keeping the existing files: {outage}");
        if flags.once {
            return Ok(());
        }
    }
    let own_flags = flags.clone();
    let mut keys_in_use = BTreeSet::new();
    let mut follow = quorate
        .config::<Unbound>(&flags.set)
        .secrets(flags.secrets)
        .apply_timeout(flags.apply_timeout)
        .apply_release(move |release| {
            check_hidden(release, dir.as_ref(), &keys_in_use)?;
            apply(&own_flags, dir.as_ref(), release)?;
            keys_in_use = release.values.keys().cloned().collect();
            Ok(())
        });
    if flags.once {
        // Only use the live release. We're about to exit, so we won't be around to revert a release
        // if its rollout fails.
        return follow.reports(false).await.map(drop).map_err(Exit::from);
    }
    if let Some(health) = flags.health.clone() {
        follow = follow.health(move || script::check_health(health.clone(), Variables::new()));
    }
    let _settings = follow.retry().await?;
    pending().await
}

/// Returns whether the files in `dir` can stand in for the live release during an outage.
fn has_usable_files(flags: &Follow, dir: &OutputDir) -> bool {
    let fits = |source: Source| source.set == flags.set && !(flags.secrets && source.lacks_secrets);
    dir.current().is_some() && dir.source().is_ok_and(|source| source.is_none_or(fits))
}

/// Rejects the release if it hides a secret that the program has been receiving. With an output
/// directory, the files tell us which keys those are, even after a restart.
///
/// Any other secrets only produce a notice, so adding a secret can't break a service that never
/// used it.
fn check_hidden(
    release: &Release,
    dir: Option<&OutputDir>,
    keys_in_use: &BTreeSet<String>,
) -> Result<(), String> {
    for key in &release.secrets {
        match dir {
            Some(dir) if dir.path().join(key).is_file() => {
                let error = live::now_secret(key);
                return Err(format!("{error}, or delete the file if it isn't needed"));
            }
            None if keys_in_use.contains(key) => return Err(live::now_secret(key)),
            Some(_) | None => {}
        }
    }
    live::name_hidden(release);
    Ok(())
}

/// Performs a cheap read that requires a quorum, and returns the error if it fails.
async fn probe(quorate: &Quorate, set: &str) -> Option<Error> {
    let path = format!("configs/{set}/releases?limit=1");
    quorate.request(Method::GET, &path).await.err()
}

fn apply(flags: &Follow, dir: Option<&OutputDir>, release: &Release) -> Result<(), BoxError> {
    let deadline = Instant::now() + flags.apply_timeout;
    let Some(dir) = dir else {
        live::name_binary(release);
        return run_command(release, &flags.exec, None, deadline);
    };
    let result = replace_files(flags, dir, release, deadline);
    if let Err(error) = dir.remove_unused() {
        eprintln!(
            "failed to remove old files from {}: {error}",
            dir.path().display()
        );
    }
    result
}

fn replace_files(
    flags: &Follow,
    dir: &OutputDir,
    release: &Release,
    deadline: Instant,
) -> Result<(), BoxError> {
    let source = Source {
        set: flags.set.clone(),
        lacks_secrets: !release.secrets.is_empty(),
    };
    let staged = dir.stage(source, &files_of(release)?)?;
    if let Some(check) = &flags.check {
        let shell = ["sh", "-c", check].map(str::to_owned);
        run_command(release, &shell, Some(&staged), deadline)?;
    }
    let previous = dir.current();
    dir.activate(&staged)?;
    let result = run_command(release, &flags.exec, Some(dir.path()), deadline);
    if let (Err(_), Some(previous)) = (&result, previous) {
        // The user's program rejected the new files. Restore the previous ones so that it won't see
        // the rejected files the next time it starts.
        dir.activate(&previous)?;
    }
    result
}

fn files_of(release: &Release) -> Result<Vec<ItemFile<'_>>, BoxError> {
    let mut files = Vec::new();
    for (key, value) in &release.values {
        files.push(ItemFile {
            key,
            bytes: live::bytes(release, key, value)?,
            is_secret: live::is_secret(release, key),
        });
    }
    Ok(files)
}

/// Runs the command, if there is one, and blocks until it exits. The command receives the values on
/// stdin and `dir` in `QUORATE_CONFIG_DIR`.
fn run_command(
    release: &Release,
    words: &[String],
    dir: Option<&Path>,
    deadline: Instant,
) -> Result<(), BoxError> {
    let Some((program, arguments)) = words.split_first() else {
        return Ok(());
    };
    let mut command = Command::new(program);
    command.args(arguments);
    command.envs(dir.map(|dir| ("QUORATE_CONFIG_DIR", dir)));
    let input = listing::json_line(release);
    Handle::current().block_on(script::run(command, &input, deadline))
}

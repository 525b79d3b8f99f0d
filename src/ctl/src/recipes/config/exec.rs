//! Implements `config exec`, which runs a program with config items as environment variables.
//!
//! With `--restart`, this process takes part in rollouts as a client. If the program fails on its
//! own, we report a failure. If an operator stops it, the client simply no longer counts toward the
//! rollout.

use std::env::var_os;
use std::future::pending;
use std::io::stdin;
use std::pin::pin;
use std::time::Duration;

use client::{BoxError, Quorate, Release};
use futures::FutureExt;
use regex::Regex;
use rustix::process::Signal;
use tokio::sync::watch;
use tokio::{join, select};

use crate::child_process::{ChildProcess, Leftovers};
use crate::context::{Context, build};
use crate::exit::Exit;
use crate::flags::Exec;
use crate::interrupts::Interrupts;
use crate::printable;
use crate::recipes::config::live::{self, Unbound};
use crate::recipes::config::variables::{self, Variables};
use crate::recipes::script;
use crate::watchdog_link::Program;

/// How long the child has to exit during a restart before we send SIGKILL.
const RESTART_GRACE: Duration = Duration::from_secs(10);

/// Variables that would let a publisher control what code the child executes.
const SENSITIVE_VARIABLES: [&str; 4] = ["LD_PRELOAD", "LD_AUDIT", "LD_LIBRARY_PATH", "PATH"];

/// The longest `NAME=VALUE` string that Linux passes to a program, not counting the final NUL.
const VARIABLE_BYTES_MAX: usize = 128 * 1024 - 1;

/// How the child finished, and with what result.
enum End {
    /// The child exited on its own or failed to start.
    Exited(Result<(), Exit>),
    /// We received SIGTERM or SIGINT.
    Stopped(Result<(), Exit>),
}

pub(crate) async fn run(context: &Context, flags: &Exec) -> Result<(), Exit> {
    check_patterns(flags)?;
    if !flags.restart {
        let release = live::read(context, &flags.set, flags.secrets).await?;
        let variables = child_variables(flags, &release, None).map_err(Exit::invalid_input)?;
        let mut program = prepare()?;
        program.start(command(flags, variables)).await;
        return program.wait().await;
    }
    let token_file = flags.token_file.as_deref();
    let quorate = build(live::client(context, flags.client.as_deref(), token_file)?)?;
    let result = watch_config(&quorate, flags).await;
    quorate.close().await;
    result
}

async fn watch_config(quorate: &Quorate, flags: &Exec) -> Result<(), Exit> {
    let mut interrupts = Interrupts::watch()?;
    let (sender, updates) = watch::channel(None);
    let (started, running) = watch::channel(None);
    let (wanted, health) = (updates.clone(), flags.health.clone());
    let own_flags = flags.clone();
    let first_release = quorate
        .config::<Unbound>(&flags.set)
        .secrets(flags.secrets)
        .apply_timeout(flags.apply_timeout)
        .spread(flags.spread)
        .health(move || check(wanted.borrow().clone(), running.clone(), health.clone()))
        .wait_for_release()
        .apply_release(move |release| update(&own_flags, release, &sender));
    let settings = select! {
        _ = interrupts.next() => return Ok(()),
        settings = first_release => settings?,
    };
    match supervise(quorate, flags, updates, started, interrupts).await {
        End::Exited(Err(exit)) => {
            settings
                .report_failure(exit.text.as_deref().unwrap_or_default())
                .await;
            Err(exit)
        }
        End::Exited(result) | End::Stopped(result) => result,
    }
}

/// Triggers a restart if the release changes the child's variables.
fn update(
    flags: &Exec,
    release: &Release,
    sender: &watch::Sender<Option<Variables>>,
) -> Result<(), BoxError> {
    let next = Some(child_variables(flags, release, sender.borrow().as_ref())?);
    if *sender.borrow() != next {
        sender.send_replace(next);
    }
    Ok(())
}

/// Waits until the child is running with the `wanted` variables, and then runs the health command.
/// If we ran the command any earlier, it would check the old child and pass.
async fn check(
    wanted: Option<Variables>,
    mut running: watch::Receiver<Option<Variables>>,
    health: Option<String>,
) -> Result<(), BoxError> {
    if running
        .wait_for(|running| *running == wanted)
        .await
        .is_err()
    {
        // The child has exited, which we report separately.
        return pending().await;
    }
    match health {
        Some(health) => script::check_health(health, wanted.unwrap_or_default()).await,
        None => Ok(()),
    }
}

/// Runs the child and restarts it on every update, keeping `started` set to the running child's
/// variables.
async fn supervise(
    quorate: &Quorate,
    flags: &Exec,
    mut updates: watch::Receiver<Option<Variables>>,
    started: watch::Sender<Option<Variables>>,
    mut interrupts: Interrupts,
) -> End {
    loop {
        let mut program = match prepare() {
            Ok(program) => program,
            Err(exit) => return End::Exited(Err(exit)),
        };
        if stop_signal(&mut interrupts).now_or_never().is_some() {
            return End::Stopped(Ok(()));
        }
        let variables = updates.borrow_and_update().clone().unwrap_or_default();
        program.start(command(flags, variables.clone())).await;
        if program.has_started().await {
            started.send_replace(Some(variables));
        }
        {
            // This future also forwards signals to the child.
            let mut exited = pin!(program.wait());
            select! {
                biased;
                () = stop_signal(&mut interrupts) => {
                    // Close the client while the child exits. That stops the health checks, which
                    // would otherwise fail as the child shuts down.
                    return End::Stopped(join!(exited, quorate.close()).0);
                }
                result = &mut exited => return End::Exited(result),
                Ok(()) = updates.changed() => {}
            }
        }
        started.send_replace(None);
        program.terminate(RESTART_GRACE).await;
    }
}

/// Waits for SIGTERM or SIGINT. SIGHUP doesn't count, since many programs respond to it by
/// reloading and keep running.
async fn stop_signal(interrupts: &mut Interrupts) {
    while interrupts.next().await == Signal::HUP {}
}

/// Rejects the flags if they would let one of the [`SENSITIVE_VARIABLES`] through without naming it
/// exactly.
fn check_patterns(flags: &Exec) -> Result<(), Exit> {
    let prefix = flags.prefix.as_deref().unwrap_or_default();
    let is_swept_in = |name: &str| {
        let mut wildcards = flags.only.iter().filter(|only| only.as_str().contains('*'));
        flags.only.is_empty() || wildcards.any(|pattern| pattern.is_match(name))
    };
    for name in SENSITIVE_VARIABLES {
        if name.strip_prefix(prefix).is_some_and(is_swept_in) {
            return Err(Exit::bad_args(format!(
                "these options would let anyone who can publish a release set {name} for the \
                 command; use a narrower pattern such as --only 'DB_*', or a prefix such as \
                 --prefix SHOP_"
            )));
        }
    }
    Ok(())
}

/// Returns the child's variables for `release`. If the child has already started, `current` holds
/// the variables it's running with.
fn child_variables(
    flags: &Exec,
    release: &Release,
    current: Option<&Variables>,
) -> Result<Variables, String> {
    let is_selected = |name: &str| {
        flags.only.is_empty() || flags.only.iter().any(|pattern| pattern.is_match(name))
    };
    // Hidden secrets get names too, so that no other key can take their place.
    let keys = release.values.keys().chain(&release.secrets).collect();
    let names = variables::names(&keys, flags.prefix.is_some(), is_selected)?;
    let prefix = flags.prefix.as_deref().unwrap_or_default();
    let mut variables = Variables::new();
    for (name, key) in &names {
        let full_name = format!("{prefix}{name}");
        if release.values.contains_key(*key) {
            let text = variable_text(release, key, &full_name)?;
            variables.insert(full_name, text);
        } else {
            let is_named = flags.only.iter().any(|pattern| written(pattern) == *name);
            check_unneeded(&printable::line(key), &full_name, is_named, current)?;
        }
    }
    live::name_hidden(release);
    for pattern in &flags.only {
        if !names.keys().any(|name| pattern.is_match(name)) {
            let written = written(pattern);
            eprintln!("warning: --only {written} doesn't match any variables");
        }
    }
    Ok(variables)
}

/// Returns an `--only` pattern as the user wrote it.
fn written(pattern: &Regex) -> String {
    pattern.as_str().replace(['^', '.', '$'], "")
}

/// Returns the value for the variable `name`, or fails if it can't hold the item exactly.
fn variable_text(release: &Release, key: &str, name: &str) -> Result<String, String> {
    let text = variables::text(key, &release.values[key])?;
    let reason = if live::is_binary(release, key) {
        "is a binary file, which can't be passed in"
    } else if cfg!(target_os = "linux") && name.len() + 1 + text.len() > VARIABLE_BYTES_MAX {
        "exceeds the 128 KiB limit for"
    } else {
        return Ok(text);
    };
    Err(format!(
        "{} {reason} an environment variable; use --only to leave it out, and \"config follow \
         --to\" to deliver it as a file",
        printable::line(key)
    ))
}

/// Rejects a hidden secret if there's any sign that the child uses its variable, `name`.
///
/// Any other secrets only produce a notice, so adding a secret can't break a service that never
/// used it.
fn check_unneeded(
    key: &str,
    name: &str,
    is_named: bool,
    current: Option<&Variables>,
) -> Result<(), String> {
    if current.is_some_and(|current| current.contains_key(name)) {
        Err(live::now_secret(key))
    } else if is_named {
        Err(format!("{key} is a secret; add --secrets to pass {name}"))
    } else if var_os(name).is_some() {
        Err(format!(
            "{key} is a secret, so the program would get the inherited {name} instead; add \
             --secrets, or unset {name}"
        ))
    } else {
        Ok(())
    }
}

fn command(flags: &Exec, variables: Variables) -> Program {
    let mut program = Program::new(&flags.exec[0], &flags.exec[1..]);
    for (name, value) in variables {
        program = program.env(name, value);
    }
    program
}

fn prepare() -> Result<ChildProcess, Exit> {
    // This child doesn't need a session, so it has no deadline.
    ChildProcess::prepare(stdin(), None, Leftovers::EndAfterFailure)
}

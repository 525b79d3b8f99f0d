//! Implements the `barrier` command.
//!
//! Scripts proceed when they see exit code 0, so a wait must only exit with 0 once the round has
//! opened.

use std::io::{IsTerminal, stderr};
use std::time::Duration;

use client::{Error, Quorate, Wait};
use tokio::sync::watch;

use crate::context::{Context, build};
use crate::exit::Exit;
use crate::flags::{Arrival, Barrier};
use crate::interrupts::Interrupts;
use crate::recipes::config::live;
use crate::recipes::lock::ended_by;
use crate::recipes::rest::effective_namespace;
use crate::{printable, spinner};

pub(crate) async fn barrier(context: &Context, task: &Barrier) -> Result<(), Exit> {
    // We need signal handlers because a container's PID 1 ignores any signal that it doesn't
    // handle.
    let mut interrupts = Interrupts::watch()?;
    let quorate = build(live::client(context, None, None)?)?;
    tokio::select! {
        result = Box::pin(run(context, &quorate, task)) => result,
        signal = interrupts.next() => ended_by(signal),
    }
}

async fn run(context: &Context, quorate: &Quorate, task: &Barrier) -> Result<(), Exit> {
    let barrier = |name, ttl: Option<Duration>| match ttl {
        Some(ttl) => quorate.barrier(name).ttl(ttl),
        None => quorate.barrier(name),
    };
    match task {
        Barrier::Arrive(arrival) => {
            let Arrival {
                name, party, count, ..
            } = arrival;
            let barrier = barrier(name, arrival.ttl);
            // There's deliberately no default mode. If a script assumed the wrong default, it would
            // either hang or silently run ahead of the other parties.
            match (arrival.no_wait, arrival.round, arrival.wait) {
                (true, None, None) => Ok(barrier.arrive(party, *count).await?),
                (false, Some(round), Some(wait)) => {
                    let opened = barrier.arrive_and_wait(party, *count, round, wait);
                    pass(context, name, opened).await
                }
                _ => Err(Exit::bad_args(
                    "specify either --no-wait, or both --round N and --wait DURATION",
                )),
            }
        }
        Barrier::Wait { name, round, wait } => {
            let barrier = quorate.barrier(name);
            let opened = round.map_or_else(|| barrier.wait(), |it| barrier.wait_for_round(it));
            pass(context, name, opened.at_most(wait.unwrap_or(Duration::MAX))).await
        }
        Barrier::Abort { name, reason, ttl } => Ok(barrier(name, *ttl).abort(reason).await?),
    }
}

/// Waits for the barrier to open, showing progress on a terminal.
///
/// When the output goes to a log, we print a single line if we have to wait. Without that line,
/// using the wrong name or namespace would look like a hang.
async fn pass(context: &Context, name: &str, wait: Wait) -> Result<(), Exit> {
    let spinner = spinner::status(&printable::line(name), "connecting");
    let (progress, mut progressed) = watch::channel(());
    let wait = wait.on_progress(move |text| {
        spinner.set_message(printable::line(text));
        progress.send_replace(());
    });
    let announce = async {
        if !stderr().is_terminal()
            && progressed.changed().await.is_ok()
            && let Ok(namespace) = effective_namespace(context).await
        {
            let namespace = namespace.name();
            eprintln!("waiting for barrier {name} in namespace {namespace}");
        }
        std::future::pending().await
    };
    let result = tokio::select! {
        result = wait.into_future() => result,
        never = announce => never,
    };
    result.map_err(|error| match error {
        Error::WaitTimeout(_) | Error::Unavailable { .. } => {
            Exit::too_late(printable::line(&format!("{name}: {error}")))
        }
        error => error.into(),
    })
}

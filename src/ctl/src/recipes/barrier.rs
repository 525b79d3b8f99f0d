//! Commands `barrier` and `latch`. Scripts continue after the exit code 0, so a wait has that code
//! only after an opening.

use std::io::{IsTerminal, stderr};
use std::time::Duration;

use client::{Error, Method, Quorate, Wait};
use serde_json::json;
use tokio::sync::watch;

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::{Abort, Barrier, Latch};
use crate::interrupts::Interrupts;
use crate::recipes::config::live;
use crate::recipes::lock::ended_by;
use crate::recipes::rest::{effective_namespace, escaped};
use crate::{printable, spinner};

pub(crate) async fn barrier(context: &Context, task: &Barrier) -> Result<(), Exit> {
    run(context, async |q: Quorate| match task {
        Barrier::Hold { name } => Ok(q.barrier(name).hold().await?),
        Barrier::Release { name } => Ok(q.barrier(name).release().await?),
        Barrier::Wait(flags) => {
            let wait = q.barrier(&flags.name).wait();
            pass(context, "gate", &flags.name, wait, flags.wait).await
        }
        Barrier::Arrive {
            arrival,
            round,
            wait,
        } => {
            let mut barrier = q.cyclic_barrier(&arrival.name, arrival.count, &arrival.party);
            if let Some(ttl) = arrival.ttl {
                barrier = barrier.ttl(ttl);
            }
            let arrive = barrier.arrive(*round, *wait);
            pass(context, "barrier", &arrival.name, arrive, Some(*wait)).await
        }
        // The SDK's call belongs to a party, and this caller need not be one.
        Barrier::Abort(Abort { name, reason }) => {
            let path = format!("cyclic-barriers/{}/abort", escaped(name));
            let body = json!({ "reason": reason });
            Ok(q.request(Method::POST, &path).json(&body).await.map(drop)?)
        }
    })
    .await
}

pub(crate) async fn latch(context: &Context, task: &Latch) -> Result<(), Exit> {
    run(context, async |q: Quorate| match task {
        Latch::CountDown(arrival) => {
            let mut latch = q.latch(&arrival.name);
            if let Some(ttl) = arrival.ttl {
                latch = latch.ttl(ttl);
            }
            Ok(latch.count_down(arrival.count, &arrival.party).await?)
        }
        Latch::Wait(flags) => {
            let wait = q.latch(&flags.name).wait();
            pass(context, "latch", &flags.name, wait, flags.wait).await
        }
        Latch::Abort(Abort { name, reason }) => Ok(q.latch(name).abort(reason).await?),
    })
    .await
}

/// Runs a command with a client that logs why it retries.
async fn run<F: Future<Output = Result<(), Exit>>>(
    context: &Context,
    command: impl FnOnce(Quorate) -> F,
) -> Result<(), Exit> {
    // The first process of a container ignores each signal for which it has no handler.
    let mut interrupts = Interrupts::watch()?;
    let quorate = live::client(context, None, None)?.build()?;
    tokio::select! {
        result = Box::pin(command(quorate)) => result,
        signal = interrupts.next() => ended_by(signal),
    }
}

/// Waits, and shows the progress in a terminal. A log gets one line if the command has to wait,
/// because a wrong name or namespace would otherwise look like a hang.
async fn pass(
    context: &Context,
    kind: &str,
    name: &str,
    wait: Wait,
    limit: Option<Duration>,
) -> Result<(), Exit> {
    let spinner = spinner::with_message("waiting for a member");
    let (progress, mut progressed) = watch::channel(());
    let wait = wait
        .at_most(limit.unwrap_or(Duration::MAX))
        .on_progress(move |text| {
            spinner.set_message(printable::line(text));
            progress.send_replace(());
        });
    let announce = async {
        if !stderr().is_terminal()
            && progressed.changed().await.is_ok()
            && let Ok(namespace) = effective_namespace(context).await
        {
            let namespace = namespace.name();
            eprintln!("waiting at the {kind} {name} in namespace {namespace}");
        }
        std::future::pending().await
    };
    let result = tokio::select! {
        result = wait.into_future() => result,
        never = announce => never,
    };
    result.map_err(|error| match error {
        Error::WaitTimeout(_) | Error::Unavailable { .. } => {
            Exit::too_late(printable::line(&error.to_string()))
        }
        error => error.into(),
    })
}

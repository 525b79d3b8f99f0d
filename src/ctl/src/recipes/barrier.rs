//! The `barrier` command. Scripts carry on after exit code 0, so a wait must only return 0 once the
//! round has opened.

use std::io::{IsTerminal, stderr};
use std::time::Duration;

use client::{Error, Quorate, Wait};
use tokio::sync::watch;

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Barrier;
use crate::interrupts::Interrupts;
use crate::recipes::config::live;
use crate::recipes::lock::ended_by;
use crate::recipes::rest::effective_namespace;
use crate::{printable, spinner};

pub(crate) async fn barrier(context: &Context, task: &Barrier) -> Result<(), Exit> {
    // The first process of a container ignores each signal for which it has no handler.
    let mut interrupts = Interrupts::watch()?;
    let quorate = live::client(context, None, None)?.build()?;
    tokio::select! {
        result = Box::pin(run(context, &quorate, task)) => result,
        signal = interrupts.next() => ended_by(signal),
    }
}

async fn run(context: &Context, quorate: &Quorate, task: &Barrier) -> Result<(), Exit> {
    match task {
        Barrier::Arrive(arrival) => {
            let mut barrier = quorate.barrier(&arrival.name);
            if let Some(ttl) = arrival.ttl {
                barrier = barrier.ttl(ttl);
            }
            let Some((round, wait)) = arrival.round.zip(arrival.wait) else {
                return Ok(barrier.arrive(&arrival.party, arrival.count).await?);
            };
            let arrived = barrier.arrive_and_wait(&arrival.party, arrival.count, round, wait);
            pass(context, &arrival.name, arrived).await
        }
        Barrier::Wait { name, round, wait } => {
            let opened = quorate.barrier(name).wait_for_round(*round);
            pass(context, name, opened.at_most(wait.unwrap_or(Duration::MAX))).await
        }
        Barrier::Abort { name, reason } => Ok(quorate.barrier(name).abort(reason).await?),
    }
}

/// Waits, and shows the progress in a terminal. A log gets one line if the command has to wait,
/// because a wrong name or namespace would otherwise look like a hang.
async fn pass(context: &Context, name: &str, wait: Wait) -> Result<(), Exit> {
    let spinner = spinner::with_message("waiting for a member");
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
            Exit::too_late(printable::line(&error.to_string()))
        }
        error => error.into(),
    })
}

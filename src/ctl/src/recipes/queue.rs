//! Implements the `queue` command, which sends messages and receives them with a visibility
//! timeout.
//!
//! While the user's command is processing a message, the CLI keeps renewing the delivery.

use std::ffi::OsStr;
use std::io::Read;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::{Method, RawRequest};
use dial::{sleep_until_uptime, timeout_at_uptime, uptime};
use rest_model::{ApiDuration, Delivery, Encoding, QueueState, SentMessage};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::unix::pipe;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::argument;
use crate::child_process::{ChildProcess, Expiry, Leftovers};
use crate::context::Context;
use crate::exit::Exit;
use crate::flags::{Queue, Take};
use crate::recipes::rest::{
    Document, call, delete_existing, escaped, list, parse, plain, request, send, show, show_each,
};
use crate::watchdog_link::Program;

const RETRY_BACKOFF: Duration = Duration::from_secs(1);

pub(crate) async fn run(context: &Context, task: &Queue) -> Result<(), Exit> {
    match task {
        Queue::List => show_each(context, list(context, "queues").await?, line),
        Queue::Send {
            queue,
            message,
            delay,
        } => {
            let delay = delay
                .as_ref()
                .map(|delay| format!("?delay={delay}"))
                .unwrap_or_default();
            let path = format!("queues/{}/messages{delay}", escaped(queue));
            let request = request(context, Method::POST, &path)?.body(content(message.as_deref())?);
            show_sent(context, request).await
        }
        Queue::Retry { queue, message } => {
            let (queue, message) = (escaped(queue), escaped(message));
            let path = format!("queues/{queue}/dead-letters/{message}/retry");
            show_sent(context, request(context, Method::POST, &path)?).await
        }
        Queue::Take(take) => self::take(context, take).await,
        Queue::Done { queue, claim } => done(context, queue, claim).await,
        Queue::Nack {
            queue,
            claim,
            delay,
        } => nack(context, queue, claim, json!({ "delay": delay })).await,
    }
}

/// Sends a request that adds a message to a queue, and prints the message's ID.
async fn show_sent(context: &Context, request: RawRequest) -> Result<(), Exit> {
    show(context, send(request).await?, |sent: &SentMessage| {
        format!("{}\n", sent.message)
    })
}

/// Returns the message given on the command line, or reads it from stdin if there isn't one.
fn content(word: Option<&OsStr>) -> Result<Vec<u8>, Exit> {
    if let Some(word) = word {
        return Ok(argument::bytes(word).into());
    }
    let mut message = Vec::new();
    std::io::stdin()
        .lock()
        .read_to_end(&mut message)
        .map_err(|error| Exit::io(&error))?;
    Ok(message)
}

async fn take(context: &Context, flags: &Take) -> Result<(), Exit> {
    let path = format!("queues/{}/claims", escaped(&flags.queue));
    let wait = ApiDuration::from(flags.wait);
    let body = json!({ "ttl": flags.ttl, "wait": wait, "max_attempts": flags.max_attempts });
    let request = request(context, Method::POST, &path)?.json(&body);
    let json = send(request.long_poll(flags.wait)).await?;
    let Some(delivery) = parse::<Option<Delivery>>(&json)? else {
        return Err(Exit::too_late(format!(
            "no messages available in queue {}",
            flags.queue
        )));
    };
    let claim = &delivery.claim;
    let Some((program, arguments)) = flags.exec.split_first() else {
        let text = format!("{claim}\n{}\n", plain(&delivery.value));
        return context.out.show(&Document { json, text });
    };
    // The delivery may have been delayed on its way here, so the only way to get a safe deadline is
    // to send a keepalive first.
    let (renewals, sent) = watch::channel(renew(context, &delivery, uptime()).await?);
    let ttl = delivery.lifetime.ttl.map_or(Duration::ZERO, Duration::from);
    let remaining = move || (*sent.borrow() + ttl).saturating_sub(uptime());
    let expiry = Expiry {
        ttl,
        remaining: Box::new(remaining.clone()),
    };
    let started = start(Program::new(program, arguments), &delivery, expiry).await;
    let (worked, unhandled) = match started {
        Ok((mut running, input)) => tokio::select! {
            worked = work(&mut running, input, &delivery) => (worked, running.has_failed_to_start),
            lost = keep(context, &delivery, &renewals) => {
                running.stop(remaining()).await;
                return Err(lost);
            }
        },
        Err(failed) => (Err(failed), true),
    };
    match worked {
        Ok(()) => done(context, &flags.queue, claim).await,
        Err(lost) if lost.is_loss => Err(lost),
        Err(failed) => {
            let body = json!({ "unhandled": unhandled });
            nack(context, &flags.queue, claim, body).await?;
            Err(failed)
        }
    }
}

/// Starts the child process and returns it along with a pipe to its stdin.
async fn start(
    program: Program,
    delivery: &Delivery,
    expiry: Expiry,
) -> Result<(ChildProcess, pipe::Sender), Exit> {
    let program = program
        .env("QUEUE_MESSAGE", delivery.message.clone())
        .env("QUEUE_ATTEMPT", delivery.attempt.to_string())
        .env("QUEUE_TOKEN", delivery.token.to_string());
    let (sender, receiver) = pipe::pipe().map_err(|error| Exit::io(&error))?;
    let receiver = receiver
        .into_blocking_fd()
        .map_err(|error| Exit::io(&error))?;
    let mut running = ChildProcess::prepare(receiver, Some(expiry), Leftovers::EndAfterFailure)?;
    running.start(program).await;
    Ok((running, sender))
}

/// Writes the message to the child's stdin and waits for the child to exit.
async fn work(
    running: &mut ChildProcess,
    mut input: pipe::Sender,
    delivery: &Delivery,
) -> Result<(), Exit> {
    let text = plain(&delivery.value);
    let message = if delivery.encoding == Encoding::Base64 {
        STANDARD.decode(text).unwrap_or_default()
    } else {
        text.into_bytes()
    };
    let written = async move {
        // The child may exit without reading stdin, so we ignore write errors.
        let _ = input.write_all(&message).await;
    };
    tokio::join!(written, running.wait()).1
}

/// Keeps renewing the delivery until it's lost, and then returns the reason.
///
/// Each time a keepalive is acknowledged, `renewals` is set to the uptime at which we sent it.
async fn keep(context: &Context, delivery: &Delivery, renewals: &watch::Sender<Duration>) -> Exit {
    loop {
        let sent = *renewals.borrow();
        sleep_until_uptime(sent + millis(delivery.lifetime.keepalive_interval_ms)).await;
        match renew(context, delivery, sent).await {
            Ok(newer) => _ = renewals.send_replace(newer),
            Err(lost) => return lost,
        }
    }
}

/// Sends a keepalive, retrying until the client-side deadline. The deadline is measured from
/// `since`, which is an uptime. Returns the uptime at which we sent the successful attempt.
async fn renew(context: &Context, delivery: &Delivery, since: Duration) -> Result<Duration, Exit> {
    let path = format!("sessions/{}/keepalive", delivery.session);
    let attempts = async {
        loop {
            let sent = uptime();
            match call(context, Method::POST, &path, None).await {
                Ok(_) => return Ok(sent),
                Err(lost) if lost.is_absent() => return Err(lost),
                Err(_) => sleep(RETRY_BACKOFF).await,
            }
        }
    };
    timeout_at_uptime(
        since + millis(delivery.lifetime.client_deadline_ms),
        attempts,
    )
    .await
    .ok_or_else(|| {
        Exit::failed(
            "failed to renew the claim because no member is reachable; \
             the message may be delivered again",
        )
    })?
}

fn millis(field: Option<u64>) -> Duration {
    Duration::from_millis(field.unwrap_or(0))
}

async fn done(context: &Context, queue: &str, claim: &str) -> Result<(), Exit> {
    let path = format!("queues/{}/claims/{}", escaped(queue), escaped(claim));
    delete_existing(context, &path).await
}

async fn nack(context: &Context, queue: &str, claim: &str, body: Value) -> Result<(), Exit> {
    let path = format!("queues/{}/claims/{}/nack", escaped(queue), escaped(claim));
    call(context, Method::POST, &path, Some(&body)).await?;
    Ok(())
}

/// Formats a queue's name and message counts.
fn line(queue: &QueueState) -> String {
    let plural = if queue.messages == 1 { "" } else { "s" };
    format!(
        "{}, {} message{plural}, {} in flight, {} delayed\n",
        queue.named.name, queue.messages, queue.in_flight, queue.delayed
    )
}

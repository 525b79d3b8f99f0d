//! The command `lock` in a namespace. It uses the SDK, so it needs only the scopes of a service.
//! `keys/lock.rs` has that of etcdctl and `--raw`.

use std::ffi::OsString;
use std::io::{IsTerminal, stderr};
use std::time::{Duration, Instant};

use client::{Acquire, Error, Held, Method, Quorate};
use etcd_client::pb::{KeyValue, RangeResponse};
use tokio::process::Command;

use crate::child_process::ChildProcess;
use crate::context::Context;
use crate::exit::Exit;
use crate::interrupts::Interrupts;

/// Holds a lock while a command runs. Without a command, holds it until a signal comes.
pub(crate) async fn lock(
    context: &Context,
    name: &str,
    ttl_secs: i64,
    command: &[OsString],
) -> Result<(), Exit> {
    let client = connect(context, ttl_secs).await?;
    let result = hold(context, || client.lock(name), b"", command).await;
    client.close_within(Duration::ZERO).await;
    result
}

pub(super) async fn connect(context: &Context, ttl_secs: i64) -> Result<Quorate, Exit> {
    let ttl @ 1.. = u64::try_from(ttl_secs).unwrap_or(0) else {
        return Err(Exit::bad_args("--ttl is at least 1"));
    };
    // A command outlives a kill of this program, so the session has no disconnect grace.
    let mut builder = context.sdk_builder().ttl(Duration::from_secs(ttl));
    if let Some(name) = &context.claim_flags.client {
        builder = builder.name(name);
    }
    let client = builder.build()?;
    check_connection(&client).await?;
    Ok(client)
}

/// Fails after the command timeout. With a wrong endpoint, a wait would never end.
pub(super) async fn check_connection(client: &Quorate) -> Result<(), Exit> {
    client.request(Method::GET, "/v1/me").await?;
    Ok(())
}

pub(super) async fn hold(
    context: &Context,
    acquire: impl Fn() -> Acquire,
    value: &[u8],
    command: &[OsString],
) -> Result<(), Exit> {
    let mut interrupts = Interrupts::watch()?;
    let held = tokio::select! {
        held = wait(context, acquire) => held?,
        _ = interrupts.next() => return Err(Exit::failed("context canceled")),
    };
    if let Some((program, arguments)) = command.split_first() {
        return run(Command::new(program).args(arguments), &held).await;
    }
    show_claim(context, held.key(), value, held.token())?;
    if stderr().is_terminal() {
        eprintln!("held until you press Ctrl-C");
    }
    tokio::select! {
        loss = held.lost() => Err(loss.into()),
        _ = interrupts.next() => Ok(()),
    }
}

/// Gives slow members the command timeout, also if `--wait` is shorter.
async fn wait(context: &Context, acquire: impl Fn() -> Acquire) -> Result<Held, Error> {
    let began = Instant::now();
    let limit = context.claim_flags.wait.unwrap_or(Duration::MAX);
    loop {
        match acquire().wait(limit.saturating_sub(began.elapsed())).await {
            Err(Error::Unavailable { .. }) if began.elapsed() < context.config.request_timeout => {}
            result => return result,
        }
    }
}

/// Runs a command, and passes signals on to it. After a loss, stops it before the session expires.
async fn run(command: &mut Command, held: &Held) -> Result<(), Exit> {
    let token = held.token().to_string();
    command
        .env("ETCD_LOCK_KEY", held.key())
        .env("ETCD_LOCK_REV", &token)
        .env("LOCK_TOKEN", &token);
    let mut running = ChildProcess::start(command)?;
    let loss = tokio::select! {
        ended = running.wait() => return ended,
        loss = held.lost() => loss,
    };
    running.stop(held.expires_in()).await;
    Err(loss.into())
}

/// Prints a claim as etcdctl does.
pub(super) fn show_claim(
    context: &Context,
    key: &str,
    value: &[u8],
    token: u64,
) -> Result<(), Exit> {
    let claim = KeyValue {
        key: key.to_owned().into(),
        value: value.to_vec().into(),
        create_revision: token.cast_signed(),
        ..KeyValue::default()
    };
    context.out.show_message(&RangeResponse {
        kvs: vec![claim],
        count: 1,
        ..RangeResponse::default()
    })
}

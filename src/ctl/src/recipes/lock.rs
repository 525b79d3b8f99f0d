//! Implements `lock` within a namespace.
//!
//! This version uses the SDK, so it only needs the scopes that a service would have. The version
//! for etcdctl and `--raw` is in `keys/lock.rs`.

use std::convert::Infallible;
use std::ffi::OsString;
use std::io::{IsTerminal, stderr, stdin};
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use client::{Acquire, Error, Held, Method, Quorate};
use etcd_client::pb::{KeyValue, RangeResponse};
use rustix::process::Signal;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::child_process::{ChildProcess, Expiry, Leftovers};
use crate::context::{Context, build};
use crate::exit::{Exit, held_by};
use crate::interrupts::Interrupts;
use crate::namespace::{Namespace, namespace_flag};
use crate::recipes::etcdctl_rival;
use crate::recipes::rest::{escaped, parse, send};
use crate::recipes::role::{Role, variables};
use crate::session_deletion::SessionDeletion;
use crate::watchdog_link::Program;

/// How long cleanup may delay our exit after a claim is lost. When the client's deadline passes,
/// the session still has a third of its TTL left, and the minimum TTL is one second.
const CLEANUP_AFTER_LOSS_MAX: Duration = Duration::from_millis(200);

/// How long we give a healthy member to confirm the release after a signal. Some supervisors send
/// each signal twice, so we don't exit immediately.
const CLEANUP_AFTER_SIGNAL_MAX: Duration = Duration::from_millis(500);

/// How often a waiting client retries with the token file after a member has rejected its token.
const TOKEN_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Acquires a lock and holds it for as long as the user's command runs. If there's no command,
/// holds it until a signal arrives.
pub(crate) async fn lock(
    context: &Context,
    name: &str,
    ttl_secs: i64,
    command: &[OsString],
) -> Result<(), Exit> {
    let client = connect(context, ttl_secs).await?;
    let claims = Claims {
        client: &client,
        lock: Some(name),
        path: format!("locks/{}/claims", escaped(name)),
    };
    let leftovers = Leftovers::EndExceptDaemons;
    let mut hold = Hold::new(
        context,
        claims,
        ttl_secs,
        command,
        leftovers,
        watch::Sender::default(),
    )?;
    let result = hold.once(|| client.lock(name), b"", Instant::now()).await;
    clean_up(&result, command, hold.close()).await;
    result.map_err(|exit| hold.with_history_hint(exit, "lock", name))
}

/// Runs `cleanup` to close the session after a hold has ended. `result` is how the hold ended.
///
/// If there's no command, the only way for the user to learn that the claim was lost is that the
/// CLI exits. In that case, we have to exit before the session expires and the next holder starts,
/// even if no member responds.
pub(crate) async fn clean_up(
    result: &Result<(), Exit>,
    command: &[OsString],
    cleanup: impl Future<Output = ()>,
) {
    if command.is_empty() && result.as_ref().is_err_and(|exit| exit.is_loss) {
        let _ = timeout(CLEANUP_AFTER_LOSS_MAX, cleanup).await;
    } else {
        cleanup.await;
    }
}

pub(super) async fn connect(context: &Context, ttl_secs: i64) -> Result<Quorate, Exit> {
    let ttl @ 1.. = u64::try_from(ttl_secs).unwrap_or(0) else {
        return Err(Exit::bad_args("--ttl must be at least 1s"));
    };
    // Show these warnings to the user. Otherwise, waiting on a rate limit would look like waiting
    // for the holder, and a failed release would look like a success.
    let _ = tracing_subscriber::fmt()
        .with_env_filter("quorate::throttled=warn,quorate::unreleased=warn")
        .with_target(false)
        .with_ansi(false)
        .with_writer(stderr)
        .try_init();
    let mut builder = context.sdk_builder().ttl(Duration::from_secs(ttl));
    if let Some(name) = &context.claim_flags.client {
        builder = builder.name(name);
    }
    let client = build(builder)?;
    if context.claim_flags.wait.is_none() {
        check_connection(&client).await?;
    }
    Ok(client)
}

/// Checks that a member responds within the command timeout. Without this check, an unlimited wait
/// on the wrong endpoint would never end.
pub(super) async fn check_connection(client: &Quorate) -> Result<(), Exit> {
    client.request(Method::GET, "/v1/me").await?;
    Ok(())
}

/// Returns a command's `result`, unless its claim turns out to have been lost. We may not have
/// heard yet about a claim that was broken just before the command exited, so we ask the cluster.
///
/// `is_held` must be a linearizable read. If the read fails, we warn and keep the result, since
/// reporting a loss could cause a finished job to be run again.
pub(crate) async fn unless_lost(
    result: Result<(), Exit>,
    is_held: impl Future<Output = Result<bool, Exit>>,
    expires_in: Duration,
) -> Result<(), Exit> {
    if result
        .as_ref()
        .is_err_and(|exit| exit.is_loss || exit.is_ctrl_c)
    {
        return result;
    }
    let answer = if expires_in.is_zero() {
        Ok(Ok(false))
    } else {
        timeout(expires_in, is_held).await
    };
    let reason = match answer {
        Ok(Ok(true)) => return result,
        Ok(Ok(false)) => {
            let mut exit = Exit::conflict(
                "claim lost: it was already gone when the command finished, so another client may \
                 have taken over in the meantime",
            );
            exit.is_loss = true;
            return Err(exit);
        }
        Ok(Err(exit)) => exit.text.unwrap_or_default(),
        Err(_elapsed) => "no member responded in time".to_owned(),
    };
    eprintln!("warning: failed to check whether the claim was broken during the command: {reason}");
    result
}

/// The claims on one lock, or the candidacies in one election.
pub(super) struct Claims<'a> {
    pub(super) client: &'a Quorate,
    /// The lock's name, or `None` for an election.
    pub(super) lock: Option<&'a str>,
    /// The path of the collection, relative to the namespace.
    pub(super) path: String,
}

/// The field that a claim and a candidacy both have once they're granted.
#[derive(Deserialize)]
struct Fenced {
    token: Option<u64>,
}

impl Claims<'_> {
    /// Asks the cluster whether `held` still has its fencing token.
    async fn is_held(&self, held: &Held) -> Result<bool, Exit> {
        let id = held.key().rsplit('/').next().unwrap_or_default();
        let path = format!("{}/{id}", self.path);
        match send(self.client.request(Method::GET, &path)).await {
            Ok(claim) => Ok(parse::<Fenced>(&claim)?.token == Some(held.token())),
            Err(exit) if exit.is_absent() => Ok(false),
            Err(exit) => Err(exit),
        }
    }
}

/// The claim handling that `lock` and `elect` have in common.
pub(super) struct Hold<'a> {
    context: &'a Context,
    claims: Claims<'a>,
    ttl: Duration,
    command: &'a [OsString],
    leftovers: Leftovers,
    role: watch::Sender<Role>,
    interrupts: Interrupts,
    /// The claim's namespace. If the namespace comes from the access token, we don't learn it until
    /// we hold the claim.
    namespace: Option<String>,
}

impl<'a> Hold<'a> {
    pub(super) fn new(
        context: &'a Context,
        claims: Claims<'a>,
        ttl_secs: i64,
        command: &'a [OsString],
        leftovers: Leftovers,
        role: watch::Sender<Role>,
    ) -> Result<Self, Exit> {
        Ok(Self {
            context,
            claims,
            ttl: Duration::from_secs(ttl_secs.unsigned_abs()),
            command,
            leftovers,
            role,
            interrupts: Interrupts::watch()?,
            namespace: context
                .namespace
                .as_ref()
                .and_then(Namespace::chosen)
                .map(str::to_owned),
        })
    }

    async fn check_rivals(&self, held: &Held) -> Result<(), Exit> {
        let Some(name) = self.claims.lock else {
            return Ok(());
        };
        let config = &self.context.config;
        let has_login = config.user.is_some() || config.token.is_some() || config.tls.is_some();
        etcdctl_rival::check(self.claims.client, name, has_login).await?;
        // The check may have taken longer than the lock had left.
        Ok(held.check()?)
    }

    /// Acquires the lock or leadership, and holds it while the command runs or, without a command,
    /// until a signal arrives. `--wait` counts from `began`.
    pub(super) async fn once(
        &mut self,
        acquire: impl Fn() -> Acquire,
        value: &[u8],
        began: Instant,
    ) -> Result<(), Exit> {
        let held = tokio::select! {
            held = wait(self.context, acquire, began) => held?,
            result = self.interrupted() => return result,
        };
        if let Err(exit) = self.check_rivals(&held).await {
            let _ = held.release().await;
            return Err(exit);
        }
        self.namespace = model::namespace_of(held.key().as_bytes())
            .map(|(name, _)| String::from_utf8_lossy(name).into_owned());
        self.role.send_replace(Role::Holder(held.grant()));
        let mut result = match self.command.split_first() {
            Some((program, arguments)) => self.run(Program::new(program, arguments), &held).await,
            None => self.idle(value, &held).await,
        };
        if self.command.is_empty() {
            self.role.send_replace(Role::Standby);
        } else {
            self.role.send_replace(Role::Leaving(Instant::now()));
            result = unless_lost(result, self.claims.is_held(&held), held.expires_in()).await;
        }
        if held.check().is_ok() {
            // The work is done, so it no longer matters if the claim is lost from now on.
            let _ = held.release().await;
        }
        result
    }

    /// Waits for a signal, and returns the result for a wrapper that hadn't acquired its claim yet.
    pub(super) async fn interrupted(&mut self) -> Result<(), Exit> {
        let signal = self.interrupts.next().await;
        if self.command.is_empty() {
            return Err(Exit::failed("context canceled"));
        }
        ended_by(signal)
    }

    /// Closes the session. A signal cuts this short, even one that arrived earlier, while we were
    /// releasing the claim.
    pub(super) async fn close(&mut self) {
        let interrupted = async {
            self.interrupts.next().await;
            sleep(CLEANUP_AFTER_SIGNAL_MAX).await;
        };
        tokio::select! {
            () = self.claims.client.close_within(Duration::ZERO) => {}
            () = interrupted => {
                eprintln!("interrupted while releasing; the lock or leadership may stay held \
                     until the session expires");
            }
        }
    }

    /// If the claim was lost, adds a hint to the error message with the command to run to find out
    /// why.
    pub(super) fn with_history_hint(&self, mut exit: Exit, kind: &str, name: &str) -> Exit {
        if exit.is_loss {
            let flag = namespace_flag(self.namespace.as_deref());
            let hint = format!("; for details, run: quorate history {kind} {name}{flag}");
            exit.text = exit.text.map(|text| text + &hint);
        }
        exit
    }

    async fn idle(&mut self, value: &[u8], held: &Held) -> Result<(), Exit> {
        show_claim(self.context, held.key(), value, held.token())?;
        if stderr().is_terminal() {
            eprintln!("acquired; press Ctrl-C to release");
        }
        tokio::select! {
            loss = held.lost() => Err(loss.into()),
            _ = self.interrupts.next() => Ok(()),
        }
    }

    /// Runs the user's command and forwards signals to it. If the claim is lost, stops the command
    /// before the session expires.
    async fn run(&mut self, mut program: Program, held: &Held) -> Result<(), Exit> {
        let grant = held.grant();
        for (name, value) in variables(Some(&grant)) {
            program = program.env(name, value);
        }
        let expiry = Expiry {
            ttl: self.ttl,
            remaining: Box::new(move || grant.expires_in()),
        };
        let namespace = self.namespace.clone();
        let deletion =
            SessionDeletion::new(self.context, namespace, held.session_id(), self.ttl).await;
        let mut running = ChildProcess::prepare(stdin(), Some(expiry), self.leftovers)?;
        running.deletion = Some(deletion);
        if let Some(interrupt) = self.interrupts.take_pending() {
            return ended_by(interrupt.signal);
        }
        running.start(program).await;
        let loss = tokio::select! {
            biased;
            never = self.leave_at_shutdown() => match never {},
            ended = running.wait() => return match (ended, held.check()) {
                (Err(exit), _) if exit.is_ctrl_c => Err(exit),
                // The watchdog may have noticed a missed deadline too, but only the client knows
                // the cause.
                (_, Err(loss)) => Err(loss.into()),
                (ended, Ok(())) => ended,
            },
            loss = held.lost() => loss,
        };
        self.role.send_replace(Role::Leaving(Instant::now()));
        running.stop(held.expires_in()).await;
        Err(loss.into())
    }

    /// Changes our role when a signal arrives, to keep new requests and health checks away from a
    /// command that's shutting down. SIGHUP doesn't count, since it often just means "reload".
    async fn leave_at_shutdown(&mut self) -> Infallible {
        loop {
            if self.interrupts.next().await != Signal::HUP {
                self.role.send_replace(Role::Leaving(Instant::now()));
            }
        }
    }
}

/// Handles a signal that arrived before the command started. We report it as though it had killed
/// the command, because exiting with 125 would suggest that the lock had been lost.
pub(super) fn ended_by(signal: Signal) -> Result<(), Exit> {
    Exit::from_status(ExitStatus::from_raw(signal.as_raw()))
}

/// Waits to acquire the lock or leadership. Slow members get the full command timeout to respond,
/// even if `--wait` is shorter.
async fn wait(
    context: &Context,
    acquire: impl Fn() -> Acquire,
    began: Instant,
) -> Result<Held, Error> {
    let limit = context.claim_flags.wait.unwrap_or(Duration::MAX);
    let awaits_token = |status: u16| {
        let flags = &context.claim_flags;
        let has_time = flags.wait.is_some_and(|wait| began.elapsed() < wait);
        status == 401 && flags.token_file.is_some() && has_time
    };
    // Try once without waiting, because only a rejection tells us who the holder is. If we didn't
    // print the holder, the user would mistake the wait for a hang.
    if stderr().is_terminal() && !limit.is_zero() {
        match acquire().wait(Duration::ZERO).await {
            Err(Error::LockHeld(holder)) => {
                eprintln!("waiting: currently {}", held_by(holder.as_deref()))
            }
            Err(Error::Unavailable { .. } | Error::WaitTimeout(_)) => {}
            Err(Error::Problem(problem)) if awaits_token(problem.status) => {}
            result => return result,
        }
    }
    loop {
        match acquire().wait(limit.saturating_sub(began.elapsed())).await {
            Err(Error::Unavailable { .. }) if began.elapsed() < context.config.request_timeout => {}
            Err(Error::Problem(problem)) if awaits_token(problem.status) => {
                sleep(TOKEN_RETRY_INTERVAL).await;
            }
            result => return result,
        }
    }
}

/// Prints a claim in etcdctl's format.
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

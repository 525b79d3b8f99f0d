//! Implements `lock` and `elect` on top of the etcd API, for etcdctl and `--raw`. In these modes,
//! the name is a key prefix.
//!
//! When there's a namespace, this module validates the arguments and then delegates to
//! `recipes/lock.rs`.

use std::ffi::{OsStr, OsString};
use std::io::{IsTerminal, stderr, stdin};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use bytes::Bytes;
use etcd_client::pb::event::EventType;
use etcd_client::pb::range_request::{SortOrder, SortTarget};
use etcd_client::pb::{KeyValue, RangeRequest, RangeResponse};
use etcd_client::request::{get, get_prefix, watch_prefix};
use etcd_client::{Claim, Code, Error, Session};
use tokio::time::timeout;

use crate::argument;
use crate::child_process::{ChildProcess, Expiry, Leftovers};
use crate::context::Context;
use crate::exit::Exit;
use crate::flags::{ClaimFlags, Elect, Lock};
use crate::interrupts::Interrupts;
use crate::namespace::{Namespace, namespace_flag};
use crate::recipes;
use crate::recipes::lock::{clean_up, unless_lost};
use crate::watchdog_link::Program;

/// The TTL that etcdctl uses for a candidacy. If the process is killed, the candidacy expires after
/// this long.
const ELECTION_TTL_SECS: i64 = 60;

/// How long to wait for the claim to be released before exiting.
const RELEASE_WAIT: Duration = Duration::from_secs(3);

pub(crate) async fn lock(context: &Context, flags: &Lock) -> Result<(), Exit> {
    let Some(name) = &flags.name else {
        return Err(Exit::bad_args(
            "lock takes a lock name argument and an optional command to execute",
        ));
    };
    if flags.exec.is_empty() {
        explain_list(context, "locks", name);
    }
    let prefix = etcd_name(context, "locks", name)?;
    if namespace(context).is_some() {
        let name = argument::text(name)?;
        return recipes::lock::lock(context, name, flags.ttl, &flags.exec).await;
    }
    let mut interrupts = Interrupts::watch()?;
    let (mut session, claim) =
        join(context, flags.ttl, "locks", &prefix, b"", &mut interrupts).await?;
    let held = match flags.exec.split_first() {
        None => {
            hold(
                context,
                &claim,
                &mut session,
                &mut interrupts,
                "lock lost on init",
            )
            .await
        }
        Some((program, arguments)) => {
            run(
                context,
                program,
                arguments,
                flags.ttl,
                &claim,
                &mut session,
                &mut interrupts,
            )
            .await
        }
    };
    clean_up(&held, &flags.exec, release(claim, session)).await;
    held
}

/// Prints a hint if the name is "list". Other commands have a `list` subcommand, so operators tend
/// to try it here too.
fn explain_list(context: &Context, kind: &str, name: &OsStr) {
    if let Some(namespace) = context.namespace.as_ref().filter(|_| name == "list") {
        let flag = namespace_flag(namespace.chosen());
        eprintln!(
            "note: treating \"list\" as a name; to list {kind}, run: quorate list {kind}{flag}"
        );
    }
}

/// Returns the namespace, or `None` if the name is a raw key prefix.
fn namespace(context: &Context) -> Option<&Namespace> {
    context
        .namespace
        .as_ref()
        .filter(|_| !context.claim_flags.raw)
}

/// Returns the key prefix for a lock or election, without the trailing `/SESSION`.
fn etcd_name(context: &Context, folder: &str, name: &OsStr) -> Result<Bytes, Exit> {
    match namespace(context) {
        Some(namespace) => Ok(namespace.etcd_name(folder, argument::text(name)?)?.into()),
        // Without this check, a script with an unset variable would wait on every key under `/`.
        None if context.claim_flags.raw && name.is_empty() => Err(Exit::bad_args(
            "the key prefix must not be empty when using --raw",
        )),
        None => Ok(argument::bytes(name)),
    }
}

/// Opens a session and joins the wait queue.
async fn join(
    context: &Context,
    ttl_secs: i64,
    folder: &str,
    prefix: &[u8],
    value: &[u8],
    interrupts: &mut Interrupts,
) -> Result<(Session, Claim), Exit> {
    let session = tokio::select! {
        session = open_session(context, ttl_secs) => session?,
        _ = interrupts.next() => return Err(Exit::failed("context canceled")),
    };
    match session.claim(prefix, value.to_owned()).await {
        Ok(claim) => Ok((session, claim)),
        Err(error) => Err(rejected(
            context,
            "readwrite",
            &format!("{folder}:admin"),
            prefix,
            error,
        )),
    }
}

/// Opens a session. If no member responds, keeps retrying until `--wait` runs out.
async fn open_session(context: &Context, ttl_secs: i64) -> Result<Session, Error> {
    loop {
        match Session::new(context.client()?, ttl_secs).await {
            Err(Error::TimedOut { .. })
                if remaining_wait(context).is_some_and(|wait| !wait.is_zero()) => {}
            result => return result,
        }
    }
}

fn remaining_wait(context: &Context) -> Option<Duration> {
    let wait = context.claim_flags.wait?;
    Some(wait.saturating_sub(context.began.elapsed()))
}

/// Converts the error from a request for a lock's or election's keys. Unless we're running as
/// etcdctl, the message names the missing permission, as the REST API does.
fn rejected(context: &Context, access: &str, scope: &str, prefix: &[u8], error: Error) -> Exit {
    if context.namespace.is_none() || error.code() != Some(Code::PermissionDenied) {
        return error.into();
    }
    let prefix = String::from_utf8_lossy(prefix);
    Exit::failed(format!(
        "permission denied; you need a role with {access} permission on keys starting with \
         \"{prefix}/\", or an access token with the {scope} scope for those keys"
    ))
}

/// Waits until the claim is first in the queue, and returns the revision at which we confirmed
/// that. If a signal arrives, returns the same error as etcdctl.
async fn wait(context: &Context, claim: &Claim, interrupts: &mut Interrupts) -> Result<i64, Exit> {
    let longest = remaining_wait(context).unwrap_or(Duration::MAX);
    let first = async {
        match timeout(longest, claim.wait()).await {
            Ok(header) => Ok(header?),
            // A slow member could have caused the timeout. Only a read can prove that someone else
            // holds the lock.
            Err(_elapsed) => claim.try_wait().await?.ok_or_else(|| Exit::held(None)),
        }
    };
    tokio::select! {
        header = first => Ok(header?.revision),
        _ = interrupts.next() => Err(Exit::failed("context canceled")),
    }
}

/// Waits until the claim is first in the queue, prints its key, and holds it until a signal
/// arrives.
async fn hold(
    context: &Context,
    claim: &Claim,
    session: &mut Session,
    interrupts: &mut Interrupts,
    missing: &str,
) -> Result<(), Exit> {
    let holding = async {
        wait(context, claim, interrupts).await?;
        let own = context.client()?.range(get(claim.key().clone())).await?;
        if own.kvs.is_empty() {
            return Err(Exit::failed(missing));
        }
        context.out.show_message(&own)?;
        if context.namespace.is_some() && stderr().is_terminal() {
            eprintln!("acquired; press Ctrl-C to release");
        }
        interrupts.next().await;
        Ok(())
    };
    tokio::select! {
        result = holding => result,
        (error, _) = session.expiring() => Err(lost(context, &error)),
        () = claim.broken() => Err(lost(context, &Error::ClaimLost)),
    }
}

/// Waits until the claim is first in the queue, and then runs the user's command.
///
/// Signals are forwarded to the command, and the lock is held until the command exits. If the lock
/// is lost, we stop the command before another client can acquire it. If an operator breaks the
/// lock, however, the next client gets it immediately.
async fn run(
    context: &Context,
    program: &OsString,
    arguments: &[OsString],
    ttl_secs: i64,
    claim: &Claim,
    session: &mut Session,
    interrupts: &mut Interrupts,
) -> Result<(), Exit> {
    let revision = tokio::select! {
        revision = wait(context, claim, interrupts) => revision?,
        error = session.lost() => return Err(lost(context, &error)),
    };
    let mut program = Program::new(program, arguments)
        .env("ETCD_LOCK_KEY", OsStr::from_bytes(claim.key()))
        .env("ETCD_LOCK_REV", revision.to_string());
    // etcdctl doesn't set this variable.
    if context.namespace.is_some() {
        program = program.env("LOCK_TOKEN", claim.revision().to_string());
    }
    let expiry = Expiry {
        ttl: Duration::from_secs(ttl_secs.max(1).unsigned_abs()),
        remaining: Box::new(session.countdown()),
    };
    let leftovers = if context.is_etcdctl {
        Leftovers::Keep
    } else {
        Leftovers::EndExceptDaemons
    };
    let mut running = ChildProcess::prepare(stdin(), Some(expiry), leftovers)?;
    if interrupts.take_pending().is_some() {
        return Err(Exit::failed("context canceled"));
    }
    running.start(program).await;
    let (error, free_in) = tokio::select! {
        biased;
        ended = running.wait() => return match ended {
            Err(exit) if exit.is_loss => Err(lost(context, &Error::LeaseExpired)),
            ended if context.is_etcdctl => ended,
            ended => unless_lost(ended, is_held(context, claim), session.countdown()()).await,
        },
        expiring = session.expiring() => expiring,
        () = claim.broken() => (Error::ClaimLost, Duration::MAX),
    };
    running.stop(free_in).await;
    Err(lost(context, &error))
}

/// Asks the cluster whether the claim that we acquired still exists.
async fn is_held(context: &Context, claim: &Claim) -> Result<bool, Exit> {
    let own = context.client()?.range(get(claim.key().clone())).await?;
    let created = own.kvs.first().map(|kv| kv.create_revision);
    Ok(created == Some(claim.revision()))
}

pub(crate) async fn elect(context: &Context, flags: &Elect) -> Result<(), Exit> {
    check_listen(context, flags)?;
    let (name, proposal) = match &flags.words[..] {
        [name] => (name, None),
        // Without this check, we'd become the leader but never run the program, and the other
        // replicas wouldn't get to run it either.
        [_, program]
            if namespace(context).is_some()
                && flags.campaign.exec.is_empty()
                && is_program(program) =>
        {
            let program = program.display();
            return Err(Exit::bad_args(format!(
                "{program} looks like a command, but it would be published as the proposal; to \
                 run it, use: quorate elect NAME PROPOSAL -- {program}"
            )));
        }
        [name, proposal] => (name, Some(proposal.as_bytes())),
        [_, _, _, ..] if namespace(context).is_some() => {
            return Err(Exit::bad_args(
                "too many arguments; to run a command, put \"--\" before it: quorate elect NAME \
                 PROPOSAL -- COMMAND",
            ));
        }
        _ => {
            return Err(Exit::bad_args(
                "elect takes one election name argument and an optional proposal argument",
            ));
        }
    };
    if proposal.is_none() && !flags.listen {
        explain_list(context, "elections", name);
    }
    let prefix = etcd_name(context, "elections", name)?;
    if flags.listen {
        let mut interrupts = Interrupts::watch()?;
        let listen = async {
            match namespace(context) {
                Some(_) => {
                    let name = argument::text(name)?;
                    let prefix = recipes::rest::effective_namespace(context)
                        .await?
                        .etcd_name("elections", name)?;
                    recipes::election::observe(context, name, &prefix).await
                }
                None => observe(context, &prefix).await,
            }
        };
        return tokio::select! {
            result = listen => result,
            _ = interrupts.next() => Ok(()),
        };
    }
    let Some(proposal) = proposal else {
        return Err(Exit::bad_args("no election proposal given but -l not set"));
    };
    if namespace(context).is_some() {
        let name = argument::text(name)?;
        return recipes::election::campaign(context, name, proposal, &flags.campaign).await;
    }
    let ttl_secs = if context.namespace.is_some() {
        flags.campaign.ttl
    } else {
        ELECTION_TTL_SECS
    };
    let mut interrupts = Interrupts::watch()?;
    let (mut session, claim) = join(
        context,
        ttl_secs,
        "elections",
        &prefix,
        proposal,
        &mut interrupts,
    )
    .await?;
    let led = hold(context, &claim, &mut session, &mut interrupts, "no leader").await;
    clean_up(&led, &[], release(claim, session)).await;
    led
}

/// Rejects arguments that only apply to candidates if `--listen` is set.
fn check_listen(context: &Context, flags: &Elect) -> Result<(), Exit> {
    let ClaimFlags { wait, client, .. } = &context.claim_flags;
    let describes_candidate = flags.words.len() > 1 || wait.is_some() || client.is_some();
    if flags.listen && describes_candidate && !context.is_etcdctl {
        return Err(Exit::bad_args(
            "--listen doesn't join the election, so it can't be used with a proposal, --wait, or \
             --client",
        ));
    }
    Ok(())
}

/// Returns `true` if `word` is a path to an executable file.
fn is_program(word: &OsStr) -> bool {
    word.as_bytes().contains(&b'/')
        && std::fs::metadata(word).is_ok_and(|file| file.is_file() && file.mode() & 0o111 != 0)
}

/// Prints each new leader and each new value that the leader publishes.
async fn observe(context: &Context, prefix: &[u8]) -> Result<(), Exit> {
    let mut shown: Option<KeyValue> = None;
    let (mut leader, mut revision) = leader(context, prefix).await?;
    loop {
        if leader.kvs.first() != shown.as_ref() {
            shown = leader.kvs.first().cloned();
            if shown.is_some() {
                context.out.show_message(&leader)?;
            }
        }
        let mut request = watch_prefix([prefix, b"/"].concat());
        request.start_revision = revision + 1;
        let mut watcher = context.client()?.watch(request).await?;
        let own = shown.as_ref().map(|kv| kv.key.clone());
        // If there's no leader, any new claim matters. Otherwise, only changes to the leader's key
        // do.
        loop {
            let changes = match watcher.next().await {
                Ok(response) => response.events,
                Err(Error::Compacted { .. }) => break,
                Err(error) => return Err(error.into()),
            };
            let matters = |event: &etcd_client::pb::Event| {
                let key = event.kv.as_ref().map(|kv| &kv.key);
                own.is_none() && event.r#type() == EventType::Put
                    || own.is_some() && key == own.as_ref()
            };
            if changes.iter().any(matters) {
                break;
            }
        }
        (leader, revision) = self::leader(context, prefix).await?;
    }
}

/// Reads the oldest claim, and returns it along with the revision of the read.
async fn leader(context: &Context, prefix: &[u8]) -> Result<(RangeResponse, i64), Exit> {
    let oldest = RangeRequest {
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..get_prefix([prefix, b"/"].concat())
    };
    let response = context.client()?.range(oldest).await;
    let response =
        response.map_err(|error| rejected(context, "read", "elections:read", prefix, error))?;
    let revision = response.header.map_or(0, |header| header.revision);
    Ok((response, revision))
}

/// Returns the `Exit` for a lost lock or election. A loss only gets the generic failure code when
/// we're running as etcdctl.
fn lost(context: &Context, error: &Error) -> Exit {
    let mut exit = match error {
        Error::LeaseExpired if context.namespace.is_none() => Exit::failed("session expired"),
        Error::LeaseExpired => Exit::expired(),
        Error::ClaimLost if context.namespace.is_some() => {
            Exit::conflict("claim lost: another client removed it")
        }
        error => Exit::from(error.clone()),
    };
    exit.is_loss = true;
    exit
}

/// Deletes the claim and closes the session. If that fails, the next client in the queue has to
/// wait for the lease to expire.
async fn release(claim: Claim, session: Session) {
    let release = async {
        let _ = claim.leave().await;
        let _ = session.end().await;
    };
    let _ = timeout(RELEASE_WAIT, release).await;
}

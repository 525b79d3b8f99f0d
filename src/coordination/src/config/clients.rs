//! Records and reads the status reports of config clients. A report is removed when its client's
//! session ends.

use configuration::report::Report;
use configuration::set::ConfigSet;
use model::{Identity, KeyValue, LeaseId, RangeRequest, Revision};
use recipes::config::{AckOutcome, Acknowledge, part};

use crate::config::error::Error;
use crate::config::store::{named, read_part};
use crate::coordinator::Coordinator;

const LISTED_UNCOUNTED_MAX: i64 = 100;

/// Proposes a status report for `client`, whose session is backed by `lease`.
///
/// Returns the store revision, the outcome, and the report that was stored. We read the previous
/// report first, because [`Report::after`] keeps the last failure until the client applies that
/// release or a newer one.
///
/// # Errors
///
/// Returns [`Error::Read`] or [`Error::Write`]. It's safe to retry after either.
pub async fn acknowledge(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    client: &str,
    lease: LeaseId,
    report: Report,
) -> Result<(Revision, AckOutcome, Report), Error> {
    let (_, before) = read_part(coordinator, caller, set, &part::client(client)).await?;
    let report = report.after(before.and_then(|kv| Report::read(&kv.value)));
    let command = Acknowledge {
        set: set.prefix(),
        client: client.to_owned().into(),
        lease,
        version: report.version,
        value: report.write(),
    };
    let (revision, outcome) = coordinator
        .handle
        .run(caller.clone(), command)
        .await
        .map_err(Error::Write)?;
    if let AckOutcome::Recorded {
        kept: Some(kept), ..
    } = &outcome
        && let Some(kept) = Report::read(kept)
    {
        return Ok((revision, outcome, kept));
    }
    Ok((revision, outcome, report))
}

/// Like [`acknowledge`], but for a client that rollouts must not count. Only the client's name is
/// stored. The cluster must be at version 2 or later.
///
/// # Errors
///
/// Returns [`Error::Write`]. It's safe to retry.
pub async fn acknowledge_uncounted(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    client: &str,
    lease: LeaseId,
    report: Report,
) -> Result<(Revision, AckOutcome, Report), Error> {
    let command = Acknowledge {
        set: set.prefix(),
        client: client.to_owned().into(),
        lease,
        version: report.version,
        value: Acknowledge::UNCOUNTED,
    };
    let ran = coordinator.handle.run(caller.clone(), command).await;
    let (revision, outcome) = ran.map_err(Error::Write)?;
    Ok((revision, outcome, report.after(None)))
}

/// Returns the names of up to 100 connected clients that rollouts don't count.
///
/// # Errors
///
/// Returns [`Error::Read`] if a read on the caller's behalf fails.
pub async fn uncounted(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
) -> Result<Vec<String>, Error> {
    let request = RangeRequest::new(set.folder(part::UNCOUNTED)).with_limit(LISTED_UNCOUNTED_MAX);
    let read = coordinator.latest(caller).range(request).await;
    let kvs = read.map_err(Error::Read)?.kvs;
    let folder = set.key(part::UNCOUNTED).len();
    // A key without a lease was written by some other client and doesn't belong to a session.
    let connected = kvs.iter().filter(|kv| kv.lease.is_some());
    let mut names: Vec<_> = connected
        .filter_map(|kv| str::from_utf8(&kv.key[folder..]).ok()?.split_once('/'))
        .map(|(name, _session)| name.to_owned())
        .collect();
    names.dedup();
    Ok(names)
}

/// Lazily parses the keys in a set's clients directory, yielding each client's name, report, and
/// key-value pair.
///
/// Values written by other software are skipped.
///
/// # Errors
///
/// Returns [`Error::Content`] if a name isn't valid UTF-8.
pub fn reports(
    set: &ConfigSet,
    kvs: Vec<KeyValue>,
) -> Result<impl Iterator<Item = (String, Report, KeyValue)>, Error> {
    let named = named(set, part::CLIENTS, kvs)?.into_iter();
    Ok(named.filter_map(|(name, kv)| Some((name, Report::read(&kv.value)?, kv))))
}

//! The reports of a configuration's clients. A report ends with the session of its client.

use configuration::report::Report;
use configuration::set::ConfigSet;
use model::{Identity, KeyValue, LeaseId, Revision};
use recipes::config::{AckOutcome, Acknowledge, part};

use crate::config::error::Error;
use crate::config::store::{named, read_part};
use crate::coordinator::Coordinator;

/// Proposes the report of `client`, whose session has `lease`. Returns the store revision, the
/// outcome, and the stored report.
///
/// The previous report is read first, because [`Report::after`] carries its last failure over until
/// the client has applied that release or a newer one.
///
/// # Errors
///
/// [`Error::Read`] or [`Error::Write`]. A retry is safe.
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

/// Parses keys of the folder of clients one by one: the name, the report and the key of each. Skips
/// values that another program wrote.
///
/// # Errors
///
/// [`Error::Content`] if a name is not UTF-8.
pub fn reports(
    set: &ConfigSet,
    kvs: Vec<KeyValue>,
) -> Result<impl Iterator<Item = (String, Report, KeyValue)>, Error> {
    let named = named(set, part::CLIENTS, kvs)?.into_iter();
    Ok(named.filter_map(|(name, kv)| Some((name, Report::read(&kv.value)?, kv))))
}

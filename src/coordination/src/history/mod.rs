//! The history of locks and elections: who held them, when, and why each hold ended.
//!
//! Each member derives it from the changes that it applies, and keeps it in memory. As keys, the
//! history would survive a restart, but would double the writes of each lock cycle. The durable
//! trace is the leader's warning for each abnormal end.

mod archive;
mod hold;
pub(crate) mod recorder;
mod tracker;
mod warnings;

use model::{Identity, KeyRange};
use node::{Error, Unavailable};
use recipes::Resource;
use tokio::time::timeout;

use crate::coordinator::Coordinator;

pub use hold::{Break, Cause, CompleteSince, End, History, Hold};

/// Returns the holds of a lock or an election that began at or before `at_ms`, in milliseconds
/// since 1970. A hold has the name and the owner of its session only if the caller may read that
/// session.
///
/// # Errors
///
/// A rejection: the caller may not read the resource. [`Error::Unavailable`]: retry with backoff,
/// or at another member.
pub async fn read(
    coordinator: &Coordinator,
    caller: &Identity,
    resource: &Resource,
    at_ms: u64,
) -> Result<History, Error> {
    let handle = coordinator.handle();
    let recorded = &coordinator.shared.history;
    let permit = |range| handle.auth().permit_read(caller, &range);
    let prefix = resource.prefix();
    handle.confirm_reads().await?;
    permit(KeyRange::prefix(prefix.clone()))?;
    timeout(
        handle.config().request_timeout(),
        recorded.reach(handle.revision()),
    )
    .await
    .map_err(|_| Unavailable::Timeout)?;
    let mut history = recorded.tracker.lock().history(&prefix, at_ms);
    for hold in &mut history.holds {
        let record = resource.namespace.session_record(hold.id.session());
        if permit(KeyRange::Single(record)).is_err() {
            hold.name = None;
            hold.owner = None;
        } else if hold.end.is_none() {
            let owner = handle.leases().owner_name(hold.id.lease(), &prefix);
            hold.owner = owner.map(Into::into);
        }
    }
    Ok(history)
}

/// Returns the age in seconds of the oldest hold of a lock that has waiters, for each namespace
/// with such a lock. An age is a lower bound if this member did not see the hold begin. A name
/// comes from a key, so it need not be a valid one.
#[must_use]
pub fn contended_hold_seconds(coordinator: &Coordinator) -> Vec<(String, u64)> {
    let now_ms = coordinator.handle().wall_clock_ms();
    let tracker = coordinator.shared.history.tracker.lock();
    tracker
        .contended_since_ms()
        .into_iter()
        .map(|(namespace, since_ms)| (namespace.to_owned(), now_ms.saturating_sub(since_ms) / 1000))
        .collect()
}

#[cfg(test)]
mod tests;

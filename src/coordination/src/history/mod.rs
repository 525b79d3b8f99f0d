//! Records the history of locks and elections: who held them, when, and why each hold ended.
//!
//! Each member derives the history from the changes it applies. Storing it as keys would double the
//! writes in every lock cycle, so holds that end normally are only kept in memory.
//!
//! A hold that ends abnormally is a *loss*. Each member also saves the losses it saw in a file of
//! its own, outside Raft. A member that was down has a gap in its record, so reads merge the
//! records of all the members.

mod archive;
mod coverage;
mod format;
mod hold;
mod listing;
mod losses;
mod merge;
pub(crate) mod recorder;
mod reports;
mod rings;
mod saver;
mod shared_claims;
mod tracker;

use std::cmp::Reverse;

use model::{Identity, KeyRange, Revision};
use node::{Error, Handle, Unavailable};
use recipes::Resource;
use recipes::names::Namespace;
use tokio::time::timeout;

use crate::coordinator::Coordinator;
use archive::READ_HOLDS_MAX;
use losses::Query;

pub use hold::{Break, Cause, CompleteSince, End, History, Hold, Loss, Position};
pub use listing::{LOSABLE_KINDS, LossPage, LossRequest, list_losses};
pub use reports::{LOSS_CAUSES, LossCounts};

/// Returns the holds of a lock or election that started at or before `at_ms`, in milliseconds since
/// the Unix epoch.
///
/// A hold only includes its session's name and owner if the caller is allowed to read that session.
///
/// # Errors
///
/// The request is rejected if the caller isn't allowed to read the resource. On
/// [`Error::Unavailable`], retry with backoff or try another member.
pub async fn read(
    coordinator: &Coordinator,
    caller: &Identity,
    resource: &Resource,
    at_ms: u64,
) -> Result<History, Error> {
    let handle = coordinator.handle();
    let prefix = resource.prefix();
    handle.confirm_reads().await?;
    let keys = KeyRange::prefix(prefix.clone());
    handle.auth().permit_read(caller, &keys)?;
    let revision = catch_up(coordinator).await?;
    let tracker = &coordinator.shared.history.tracker;
    let mut history = tracker.lock().history(&prefix, at_ms);

    // The current hold may be lost at any moment, so we read the losses second to avoid missing it.
    let query = Query::for_resource(resource, at_ms, READ_HOLDS_MAX + 1);
    let lost = merge::gather(coordinator, &query, revision).await;
    let last = lost.losses.last().filter(|_| lost.is_cut_short);
    let omitted = lost.losses.get(READ_HOLDS_MAX).or(last);
    let omitted_ms = omitted.map_or(0, |loss| loss.hold.until_ms());
    history.complete_since.abnormal_ms = lost.complete_since_ms.max(omitted_ms);
    let newest = lost.losses.into_iter().take(READ_HOLDS_MAX);
    history.holds.extend(newest.map(|loss| loss.hold));

    // A hold that has only just ended can show up as the current hold too.
    let holds = &mut history.holds;
    holds.sort_by_key(|hold| (Reverse(hold.token), hold.end.is_none()));
    holds.dedup_by_key(|hold| hold.token);
    for hold in holds {
        if hold.end.is_none() {
            let owner = handle.leases().owner_name(hold.id.lease(), &prefix);
            hold.owner = owner.map(Into::into);
        }
        hide_unreadable_session(handle, caller, &resource.namespace, hold);
    }
    Ok(history)
}

/// Returns how many claims were lost since the last call, while this member was the leader.
#[must_use]
pub fn take_loss_counts(coordinator: &Coordinator) -> LossCounts {
    coordinator.shared.history.reports.take_counts()
}

/// Returns the age in seconds of the oldest hold on a contended lock in each namespace. A lock is
/// contended if it has waiters, and namespaces without such locks are omitted.
///
/// If this member didn't see the hold start, the age is a lower bound. The namespace names come
/// from keys, so they may not be valid.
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

/// Waits for the history to include everything that this member has applied, and returns that
/// revision.
async fn catch_up(coordinator: &Coordinator) -> Result<Revision, Unavailable> {
    let handle = coordinator.handle();
    let recorded = &coordinator.shared.history;
    let revision = handle.revision();
    timeout(handle.config().request_timeout(), recorded.reach(revision))
        .await
        .map_err(|_| Unavailable::Timeout)?;
    // A loss that we've shown shouldn't vanish if the process is killed right afterward.
    if let Some(unsaved) = &recorded.unsaved {
        unsaved.wait_briefly().await;
    }
    Ok(revision)
}

/// Removes the session's name and owner unless the caller may read the session.
fn hide_unreadable_session(
    handle: &Handle,
    caller: &Identity,
    namespace: &Namespace,
    hold: &mut Hold,
) {
    let record = KeyRange::Single(namespace.session_record(hold.id.session()));
    if handle.auth().permit_read(caller, &record).is_err() {
        hold.name = None;
        hold.owner = None;
    }
}

#[cfg(test)]
mod tests;

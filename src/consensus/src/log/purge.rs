//! Purges the log up to each durable state, except for the entries that peers still need.

use std::collections::BTreeMap;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;

use crate::apply::machine::Raft;
use crate::snapshot::Flushed;
use crate::snapshot::log_retention::LogRetention;
use crate::snapshot::slow_followers::SlowFollowers;

/// How many flushes' worth of log we keep for members that are receiving a snapshot. By default,
/// each flush accounts for at most 64 MiB.
const FLUSHES_KEPT_MAX: u32 = 128;

/// Triggers an openraft snapshot and a purge whenever a newer state becomes durable. The purge
/// keeps the last `kept_entries` entries before that state, or fewer if they exceed `kept_bytes`.
///
/// Purging is postponed while a member needs the log, unless the disk has no room for more. This
/// runs until either openraft or the sender of `flushed` stops.
pub(crate) async fn purge(
    raft: Raft,
    mut flushed: watch::Receiver<Flushed>,
    log_retention: LogRetention,
    log: wal::Reader,
    kept_entries: u64,
    kept_bytes: u64,
) {
    let purgeable = |flushed: &Flushed| {
        let last = flushed
            .durable
            .as_ref()
            .map_or(0, |durable| durable.last.index);
        let by_count = last.saturating_sub(kept_entries);
        log.last_beyond(by_count..last + 1, kept_bytes)
            .unwrap_or(by_count)
    };
    // At startup, purge the entries that we were only keeping for peers before the restart.
    let left = purgeable(&flushed.borrow_and_update());
    if left > 0 && raft.trigger().purge_log(left).await.is_err() {
        return;
    }
    let mut kept = 0;
    let mut slow_followers = SlowFollowers::default();
    while flushed.changed().await.is_ok() {
        let (goal, lacks_capacity) = {
            let flushed = flushed.borrow_and_update();
            (purgeable(&flushed), flushed.lacks_capacity)
        };
        // A member that's receiving a snapshot needs the entries that follow it. If we purged them,
        // the member would need another snapshot and might never catch up.
        if !lacks_capacity && kept < FLUSHES_KEPT_MAX && log_retention.need_the_log() {
            kept += 1;
            // A follower that falls behind during a snapshot transfer doesn't count as slow.
            slow_followers = SlowFollowers::default();
            continue;
        }
        kept = 0;
        let (matched, last) = progress(&raft);
        // openraft won't purge past its latest snapshot, and the one that we trigger below may not
        // be ready in time. If we gave up on entries that are still in the log, the member would get
        // neither them nor a snapshot until the next flush.
        let snapshot = raft.data_metrics().borrow_watched().snapshot;
        let purged = goal.min(snapshot.map_or(0, |snapshot| snapshot.index));
        for member in slow_followers.check(matched, last, goal) {
            log_retention.give_up(member, purged);
        }
        if raft.trigger().snapshot().await.is_err() {
            return;
        }
        // On its own, openraft only purges by entry count. We give it an explicit goal so that
        // `kept_bytes` is enforced as well.
        if goal > 0 && raft.trigger().purge_log(goal).await.is_err() {
            return;
        }
    }
}

/// Returns the last log index of each member, followed by our own. This is only meaningful on the
/// leader.
fn progress(raft: &Raft) -> (BTreeMap<u64, u64>, u64) {
    let data = raft.data_metrics();
    let data = data.borrow_watched();
    let members = data.replication.iter().flatten();
    let matched = members
        .map(|(member, matched)| (*member, matched.as_ref().map_or(0, |matched| matched.index)));
    (
        matched.collect(),
        data.last_log.as_ref().map_or(0, |last| last.index),
    )
}

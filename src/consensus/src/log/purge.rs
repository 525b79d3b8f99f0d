//! Purges the log up to each durable state, except for entries that other members still need.

use std::collections::BTreeMap;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;

use crate::apply::machine::Raft;
use crate::snapshot::Flushed;
use crate::snapshot::log_retention::LogRetention;
use crate::snapshot::slow_followers::SlowFollowers;

/// Maximum number of flushes whose log is kept for members that receive a snapshot. By default each
/// is at most 64 MiB.
const FLUSHES_KEPT_MAX: u32 = 128;

/// Makes openraft take a snapshot, and purge the log up to it except for `kept_entries`, whenever a
/// newer state is durable and no member needs the log, or the disk has no space for more of it.
/// The kept entries have at most `kept_bytes`. Runs until either side stops.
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
    // At the start, purge the entries that were only kept for other members before the restart.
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
        // A member that receives a snapshot needs the entries after it. If these were purged
        // meanwhile, it would need another snapshot, and might never catch up.
        if !lacks_capacity && kept < FLUSHES_KEPT_MAX && log_retention.need_the_log() {
            kept += 1;
            // A member that receives a snapshot lacks entries meanwhile, which does not mean that
            // it is slow.
            slow_followers = SlowFollowers::default();
            continue;
        }
        kept = 0;
        let (matched, last) = progress(&raft);
        for member in slow_followers.check(matched, last, goal) {
            log_retention.give_up(member, goal);
        }
        if raft.trigger().snapshot().await.is_err() {
            return;
        }
        // By itself, openraft purges only by the number of entries. The explicit goal also enforces
        // `kept_bytes`.
        if goal > 0 && raft.trigger().purge_log(goal).await.is_err() {
            return;
        }
    }
}

/// While this member leads: the last log index of each member, and its own.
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

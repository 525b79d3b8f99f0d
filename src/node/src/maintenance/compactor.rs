//! Compacts the history automatically. Compaction can be based on the history's size or, as in
//! etcd, on its age or number of revisions.
//!
//! Only the leader proposes compactions, but every member tracks the schedule so that a new leader
//! can continue it.

use std::collections::VecDeque;
use std::time::Duration;

use consensus::Leadership;
use model::{Command, Identity, Rejection, Revision, Term};
use state::{DefaultCompaction, HistoryBounds};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

use crate::config::AutoCompaction;
use crate::context::Context;
use crate::error::{Error, Unavailable};
use crate::maintenance::disk_space::kept_bytes;
use crate::maintenance::store_quota::{is_raised, is_short, pressure};
use crate::sub_handles::Maintenance;

/// How often we check when compacting by revision count, as in etcd.
const REVISIONS_INTERVAL: Duration = Duration::from_secs(300);

/// The longest time between compactions when compacting by age, as in etcd.
const PERIOD_MAX: Duration = Duration::from_secs(3600);

/// How many times per period we sample the revision when compacting by age, as in etcd.
const SAMPLES_PER_PERIOD: u32 = 10;

impl Maintenance<'_> {
    /// Drops the versions that were superseded at or before `revision`, and returns the store's
    /// revision.
    ///
    /// If `physical` is set, this waits until they've been deleted from disk.
    ///
    /// # Errors
    ///
    /// Returns [`model::Rejection::Compacted`] if the revision is too old, or
    /// [`model::Rejection::FutureRevision`] if it's too new. Either way, pick a different one.
    ///
    /// On [`Error::Unavailable`], retry with backoff, keeping in mind that the write may still
    /// commit if `outcome_unknown()` is true. It may also commit after an [`Error::Fault`].
    pub async fn compact(
        self,
        identity: Identity,
        revision: Revision,
        physical: bool,
    ) -> Result<Revision, Error> {
        let (header, _) = self
            .handle
            .propose(identity, Command::Compact { revision })
            .await?;
        if physical {
            self.wait_until_cleaned(revision).await?;
        }
        Ok(header)
    }

    async fn wait_until_cleaned(self, revision: Revision) -> Result<(), Unavailable> {
        let deadline = Instant::now() + self.handle.config().request_timeout();
        let mut maintained = self.handle.context().consensus.maintained();
        while self.handle.context().reader.cleaned_revision() < revision {
            match timeout_at(deadline, maintained.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_stopped)) => return Err(Unavailable::Stopped),
                Err(_elapsed) => return Err(Unavailable::Timeout),
            }
        }
        Ok(())
    }
}

/// Compacts the history in the background, but only while this member is the leader.
pub(crate) async fn run(context: Context, mode: AutoCompaction, bounds: HistoryBounds) {
    let every = match mode {
        AutoCompaction::Off => return,
        AutoCompaction::BySize => DefaultCompaction::INTERVAL,
        AutoCompaction::Periodic(period) => period.min(PERIOD_MAX) / SAMPLES_PER_PERIOD,
        AutoCompaction::Revisions(_) => REVISIONS_INTERVAL,
    };
    let mut schedule = Schedule::default();
    let mut ticks = interval(every.max(Duration::from_millis(1)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut by_size = DefaultCompaction::new(bounds);
    let started = Instant::now();
    let mut leadership = context.consensus.leadership();
    let mut target = None;
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => {
                let revision = context.reader.revision();
                target = match mode {
                    AutoCompaction::BySize => {
                        by_size.check(&context.reader, started.elapsed(), spare_bytes(&context))
                    }
                    AutoCompaction::Revisions(keep) => {
                        Some(context.reader.revision_gaps().before(revision, keep))
                    }
                    AutoCompaction::Periodic(period) => {
                        schedule.tick(period, revision, Instant::now()).or(target)
                    }
                    AutoCompaction::Off => None,
                };
            }
            Ok(()) = leadership.changed() => {}
        }
        let Leadership::Leader { term } = *leadership.borrow_and_update() else {
            continue;
        };
        if let Some(revision) = target {
            compact(&context, term, revision).await;
        }
    }
}

/// Returns how many more bytes of disk space the store may use.
///
/// All we know about the other voters is whether their disks are nearly full. If only a minority
/// are, we ignore them, since the cluster can accept writes without them and compacting would
/// cancel the watches of every lagging client.
fn spare_bytes(context: &Context) -> u64 {
    let members = context.consensus.members();
    let voters = members.iter().filter(|member| member.votes);
    let voters: Vec<_> = voters.map(|member| member.id).collect();
    let alarms = context.reader.alarms().unwrap_or_default();
    if is_short(&voters, |id| !is_raised(&alarms, pressure(id))) {
        return 0;
    }
    let space = context.reader.disk_space();
    space.map_or(u64::MAX, |space| {
        space.free.saturating_sub(kept_bytes(space))
    })
}

async fn compact(context: &Context, term: Term, revision: Revision) {
    if revision <= context.reader.compact_revision() {
        return;
    }
    match context
        .proposer
        .propose_as_leader(term, Command::Compact { revision })
        .await
    {
        Ok(_) => tracing::info!(revision = revision.get(), "compacted history"),
        // If the leader has changed, the next leader will do the compaction.
        Err(Error::Rejected(Rejection::Compacted) | Error::Unavailable(_)) => {}
        Err(error) => {
            tracing::warn!(revision = revision.get(), %error, "failed to compact history; will retry")
        }
    }
}

/// Tracks the revisions we've seen, for compacting by age. The caller passes in the current time.
#[derive(Debug, Default)]
struct Schedule {
    /// When each sample was taken and the revision at that time, oldest first.
    samples: VecDeque<(Instant, Revision)>,
    last: Option<Instant>,
}

impl Schedule {
    /// Records the current revision, and returns the revision to compact to if a compaction is due.
    fn tick(&mut self, period: Duration, current: Revision, now: Instant) -> Option<Revision> {
        self.samples.push_back((now, current));
        let due = self
            .last
            .is_none_or(|last| now >= last + period.min(PERIOD_MAX));
        let mut target = None;
        while let Some((seen, revision)) = self.samples.front().copied()
            && now >= seen + period
        {
            target = Some(revision);
            if !due {
                break;
            }
            self.samples.pop_front();
        }
        let target = target.filter(|_| due)?;
        self.last = Some(now);
        Some(target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    /// Simulates a tick every six minutes with ten new revisions per tick. Returns the tick and
    /// target revision of each compaction.
    fn compactions(period: Duration, ticks: u32) -> Vec<(u32, i64)> {
        let start = Instant::now();
        let mut schedule = Schedule::default();
        let step = period.min(PERIOD_MAX) / SAMPLES_PER_PERIOD;
        (0..ticks)
            .filter_map(|tick| {
                let current = Revision::new(i64::from(tick) * 10 + 1);
                let target = schedule.tick(period, current, start + step * tick)?;
                Some((tick, target.get()))
            })
            .collect()
    }

    #[test]
    fn periodic_compaction_runs_after_each_full_period() {
        assert_eq!(compactions(HOUR, 31), vec![(10, 1), (20, 101), (30, 201)]);
    }

    #[test]
    fn periodic_compaction_runs_hourly_for_long_retention() {
        assert_eq!(
            compactions(2 * HOUR, 41),
            vec![(20, 1), (30, 101), (40, 201)]
        );
    }
}

//! The end of a rollout's wait, when its time has passed.

use bytes::Bytes;
use model::{Revision, wire};

use super::fleet::Fleet;
use super::keys::check_set;
use super::rollout::{Rollout, StopCause};
use super::rollout_timer::{StoredTimers, Timer, TimerKind};
use crate::Ledger;
use crate::invalid::Invalid;

/// Ends the wait of a rollout, whose time has passed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndWait {
    /// Prefix of the set's keys; ends with a slash.
    pub set: Bytes,
    /// The timer.
    pub kind: TimerKind,
    /// Revision at which the timer was set.
    pub written: Revision,
}

wire!(EndWait { set, kind, written });

/// Outcome of [`EndWait`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitOutcome {
    /// The wait has ended.
    Ended,
    /// No rollout waits for this timer any more.
    Obsolete,
}

impl EndWait {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_set(&self.set)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<WaitOutcome, L::Fault> {
        let timers = StoredTimers::read(ledger, &self.set)?;
        // The timer may have been set again since the leader read it. Only the revision in the
        // command has run out, so a newer timer keeps running.
        let Some(timer) = timers
            .get(self.kind)
            .filter(|kv| kv.mod_revision == self.written)
        else {
            return Ok(WaitOutcome::Obsolete);
        };
        let meant = Timer::parse(&timer.value);
        let rollout = Rollout::read(ledger, &self.set)?
            .filter(|rollout| meant.is_some() && rollout.timer(self.kind) == meant);
        let Some(mut rollout) = rollout else {
            // The timer belongs to no present wait, because another client has deleted or replaced
            // the rollout's key. Delete the timer, so that it does not fire again.
            timers.write(ledger, &self.set, self.kind, None)?;
            return Ok(WaitOutcome::Obsolete);
        };
        match self.kind {
            TimerKind::Bake => {
                // Count the reports again before the stage passes. The counters are updated one
                // report at a time, so they still include a report whose key a client has deleted
                // directly.
                if let Some(fleet) = Fleet::read(ledger, &self.set)? {
                    fleet.count(&mut rollout);
                }
                rollout.end_bake(ledger.revision());
            }
            TimerKind::Timeout => rollout.roll_back(StopCause::Timeout),
        }
        rollout.save(ledger, &self.set)?;
        Ok(WaitOutcome::Ended)
    }
}

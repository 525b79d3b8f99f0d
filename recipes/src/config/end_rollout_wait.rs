//! The end of a rollout's wait, when its time has passed.

use bytes::Bytes;
use model::{Revision, wire};

use super::keys::check_set;
use super::rollout::{Rollout, RolloutUpdate};
use super::rollout_timer::{self, Timer};
use crate::Ledger;
use crate::invalid::Invalid;

/// Ends the wait of a rollout, whose time has passed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndWait {
    /// Prefix of the set's keys; ends with a slash.
    pub set: Bytes,
    /// Revision at which the timer was set.
    pub written: Revision,
}

wire!(EndWait { set, written });

/// Outcome of [`EndWait`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitOutcome {
    /// The rollout continues.
    Ended,
    /// No rollout waits for this timer any more.
    Obsolete,
}

impl EndWait {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_set(&self.set)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<WaitOutcome, L::Fault> {
        let Some(timer) =
            rollout_timer::read(ledger, &self.set)?.filter(|kv| kv.mod_revision == self.written)
        else {
            return Ok(WaitOutcome::Obsolete);
        };
        let meant = Timer::parse(&timer.value);
        let rollout = Rollout::read(ledger, &self.set)?
            .filter(|rollout| meant.is_some() && rollout.timer() == meant);
        let Some(mut rollout) = rollout else {
            // Another client has deleted the rollout's key.
            rollout_timer::write(ledger, &self.set, Some(&timer), None)?;
            return Ok(WaitOutcome::Obsolete);
        };
        rollout.end_wait();
        RolloutUpdate::read(rollout, ledger, &self.set)?.write(ledger, &self.set)?;
        Ok(WaitOutcome::Ended)
    }
}

//! Commands of operators: pause, resume, promote and abort a rollout.
//!
//! Each names the release that it means, so a late command cannot affect the next rollout.
//! Repeating one is safe.

use bytes::Bytes;
use model::{Right, wire};

use super::keys::check_set;
use super::rollout::{Rollout, RolloutState, RolloutUpdate};
use crate::Ledger;
use crate::invalid::Invalid;
use crate::permission::RequiredPermission;

/// Changes the state of a rollout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControlRollout {
    /// Prefix of the set's keys; ends with a slash.
    pub set: Bytes,
    /// The release of the rollout.
    pub version: u64,
    /// The change.
    pub action: RolloutAction,
}

wire!(ControlRollout {
    set,
    version,
    action
});

/// Commands for a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RolloutAction {
    /// Stops the rollout at its present clients until it is resumed.
    Pause,
    /// Continues it, and accepts the failures so far. The step's timeout begins again.
    Resume,
    /// Ends it: all clients return to the release that the label names, and the draft loses the
    /// changes of the release.
    Abort,
    /// Ends it: all clients get the release now.
    Promote,
}

wire! { RolloutAction: 0 => Pause, 1 => Resume, 2 => Abort, 3 => Promote }

/// Outcome of [`ControlRollout`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlOutcome {
    /// The rollout is in the requested state.
    Done(Rollout),
    /// This set has had no rollout. Nothing was written.
    NoRollout,
    /// The newest rollout is of another release. Nothing was written.
    Another(Rollout),
    /// It has ended. Nothing was written.
    Ended(Rollout),
}

impl ControlRollout {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_set(&self.set)
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::any_owner(Right::Publish)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<ControlOutcome, L::Fault> {
        let Some(before) = Rollout::read(ledger, &self.set)? else {
            return Ok(ControlOutcome::NoRollout);
        };
        if before.version != self.version {
            return Ok(ControlOutcome::Another(before));
        }
        let wanted = match self.action {
            RolloutAction::Pause => RolloutState::Paused,
            RolloutAction::Resume => RolloutState::Running,
            RolloutAction::Abort => RolloutState::Aborted,
            RolloutAction::Promote => RolloutState::Completed,
        };
        if before.state == wanted {
            return Ok(ControlOutcome::Done(before));
        }
        if !before.state.is_active() {
            return Ok(ControlOutcome::Ended(before));
        }
        let mut rollout = Rollout {
            state: wanted,
            is_overdue: false,
            cause: None,
            ..before
        };
        if self.action == RolloutAction::Resume {
            rollout.tally.ignored_failures = rollout.tally.failed;
        }
        rollout.advance(ledger.revision());
        let moved = RolloutUpdate::read(rollout, ledger, &self.set)?;
        moved.write(ledger, &self.set)?;
        Ok(ControlOutcome::Done(moved.rollout))
    }
}

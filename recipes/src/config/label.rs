//! Labels: movable names for releases.

use bytes::Bytes;
use model::{LeaseId, Revision, wire};

use super::keys::{check_name, check_set, label_key, release_key};
use super::rollout::Rollout;
use super::write::Expect;
use crate::Ledger;
use crate::invalid::Invalid;

/// Moves a label to another release, or deletes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveLabel {
    /// Prefix of the set's keys; ends with a slash.
    pub set: Bytes,
    /// The label.
    pub label: Bytes,
    /// The release; `None` deletes the label.
    pub version: Option<u64>,
    /// Condition on the label's key.
    pub expect: Option<Expect>,
}

wire!(MoveLabel {
    set,
    label,
    version,
    expect
});

/// Outcome of [`MoveLabel`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LabelOutcome {
    /// The label names the release, or is deleted.
    Moved {
        /// Whether the label is new.
        is_new: bool,
    },
    /// The release does not exist. Nothing was written.
    NoSuchRelease,
    /// The label is not as expected. Nothing was written.
    Conflict {
        /// Revision of its last move; zero if it does not exist.
        current: Revision,
    },
    /// A rollout for this label is active. Nothing was written.
    RolloutActive {
        /// The release of that rollout.
        version: u64,
    },
}

impl MoveLabel {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_set(&self.set)?;
        check_name(&self.set, b"labels/", &self.label)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<LabelOutcome, L::Fault> {
        let key = label_key(&self.set, &self.label);
        let present = ledger.get(&key)?;
        let written = present.as_ref().map(|kv| kv.mod_revision);
        if self
            .expect
            .as_ref()
            .is_some_and(|expect| !expect.holds(written))
        {
            return Ok(LabelOutcome::Conflict {
                current: written.unwrap_or(Revision::ZERO),
            });
        }
        let rollout = Rollout::read(ledger, &self.set)?;
        if let Some(rollout) = rollout
            .filter(|rollout| rollout.state.is_active() && rollout.label.as_bytes() == self.label)
        {
            return Ok(LabelOutcome::RolloutActive {
                version: rollout.version,
            });
        }
        let is_new = present.is_none();
        match self.version {
            Some(version) if ledger.get(&release_key(&self.set, version))?.is_none() => {
                return Ok(LabelOutcome::NoSuchRelease);
            }
            // A repeated request is safe and changes nothing.
            Some(version) if present.is_some_and(|kv| kv.value == version.to_string()) => {}
            Some(version) => ledger.put(key, version.to_string().into(), LeaseId::NONE)?,
            None if is_new => {}
            None => ledger.delete(&key)?,
        }
        Ok(LabelOutcome::Moved { is_new })
    }
}

//! The label `live`, which names the release that clients get.

use bytes::Bytes;
use model::{LeaseId, Revision, wire};

use super::item::Content;
use super::keys::{below, check_set, release_key};
use super::part;
use super::rollout::Rollout;
use super::write::Expect;
use crate::Ledger;
use crate::invalid::Invalid;

/// Moves the label to another release. The draft stays as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveLabel {
    /// Prefix of the set's keys; ends with a slash.
    pub set: Bytes,
    /// The release.
    pub version: u64,
    /// Condition on the label's key.
    pub expect: Option<Expect>,
}

wire!(MoveLabel {
    set,
    version,
    expect
});

/// Outcome of [`MoveLabel`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LabelOutcome {
    /// The label names the release.
    Moved {
        /// Whether the label is new.
        is_new: bool,
    },
    /// The release does not exist. Nothing was written.
    NoSuchRelease,
    /// The release has a secret key in the clear. Nothing was written.
    ExposesSecret,
    /// The label is not as expected. Nothing was written.
    Conflict {
        /// Revision of its last move; zero if it does not exist.
        current: Revision,
    },
    /// A rollout is active. Nothing was written.
    RolloutActive {
        /// The release of that rollout.
        version: u64,
    },
}

impl MoveLabel {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_set(&self.set)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<LabelOutcome, L::Fault> {
        let key = below(&self.set, part::LIVE);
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
        if let Some(rollout) = rollout.filter(|rollout| rollout.state.is_active()) {
            return Ok(LabelOutcome::RolloutActive {
                version: rollout.version,
            });
        }
        let Some(release) = ledger.get(&release_key(&self.set, self.version))? else {
            return Ok(LabelOutcome::NoSuchRelease);
        };
        if let Some(content) = Content::read(&release.value)
            && content.exposes_secret(ledger, &self.set)?
        {
            return Ok(LabelOutcome::ExposesSecret);
        }
        let is_new = present.is_none();
        let value = self.version.to_string();
        // A repeated request is safe and changes nothing.
        if present.is_none_or(|kv| kv.value != value) {
            ledger.put(key, value.into(), LeaseId::NONE)?;
        }
        Ok(LabelOutcome::Moved { is_new })
    }
}

//! Publishing: one revision creates the release, updates the draft, and moves the label or begins a
//! rollout.
//!
//! The proposer has read a draft or releases, composed the new release and validated it. If the
//! draft or the label has changed since, the release is refused, so the published content is always
//! the validated one.

use bytes::Bytes;
use model::{LeaseId, Revision, Right, wire};

use super::draft::{DraftPart, is_unchanged};
use super::keys::{about_key, base, below, check_name, check_set, label_key, latest, release_key};
use super::rollout::{Plan, Rollout, RolloutState};
use super::write::{Write, check_writes, write_all};
use super::{retention, rollout_timer};
use crate::Ledger;
use crate::invalid::Invalid;
use crate::permission::RequiredPermission;

/// Number of earlier rollouts' acknowledgements that are deleted with a release.
const FORGOTTEN_MAX: usize = 1000;

/// Maximum number of releases after `latest` that a new release skips.
const SKIPPED_MAX: usize = 1000;

/// Creates a release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publish {
    /// Prefix of the set's keys; ends with a slash.
    pub set: Bytes,
    /// The content, encoded by [`Content::write`](super::Content::write).
    pub content: Bytes,
    /// Metadata of the release; not interpreted here.
    pub about: Bytes,
    /// The release that its changes are against: the one that its label names, or else `live`. If
    /// that is another one by now, the command is refused.
    pub base: Option<u64>,
    /// Changes of the draft in the same revision.
    pub writes: Vec<Write>,
    /// Reverts in the draft the changes of the base against this release.
    pub rollback_to: Option<u64>,
    /// Only if nothing of the draft has changed after this revision.
    pub draft: Option<Revision>,
    /// Only if this is the newest release; 0: only if there is none; `None` accepts any.
    pub expect: Option<u64>,
    /// Aborts the active rollout if it is of this release.
    pub aborts: Option<u64>,
    /// Use of the release.
    pub target: Target,
}

wire!(Publish {
    set,
    content,
    about,
    base,
    writes,
    rollback_to,
    draft,
    expect,
    aborts,
    target
});

/// Use of a new release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The release is only stored.
    Kept,
    /// The label names it from now on.
    Label(Bytes),
    /// The label will name it when enough clients have applied it.
    Rollout {
        /// The label.
        label: Bytes,
        /// The steps.
        plan: Plan,
        /// Start time in milliseconds since 1970; `None` begins at once. Only with a start time may
        /// the plan have no steps.
        begins_at_ms: Option<u64>,
    },
}

wire! { Target:
    0 => Kept,
    1 label => Label(label),
    2 label plan begins_at_ms => Rollout { label, plan, begins_at_ms },
}

/// Outcome of [`Publish`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PublishOutcome {
    /// The release exists.
    Published {
        /// The release's number.
        version: u64,
    },
    /// The newest release is another. Nothing was written.
    Conflict {
        /// Its number; 0 when there is none.
        latest: u64,
    },
    /// The draft has changed, or another release is the base. Nothing was written.
    Outdated,
    /// A rollout for this label is active. Nothing was written.
    RolloutActive {
        /// The release of that rollout.
        version: u64,
    },
}

impl Target {
    pub(super) const fn label(&self) -> Option<&Bytes> {
        match self {
            Self::Kept => None,
            Self::Label(label) | Self::Rollout { label, .. } => Some(label),
        }
    }

    /// Whether an active rollout prevents it. There is at most one rollout at a time, and only the
    /// rollout moves its label.
    #[must_use]
    pub fn waits_for(&self, rollout: &Rollout) -> bool {
        let is_conflicting = match self {
            Self::Kept => false,
            Self::Label(label) => rollout.label.as_bytes() == label,
            Self::Rollout { .. } => true,
        };
        is_conflicting && rollout.state.is_active()
    }
}

impl Publish {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_set(&self.set)?;
        check_writes(&self.set, &self.writes)?;
        if let Some(label) = self.target.label() {
            check_name(&self.set, b"labels/", label)?;
        }
        match &self.target {
            Target::Rollout {
                plan,
                begins_at_ms: None,
                ..
            } if plan.steps.is_empty() => Err(Invalid::BadPlan),
            Target::Rollout { plan, .. } => plan.check(),
            Target::Kept | Target::Label(_) => Ok(()),
        }
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::of_any(Right::Publish)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<PublishOutcome, L::Fault> {
        let earlier = Rollout::read(ledger, &self.set)?;
        if let Some(refusal) = self.refusal(ledger, earlier.as_ref())? {
            return Ok(refusal);
        }
        let latest = latest(ledger, &self.set)?;
        // A release is never overwritten, even if another client has lowered `latest`.
        for version in (latest + 1..).take(SKIPPED_MAX + 1) {
            if ledger.get(&release_key(&self.set, version))?.is_none() {
                self.publish(ledger, version, earlier)?;
                return Ok(PublishOutcome::Published { version });
            }
        }
        Ok(PublishOutcome::Conflict { latest })
    }

    fn refusal<L: Ledger>(
        &self,
        ledger: &L,
        earlier: Option<&Rollout>,
    ) -> Result<Option<PublishOutcome>, L::Fault> {
        let latest = latest(ledger, &self.set)?;
        if self.expect.is_some_and(|expected| expected != latest) {
            return Ok(Some(PublishOutcome::Conflict { latest }));
        }
        let conflicting = earlier.filter(|rollout| self.target.waits_for(rollout));
        if let Some(rollout) = conflicting.filter(|rollout| self.aborts != Some(rollout.version)) {
            return Ok(Some(PublishOutcome::RolloutActive {
                version: rollout.version,
            }));
        }
        let is_unchanged = match self.draft {
            Some(since) => is_unchanged(ledger, &self.set, since)?,
            None => true,
        };
        let is_current = is_unchanged && base(ledger, &self.set, self.target.label())? == self.base;
        Ok((!is_current).then_some(PublishOutcome::Outdated))
    }

    fn publish<L: Ledger>(
        &self,
        ledger: &mut L,
        version: u64,
        earlier: Option<Rollout>,
    ) -> Result<(), L::Fault> {
        let set = &self.set;
        let mut draft = DraftPart::read(ledger, set)?;
        let forgotten = earlier
            .as_ref()
            .map(|rollout| rollout.forgotten.clone())
            .unwrap_or_default();
        let mut aborted = earlier.filter(|rollout| self.target.waits_for(rollout));
        if let Some(rollout) = &mut aborted {
            (rollout.state, rollout.is_baking) = (RolloutState::Aborted, false);
            rollout.leave(ledger, set, &mut draft)?;
        }
        if let (Some(base), Some(version)) = (self.base, self.rollback_to) {
            draft.revert(ledger, set, base, version)?;
        }
        let writes = draft.writes(ledger, set, &self.writes)?;
        let mut rollout = self.rollout(version, forgotten).or(aborted);
        let forgotten = match &mut rollout {
            Some(rollout) => rollout.forget(ledger, set, FORGOTTEN_MAX)?,
            None => Vec::new(),
        };
        let timer = rollout_timer::read(ledger, set)?;
        let expired = retention::expired(ledger, set, version, self.content.len())?;
        write_all(ledger, set, &writes)?;
        let decimal = Bytes::from(version.to_string());
        ledger.put(
            release_key(set, version),
            self.content.clone(),
            LeaseId::NONE,
        )?;
        ledger.put(about_key(set, version), self.about.clone(), LeaseId::NONE)?;
        ledger.put(below(set, b"latest"), decimal.clone(), LeaseId::NONE)?;
        if let Target::Label(label) = &self.target {
            ledger.put(label_key(set, label), decimal, LeaseId::NONE)?;
        }
        forgotten
            .iter()
            .chain(&expired)
            .try_for_each(|key| ledger.delete(key))?;
        if let Some(rollout) = rollout {
            rollout.write(ledger, set, timer.as_ref())?;
        }
        Ok(())
    }

    /// The rollout that begins with the release `version`, if there is one.
    fn rollout(&self, version: u64, forgotten: String) -> Option<Rollout> {
        let Target::Rollout {
            label,
            plan,
            begins_at_ms,
        } = &self.target
        else {
            return None;
        };
        let label = String::from_utf8_lossy(label).into_owned();
        let rollout = Rollout::new(version, label, self.base, plan.clone(), *begins_at_ms);
        Some(Rollout {
            forgotten,
            ..rollout
        })
    }
}

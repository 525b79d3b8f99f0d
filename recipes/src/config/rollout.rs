//! Rollouts: a release reaches clients in steps, and their reports decide how it continues.
//!
//! The state is one key, a JSON document for all to read. It changes in the log entry of a client's
//! report, of an operator's command, or of the end of a wait, so all members compute the same
//! state. Whether a client belongs to a step is not decided here, but by the member that serves it,
//! from the plan and the client's name and labels alone.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::{Event, EventKind, KeyRange, KeyValue, LeaseId, wire};
use serde::{Deserialize, Serialize};

use super::draft::DraftPart;
use super::item::TakenBack;
use super::keys::{acks_prefix, below};
use super::part;
use super::rollout_timer::{self, Timer};
use super::write::{Write, write_all};
use crate::invalid::Invalid;
use crate::{Ledger, RecordBound};

/// Maximum number of a plan's steps.
pub const STEPS_MAX: usize = 64;

/// Longest bake time of a step in milliseconds: 30 days.
pub const BAKE_MS_MAX: u32 = 30 * 24 * 3_600_000;

/// Maximum number of a step's labels.
const LABELS_MAX: usize = 64;

/// Maximum size of all selectors of a plan in bytes. Each report rewrites the rollout, and each
/// stream then parses it.
const SELECTORS_BYTES_MAX: usize = 16 * 1024;

/// Size of a label in a selector, beside its name and its value.
const LABEL_BYTES: usize = 8;

/// Number of earlier rollouts' acknowledgements that are deleted with each new one. Two for each
/// new one, so that their number falls.
const FORGOTTEN_MAX: usize = 2;

/// Size in bytes of acknowledgements after which a command deletes no more of them. Other clients
/// can write large ones.
const FORGOTTEN_BYTES_MAX: usize = 1024 * 1024;

/// Maximum size of the fields before a rollout's `step`.
const HEAD_BYTES_MAX: usize = 128;

/// Bound of a rollout. The largest one has 64 steps with their selectors, and the keys of the items
/// of two releases.
const ROLLOUT_BOUND: RecordBound = RecordBound {
    bytes: usize::MAX,
    values: 32 * 1024,
};

/// Plan of a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The steps in order; each adds its clients to those of the earlier ones. If no step reaches
    /// all clients, the rollout is ready after the last one, and waits for an operator.
    pub steps: Vec<Step>,
    /// Reaction to too many failures.
    pub on_failure: OnFailure,
}

wire!(Plan { on_failure, steps });

/// A step of a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// Clients that get the release with this step.
    #[serde(flatten)]
    pub scope: Scope,
    /// Number of clients, over all steps, that must have applied the release before the next step
    /// begins; at least 1.
    pub min_acks: u32,
    /// Time in milliseconds for which that number must have been reached.
    pub bake_ms: u32,
    /// Number of failures, over all steps, above which the rollout stops.
    pub max_failures: u32,
}

wire!(Step {
    scope,
    min_acks,
    bake_ms,
    max_failures
});

/// Clients of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// This percentage of the clients, from 1 to 100; always the same ones.
    Percent(u32),
    /// Clients with all these labels; at least one label.
    Selector(BTreeMap<String, String>),
}

wire! { Scope: 0 percent => Percent(percent), 1 labels => Selector(labels) }

/// Reaction of a rollout to too many failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnFailure {
    /// No further client gets the release; the others keep it.
    Halt,
    /// All clients return to the release that the label names.
    Rollback,
}

wire! { OnFailure: 0 => Halt, 1 => Rollback }

/// State of a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RolloutState {
    /// It advances as clients report.
    Running,
    /// An operator paused it.
    Paused,
    /// Too many failures stopped it.
    Halted,
    /// The label names the release now.
    Completed,
    /// Too many failures ended it, and its changes were reverted.
    RolledBack,
    /// An operator ended it.
    Aborted,
}

/// A rollout with its progress. The fields of its head must come before `step`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// The release.
    pub version: u64,
    /// The release that its changes are against; `None` if it was the first. Clients use it until
    /// the rollout reaches them.
    pub base: Option<u64>,
    /// Its state.
    pub state: RolloutState,
    /// The present step, counted from 0.
    pub step: usize,
    /// Whether the step only waits for its bake time.
    pub is_baking: bool,
    /// Whether all steps have ended, but none reaches all clients. An operator decides whether the
    /// others get the release.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_ready: bool,
    /// Number of clients that applied the release.
    pub applied: u32,
    /// Number of clients that failed to apply it or refused it.
    pub failed: u32,
    /// Number of failures that an operator has accepted by resuming the rollout.
    pub ignored_failures: u32,
    /// The plan.
    #[serde(flatten)]
    pub plan: Plan,
    /// The reverted changes, if it was rolled back or aborted. The first release of a set has no
    /// base, so the draft keeps all of it.
    #[serde(flatten)]
    pub taken_back: TakenBack,
    /// The first key, relative to the set, that may be an acknowledgement of an earlier rollout;
    /// all before it are deleted.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub forgotten: String,
}

/// The fields of a rollout that the metrics need.
#[derive(PartialEq, Eq, Deserialize)]
struct Head {
    version: u64,
    state: RolloutState,
}

impl Head {
    /// Parses only the beginning of a value. Clients can write large ones, and each member examines
    /// every event.
    fn parse(value: &[u8]) -> Option<Self> {
        const NEXT: &[u8] = br#","step":"#;
        let end = value
            .windows(NEXT.len())
            .take(HEAD_BYTES_MAX)
            .position(|text| text == NEXT)?;
        serde_json::from_slice(&[&value[..end], b"}"].concat()).ok()
    }
}

/// A rollout in its new state, with the keys that are written with it.
#[derive(Debug)]
pub(super) struct RolloutUpdate {
    pub(super) rollout: Rollout,
    timer: Option<KeyValue>,
    forgotten: Vec<Bytes>,
    /// The changes that the draft loses.
    draft: Vec<Write>,
}

impl RolloutState {
    /// All states, in the order of their numbers.
    pub const ALL: [Self; 6] = [
        Self::Running,
        Self::Paused,
        Self::Halted,
        Self::Completed,
        Self::RolledBack,
        Self::Aborted,
    ];

    /// Its name in documents.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Halted => "halted",
            Self::Completed => "completed",
            Self::RolledBack => "rolled-back",
            Self::Aborted => "aborted",
        }
    }

    /// Whether it can still move the label.
    #[must_use]
    pub const fn is_active(self) -> bool {
        match self {
            Self::Running | Self::Paused | Self::Halted => true,
            Self::Completed | Self::RolledBack | Self::Aborted => false,
        }
    }

    /// The state to which an event brings a rollout, if it does.
    #[must_use]
    pub fn reached_by(event: &Event) -> Option<Self> {
        if event.kind != EventKind::Put || !event.kv.key.ends_with(b"/rollout") {
            return None;
        }
        let now = Head::parse(&event.kv.value)?;
        let before = event
            .previous
            .as_ref()
            .and_then(|previous| Head::parse(&previous.value));
        before
            .is_none_or(|before| before != now)
            .then_some(now.state)
    }
}

impl Plan {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        let fits = |step: &Step| {
            let scope = match &step.scope {
                Scope::Percent(percent) => (1..=100).contains(percent),
                Scope::Selector(labels) => (1..=LABELS_MAX).contains(&labels.len()),
            };
            scope && step.min_acks >= 1 && step.bake_ms <= BAKE_MS_MAX
        };
        let size = |step: &Step| match &step.scope {
            Scope::Percent(_) => 0,
            Scope::Selector(labels) => labels
                .iter()
                .map(|(name, value)| LABEL_BYTES + name.len() + value.len())
                .sum(),
        };
        let is_small = self.steps.iter().map(size).sum::<usize>() <= SELECTORS_BYTES_MAX;
        let is_plan =
            (1..=STEPS_MAX).contains(&self.steps.len()) && is_small && self.steps.iter().all(fits);
        if is_plan {
            Ok(())
        } else {
            Err(Invalid::BadPlan)
        }
    }

    fn reaches_all(&self) -> bool {
        self.steps
            .iter()
            .any(|step| step.scope == Scope::Percent(100))
    }
}

impl Rollout {
    pub(crate) fn new(version: u64, base: Option<u64>, plan: Plan) -> Self {
        Self {
            version,
            base,
            state: RolloutState::Running,
            step: 0,
            is_baking: false,
            is_ready: false,
            applied: 0,
            failed: 0,
            ignored_failures: 0,
            plan,
            taken_back: TakenBack::default(),
            forgotten: String::new(),
        }
    }

    /// The rollout in the value of a set's key `rollout`; `None` for foreign values.
    #[must_use]
    pub fn parse(value: &[u8]) -> Option<Self> {
        let rollout: Self = ROLLOUT_BOUND.read(value)?;
        let is_at_a_step = rollout.step < rollout.plan.steps.len();
        (rollout.plan.check().is_ok() && is_at_a_step).then_some(rollout)
    }

    /// The steps whose clients have access to the release.
    #[must_use]
    pub fn steps_begun(&self) -> &[Step] {
        self.plan
            .steps
            .get(..=self.step)
            .filter(|_| self.state.is_active())
            .unwrap_or_default()
    }

    pub(crate) fn read<L: Ledger>(ledger: &L, set: &[u8]) -> Result<Option<Self>, L::Fault> {
        Ok(ledger
            .get(&below(set, part::ROLLOUT))?
            .and_then(|kv| Self::parse(&kv.value)))
    }

    /// The value that [`Self::parse`] reads.
    pub(crate) fn write_out(&self) -> Bytes {
        serde_json::to_vec(self)
            .expect("a rollout is numbers and texts")
            .into()
    }

    /// Writes the rollout, the label if it has just been completed, and its timer, which was
    /// `timer`.
    pub(super) fn write<L: Ledger>(
        &self,
        ledger: &mut L,
        set: &[u8],
        timer: Option<&KeyValue>,
    ) -> Result<(), L::Fault> {
        ledger.put(below(set, part::ROLLOUT), self.write_out(), LeaseId::NONE)?;
        rollout_timer::write(ledger, set, timer, self.timer())?;
        match self.state {
            RolloutState::Completed => {
                let label = below(set, part::LIVE);
                ledger.put(label, self.version.to_string().into(), LeaseId::NONE)
            }
            RolloutState::Running
            | RolloutState::Paused
            | RolloutState::Halted
            | RolloutState::RolledBack
            | RolloutState::Aborted => Ok(()),
        }
    }

    /// Reverts its changes in the draft, because it was rolled back or aborted.
    pub(super) fn leave<L: Ledger>(
        &mut self,
        ledger: &L,
        set: &[u8],
        draft: &mut DraftPart,
    ) -> Result<(), L::Fault> {
        if let Some(base) = self.base {
            self.taken_back = draft.revert(ledger, set, self.version, base)?;
        }
        Ok(())
    }

    /// Up to `most` acknowledgements of earlier rollouts, to be deleted. The limit keeps a single
    /// command from deleting all of them.
    pub(super) fn forget<L: Ledger>(
        &mut self,
        ledger: &L,
        set: &[u8],
        most: usize,
    ) -> Result<Vec<Bytes>, L::Fault> {
        let start = below(set, self.forgotten.as_bytes().max(b"acks/"));
        let end = acks_prefix(set, self.version);
        if start == end {
            return Ok(Vec::new());
        }
        let acks = ledger.read(
            &KeyRange::Span {
                start,
                end: end.clone(),
            },
            most,
            FORGOTTEN_BYTES_MAX,
        )?;
        let bytes: usize = acks.iter().map(|kv| kv.value.len()).sum();
        let next = match acks.last() {
            Some(last) if acks.len() == most || bytes > FORGOTTEN_BYTES_MAX => {
                below(&last.key, b"\0")
            }
            _ => end,
        };
        self.forgotten = String::from_utf8_lossy(&next[set.len()..]).into_owned();
        Ok(acks.into_iter().map(|kv| kv.key).collect())
    }

    /// The timer that it needs, if it waits for a time.
    pub(super) fn timer(&self) -> Option<Timer> {
        let step = self.plan.steps.get(self.step)?;
        (self.state == RolloutState::Running && self.is_baking).then_some(Timer {
            version: self.version,
            step: self.step,
            for_ms: step.bake_ms,
        })
    }

    /// Ends its wait.
    pub(super) fn end_wait(&mut self) {
        self.end_step();
        self.advance();
    }

    /// Advances as far as the reports allow, if it is running.
    pub(super) fn advance(&mut self) {
        self.is_baking = false;
        while self.state == RolloutState::Running
            && let Some(step) = self.plan.steps.get(self.step)
        {
            if self.failed.saturating_sub(self.ignored_failures) > step.max_failures {
                self.state = match self.plan.on_failure {
                    OnFailure::Halt => RolloutState::Halted,
                    OnFailure::Rollback => RolloutState::RolledBack,
                };
            } else if self.is_ready || self.applied < step.min_acks {
                return;
            } else if step.bake_ms > 0 {
                self.is_baking = true;
                return;
            } else {
                self.end_step();
            }
        }
    }

    fn end_step(&mut self) {
        if self.step + 1 < self.plan.steps.len() {
            self.step += 1;
        } else if self.plan.reaches_all() {
            self.state = RolloutState::Completed;
        } else {
            self.is_ready = true;
        }
    }
}

impl RolloutUpdate {
    /// Reads the keys that change with a rollout's new state.
    pub(super) fn read<L: Ledger>(
        mut rollout: Rollout,
        ledger: &mut L,
        set: &[u8],
    ) -> Result<Self, L::Fault> {
        let mut writes = Vec::new();
        if matches!(
            rollout.state,
            RolloutState::RolledBack | RolloutState::Aborted
        ) {
            let mut draft = DraftPart::read(ledger, set)?;
            rollout.leave(ledger, set, &mut draft)?;
            writes = draft.writes(ledger, set, &[])?;
        }
        let forgotten = rollout.forget(ledger, set, FORGOTTEN_MAX)?;
        Ok(Self {
            rollout,
            timer: rollout_timer::read(ledger, set)?,
            forgotten,
            draft: writes,
        })
    }

    /// Writes them all.
    pub(super) fn write<L: Ledger>(&self, ledger: &mut L, set: &[u8]) -> Result<(), L::Fault> {
        write_all(ledger, set, &self.draft)?;
        self.forgotten
            .iter()
            .try_for_each(|key| ledger.delete(key))?;
        self.rollout.write(ledger, set, self.timer.as_ref())
    }
}

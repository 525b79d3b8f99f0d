//! Rollouts: a release goes to the canaries and then to everyone, driven by client reports.
//!
//! The state is one key, a JSON document for all to read. It changes in the log entry of a client's
//! report, of the end of its session, of an operator's command, or of the end of a wait. So all
//! members compute the same state.
//!
//! **A stage passes when most of its clients have run the release for the whole bake, and all that
//! took it have been heard from afterwards. Failures above `max_failures`, or the deadline, roll it
//! back.** Keepalives are not in the log, so the leader checks the "heard from" before it proposes
//! the end of a bake. No other command lets a stage pass.

use bytes::Bytes;
use model::{Event, EventKind, KeyRange, LeaseId, Revision};
use serde::{Deserialize, Serialize};

use super::keys::{acks_prefix, below};
use super::part;
use super::plan::{Plan, Stage};
use super::rollout_timer::{StoredTimers, Timer, TimerKind};
use super::tally::{Bake, Tally};
use crate::{Ledger, RecordBound};

/// Number of earlier rollouts' acknowledgements that each update of a rollout deletes. An update
/// adds at most one, so deleting two makes their number fall.
const FORGOTTEN_MAX: usize = 2;

/// Size in bytes of acknowledgements after which a command deletes no more of them. Other clients
/// can write large ones.
const FORGOTTEN_BYTES_MAX: usize = 1024 * 1024;

/// Maximum size of the fields before a rollout's `stage`.
const HEAD_BYTES_MAX: usize = 128;

/// Limits parsing of a stored rollout. A real one has at most 64 canaries and a few dozen fields.
const ROLLOUT_BOUND: RecordBound = RecordBound {
    bytes: usize::MAX,
    values: 32 * 1024,
};

/// State of a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RolloutState {
    /// It advances as clients report.
    Running,
    /// The release is live now.
    Completed,
    /// A failed stage ended it, so all clients get the live release again.
    RolledBack,
    /// An operator ended it.
    Aborted,
}

/// The reason why a stage failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StopCause {
    /// Too many clients failed or were lost.
    Failures,
    /// The stage did not pass in time.
    Timeout,
}

/// A rollout with its progress. `version` and `state` must stay before `stage`, because
/// `Head::parse` reads the JSON only up to that field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// The release.
    pub version: u64,
    /// The release that its changes are against; `None` if it was the first. Clients use it until
    /// the rollout reaches them.
    pub base: Option<u64>,
    /// Its state.
    pub state: RolloutState,
    /// The current stage, or the one in which the rollout ended.
    pub stage: Stage,
    /// Whether a bake of the present stage has lost too many of its sessions. It explains a
    /// timeout.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_interrupted: bool,
    /// Why it was rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<StopCause>,
    /// Its clients in numbers. On the heap, because outcomes contain a rollout.
    pub tally: Box<Tally>,
    /// The plan.
    #[serde(flatten)]
    pub plan: Plan,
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
    /// Parses only the beginning of a value. Each member calls this for every write of a rollout's
    /// key, and clients can write large values there, so a full parse would be too slow.
    fn parse(value: &[u8]) -> Option<Self> {
        const NEXT: &[u8] = br#","stage":"#;
        let end = value
            .windows(NEXT.len())
            .take(HEAD_BYTES_MAX)
            .position(|text| text == NEXT)?;
        serde_json::from_slice(&[&value[..end], b"}"].concat()).ok()
    }
}

impl RolloutState {
    /// All states, in the order of their numbers.
    pub const ALL: [Self; 4] = [
        Self::Running,
        Self::Completed,
        Self::RolledBack,
        Self::Aborted,
    ];

    /// Its name in documents.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Completed => "completed",
            Self::RolledBack => "rolled-back",
            Self::Aborted => "aborted",
        }
    }

    /// Whether the rollout has not ended.
    #[must_use]
    pub const fn is_active(self) -> bool {
        matches!(self, Self::Running)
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

impl Rollout {
    /// A rollout at its first stage, without clients.
    #[must_use]
    pub fn new(version: u64, base: Option<u64>, plan: Plan) -> Self {
        Self {
            version,
            base,
            state: RolloutState::Running,
            stage: plan.first_stage(),
            was_interrupted: false,
            cause: None,
            tally: Box::default(),
            plan,
            forgotten: String::new(),
        }
    }

    /// The rollout in the value of a set's key `rollout`; `None` for foreign values.
    #[must_use]
    pub fn parse(value: &[u8]) -> Option<Self> {
        let rollout: Self = ROLLOUT_BOUND.read(value)?;
        rollout.plan.check().is_ok().then_some(rollout)
    }

    /// Number of connected clients in the current stage.
    #[must_use]
    pub fn selected(&self) -> u32 {
        match self.stage {
            Stage::Canary => self.tally.canaries,
            Stage::All => self.tally.clients,
        }
    }

    /// Number of clients that must run the release before a bake starts: 90% of those that haven't
    /// failed, rounded up, and at least one.
    #[must_use]
    pub fn bake_threshold(&self) -> u32 {
        let able = self.able();
        (able - able / 10).max(1)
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

    /// Reads the keys that change with the rollout, and writes them all.
    pub(super) fn save<L: Ledger>(&mut self, ledger: &mut L, set: &[u8]) -> Result<(), L::Fault> {
        let forgotten = self.forget(ledger, set, FORGOTTEN_MAX)?;
        let timers = StoredTimers::read(ledger, set)?;
        forgotten.iter().try_for_each(|key| ledger.delete(key))?;
        self.write(ledger, set, &timers)
    }

    /// Writes the rollout and its timers, and makes the release live if it has just completed.
    pub(super) fn write<L: Ledger>(
        &self,
        ledger: &mut L,
        set: &[u8],
        timers: &StoredTimers,
    ) -> Result<(), L::Fault> {
        ledger.put(below(set, part::ROLLOUT), self.write_out(), LeaseId::NONE)?;
        for kind in [TimerKind::Bake, TimerKind::Timeout] {
            timers.write(ledger, set, kind, self.timer(kind))?;
        }
        if self.state == RolloutState::Completed {
            let live = below(set, part::LIVE);
            ledger.put(live, self.version.to_string().into(), LeaseId::NONE)?;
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

    /// The timer of this kind that it needs, if any.
    pub(super) fn timer(&self, kind: TimerKind) -> Option<Timer> {
        let (since, for_ms) = match kind {
            TimerKind::Bake => (Some(self.tally.bake?.since), self.plan.bake_ms.into()),
            TimerKind::Timeout => (None, self.plan.deadline_ms()),
        };
        self.state.is_active().then_some(Timer {
            version: self.version,
            stage: self.stage,
            since,
            for_ms,
        })
    }

    /// Reacts to changed counters of an active rollout: rolls it back, or begins or cancels a bake.
    /// `now` is the command's revision.
    pub(super) fn evaluate(&mut self, now: Revision) {
        let able = self.able();
        if let Some(bake) = &mut self.tally.bake {
            bake.peak = bake.peak.max(able);
        }
        // A percentage refers to the peak, because lost clients leave the present count.
        self.tally.peak = self.tally.peak.max(self.selected());
        let Tally {
            failed,
            peak,
            applied,
            ..
        } = *self.tally;
        if self.plan.max_failures.is_exceeded(failed, peak) {
            self.roll_back(StopCause::Failures);
        } else if !self.is_baking() {
            self.was_interrupted |= self.tally.bake.is_some();
            self.tally.bake = (applied >= self.bake_threshold()).then_some(Bake {
                since: now.get(),
                sessions: applied,
                peak: able,
            });
        }
    }

    /// Ends the bake, after the leader has heard from its clients. The stage passes if enough of
    /// them are left, and otherwise needs another bake.
    pub(super) fn end_bake(&mut self, now: Revision) {
        self.was_interrupted = !self.is_baking() || self.tally.applied == 0;
        if !self.was_interrupted {
            match self.stage {
                Stage::Canary => self.stage = Stage::All,
                Stage::All => return self.end(RolloutState::Completed),
            }
        }
        self.tally.bake = None;
        self.evaluate(now);
    }

    pub(super) fn roll_back(&mut self, cause: StopCause) {
        self.cause = Some(cause);
        self.end(RolloutState::RolledBack);
    }

    pub(super) fn end(&mut self, state: RolloutState) {
        self.state = state;
        self.tally.bake = None;
    }

    /// Whether a bake has begun, and still has enough of its original sessions. The majority refers
    /// to the peak, because clients that a release hangs are absent between their restarts.
    fn is_baking(&self) -> bool {
        self.tally
            .bake
            .is_some_and(|bake| self.plan.allow_restarts || bake.sessions > bake.peak / 2)
    }

    /// The selected clients without those that have failed, for which `max_failures` decides.
    fn able(&self) -> u32 {
        self.selected().saturating_sub(self.tally.refusing)
    }
}

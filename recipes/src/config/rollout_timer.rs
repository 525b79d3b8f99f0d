//! Timers: the times for which rollouts wait.
//!
//! ```text
//! /_timers<set>           {"version":42,"stage":"all","since":977,"for_ms":30000}    the bake
//! /_timers<set>timeout    {"version":42,"stage":"all","for_ms":660000}    the whole stage
//! ```
//!
//! Recipes have no clock. A waiting rollout writes a timer beside those of all other sets, where
//! the leader finds it. When the time has passed by the leader's clock, the leader proposes the end
//! of the wait and names the timer that it has read, so a timer that was set again in the meantime
//! keeps running. Members manage these keys, so publishing needs no right to them.

use bytes::Bytes;
use model::{KeyValue, LeaseId, wire};
use serde::{Deserialize, Serialize};

use super::keys::{TIMEOUT, timeout_key, timer_key};
use super::plan::Stage;
use crate::{Ledger, RecordBound};

/// A year in milliseconds, which no stage reaches. A forged time must not overflow the leader's
/// clock.
const WAIT_MS_MAX: u64 = 365 * 24 * 3_600_000;

/// The wait of a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timer {
    /// The release.
    pub version: u64,
    /// The rollout's stage when the timer was set.
    pub stage: Stage,
    /// The revision at which the bake began, so that a new bake sets the timer again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<i64>,
    /// The time in milliseconds, beginning when the timer was set.
    pub for_ms: u64,
}

/// The purpose of a rollout's timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimerKind {
    /// The stage can pass after it, once the leader has heard from its clients.
    Bake,
    /// The stage has taken too long after it.
    Timeout,
}

wire! { TimerKind: 0 => Bake, 1 => Timeout }

/// The present keys of a set's timers.
#[derive(Debug)]
pub(super) struct StoredTimers {
    bake: Option<KeyValue>,
    timeout: Option<KeyValue>,
}

impl Timer {
    /// The timer in the value of its key; `None` for foreign values.
    #[must_use]
    pub fn parse(value: &[u8]) -> Option<Self> {
        let timer: Self = RecordBound::SMALL.read(value)?;
        (timer.for_ms <= WAIT_MS_MAX).then_some(timer)
    }

    fn write(&self) -> Bytes {
        serde_json::to_vec(self).expect("a timer is numbers").into()
    }
}

impl TimerKind {
    /// Splits the part of a timer's key after [`TIMERS`](super::TIMERS) into set and kind.
    #[must_use]
    pub fn split(key: &Bytes) -> (Bytes, Self) {
        match key.strip_suffix(TIMEOUT) {
            Some(set) => (key.slice_ref(set), Self::Timeout),
            None => (key.clone(), Self::Bake),
        }
    }

    /// The key of this timer of `set`.
    #[must_use]
    pub fn key(self, set: &[u8]) -> Bytes {
        match self {
            Self::Bake => timer_key(set),
            Self::Timeout => timeout_key(set),
        }
    }
}

impl StoredTimers {
    pub(super) fn read<L: Ledger>(ledger: &mut L, set: &[u8]) -> Result<Self, L::Fault> {
        ledger.as_member(|ledger| {
            Ok(Self {
                bake: ledger.get(&timer_key(set))?,
                timeout: ledger.get(&timeout_key(set))?,
            })
        })
    }

    pub(super) const fn get(&self, kind: TimerKind) -> Option<&KeyValue> {
        match kind {
            TimerKind::Bake => self.bake.as_ref(),
            TimerKind::Timeout => self.timeout.as_ref(),
        }
    }

    /// Size of their values in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bake
            .iter()
            .chain(&self.timeout)
            .map(|kv| kv.value.len())
            .sum()
    }

    /// Sets or deletes a timer. An unchanged timer is not rewritten, so it keeps running.
    pub(super) fn write<L: Ledger>(
        &self,
        ledger: &mut L,
        set: &[u8],
        kind: TimerKind,
        timer: Option<Timer>,
    ) -> Result<(), L::Fault> {
        let key = kind.key(set);
        let wanted = timer.map(|timer| timer.write());
        // Another client may have attached the timer's key to the lease whose end this command
        // applies. The key is then already deleted, and a second write would cancel the command, so
        // skip it.
        if wanted.as_ref() == self.get(kind).map(|kv| &kv.value) || ledger.has_written(&key) {
            return Ok(());
        }
        ledger.as_member(|ledger| match wanted {
            Some(value) => ledger.put(key, value, LeaseId::NONE),
            None => ledger.delete(&key),
        })
    }
}

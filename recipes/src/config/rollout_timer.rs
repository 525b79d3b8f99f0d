//! Timers: the times for which rollouts wait.
//!
//! ```text
//! /_timers<set>    {"version":42,"step":1,"for_ms":600000}         steps are counted from 0
//! ```
//!
//! Recipes have no clock. A waiting rollout writes a timer beside those of all other sets, where
//! the leader finds it. When the time has passed by the leader's clock, the leader proposes the end
//! of the wait and names the timer that it has read, so a timer that was set again in the meantime
//! keeps running. Members manage these keys, so publishing needs no right to them.

use bytes::Bytes;
use model::{KeyValue, LeaseId};
use serde::{Deserialize, Serialize};

use super::keys::timer_key;
use crate::{Ledger, RecordBound};

/// The wait of a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timer {
    /// The release.
    pub version: u64,
    /// The present step of the rollout.
    pub step: usize,
    /// The bake time in milliseconds, beginning when the timer was set.
    pub for_ms: u32,
}

impl Timer {
    /// The timer in the value of its key; `None` for foreign values.
    #[must_use]
    pub fn parse(value: &[u8]) -> Option<Self> {
        RecordBound::SMALL.read(value)
    }

    fn write(&self) -> Bytes {
        serde_json::to_vec(self).expect("a timer is numbers").into()
    }
}

/// The current content of a set's timer key.
pub(super) fn read<L: Ledger>(ledger: &mut L, set: &[u8]) -> Result<Option<KeyValue>, L::Fault> {
    ledger.as_member(|ledger| ledger.get(&timer_key(set)))
}

/// Sets the timer of a set to the wait of its rollout. `before` is the present key. An unchanged
/// timer is not rewritten, so it keeps running.
pub(super) fn write<L: Ledger>(
    ledger: &mut L,
    set: &[u8],
    before: Option<&KeyValue>,
    timer: Option<Timer>,
) -> Result<(), L::Fault> {
    let wanted = timer.map(|timer| timer.write());
    if wanted.as_ref() == before.map(|kv| &kv.value) {
        return Ok(());
    }
    ledger.as_member(|ledger| match wanted {
        Some(value) => ledger.put(timer_key(set), value, LeaseId::NONE),
        None => ledger.delete(&timer_key(set)),
    })
}

//! Stalls: the log, the store or the state machine has work, and makes no progress.
//!
//! `watchdog` measures the waits, and ends a member whose disk does not respond. This file decides
//! when a wait is a stall. `leader/succession.rs` moves the leadership away from a stalled member.
//! None of them needs the disk.

pub(crate) mod meter;
pub(crate) mod stage;
pub(crate) mod watchdog;

use std::time::Duration;

use proto::quoratepb::StorageWaits;

use crate::Leadership;
use crate::config::milliseconds;
use crate::handle::Handle;
use crate::stall::stage::{Stage, Stall};

/// Shortest wait that is a stall. A longer election timeout replaces it.
const STALL_MIN: Duration = Duration::from_secs(2);

/// Factor for the store. One of its steps has several syncs, and no client waits for it at first.
const STORE_FACTOR: u32 = 3;

/// Factor by which a leader's wait must exceed those of another member. One step has up to six
/// syncs, so a disk of equal speed does not reach this factor.
const FASTER: u64 = 8;

impl Stall {
    /// Whether a member with these waits would serve clients much better. Its log always counts,
    /// because an election needs a sync.
    pub(crate) fn is_far_above(self, other: StorageWaits) -> bool {
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("leader that yields to equally slow disks") {
            return true;
        }
        let same_stage = match self.stage {
            Stage::Log => other.log_ms,
            Stage::Store => other.store_ms,
            Stage::Apply => other.apply_ms,
        };
        milliseconds(self.waited) / FASTER >= same_stage.max(other.log_ms)
    }
}

impl Handle {
    /// Time for which `stage` has had work without progress, in steps of 100 ms.
    #[must_use]
    pub fn waited(&self, stage: Stage) -> Duration {
        self.waits.lock()[stage as usize].present
    }

    /// The first stalled stage, if there is one. The call never waits for the disk or for Raft.
    #[must_use]
    pub fn stall(&self) -> Option<Stall> {
        self.stalls().next()
    }

    /// Whether this member's disk is stalled, and it does not lead. Its clients should then use
    /// another member instead of waiting.
    #[must_use]
    pub fn is_stalled_follower(&self) -> bool {
        self.stall().is_some_and(|stall| stall.stage.is_disk_call())
            && !matches!(*self.leadership.borrow(), Leadership::Leader { .. })
    }

    pub(crate) fn stalls(&self) -> impl Iterator<Item = Stall> {
        let least = self.config.timing.election_timeout.max(STALL_MIN);
        Stage::ALL.into_iter().filter_map(move |stage| {
            let limit = match stage {
                Stage::Log | Stage::Apply => least,
                Stage::Store => least * STORE_FACTOR,
            };
            let waited = self.waited(stage);
            (waited >= limit).then_some(Stall { stage, waited })
        })
    }

    /// The recent waits, for a leader that looks for a successor.
    pub(crate) fn storage_waits(&self) -> StorageWaits {
        let [log_ms, store_ms, apply_ms] =
            self.waits.lock().map(|waits| milliseconds(waits.longest));
        StorageWaits {
            log_ms,
            store_ms,
            apply_ms,
        }
    }
}

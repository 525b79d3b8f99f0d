//! Detects stalls, where the log, the store, or the state machine has work to do but isn't making
//! progress.
//!
//! `watchdog` measures the waits and terminates a member whose disk is unresponsive. This module
//! decides when a wait counts as a stall, and `leader/succession.rs` moves leadership away from a
//! stalled member. None of this requires disk access.

pub(crate) mod meter;
pub(crate) mod recent;
pub(crate) mod stage;
pub(crate) mod watchdog;

use std::time::Duration;

use proto::quoratepb::StorageWaits;

use crate::Leadership;
use crate::config::milliseconds;
use crate::handle::Handle;
use crate::stall::stage::{Stage, Stall};

/// The minimum threshold for a stall. If the election timeout is longer, we use that instead.
const STALL_MIN: Duration = Duration::from_secs(2);

/// The multiplier for the store's stall threshold. The store gets more time because a single step
/// takes several syncs, and at first no client is waiting for it.
const STORE_FACTOR: u32 = 3;

/// The factor by which the leader's wait must exceed another member's. A step has at most six
/// syncs, so the leader will never reach this factor if its disk is just as fast as the other
/// member's.
const FASTER: u64 = 8;

impl Stall {
    /// Returns whether a member whose waits are `other` would serve clients much better. We always
    /// take that member's log wait into account, because an election requires a sync.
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
    /// Returns how long `stage` has had work without making progress, at a granularity of 100 ms.
    #[must_use]
    pub fn waited(&self, stage: Stage) -> Duration {
        self.waits.lock()[stage as usize].present
    }

    /// Returns the first stalled stage, if any. This never blocks on the disk or on Raft.
    #[must_use]
    pub fn stall(&self) -> Option<Stall> {
        self.stalls().next()
    }

    /// Returns whether this member has been stalled or paused in the last few seconds. If so, peers
    /// and proxies may have given up on its connections.
    #[must_use]
    pub fn has_just_stalled(&self) -> bool {
        self.recent_stall.lock().is_recent()
    }

    /// Returns whether this member has a stalled disk and isn't the leader. If so, clients should
    /// switch to another member instead of waiting.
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

    /// Returns this member's recent waits, which the leader uses to choose a successor.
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

//! Loss of disks, and their return to an earlier state, also while members begin their cluster.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Nemesis;
use crate::cluster::ExitCause;
use crate::disk::{HEALTHY, SyncSpeed};
use crate::invariants::bootstrapped_once;
use crate::member::timing;
use crate::network::NodeIndex;
use crate::scenario::Scenario;
use crate::trace::trace;

/// Time between the losses of two disks. It is longer than any message is in transit, so members
/// agree only with members that still have their data.
const LOSS_PAUSE: Duration = Duration::from_secs(2);

impl Nemesis {
    /// Deletes the disks of a member before its restart, or returns them to an earlier state, or
    /// does nothing. To disable a fault, change its numbers to values that are never drawn.
    pub(super) fn exchange_disks(&mut self, node: NodeIndex) {
        if self.scenario != Scenario::LostDisks || Instant::now() < self.next_loss {
            return;
        }
        match self.rng.between(0, 5) {
            0 | 1 => self.lose_disks(node),
            2..=4 => self.cluster.put_disks_back(node),
            _ => {}
        }
    }

    /// Deletes the disks of a member. The new one is sometimes slow, so the member copies the log
    /// for a while.
    fn lose_disks(&mut self, node: NodeIndex) {
        if self.cluster.can_spare(node) {
            self.cluster.lose_disks(node);
            self.next_loss = Instant::now() + LOSS_PAUSE;
            if self.rng.once_in(2)
                && let Some(disk) = self.cluster.disk(node)
            {
                disk.set_pace(SyncSpeed::Steady(100, 400));
            }
        }
    }

    /// Stalls a disk for so long that a leader yields. The next failures find it still stalled.
    pub(super) async fn stall_a_disk(&mut self) {
        sleep(Duration::from_millis(self.rng.between(500, 1500))).await;
        let victim = self.victim();
        trace!(self.cluster.trace, "nemesis stalls the disk of {victim}");
        if let Some(disk) = self.cluster.disk(victim) {
            disk.set_pace(SyncSpeed::Frozen);
        }
        sleep(Duration::from_millis(self.rng.between(1800, 4000))).await;
    }

    /// Makes one member lose its disks while all members begin the cluster. Another member asks it
    /// so slowly that the response comes after this loss. By then, the responses of the others are
    /// out of date: they may have a cluster, but these two members do not get their calls.
    pub(super) async fn disturb_initial_members(&mut self) {
        let mut nodes = self.cluster.eligible();
        self.rng.shuffle(&mut nodes);
        let [late, victim, others @ ..] = &nodes[..] else {
            return;
        };
        trace!(
            self.cluster.trace,
            "nemesis slows calls from {late} to {victim}, and deletes the disks of {victim}"
        );
        // No member founds a cluster while it listens for an older one, so the loss comes later.
        let listening = timing().down_after();
        let listening_ms = u64::try_from(listening.as_millis()).expect("a few seconds");
        self.cluster.network.set(*late, *victim, |link| {
            link.delay = (listening_ms + 900, listening_ms + 970);
        });
        // A founder calls the others as soon as it has written its log, which would warn them.
        let disks: Vec<_> = others
            .iter()
            .filter_map(|other| self.cluster.disk(*other))
            .collect();
        sleep(Duration::from_millis(100)).await;
        for disk in &disks {
            disk.set_pace(SyncSpeed::Frozen);
        }
        sleep(listening + Duration::from_millis(self.rng.between(300, 750))).await;
        self.cluster.kill(*victim, ExitCause::Killed);
        self.lose_disks(*victim);
        self.cluster.start(*victim);
        for other in others {
            self.cut(*other, *late);
            self.cut(*other, *victim);
        }
        for disk in &disks {
            disk.set_pace(HEALTHY);
        }
        sleep(Duration::from_millis(self.rng.between(500, 1500))).await;
        bootstrapped_once::check_initial_members(&self.cluster);
        self.repair();
    }
}

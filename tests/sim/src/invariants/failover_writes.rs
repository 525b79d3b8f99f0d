//! Checks that a leader change alone never fails a write.
//!
//! Each run starts some writes and then disrupts them in one of several ways. We only check that
//! the writes succeed. If one is applied twice, `exactly_once.rs` will report it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use testkit::Rng;
use testkit::checker::history::{Op, Outcome, Request};
use tokio::time::sleep;

use super::stable_leader::leader;
use crate::clients::send_request;
use crate::cluster::{Cluster, ExitCause};
use crate::message::{Message, MessageObserver};
use crate::network::NodeIndex;
use crate::recording::Recording;
use crate::trace::{trace, violation};

/// Longer than the members' request timeout, so that we always get their response.
const TIMEOUT: Duration = Duration::from_secs(9);

/// Enough time for the other members to replace a leader that has gone silent.
const ELECTION: Duration = Duration::from_secs(3);

/// Enough time for the former leader to catch up.
const SETTLE: Duration = Duration::from_millis(1200);

/// How long a delayed call takes, which is long enough for two leadership transfers.
const DELAY_MS: u64 = 700;

/// Enough writes to purge the log of a member with a small `snapshot_count`.
const PURGING_WRITES: u64 = 150;

#[derive(Clone, Copy, Debug)]
enum Disruption {
    Kill,
    Pause,
    /// The leader is partitioned, and its log is truncated when it returns.
    Isolate,
    /// A follower's call only reaches the leader once it has been replaced and then reelected.
    DelayCall,
    /// A follower hears nothing until the leader has changed and may have purged its log.
    LoseReplies,
}

/// The members that have been sent a snapshot, and so may not know what became of their writes.
#[derive(Clone, Default)]
struct SnapshotRecipients(Arc<Mutex<BTreeSet<NodeIndex>>>);

impl MessageObserver for SnapshotRecipients {
    fn sent(&mut self, _from: NodeIndex, to: NodeIndex, message: &Message<'_>) {
        if matches!(message, Message::Chunk(_)) {
            self.0.lock().insert(to);
        }
    }
}

struct Failover<'a> {
    cluster: &'a Cluster,
    recording: &'a Recording,
    old: NodeIndex,
    writer: NodeIndex,
    successor: NodeIndex,
}

pub(crate) async fn check(seed: u64, cluster: &Cluster, recording: &Recording) {
    let mut rng = Rng::for_part(seed, "failover writes");
    let Some((old, _)) = leader(cluster) else {
        return;
    };
    let mut followers: Vec<NodeIndex> = cluster.voters().into_keys().collect();
    followers.retain(|node| *node != old);
    rng.shuffle(&mut followers);
    let [writer, successor, ..] = followers[..] else {
        return;
    };
    let failover = Failover {
        cluster,
        recording,
        old,
        writer,
        successor,
    };
    let disruption = rng.pick(&[
        Disruption::Kill,
        Disruption::Pause,
        Disruption::Isolate,
        Disruption::DelayCall,
        Disruption::LoseReplies,
    ]);
    trace!(cluster.trace, "writes run into {disruption:?} at {old}");
    let snapshots = SnapshotRecipients::default();
    cluster.network.observe(Box::new(snapshots.clone()));

    // The writes start a millisecond apart, so the disruption catches one at every stage.
    let write = async |node: NodeIndex, nth: u64| {
        sleep(Duration::from_millis(nth)).await;
        (node, failover.put(node, nth).await)
    };
    let writes = (0..12).flat_map(|nth| [write(writer, nth), write(old, nth)]);
    let disrupted = async {
        sleep(Duration::from_millis(rng.between(4, 10))).await;
        failover.disrupt(disruption).await;
    };
    let (outcomes, ()) = tokio::join!(join_all(writes), disrupted);
    for (node, outcome) in outcomes {
        let was_killed = matches!(disruption, Disruption::Kill) && node == old;
        let is_excused = was_killed || snapshots.0.lock().contains(&node);
        if !is_excused && !matches!(outcome, Outcome::Completed(_)) {
            violation!(
                cluster.trace,
                "failover writes",
                "a write at {node} was {outcome:?} after {disruption:?} at {old}"
            );
        }
    }
    cluster.start(old);
    sleep(SETTLE).await;
}

impl Failover<'_> {
    async fn put(&self, node: NodeIndex, nth: u64) -> Outcome {
        // Each write has its own key, since overlapping writes make the history expensive to check.
        let key = format!("resent-{node}-{nth}");
        let put = Request::one(Op::Put {
            value: key.clone(),
            key,
            lease: 0,
        });
        send_request(self.cluster, self.recording, "resent", node, put, TIMEOUT).await
    }

    async fn disrupt(&self, disruption: Disruption) {
        let network = &self.cluster.network;
        match disruption {
            Disruption::Kill => self.cluster.kill(self.old, ExitCause::Killed),
            Disruption::Pause => self.cluster.pause(self.old, ELECTION),
            Disruption::Isolate => {
                for node in self.cluster.nodes() {
                    network.set(node, self.old, |link| link.is_cut = true);
                    network.set(self.old, node, |link| link.is_cut = true);
                }
                sleep(ELECTION).await;
            }
            Disruption::DelayCall => {
                network.set(self.writer, self.old, |link| {
                    link.delay = (DELAY_MS, DELAY_MS);
                });
                sleep(Duration::from_millis(20)).await;
                self.move_leader(self.old, self.successor).await;
                sleep(Duration::from_millis(200)).await;
                self.move_leader(self.successor, self.old).await;
                sleep(Duration::from_millis(DELAY_MS)).await;
            }
            Disruption::LoseReplies => {
                for node in self.cluster.nodes() {
                    network.set(node, self.writer, |link| link.is_cut = true);
                }
                sleep(Duration::from_millis(20)).await;
                self.move_leader(self.old, self.successor).await;
                for nth in 0..PURGING_WRITES {
                    self.put(self.successor, nth).await;
                }
            }
        }
        network.heal();
    }

    /// Asks `from` to transfer leadership to `to`. The request may be rejected, in which case the
    /// writes should succeed anyway.
    async fn move_leader(&self, from: NodeIndex, to: NodeIndex) {
        let Some(target) = self.cluster.voters().remove(&to) else {
            return;
        };
        let moved = self
            .cluster
            .send_request(from, ELECTION, |handle| async move {
                let _ = handle.cluster().move_leader(target).await;
                Ok(())
            });
        drop(moved.await);
    }
}

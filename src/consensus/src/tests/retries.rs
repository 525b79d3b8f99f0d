//! Tests that a proposal is applied exactly once when the leader changes while it's in flight.

use model::Revision;
use proto::quoratepb::ProposeRequest;
use proto::quoratepb::propose_outcome::Outcome;
use tokio::task::JoinHandle;

use super::cluster::{Cluster, in_virtual_time, until, url};
use super::{put, soon};
use crate::types::ProposeResult;

impl Cluster {
    /// Starts a put through `writer`, and returns once it's in the leader's log.
    async fn start_put(&self, writer: u64, leader: u64) -> JoinHandle<ProposeResult> {
        let last = self.at(leader).handle.status().last;
        let handle = self.at(writer).handle.clone();
        let proposal = tokio::spawn(async move { handle.propose(put("k", "v"), soon()).await });
        until(|| self.at(leader).handle.status().last > last).await;
        proposal
    }

    /// Checks that every member has applied exactly one write after `before`.
    async fn assert_one_write_since(&self, before: Revision) {
        for member in [1, 2, 3] {
            self.at(member).handle.read_index(soon()).await.unwrap();
            assert_eq!(self.at(member).reader.revision().get(), before.get() + 1);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn proposal_that_only_reached_old_leader_is_resent() {
    for is_forwarded in [true, false] {
        in_virtual_time(async |execution| {
            let cluster = Cluster::with_default_timing(execution, &[1, 2, 3]).await;
            let old = cluster.leader().await;
            let others = [1, 2, 3].into_iter().filter(|member| *member != old);
            let others: Vec<u64> = others.collect();
            let before = cluster.at(old).put("k", "before").await;
            others.iter().for_each(|n| cluster.wires.starve(&url(*n)));
            let writer = if is_forwarded { others[0] } else { old };
            let proposal = cluster.start_put(writer, old).await;

            cluster.wires.cut(&url(old));
            others.iter().for_each(|n| cluster.wires.feed(&url(*n)));
            until(|| cluster.leader_among(&others).is_some()).await;
            cluster.wires.heal(&url(old));

            let committed = proposal.await.unwrap().unwrap();
            assert!(committed.log_id.term > before.log_id.term);
            cluster.assert_one_write_since(before.reply.revision).await;
            cluster.shutdown().await;
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn proposal_that_survives_leader_change_is_not_resent() {
    in_virtual_time(async |execution| {
        let cluster = Cluster::with_default_timing(execution, &[1, 2, 3]).await;
        let old = cluster.leader().await;
        let writer = cluster.follower().await;
        let next = 6 - old - writer;
        let before = cluster.at(old).put("k", "before").await;
        cluster.wires.starve(&url(writer));
        let proposal = cluster.start_put(writer, old).await;
        let last = cluster.at(old).handle.status().last;
        until(|| cluster.at(next).handle.status().last == last).await;

        cluster.wires.cut(&url(old));
        until(|| cluster.at(writer).handle.term() > before.log_id.term).await;
        cluster.wires.feed(&url(writer));

        let committed = proposal.await.unwrap().unwrap();
        assert_eq!(committed.log_id.term, before.log_id.term);
        cluster.wires.heal(&url(old));
        cluster.assert_one_write_since(before.reply.revision).await;
        cluster.shutdown().await;
    })
    .await;
}

/// The sender may have resent the proposal by the time a delayed call arrives.
#[tokio::test(start_paused = true)]
async fn reelected_leader_rejects_proposal_for_its_earlier_term() {
    in_virtual_time(async |execution| {
        let cluster = Cluster::with_default_timing(execution, &[1, 2, 3]).await;
        let leader = cluster.leader().await;
        let follower = cluster.follower().await;
        let before = cluster.at(leader).put("k", "before").await;
        cluster.move_leader(leader, follower).await;
        cluster.move_leader(follower, leader).await;
        until(|| cluster.leader_among(&[leader]).is_some()).await;

        let send = async |term: model::Term| {
            let request = ProposeRequest {
                header: Some(cluster.at(follower).handle.peers.header(leader)),
                commands: vec![put("k", "v")],
                term: term.get(),
            };
            let timeout = cluster.at(leader).handle.timing().call();
            let response = cluster.at(leader).peer.propose(request, timeout).await;
            response.unwrap().outcomes.remove(0).outcome.unwrap()
        };
        let delayed = send(before.log_id.term).await;
        assert!(matches!(delayed, Outcome::NotLeader(_)), "{delayed:?}");
        let current = send(cluster.at(leader).handle.term()).await;
        assert!(matches!(current, Outcome::Applied(_)), "{current:?}");
        cluster.assert_one_write_since(before.reply.revision).await;
        cluster.shutdown().await;
    })
    .await;
}

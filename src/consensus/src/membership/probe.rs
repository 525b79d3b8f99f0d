//! Probes whichever members happen to be at the given addresses.
//!
//! A member sends probes when it doesn't have a cluster yet, when it has no leader, or when its
//! cluster may have moved on without it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use model::{ClusterId, MemberId, Succession, Wire};
use proto::quoratepb as pb;
use transport::{Dialer, Header, Peer, ProbeResponse};

/// Works like [`probe_with_yielded`], but treats a member that's yielding to another cluster as
/// absent.
pub(crate) async fn probe_all(
    peers: &[Arc<dyn Peer>],
    timeout: Duration,
) -> Vec<Option<ProbeResponse>> {
    let responses = probe_with_yielded(peers, timeout).await.into_iter();
    responses
        .map(|reply| reply.filter(|reply| !has_yielded(reply)))
        .collect()
}

/// Probes all peers concurrently, returning `None` for each one that times out.
///
/// Callers take `None` to mean that the peer is absent, so the timeout doesn't start until DNS
/// resolution has succeeded or failed for every peer.
pub(crate) async fn probe_with_yielded(
    peers: &[Arc<dyn Peer>],
    timeout: Duration,
) -> Vec<Option<ProbeResponse>> {
    join_all(peers.iter().map(|peer| peer.resolved())).await;
    join_all(
        peers
            .iter()
            .map(|peer| async move { peer.probe(timeout).await.ok() }),
    )
    .await
}

/// Returns whether the responder doesn't have a cluster yet.
pub(crate) const fn is_waiting(reply: &ProbeResponse) -> bool {
    reply.cluster_id == 0
}

/// Returns whether the responder is yielding to another cluster, in which case it only serves
/// probes.
pub(crate) const fn has_yielded(reply: &ProbeResponse) -> bool {
    reply.yielded_revision != 0
}

/// Returns whether a majority of some cluster's voters responded. If so, that cluster isn't lost,
/// although it may not have a leader yet.
pub(crate) fn has_majority(responses: &[ProbeResponse]) -> bool {
    responses.iter().any(|view| {
        let voters = view.members.iter().filter(|member| member.votes);
        let responding = voters.clone().filter(|voter| {
            responses
                .iter()
                .any(|reply| reply.cluster_id == view.cluster_id && reply.member_id == voter.id)
        });
        !is_waiting(view) && 2 * responding.count() > voters.count()
    })
}

/// Returns the past recoveries of the responder's cluster.
pub(crate) fn successions(reply: &ProbeResponse) -> impl Iterator<Item = Succession> {
    reply
        .succeeded
        .iter()
        .filter_map(|encoded| Succession::decode(encoded.clone()).ok())
}

pub(crate) fn leader_of(reply: &ProbeResponse) -> Option<&pb::Member> {
    reply
        .members
        .iter()
        .find(|member| member.id == reply.leader_id)
}

/// Builds a header for calling the leader named in `reply` when we might not be a member of its
/// cluster. The header omits the cluster version so that the leader will also answer members on an
/// old version.
pub(crate) fn non_member_header(reply: &ProbeResponse, from: MemberId) -> Header {
    Header {
        cluster_id: reply.cluster_id,
        from: from.get(),
        to: reply.leader_id,
        ..Header::default()
    }
}

/// Returns the name of `cluster`'s leader, if one of the responses names that leader and a majority
/// confirms it.
pub(crate) async fn confirmed_leader(
    cluster: ClusterId,
    responses: &[ProbeResponse],
    dialer: &dyn Dialer,
) -> Option<String> {
    use pb::read_index_response::Outcome;
    for reply in responses
        .iter()
        .filter(|reply| reply.cluster_id == cluster.get())
    {
        let Some(leader) = leader_of(reply) else {
            continue;
        };
        // This vote is older than any leader's, so we won't be counted as a follower.
        let vote = Some(pb::Vote {
            term: 0,
            node_id: 0,
            committed: false,
        });
        let request = pb::ReadIndexRequest {
            header: Some(non_member_header(reply, MemberId::new(0))),
            vote,
        };
        let peer = dialer.dial(&leader.peer_urls);
        peer.resolved().await;
        let request = peer.read_index(request, dialer.timing().call()).await;
        if matches!(
            request.ok().and_then(|response| response.outcome),
            Some(Outcome::ReadLogId(_))
        ) {
            return Some(leader.name.clone());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a response from a cluster with voters 1 through 3 and learner 4.
    fn response((cluster_id, member_id): (u64, u64)) -> ProbeResponse {
        let member = |id| pb::Member {
            id,
            votes: id <= 3,
            ..pb::Member::default()
        };
        ProbeResponse {
            cluster_id,
            member_id,
            members: (1..=4).map(member).collect(),
            ..ProbeResponse::default()
        }
    }

    #[test]
    fn majority_requires_distinct_voters_from_same_cluster() {
        assert!(has_majority(&[(7, 1), (7, 2)].map(response)));
        for other in [(7, 1), (7, 4), (8, 2)] {
            assert!(!has_majority(&[(7, 1), other].map(response)), "{other:?}");
        }
        assert!(!has_majority(&[(0, 1), (0, 2)].map(response)));
    }
}

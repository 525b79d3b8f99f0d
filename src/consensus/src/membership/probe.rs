//! Probes: requests to the members at given addresses. A member sends them when it has no cluster
//! yet, when it has no leader, or when its cluster may have continued without it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use model::{ClusterId, LogId, MemberId, Succession};
use proto::quoratepb as pb;
use tokio::time::sleep;
use transport::{Dialer, Header, Peer, ProbeResponse};

use crate::Error;
use crate::log_throttle::LogThrottle;
use crate::peers::frames;

/// Timeout of a response. A connection that takes longer to open serves the next request.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout of a response to a member that starts, and first looks for a successor of its cluster.
const FIRST_PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// Backoff between checks of a member that waits for its successor to disappear.
const SUCCESSOR_BACKOFF: Duration = Duration::from_secs(5);

/// Timeout for a leader's confirmation.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// Probes all peers at once; none for each that does not respond in time.
pub(crate) async fn probe_all(
    peers: &[Arc<dyn Peer>],
    timeout: Duration,
) -> Vec<Option<ProbeResponse>> {
    join_all(
        peers
            .iter()
            .map(|peer| async move { peer.probe(timeout).await.ok() }),
    )
    .await
}

/// Whether the responding member has no cluster yet.
pub(crate) const fn is_waiting(reply: &ProbeResponse) -> bool {
    reply.cluster_id == 0
}

/// The leader named in a response.
pub(crate) fn leader_of(reply: &ProbeResponse) -> Option<&pb::Member> {
    reply
        .members
        .iter()
        .find(|member| member.id == reply.leader_id)
}

/// The header of a call to the leader named in a response, by a member that may not belong to its
/// cluster. It names no cluster version, so the leader responds to a member with an old version
/// too.
pub(crate) fn non_member_header(reply: &ProbeResponse, from: MemberId) -> Header {
    Header {
        cluster_id: reply.cluster_id,
        from: from.get(),
        to: reply.leader_id,
        version: 0,
    }
}

/// Checks whether `cluster`, to which a log that ends with `last` belongs, has been succeeded by
/// one with members at `others`. If the successor has all entries of the log, this member joins it
/// without a loss. If not, it waits until its own data or the successor have been removed.
///
/// # Errors
///
/// [`Error::Succeeded`]: the successor has all data of this member. Do not start on these data;
/// join the successor instead.
pub async fn yield_to_successor(
    cluster: ClusterId,
    last: LogId,
    others: &[Vec<String>],
    dialer: &dyn Dialer,
) -> Result<(), Error> {
    let throttle = LogThrottle::default();
    while is_succeeded(cluster, last, others, dialer, &throttle).await? {
        sleep(SUCCESSOR_BACKOFF).await;
    }
    Ok(())
}

/// Whether `cluster` has been succeeded by one that lacks entries of the log. `throttle` limits the
/// warnings about it.
///
/// # Errors
///
/// [`Error::Succeeded`]: the successor has all entries.
pub(crate) async fn is_succeeded(
    cluster: ClusterId,
    last: LogId,
    others: &[Vec<String>],
    dialer: &dyn Dialer,
    throttle: &LogThrottle,
) -> Result<bool, Error> {
    let Some(Succession {
        last: taken_over,
        name,
        ..
    }) = successor_of(cluster, others, dialer).await
    else {
        return Ok(false);
    };
    if last <= taken_over {
        return Err(Error::Succeeded(name));
    }
    if throttle.is_due() {
        let more = last
            .index
            .get()
            .saturating_sub(taken_over.index.get())
            .max(1);
        tracing::warn!(
            "{name} went on alone from this cluster. This member has {more} log entries that \
             {name} lacks. To give them up, delete the data directory; to keep them, stop {name}"
        );
    }
    Ok(true)
}

/// The succession of a cluster; none if there was none, or if the cluster still has a leader with a
/// majority.
async fn successor_of(
    cluster: ClusterId,
    others: &[Vec<String>],
    dialer: &dyn Dialer,
) -> Option<Succession> {
    let peers: Vec<_> = others.iter().map(|urls| dialer.dial(urls)).collect();
    let responses: Vec<_> = probe_all(&peers, FIRST_PROBE_TIMEOUT)
        .await
        .into_iter()
        .flatten()
        .collect();
    let successions = responses.iter().flat_map(|reply| reply.succeeded.clone());
    let found = successions
        .filter_map(frames::read_succession)
        .find(|succession| succession.cluster == cluster)?;
    confirmed_leader(cluster, &responses, dialer)
        .await
        .is_none()
        .then_some(found)
}

/// The name of the leader of `cluster`, if a response names it and a majority confirms it.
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
        // Older than any leader's vote, so that the sender does not count as a follower.
        let vote = Some(pb::Vote {
            term: 0,
            node_id: 0,
            committed: false,
        });
        let request = pb::ReadIndexRequest {
            header: Some(non_member_header(reply, MemberId::new(0))),
            vote,
        };
        let request = dialer
            .dial(&leader.peer_urls)
            .read_index(request, CONFIRM_TIMEOUT)
            .await;
        if matches!(
            request.ok().and_then(|response| response.outcome),
            Some(Outcome::ReadLogId(_))
        ) {
            return Some(leader.name.clone());
        }
    }
    None
}

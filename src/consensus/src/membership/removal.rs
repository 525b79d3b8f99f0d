//! Detects that the cluster continues without this member, whose data are then useless. The member
//! stops, so that its next start can rejoin.
//!
//! Usually it learns of its removal from its own log. A member without a leader looks for one and
//! asks it. Only a leader confirmed by a majority can confirm the removal; any other hint is only a
//! reason to ask.

use std::time::Duration;

use model::ClusterId;
use proto::quoratepb as pb;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, sleep};
use transport::ProbeResponse;

use crate::Error;
use crate::fault::FaultReport;
use crate::handle::Handle;
use crate::log_throttle::LogThrottle;
use crate::membership::probe::{
    PROBE_TIMEOUT, confirmed_leader, is_succeeded, is_waiting, leader_of, non_member_header,
    probe_all,
};
use crate::membership::reconfiguration::quorum;
use crate::types::model_log_id;

/// Time between the detection and the stop. Meanwhile a leader that removed itself hands over, and
/// its followers learn of the removal.
const LINGER: Duration = Duration::from_secs(1);

/// Time without a leader after which a member looks for one, and interval of that search.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Number of consecutive searches without success after which the cluster may have been given up: a
/// minute or more. A majority that was only unreachable finds a leader much earlier.
const CHECKS_FOR_SUCCESSOR: u32 = 20;

/// Timeout of the leader's response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Checks whether the cluster continues without this member.
pub(crate) struct RemovalTask {
    pub(crate) handle: Handle,
    /// Whether this member belonged to the cluster when it last stopped. It may have been killed
    /// before it could report its removal.
    pub(crate) was_in: bool,
    /// Clusters that this one has succeeded, each time that one of their members calls.
    pub(crate) former: mpsc::Receiver<ClusterId>,
    pub(crate) fault: FaultReport,
}

impl RemovalTask {
    /// Runs until it is dropped.
    pub(crate) async fn run(mut self) {
        let member = self.handle.config.member.get();
        let lost = LogThrottle::default();
        let left_behind = LogThrottle::default();
        let mut checks_alone = 0;
        // The newest committed membership.
        let mut newest = self.handle.applied.roster.subscribe();
        let mut checks = interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let is_in = newest.borrow_and_update().get_node(&member).is_some();
            // A joining member is not in the first memberships that it learns of.
            if self.was_in && !is_in {
                sleep(LINGER).await;
                self.fault.report(Error::Removed);
                break;
            }
            self.was_in = is_in;
            tokio::select! {
                biased;
                changed = newest.changed() => if changed.is_err() { break },
                _ = checks.tick() => {
                    checks_alone = if self.is_left_alone() { checks_alone + 1 } else { 0 };
                    if checks_alone > 0 {
                        self.check_for_leader(&lost).await;
                    }
                    if checks_alone >= CHECKS_FOR_SUCCESSOR {
                        self.check_for_successor(&left_behind).await;
                    }
                }
                Some(cluster) = self.former.recv() => self.check_for_former(cluster).await,
            }
        }
        std::future::pending().await
    }

    /// Whether this member has no leader and leads no other member.
    fn is_left_alone(&self) -> bool {
        !self
            .handle
            .leader_lease
            .last_heartbeat
            .is_within(CHECK_INTERVAL)
            && !self.handle.is_followed()
    }

    /// Looks for a leader, and asks it whether this member belongs to the cluster.
    async fn check_for_leader(&self, lost: &LogThrottle) {
        let own = self.handle.config.member.get();
        let known = self.handle.effective_membership();
        let others: Vec<_> = known.nodes().filter(|(id, _)| **id != own).collect();
        let listed = self
            .handle
            .config
            .others
            .iter()
            .filter(|urls| others.iter().all(|(_, info)| info.peer_urls != **urls));
        let urls = others.iter().map(|(_, info)| &info.peer_urls).chain(listed);
        let peers: Vec<_> = urls
            .map(|urls| self.handle.peers.dialer().dial(urls))
            .collect();
        let responses = probe_all(&peers, PROBE_TIMEOUT).await;
        for reply in responses.iter().flatten() {
            if let Some(error) = self.check_membership(reply).await {
                return self.fault.report(error);
            }
        }
        // Members without data that respond at addresses of voters. One that has the voter's own id
        // has lost nothing: it is an initial member that has not joined yet.
        let empty = others.iter().zip(&responses).filter(|((id, _), reply)| {
            reply
                .as_ref()
                .is_some_and(|reply| is_waiting(reply) && reply.member_id != **id)
        });
        let empty = empty.filter(|((id, _), _)| known.voter_ids().any(|voter| voter == **id));
        let names: Vec<_> = empty.map(|((_, info), _)| info.name.as_str()).collect();
        let voters = known.voter_ids().count();
        if voters - names.len() < quorum(voters) && lost.is_due() {
            tracing::error!(
                "{} of {voters} voters have lost their data ({}), so there can be no majority. \
                 Start this member once with --force-new-cluster (or run: quorate recover), or \
                 restore a backup",
                names.len(),
                names.join(", ")
            );
        }
    }

    /// Asks the leader named in a response. Returns the reason why this member has to stop, if
    /// there is one.
    async fn check_membership(&self, reply: &ProbeResponse) -> Option<Error> {
        use pb::change_members_request::Change;
        use pb::change_members_response::Outcome;
        let peers = &self.handle.peers;
        let own = self.handle.config.member;
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("removal that any member may tell")
            && reply.members.iter().all(|member| member.id != own.get())
        {
            return Some(Error::Removed);
        }
        let leader = leader_of(reply)?;
        if reply.cluster_id != peers.header(leader.id).cluster_id {
            let has_only_initial_members =
                self.handle.last_log().is_some_and(|last| last.index == 0);
            return has_only_initial_members
                .then(|| Error::OtherInitialMembers(ClusterId::new(reply.cluster_id)));
        }
        let header = non_member_header(reply, own);
        let change = Change::Confirm(own.get());
        let request = pb::ChangeMembersRequest {
            header: Some(header),
            change: Some(change),
        };
        let response = peers
            .dialer()
            .dial(&leader.peer_urls)
            .change_members(request, REQUEST_TIMEOUT)
            .await
            .ok()?;
        let Some(Outcome::Refused(refusal)) = response.outcome else {
            return None;
        };
        (refusal.reason() == pb::members_refusal::Reason::NotFound).then_some(Error::Removed)
    }

    /// Checks whether another member has continued as a new cluster, as each start does.
    async fn check_for_successor(&self, left_behind: &LogThrottle) {
        let Some(last) = self.handle.last_log() else {
            return;
        };
        let peers = &self.handle.peers;
        let last = model_log_id(last);
        let cluster = ClusterId::new(peers.header(0).cluster_id);
        if let Err(error) = is_succeeded(
            cluster,
            last,
            &self.handle.config.others,
            peers.dialer(),
            left_behind,
        )
        .await
        {
            self.fault.report(error);
        }
    }

    /// Checks whether a cluster that this one has succeeded still runs. Then this one must not
    /// continue.
    async fn check_for_former(&self, cluster: ClusterId) {
        let dialer = self.handle.peers.dialer();
        let peers: Vec<_> = self
            .handle
            .config
            .others
            .iter()
            .map(|urls| dialer.dial(urls))
            .collect();
        let responses: Vec<_> = probe_all(&peers, PROBE_TIMEOUT)
            .await
            .into_iter()
            .flatten()
            .collect();
        if let Some(leader) = confirmed_leader(cluster, &responses, dialer).await {
            self.fault.report(Error::FormerClusterAlive(leader));
        }
        // Its members call repeatedly, so one failed check is harmless.
        sleep(LINGER).await;
    }
}

//! Detects that the cluster has moved on without this member, which makes the member's data
//! useless. The member then stops so that it can rejoin on its next start.
//!
//! A follower never receives the entry that removes it, so the leader sends it a notice. When a
//! member gets that notice, or has no leader, it finds the leader and asks whether it still
//! belongs. The member only accepts that it has been removed if it hears this from a leader that a
//! majority has confirmed. Any other sign of removal just prompts it to ask.

use std::time::Duration;

use admission::LogThrottle;
use model::ClusterId;
use proto::quoratepb as pb;
use tokio::time::{MissedTickBehavior, interval, sleep};
use transport::ProbeResponse;

use crate::Error;
use crate::fault::FaultReport;
use crate::handle::Handle;
use crate::membership::probe::{is_waiting, leader_of, non_member_header, probe_all};
use crate::membership::reconfiguration::quorum;

/// How long to wait between detecting the removal and stopping. If the leader removed itself, this
/// gives it time to transfer leadership, and gives its followers time to learn of the removal.
const LINGER: Duration = Duration::from_secs(1);

/// How long a member waits without a leader before searching for one, and how often it searches
/// after that.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// How many consecutive searches we run before warning that some initial members still haven't
/// joined this cluster. If they can reach the cluster, they join within a second.
const CHECKS_FOR_JOINING: u32 = 3;

pub(crate) struct RemovalTask {
    pub(crate) handle: Handle,
    /// Whether this member belonged to the cluster when it last stopped. The member may have been
    /// killed before it could report its removal.
    pub(crate) was_in: bool,
    pub(crate) fault: FaultReport,
}

impl RemovalTask {
    /// Watches for this member's removal until the future is dropped.
    pub(crate) async fn run(mut self) {
        let member = self.handle.config.member.get();
        let lost = LogThrottle::default();
        let mut checks_alone = 0;
        // This follows the latest committed membership.
        let mut newest = self.handle.applied.roster.subscribe();
        let mut checks = interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let is_in = newest.borrow_and_update().get_node(&member).is_some();
            // A joining member is absent from the first memberships that it sees.
            if self.was_in && !is_in {
                sleep(LINGER).await;
                self.fault.report(Error::Removed);
                break;
            }
            self.was_in = is_in;
            tokio::select! {
                biased;
                changed = newest.changed() => if changed.is_err() { break },
                () = self.handle.removal_notice.notified() => {
                    self.check_for_leader(&lost, 0).await;
                }
                _ = checks.tick() => {
                    checks_alone = if is_left_alone(&self.handle) { checks_alone + 1 } else { 0 };
                    if checks_alone > 0 {
                        self.check_for_leader(&lost, checks_alone).await;
                    }
                }
            }
        }
        std::future::pending().await
    }

    /// Finds the leader and asks whether this member still belongs to the cluster.
    async fn check_for_leader(&self, lost: &LogThrottle, checks_alone: u32) {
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
        let responses = probe_all(&peers, self.handle.config.timing.call()).await;
        for reply in responses.iter().flatten() {
            if let Some(error) = self.check_membership(reply).await {
                return self.fault.report(error);
            }
        }
        // Look for members that answer at a voter's address but have no data. If such a member has
        // the voter's own ID, it hasn't lost anything: it's an initial member that hasn't joined
        // yet.
        let mut names = Vec::new();
        let mut not_joined = Vec::new();
        for ((id, info), reply) in others.iter().zip(&responses) {
            let is_voter = known.voter_ids().any(|voter| voter == **id);
            match reply.as_ref().filter(|reply| is_voter && is_waiting(reply)) {
                Some(reply) if reply.member_id == **id => not_joined.push(info.name.as_str()),
                Some(_) => names.push(info.name.as_str()),
                None => {}
            }
        }
        let voters = known.voter_ids().count();
        if voters - names.len() < quorum(voters) && lost.is_due() {
            tracing::error!(
                "cannot form a quorum: {} of {voters} voters lost their data ({}). Restart this \
                 member once with --force-new-cluster (or run `quorate recover --data-dir DIR`), \
                 or restore a backup",
                names.len(),
                names.join(", ")
            );
        } else if !not_joined.is_empty() && checks_alone >= CHECKS_FOR_JOINING && lost.is_due() {
            tracing::warn!(
                "this member can reach its peers ({}), but they cannot connect back. No data has \
                 been lost. Check this member's peer port, its URL in their --initial-cluster, \
                 and the TLS certificates",
                not_joined.join(", ")
            );
        }
    }

    /// Asks the leader named in `reply` about our membership, and returns the reason this member
    /// must stop, if there is one.
    async fn check_membership(&self, reply: &ProbeResponse) -> Option<Error> {
        use pb::change_members_request::Change;
        use pb::change_members_response::Outcome;
        let peers = &self.handle.peers;
        let own = self.handle.config.member;
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("removal accepted from any member")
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
        // If we asked ourselves, we'd take the request for a removal notice and start over, for as
        // long as we stayed the leader.
        if leader.id == own.get() {
            return None;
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
            .change_members(request, peers.timing().call())
            .await
            .ok()?;
        let Some(Outcome::Refused(refusal)) = response.outcome else {
            return None;
        };
        (refusal.reason() == pb::members_refusal::Reason::NotFound).then_some(Error::Removed)
    }
}

/// Returns whether this member has no leader and isn't leading anyone either.
pub(crate) fn is_left_alone(handle: &Handle) -> bool {
    !handle.leader_lease.last_heartbeat.is_within(CHECK_INTERVAL) && !handle.is_followed()
}

//! The leadership as a state, not as events, so that a late observer sees the present one.
//!
//! A member counts as the leader when the blank entry of its term has been *applied* here. Only
//! then does its state include all entries that earlier leaders committed, which lease keeper and
//! compactor need. It stops counting as the leader when no quorum has confirmed it for a while,
//! although openraft's view changes only when another leader appears. A follower without messages
//! from its leader stops naming it.

use std::time::Duration;

use model::{MemberId, Term};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant, ServerState};
use tokio::sync::watch;

use crate::leader::check_quorum::CheckQuorum;
use crate::leader::last_heartbeat::LastHeartbeat;
use crate::membership::roster::Roster;
use crate::types::{DataMetrics, ServerMetrics};

/// Role of this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// This member leads, and its state includes all entries committed in earlier terms.
    Leader {
        /// The term.
        term: Term,
    },
    /// Another member leads.
    Follower {
        /// The leader.
        leader: MemberId,
    },
    /// No leader is known: an election is in progress, or this member has not yet applied the
    /// entries of earlier terms.
    None,
}

/// Freshness of a quorum's support for this member, and of messages from a leader.
#[derive(Clone)]
pub(crate) struct LeaderLease {
    pub(crate) member: MemberId,
    pub(crate) roster: Roster,
    /// openraft's record of the last time a quorum responded to this member as the leader.
    pub(crate) data: DataMetrics,
    pub(crate) last_heartbeat: LastHeartbeat,
    /// The election timeout. After so much silence another leader may have been elected, so neither
    /// the leader nor a follower names the old one.
    pub(crate) lease: Duration,
}

impl LeaderLease {
    /// Whether a quorum has confirmed this member as the leader within the lease. That proves
    /// nothing: a transfer or a fast failover elects another member before the lease ends.
    pub(crate) fn has_quorum(&self) -> bool {
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("renewal on a stale leader") {
            return true;
        }
        self.unacknowledged()
            .is_some_and(|unacknowledged| unacknowledged < self.lease)
            || self.is_alone()
    }

    /// Time since the last message of this leader that a quorum has acknowledged.
    fn unacknowledged(&self) -> Option<Duration> {
        self.data
            .borrow_watched()
            .last_quorum_acked
            .map(|acked| acked.elapsed())
    }

    /// Whether this member is the only voter.
    fn is_alone(&self) -> bool {
        self.roster.is_sole_voter(self.member.get())
    }
}

/// Task that keeps [`Leadership`] up to date.
pub(crate) struct LeadershipTask {
    /// openraft's view, which changes with vote, state and membership.
    pub(crate) metrics: ServerMetrics,
    /// Greatest term whose blank entry was applied.
    pub(crate) blank_term: watch::Receiver<u64>,
    pub(crate) leader_lease: LeaderLease,
    pub(crate) leadership: watch::Sender<Leadership>,
    /// Rule for the heartbeats of a leader without a quorum. This task gives it the inputs.
    pub(crate) quorum: CheckQuorum,
    /// Interval of the checks.
    pub(crate) tick: Duration,
}

impl LeadershipTask {
    /// Runs until openraft stops.
    pub(crate) async fn run(mut self) {
        let mut ticks = tokio::time::interval(self.tick);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut logged = None;
        loop {
            let (now, term) = self.now();
            let leader = match now {
                Leadership::Leader { .. } => Some(self.leader_lease.member),
                Leadership::Follower { leader } => Some(leader),
                Leadership::None => None,
            };
            if let Some(leader) = leader
                && logged != Some((leader, term))
            {
                logged = Some((leader, term));
                tracing::info!(
                    leader = format_args!("{:x}", leader.get()),
                    term,
                    "leader changed"
                );
            }
            self.leadership.send_if_modified(|published| {
                let changed = *published != now;
                *published = now;
                changed
            });
            tokio::select! {
                biased;
                changed = self.metrics.changed() => if changed.is_err() { break },
                changed = self.blank_term.changed() => if changed.is_err() { break },
                // A new leader may apply its blank entry before the metrics show its quorum.
                Ok(()) = self.leader_lease.data.changed(), if now == Leadership::None => {}
                _ = ticks.tick() => {}
            }
        }
        self.leadership.send_replace(Leadership::None);
    }

    /// The member's role and its term.
    fn now(&mut self) -> (Leadership, u64) {
        let blank_term = *self.blank_term.borrow_and_update();
        let (state, term, leader) = {
            let metrics = self.metrics.borrow_and_update();
            (
                metrics.state,
                metrics.vote.leader_id().term,
                metrics.current_leader,
            )
        };
        let leads = state == ServerState::Leader && !self.leader_lease.is_alone();
        self.quorum
            .check(leads.then_some(term), self.leader_lease.unacknowledged());
        let leadership = match leader.map(MemberId::new) {
            Some(leader) if leader != self.leader_lease.member => {
                let is_heard = self
                    .leader_lease
                    .last_heartbeat
                    .is_within(self.leader_lease.lease);
                if is_heard {
                    Leadership::Follower { leader }
                } else {
                    Leadership::None
                }
            }
            Some(_)
                if state == ServerState::Leader
                    && blank_term >= term
                    && self.leader_lease.has_quorum() =>
            {
                Leadership::Leader {
                    term: Term::new(term),
                }
            }
            Some(_) | None => Leadership::None,
        };
        (leadership, term)
    }
}

//! The timing model: each deadline between members, as a multiple of the election timeout.
//!
//! A member is slow, and not dead, while it responds within the election timeout. So two round
//! trips plus a heartbeat interval must stay below that timeout, and so must two syncs plus a round
//! trip. Within these limits no deadline expires. Beyond them, a late response still counts.
//!
//! Deadlines decide only when a member tries something else. The safety of the log and of reads
//! rests on none of them.

use std::time::Duration;

/// The two timing flags, from which all deadlines between members derive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Time between heartbeats of a leader (`--heartbeat-interval`); default 100 ms.
    pub heartbeat: Duration,
    /// Silence of the leader that a follower tolerates (`--election-timeout`); default 1 s. As in
    /// etcd, an election begins at a random time between this and twice as much.
    pub election_timeout: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election_timeout: Duration::from_secs(1),
        }
    }
}

impl Timing {
    /// Deadline of a call with one response: a heartbeat, a vote, a read or a probe.
    #[must_use]
    pub fn call(self) -> Duration {
        5 * self.election_timeout
    }

    /// Silence after which a member counts as down.
    #[must_use]
    pub fn down_after(self) -> Duration {
        2 * self.election_timeout
    }

    /// Longest random delay of an election after the election timeout. A split vote is rare while
    /// it is well above a round trip.
    #[must_use]
    pub fn election_jitter(self) -> Duration {
        self.election_timeout * 4 / 5
    }

    /// Length of the pauses in which a leader without a quorum sends no heartbeats. It covers the
    /// lease of its followers, and then one campaign of each other member.
    #[must_use]
    pub fn heartbeat_pause(self) -> Duration {
        2 * self.election_timeout + self.election_jitter() + 2 * self.heartbeat
    }

    /// Time that a new leader adds to each lease. It is also the deadline of a keepalive, counted
    /// from the quorum's confirmation: a later response would promise more than that leader gives.
    #[must_use]
    pub fn lease_grace(self) -> Duration {
        self.election_timeout
    }

    /// Deadline of a new member's admission, which includes the leader's call back and two commits.
    #[must_use]
    pub fn admission(self) -> Duration {
        (2 * self.call()).max(Duration::from_secs(10))
    }

    /// Time for which a member without data listens for an older cluster before it founds one.
    /// Members without a leader call it with each heartbeat, but connect at most every 100 ms.
    #[must_use]
    pub fn founding_delay(self) -> Duration {
        (5 * self.heartbeat).max(Duration::from_millis(500))
    }

    /// Duration from which on round trips and syncs cause a warning. Twice as much breaks a limit.
    #[must_use]
    pub fn near_limit(self) -> Duration {
        self.election_timeout / 4
    }

    /// The election timeout to recommend for such round trips or syncs: five times as long, rounded
    /// up to a second, and at most the 50 s that the flag accepts.
    #[must_use]
    pub fn election_timeout_for(step: Duration) -> Duration {
        Duration::from_secs((step.saturating_mul(5).as_secs() + 1).min(50))
    }
}

/// Deadlines of hand-overs, and of the members' health.
impl Timing {
    /// Time in which a leader chooses a successor and hands over.
    #[must_use]
    pub fn hand_over(self) -> Duration {
        2 * self.election_timeout
    }

    /// Interval at which each follower shows that it can call its leader. Six of them suffice to
    /// find a lost connection by a ping.
    #[must_use]
    pub fn reachability_check(self) -> Duration {
        self.connection_unit() / 2
    }

    /// Interval at which a leader looks for a voter with a higher priority.
    #[must_use]
    pub fn priority_check(self) -> Duration {
        5 * self.election_timeout
    }

    /// Time for which such a voter must have been fit. It doubles with each of the earlier
    /// `attempts` to make it the leader: by default from 30 s to an hour.
    #[must_use]
    pub fn priority_wait(self, attempts: u32) -> Duration {
        2_u32.saturating_pow(attempts).saturating_mul(30).min(3_600) * self.election_timeout
    }

    /// Length of a leadership after which these attempts no longer count.
    #[must_use]
    pub fn stable_leadership(self) -> Duration {
        600 * self.election_timeout
    }

    /// Time without progress after which a member that lacks entries counts as stuck. A message of
    /// the largest default size needs that long at about 1 Mbit/s.
    #[must_use]
    pub fn stuck_after(self) -> Duration {
        10 * self.connection_unit()
    }

    /// Deadline of a member's report. It is shorter than [`Self::call`], because an operator waits
    /// for all reports, also for that of a member that has just died.
    #[must_use]
    pub fn report(self) -> Duration {
        self.connection_unit().min(Duration::from_secs(2))
    }

    /// The same for a member that does not respond to the leader. Most are down, but one with a
    /// stalled disk can still report that.
    #[must_use]
    pub fn silent_member_report(self) -> Duration {
        self.report() * 2 / 5
    }

    /// Deadline of the write that tests the cluster's health. It ends before the 5 s for which the
    /// command line waits.
    #[must_use]
    pub fn test_write(self) -> Duration {
        2 * self.report()
    }
}

/// Deadlines of connections.
impl Timing {
    /// Time that a message of `bytes` may spend on a slow link, at 64 KiB/s.
    #[must_use]
    pub fn transmission(bytes: usize) -> Duration {
        Duration::from_secs(bytes as u64) / (64 * 1024)
    }

    /// Time without progress after which a snapshot's connection is abandoned. It includes the
    /// receiver's work on its disk.
    #[must_use]
    pub fn snapshot_idle(self) -> Duration {
        30 * self.connection_unit()
    }

    /// Deadline of a TCP connection to one address. It begins after the DNS lookup.
    pub(crate) fn connect(self) -> Duration {
        2 * self.connection_unit()
    }

    /// Deadline of the TLS handshake on both sides, and again of the HTTP/2 preface.
    pub(crate) fn handshake(self) -> Duration {
        5 * self.connection_unit()
    }

    /// Time for which the other machine may acknowledge no byte. On a slow link it still
    /// acknowledges some, so this finds a dropped flow long before [`Self::bulk_ping`].
    pub(crate) fn unacknowledged(self) -> Duration {
        5 * self.connection_unit()
    }

    /// Silence after which a connection for small calls gets a ping, and the ping's deadline.
    pub(crate) fn ping(self) -> (Duration, Duration) {
        (self.connection_unit(), 2 * self.connection_unit())
    }

    /// The same for a connection on which a ping can wait behind megabytes.
    pub(crate) fn bulk_ping(self) -> (Duration, Duration) {
        (5 * self.connection_unit(), 60 * self.connection_unit())
    }

    /// The election timeout, but at least a second. TCP needs that long to repeat a lost SYN, and a
    /// short election timeout makes neither TCP nor a busy machine faster.
    fn connection_unit(self) -> Duration {
        self.election_timeout.max(Duration::from_secs(1))
    }
}

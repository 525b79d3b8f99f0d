//! Remaining TTLs of all leases, by this member's monotonic clock. The caller passes the time.
//!
//! Invariants: a lease is in `deadlines` if and only if its clock runs, which is while this member
//! leads and no revocation is under way. A lease may end late but never early, because a late end
//! only delays the next holder, while an early one could let two clients hold a lock.
//!
//! Renewals are not in the log, so a new leader gives every lease its full TTL and a grace. That
//! alone would make an abandoned lease immortal. So the leader notes the remaining TTL of such a
//! lease in the log (a *checkpoint*). From the moment when a member has applied it, the lease ends
//! by that member's clock too, whichever member leads, until a renewal has voided the checkpoint in
//! the log. `checkpoint_pace` decides when a lease gets one. A lease that only measures a time,
//! such as the delay of a message, has its first one from its grant.
//!
//! The grace for a new leader and the checkpoints follow etcd's lessor (`Promote` and `Checkpoint`
//! in <https://github.com/etcd-io/etcd/blob/main/server/lease/lessor.go>). The existence of a lease
//! is a replicated part of `state`; this table follows it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use consensus::LeaseLifetime;
use model::LeaseId;
use tokio::time::Instant;

use crate::leases::checkpoint_pace::{CheckpointPace, again_after};

/// Number of leases above which a leader spreads their ends when it starts their clocks, so that
/// they do not all end at once.
const SPREAD_ABOVE: usize = 1000;

/// Number of leases of one tenant that may end in each second after such a start (etcd's figure).
const SPREAD_PER_SECOND: usize = 750;

/// Response to a keepalive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Renewal {
    /// The lease lives for this many seconds from now.
    Renewed { ttl: i64 },
    /// The lease lives for this many seconds by this table, but the log has, or may have, a
    /// checkpoint with less time. Respond after the log has voided that checkpoint.
    Checkpointed { ttl: i64 },
    /// The lease has expired and its revocation is in progress. Ask again until that was applied.
    EndCommand,
    /// There is no such lease.
    Unknown,
}

#[derive(Debug)]
struct Lease {
    ttl: i64,
    /// End of the lease by its last checkpoint; `None` if the log has no checkpoint of it.
    checkpoint: Option<Instant>,
    /// Whether a checkpoint of it was proposed and has no known outcome.
    in_flight: bool,
    deadline: Option<Instant>,
    /// Time of its last keepalive at this member. `deadline` cannot tell whether the client lives,
    /// because a failover extends it too.
    renewed_at: Option<Instant>,
    /// Remaining TTL when this member's clocks last stopped; `None` if its clock never ran in this
    /// term.
    left: Option<Duration>,
    /// Time of its next checkpoint.
    checkpoint_at: Option<Instant>,
    /// Whether it has expired. A revocation may then be in the log, so this leader does not renew
    /// it.
    ending: bool,
}

/// All leases, with their clocks while this member leads.
#[derive(Debug, Default)]
pub(crate) struct LeaseTable {
    leases: BTreeMap<LeaseId, Lease>,
    deadlines: BTreeSet<(Instant, LeaseId)>,
    checkpoint_times: BTreeSet<(Instant, LeaseId)>,
    pace: CheckpointPace,
    leading: bool,
}

impl LeaseTable {
    /// Adds a lease that was granted at about `now`.
    pub(crate) fn grant(&mut self, id: LeaseId, ttl: i64, now: Instant) {
        self.remove(id);
        let lease = Lease {
            ttl,
            checkpoint: None,
            in_flight: false,
            deadline: None,
            renewed_at: None,
            left: None,
            checkpoint_at: None,
            ending: false,
        };
        self.leases.insert(id, lease);
        if self.leading {
            self.start_full_lifetime(id, now);
        }
    }

    /// Changes the TTL of a lease and renews it, at about `now`.
    pub(crate) fn change_ttl(&mut self, id: LeaseId, ttl: i64, now: Instant) {
        let Some(lease) = self.leases.get_mut(&id) else {
            return;
        };
        (lease.ttl, lease.checkpoint, lease.left) = (ttl, None, None);
        if self.leading && !lease.ending {
            self.start_full_lifetime(id, now);
        }
    }

    pub(crate) fn contains(&self, id: LeaseId) -> bool {
        self.leases.contains_key(&id)
    }

    /// Whether a lease has expired, and is not revoked yet.
    pub(crate) fn is_ending(&self, id: LeaseId) -> bool {
        self.leases.get(&id).is_some_and(|lease| lease.ending)
    }

    /// Removes a lease. Returns whether it was in the table.
    pub(crate) fn remove(&mut self, id: LeaseId) -> bool {
        self.set_deadline(id, None);
        self.set_checkpoint_at(id, None);
        self.leases.remove(&id).is_some()
    }

    /// Records a checkpoint that was applied at about `now`. `remaining` is the TTL in seconds at
    /// its proposal; zero voids the checkpoint before. Otherwise the earlier of the two ends
    /// counts, because `remaining` is rounded up, and repeated checkpoints would extend the lease a
    /// little each time.
    pub(crate) fn checkpoint(&mut self, id: LeaseId, remaining: i64, now: Instant) {
        if let Some(lease) = self.leases.get_mut(&id) {
            let end = now + seconds(remaining);
            let end = lease.checkpoint.map_or(end, |earlier| earlier.min(end));
            lease.checkpoint = (remaining > 0).then_some(end);
        }
    }

    /// Records a change of the leader at `now`. The new leader may be this member.
    ///
    /// An outage that is longer than an election does not count against checkpoints, because no
    /// client could void them meanwhile. `grace` is the election timeout.
    pub(crate) fn leader_changed(&mut self, now: Instant, grace: Duration) {
        let outage = self.pace.leader_changed(now);
        if outage > 2 * grace {
            for lease in self.leases.values_mut() {
                lease.checkpoint = lease.checkpoint.map(|end| end + outage);
            }
        }
    }

    /// Records that no leader is known from `now` on.
    pub(crate) fn leader_lost(&mut self, now: Instant) {
        self.pace.leader_lost(now);
    }

    /// Starts all clocks, because this member leads from `now` on. Each lease gets its full TTL and
    /// `grace`, unless a checkpoint limits it.
    pub(crate) fn promote(
        &mut self,
        now: Instant,
        grace: Duration,
        tenant_of: impl Fn(LeaseId) -> String,
    ) {
        for lease in self.leases.values_mut() {
            (lease.left, lease.in_flight, lease.ending) = (None, false, false);
        }
        self.resume(now, grace, tenant_of);
    }

    /// Continues all clocks from where they stopped, because a quorum has confirmed this leader
    /// again in the same term. No other member has led meanwhile, so the remaining TTLs in this
    /// table are still right. If the clocks restarted from the full TTL instead, a leader that
    /// repeatedly loses its quorum would keep every lease alive.
    pub(crate) fn resume(
        &mut self,
        now: Instant,
        grace: Duration,
        tenant_of: impl Fn(LeaseId) -> String,
    ) {
        self.leading = true;
        let spread = self.leases.len() >= SPREAD_ABOVE;
        let mut ends: Vec<(Instant, LeaseId)> = self
            .leases
            .iter()
            .map(|(id, lease)| (lease.end(now, grace), *id))
            .collect();
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("leases that end with their leader") {
            ends.iter_mut().for_each(|(deadline, _)| *deadline = now);
        }
        ends.sort_unstable();
        // Leases with the same TTL would all end at the same moment now, so their ends are spread.
        // Each tenant is ranked on its own, so that its many leases do not delay the expiries of
        // others.
        let mut ranks = BTreeMap::<String, usize>::new();
        for (deadline, id) in ends {
            let rank = *ranks
                .entry(tenant_of(id))
                .and_modify(|rank| *rank += 1)
                .or_default();
            let earliest = if spread {
                now + seconds_of_rank(rank)
            } else {
                now
            };
            let deadline = deadline.max(earliest);
            let left = deadline - now;
            self.set_deadline(id, Some(deadline));
            // Schedule a checkpoint even if the lease has one. A member that restarts counts the
            // last checkpoint's remaining TTL from its start, so a newer one limits the time that
            // this adds.
            self.set_checkpoint_at(id, Some(now + self.pace.first_after(left, grace)));
        }
        assert_eq!(
            self.deadlines.len(),
            self.leases.len(),
            "each lease must have exactly one deadline on a new leader"
        );
    }

    /// Stops all clocks, because this member no longer leads or no quorum confirms it. Checkpoints
    /// in flight may still be applied.
    pub(crate) fn demote(&mut self, now: Instant) {
        self.leading = false;
        self.deadlines.clear();
        self.checkpoint_times.clear();
        for lease in self.leases.values_mut() {
            let left = lease
                .deadline
                .take()
                .map(|deadline| deadline.saturating_duration_since(now));
            // An expired lease has no time left, even while its revocation waits for another
            // attempt: the first one may be in the log.
            lease.left = if lease.ending {
                Some(Duration::ZERO)
            } else {
                left.or(lease.left)
            };
            (lease.checkpoint_at, lease.ending) = (None, false);
        }
    }

    /// Renews a lease.
    pub(crate) fn renew(&mut self, id: LeaseId, now: Instant) -> Renewal {
        let Some(lease) = self.leases.get_mut(&id) else {
            return Renewal::Unknown;
        };
        if lease.ending || lease.deadline.is_none_or(|deadline| deadline <= now) {
            return Renewal::EndCommand;
        }
        lease.renewed_at = Some(now);
        let ttl = lease.ttl;
        let is_checkpointed = lease.checkpoint.is_some() || lease.in_flight;
        self.start_full_lifetime(id, now);
        if is_checkpointed {
            Renewal::Checkpointed { ttl }
        } else {
            Renewal::Renewed { ttl }
        }
    }

    /// Time of the last keepalive of a lease that this member has accepted.
    pub(crate) fn renewed_at(&self, id: LeaseId) -> Option<Instant> {
        self.leases.get(&id)?.renewed_at
    }

    /// Remaining TTL of a lease; zero if it has expired.
    pub(crate) fn lifetime(&self, id: LeaseId, now: Instant) -> Option<LeaseLifetime> {
        let lease = self.leases.get(&id)?;
        let running = lease.deadline.filter(|_| !lease.ending);
        let left = running.map_or(Duration::ZERO, |deadline| {
            deadline.saturating_duration_since(now)
        });
        Some(LeaseLifetime {
            remaining: i64::try_from(left.as_secs()).unwrap_or(i64::MAX),
            granted_ttl: lease.ttl,
        })
    }

    /// End of the next lease.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Takes an expired lease. Its clock stops, so that it is taken only once.
    pub(crate) fn take_due(&mut self, now: Instant) -> Option<LeaseId> {
        let (_, id) = *self
            .deadlines
            .first()
            .filter(|(deadline, _)| *deadline <= now)?;
        self.set_deadline(id, None);
        self.set_checkpoint_at(id, None);
        self.leases
            .get_mut(&id)
            .expect("a running clock belongs to a lease")
            .ending = true;
        Some(id)
    }

    /// Makes a lease due again at `at`, because its revocation failed. Does nothing if it has
    /// ended, also if a new lease has its id.
    pub(crate) fn retry_at(&mut self, id: LeaseId, at: Instant) {
        if self.leading && self.is_ending(id) {
            self.set_deadline(id, Some(at));
        }
    }

    /// Time of the next checkpoint.
    pub(crate) fn next_checkpoint(&self) -> Option<Instant> {
        self.checkpoint_times.first().map(|(at, _)| *at)
    }

    /// Takes at most `count` leases that are due for a checkpoint, with the seconds that they have
    /// left, rounded up. They count as in flight until [`Self::checkpoint_settled`].
    pub(crate) fn take_checkpoints(&mut self, now: Instant, count: usize) -> Vec<(LeaseId, i64)> {
        let due = self
            .checkpoint_times
            .iter()
            .take_while(|(at, _)| *at <= now)
            .take(count);
        let due: Vec<LeaseId> = due.map(|(_, id)| *id).collect();
        let mut taken = Vec::with_capacity(due.len());
        for id in due {
            let lease = self.leases.get_mut(&id).expect("a time belongs to a lease");
            let deadline = lease
                .deadline
                .expect("a lease is due for a checkpoint while its clock runs");
            let left = deadline.saturating_duration_since(now);
            // `deadline` can include the grace that this leader added to the last checkpoint. The
            // next leader adds it again, so leave it out, or each election would extend the lease.
            let end = lease.checkpoint.map_or(deadline, |end| end.min(deadline));
            lease.in_flight = true;
            self.set_checkpoint_at(id, again_after(left).map(|after| now + after));
            taken.push((id, whole_seconds(end.saturating_duration_since(now))));
        }
        taken
    }

    /// Records that the entry with these checkpoints, or a later one that voids them, was applied
    /// and followed. The table now agrees with the log.
    pub(crate) fn checkpoint_settled(&mut self, ids: impl Iterator<Item = LeaseId>) {
        for id in ids {
            if let Some(lease) = self.leases.get_mut(&id) {
                lease.in_flight = false;
            }
        }
    }

    /// Makes these checkpoints due again at `at`, because their entry may not be in the log.
    pub(crate) fn checkpoint_again_at(&mut self, ids: impl Iterator<Item = LeaseId>, at: Instant) {
        for id in ids {
            if self
                .leases
                .get(&id)
                .is_some_and(|lease| lease.deadline.is_some() && !lease.ending)
            {
                self.set_checkpoint_at(id, Some(at));
            }
        }
    }

    /// Makes the table equal to `stored` (id, TTL, checkpoint), after changes were missed.
    /// The time of a checkpoint's proposal is then unknown, so it counts from now.
    pub(crate) fn reconcile(&mut self, stored: &[(LeaseId, i64, i64)], now: Instant) {
        let alive: BTreeSet<LeaseId> = stored.iter().map(|(id, ..)| *id).collect();
        let gone: Vec<LeaseId> = self
            .leases
            .keys()
            .filter(|id| !alive.contains(id))
            .copied()
            .collect();
        for id in &gone {
            self.remove(*id);
        }
        for (id, ttl, remaining) in stored {
            // A lease with another TTL is a new one with the same id, or its TTL was changed, which
            // also renews it. Either way its clock starts again.
            if self.leases.get(id).is_none_or(|known| known.ttl != *ttl) {
                self.grant(*id, *ttl, now);
            }
            // A missed entry may have voided the known checkpoint, and `checkpoint` alone would
            // keep its earlier end. So void it first, and then set the one from the state.
            self.checkpoint(*id, 0, now);
            self.checkpoint(*id, *remaining, now);
        }
    }

    fn start_full_lifetime(&mut self, id: LeaseId, now: Instant) {
        let lease = self
            .leases
            .get(&id)
            .expect("only clocks of known leases are started");
        let lifetime = seconds(lease.ttl);
        self.set_deadline(id, Some(now + lifetime));
        self.set_checkpoint_at(id, Some(now + CheckpointPace::healthy_after(lifetime)));
    }

    fn set_deadline(&mut self, id: LeaseId, deadline: Option<Instant>) {
        let Some(lease) = self.leases.get_mut(&id) else {
            return;
        };
        // Only the leader gets keepalives, so another member's clock would end a live lease.
        assert!(
            self.leading || deadline.is_none(),
            "the clock of the lease {id:?} must run only on the leader"
        );
        replace(&mut self.deadlines, id, &mut lease.deadline, deadline);
    }

    fn set_checkpoint_at(&mut self, id: LeaseId, at: Option<Instant>) {
        let Some(lease) = self.leases.get_mut(&id) else {
            return;
        };
        assert!(
            at.is_none() || lease.deadline.is_some(),
            "the lease {id:?} is due for a checkpoint at {at:?}, although its clock does not run"
        );
        replace(&mut self.checkpoint_times, id, &mut lease.checkpoint_at, at);
    }
}

impl Lease {
    /// Returns the end of the lease by the log. Without a checkpoint, the last leader may have
    /// renewed it until `now`. A lease with a checkpoint was not renewed, and gets its grace once,
    /// not from each leader.
    fn end(&self, now: Instant, grace: Duration) -> Instant {
        match (self.checkpoint, self.left) {
            (Some(end), _) => (end + grace).max(now),
            (None, Some(left)) => now + left,
            (None, None) => now + seconds(self.ttl) + grace,
        }
    }
}

/// Replaces the time of a lease, both in the lease and in the order of all times.
fn replace(
    order: &mut BTreeSet<(Instant, LeaseId)>,
    id: LeaseId,
    own: &mut Option<Instant>,
    new: Option<Instant>,
) {
    if let Some(old) = std::mem::replace(own, new) {
        let was_listed = order.remove(&(old, id));
        assert!(
            was_listed,
            "the index lacks the time {old:?} of the lease {id:?}"
        );
    }
    order.extend(new.map(|new| (new, id)));
}

/// Converts a TTL, which the API limits to 9,000,000,000 s. A lease whose end is too late for the
/// clock lives for a century.
fn seconds(ttl: i64) -> Duration {
    const CENTURY: u64 = 100 * 365 * 24 * 3600;
    consensus::by_clock(Duration::from_secs(
        u64::try_from(ttl).unwrap_or(0).min(CENTURY),
    ))
}

/// The inverse of [`seconds`], rounded up. It is at least one, because zero voids a checkpoint.
fn whole_seconds(duration: Duration) -> i64 {
    let count = duration.as_nanos().div_ceil(seconds(1).as_nanos());
    i64::try_from(count).unwrap_or(i64::MAX).max(1)
}

fn seconds_of_rank(rank: usize) -> Duration {
    Duration::from_millis(u64::try_from(rank * 1000 / SPREAD_PER_SECOND).unwrap_or(0))
}

#[cfg(test)]
mod tests;

#[cfg(test)]
mod election_tests;

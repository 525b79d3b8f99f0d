//! Decides whether this member's state may be stale, both for individual reads and for client
//! streams.
//!
//! Heartbeats don't prove that a member is up to date. A member can receive heartbeats without
//! getting any entries, and a leader that has lost its quorum still sends them. Instead, each
//! member periodically performs a linearizable read, just as its readiness probe does.
//!
//! A sole voter is never stale, because no other member can commit anything.

use std::time::Duration;

use consensus::Leadership;
use model::{Alarm, AlarmKind};
use tokio::sync::watch as latest;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

use crate::error::Unavailable;
use crate::handle::Handle;
use crate::sub_handles::Cluster;

/// How many election timeouts a read waits for confirmation if it allows stale results.
const READ_TIMEOUTS: u32 = 2;

/// How many election timeouts a probe waits for confirmation. This is longer than an election
/// normally takes.
const PROBE_TIMEOUTS: u32 = 5;

/// How long a client that could use another member stays on one that has lost its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderTimeout {
    /// Three election timeouts, as in etcd. If it were much lower, ordinary elections would close
    /// streams.
    Stream,
    /// Two election timeouts, which is the soonest that etcd gives up. Clients renew after a third
    /// of the TTL, so with the default timing, a six-second lease still leaves time to move.
    Keepalive,
}

impl LeaderTimeout {
    /// Returns the duration for the given election timeout.
    #[must_use]
    pub fn duration(self, election_timeout: Duration) -> Duration {
        match self {
            Self::Stream => 3 * election_timeout,
            Self::Keepalive => 2 * election_timeout,
        }
    }
}

/// What a read does when no leader confirms it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// The read fails.
    Linearizable,
    /// The read falls back to this member's local state.
    StaleAllowed,
}

/// Whether a leader confirmed a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// The read reflects every write that was acknowledged before it started.
    Current,
    /// The read only sees committed writes, but it may miss any number of recent ones.
    Stale,
}

impl Handle {
    /// Tries to get a leader's confirmation for subsequent local reads, and returns how fresh
    /// they'll be.
    ///
    /// # Errors
    ///
    /// Returns [`Unavailable`] if no leader confirmed the reads and stale reads aren't allowed.
    /// They're never allowed on a member that has been removed or may be corrupt. Retry on another
    /// member.
    pub async fn prepare_reads(&self, consistency: Consistency) -> Result<Freshness, Unavailable> {
        let cluster = self.cluster();
        let confirmed = match consistency {
            _ if cluster.is_stale() => Err(Unavailable::NoLeader),
            Consistency::Linearizable => self.confirm_reads().await,
            Consistency::StaleAllowed => self.confirm_reads_briefly().await,
        };
        match confirmed {
            Ok(()) => Ok(Freshness::Current),
            Err(Unavailable::NoLeader | Unavailable::Timeout)
                if consistency == Consistency::StaleAllowed && cluster.may_serve_stale() =>
            {
                Ok(Freshness::Stale)
            }
            Err(unavailable) => Err(unavailable),
        }
    }

    /// Records that a linearizable read that started at `begun` has just been confirmed. This
    /// bounds the age of the logins that we apply next.
    pub(crate) fn was_current(&self, begun: Instant) {
        let applied = self.context().consensus.status().applied;
        let tokens = &self.inner().authentication.simple;
        tokens.was_current(begun, applied);
    }

    /// Tries to confirm reads without waiting for an election to finish.
    async fn confirm_reads_briefly(&self) -> Result<(), Unavailable> {
        let timeout = if self.context().consensus.is_sole_voter() {
            self.config().request_timeout()
        } else if self.cluster().has_leader() {
            READ_TIMEOUTS * self.config().election_timeout
        } else {
            return Err(Unavailable::NoLeader);
        };
        self.confirm_reads_within(timeout).await
    }
}

impl Cluster<'_> {
    /// Returns whether this member has been unable to confirm a read for five election timeouts, in
    /// which case its watchers may be far behind.
    ///
    /// A voter that has a leader and is still applying entries isn't considered stale.
    #[must_use]
    pub fn is_stale(self) -> bool {
        *self.handle.inner().is_stale.borrow()
    }

    /// Subscribes to changes in [`Self::is_stale`].
    #[must_use]
    pub fn staleness(self) -> latest::Receiver<bool> {
        self.handle.inner().is_stale.subscribe()
    }

    /// Returns whether this member is a read replica and is [stale](Self::is_stale).
    #[must_use]
    pub fn is_stale_replica(self) -> bool {
        self.is_stale() && self.is_replica()
    }

    /// Resolves once this member has been cut off for longer than `leader_timeout`, which may
    /// already be the case.
    ///
    /// A member is cut off if it has lost its leader. For streams, a stale replica counts too. A
    /// member that's still waiting for its first leader doesn't, because the whole cluster may be
    /// starting.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn cut_off_for(self, leader_timeout: LeaderTimeout) {
        let limit = leader_timeout.duration(self.handle.config().election_timeout);
        // A stale replica or a member with a stalled disk may still be able to forward keepalives.
        let consensus = &self.handle.context().consensus;
        let is_cut_off = || match leader_timeout {
            LeaderTimeout::Stream => self.is_cut_off(),
            LeaderTimeout::Keepalive => {
                !self.has_leader() && consensus.leader_during_stall().is_none()
            }
        };
        let mut cut_off_since = self.handle.inner().cut_off_since.subscribe();
        loop {
            let since = *cut_off_since.borrow_and_update();
            if let Some(since) = since {
                match timeout_at(since + limit, cut_off_since.changed()).await {
                    Ok(_) => continue,
                    Err(_elapsed) if is_cut_off() => return,
                    Err(_elapsed) => {}
                }
            }
            // This can't fail, because the handle owns the sender.
            let _ = cut_off_since.changed().await;
        }
    }

    fn is_cut_off(self) -> bool {
        !self.has_leader() || self.is_stale_replica()
    }

    fn has_leader(self) -> bool {
        let leadership = self.handle.context().consensus.leadership();
        *leadership.borrow() != Leadership::None
    }

    /// Returns `true` unless this member knows of a reason to distrust its own data.
    fn may_serve_stale(self) -> bool {
        let context = self.handle.context();
        let id = context.identity.member;
        let is_removed = context.reader.removed_member(&self.handle.config().name) == Some(id)
            || self.members().iter().all(|member| member.id != id);
        let is_harmless = |alarm: &Alarm| match alarm.kind {
            AlarmKind::Corrupt => false,
            AlarmKind::Diverged => alarm.member != id,
            AlarmKind::NoSpace | AlarmKind::DiskPressure => true,
        };
        let alarms = context.reader.alarms();
        !is_removed && alarms.is_ok_and(|alarms| alarms.iter().all(is_harmless))
    }
}

/// Tracks when this member was cut off, for [`Cluster::cut_off_for`], until the future is dropped.
pub(crate) async fn watch_leader_contact(handle: Handle) {
    let mut leadership = handle.context().consensus.leadership();
    let mut staleness = handle.cluster().staleness();
    let mut was_cut_off = true;
    loop {
        let is_cut_off = handle.cluster().is_cut_off();
        if is_cut_off != was_cut_off {
            was_cut_off = is_cut_off;
            let since = is_cut_off.then(Instant::now);
            handle.inner().cut_off_since.send_replace(since);
        }
        tokio::select! {
            biased;
            Ok(()) = leadership.changed() => {}
            _ = staleness.changed() => {}
        }
    }
}

/// Keeps [`Cluster::is_stale`] up to date until the future is dropped.
pub(crate) async fn watch_staleness(handle: Handle) {
    let mut ticks = interval(handle.config().election_timeout);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let is_stale = !passes_probe(&handle).await;
        #[cfg(feature = "seeded-bugs")]
        let is_stale = is_stale
            && (handle.cluster().is_replica()
                || !model::seeded_bug("cut-off stream that stays quiet"));
        // Every send wakes up all the streams, so only send when the value changes.
        if is_stale == handle.cluster().is_stale() {
            continue;
        }
        handle.inner().is_stale.send_replace(is_stale);
        if is_stale {
            tracing::warn!("this member's data may be stale; closing client event streams");
        } else {
            tracing::info!("this member is no longer stale");
        }
    }
}

async fn passes_probe(handle: &Handle) -> bool {
    let consensus = &handle.context().consensus;
    let applied = consensus.status().applied;
    let begun = Instant::now();
    let deadline = begun + PROBE_TIMEOUTS * handle.config().election_timeout;
    if consensus.read_index(deadline).await.is_ok() {
        handle.was_current(begun);
        return true;
    }
    if consensus.is_sole_voter() {
        return true;
    }
    // We don't count a lagging voter as stale, because all voters lag under overload and making
    // clients reconnect would only add load. Replicas don't get this exemption. Commits never wait
    // for them, so they can fall arbitrarily far behind.
    let is_applying = handle.cluster().has_leader() && consensus.status().applied > applied;
    is_applying && !consensus.is_replica()
}

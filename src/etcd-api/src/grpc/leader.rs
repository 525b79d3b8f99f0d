//! Streams that end without a leader: a client that sent `hasleader` prefers another member to one
//! that is cut off. A stale replica counts as cut off, even if it gets heartbeats.
//!
//! A new stream waits for a leader. etcd refuses it at once, but a starting member of etcd serves
//! no client before it has a leader. Go's client ends a refused watch, so a restart of all members
//! would end all watches.

use node::{Handle, Unavailable};
use server::Draining;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval};

/// Number of election timeouts without a leader before a stream ends, as in etcd. With fewer, every
/// election would end streams.
const TIMEOUTS_WITHOUT_LEADER: u32 = 3;

/// The reasons for which a member ends a stream.
#[derive(Debug)]
pub(crate) struct StreamEnd {
    pub(crate) draining: Draining,
    pub(crate) leader: RequiredLeader,
}

impl StreamEnd {
    /// Returns the reason when the stream has to end.
    ///
    /// # Cancel safety
    ///
    /// The call can be repeated after it was dropped, and continues to count.
    pub(crate) async fn reached(&mut self) -> Unavailable {
        tokio::select! {
            biased;
            () = self.draining.begun() => Unavailable::Stopped,
            () = self.leader.lost() => Unavailable::NoLeader,
        }
    }
}

/// Watches the leader for a stream.
#[derive(Debug)]
pub(crate) enum RequiredLeader {
    /// The client does not require a leader.
    NotRequired,
    /// The leader is checked once per election timeout.
    Required {
        handle: Handle,
        checks: Interval,
        /// Number of successive checks without a leader.
        missing: u32,
    },
}

impl RequiredLeader {
    /// Waits for a leader for a new stream, as long as an open one may be without.
    ///
    /// # Errors
    ///
    /// [`Unavailable::NoLeader`] if there is none by then; [`Unavailable::Stopped`].
    pub(crate) async fn awaited(handle: Handle) -> Result<Self, Unavailable> {
        let timeout = handle.config().election_timeout;
        handle
            .cluster()
            .wait_for_leader(Instant::now() + TIMEOUTS_WITHOUT_LEADER * timeout)
            .await?;
        let mut checks = interval(timeout);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Ok(Self::Required {
            handle,
            checks,
            missing: 0,
        })
    }

    /// Returns when the leader has been missing for too long. Never returns if none is required.
    ///
    /// # Cancel safety
    ///
    /// The call can be repeated after it was dropped, and continues to count.
    async fn lost(&mut self) {
        match self {
            Self::NotRequired => std::future::pending().await,
            Self::Required {
                handle,
                checks,
                missing,
            } => loop {
                checks.tick().await;
                let has_leader = handle.status().leader.is_some();
                *missing = if has_leader && !handle.cluster().is_stale_replica() {
                    0
                } else {
                    *missing + 1
                };
                if *missing > TIMEOUTS_WITHOUT_LEADER {
                    return;
                }
            },
        }
    }
}

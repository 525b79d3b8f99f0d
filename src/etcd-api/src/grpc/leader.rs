//! Closes streams when the member loses its leader.
//!
//! A client that sends `hasleader` would rather switch members than stay on one that's partitioned.
//! A stale replica counts as partitioned even if it's still receiving heartbeats.
//!
//! If there's no leader, a new stream waits for one. etcd rejects such a stream immediately, but
//! then an etcd member doesn't start serving clients until it has a leader. The Go client gives up
//! on a rejected watch, so if we didn't wait, restarting all of the members would kill every watch.
//!
//! Keepalive streams don't wait at a member that has already been cut off for too long. The Go
//! client retries those, and its leases are running out in the meantime.

use std::future::pending;

use node::{Handle, LeaderTimeout, Unavailable};
use server::Draining;
use tokio::time::Instant;

/// The conditions under which the member closes a stream.
#[derive(Debug)]
pub(crate) struct StreamEnd {
    pub(crate) draining: Draining,
    pub(crate) leader: RequiredLeader,
}

impl StreamEnd {
    /// Waits until the stream has to close, and returns the reason.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub(crate) async fn reached(&mut self) -> Unavailable {
        tokio::select! {
            biased;
            () = self.draining.begun() => Unavailable::Stopped,
            () = self.leader.lost() => Unavailable::NoLeader,
        }
    }
}

/// Whether a stream depends on the member having a leader.
#[derive(Debug)]
pub(crate) enum RequiredLeader {
    NotRequired,
    Required {
        handle: Handle,
        leader_timeout: LeaderTimeout,
    },
}

impl RequiredLeader {
    /// Waits for a leader before a new stream starts.
    ///
    /// # Errors
    ///
    /// Returns [`Unavailable::NoLeader`] if there's still no leader after
    /// [`LeaderTimeout::Stream`], or [`Unavailable::Stopped`] if the member stops.
    pub(crate) async fn awaited(
        handle: Handle,
        leader_timeout: LeaderTimeout,
    ) -> Result<Self, Unavailable> {
        let cluster = handle.cluster();
        let timeout = LeaderTimeout::Stream.duration(handle.config().election_timeout);
        tokio::select! {
            biased;
            found = cluster.wait_for_leader(Instant::now() + timeout) => found?,
            () = cluster.cut_off_for(leader_timeout), if leader_timeout == LeaderTimeout::Keepalive => {
                return Err(Unavailable::NoLeader);
            }
        }
        Ok(Self::Required {
            handle,
            leader_timeout,
        })
    }

    /// Resolves once the member has been without a leader for too long. Never resolves if the
    /// stream doesn't require a leader.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub(crate) async fn lost(&self) {
        match self {
            Self::NotRequired => pending().await,
            Self::Required {
                handle,
                leader_timeout,
            } => handle.cluster().cut_off_for(*leader_timeout).await,
        }
    }
}

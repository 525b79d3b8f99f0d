//! The interface through which peers query the leader's lease keeper. It's declared here, where
//! it's used, and implemented in the `node` crate.

use futures::future::BoxFuture;
use model::{LeaseId, LogIndex};
use proto::quoratepb::LeaseLifetime;

/// The member isn't the leader or can't confirm its leadership. Retry the request, possibly on
/// another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotLeading;

/// The lease's TTL in seconds after renewal, or `None` if the lease doesn't exist.
pub type KeepaliveResult = Result<Option<i64>, NotLeading>;

/// How a follower checked a client's permission to renew a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PermissionCheck {
    /// It didn't, because authentication is disabled as far as it knows. The leader rejects the
    /// keepalive if that's no longer true.
    Skipped,
    /// It checked its local state without catching up. The leader rejects the keepalive if the
    /// users, roles, or service tokens have changed since.
    ///
    /// A lease that's reported missing may just have been granted again, so the follower must catch
    /// up before it tells the client.
    Local {
        /// The follower's applied index before the check.
        checked_at: LogIndex,
        /// The follower's [auth revision](model::AuthVersion) before the check.
        auth_revision: u64,
    },
    /// It caught up with the leader first.
    CaughtUp {
        /// The follower's applied index before the check.
        checked_at: LogIndex,
    },
}

impl PermissionCheck {
    pub(crate) const fn checked_at(self) -> Option<LogIndex> {
        match self {
            Self::Skipped => None,
            Self::Local { checked_at, .. } | Self::CaughtUp { checked_at } => Some(checked_at),
        }
    }

    pub(crate) const fn auth_revision(self) -> Option<u64> {
        match self {
            Self::Local { auth_revision, .. } => Some(auth_revision),
            Self::Skipped | Self::CaughtUp { .. } => None,
        }
    }
}

/// Reports how much time leases have left while this member is the leader. Query it through
/// [`crate::Handle::query_as_leader`].
///
/// A member checks a client's permissions before it asks the leader. In between, the lease may end
/// and another client may reuse its ID. Each request therefore carries `checked_at`, the index that
/// the member had applied before the check. Any lease granted by a later entry is treated as
/// nonexistent. `None` means that no permissions were checked.
///
/// The response is only as fresh as that index, so the member has to catch up before it relies on
/// a lease being missing.
pub trait LeaseSource: Send + Sync {
    /// Renews leases, each given as an ID and its `checked_at`. Every lease gets its own result,
    /// because the leases belong to different clients.
    fn renew(
        &self,
        leases: Vec<(LeaseId, Option<LogIndex>)>,
    ) -> BoxFuture<'static, Vec<KeepaliveResult>>;

    /// Returns the lifetime of each lease, or `None` for any lease that doesn't exist.
    fn lifetimes(
        &self,
        ids: Vec<LeaseId>,
        checked_at: Option<LogIndex>,
    ) -> BoxFuture<'static, Result<Vec<Option<LeaseLifetime>>, NotLeading>>;
}

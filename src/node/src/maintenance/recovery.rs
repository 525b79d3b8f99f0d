//! Proposes the steps that follow a recovery: recording the operator's confirmation, and raising
//! the revision above any revision used in an abandoned history.

use std::time::Duration;

use consensus::{Leadership, revision_by_clock};
use model::{ClusterId, ClusterRecord, Command, Identity, Revision, Succession};
use state::RevisionGaps;
use tokio::time::sleep;

use crate::context::Context;
use crate::error::Error;
use crate::sub_handles::Cluster;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl Cluster<'_> {
    /// Returns the recovery or restore that created this cluster, as of the last applied entry.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Fault`] if this member can't read its state. Ask another member instead.
    pub fn recovery(self) -> Result<Option<Succession>, Error> {
        let recovery = self.handle.context().consensus.recovery();
        Ok(recovery.map_err(state::ReadError::from)?)
    }

    /// Returns the revisions that the cluster has skipped, as of the last applied entry.
    #[must_use]
    pub fn revision_gaps(self) -> RevisionGaps {
        self.handle.context().reader.revision_gaps()
    }

    /// Finalizes the recovery from the cluster `former`. If `former` ever comes back, it will yield
    /// to this cluster.
    ///
    /// Returns `false` without writing anything if this cluster wasn't recovered from `former`.
    ///
    /// # Errors
    ///
    /// The request is rejected unless the caller is root. It's safe to retry after
    /// [`Error::Unavailable`] or [`Error::Fault`].
    pub async fn confirm_recovery(
        self,
        identity: Identity,
        former: ClusterId,
    ) -> Result<bool, Error> {
        // Catch up first, so that the permissions and the recovery record are current.
        self.handle.confirm_reads().await?;
        self.handle.auth().permit_root(&identity)?;
        if self
            .recovery()?
            .is_none_or(|recovery| recovery.cluster != former)
        {
            return Ok(false);
        }
        let command = Command::Cluster(ClusterRecord::Confirmation(former));
        self.handle.propose(identity, command).await?;
        Ok(true)
    }

    /// Raises the revision to the value that a recovery would start from if it ran right now, and
    /// returns the new revision.
    ///
    /// Returns `None` without writing anything if the members' clocks are inconsistent with the
    /// current revision. In that case, the time tells us nothing about the revisions used in other
    /// histories.
    ///
    /// We don't let the caller choose the revision. If the revision got ahead of the clock, a later
    /// restore would start below it, and repeated calls would keep pushing it higher.
    ///
    /// # Errors
    ///
    /// The request is rejected unless the caller is root. It's safe to retry after
    /// [`Error::Unavailable`] or [`Error::Fault`].
    pub async fn raise_revision(self, identity: Identity) -> Result<Option<Revision>, Error> {
        // Catch up first, so that the permissions and the revision are current.
        self.handle.confirm_reads().await?;
        self.handle.auth().permit_root(&identity)?;
        let before = self.handle.revision();
        let by_clock = revision_by_clock(self.handle.cluster_clock_ms());
        let Some(floor) = by_clock.filter(|floor| *floor >= before) else {
            return Ok(None);
        };
        let command = Command::Cluster(ClusterRecord::RevisionFloor(floor));
        let (revision, _) = self.handle.propose(identity, command).await?;
        tracing::info!(from = %before, to = %revision, "raised the revision at an operator's request");
        Ok(Some(revision))
    }
}

/// Raises the revision whenever an increase is due, as long as this member is the leader.
pub(crate) async fn run(context: Context) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let Leadership::Leader { term } = *context.consensus.leadership().borrow() else {
            continue;
        };
        let due = |time_ms| context.consensus.due_revision_floor(time_ms);
        let Some(floor) = context.majority_clock_ms().and_then(due) else {
            continue;
        };
        let command = Command::Cluster(ClusterRecord::RevisionFloor(floor));
        match context.proposer.propose_as_leader(term, command).await {
            Ok(_) => tracing::warn!(
                revision = floor.get(),
                "raised the revision above that of a conflicting copy of the cluster, which \
                 stopped serving in favor of this one"
            ),
            Err(error) => tracing::warn!(%error, "failed to raise the revision; will retry"),
        }
    }
}

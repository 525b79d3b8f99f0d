//! Acknowledgements: a client reports its result with a release.
//!
//! The last report of a client is a key on its session's lease, so a client whose session has ended
//! no longer counts as running a release. While that session is open, no other session can report
//! under the client's name. A rollout counts each client once, by a key that outlives the session:
//! a client that fails, restarts and fails again is one failure. A repeated report changes nothing.

use bytes::Bytes;
use model::{LeaseId, Revision, Right, wire};

use super::keys::{acks_prefix, below, check_name, check_set, release_key};
use super::part;
use super::rollout::{Rollout, RolloutUpdate};
use crate::Ledger;
use crate::invalid::Invalid;
use crate::permission::{Owner, RequiredPermission};
use crate::session::check_lease;

/// A client's report on a release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledge {
    /// Prefix of the set's keys; ends with a slash.
    pub set: Bytes,
    /// The client's name, one part of a path.
    pub client: Bytes,
    /// Its session.
    pub lease: LeaseId,
    /// The release.
    pub version: u64,
    /// The result.
    pub status: AckStatus,
    /// The value of the client's key; not interpreted here.
    pub value: Bytes,
}

wire!(Acknowledge {
    set,
    client,
    lease,
    version,
    status,
    value
});

/// Result of a client with a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckStatus {
    /// The client runs with it.
    Applied,
    /// The client could not apply it.
    Failed,
    /// The client refused it.
    Rejected,
}

wire! { AckStatus: 0 => Applied, 1 => Failed, 2 => Rejected }

/// Outcome of [`Acknowledge`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AckOutcome {
    /// The report is recorded.
    Recorded {
        /// Revision of the last write of the client's key.
        revision: Revision,
        /// Whether this is the client's first report in an open session.
        is_new: bool,
    },
    /// The session does not exist. Nothing was written.
    SessionExpired,
    /// The release does not exist. Nothing was written.
    NoSuchRelease,
    /// Another open session reports under the client's name. Nothing was written.
    Conflict {
        /// That session.
        lease: LeaseId,
    },
}

impl AckStatus {
    const fn mark(self) -> &'static [u8] {
        match self {
            Self::Applied => b"applied",
            Self::Failed | Self::Rejected => b"failed",
        }
    }
}

impl Acknowledge {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_set(&self.set)?;
        check_lease(self.lease)?;
        check_name(&self.set, &acks_prefix(b"", self.version), &self.client)
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission {
            right: Right::Acknowledge,
            owner: Owner::Participant(self.lease),
        }
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<AckOutcome, L::Fault> {
        if ledger.lease_ttl(self.lease).is_none() {
            return Ok(AckOutcome::SessionExpired);
        }
        if ledger.get(&release_key(&self.set, self.version))?.is_none() {
            return Ok(AckOutcome::NoSuchRelease);
        }
        let key = below(&self.set, [part::CLIENTS.as_bytes(), &self.client].concat());
        let before = ledger.get(&key)?;
        // A key that another client wrote without a lease belongs to no session.
        if let Some(other) = before
            .as_ref()
            .filter(|kv| kv.lease.is_some() && kv.lease != self.lease)
        {
            return Ok(AckOutcome::Conflict { lease: other.lease });
        }
        let counted = self.count(ledger)?;
        let same = before
            .as_ref()
            .filter(|kv| kv.value == self.value && kv.lease == self.lease);
        let revision = same.map_or(ledger.revision(), |kv| kv.mod_revision);
        let is_new = before.is_none();
        if revision == ledger.revision() {
            ledger.put(key, self.value.clone(), self.lease)?;
        }
        if let Some((ack, moved)) = counted {
            ledger.put(ack, Bytes::from_static(self.status.mark()), LeaseId::NONE)?;
            moved.write(ledger, &self.set)?;
        }
        Ok(AckOutcome::Recorded { revision, is_new })
    }

    /// The rollout after this report, if the release is being rolled out and the client has not
    /// reported this before; with the key that records the report.
    fn count<L: Ledger>(&self, ledger: &mut L) -> Result<Option<(Bytes, RolloutUpdate)>, L::Fault> {
        let rollout = Rollout::read(ledger, &self.set)?;
        let Some(mut rollout) =
            rollout.filter(|rollout| rollout.version == self.version && rollout.state.is_active())
        else {
            return Ok(None);
        };
        let key = below(&acks_prefix(&self.set, self.version), &self.client);
        let before = ledger.get(&key)?.map(|kv| kv.value);
        if before.as_deref() == Some(self.status.mark()) {
            return Ok(None);
        }
        match before.as_deref() {
            Some(b"applied") => rollout.applied = rollout.applied.saturating_sub(1),
            Some(b"failed") => rollout.failed = rollout.failed.saturating_sub(1),
            Some(_) | None => {}
        }
        match self.status {
            AckStatus::Applied => rollout.applied = rollout.applied.saturating_add(1),
            AckStatus::Failed | AckStatus::Rejected => {
                rollout.failed = rollout.failed.saturating_add(1)
            }
        }
        rollout.ignored_failures = rollout.ignored_failures.min(rollout.failed);
        rollout.advance();
        Ok(Some((
            key,
            RolloutUpdate::read(rollout, ledger, &self.set)?,
        )))
    }
}

//! Handles acks, which are how a client reports its result for a release.
//!
//! A client's latest report is stored in a key attached to its session's lease. Once the session
//! ends, the client no longer counts as running a release. While the session is open, no other
//! session can report under the same name. A rollout records each failure in a separate key that
//! outlives the session, so a client that fails, restarts, and fails again only counts once.
//!
//! A retry can overtake the original request, so reports may be duplicated or arrive out of order.
//! We ignore any report that would move the session backward.
//!
//! A client that may only read the configuration is listed in a separate directory instead, so that
//! a rollout can name it. It doesn't take up its name, match a canary, or count in any stage.

use bytes::Bytes;
use model::{ClusterVersion, LeaseId, PermissionKind, Revision, wire};

use super::fleet::participant;
use super::keys::{acks_prefix, below, check_name, check_set, live, release_key};
use super::part;
use super::report::{Progress, Report};
use super::rollout::Rollout;
use super::tally::Failure;
use crate::Ledger;
use crate::invalid::Invalid;
use crate::permission::{Owner, RequiredPermission};
use crate::session::check_lease;

/// Records a client's result for a release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledge {
    /// The set's key prefix, including the trailing slash.
    pub set: Bytes,
    /// The client's name, which must be a single path segment.
    pub client: Bytes,
    /// The client's session.
    pub lease: LeaseId,
    /// The number of the release that the report is about.
    pub version: u64,
    /// The report as JSON, with at least the `version` and `status` fields, or
    /// [`Self::UNCOUNTED`].
    pub value: Bytes,
}

wire!(Acknowledge {
    set,
    client,
    lease,
    version,
    value
});

/// The result of submitting a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AckOutcome {
    /// The report was stored, or the session had already submitted the same report or a later one.
    Recorded {
        /// The mod revision of the client's key.
        revision: Revision,
        /// Whether this is the client's first report in an open session.
        is_new: bool,
        /// Whether the active rollout counted the report as a new failure.
        is_first_failure: bool,
        /// The report that was already stored, if we kept it instead of this one.
        kept: Option<Bytes>,
    },
    /// The session doesn't exist. Nothing was written.
    SessionExpired,
    /// The release doesn't exist. Nothing was written.
    NoSuchRelease,
    /// Another open session is using this client name. Nothing was written.
    Conflict {
        /// The session that's using the name.
        lease: LeaseId,
    },
}

impl AckOutcome {
    /// Returns whether the report should be stored even if the namespace is over its quota.
    ///
    /// Keepalives always get through, so dropping a failure report would let a bad release pass.
    /// The namespace can only go so far over its quota, because we make this exception just once
    /// per client per rollout, and only for clients that are already listed.
    #[must_use]
    pub const fn overrides_quota(&self) -> bool {
        matches!(
            self,
            Self::Recorded {
                is_new: false,
                is_first_failure: true,
                ..
            }
        )
    }
}

impl Acknowledge {
    /// The `value` for a client that rollouts must not count. It needs cluster version 2.
    pub const UNCOUNTED: Bytes = Bytes::from_static(br#"{"uncounted":true}"#);

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_set(&self.set)?;
        check_lease(self.lease)?;
        check_name(&acks_prefix(&self.set, self.version), &self.client)
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission {
            permission_kind: PermissionKind::Acknowledge,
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
        let has_uncounted = ledger.cluster_version() >= ClusterVersion::V2;
        if has_uncounted && self.value == Self::UNCOUNTED {
            return self.list_as_uncounted(ledger, &key);
        }
        let before = ledger.get(&key)?;
        let is_new = before.is_none();
        // The session may have switched to an access token that can report.
        let was_uncounted = has_uncounted && is_new && ledger.get(&self.uncounted_key())?.is_some();
        // A key without a lease was written by some other client and doesn't belong to any session.
        let before = before.filter(|kv| kv.lease.is_some());
        if let Some(other) = before.as_ref().filter(|kv| kv.lease != self.lease) {
            return Ok(AckOutcome::Conflict { lease: other.lease });
        }
        let rollout = Rollout::read(ledger, &self.set)?.filter(|rollout| rollout.state.is_active());
        let rolling = rollout.as_ref().map(|rollout| rollout.version);
        let previous = before.and_then(|kv| Some((Report::parse(&kv.value)?, kv)));
        let mut value = self.value.clone();
        let mut report = Report::parse(&value);
        if let (Some(report), Some((previous, kv))) = (&mut report, &previous) {
            if let Some(version) = rolling
                && previous.progress(version) == Some(Progress::Failed)
                && report.progress(version) == Some(Progress::Applied)
            {
                report.mark_as_failed(&mut value);
            }
            if self.is_late(ledger, report, previous, rolling)? {
                return Ok(AckOutcome::Recorded {
                    revision: kv.mod_revision,
                    is_new,
                    is_first_failure: false,
                    kept: Some(kv.value.clone()),
                });
            }
        }
        let mut is_first_failure = false;
        if let (Some(rollout), Some(report)) = (rollout, report) {
            let previous = previous.map(|(previous, kv)| (previous, kv.mod_revision));
            is_first_failure = self.count(ledger, rollout, &report, previous)?;
        }
        if was_uncounted {
            ledger.delete(&self.uncounted_key())?;
        }
        let revision = ledger.revision();
        ledger.put(key, value, self.lease)?;
        Ok(AckOutcome::Recorded {
            revision,
            is_new,
            is_first_failure,
            kept: None,
        })
    }

    fn list_as_uncounted<L: Ledger>(
        &self,
        ledger: &mut L,
        report_key: &Bytes,
    ) -> Result<AckOutcome, L::Fault> {
        let key = self.uncounted_key();
        let listed_at = ledger.get(&key)?.map(|kv| kv.mod_revision);
        self.withdraw_report(ledger, report_key)?;
        let revision = listed_at.unwrap_or(ledger.revision());
        if listed_at.is_none() {
            ledger.put(key, Bytes::new(), self.lease)?;
        }
        Ok(AckOutcome::Recorded {
            revision,
            is_new: listed_at.is_none(),
            is_first_failure: false,
            kept: None,
        })
    }

    /// Deletes the report at `key` if this session stored it while it could still report. A rollout
    /// would otherwise wait for a result that never comes.
    fn withdraw_report<L: Ledger>(&self, ledger: &mut L, key: &Bytes) -> Result<(), L::Fault> {
        let Some(stored) = ledger.get(key)?.filter(|kv| kv.lease == self.lease) else {
            return Ok(());
        };
        let rollout = Rollout::read(ledger, &self.set)?.filter(|rollout| rollout.state.is_active());
        if let (Some(mut rollout), Some(report)) = (rollout, Report::parse(&stored.value)) {
            let client = participant(&rollout, &self.client, &report, stored.mod_revision);
            rollout.tally.remove(client);
            rollout.evaluate(ledger.revision());
            rollout.save(ledger, &self.set)?;
        }
        ledger.delete(key)
    }

    /// The key includes the session, so uncounted clients never conflict over a name.
    fn uncounted_key(&self) -> Bytes {
        let session = format!("/{:x}", self.lease.get());
        let parts = [part::UNCOUNTED.as_bytes(), &self.client, session.as_bytes()];
        below(&self.set, parts.concat())
    }

    /// Returns whether `report` duplicates or predates the session's `previous` report. `rolling`
    /// is the release being rolled out, if there's an active rollout.
    fn is_late<L: Ledger>(
        &self,
        ledger: &L,
        report: &Report,
        previous: &Report,
        rolling: Option<u64>,
    ) -> Result<bool, L::Fault> {
        if let Some(progress) = report.progress(previous.version) {
            return Ok(progress == Progress::Applying || report == previous);
        }
        // A client never switches away from the release being rolled out, and that's the only
        // release it will leave the live one for. We can't simply compare versions, because a
        // rollback goes to a lower number.
        let stored = Some(previous.version);
        Ok(rolling != Some(report.version)
            && (stored == rolling || stored == live(ledger, &self.set)?))
    }

    /// Replaces the session's `previous` report with `report` in the active rollout's counts.
    /// Returns whether this is the client's first failure.
    fn count<L: Ledger>(
        &self,
        ledger: &mut L,
        mut rollout: Rollout,
        report: &Report,
        previous: Option<(Report, Revision)>,
    ) -> Result<bool, L::Fault> {
        let Self { set, client, .. } = self;
        let now = ledger.revision();
        if let Some((previous, since)) = previous {
            let previous = participant(&rollout, client, &previous, since);
            rollout.tally.remove(previous);
        }
        let present = participant(&rollout, client, report, now);
        rollout.tally.add(present);
        let key = below(&acks_prefix(set, rollout.version), client);
        let is_first_failure = report.progress(rollout.version) == Some(Progress::Failed)
            && ledger.get(&key)?.is_none();
        if is_first_failure {
            rollout.tally.add_failure(Failure::Reported);
        }
        rollout.evaluate(now);
        rollout.save(ledger, set)?;
        if is_first_failure {
            let value = Failure::Reported.value(report.error.as_deref());
            ledger.put(key, value, LeaseId::NONE)?;
        }
        Ok(is_first_failure)
    }
}

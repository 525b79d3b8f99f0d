//! Executes commands.
//!
//! Each command writes to a batch, which is then either committed or dropped with a [`Rejection`].

use std::sync::Arc;

use bytes::Bytes;
use model::{
    AlarmChange, AuthCommand, Change, ClaimChange, ClaimEnd, ClusterRecord, ClusterVersion,
    Command, EffectivePermissions, Event, EventKind, Identity, KeyRange, LeaseChange,
    LeaseCheckpoint, LeaseEnd, LeaseId, LogId, LogIndex, PermissionKind, PermissionKinds, Proposal,
    Rejection, Revision, SetQuota, Usage,
};
use recipes::Ledger;
use recipes::config::SessionEnd;
use recipes::lock::Guard;

use crate::access::{self, Caller};
use crate::apply::long_work::work_if_long;
use crate::apply::machine::Group;
use crate::apply::outcome::Outcome;
use crate::apply::recipe_ledger::BatchLedger;
use crate::apply::wait_queues::WaitQueues;
use crate::apply::write_batch::{WriteBatch, Written};
use crate::apply::{claim_ends, expiry, txn};
use crate::copies::detach_from_entry;
use crate::history_bytes::version_bytes;
use crate::layers::ReadView;
use crate::metadata::alarm::{self, Alarms};
use crate::metadata::lease::Granted;
use crate::metadata::quota_accounts::key_usage;
use crate::metadata::{cluster_record, downgrade, revision_gaps};
use crate::meter::Meter;
use crate::read::key_counts;
use crate::read::scan::Merge;
use crate::{DataSize, Fault, Machine, QuotaAccount, ReadError, price};

/// The maximum lease TTL in seconds, which matches etcd's `MaxLeaseTTL`. The APIs check this too,
/// but only the check here covers every entry.
const LEASE_TTL_MAX: i64 = 9_000_000_000;

/// The maximum number of operations in a short transaction. This is low because each operation can
/// read a value of more than 1 MB.
const SHORT_OPERATIONS_MAX: usize = 16;

impl Machine {
    /// Returns whether a command may be slow because it has many operations, reads a range, or
    /// revokes a lease with a lot of data.
    ///
    /// Recipes are assessed separately, once they've been decoded.
    fn may_take_long(&self, command: &Command) -> bool {
        match command {
            Command::Delete(delete) => delete.range.is_wide(),
            Command::Txn(txn) => {
                let operations = txn.compares.len() + txn.success.len().max(txn.failure.len());
                operations > SHORT_OPERATIONS_MAX || txn.ranges().any(KeyRange::is_wide)
            }
            Command::LeaseRevoke { id, .. } | Command::LeaseExpire { id, .. } => {
                let leases = self.shared.leases.read();
                leases.size(*id).weight() > DataSize::SMALL_LEASE_WEIGHT_MAX
            }
            Command::Guarded { command, .. } => self.may_take_long(command),
            _ => false,
        }
    }

    /// Checks and executes the command in one entry. A rejected command changes nothing.
    pub(super) fn execute(
        &mut self,
        group: &mut Group,
        log_id: LogId,
        encoded: Bytes,
    ) -> Result<Result<Outcome, Rejection>, Fault> {
        group.entry_bytes = encoded.len();
        let mut proposal = Proposal::decode(encoded).map_err(|error| Fault::MalformedEntry {
            log_id,
            reason: error.to_string(),
        })?;
        if let Some(grant) = &mut proposal.identity.grant {
            *grant = self.grants.get(grant);
        }
        group.meter = Meter::new(proposal.budget);
        // The proposing member has already checked the permissions, but they may have changed
        // since. This is the only check that runs in log order with those changes.
        let permitted = access::permit_command(
            &self.auth,
            &self.shared.leases,
            &proposal.identity,
            &proposal.command,
            &group.meter,
        );
        if let Err(rejection) = permitted.and_then(|()| self.alarms.check(&proposal.command)) {
            return Ok(Err(rejection));
        }
        group.now_ms = proposal.proposed_at_ms;
        let result = work_if_long(
            self.may_take_long(&proposal.command),
            self.long_work,
            || {
                let result = self.dispatch(group, log_id, &proposal.identity, proposal.command);
                self.wait_queues.end_command();
                result
            },
        );
        match result {
            Ok(outcome) => Ok(Ok(outcome)),
            Err(ReadError::Rejected(rejection)) => Ok(Err(rejection)),
            Err(ReadError::Fault(fault)) => Err(fault),
        }
    }

    /// Runs a command that has already passed its checks.
    fn dispatch(
        &mut self,
        group: &mut Group,
        log_id: LogId,
        identity: &Identity,
        command: Command,
    ) -> Result<Outcome, ReadError> {
        let malformed = |error: recipes::CodecError| Fault::MalformedEntry {
            log_id,
            reason: error.to_string(),
        };
        match command {
            Command::Put(put) => self.batch(group, identity, |batch| {
                batch.check_put(&put)?;
                batch.put(&put).map(Outcome::Put)
            }),
            Command::Delete(delete) => self.batch(group, identity, |batch| {
                batch.delete(&delete).map(Outcome::Delete)
            }),
            Command::Txn(txn) => self.batch(group, identity, |batch| {
                txn::execute(batch, &txn).map(Outcome::Txn)
            }),
            Command::Recipe(encoded) => {
                let recipe = recipes::Command::decode(encoded).map_err(malformed)?;
                work_if_long(recipe.may_take_long(), self.long_work, || {
                    let (outcome, written) = self.recipe(group, identity, &recipe)?;
                    let is_exempt = matches!(
                        &outcome,
                        Outcome::Recipe(recipes::Outcome::Acknowledge(ack)) if ack.overrides_quota()
                    );
                    if recipe.is_subject_to_quota() && !is_exempt {
                        self.shared.quota_accounts.read().admit(&written.events)?;
                    }
                    let cause = claim_ends::of_recipe(&recipe, identity);
                    self.apply_writes(group, identity, cause, written)?;
                    Ok(outcome)
                })
            }
            Command::Guarded { guards, command } => {
                let guards = recipes::lock::decode_guards(guards).map_err(malformed)?;
                self.check_claims(group, identity, &guards, &command)?;
                self.dispatch(group, log_id, identity, *command)
            }
            Command::Compact { revision } => self.compact(group, revision).map_err(ReadError::from),
            Command::LeaseGrant { id, ttl, is_chosen } => {
                group.meter.charge(price::LEASE)?;
                let granted = Granted {
                    id,
                    ttl,
                    key: None,
                    owner: identity.lease_owner().into(),
                    is_chosen,
                    is_timer: false,
                    namespace: Box::default(),
                };
                let admitted = self.shared.leases.read().admit_leases(identity, 1);
                admitted.or_else(|refusal| self.auth.permit_root(identity).map_err(|_| refusal))?;
                self.grant(group, granted).map_err(ReadError::from)
            }
            Command::LeaseTtl {
                id,
                ttl,
                may_shorten,
            } => {
                let floor = self.shared.leases.read().ttl(id).filter(|_| !may_shorten);
                let ttl = floor.map_or(ttl, |floor| floor.max(ttl));
                Ok(self.change_ttl(group, identity, id, ttl)?)
            }
            Command::LeaseRevoke { id, is_abandoned } => {
                let cause = if is_abandoned {
                    LeaseEnd::Abandoned
                } else {
                    LeaseEnd::Closed
                };
                self.end_lease(group, identity, id, cause)
            }
            // This expiry was meant for an earlier lease that's now gone. Another client has since
            // been granted a lease with the same ID.
            Command::LeaseExpire { id, owner }
                if self
                    .shared
                    .leases
                    .read()
                    .info(id)
                    .is_some_and(|lease| lease.owner != owner) =>
            {
                Err(Rejection::LeaseNotFound.into())
            }
            Command::LeaseExpire { id, .. } => {
                self.end_lease(group, identity, id, LeaseEnd::Expired)
            }
            Command::LeaseCheckpoint(checkpoints) => Ok(self.checkpoint(group, &checkpoints)),
            Command::Alarm(change) => self.change_alarms(change).map_err(ReadError::from),
            Command::Downgrade { target } => {
                // Copy the target, because the metadata entry outlives the log entry.
                let target = target.map(|target| Bytes::copy_from_slice(&target));
                Ok(Outcome::Downgrade {
                    before: downgrade::change(&mut self.metadata, target),
                })
            }
            Command::Cluster(note) => self.record(group, note).map_err(ReadError::from),
            Command::Auth(command) => self
                .change_auth(group, log_id, command)
                .map_err(ReadError::from),
            Command::SetQuota(change) => self.set_quota(group, &change).map_err(ReadError::from),
            Command::RaiseClusterVersion(cluster_version) => self
                .raise_cluster_version(cluster_version)
                .map_err(ReadError::from),
        }
    }

    /// Rejects the command if any of its guards fail. We make an exception for a retry if the
    /// original request was executed while the guards still held.
    fn check_claims(
        &mut self,
        group: &Group,
        identity: &Identity,
        guards: &[Guard],
        command: &Command,
    ) -> Result<(), ReadError> {
        let caller = Caller {
            identity,
            permissions: self.auth.current_permissions(identity)?,
        };
        let mut batch = WriteBatch::new(&group.view, &group.meter);
        let mut ledger = BatchLedger {
            batch: &mut batch,
            wait_queues: &mut self.wait_queues,
            cluster_version: self.head.cluster_version,
            auth: &self.auth,
            caller,
            permission_kind: PermissionKind::Write,
            has_space: true,
            permitted: LeaseId::NONE,
        };
        if let Command::Recipe(encoded) = command
            && recipes::has_stored_response(&mut ledger, encoded)?
        {
            return Ok(());
        }
        let broken = recipes::lock::broken_guard(&mut ledger, guards)?;
        group.meter.check()?;
        match broken {
            None => Ok(()),
            Some((guard, current)) => Err(Rejection::ClaimNotHeld {
                guard: u8::try_from(guard).unwrap_or(u8::MAX),
                current,
            }
            .into()),
        }
    }

    /// Lets `command` fill a batch, and commits the batch unless the command is rejected or exceeds
    /// a limit.
    fn batch(
        &mut self,
        group: &mut Group,
        identity: &Identity,
        command: impl FnOnce(&mut WriteBatch<'_>) -> Result<Outcome, ReadError>,
    ) -> Result<Outcome, ReadError> {
        let auth = Arc::clone(&self.auth);
        let permissions = auth.current_permissions(identity)?;
        let (outcome, written) = self.write(
            group,
            Caller {
                identity,
                permissions,
            },
            None,
            |batch, _| command(batch),
        )?;
        self.shared.quota_accounts.read().admit(&written.events)?;
        self.apply_writes(group, identity, ClaimEnd::Released, written)?;
        Ok(outcome)
    }

    /// Lets `command` fill a batch, and then checks the resulting events. `recipe` is the command
    /// being run, if it's a recipe.
    fn write(
        &mut self,
        group: &Group,
        caller: Caller<'_>,
        recipe: Option<&recipes::Command>,
        command: impl FnOnce(&mut WriteBatch<'_>, &mut WaitQueues) -> Result<Outcome, ReadError>,
    ) -> Result<(Outcome, Written), ReadError> {
        let mut batch = WriteBatch::new(&group.view, &group.meter).proposed_at(group.now_ms);
        let outcome = command(&mut batch, &mut self.wait_queues)?;
        expiry::end_without_key(&mut batch, caller)?;
        let mut written = batch.finish();
        let leases = &self.shared.leases;
        if !caller.permissions.is_all() {
            access::permit_events(caller, recipe, &written, leases, &group.meter)?;
            access::admit(caller.identity, &mut written, &leases.read())?;
        } else if !caller.identity.is_cluster() {
            access::admit_trusted(&written.events, leases, group.meter.budget())?;
        }
        // Some steps only record their price, so check once more for an overrun before any state
        // changes.
        group.meter.check()?;
        Ok((outcome, written))
    }

    /// Applies a command's writes to the state. If the writes end any of the client's own claims,
    /// `cause` is given as the reason.
    fn apply_writes(
        &mut self,
        group: &mut Group,
        identity: &Identity,
        cause: ClaimEnd,
        written: Written,
    ) -> Result<(), Rejection> {
        let Written {
            events,
            granted,
            bound,
            ended,
            charged,
        } = written;
        let ends = claim_ends::of_events(&events, identity, cause, &self.shared.leases)
            .map(|cause| (cause, claim_ends::owners(&events, &self.shared.leases)));
        if let Some((ids, client)) = charged {
            let mut leases = self.shared.leases.write();
            ids.into_iter().for_each(|id| leases.charge(id, &client));
        }
        for granted in granted {
            self.grant(group, granted)?;
        }
        if let Some((id, key)) = bound {
            self.shared.leases.write().bind(id, key);
        }
        if !ended.is_empty() || events.iter().any(Event::concerns_lease) {
            self.shared
                .leases
                .write()
                .follow(&ended, &events, &self.shared.options);
        }
        self.commit(group, events);
        if let (Some((cause, owners)), Some(change)) = (ends, group.changes.last()) {
            group.claims.push(ClaimChange {
                change: change.clone(),
                at_ms: group.now_ms,
                cause,
                owners,
            });
        }
        group
            .leases
            .extend(ended.into_iter().map(|id| LeaseChange::Revoked { id }));
        Ok(())
    }

    fn recipe(
        &mut self,
        group: &Group,
        identity: &Identity,
        recipe: &recipes::Command,
    ) -> Result<(Outcome, Written), ReadError> {
        let auth = Arc::clone(&self.auth);
        let of_timer = if identity.is_cluster() && auth.enabled {
            timer_permissions(recipe)
        } else {
            None
        };
        let caller = Caller {
            identity,
            permissions: of_timer
                .as_ref()
                .map_or_else(|| auth.current_permissions(identity), Ok)?,
        };
        let required = recipe.permission();
        let is_space_used_up = self.alarms.is_space_used_up();
        let cluster_version = self.head.cluster_version;
        self.write(group, caller, Some(recipe), |batch, wait_queues| {
            let mut ledger = BatchLedger {
                batch,
                wait_queues,
                cluster_version,
                auth: &auth,
                caller,
                permission_kind: required.permission_kind,
                has_space: !is_space_used_up,
                permitted: LeaseId::NONE,
            };
            ledger.permit(required.owner)?;
            let outcome = recipes::apply(recipe, &mut ledger).map(Outcome::Recipe)?;
            if is_space_used_up && batch.takes_space() {
                return Err(Rejection::NoSpace.into());
            }
            Ok(outcome)
        })
    }

    fn change_auth(
        &mut self,
        group: &mut Group,
        log_id: LogId,
        command: AuthCommand,
    ) -> Result<Outcome, Rejection> {
        self.auth.check(&command)?;
        if let AuthCommand::UserDelete { name } = &command {
            self.shared.leases.write().disown(name);
        }
        group.auth.extend(Arc::make_mut(&mut self.auth).execute(
            command,
            log_id.index,
            &mut self.metadata,
        ));
        Ok(Outcome::AuthChanged)
    }

    fn record(&mut self, group: &mut Group, note: ClusterRecord) -> Result<Outcome, Fault> {
        let table = &mut self.metadata;
        match note {
            ClusterRecord::Removal { name, member } => {
                cluster_record::record_removal(table, &name, member);
            }
            ClusterRecord::Succession(succession) => {
                cluster_record::record_succession(table, &succession);
            }
            ClusterRecord::Confirmation(former) => cluster_record::confirm(table, former)?,
            ClusterRecord::TicketKey(key) => cluster_record::record_ticket_key(table, &key),
            ClusterRecord::RevisionFloor(floor) => {
                if self.head.cluster_version >= ClusterVersion::V2 && floor > self.head.revision {
                    revision_gaps::record(table, self.head.revision, floor);
                }
                self.head.revision = self.head.revision.max(floor);
                group.view.revision = self.head.revision;
            }
        }
        Ok(Outcome::Nothing)
    }

    fn set_quota(&self, group: &Group, change: &SetQuota) -> Result<Outcome, Fault> {
        // Copy the name, because it outlives the log entry.
        let name = Bytes::copy_from_slice(&change.namespace);
        let known = self.shared.quota_accounts.read().get(&name);
        let account = match (change.quota, known) {
            (Some(quota), Some(known)) => Some(QuotaAccount { quota, ..known }),
            // This reads the entire namespace, so we do it without holding the lock to avoid
            // blocking readers.
            (Some(quota), None) => Some(QuotaAccount {
                quota,
                usage: usage_of(&name, &group.view)?,
            }),
            (None, _) => None,
        };
        self.shared.quota_accounts.write().set(name, account);
        Ok(Outcome::QuotaSet)
    }

    /// Raises the cluster version. A build that doesn't support the new version faults here, since
    /// it might not understand later entries.
    fn raise_cluster_version(&mut self, cluster_version: ClusterVersion) -> Result<Outcome, Fault> {
        cluster_version.check_data()?;
        self.head.cluster_version = self.head.cluster_version.max(cluster_version);
        Ok(Outcome::Nothing)
    }

    /// Commits the events as one new revision.
    fn commit(&mut self, group: &mut Group, mut events: Vec<Event>) {
        if events.is_empty() {
            return;
        }
        detach_from_entry(&mut events, group.entry_bytes);
        let change = Change {
            revision: self.head.revision.next(),
            events: events.into(),
        };
        assert_follows(&change, group.changes.last());
        if !self.shared.quota_accounts.read().is_empty() {
            let mut quota_accounts = self.shared.quota_accounts.write();
            change
                .events
                .iter()
                .for_each(|event| quota_accounts.follow(event));
        }
        let mut live = 0;
        let mut superseded = 0;
        let mut versions = 0;
        self.wait_queues.follow_change(&change.events, group.now_ms);
        for event in &*change.events {
            live += if event.kind == EventKind::Put {
                version_bytes(&event.kv)
            } else {
                0
            };
            superseded += event.previous.as_ref().map_or(0, version_bytes);
            versions += u64::from(event.previous.is_some());
        }
        self.shared
            .history
            .lock()
            .add(change.revision, superseded, versions);
        self.head.live_bytes = self
            .head
            .live_bytes
            .wrapping_add(live)
            .wrapping_sub(superseded);
        group.view.layers.active.add(&change);
        // Only update the counts once the change is in the memtable. A reader at an earlier
        // revision corrects the counts by subtracting later changes, so this change must be there
        // for it to find.
        if key_counts::is_counted(&change) {
            self.shared
                .key_counts
                .write()
                .follow(&change, &self.shared.options);
        }
        self.head.revision = change.revision;
        group.view.revision = change.revision;
        group.changes.push(change);
    }

    fn compact(&mut self, group: &mut Group, revision: Revision) -> Result<Outcome, Rejection> {
        if revision > self.head.revision {
            return Err(Rejection::FutureRevision);
        }
        // The first compaction is allowed to be at revision 0, where it does nothing.
        let is_first = self.head.compact_revision == Revision::ZERO;
        if revision < self.head.compact_revision
            || (revision == self.head.compact_revision && !is_first)
        {
            return Err(Rejection::Compacted);
        }
        self.head.compact_revision = revision;
        self.shared.history.lock().compact(revision);
        group.view.compact_revision = revision;
        Ok(Outcome::Compacted)
    }

    fn grant(&mut self, group: &mut Group, granted: Granted) -> Result<Outcome, Rejection> {
        let Granted {
            id, ttl, is_timer, ..
        } = granted;
        if ttl > LEASE_TTL_MAX {
            return Err(Rejection::LeaseTtlTooLarge);
        }
        let index = LogIndex::new(
            self.head
                .applied
                .map_or(0, |previous| previous.index.get() + 1),
        );
        self.shared.leases.write().grant(granted, index)?;
        group.leases.push(LeaseChange::Granted { id, ttl });
        if is_timer {
            self.checkpoint(group, &[LeaseCheckpoint { id, remaining: ttl }]);
        }
        Ok(Outcome::LeaseGranted { id, ttl })
    }

    fn change_ttl(
        &mut self,
        group: &mut Group,
        client: &Identity,
        id: LeaseId,
        ttl: i64,
    ) -> Result<Outcome, Rejection> {
        if ttl > LEASE_TTL_MAX {
            return Err(Rejection::LeaseTtlTooLarge);
        }
        let mut leases = self.shared.leases.write();
        if leases.needs_charge(id, client) && self.auth.permit_root(client).is_err() {
            leases.admit_leases(client, 1)?;
            leases.charge(id, &client.owner());
        }
        if !leases.change_ttl(id, ttl) {
            return Err(Rejection::LeaseNotFound);
        }
        group.leases.push(LeaseChange::TtlChanged { id, ttl });
        Ok(Outcome::LeaseGranted { id, ttl })
    }

    /// Removes a lease and its keys. A quota never blocks this.
    fn end_lease(
        &mut self,
        group: &mut Group,
        identity: &Identity,
        id: LeaseId,
        cause: LeaseEnd,
    ) -> Result<Outcome, ReadError> {
        let keys = self
            .shared
            .leases
            .read()
            .keys(id)
            .ok_or(Rejection::LeaseNotFound)?;
        let size = self.shared.leases.read().size(id);
        group.meter.require(price::end_of_lease(size))?;
        let cluster = Caller {
            identity: &Identity::cluster(),
            permissions: EffectivePermissions::all(),
        };
        let auth = Arc::clone(&self.auth);
        let cluster_version = self.head.cluster_version;
        let (outcome, written) = self.write(group, cluster, None, |batch, wait_queues| {
            batch.end_lease(id);
            let mut ledger = BatchLedger {
                batch,
                wait_queues,
                cluster_version,
                auth: &auth,
                caller: cluster,
                permission_kind: PermissionKind::Write,
                has_space: true,
                permitted: LeaseId::NONE,
            };
            let rollouts = SessionEnd::read(&mut ledger, keys.iter(), cause)?;
            expiry::delete(ledger.batch, keys.iter())?;
            rollouts.write(&mut ledger)?;
            Ok(Outcome::LeaseRevoked)
        })?;
        self.apply_writes(group, identity, ClaimEnd::WithLease(cause), written)?;
        Ok(outcome)
    }

    fn change_alarms(&mut self, change: AlarmChange) -> Result<Outcome, Fault> {
        let alarm = alarm::change(&mut self.metadata, change)?;
        self.alarms = Alarms::read(self.metadata.metadata())?;
        Ok(Outcome::Alarm(alarm))
    }

    fn checkpoint(&mut self, group: &mut Group, checkpoints: &[LeaseCheckpoint]) -> Outcome {
        let mut leases = self.shared.leases.write();
        for LeaseCheckpoint { id, remaining } in checkpoints.iter().copied() {
            if leases.checkpoint(id, remaining) {
                group
                    .leases
                    .push(LeaseChange::Checkpointed { id, remaining });
            }
        }
        Outcome::LeasesCheckpointed
    }
}

/// Returns the permissions for a command that's triggered by an expiring timer.
///
/// The cluster proposes these commands, but they act on records that clients can forge. If they ran
/// with the cluster's permissions, a client could use them to modify other clients' keys. Instead,
/// they're subject to the non-root limits and can only access the keys that they need.
fn timer_permissions(recipe: &recipes::Command) -> Option<EffectivePermissions> {
    let permissions = PermissionKinds::from_kinds(&[PermissionKind::Read, PermissionKind::Write]);
    let recipes::Proposer::Timer(keys) = recipe.facts().proposer else {
        return None;
    };
    let granted: Vec<_> = keys.into_iter().map(|range| (permissions, range)).collect();
    Some(EffectivePermissions::new(false, &granted))
}

/// Computes a namespace's usage by reading all of its keys.
fn usage_of(name: &[u8], view: &ReadView) -> Result<Usage, Fault> {
    let prefix = Bytes::from([b"/", name, b"/"].concat());
    let range = KeyRange::prefix(prefix.clone());
    let skip = prefix.len();
    let mut usage = Usage::default();
    for found in Merge::open(view, &range, view.revision) {
        let kv = found?.into_kv()?;
        usage = usage.and(key_usage(&kv, &kv.key[skip..]));
    }
    Ok(usage)
}

/// Asserts that a change's revision is greater than the previous change's, and that all of its
/// events carry that revision.
///
/// This matters because watchers resume by revision and fencing tokens are revisions.
fn assert_follows(change: &Change, before: Option<&Change>) {
    let revision = change.revision;
    let before = before.map(|before| before.revision);
    assert!(
        before < Some(revision),
        "the revision must grow from {before:?} to {revision:?}"
    );
    // This visits every event, so we only check it in debug builds.
    debug_assert_eq!(
        change
            .events
            .iter()
            .map(|event| event.kv.mod_revision)
            .find(|written_at| *written_at != revision),
        None,
        "each event must have the revision of its change, {revision:?}"
    );
}

//! Works out how leases could be affected by entries that the leader has committed but not yet
//! applied.
//!
//! A leader can commit faster than it applies, since followers acknowledge writes too. If every
//! keepalive waited for that backlog, a slow leader would cause all clients to lose their locks. A
//! keepalive may therefore skip the wait if the backlog can't affect its outcome. All of the
//! following must be true:
//!
//! 1. The leader has applied an entry from its own term, so it has every decision made by earlier
//!    leaders.
//! 2. The lease exists in the leader's state.
//! 3. No unapplied entry can revoke the lease, shorten it, or change permissions.
//!
//! We ignore writes to keys, even though a lease that was granted for a single claim ends when the
//! claim's key is deleted. The key is only deleted if the claim is released or broken, and
//! keepalives don't protect against either. The holder learns of a break once the backlog has been
//! applied, just as it would with any other session.
//!
//! Entries are judged by their potential effect, whether or not they'll succeed. Committed entries
//! never change, so we decode each of them at most once here, and only when a keepalive has had to
//! wait or a lease expires.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use model::{Command, LeaseId, Proposal};
use parking_lot::Mutex;

use crate::log::log_cache::LogCache;
use crate::types::Payload;

/// The latest index of each kind of entry that affects leases.
#[derive(Debug, Default)]
pub(crate) struct Unapplied {
    /// The index just past the last inspected entry.
    inspected_to: u64,
    /// The latest entry that could affect leases in general, rather than a specific one.
    any_lease: Option<u64>,
    /// For each lease, the latest entry that names it.
    by_lease: BTreeMap<LeaseId, u64>,
    /// For each lease, the latest entry that revokes it.
    revocations: BTreeMap<LeaseId, u64>,
}

impl Unapplied {
    /// Returns `true` if none of the committed entries in `unapplied` can revoke `id`, shorten it,
    /// or change permissions.
    ///
    /// The start of the range must never decrease from one call to the next.
    pub(crate) fn spares(
        &mut self,
        cache: &Mutex<LogCache>,
        unapplied: RangeInclusive<u64>,
        id: LeaseId,
    ) -> bool {
        let (next, last) = unapplied.into_inner();
        self.inspect(cache, next, last);
        let concerning = [self.any_lease, self.by_lease.get(&id).copied()];
        self.inspected_to > last && concerning.into_iter().flatten().all(|at| at < next)
    }

    /// Returns `true` if none of the committed entries in `unapplied` can change permissions.
    ///
    /// The start of the range must never decrease from one call to the next.
    pub(crate) fn spares_permissions(
        &mut self,
        cache: &Mutex<LogCache>,
        unapplied: RangeInclusive<u64>,
    ) -> bool {
        let (next, last) = unapplied.into_inner();
        self.inspect(cache, next, last);
        self.inspected_to > last && self.any_lease.is_none_or(|at| at < next)
    }

    /// Returns whether a committed entry in `unapplied` revokes `id`, considering only the entries
    /// that are in memory.
    ///
    /// The start of the range must never decrease from one call to the next.
    pub(crate) fn revokes(
        &mut self,
        cache: &Mutex<LogCache>,
        unapplied: RangeInclusive<u64>,
        id: LeaseId,
    ) -> bool {
        let (next, last) = unapplied.into_inner();
        self.inspect(cache, next, last);
        self.revocations.get(&id).is_some_and(|at| *at >= next)
    }

    /// Inspects the entries in `next..=last` that we haven't seen yet.
    fn inspect(&mut self, cache: &Mutex<LogCache>, next: u64, last: u64) {
        self.inspected_to = self.inspected_to.max(next);
        let wanted = self.inspected_to..last + 1;
        if wanted.is_empty() {
            return;
        }
        self.by_lease.retain(|_, at| *at >= next);
        self.revocations.retain(|_, at| *at >= next);
        let cache = cache.lock();
        let (on_disk, _) = cache.read(wanted.clone(), 0, 0);
        let (_, entries) = cache.read(on_disk.end..wanted.end, usize::MAX, usize::MAX);
        drop(cache);
        let first = entries
            .first()
            .map_or(wanted.end, |entry| entry.log_id.index);
        if first > wanted.start {
            // Reading from disk would slow this member down even more, so we skip these entries and
            // assume that they could affect any lease.
            self.any_lease = Some(first - 1);
        }
        self.inspected_to = first + entries.len() as u64;
        for entry in entries {
            let index = entry.log_id.index;
            match entry.payload {
                Payload::Normal(encoded) => match Proposal::decode(encoded.0) {
                    Ok(proposal) => self.record(index, &proposal.command),
                    Err(_) => self.any_lease = Some(index),
                },
                Payload::Blank | Payload::Membership(_) => self.any_lease = Some(index),
            }
        }
    }

    fn record(&mut self, index: u64, command: &Command) {
        match command {
            Command::Guarded { command, .. } => self.record(index, command),
            Command::LeaseRevoke { id, .. } | Command::LeaseExpire { id, .. } => {
                self.by_lease.insert(*id, index);
                self.revocations.insert(*id, index);
            }
            Command::LeaseTtl { id, .. } => _ = self.by_lease.insert(*id, index),
            Command::LeaseCheckpoint(checkpoints) => {
                let named = checkpoints.iter().map(|checkpoint| (checkpoint.id, index));
                self.by_lease.extend(named);
            }
            Command::Auth(_) | Command::Cluster(_) | Command::RaiseClusterVersion(_) => {
                self.any_lease = Some(index);
            }
            // A grant is harmless, because it fails if the lease already exists.
            Command::LeaseGrant { .. }
            | Command::Put(_)
            | Command::Delete(_)
            | Command::Txn(_)
            | Command::Recipe(_)
            | Command::Compact { .. }
            | Command::Alarm(_)
            | Command::Downgrade { .. }
            | Command::SetQuota(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{Identity, LeaseCheckpoint, PutRequest};

    use super::*;
    use crate::types::{self, Entry, log_id};

    const LEASE: LeaseId = LeaseId::new(7);

    fn log(first: u64, commands: Vec<Command>) -> Mutex<LogCache> {
        let mut cache = LogCache::new(None, Some(log_id(1, first - 1)));
        for (index, command) in (first..).zip(commands) {
            let proposal = Proposal {
                id: index,
                proposed_at_ms: 0,
                budget: Proposal::UNLIMITED,
                identity: Identity::default(),
                command,
            };
            cache.push(Entry {
                log_id: log_id(1, index),
                payload: Payload::Normal(types::Command(proposal.encode())),
            });
        }
        Mutex::new(cache)
    }

    fn put() -> Command {
        Command::Put(PutRequest {
            key: "k".into(),
            ..PutRequest::default()
        })
    }

    #[test]
    fn unapplied_key_write_does_not_delay_keepalives() {
        let log = log(1, vec![put()]);
        let mut unapplied = Unapplied::default();
        assert!(unapplied.spares(&log, 1..=1, LEASE));
    }

    #[test]
    fn keepalive_waits_until_entry_that_references_its_lease_is_applied() {
        let checkpoint = LeaseCheckpoint {
            id: LEASE,
            remaining: 5,
        };
        let expire = Command::LeaseExpire {
            id: LEASE,
            owner: String::new(),
        };
        for command in [Command::LeaseCheckpoint(vec![checkpoint]), expire] {
            let log = log(1, vec![command, put()]);
            let mut unapplied = Unapplied::default();
            assert!(!unapplied.spares(&log, 1..=2, LEASE));
            assert!(unapplied.spares(&log, 1..=2, LeaseId::new(9)));
            assert!(unapplied.spares(&log, 2..=2, LEASE));
        }
    }

    #[test]
    fn permission_change_is_tracked_until_applied() {
        let log = log(1, vec![Command::Auth(model::AuthCommand::Disable), put()]);
        let mut unapplied = Unapplied::default();
        assert!(!unapplied.spares_permissions(&log, 1..=2));
        assert!(unapplied.spares_permissions(&log, 2..=2));
    }

    #[test]
    fn revocation_is_tracked_until_applied() {
        let revoke = Command::LeaseRevoke {
            id: LEASE,
            is_abandoned: false,
        };
        let log = log(1, vec![revoke, put()]);
        let mut unapplied = Unapplied::default();
        assert!(unapplied.revokes(&log, 1..=2, LEASE));
        assert!(!unapplied.revokes(&log, 1..=2, LeaseId::new(9)));
        assert!(!unapplied.revokes(&log, 2..=2, LEASE));
    }

    #[test]
    fn uncached_entry_is_assumed_to_affect_every_lease() {
        let log = log(5, vec![put()]);
        let mut unapplied = Unapplied::default();
        assert!(!unapplied.spares(&log, 4..=5, LEASE));
        assert!(unapplied.spares(&log, 5..=5, LEASE));
    }
}

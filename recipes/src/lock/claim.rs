//! Claims: a claim takes one position in one wait queue, or one in each of several wait queues at
//! once, for a session.
//!
//! - The keys alone decide which claims hold (`claim_target.rs`), through commands committed in log
//!   order. A claim on several wait queues holds when each of its positions does. All positions are
//!   taken in one revision, so two claims never wait for each other.
//! - A session has one claim on a resource. A repeated request returns that claim, with its
//!   position and token unchanged. The first repetition rewrites the record, so that
//!   [`GiveUp`](crate::lock::GiveUp) can detect that more than one request has returned the claim.
//!   Further ones write nothing.
//! - The token is the create revision of the claim's first key. Tokens rise in the order of the
//!   wait queue, and so in the order of the grants.
//! - A refused claim writes nothing, not even the session that would have been opened with it.

use std::borrow::Cow;

use bytes::Bytes;
use model::{KeyValue, LeaseId, Revision, wire};
use serde_json::Value;

use crate::invalid::{Invalid, check_key};
use crate::lock::claim_record::TARGETS_MAX;
use crate::lock::claim_target::target_list;
use crate::lock::{ClaimRecord, ClaimStatus, ClaimTarget, Contenders, lists_keys};
use crate::permission::RequiredPermission;
use crate::session::Session;
use crate::{Ledger, ResourceKind};

/// Maximum number of names under which a session holds one claim.
pub const HOLDS_MAX: usize = 256;

/// Maximum length of a hold's name in bytes.
pub const HOLD_BYTES_MAX: usize = 128;

/// Claims positions for a session, or returns its existing claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The session.
    pub session: Session,
    /// The targets: at least one, each in another wait queue.
    pub targets: Vec<ClaimTarget>,
    /// Key of the record, if it is separate from the claim's keys. Claims on several wait queues
    /// and on read-write locks have one. It lies below `/<namespace>/_meta/`: see
    /// [`ClaimRecord::from_kv`].
    pub record: Option<Bytes>,
    /// Behaviour when the claim does not hold at once.
    pub enqueue: Enqueue,
    /// Name of this hold, or nothing. A session that holds the claim already gets another hold with
    /// each new name.
    pub hold: Bytes,
    /// Description of the claimant, as JSON, or nothing. An existing claim keeps its own.
    pub meta: Bytes,
    /// Whether the claim records its time. Claims of etcd's clients have an empty value.
    pub is_dated: bool,
}

wire!(Claim {
    session,
    targets: target_list,
    record,
    enqueue,
    hold,
    meta,
    is_dated
});

/// Behaviour when another contender holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Enqueue {
    /// Gives up.
    TryOnly,
    /// Waits, unless the queue is full; the holder does not count.
    Enqueue {
        /// Maximum length of the queue, this contender included; `None` is unlimited.
        waiting_max: Option<u32>,
    },
}

wire! { Enqueue:
    0 => TryOnly,
    1 => Enqueue { waiting_max: None },
    2 max => Enqueue { waiting_max: Some(max) },
}

/// An existing claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claimed {
    /// Its first key.
    pub key: Bytes,
    /// Create revision of that key: the fencing token, once the claim holds.
    pub token: Revision,
    /// The session.
    pub lease: LeaseId,
    /// The value of its record.
    pub value: Bytes,
    /// Whether it holds.
    pub status: ClaimStatus,
    /// The first holder of the wait queue in which it waits.
    pub holder: Option<KeyValue>,
}

/// Outcome of a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClaimOutcome {
    /// The session has a claim.
    Claimed {
        /// The claim.
        claim: Claimed,
        /// Whether this command created it.
        is_new: bool,
    },
    /// The claim would not hold at once, and the claimant does not wait. Nothing was written.
    Busy {
        /// The first holder of the wait queue.
        holder: Option<KeyValue>,
    },
    /// The queue has reached the claimant's limit. Nothing was written.
    WaitQueueFull {
        /// The first holder of the wait queue.
        holder: Option<KeyValue>,
    },
    /// The session does not exist: it expired, was closed, or was never opened. Nothing was
    /// written.
    SessionExpired,
    /// The session to be opened exists already and has no such claim. Nothing was written.
    SessionConflict,
    /// The session has a different claim on this resource: in another mode, for another number of
    /// permits, or on one of the wait queues. Nothing was written.
    OtherClaim,
    /// Another client has deleted one of the claim's keys, so the claim has to be given up. Nothing
    /// was written.
    Broken,
    /// The semaphore has fewer permits than requested. Nothing was written.
    LimitExceeded {
        /// Its number of permits.
        limit: u32,
    },
    /// The semaphore does not exist. Nothing was written.
    NoLimit,
    /// The session has reached the maximum number of holds. Nothing was written.
    TooManyHolds,
}

impl Claim {
    /// The key of the record.
    fn record_key(&self) -> Bytes {
        let first = || {
            self.targets
                .first()
                .map(|target| target.key(self.session.lease()))
                .unwrap_or_default()
        };
        self.record.clone().unwrap_or_else(first)
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        self.session.check()?;
        let lease = self.session.lease();
        if self.targets.is_empty() || self.targets.len() > TARGETS_MAX {
            return Err(Invalid::TargetsOutOfRange);
        }
        for target in &self.targets {
            target.check(lease)?;
            if lists_keys(target.wait_queue()) {
                return Err(Invalid::RecordMisplaced);
            }
        }
        for (at, target) in self.targets.iter().enumerate() {
            // A wait queue whose prefix begins with another's counts as the same wait queue.
            if self.targets[at + 1..]
                .iter()
                .any(|other| overlap(target.wait_queue(), other.wait_queue()))
            {
                return Err(Invalid::DuplicateTarget);
            }
        }
        let needs_record = self.targets.len() > 1
            || matches!(
                self.targets[0],
                ClaimTarget::Writer { .. } | ClaimTarget::Reader { .. }
            );
        let opened = self.session.new_record();
        let beside = self.record.iter().chain(opened);
        if beside.clone().any(|key| {
            self.targets
                .iter()
                .any(|target| key.starts_with(target.wait_queue()))
        }) {
            return Err(Invalid::RecordContends);
        }
        if (needs_record && self.record.is_none())
            || self
                .record
                .as_ref()
                .is_some_and(|record| Some(record) == opened)
        {
            return Err(Invalid::RecordMisplaced);
        }
        if self.hold.len() > HOLD_BYTES_MAX || std::str::from_utf8(&self.hold).is_err() {
            return Err(Invalid::HoldName);
        }
        if !self.meta.is_empty() && serde_json::from_slice::<Value>(&self.meta).is_err() {
            return Err(Invalid::Meta);
        }
        check_key(&self.record_key())
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::to_participate(&self.session)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<ClaimOutcome, L::Fault> {
        match ledger.get(&self.record_key())? {
            Some(record) => self.present(record, ledger),
            None => self.make(ledger),
        }
    }

    /// The existing claim.
    fn present<L: Ledger>(
        &self,
        record: KeyValue,
        ledger: &mut L,
    ) -> Result<ClaimOutcome, L::Fault> {
        let lease = self.session.lease();
        let mut known = ClaimRecord::read(&record.value);
        if known.ended {
            // An earlier session with the same id has left the lock taken for its lock delay. The
            // new session has to wait like all others, but cannot join the wait queue.
            let is_open = ledger.lease_ttl(lease).is_some();
            return Ok(if is_open {
                ClaimOutcome::Busy {
                    holder: Some(record),
                }
            } else {
                ClaimOutcome::SessionExpired
            });
        }
        let Some(targets) = self.targets_in(&known) else {
            return Ok(ClaimOutcome::OtherClaim);
        };
        ledger.permit_participation(&record.key)?;
        let mut claim = None;
        for target in targets.iter() {
            let Some(kv) = ledger
                .get(&target.key(lease))?
                .filter(|kv| kv.lease == record.lease)
            else {
                return Ok(ClaimOutcome::Broken);
            };
            ledger.permit_claim(&kv.key, || {
                kv.lease == lease && kind_of(target).admits(&kv.key)
            })?;
            let status = target.status(ledger, kv.create_revision, &kv.key)?;
            worse(&mut claim, (status, target, kv.create_revision));
        }
        let (status, target, token) = claim.expect("a claim has at least one target");
        let holder = match status {
            ClaimStatus::Granted => None,
            ClaimStatus::Queued { .. } => first_of(target, ledger)?,
        };
        let hold = self.hold();
        let is_same = known.is_held_as(hold);
        if !is_same && known.hold_count() >= HOLDS_MAX {
            return Ok(ClaimOutcome::TooManyHolds);
        }
        let mut value = record.value;
        if !is_same {
            known.add_hold(hold);
            value = known.write();
        }
        if !is_same || record.version == 1 {
            ledger.put(record.key, value.clone(), record.lease)?;
        }
        let key = targets[0].key(lease);
        Ok(ClaimOutcome::Claimed {
            claim: Claimed {
                key,
                token,
                lease,
                value,
                status,
                holder,
            },
            is_new: false,
        })
    }

    /// The targets of the existing claim, if it is the one that this command requests.
    fn targets_in(&self, known: &ClaimRecord) -> Option<Cow<'_, [ClaimTarget]>> {
        let targets = match (&self.targets[..], &known.shared) {
            // A writer that has let readers in is a reader, but keeps its key.
            ([ClaimTarget::Reader { prefix }], Some(_)) => {
                let prefix = prefix.clone();
                Cow::from(vec![ClaimTarget::Writer { prefix }])
            }
            ([ClaimTarget::Writer { .. }], Some(_)) => return None,
            (targets, _) => Cow::from(targets),
        };
        let same_permits = self.permits().is_none() || known.permits == self.permits();
        let same_keys =
            self.record.is_none() || known.keys == keys_of(&targets, self.session.lease());
        (same_permits && same_keys).then_some(targets)
    }

    /// Creates a claim, if session and wait queues allow.
    fn make<L: Ledger>(&self, ledger: &mut L) -> Result<ClaimOutcome, L::Fault> {
        let lease = self.session.lease();
        let revision = ledger.revision();
        match (&self.session, ledger.lease_ttl(lease)) {
            (Session::Existing(_), None) => return Ok(ClaimOutcome::SessionExpired),
            (Session::New(_), Some(_)) => return Ok(ClaimOutcome::SessionConflict),
            (Session::Existing(_), Some(_)) | (Session::New(_), None) => {}
        }
        let mut worst = None;
        for target in &self.targets {
            let key = target.key(lease);
            ledger.permit_claim(&key, || kind_of(target).admits(&key))?;
            if ledger.get(&key)?.is_some() {
                return Ok(ClaimOutcome::OtherClaim);
            }
            if let Some(refusal) = exceeds(target, ledger)? {
                return Ok(refusal);
            }
            let status = target.status(ledger, revision, &key)?;
            worse(&mut worst, (status, target, revision));
        }
        let (status, target, token) = worst.expect("a claim has at least one target");
        let mut holder = None;
        if let ClaimStatus::Queued { .. } = status {
            holder = first_of(target, ledger)?;
            match self.enqueue {
                Enqueue::TryOnly => return Ok(ClaimOutcome::Busy { holder }),
                Enqueue::Enqueue {
                    waiting_max: Some(max),
                } if self.waiting(ledger)? >= max as usize => {
                    return Ok(ClaimOutcome::WaitQueueFull { holder });
                }
                Enqueue::Enqueue { .. } => {}
            }
        }
        let value = self.write(status, ledger)?;
        let key = self.targets[0].key(lease);
        Ok(ClaimOutcome::Claimed {
            claim: Claimed {
                key,
                token,
                lease,
                value,
                status,
                holder,
            },
            is_new: true,
        })
    }

    /// Length of the longest queue among the wait queues.
    fn waiting<L: Ledger>(&self, ledger: &mut L) -> Result<usize, L::Fault> {
        let mut waiting = 0;
        for target in &self.targets {
            waiting = target.claim_counts(ledger)?.waiting().max(waiting);
        }
        Ok(waiting)
    }

    /// Writes the claim, after its session if that is new. Returns the value of its record.
    fn write<L: Ledger>(&self, status: ClaimStatus, ledger: &mut L) -> Result<Bytes, L::Fault> {
        let lease = self.session.lease();
        self.session.open_for(&self.record_key(), ledger)?;
        let now = self.is_dated.then(|| ledger.time_ms());
        let is_held = status == ClaimStatus::Granted;
        let shown = ClaimRecord {
            permits: self.permits(),
            held_at: now.filter(|_| is_held),
            queued_at: now.filter(|_| !is_held),
            meta: Some(&self.meta)
                .filter(|meta| !meta.is_empty())
                .and_then(|meta| serde_json::from_slice(meta).ok()),
            ..ClaimRecord::default()
        };
        let holds = ClaimRecord::first_hold(self.hold());
        let Some(record) = &self.record else {
            let value = ClaimRecord { holds, ..shown }.write();
            ledger.put(self.targets[0].key(lease), value.clone(), lease)?;
            return Ok(value);
        };
        for target in &self.targets {
            ledger.put(target.key(lease), shown.write(), lease)?;
        }
        let value = ClaimRecord {
            holds,
            keys: keys_of(&self.targets, lease),
            ..shown
        }
        .write();
        ledger.put(record.clone(), value.clone(), lease)?;
        Ok(value)
    }

    /// The requested permits of a claim on one semaphore.
    fn permits(&self) -> Option<u32> {
        match &self.targets[..] {
            [ClaimTarget::Permits { permits, .. }] => Some(*permits),
            _ => None,
        }
    }

    fn hold(&self) -> &str {
        std::str::from_utf8(&self.hold).unwrap_or_default()
    }
}

fn keys_of(targets: &[ClaimTarget], lease: LeaseId) -> Vec<String> {
    targets
        .iter()
        .map(|target| String::from_utf8_lossy(&target.key(lease)).into_owned())
        .collect()
}

/// The kind of resource that has such targets.
const fn kind_of(target: &ClaimTarget) -> ResourceKind {
    match target {
        ClaimTarget::Mutex { .. } => ResourceKind::Locks,
        ClaimTarget::Writer { .. } | ClaimTarget::Reader { .. } => ResourceKind::RwLocks,
        ClaimTarget::Permits { .. } => ResourceKind::Semaphores,
    }
}

fn overlap(one: &Bytes, other: &Bytes) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

/// Keeps the position with the most claims before it, and the token of the first target.
fn worse<'a>(
    worst: &mut Option<(ClaimStatus, &'a ClaimTarget, Revision)>,
    (status, target, token): (ClaimStatus, &'a ClaimTarget, Revision),
) {
    let depth = |status| match status {
        ClaimStatus::Granted => None,
        ClaimStatus::Queued { ahead } => Some(ahead),
    };
    *worst = Some(match *worst {
        Some((known, at, token)) if depth(known) >= depth(status) => (known, at, token),
        Some((_, _, token)) => (status, target, token),
        None => (status, target, token),
    });
}

/// The outcome if a semaphore can never grant the request.
fn exceeds<L: Ledger>(
    target: &ClaimTarget,
    ledger: &mut L,
) -> Result<Option<ClaimOutcome>, L::Fault> {
    let ClaimTarget::Permits { limit, permits, .. } = target else {
        return Ok(None);
    };
    Ok(match Contenders::limit(ledger, limit)? {
        None => Some(ClaimOutcome::NoLimit),
        Some(known) if known.limit < *permits => {
            Some(ClaimOutcome::LimitExceeded { limit: known.limit })
        }
        Some(_) => None,
    })
}

/// The first holder in the wait queue of a target.
pub(crate) fn first_of<L: Ledger>(
    target: &ClaimTarget,
    ledger: &mut L,
) -> Result<Option<KeyValue>, L::Fault> {
    match target.first_holder(ledger)? {
        Some(key) => ledger.get(&key),
        None => Ok(None),
    }
}

#[cfg(test)]
mod tests;

#[cfg(test)]
mod mutex_tests;

#[cfg(test)]
mod history_tests;

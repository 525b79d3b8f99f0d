//! Claims: a claim takes one position in one wait queue, for a session.
//!
//! - The keys alone decide which claims hold (`claim_target.rs`), through commands committed in log
//!   order.
//! - A claim has one owner, who knows its [id](ClaimId). Claims with different ids exclude each
//!   other, even if they belong to one session.
//! - A repeated request returns the claim with its id, with position and token unchanged. The first
//!   repetition rewrites the record, so that [`Withdraw`](crate::lock::Withdraw) can detect that
//!   more than one request has returned the claim. Further ones write nothing.
//! - The fencing token is the create revision of the claim's key in the wait queue. Claims are
//!   granted in the order of their create revisions, so each new holder has a higher fencing token.
//! - A refused claim writes nothing, not even the session that would have been opened with it.

use bytes::Bytes;
use model::{KeyValue, LeaseId, Revision, wire};
use serde_json::Value;

use crate::invalid::{Invalid, check_key};
use crate::lock::{ClaimId, ClaimRecord, ClaimStatus, ClaimTarget, Contenders, Suffix, lists_keys};
use crate::permission::RequiredPermission;
use crate::session::Session;
use crate::{Ledger, ResourceKind};

/// Makes a claim for a session, or returns the existing claim with this id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The session.
    pub session: Session,
    /// The part of the claim's id after the session.
    pub suffix: Suffix,
    /// The wait queue, and what the claim requests there.
    pub target: ClaimTarget,
    /// Key of the record. Only a claim on a read-write lock has a separate one. It lies below
    /// `/<namespace>/_meta/`, and ends with the id: see [`ClaimRecord::from_kv`].
    pub record: Option<Bytes>,
    /// Behaviour when the claim does not hold at once.
    pub enqueue: Enqueue,
    /// Description of the claimant, as JSON, or nothing. An existing claim keeps its own.
    pub meta: Bytes,
    /// Whether the claim records its time. Claims of etcd's clients have an empty value.
    pub is_dated: bool,
}

wire!(Claim {
    session,
    suffix,
    target,
    record,
    enqueue,
    meta,
    is_dated
});

/// Behaviour when another contender holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Enqueue {
    /// Refuses the claim, and writes nothing: a try-lock.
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
    /// Its key in the wait queue.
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
    /// The claim exists.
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
    /// The claim with this id has another mode, or another number of permits. Nothing was written.
    OtherClaim,
    /// Another client has deleted the claim's key but not its record, so the claim has to be
    /// withdrawn. Nothing was written.
    Broken,
    /// The semaphore has fewer permits than requested. Nothing was written.
    LimitExceeded {
        /// Its number of permits.
        limit: u32,
    },
    /// The semaphore does not exist. Nothing was written.
    NoLimit,
}

impl Claim {
    /// The id of the claim.
    #[must_use]
    pub const fn id(&self) -> ClaimId {
        ClaimId::new(self.session.lease(), self.suffix)
    }

    /// The key of the record.
    fn record_key(&self) -> Bytes {
        self.record
            .clone()
            .unwrap_or_else(|| self.target.key(self.id()))
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        self.session.check()?;
        self.target.check(self.id())?;
        let wait_queue = self.target.wait_queue();
        if lists_keys(wait_queue) {
            return Err(Invalid::RecordMisplaced);
        }
        let opened = self.session.new_record();
        let mut beside = self.record.iter().chain(opened);
        if beside.any(|key| key.starts_with(wait_queue)) {
            return Err(Invalid::RecordContends);
        }
        let needs_record = kind_of(&self.target) == ResourceKind::RwLocks;
        if needs_record != self.record.is_some() || (needs_record && self.record.as_ref() == opened)
        {
            return Err(Invalid::RecordMisplaced);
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

    /// Handles a repeated request: returns the claim whose record exists, if it matches the
    /// request.
    fn present<L: Ledger>(
        &self,
        record: KeyValue,
        ledger: &mut L,
    ) -> Result<ClaimOutcome, L::Fault> {
        let lease = self.session.lease();
        let known = ClaimRecord::read(&record.value);
        if !self.matches(&known) {
            return Ok(ClaimOutcome::OtherClaim);
        }
        let target = &self.target;
        ledger.permit_participation(&record.key)?;
        let key = target.key(self.id());
        let Some(kv) = ledger.get(&key)?.filter(|kv| kv.lease == record.lease) else {
            return Ok(ClaimOutcome::Broken);
        };
        ledger.permit_claim(&key, || kv.lease == lease && kind_of(target).admits(&key))?;
        let token = kv.create_revision;
        let status = target.status(ledger, token, &key)?;
        let holder = match status {
            ClaimStatus::Granted => None,
            ClaimStatus::Queued { .. } => first_of(target, ledger)?,
        };
        let value = record.value;
        // Rewriting the same value raises the record's version. The first request may have lost its
        // client and be about to withdraw the claim "if unseen"; the version tells that withdrawal
        // that this request has returned the claim. Once is enough, so further repetitions write
        // nothing.
        if record.version == 1 {
            ledger.put(record.key, value.clone(), record.lease)?;
        }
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

    /// Whether the existing claim has the permits and the mode that this command requests.
    fn matches(&self, known: &ClaimRecord) -> bool {
        let same_permits = self.permits().is_none() || known.permits == self.permits();
        let same_key =
            self.record.is_none() || known.key == Some(listed(&self.target.key(self.id())));
        same_permits && same_key
    }

    /// Creates a claim, if session and wait queue allow.
    fn make<L: Ledger>(&self, ledger: &mut L) -> Result<ClaimOutcome, L::Fault> {
        let lease = self.session.lease();
        match (&self.session, ledger.lease_ttl(lease)) {
            (Session::Existing(_), None) => return Ok(ClaimOutcome::SessionExpired),
            (Session::New(_), Some(_)) => return Ok(ClaimOutcome::SessionConflict),
            (Session::Existing(_), Some(_)) | (Session::New(_), None) => {}
        }
        let target = &self.target;
        let key = target.key(self.id());
        ledger.permit_claim(&key, || kind_of(target).admits(&key))?;
        if ledger.get(&key)?.is_some() {
            return Ok(ClaimOutcome::OtherClaim);
        }
        if let Some(refusal) = exceeds(target, ledger)? {
            return Ok(refusal);
        }
        // The key will get this command's revision as its create revision. So the status can be
        // computed before anything is written, and a refused claim leaves no trace.
        let token = ledger.revision();
        let status = target.status(ledger, token, &key)?;
        #[cfg(feature = "seeded-bugs")]
        let status = if model::seeded_bug("session taken for the owner")
            && first_of(target, ledger)?.is_some_and(|holder| holder.lease == lease)
        {
            ClaimStatus::Granted
        } else {
            status
        };
        let mut holder = None;
        if let ClaimStatus::Queued { .. } = status {
            holder = first_of(target, ledger)?;
            match self.enqueue {
                Enqueue::TryOnly => return Ok(ClaimOutcome::Busy { holder }),
                Enqueue::Enqueue {
                    waiting_max: Some(max),
                } if target.claim_counts(ledger)?.waiting() >= max as usize => {
                    return Ok(ClaimOutcome::WaitQueueFull { holder });
                }
                Enqueue::Enqueue { .. } => {}
            }
        }
        let value = self.write(&key, status, ledger)?;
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

    /// Writes the claim, after its session if that is new. Returns the value of its record.
    fn write<L: Ledger>(
        &self,
        key: &Bytes,
        status: ClaimStatus,
        ledger: &mut L,
    ) -> Result<Bytes, L::Fault> {
        let lease = self.session.lease();
        self.session
            .open_for(self.record.as_ref().unwrap_or(key), ledger)?;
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
        let value = shown.write();
        ledger.put(key.clone(), value.clone(), lease)?;
        let Some(record) = &self.record else {
            return Ok(value);
        };
        let value = ClaimRecord {
            key: Some(listed(key)),
            ..shown
        }
        .write();
        ledger.put(record.clone(), value.clone(), lease)?;
        Ok(value)
    }

    /// The requested permits of a claim on a semaphore.
    const fn permits(&self) -> Option<u32> {
        match &self.target {
            ClaimTarget::Permits { permits, .. } => Some(*permits),
            ClaimTarget::Mutex { .. } | ClaimTarget::Writer { .. } | ClaimTarget::Reader { .. } => {
                None
            }
        }
    }
}

/// A key as a record lists it.
fn listed(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}

/// The kind of resource that has such targets.
const fn kind_of(target: &ClaimTarget) -> ResourceKind {
    match target {
        ClaimTarget::Mutex { .. } => ResourceKind::Locks,
        ClaimTarget::Writer { .. } | ClaimTarget::Reader { .. } => ResourceKind::RwLocks,
        ClaimTarget::Permits { .. } => ResourceKind::Semaphores,
    }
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

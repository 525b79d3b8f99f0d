//! Creates claims. A claim is a session's request to hold a lock, and it takes one position in one
//! wait queue.
//!
//! The keys alone determine who holds a lock (see `claim_target.rs`), and the commands that change
//! them are committed in log order. A claim's fencing token is the create revision of its key in
//! the wait queue. Claims are granted in order of their create revisions, so each new holder gets a
//! higher token than the one before.
//!
//! Each claim has a single owner, who knows its [ID](ClaimId). Claims with different IDs exclude
//! each other even if they belong to the same session.
//!
//! A retry returns the existing claim with that ID, with the same position and token. The first
//! retry rewrites the claim's record so that [`Withdraw`](crate::lock::Withdraw) can tell that more
//! than one request has returned the claim. Later retries don't write anything.
//!
//! A rejected claim writes nothing, and doesn't open its new session either.

use bytes::Bytes;
use model::{KeyValue, LeaseId, Revision, wire};
use serde_json::Value;

use crate::invalid::{Invalid, check_key};
use crate::lock::{ClaimId, ClaimRecord, ClaimStatus, ClaimTarget, Contenders, Suffix, lists_keys};
use crate::permission::RequiredPermission;
use crate::session::Session;
use crate::{Ledger, ResourceKind};

/// Creates a claim, or returns the existing claim with the same ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The session that the claim belongs to.
    pub session: Session,
    /// The part of the claim ID that follows the session.
    pub suffix: Suffix,
    /// Which wait queue to join and what to request from it.
    pub target: ClaimTarget,
    /// The key of the claim's separate record, which only claims on read-write locks have. The key
    /// is under `/<namespace>/_meta/` and ends with the claim ID. See [`ClaimRecord::from_kv`].
    pub record: Option<Bytes>,
    /// What to do if the claim can't be granted immediately.
    pub enqueue: Enqueue,
    /// A JSON description of the claimant, or empty for none. An existing claim keeps the
    /// description it already has.
    pub meta: Bytes,
    /// Whether to record a timestamp in the claim. Claims from etcd clients have an empty value
    /// instead.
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

/// What to do when another contender holds the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Enqueue {
    /// Reject the claim without writing anything, like a try-lock.
    TryOnly,
    /// Wait for the lock unless the queue is full. Holders don't count toward the queue's length.
    Enqueue {
        /// The maximum number of waiting contenders, including this one, or `None` for no limit.
        waiting_max: Option<u32>,
    },
}

wire! { Enqueue:
    0 => TryOnly,
    1 => Enqueue { waiting_max: None },
    2 max => Enqueue { waiting_max: Some(max) },
}

/// A claim that's holding a lock or waiting for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claimed {
    /// The claim's key in the wait queue.
    pub key: Bytes,
    /// The key's create revision, which becomes the fencing token once the claim is granted.
    pub token: Revision,
    /// The lease of the claim's session.
    pub lease: LeaseId,
    /// The value of the claim's record.
    pub value: Bytes,
    /// Whether the claim is holding the lock or waiting.
    pub status: ClaimStatus,
    /// The first holder in the queue, if this claim is waiting.
    pub holder: Option<KeyValue>,
}

/// The result of making a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClaimOutcome {
    /// The claim is in the wait queue, either holding or waiting.
    Claimed {
        /// The claim's current state.
        claim: Claimed,
        /// Whether this command created the claim.
        is_new: bool,
    },
    /// The claim can't be granted immediately, and the claimant doesn't want to wait. Nothing was
    /// written.
    Busy {
        /// The first holder in the queue.
        holder: Option<KeyValue>,
    },
    /// The queue has reached the claimant's limit. Nothing was written.
    WaitQueueFull {
        /// The first holder in the queue.
        holder: Option<KeyValue>,
    },
    /// The session has expired, has been closed, or was never opened. Nothing was written.
    SessionExpired,
    /// The session that this command would open already exists, but doesn't have this claim.
    /// Nothing was written.
    SessionConflict,
    /// A claim with the same ID exists, but it has a different mode or number of permits. Nothing
    /// was written.
    OtherClaim,
    /// Another client deleted the claim's key but not its record, so the claim must be withdrawn.
    /// Nothing was written.
    Broken,
    /// The claim asked for more permits than the semaphore has. Nothing was written.
    LimitExceeded {
        /// The semaphore's total number of permits.
        limit: u32,
    },
    /// The semaphore doesn't exist. Nothing was written.
    NoLimit,
}

impl Claim {
    /// Returns the claim's ID.
    #[must_use]
    pub const fn id(&self) -> ClaimId {
        ClaimId::new(self.session.lease(), self.suffix)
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
        self.record.as_deref().map_or(Ok(()), check_key)
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::to_participate(&self.session)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<ClaimOutcome, L::Fault> {
        let key = self.target.key(self.id());
        match ledger.get(self.record.as_ref().unwrap_or(&key))? {
            Some(record) => self.present(key, record, ledger),
            None => self.make(key, ledger),
        }
    }

    /// Handles a retry, where the claim's record already exists. Returns the existing claim if it
    /// matches the request.
    fn present<L: Ledger>(
        &self,
        key: Bytes,
        record: KeyValue,
        ledger: &mut L,
    ) -> Result<ClaimOutcome, L::Fault> {
        let lease = self.session.lease();
        let known = ClaimRecord::read(&record.value);
        if !self.matches(&key, &known) {
            return Ok(ClaimOutcome::OtherClaim);
        }
        let target = &self.target;
        ledger.permit_participation(&record.key)?;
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
        // Rewrite the same value to bump the record's version. The first request's client may have
        // disconnected, in which case that request is about to withdraw the claim in "if unseen"
        // mode. The new version shows that another request has now returned the claim. One bump is
        // enough, so later retries don't write.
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

    /// Returns whether an existing record has the same permits and mode as this request.
    fn matches(&self, key: &[u8], known: &ClaimRecord) -> bool {
        let same_permits = self.permits().is_none() || known.permits == self.permits();
        let same_key = self.record.is_none() || known.key == Some(listed(key));
        same_permits && same_key
    }

    /// Creates the claim if the session and the wait queue allow it.
    fn make<L: Ledger>(&self, key: Bytes, ledger: &mut L) -> Result<ClaimOutcome, L::Fault> {
        let lease = self.session.lease();
        match (&self.session, ledger.lease_ttl(lease)) {
            (Session::Existing(_), None) => return Ok(ClaimOutcome::SessionExpired),
            (Session::New(_), Some(_)) => return Ok(ClaimOutcome::SessionConflict),
            (Session::Existing(_), Some(_)) | (Session::New(_), None) => {}
        }
        let target = &self.target;
        ledger.permit_claim(&key, || kind_of(target).admits(&key))?;
        // A claim without a separate record has already been looked up by this key.
        if self.record.is_some() && ledger.get(&key)?.is_some() {
            return Ok(ClaimOutcome::OtherClaim);
        }
        if let Some(refusal) = exceeds(target, ledger)? {
            return Ok(refusal);
        }
        // The key's create revision will be this command's revision, so we can work out the status
        // before writing anything. That way, a rejected claim leaves nothing behind.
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

    /// Opens the session if it's new, then writes the claim and returns the value of its record.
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

    /// Returns the number of permits requested, or `None` if this isn't a semaphore claim.
    const fn permits(&self) -> Option<u32> {
        match &self.target {
            ClaimTarget::Permits { permits, .. } => Some(*permits),
            ClaimTarget::Mutex { .. } | ClaimTarget::Writer { .. } | ClaimTarget::Reader { .. } => {
                None
            }
        }
    }
}

/// Converts a key to the form used in a claim's record.
fn listed(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}

const fn kind_of(target: &ClaimTarget) -> ResourceKind {
    match target {
        ClaimTarget::Mutex { .. } => ResourceKind::Locks,
        ClaimTarget::Writer { .. } | ClaimTarget::Reader { .. } => ResourceKind::RwLocks,
        ClaimTarget::Permits { .. } => ResourceKind::Semaphores,
    }
}

/// Returns a rejection if the semaphore can never grant the claim.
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

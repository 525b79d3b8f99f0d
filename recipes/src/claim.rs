//! Claims: a claim takes one place in one line, or one in each of several lines at once, for a
//! session.
//!
//! - The keys alone decide which claims hold (`claim_place.rs`), through commands committed in log
//!   order. A claim on several lines holds when each of its places does. All places are taken in
//!   one revision, so two claims never wait for each other.
//! - A session has one claim on a resource. A repeated request returns that claim, with its place
//!   and token unchanged. The first repetition rewrites the record, so that
//!   [`GiveUp`](crate::GiveUp) can detect that more than one request has returned the claim.
//!   Further ones write nothing.
//! - The token is the create revision of the claim's first key. Tokens rise in the order of the
//!   line, and so in the order of the grants.
//! - A refused claim writes nothing, not even the session that would have been opened with it.

use bytes::Bytes;
use model::{KeyValue, LeaseId, Revision, wire};
use serde_json::Value;

use crate::claim_place::place_list;
use crate::claim_record::PLACES_MAX;
use crate::invalid::{Invalid, check_key};
use crate::permission::RequiredPermission;
use crate::{
    ClaimRecord, ClaimStatus, Contenders, Ledger, Place, ResourceKind, Session, lists_keys,
};

/// Maximum number of names under which a session holds one claim.
pub const HOLDS_MAX: usize = 256;

/// Maximum length of a hold's name in bytes.
pub const HOLD_BYTES_MAX: usize = 128;

/// Claims places for a session, or returns its existing claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The session.
    pub session: Session,
    /// The places: at least one, each in another line.
    pub places: Vec<Place>,
    /// Key of the record, if it is separate from the claim's keys. Claims on several lines and on
    /// read-write locks have one. It lies below `/<namespace>/_meta/`: see [`ClaimRecord::of`].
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
    places: place_list,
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
    /// The first claim of the line in which it waits.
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
        /// The first claim of the line.
        holder: Option<KeyValue>,
    },
    /// The queue has reached the claimant's limit. Nothing was written.
    QueueFull {
        /// The first claim of the line.
        holder: Option<KeyValue>,
    },
    /// The session does not exist: it expired, was closed, or was never opened. Nothing was
    /// written.
    SessionExpired,
    /// The session to be opened exists already and has no such claim. Nothing was written.
    SessionConflict,
    /// The session has a different claim on this resource: in another mode, for another number of
    /// permits, or on one of the lines. Nothing was written.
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
            self.places
                .first()
                .map(|place| place.key(self.session.lease()))
                .unwrap_or_default()
        };
        self.record.clone().unwrap_or_else(first)
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        self.session.check()?;
        let lease = self.session.lease();
        if self.places.is_empty() || self.places.len() > PLACES_MAX {
            return Err(Invalid::PlacesOutOfRange);
        }
        for place in &self.places {
            place.check(lease)?;
            if lists_keys(place.line()) {
                return Err(Invalid::RecordMisplaced);
            }
        }
        for (at, place) in self.places.iter().enumerate() {
            // A line whose prefix begins with another's counts as the same line.
            if self.places[at + 1..]
                .iter()
                .any(|other| overlap(place.line(), other.line()))
            {
                return Err(Invalid::PlaceTwice);
            }
        }
        let needs_record = self.places.len() > 1
            || matches!(self.places[0], Place::Writer { .. } | Place::Reader { .. });
        let opened = self.session.new_record();
        let beside = self.record.iter().chain(opened);
        if beside.clone().any(|key| {
            self.places
                .iter()
                .any(|place| key.starts_with(place.line()))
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
        RequiredPermission::to_take_part(&self.session)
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
            // new session has to wait like all others, but cannot join the line.
            let is_open = ledger.lease_ttl(lease).is_some();
            return Ok(if is_open {
                ClaimOutcome::Busy {
                    holder: Some(record),
                }
            } else {
                ClaimOutcome::SessionExpired
            });
        }
        let other_permits = self.permits().is_some() && known.permits != self.permits();
        if other_permits || (self.record.is_some() && known.keys != self.keys()) {
            return Ok(ClaimOutcome::OtherClaim);
        }
        ledger.permit_to_take_part(&record.key)?;
        let mut claim = None;
        for place in &self.places {
            let Some(kv) = ledger
                .get(&place.key(lease))?
                .filter(|kv| kv.lease == record.lease)
            else {
                return Ok(ClaimOutcome::Broken);
            };
            ledger.permit_claim(&kv.key, || {
                kv.lease == lease && kind_of(place).admits(&kv.key)
            })?;
            let status = place.status(ledger, kv.create_revision, &kv.key)?;
            worse(&mut claim, (status, place, kv.create_revision));
        }
        let (status, place, token) = claim.expect("a claim has at least one place");
        let holder = match status {
            ClaimStatus::Granted => None,
            ClaimStatus::Queued { .. } => first_of(place, ledger)?,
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
        let key = self.places[0].key(lease);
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

    /// Creates a claim, if session and lines allow.
    fn make<L: Ledger>(&self, ledger: &mut L) -> Result<ClaimOutcome, L::Fault> {
        let lease = self.session.lease();
        let revision = ledger.revision();
        match (&self.session, ledger.lease_ttl(lease)) {
            (Session::Existing(_), None) => return Ok(ClaimOutcome::SessionExpired),
            (Session::New(_), Some(_)) => return Ok(ClaimOutcome::SessionConflict),
            (Session::Existing(_), Some(_)) | (Session::New(_), None) => {}
        }
        let mut worst = None;
        for place in &self.places {
            let key = place.key(lease);
            ledger.permit_claim(&key, || kind_of(place).admits(&key))?;
            if ledger.get(&key)?.is_some() {
                return Ok(ClaimOutcome::OtherClaim);
            }
            if let Some(refusal) = exceeds(place, ledger)? {
                return Ok(refusal);
            }
            let status = place.status(ledger, revision, &key)?;
            worse(&mut worst, (status, place, revision));
        }
        let (status, place, token) = worst.expect("a claim has at least one place");
        let mut holder = None;
        if let ClaimStatus::Queued { .. } = status {
            holder = first_of(place, ledger)?;
            match self.enqueue {
                Enqueue::TryOnly => return Ok(ClaimOutcome::Busy { holder }),
                Enqueue::Enqueue {
                    waiting_max: Some(max),
                } if self.waiting(ledger)? >= max as usize => {
                    return Ok(ClaimOutcome::QueueFull { holder });
                }
                Enqueue::Enqueue { .. } => {}
            }
        }
        let value = self.write(status, ledger)?;
        let key = self.places[0].key(lease);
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

    /// Length of the longest queue among the lines.
    fn waiting<L: Ledger>(&self, ledger: &mut L) -> Result<usize, L::Fault> {
        let mut waiting = 0;
        for place in &self.places {
            waiting = place.claim_counts(ledger)?.waiting().max(waiting);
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
            meta: serde_json::from_slice(&self.meta).ok(),
            ..ClaimRecord::default()
        };
        let holds = ClaimRecord::first_hold(self.hold());
        let Some(record) = &self.record else {
            let value = ClaimRecord { holds, ..shown }.write();
            ledger.put(self.places[0].key(lease), value.clone(), lease)?;
            return Ok(value);
        };
        for place in &self.places {
            ledger.put(place.key(lease), shown.write(), lease)?;
        }
        let value = ClaimRecord {
            holds,
            keys: self.keys(),
            ..shown
        }
        .write();
        ledger.put(record.clone(), value.clone(), lease)?;
        Ok(value)
    }

    fn keys(&self) -> Vec<String> {
        let lease = self.session.lease();
        self.places
            .iter()
            .map(|place| String::from_utf8_lossy(&place.key(lease)).into_owned())
            .collect()
    }

    /// The requested permits of a claim on one semaphore.
    fn permits(&self) -> Option<u32> {
        match &self.places[..] {
            [Place::Permits { permits, .. }] => Some(*permits),
            _ => None,
        }
    }

    fn hold(&self) -> &str {
        std::str::from_utf8(&self.hold).unwrap_or_default()
    }
}

/// The kind of resource that has such places.
const fn kind_of(place: &Place) -> ResourceKind {
    match place {
        Place::Mutex { .. } => ResourceKind::Locks,
        Place::Writer { .. } | Place::Reader { .. } => ResourceKind::RwLocks,
        Place::Permits { .. } => ResourceKind::Semaphores,
    }
}

fn overlap(one: &Bytes, other: &Bytes) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

/// Keeps the place with the most claims before it, and the token of the first place.
fn worse<'a>(
    worst: &mut Option<(ClaimStatus, &'a Place, Revision)>,
    (status, place, token): (ClaimStatus, &'a Place, Revision),
) {
    let depth = |status| match status {
        ClaimStatus::Granted => None,
        ClaimStatus::Queued { ahead } => Some(ahead),
    };
    *worst = Some(match *worst {
        Some((known, at, token)) if depth(known) >= depth(status) => (known, at, token),
        Some((_, _, token)) => (status, place, token),
        None => (status, place, token),
    });
}

/// The outcome if a semaphore can never grant the request.
fn exceeds<L: Ledger>(place: &Place, ledger: &mut L) -> Result<Option<ClaimOutcome>, L::Fault> {
    let Place::Permits { limit, permits, .. } = place else {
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

/// The first key in the line of a place.
pub(crate) fn first_of<L: Ledger>(
    place: &Place,
    ledger: &mut L,
) -> Result<Option<KeyValue>, L::Fault> {
    match ledger.contenders(place.line())?.head().cloned() {
        Some(head) => ledger.get(&head.key),
        None => Ok(None),
    }
}

#[cfg(test)]
mod tests;

#[cfg(test)]
mod mutex_tests;

#[cfg(test)]
mod history_tests;

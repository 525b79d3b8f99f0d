//! Leader election in the layout of etcd's own: each candidate has a key `<prefix><claim id>`,
//! attached to its lease. The candidate with the lowest create revision leads; that revision is the
//! term, and the key's value is the leader's proclamation.
//!
//! - A candidacy is a claim, so it stands in a wait queue like a claim on a mutex
//!   ([`crate::WaitQueue`]), and leaves it when its session ends.
//! - The value stays raw, because etcd's clients read it. Metadata about it, such as its media
//!   type, is in a separate record on the same lease, written in the same revision. The record is
//!   valid while the `mod_revision` of both is equal, so an old record never describes a value that
//!   another client has proclaimed. The commands that end a candidacy delete its record too.
//! - Proclaiming requires the term, so a former leader changes nothing.
//! - The first repeated request for a candidacy rewrites its key, as with any claim, so that
//!   [`crate::lock::Withdraw`] can detect that several requests have returned it. Requests without
//!   `about` are exempt: they come from etcd's clients, which may count revisions.

use bytes::Bytes;
use model::{KeyRange, KeyValue, LeaseId, Revision, wire};

use crate::facts::{Facts, Proposer, Records, Work};
use crate::invalid::{Invalid, check_key};
use crate::keys::write;
use crate::lock::claim::first_of;
use crate::lock::{ClaimId, ClaimOutcome, ClaimStatus, ClaimTarget, Claimed, Suffix, lists_keys};
use crate::permission::{Owner, RequiredPermission};
use crate::session::Session;
use crate::{Ledger, ResourceKind};

/// Makes a candidacy for a session, or finds the one with this id. That one keeps its value,
/// because a late duplicate must not undo a proclamation. Only a request without `about` replaces
/// the value, as etcd's clients expect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Campaign {
    /// Prefix of the keys of candidates; not empty.
    pub prefix: Bytes,
    /// The session.
    pub session: Session,
    /// The part of the candidacy's id after the session.
    pub suffix: Suffix,
    /// The value that it proclaims as the leader.
    pub value: Bytes,
    /// Metadata about the value. `None` is for etcd's own clients.
    pub about: Option<ValueMetadata>,
}

wire!(Campaign {
    prefix,
    session,
    suffix,
    value,
    about
});

/// Record with metadata about a candidate's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValueMetadata {
    /// Prefix of the keys of such records; the id of the candidacy follows.
    pub prefix: Bytes,
    /// The record, not interpreted here. If it is empty, none is written.
    pub value: Bytes,
}

wire!(ValueMetadata { prefix, value });

/// Changes the leader's value, if it still leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proclaim {
    /// Prefix of the keys of candidates; not empty.
    pub prefix: Bytes,
    /// The leader's term: the create revision of its key.
    pub term: Revision,
    /// The new value.
    pub value: Bytes,
    /// Metadata about it.
    pub about: Option<ValueMetadata>,
}

wire!(Proclaim {
    prefix,
    term,
    value,
    about
});

/// Outcome of [`Proclaim`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProclaimOutcome {
    /// The leader has the new value.
    Proclaimed {
        /// The leader's key as it is now.
        leader: KeyValue,
    },
    /// Another candidate leads, or none. Nothing was written.
    NotLeader {
        /// The present leader.
        leader: Option<KeyValue>,
    },
}

impl ValueMetadata {
    const fn records(&self) -> Records<'_> {
        Records::Metadata(ResourceKind::Elections, &self.prefix)
    }

    /// Writes the record for the value that the candidacy `id` gets in this revision. An
    /// older record does not describe that value.
    fn write<L: Ledger>(&self, id: ClaimId, ledger: &mut L) -> Result<(), L::Fault> {
        if self.value.is_empty() {
            return Ok(());
        }
        ledger.put(id.key_in(&self.prefix), self.value.clone(), id.lease())
    }
}

impl Campaign {
    pub(crate) fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Short,
            ranges: vec![KeyRange::prefix(self.prefix.clone())],
            wait_queues: vec![&self.prefix],
            records: self
                .about
                .as_ref()
                .map_or(Records::None, ValueMetadata::records),
            proposer: Proposer::Client,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        if lists_keys(&self.prefix) {
            return Err(Invalid::RecordMisplaced);
        }
        self.target().check(self.id())?;
        self.session.check()?;
        check_about(self.about.as_ref(), &self.prefix)?;
        let described = self
            .about
            .as_ref()
            .map(|about| self.id().key_in(&about.prefix));
        let opened = self.session.new_record();
        if opened.is_some_and(|record| {
            record.starts_with(&self.prefix) || Some(record) == described.as_ref()
        }) {
            return Err(Invalid::RecordContends);
        }
        Ok(())
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::to_participate(&self.session)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<ClaimOutcome, L::Fault> {
        let lease = self.session.lease();
        let target = self.target();
        let key = target.key(self.id());
        let present = ledger.get(&key)?;
        let is_own = present
            .as_ref()
            .is_none_or(|candidacy| candidacy.lease == lease);
        ledger.permit_claim(&key, || is_own && ResourceKind::Elections.admits(&key))?;
        let (value, about) = self.resulting_value(present.as_ref(), ledger)?;
        let is_settled = present.as_ref().is_some_and(|candidacy| {
            (is_known(candidacy) || about.is_none()) && candidacy.value == value
        });
        let is_open = ledger.lease_ttl(lease).is_some();
        match (&self.session, &present) {
            (Session::New(_), None) if is_open => return Ok(ClaimOutcome::SessionConflict),
            (Session::New(_), None) => {}
            (Session::Existing(_), None) | (_, Some(_)) if is_open || is_settled => {}
            (Session::Existing(_), None) | (_, Some(_)) => return Ok(ClaimOutcome::SessionExpired),
        }
        let token = present
            .as_ref()
            .map_or(ledger.revision(), |candidacy| candidacy.create_revision);
        let status = target.status(ledger, token, &key)?;
        let holder = match status {
            ClaimStatus::Granted => None,
            ClaimStatus::Queued { .. } => first_of(&target, ledger)?,
        };
        if present.is_none() {
            self.session.open_for(&key, ledger)?;
        }
        if !is_settled {
            ledger.put(key.clone(), value.clone(), lease)?;
            about.map_or(Ok(()), |about| about.write(self.id(), ledger))?;
        }
        let claim = Claimed {
            key,
            token,
            lease,
            value,
            status,
            holder,
        };
        Ok(ClaimOutcome::Claimed {
            claim,
            is_new: present.is_none(),
        })
    }

    const fn id(&self) -> ClaimId {
        ClaimId::new(self.session.lease(), self.suffix)
    }

    /// The position of a candidacy in the wait queue.
    fn target(&self) -> ClaimTarget {
        ClaimTarget::Mutex {
            prefix: self.prefix.clone(),
        }
    }

    /// The value of the candidacy after this command, and its metadata.
    fn resulting_value<L: Ledger>(
        &self,
        present: Option<&KeyValue>,
        ledger: &L,
    ) -> Result<(Bytes, Option<ValueMetadata>), L::Fault> {
        let (Some(candidacy), Some(mut about)) = (present, self.about.clone()) else {
            return Ok((self.value.clone(), self.about.clone()));
        };
        let record = ledger.get(&self.id().key_in(&about.prefix))?;
        let record = record.filter(|record| record.mod_revision == candidacy.mod_revision);
        about.value = record.map(|record| record.value).unwrap_or_default();
        Ok((candidacy.value.clone(), Some(about)))
    }
}

impl Proclaim {
    pub(crate) fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Short,
            ranges: vec![KeyRange::prefix(self.prefix.clone())],
            wait_queues: vec![&self.prefix],
            records: self
                .about
                .as_ref()
                .map_or(Records::None, ValueMetadata::records),
            proposer: Proposer::Client,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        if self.prefix.is_empty() {
            return Err(Invalid::EmptyPrefix);
        }
        check_about(self.about.as_ref(), &self.prefix)
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::new(Owner::FirstInWaitQueue(&self.prefix))
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<ProclaimOutcome, L::Fault> {
        let head = ledger.contenders(&self.prefix)?.head().cloned();
        let leader = match head {
            Some(head) => ledger.get(&head.key)?,
            None => None,
        };
        Ok(match leader {
            Some(leader) if leader.create_revision == self.term && !lists_keys(&leader.key) => {
                ledger.permit_claim(&leader.key, || {
                    leader.lease.is_some() && ResourceKind::Elections.admits(&leader.key)
                })?;
                let leader = write(
                    ledger,
                    Some(&leader),
                    leader.key.clone(),
                    self.value.clone(),
                    leader.lease,
                )?;
                // A candidate without a lease was written by another client; a record of it would
                // never be deleted.
                if let Some(about) = self.about.as_ref().filter(|_| leader.lease.is_some()) {
                    about.write(ClaimId::from_kv(&leader), ledger)?;
                }
                ProclaimOutcome::Proclaimed { leader }
            }
            leader => ProclaimOutcome::NotLeader { leader },
        })
    }
}

/// Whether its request was repeated before.
fn is_known(candidacy: &KeyValue) -> bool {
    #[cfg(feature = "seeded-bugs")]
    if model::seeded_bug("repeated candidacy that is not recorded") {
        return true;
    }
    candidacy.version > 1
}

/// A record below the election's prefix would itself be a candidate.
fn check_about(about: Option<&ValueMetadata>, contended: &Bytes) -> Result<(), Invalid> {
    let Some(about) = about else { return Ok(()) };
    if about.prefix.starts_with(contended) || contended.starts_with(&about.prefix) {
        return Err(Invalid::RecordContends);
    }
    check_key(&ClaimId::from(LeaseId::new(i64::MAX)).key_in(&about.prefix))
}

#[cfg(test)]
mod tests;

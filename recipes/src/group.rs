//! The group: each member has a key `<prefix><lease in hex>`, attached to its session, with a value
//! of its own, which never changes.

use std::collections::BTreeSet;

use bytes::Bytes;
use model::{KeyValue, LeaseId, wire};

use crate::facts::{Facts, Proposer, Records, Work};
use crate::invalid::{Invalid, check_key};
use crate::keys::{NoSession, absent, write};
use crate::lock::contender_key;
use crate::names::{notified_session, within};
use crate::permission::RequiredPermission;
use crate::session::{Session, is_session_record};
use crate::{Ledger, ResourceKind};

/// Joins a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// Prefix of the keys of members; not empty.
    pub prefix: Bytes,
    /// The member.
    pub session: Session,
    /// The member's value, for the others.
    pub value: Bytes,
    /// Whether an existing session ends with the membership, as a new one always does.
    pub ends_session: bool,
}

wire!(Join {
    prefix,
    session,
    value,
    ends_session
});

/// Outcome of [`Join`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinOutcome {
    /// The session is a member.
    Joined {
        /// The member's key.
        member: KeyValue,
        /// Whether this command created it.
        is_new: bool,
    },
    /// The session cannot take part. Nothing was written.
    NoSession(NoSession),
    /// The session is a member with another value. Nothing was written.
    Conflict,
}

/// Whether a key is that of a group's member.
#[must_use]
pub fn is_membership(key: &[u8]) -> bool {
    within(ResourceKind::Groups.folder(), key).is_some()
}

/// Whether `key` is a membership whose session holds something else among its `keys`. Such a
/// session stays when the member is removed, because its end could free a lock that is in use.
#[must_use]
pub fn outlives_membership(lease: LeaseId, key: &[u8], keys: &BTreeSet<Bytes>) -> bool {
    let is_of_session =
        |key: &Bytes| is_session_record(key, lease) || notified_session(key, lease).is_some();
    is_membership(key) && keys.iter().any(|held| held != key && !is_of_session(held))
}

impl Join {
    pub(crate) const fn facts(&self) -> Facts<'_> {
        Facts {
            work: Work::Short,
            ranges: Vec::new(),
            wait_queues: Vec::new(),
            records: Records::None,
            proposer: Proposer::Client,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        self.session.check_below(&self.prefix)?;
        check_key(&contender_key(&self.prefix, self.session.lease()))
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::to_participate(&self.session)
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<JoinOutcome, L::Fault> {
        let key = contender_key(&self.prefix, self.session.lease());
        let lease = self.session.lease();
        let present = ledger.get(&key)?;
        if let Some(member) = present.clone().filter(|member| member.lease == lease) {
            return Ok(if member.value == self.value {
                JoinOutcome::Joined {
                    member,
                    is_new: false,
                }
            } else {
                JoinOutcome::Conflict
            });
        }
        if let Some(absent) = absent(&self.session, ledger) {
            return Ok(JoinOutcome::NoSession(absent));
        }
        if present.is_some() {
            // A client of etcd has a key with this name on another lease, and the right to
            // participate does not cover such a key.
            ledger.permit_claim(&key, || false)?;
        }
        self.session.open_for(&key, ledger)?;
        if self.ends_session {
            ledger.bind_lease(lease, &key);
        }
        Ok(JoinOutcome::Joined {
            member: write(ledger, present.as_ref(), key, self.value.clone(), lease)?,
            is_new: present.is_none(),
        })
    }
}

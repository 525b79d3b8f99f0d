//! The group: each member has a key `<prefix><lease in hex>`, attached to its session, with a value
//! of its own.

use bytes::Bytes;
use model::{KeyValue, wire};

use crate::Ledger;
use crate::facts::{Facts, Proposer, Records, Work};
use crate::invalid::{Invalid, check_key};
use crate::keys::{NoSession, absent, permit_party, write, write_party};
use crate::lock::contender_key;
use crate::permission::RequiredPermission;
use crate::session::Session;

/// Joins a group, or changes the value of the session's membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// Prefix of the keys of members; not empty.
    pub prefix: Bytes,
    /// The member.
    pub session: Session,
    /// The member's value, for the others.
    pub value: Bytes,
}

wire!(Join {
    prefix,
    session,
    value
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
        if let Some(member) = present
            .as_ref()
            .filter(|member| member.value == self.value && member.lease == lease)
        {
            return Ok(JoinOutcome::Joined {
                member: member.clone(),
                is_new: false,
            });
        }
        match (present, absent(&self.session, ledger)) {
            // The session that was to be opened exists and is a member: this repeats its first
            // request.
            (Some(before), None | Some(NoSession::Conflict)) => {
                permit_party(ledger, &key, lease)?;
                let member = write(ledger, Some(&before), key, self.value.clone(), lease)?;
                Ok(JoinOutcome::Joined {
                    member,
                    is_new: false,
                })
            }
            (_, Some(absent)) => Ok(JoinOutcome::NoSession(absent)),
            (None, None) => {
                let member = write_party(ledger, &self.session, key, self.value.clone())?;
                Ok(JoinOutcome::Joined {
                    member,
                    is_new: true,
                })
            }
        }
    }
}

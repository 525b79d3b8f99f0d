//! Unlocking of a claim that consists of one key, like those of etcd's clients: the key is deleted.
//! A candidacy is such a claim, and the metadata of its value go with it.

use bytes::Bytes;
use model::{KeyValue, Revision, namespace_of, wire};

use crate::invalid::{Invalid, check_key};
use crate::names::META;
use crate::permission::{Owner, RequiredPermission};
use crate::{Ledger, ResourceKind};

/// Gives up a claim, whether it holds or waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unlock {
    /// The claim's key.
    pub key: Bytes,
    /// Only the claim with this token; `None` accepts any.
    pub token: Option<Revision>,
}

wire!(Unlock { key, token });

/// Outcome of [`Unlock`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnlockOutcome {
    /// This command ended the claim.
    Unlocked {
        /// Its token.
        token: Revision,
    },
    /// There was no claim: it was already released, or its session has ended.
    NotHeld,
    /// A newer claim has this id, and stays.
    Stale {
        /// Token of the present claim.
        current: Revision,
    },
}

impl Unlock {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        check_key(&self.key)
    }

    pub(crate) const fn permission(&self) -> RequiredPermission<'_> {
        RequiredPermission::new(Owner::OfKey(&self.key))
    }

    pub(crate) fn apply<L: Ledger>(&self, ledger: &mut L) -> Result<UnlockOutcome, L::Fault> {
        let Some(claim) = ledger.get(&self.key)? else {
            return Ok(UnlockOutcome::NotHeld);
        };
        ledger.permit_claim(&self.key, || is_whole_claim(&claim))?;
        let current = claim.create_revision;
        if self.token.is_some_and(|token| token != current) {
            return Ok(UnlockOutcome::Stale { current });
        }
        let metadata = metadata_of(&claim, ledger)?;
        ledger.delete(&self.key)?;
        delete_metadata(metadata, ledger)?;
        Ok(UnlockOutcome::Unlocked { token: current })
    }
}

/// The key with the metadata of a candidacy's value, if `kv` is a candidacy that has one. That key
/// must be deleted with the candidacy, because each candidacy has a new id, so such keys would
/// otherwise pile up on a long-lived lease.
///
/// The recipe acts as a member, because a client of etcd may have rights to the election alone.
pub(super) fn metadata_of<L: Ledger>(
    kv: &KeyValue,
    ledger: &mut L,
) -> Result<Option<Bytes>, L::Fault> {
    let is_candidacy = kv.lease.is_some() && ResourceKind::Elections.name_in(&kv.key).is_some();
    let Some((namespace, rest)) = namespace_of(&kv.key).filter(|_| is_candidacy) else {
        return Ok(None);
    };
    let key = Bytes::from([&b"/"[..], namespace, b"/", META.as_bytes(), rest].concat());
    if check_key(&key).is_err() {
        return Ok(None);
    }
    let metadata = ledger.as_member(|ledger| ledger.get(&key))?;
    Ok(metadata
        .filter(|metadata| metadata.lease == kv.lease)
        .map(|metadata| metadata.key))
}

/// Deletes the result of [`metadata_of`].
pub(super) fn delete_metadata<L: Ledger>(
    metadata: Option<Bytes>,
    ledger: &mut L,
) -> Result<(), L::Fault> {
    metadata.map_or(Ok(()), |key| ledger.as_member(|ledger| ledger.delete(&key)))
}

/// Whether this key is a complete claim, so that the right to participate suffices to delete it.
/// The check is needed because etcd's `Unlock` and `Resign` can name any key, including a session's
/// record or one part of a larger claim. Deleting those needs the right to write.
fn is_whole_claim(kv: &KeyValue) -> bool {
    use ResourceKind::{Elections, Groups, Locks};
    let is_target = [Locks, Elections, Groups]
        .iter()
        .any(|kind| kind.admits(&kv.key));
    kv.lease.is_some() && is_target
}

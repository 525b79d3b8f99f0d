//! Writes the keys of recipes, and checks whether a session can participate.

use bytes::Bytes;
use model::{KeyValue, LeaseId};

use crate::Ledger;
use crate::session::Session;

/// Reason why a session cannot take part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoSession {
    /// The session does not exist.
    Expired,
    /// The id of the session to be opened is in use.
    Conflict,
}

/// The reason why a session cannot take part, if there is one.
pub(crate) fn absent<L: Ledger>(session: &Session, ledger: &L) -> Option<NoSession> {
    match (session, ledger.lease_ttl(session.lease())) {
        (Session::Existing(_), None) => Some(NoSession::Expired),
        (Session::New(_), Some(_)) => Some(NoSession::Conflict),
        (Session::Existing(_), Some(_)) | (Session::New(_), None) => None,
    }
}

/// Rewrites the key `before` and returns its new state.
pub(crate) fn write<L: Ledger>(
    ledger: &mut L,
    before: Option<&KeyValue>,
    key: Bytes,
    value: Bytes,
    lease: LeaseId,
) -> Result<KeyValue, L::Fault> {
    let revision = ledger.revision();
    ledger.put(key.clone(), value.clone(), lease)?;
    let create_revision = before.map_or(revision, |kv| kv.create_revision);
    let version = before.map_or(0, |kv| kv.version) + 1;
    Ok(KeyValue {
        key,
        value,
        create_revision,
        mod_revision: revision,
        version,
        lease,
    })
}

/// The key with this name below `prefix`.
pub(crate) fn below(prefix: &[u8], name: &[u8]) -> Bytes {
    [prefix, name].concat().into()
}

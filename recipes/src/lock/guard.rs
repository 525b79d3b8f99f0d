//! Guards: a guarded write happens only while a claim holds.
//!
//! The fencing token is checked in the write's own log entry, so the lock cannot change hands
//! between the check and the write. A holder that lost its lock while it was paused therefore
//! cannot write, however late its write arrives. For the problem that fencing solves, see
//! <https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html>.

use bytes::Bytes;
use model::{CodecError, KeyRange, Revision, Wire, wire};

use crate::Ledger;
use crate::invalid::{Invalid, check_key};

/// A lock that must be held with this token: the first key of its wait queue must have that create
/// revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Guard {
    /// Prefix of the keys of contenders; not empty.
    pub prefix: Bytes,
    /// The holder's fencing token.
    pub token: Revision,
}

wire!(Guard { prefix, token });

/// Maximum number of guards of one command.
pub const GUARDS_MAX: usize = 16;

/// Encodes guards for `model::Command::Guarded`.
///
/// # Errors
///
/// The defect that makes them invalid in any state.
pub fn encode_guards(guards: &[Guard]) -> Result<Bytes, Invalid> {
    if guards.len() > GUARDS_MAX {
        return Err(Invalid::TooMany);
    }
    guards
        .iter()
        .try_for_each(|guard| check_key(&guard.prefix))?;
    Ok(guards.to_vec().encode())
}

/// The guards in `encoded`, whose memory they share.
///
/// # Errors
///
/// [`CodecError`] when the bytes are not guards.
pub fn decode_guards(encoded: Bytes) -> Result<Vec<Guard>, CodecError> {
    Wire::decode(encoded)
}

/// The wait queues that the guards in `encoded` open; none if the bytes are not guards.
#[must_use]
pub fn guarded_ranges(encoded: &Bytes) -> Vec<KeyRange> {
    let guards = decode_guards(encoded.clone()).unwrap_or_default();
    guards
        .into_iter()
        .map(|guard| KeyRange::prefix(guard.prefix))
        .collect()
}

/// The first guard that does not hold, with the token of the present holder, if there is one.
///
/// # Errors
///
/// The read failed or was refused. Stop, and return the error unchanged.
pub fn broken_guard<L: Ledger>(
    ledger: &mut L,
    guards: &[Guard],
) -> Result<Option<(usize, Option<Revision>)>, L::Fault> {
    for (at, guard) in guards.iter().enumerate() {
        let first = ledger.contenders(&guard.prefix)?.head();
        let current = first.map(|first| first.create_revision);
        if current != Some(guard.token) {
            return Ok(Some((at, current)));
        }
    }
    Ok(None)
}

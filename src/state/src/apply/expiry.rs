//! Ending a lease, which deletes all of its keys in one revision. A lease that was granted for a
//! single key also ends when that key is deleted.

use bytes::Bytes;
use model::Rejection;

use crate::ReadError;
use crate::access::{Caller, LeaseAction};
use crate::apply::write_batch::WriteBatch;
use crate::read::lookup;

/// Deletes keys of a lease.
pub(crate) fn delete<'k>(
    batch: &mut WriteBatch<'_>,
    keys: impl IntoIterator<Item = &'k Bytes>,
) -> Result<(), ReadError> {
    let keys = keys.into_iter();
    batch.reserve(keys.size_hint().0);
    lookup::for_each(batch.view(), keys, |kv| Ok(batch.delete_live(kv)?))
}

/// Ends the leases whose own key the command has deleted or moved, and deletes their other keys.
pub(crate) fn end_without_key(
    batch: &mut WriteBatch<'_>,
    caller: Caller<'_>,
) -> Result<(), ReadError> {
    let mut ending = Vec::new();
    for lease in batch.without_their_key() {
        match caller.may(
            LeaseAction::EndWithKey,
            lease,
            batch.leases(),
            batch.meter(),
        ) {
            Ok(()) => {
                batch.end_lease(lease);
                ending.extend(batch.leases().read().keys(lease));
            }
            // A caller that may not end the lease still deletes the key, and the lease stays. Only
            // an exhausted work budget cancels the command.
            Err(_stays) => batch.meter().check()?,
        }
    }
    // The same command has attached a key to a lease that it ends. That key would never expire, so
    // refuse the command.
    if !ending.is_empty() && batch.uses_ending_lease() {
        return Err(Rejection::LeaseNotFound.into());
    }
    for keys in ending {
        batch.meter().charge(keys.len() as u64)?;
        let rest: Vec<&Bytes> = keys.iter().filter(|key| !batch.has_written(key)).collect();
        delete(batch, rest)?;
    }
    Ok(())
}

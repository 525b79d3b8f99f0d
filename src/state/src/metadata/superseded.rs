//! Records which sessions had fencing tokens when the cluster was restored or recovered.
//!
//! The lost part of the history may have given their locks to other clients, so those tokens are
//! *superseded*. The sessions keep their keys until they expire, which gives any lost holder time to
//! stop, but members treat them as closed.
//!
//! The record is written before the new cluster's first entry, and no command reads or changes it.
//! That lets it protect a cluster at any cluster version.

use bytes::Bytes;
use model::{KeyRange, LeaseId, RangeRequest, Revision};
use recipes::is_session_with_token;
use recipes::session::is_session_record;

use crate::Reader;
use crate::metadata::MetadataTable;
use crate::metadata::lease::LeaseTable;

/// The name of the entry. Its value is the last revision that the cluster inherited, followed by
/// the sorted lease IDs, all as big-endian numbers.
pub(crate) const SUPERSEDED: &[u8] = b"superseded-sessions";

/// Marks the sessions that have tokens at `revision`, and gives each of them a full TTL.
pub(crate) fn mark(table: &mut MetadataTable, leases: &mut LeaseTable, revision: Revision) {
    let mut record = vec![revision.get().to_be_bytes()];
    for (id, ..) in leases.all() {
        if leases.with_keys(id, |keys| is_session_with_token(id, keys)) == Some(true) {
            leases.checkpoint(id, 0);
            record.push(id.get().to_be_bytes());
        }
    }
    record[1..].sort_unstable();
    if record.len() > 1 {
        table.set(Bytes::from_static(SUPERSEDED), record.concat().into());
    } else {
        table.remove(SUPERSEDED);
    }
}

impl Reader {
    /// Returns the highest fencing token that a [superseded](Self::is_superseded) session can have,
    /// or `None` if there have never been any such sessions.
    #[must_use]
    pub fn superseded_through(&self) -> Option<Revision> {
        let revision = *self.metadata().get(SUPERSEDED)?.first_chunk()?;
        Some(Revision::new(i64::from_be_bytes(revision)))
    }

    /// Returns whether the lease is a session that had a fencing token when the cluster was
    /// restored or recovered. Such a session must not be renewed or hold anything.
    #[must_use]
    pub fn is_superseded(&self, id: LeaseId) -> bool {
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("restored claim that is revived") {
            return false;
        }
        let is_listed = self.metadata().get(SUPERSEDED).is_some_and(|record| {
            let ids = record.as_chunks().0.get(1..).unwrap_or_default();
            ids.binary_search(&id.get().to_be_bytes()).is_ok()
        });
        is_listed
            && self
                .lease(id)
                .is_some_and(|lease| !lease.is_chosen || self.has_inherited_record(id))
    }

    /// Tells a marked session apart from a later one for which a client chose the same ID.
    fn has_inherited_record(&self, id: LeaseId) -> bool {
        let record = self.with_lease_keys(id, |keys| {
            keys.iter().find(|key| is_session_record(key, id)).cloned()
        });
        record.flatten().is_some_and(|key| {
            let inherited = RangeRequest {
                max_create_revision: self.superseded_through().unwrap_or_default(),
                ..RangeRequest::new(KeyRange::Single(key))
            };
            // If the read fails, it's safer to let the session expire.
            !self.range(&inherited).is_ok_and(|read| read.kvs.is_empty())
        })
    }
}

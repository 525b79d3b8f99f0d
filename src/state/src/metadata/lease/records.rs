//! Checks of the events that change the records of sessions. The right to write
//! such a key is not enough, because the record decides about other keys.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use model::{Event, Identity, KeyRange, LeaseId, Rejection, Right, Rights};
use recipes::{SESSION_RECORDS, contender_key, is_session_record};

use super::{LeaseTable, attaches_key, namespace};
use crate::budget::Budget;

impl LeaseTable {
    /// Checks the events that attach, rewrite or remove the record of a session. Only the owner of
    /// a lease can put its record, because the record also decides how the owner's later claims
    /// end. A session without its record cannot be renewed. So a client needs the right to end the
    /// lease to remove the record.
    pub(crate) fn permit_records(
        &self,
        events: &[Event],
        ended: &[LeaseId],
        identity: &Identity,
        rights: &Rights,
        budget: &Budget,
    ) -> Result<(), Rejection> {
        let ended: BTreeSet<&LeaseId> = ended.iter().collect();
        for Event { kv, previous, .. } in events {
            let before = previous
                .as_ref()
                .map_or(LeaseId::NONE, |previous| previous.lease);
            let lease_with_record = |id: LeaseId| {
                let has_record =
                    id.is_some() && is_session_record(&kv.key, id) && !ended.contains(&id);
                if has_record {
                    self.leases.get(&id)
                } else {
                    None
                }
            };
            if lease_with_record(kv.lease).is_some_and(|lease| lease.is_of_another(identity)) {
                return Err(Rejection::PermissionDenied);
            }
            let left = lease_with_record(before).filter(|_| before != kv.lease);
            left.map_or(Ok(()), |lease| {
                lease.permit(before, identity, rights, budget)
            })?;
        }
        Ok(())
    }

    /// Checks the events that make a session span several namespaces. The writers of the session's
    /// namespace cannot close such a session. So the client must be one of them. It must also own
    /// the session, because the owner may have no right to the new key.
    pub(crate) fn permit_spanning(
        &self,
        events: &[Event],
        identity: &Identity,
        rights: &Rights,
    ) -> Result<(), Rejection> {
        let mut attached = BTreeMap::<LeaseId, Vec<&Bytes>>::new();
        for Event { kv, .. } in events.iter().filter(|event| attaches_key(event)) {
            attached.entry(kv.lease).or_default().push(&kv.key);
        }
        for (id, added) in attached {
            // The keys of a namespace are adjacent, so the first key and the last key stand for
            // all.
            let keys = self.leases.get(&id).map(|lease| &lease.keys);
            let ends = || {
                keys.into_iter()
                    .flat_map(|keys| keys.first().into_iter().chain(keys.last()))
            };
            let is_left = |name: &&[u8]| {
                ends()
                    .chain(added.iter().copied())
                    .any(|key| namespace(key) != Some(*name))
            };
            let is_home = |name: &&[u8]| {
                let record =
                    || contender_key(&[b"/", *name, SESSION_RECORDS.as_bytes()].concat(), id);
                ends().all(|key| namespace(key) == Some(*name)) && self.has_key(id, &record())
            };
            let present = ends()
                .next()
                .and_then(|key| namespace(key))
                .filter(is_left)
                .filter(is_home);
            let records = added.iter().filter(|key| is_session_record(key, id));
            for name in records
                .filter_map(|key| namespace(key))
                .filter(is_left)
                .chain(present)
            {
                if self
                    .info(id)
                    .is_some_and(|lease| lease.is_of_another(identity))
                {
                    return Err(Rejection::PermissionDenied);
                }
                rights.may(
                    Right::Write,
                    &KeyRange::prefix([b"/", name, b"/"].concat().into()),
                )?;
            }
        }
        Ok(())
    }
}

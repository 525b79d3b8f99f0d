//! Checks of the events that change the records of sessions, claims and answers. The right to write
//! such a key is not enough, because the record decides about other keys.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use model::{Event, EventKind, Identity, KeyRange, KeyValue, LeaseId, Rejection, Right, Rights};
use recipes::names::{Namespace, VERBATIM_NAMESPACE, notified_session, prefix_of_verbatim_meta};
use recipes::{ClaimRecord, SESSION_RECORDS, contender_key, is_session_record, lists_keys};

use super::{LeaseTable, attaches_key, is_verbatim, may_write_all, namespace};
use crate::budget::Budget;

/// Number of bytes of a claim's record whose parsing adds 1 to the cost of a command.
const PARSED_BYTES: usize = 20;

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
                *name != VERBATIM_NAMESPACE.as_bytes()
                    && ends()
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

    /// Checks the events below `/-/`. All tenants share this namespace, and its keys belong to
    /// sessions and resources in other namespaces. So a client also needs the rights to these,
    /// unless it may write all keys.
    ///
    /// | key | further right |
    /// |---|---|
    /// | metadata of a resource | to write the prefix of the resource |
    /// | record of another client's claim | also to write the keys of the claim |
    /// | record of a session | none is enough to put it on another lease, or on no lease |
    /// | removed notice | to end its session |
    /// | stored answer | none is enough: members write it, and remove an older one from the same folder |
    pub(crate) fn permit_verbatim(
        &self,
        events: &[Event],
        ended: &[LeaseId],
        identity: &Identity,
        rights: &Rights,
        budget: &Budget,
    ) -> Result<(), Rejection> {
        let mut verbatim = events
            .iter()
            .filter(|event| is_verbatim(&event.kv.key))
            .peekable();
        if verbatim.peek().is_none() || may_write_all(rights) {
            return Ok(());
        }
        let ended = BTreeSet::from_iter(ended);
        let home = Namespace::verbatim();
        let answers = home.answers();
        let sessions = home.session_records();
        let folder = |key: &Bytes| {
            key.iter()
                .rposition(|byte| *byte == b'/')
                .map(|slash| key.slice(..slash))
        };
        let own_answers = events
            .iter()
            .find(|event| event.kv.lease.is_of_the_cluster())
            .map(|event| folder(&event.kv.key));
        for Event { kind, kv, previous } in verbatim {
            let before = previous
                .as_ref()
                .map_or(LeaseId::NONE, |previous| previous.lease);
            let is_own_record = || kv.lease.is_some() && is_session_record(&kv.key, kv.lease);
            if *kind == EventKind::Put && kv.key.starts_with(&sessions) && !is_own_record() {
                return Err(Rejection::PermissionDenied);
            }
            if ended.contains(&before) {
                continue;
            }
            if let Some(prefix) = prefix_of_verbatim_meta(&kv.key) {
                budget.spend_on_examining(&kv.key);
                rights.may(Right::Write, &KeyRange::prefix(prefix))?;
                previous.iter().try_for_each(|record| {
                    self.permit_listed_keys(record, identity, rights, budget)
                })?;
            } else if kv.key.starts_with(&answers) && own_answers != Some(folder(&kv.key)) {
                return Err(Rejection::PermissionDenied);
            } else if before != kv.lease && notified_session(&kv.key, before).is_some() {
                self.permit(before, identity, rights, budget)?;
            }
        }
        Ok(())
    }

    /// Checks the right to write the keys that the record of another client's claim lists. The name
    /// of a lock set does not show them.
    fn permit_listed_keys(
        &self,
        record: &KeyValue,
        identity: &Identity,
        rights: &Rights,
        budget: &Budget,
    ) -> Result<(), Rejection> {
        if !lists_keys(&record.key)
            || !self
                .leases
                .get(&record.lease)
                .is_some_and(|lease| lease.is_of_another(identity))
        {
            return Ok(());
        }
        budget.spend(record.value.len() / PARSED_BYTES);
        budget.check()?;
        let ClaimRecord { keys, shared, .. } = ClaimRecord::read(&record.value);
        keys.iter()
            .chain(&shared)
            .try_for_each(|key| rights.may_with_key(Right::Write, key.as_bytes()))
    }
}

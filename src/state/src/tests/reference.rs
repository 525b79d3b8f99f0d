//! Implements the reference model, which follows etcd's rules in the simplest way possible and
//! keeps every version of every key.
//!
//! It shares nothing but types with the state machine. Transactions work on a full copy of the
//! state, range reads scan all the keys, and leases find their keys by scanning too.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::{
    Change, Command, Compare, CompareResult, DeleteRequest, DeleteResponse, Event, EventKind,
    KeyRange, KeyValue, LeaseId, Op, OpResponse, Operand, PutRequest, PutResponse, RangeRequest,
    RangeResponse, Rejection, Revision, SortOrder, SortTarget, TxnRequest, TxnResponse,
};
use recipes::{Ledger, WaitQueue};

use crate::{Outcome, Reply};

#[derive(Clone, Default)]
pub(super) struct Reference {
    pub(super) revision: Revision,
    pub(super) compact_revision: Revision,
    pub(super) leases: BTreeMap<LeaseId, (i64, i64)>,
    /// The leases that are tied to a key.
    bound: BTreeMap<Bytes, LeaseId>,
    versions: BTreeMap<Bytes, Vec<(Revision, Option<KeyValue>)>>,
    events: Vec<Event>,
    queue: WaitQueue,
}

type ReferenceResult<T> = Result<T, Rejection>;

impl Reference {
    pub(super) fn new() -> Self {
        Self {
            revision: Revision::FIRST,
            ..Self::default()
        }
    }

    pub(super) fn reply(&mut self, command: &Command) -> Reply {
        let mut next = self.clone();
        let result = next.execute(command).and_then(|outcome| {
            next.end_bound_leases(self.events.len())?;
            Ok(outcome)
        });
        if result.is_ok() {
            if next.events.len() > self.events.len() {
                next.revision = self.revision.next();
            }
            *self = next;
        }
        Reply {
            revision: self.revision,
            result,
        }
    }

    /// Revokes each lease whose bound key was deleted or moved, looking only at the events from
    /// index `first` onward.
    fn end_bound_leases(&mut self, first: usize) -> ReferenceResult<()> {
        let written: Vec<Bytes> = self.events[first..]
            .iter()
            .map(|event| event.kv.key.clone())
            .collect();
        let is_over = |(key, lease): (&Bytes, &LeaseId)| {
            let is_gone = self.now(key).is_none_or(|kv| kv.lease != *lease);
            (is_gone && self.leases.contains_key(lease)).then(|| (key.clone(), *lease))
        };
        let mut over: Vec<(Bytes, LeaseId)> = self.bound.iter().filter_map(is_over).collect();
        over.sort_by_key(|(key, _)| written.iter().position(|other| other == key));
        for (_, lease) in &over {
            if self
                .keys_of(*lease)
                .iter()
                .any(|key| self.is_written_now(key))
            {
                return Err(Rejection::LeaseNotFound);
            }
        }
        for (key, lease) in over {
            self.bound.remove(&key);
            self.execute(&Command::LeaseRevoke {
                id: lease,
                is_abandoned: false,
            })?;
        }
        Ok(())
    }

    fn execute(&mut self, command: &Command) -> ReferenceResult<Outcome> {
        match command {
            Command::Put(put) => {
                self.check_lease(put)?;
                self.put(put).map(Outcome::Put)
            }
            Command::Delete(delete) => self.delete(delete).map(Outcome::Delete),
            Command::Txn(txn) => {
                let before = self.clone();
                before.check(txn)?;
                let mut response = self.txn(txn, &before)?;
                response.revision = self.header();
                Ok(Outcome::Txn(response))
            }
            Command::Compact { revision } => {
                let is_first = self.compact_revision == Revision::ZERO;
                if *revision > self.revision {
                    return Err(Rejection::FutureRevision);
                }
                if revision < &self.compact_revision
                    || (*revision == self.compact_revision && !is_first)
                {
                    return Err(Rejection::Compacted);
                }
                self.compact_revision = *revision;
                Ok(Outcome::Compacted)
            }
            Command::LeaseGrant { id, ttl, .. } => match self.leases.insert(*id, (*ttl, 0)) {
                Some(_) => Err(Rejection::LeaseExists),
                None => Ok(Outcome::LeaseGranted { id: *id, ttl: *ttl }),
            },
            Command::LeaseTtl {
                id,
                ttl,
                may_shorten,
            } => {
                let lease = self.leases.get_mut(id).ok_or(Rejection::LeaseNotFound)?;
                let ttl = if *may_shorten {
                    *ttl
                } else {
                    lease.0.max(*ttl)
                };
                *lease = (ttl, 0);
                Ok(Outcome::LeaseGranted { id: *id, ttl })
            }
            Command::LeaseRevoke { id, .. } | Command::LeaseExpire { id, .. } => {
                self.leases.remove(id).ok_or(Rejection::LeaseNotFound)?;
                self.bound.retain(|_, lease| lease != id);
                for key in self.keys_of(*id) {
                    self.delete(&DeleteRequest {
                        range: KeyRange::Single(key),
                        prev_kv: false,
                    })?;
                }
                Ok(Outcome::LeaseRevoked)
            }
            Command::LeaseCheckpoint(checkpoints) => {
                for checkpoint in checkpoints {
                    if let Some(lease) = self.leases.get_mut(&checkpoint.id) {
                        lease.1 = checkpoint.remaining;
                    }
                }
                Ok(Outcome::LeasesCheckpointed)
            }
            Command::Auth(_) => unreachable!("users and roles have a reference of their own"),
            Command::Recipe(encoded) => {
                let recipe = recipes::Command::decode(encoded.clone()).unwrap();
                Ok(Outcome::Recipe(recipes::apply(&recipe, self).unwrap()))
            }
            Command::Guarded { .. } => panic!("programs have no guards"),
            Command::Alarm(_) | Command::Downgrade { .. } | Command::Cluster(_) => {
                panic!("programs change no metadata")
            }
            Command::SetQuota(_) => panic!("programs have no quotas"),
            Command::RaiseClusterVersion(_) => panic!("programs stay at their cluster version"),
        }
    }

    pub(super) fn keys_of(&self, id: LeaseId) -> Vec<Bytes> {
        let all = self.live(&KeyRange::From(Bytes::new()), Revision::new(i64::MAX));
        all.into_iter()
            .filter(|kv| kv.lease == id)
            .map(|kv| kv.key)
            .collect()
    }

    fn next(&self) -> Revision {
        self.revision.next()
    }

    fn is_written(&self) -> bool {
        self.events
            .last()
            .is_some_and(|event| event.kv.mod_revision == self.next())
    }

    fn is_written_now(&self, key: &[u8]) -> bool {
        self.versions
            .get(key)
            .is_some_and(|versions| versions.last().unwrap().0 == self.next())
    }

    fn header(&self) -> Revision {
        if self.is_written() {
            self.next()
        } else {
            self.revision
        }
    }

    pub(super) fn get(&self, key: &[u8], at: Revision) -> Option<KeyValue> {
        self.versions
            .get(key)?
            .iter()
            .rfind(|(revision, _)| *revision <= at)?
            .1
            .clone()
    }

    fn live(&self, range: &KeyRange, at: Revision) -> Vec<KeyValue> {
        self.versions
            .keys()
            .filter(|key| range.contains(key))
            .filter_map(|key| self.get(key, at))
            .collect()
    }

    fn now(&self, key: &[u8]) -> Option<KeyValue> {
        self.get(key, Revision::new(i64::MAX))
    }

    fn write(&mut self, kind: EventKind, kv: KeyValue) {
        let version = (kind == EventKind::Put).then(|| kv.clone());
        let previous = self.now(&kv.key);
        self.versions
            .entry(kv.key.clone())
            .or_default()
            .push((kv.mod_revision, version));
        self.events.push(Event { kind, kv, previous });
    }

    fn check_lease(&self, put: &PutRequest) -> ReferenceResult<()> {
        let is_known = put.lease == LeaseId::NONE || self.leases.contains_key(&put.lease);
        if is_known {
            Ok(())
        } else {
            Err(Rejection::LeaseNotFound)
        }
    }

    fn put(&mut self, put: &PutRequest) -> ReferenceResult<PutResponse> {
        let before = self.now(&put.key);
        if self.is_written_now(&put.key) {
            return Err(Rejection::DuplicateKey);
        }
        if before.is_none() && (put.ignore_value || put.ignore_lease) {
            return Err(Rejection::KeyNotFound);
        }
        let old = before.clone().unwrap_or(KeyValue {
            create_revision: self.next(),
            ..KeyValue::default()
        });
        let kv = KeyValue {
            key: put.key.clone(),
            value: if put.ignore_value {
                old.value
            } else {
                put.value.clone()
            },
            create_revision: old.create_revision,
            mod_revision: self.next(),
            version: old.version + 1,
            lease: if put.ignore_lease {
                old.lease
            } else {
                put.lease
            },
        };
        self.write(EventKind::Put, kv);
        Ok(PutResponse {
            revision: self.next(),
            previous: before.filter(|_| put.prev_kv),
        })
    }

    fn delete(&mut self, delete: &DeleteRequest) -> ReferenceResult<DeleteResponse> {
        let victims = self.live(&delete.range, Revision::new(i64::MAX));
        for victim in &victims {
            if victim.mod_revision == self.next() {
                return Err(Rejection::DuplicateKey);
            }
            let kv = KeyValue {
                key: victim.key.clone(),
                mod_revision: self.next(),
                ..KeyValue::default()
            };
            self.write(EventKind::Delete, kv);
        }
        let deleted = victims.len() as i64;
        let previous = if delete.prev_kv { victims } else { Vec::new() };
        Ok(DeleteResponse {
            revision: self.header(),
            deleted,
            previous,
        })
    }

    pub(super) fn check_revision(&self, revision: Revision) -> ReferenceResult<()> {
        match revision {
            latest if latest <= Revision::ZERO => Ok(()),
            future if future > self.revision => Err(Rejection::FutureRevision),
            old if old < self.compact_revision => Err(Rejection::Compacted),
            _ => Ok(()),
        }
    }

    pub(super) fn range(&self, request: &RangeRequest) -> ReferenceResult<RangeResponse> {
        self.check_revision(request.revision)?;
        let at = if request.revision > Revision::ZERO {
            request.revision
        } else {
            Revision::new(i64::MAX)
        };
        let all = self.live(&request.range, at);
        let mut response = RangeResponse {
            revision: self.header(),
            count: all.len() as i64,
            ..RangeResponse::default()
        };
        if request.count_only {
            return Ok(response);
        }
        let is_off = |bound: Revision| bound == Revision::ZERO;
        let mut kvs = all.clone();
        kvs.retain(|kv| {
            is_off(request.min_mod_revision) || kv.mod_revision >= request.min_mod_revision
        });
        kvs.retain(|kv| {
            is_off(request.max_mod_revision) || kv.mod_revision <= request.max_mod_revision
        });
        kvs.retain(|kv| {
            is_off(request.min_create_revision) || kv.create_revision >= request.min_create_revision
        });
        kvs.retain(|kv| {
            is_off(request.max_create_revision) || kv.create_revision <= request.max_create_revision
        });
        let limit = usize::try_from(request.limit)
            .ok()
            .filter(|limit| *limit > 0)
            .unwrap_or(usize::MAX);
        let bounds = [
            request.min_mod_revision,
            request.max_mod_revision,
            request.min_create_revision,
            request.max_create_revision,
        ];
        if request.order == SortOrder::None && bounds.into_iter().all(is_off) {
            kvs.truncate(limit.saturating_add(1));
        }
        match request.target {
            SortTarget::Key => {}
            SortTarget::Version => kvs.sort_by_key(|kv| kv.version),
            SortTarget::Create => kvs.sort_by_key(|kv| kv.create_revision),
            SortTarget::Mod => kvs.sort_by_key(|kv| kv.mod_revision),
            SortTarget::Value => kvs.sort_by_key(|kv| kv.value.clone()),
        }
        response.more = kvs.len() > limit;
        if request.order == SortOrder::Descend {
            // Keys that compare equal stay in the same order whether the sort is ascending or
            // descending.
            kvs.reverse();
            match request.target {
                SortTarget::Key => {}
                SortTarget::Version => kvs
                    .chunk_by_mut(|a, b| a.version == b.version)
                    .for_each(<[_]>::reverse),
                SortTarget::Create => kvs
                    .chunk_by_mut(|a, b| a.create_revision == b.create_revision)
                    .for_each(<[_]>::reverse),
                SortTarget::Mod => kvs
                    .chunk_by_mut(|a, b| a.mod_revision == b.mod_revision)
                    .for_each(<[_]>::reverse),
                SortTarget::Value => kvs
                    .chunk_by_mut(|a, b| a.value == b.value)
                    .for_each(<[_]>::reverse),
            }
        }
        kvs.truncate(limit);
        if request.keys_only {
            kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
        }
        response.kvs = kvs;
        Ok(response)
    }

    /// Returns the changes starting at `from`, including the previous versions of their keys.
    pub(super) fn changes(&self, from: Revision) -> Vec<Change> {
        let groups = self
            .events
            .chunk_by(|a, b| a.kv.mod_revision == b.kv.mod_revision);
        let changes = groups.map(|events| Change {
            revision: events[0].kv.mod_revision,
            events: events.to_vec().into(),
        });
        changes.filter(|change| change.revision >= from).collect()
    }

    fn branch<'t>(&self, txn: &'t TxnRequest) -> (bool, &'t [Op]) {
        let succeeded = txn.compares.iter().all(|compare| self.holds(compare));
        (
            succeeded,
            if succeeded {
                &txn.success
            } else {
                &txn.failure
            },
        )
    }

    /// Goes through the operations that would be executed, checking each in order, and returns the
    /// first error.
    fn check(&self, txn: &TxnRequest) -> ReferenceResult<()> {
        for op in self.branch(txn).1 {
            match op {
                Op::Put(put) => {
                    if (put.ignore_value || put.ignore_lease) && self.now(&put.key).is_none() {
                        return Err(Rejection::KeyNotFound);
                    }
                    self.check_lease(put)?;
                }
                Op::Range(range) => self.check_revision(range.revision)?,
                Op::Txn(txn) => self.check(txn)?,
                Op::Delete(_) => {}
            }
        }
        Ok(())
    }

    fn txn(&mut self, txn: &TxnRequest, before: &Self) -> ReferenceResult<TxnResponse> {
        let (succeeded, ops) = before.branch(txn);
        let mut responses = Vec::new();
        for op in ops {
            responses.push(match op {
                Op::Range(range) => OpResponse::Range(self.range(range)?),
                Op::Put(put) => OpResponse::Put(self.put(put)?),
                Op::Delete(delete) => OpResponse::Delete(self.delete(delete)?),
                Op::Txn(txn) => OpResponse::Txn(self.txn(txn, before)?),
            });
        }
        Ok(TxnResponse {
            revision: Revision::ZERO,
            succeeded,
            responses,
        })
    }

    fn holds(&self, compare: &Compare) -> bool {
        let mut kvs = self.live(&compare.range, Revision::new(i64::MAX));
        if kvs.is_empty() {
            if matches!(compare.operand, Operand::Value(_)) {
                return false;
            }
            kvs.push(KeyValue::default());
        }
        kvs.iter().all(|kv| {
            let ordering = match &compare.operand {
                Operand::Version(operand) => kv.version.cmp(operand),
                Operand::Create(operand) => kv.create_revision.get().cmp(operand),
                Operand::Mod(operand) => kv.mod_revision.get().cmp(operand),
                Operand::Lease(operand) => kv.lease.get().cmp(operand),
                Operand::Value(operand) => kv.value.cmp(operand),
                Operand::Unknown => 0.cmp(&0),
            };
            match compare.result {
                CompareResult::Equal => ordering.is_eq(),
                CompareResult::NotEqual => ordering.is_ne(),
                CompareResult::Greater => ordering.is_gt(),
                CompareResult::Less => ordering.is_lt(),
                CompareResult::Unknown => true,
            }
        })
    }
}

impl Ledger for Reference {
    type Fault = Rejection;

    fn revision(&self) -> Revision {
        self.next()
    }

    fn cluster_version(&self) -> model::ClusterVersion {
        model::ClusterVersion::default()
    }

    fn get(&self, key: &[u8]) -> ReferenceResult<Option<KeyValue>> {
        Ok(self.now(key))
    }

    fn contenders(&mut self, prefix: &Bytes) -> ReferenceResult<&WaitQueue> {
        self.queue = WaitQueue::default();
        for kv in self.live(&KeyRange::prefix(prefix.clone()), Revision::new(i64::MAX)) {
            self.queue.join(&kv);
        }
        Ok(&self.queue)
    }

    fn available_messages(
        &mut self,
        messages: &Bytes,
        holds: &Bytes,
    ) -> ReferenceResult<&WaitQueue> {
        let all = self.live(&KeyRange::prefix(messages.clone()), Revision::new(i64::MAX));
        self.queue = WaitQueue::default();
        for message in all {
            if self
                .now(&[holds, &message.key[messages.len()..]].concat())
                .is_none()
            {
                self.queue.join(&message);
            }
        }
        Ok(&self.queue)
    }

    fn has_reached(&self, prefix: &Bytes, weight: u64) -> ReferenceResult<bool> {
        let keys = self.live(&KeyRange::prefix(prefix.clone()), Revision::new(i64::MAX));
        let size = keys.iter().map(crate::DataSize::from_kv).sum();
        Ok(crate::price::read(size) >= weight)
    }

    fn permit_participation(&self, _: &[u8]) -> ReferenceResult<()> {
        Ok(())
    }

    fn lease_ttl(&self, id: LeaseId) -> Option<i64> {
        self.leases.get(&id).map(|lease| lease.0)
    }

    fn mark_as_timer(&mut self, id: LeaseId) {
        if let Some((ttl, checkpoint)) = self.leases.get_mut(&id) {
            *checkpoint = *ttl;
        }
    }

    fn put(&mut self, key: Bytes, value: Bytes, lease: LeaseId) -> ReferenceResult<()> {
        Self::put(
            self,
            &PutRequest {
                key,
                value,
                lease,
                ..PutRequest::default()
            },
        )
        .map(drop)
    }

    fn delete(&mut self, key: &Bytes) -> ReferenceResult<()> {
        Self::delete(
            self,
            &DeleteRequest {
                range: KeyRange::Single(key.clone()),
                prev_kv: false,
            },
        )
        .map(drop)
    }

    fn time_ms(&self) -> u64 {
        0
    }

    fn grant_lease(&mut self, id: LeaseId, ttl: i64, key: Option<&Bytes>) {
        self.leases.insert(id, (ttl, 0));
        self.bound.extend(key.map(|key| (key.clone(), id)));
    }

    fn ends_with(&self, id: LeaseId, keys: &[Bytes]) -> bool {
        keys.iter().any(|key| self.bound.get(key) == Some(&id))
    }

    fn read(
        &self,
        range: &KeyRange,
        limit: usize,
        bytes_max: usize,
    ) -> ReferenceResult<Vec<KeyValue>> {
        let mut bytes = 0;
        let fits = |kv: &KeyValue| {
            let fits = bytes <= bytes_max;
            bytes += kv.value.len();
            fits
        };
        Ok(self
            .live(range, Revision::new(i64::MAX))
            .into_iter()
            .take(limit)
            .take_while(fits)
            .collect())
    }

    fn has_written(&self, key: &Bytes) -> bool {
        self.is_written_now(key)
    }

    fn has_space(&self) -> bool {
        true
    }
}

//! Serves reads from any number of threads. Reads run concurrently with the state machine and its
//! jobs, and don't wait for them to finish.
//!
//! Each read sees one complete revision, and may have to go to disk. Reads are local, so the caller
//! must first make sure that the state is fresh enough.
//!
//! Once the state machine [installs](crate::Machine::install) a new state, the next read sees that
//! state. The revision never goes backward from earlier reads.

use std::any::{Any, TypeId};
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use bytes::Bytes;
use model::{
    Alarm, AuthVersion, Change, ClusterVersion, Command, EffectivePermissions, Event, Identity,
    KeyRange, KeyValue, LeaseId, LogId, LogIndex, MemberId, Op, RangeRequest, RangeResponse,
    Rejection, Revision, SortTarget, Succession, TxnRequest, TxnResponse,
};
use recipes::InUse;

use crate::access::{self, Caller, LeaseAction};
use crate::apply::txn;
use crate::apply::wait_queue_summaries::Front;
use crate::apply::write_batch::WriteBatch;
use crate::layers::{ReadView, Shared};
use crate::metadata::auth::Auth;
use crate::metadata::lease::LeaseInfo;
use crate::metadata::quota_accounts::QuotaAccount;
use crate::metadata::revision_gaps::RevisionGaps;
use crate::metadata::{Metadata, alarm, cluster_record, downgrade};
use crate::meter::Meter;
use crate::read::abandon::CallerView;
use crate::read::hash::{self, HashKv};
use crate::read::page::{self, Page, PageBounds};
use crate::read::page_cache::{Topic, Totals};
use crate::read::range::{Keys, KeysAt, PageEnd, ReadBounds};
use crate::read::{descending, estimate, history, revision_order};
use crate::snapshot::export::Export;
use crate::{DataSize, Fault, ReadError, TableCounts};

/// A handle for reading the state. It's cheap to clone.
#[derive(Clone)]
pub struct Reader {
    shared: Arc<ArcSwap<Shared>>,
    caller: Option<Weak<()>>,
}

/// The size of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizes {
    /// The bytes on disk plus the unflushed bytes in memory.
    pub total: u64,
    /// The size of the live keys and values, in bytes. This never exceeds `total`, although the
    /// actual size on disk can be smaller because keys share their prefixes there.
    pub in_use: u64,
}

impl Reader {
    pub(crate) const fn new(shared: Arc<ArcSwap<Shared>>) -> Self {
        Self {
            shared,
            caller: None,
        }
    }

    /// Returns a new reader and a token. Once the token is dropped, reading keys through that
    /// reader fails with [`Fault::Abandoned`]. This includes reads that are already in progress.
    #[must_use]
    pub fn for_caller(&self) -> (Self, Arc<()>) {
        let token = Arc::new(());
        (
            Self {
                shared: Arc::clone(&self.shared),
                caller: Some(Arc::downgrade(&token)),
            },
            token,
        )
    }

    /// Returns the cluster version as of the entries applied so far.
    #[must_use]
    pub fn cluster_version(&self) -> ClusterVersion {
        self.shared.load().cluster_version()
    }

    /// Returns the latest readable revision.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.shared.load().revision()
    }

    /// Returns the oldest readable revision, or zero if the store has never been compacted.
    #[must_use]
    pub fn compact_revision(&self) -> Revision {
        self.shared.load().compact_revision()
    }

    /// Returns the revision up to which compacted data has been physically removed from the store.
    #[must_use]
    pub fn cleaned_revision(&self) -> Revision {
        self.shared.load().cleaned_revision()
    }

    /// Returns how many compacted versions have been removed since the store was opened.
    #[must_use]
    pub fn reclaimed_versions(&self) -> u64 {
        self.shared.load().reclaimed()
    }

    /// Returns the last log entry whose effects are visible to reads.
    #[must_use]
    pub fn applied(&self) -> Option<LogId> {
        self.shared.load().applied()
    }

    /// Reads a range of keys.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::FutureRevision`] or [`Rejection::Compacted`] if the revision isn't
    /// available, in which case the caller should ask for a different one. A fault means that the
    /// store is unreadable and the process must exit.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse, ReadError> {
        self.range_up_to(request, usize::MAX)
    }

    /// Reads a range of keys, using at most `bytes_max` bytes of memory for the response.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::FutureRevision`] or [`Rejection::Compacted`] if the revision isn't
    /// available, in which case the caller should ask for a different one. A fault means that the
    /// store is unreadable and the process must exit.
    ///
    /// Returns [`Rejection::TooLarge`] if the response would exceed `bytes_max`. Read a smaller
    /// range instead.
    pub fn range_up_to(
        &self,
        request: &RangeRequest,
        bytes_max: usize,
    ) -> Result<RangeResponse, ReadError> {
        let response = self.bounded_range(request, ReadBounds::up_to(bytes_max))?;
        Ok(response.expect("there is no bound"))
    }

    /// Reads a range of keys, or returns `None` if that would cost more than reading `keys_max`
    /// keys. This is meant for callers that can't block for long.
    ///
    /// Each KiB in a key-value pair counts as one extra key.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::FutureRevision`] or [`Rejection::Compacted`] if the revision isn't
    /// available, in which case the caller should ask for a different one. A fault means that the
    /// store is unreadable and the process must exit.
    pub fn range_within(
        &self,
        request: &RangeRequest,
        keys_max: usize,
    ) -> Result<Option<RangeResponse>, ReadError> {
        let bounds = ReadBounds {
            cost_max: keys_max,
            ..ReadBounds::up_to(usize::MAX)
        };
        self.bounded_range(request, bounds)
    }

    fn bounded_range(
        &self,
        request: &RangeRequest,
        bounds: ReadBounds,
    ) -> Result<Option<RangeResponse>, ReadError> {
        let view = self.view();
        let at = view.resolve(request.revision)?;
        let keys = KeysAt { view: &view, at };
        let is_page = request.limit > 0 && request.range.is_wide() && !request.count_only;
        if !is_page || request.stops_at_limit() {
            return keys.read(request, bounds);
        }
        match request.target {
            SortTarget::Key => descending::read(&keys, request, bounds),
            SortTarget::Create | SortTarget::Mod => revision_order::read(&keys, request, bounds),
            // A request can't say where such a page should start, so there's never a second one.
            SortTarget::Version | SortTarget::Value => keys.read(request, bounds),
        }
    }

    /// Returns the totals that were [cached](Self::cache_totals) for `range` at `revision`, if
    /// they're still there.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::FutureRevision`] or [`Rejection::Compacted`] if the revision isn't
    /// available, in which case the caller should ask for a different one.
    pub fn totals<T: Any + Send + Sync>(
        &self,
        range: &KeyRange,
        revision: Revision,
    ) -> Result<Option<Arc<T>>, Rejection> {
        let view = self.view();
        let at = view.resolve(revision)?;
        Ok(KeysAt { view: &view, at }.cached(Topic::Totals(TypeId::of::<T>()), range))
    }

    /// Caches the totals of `range` at revision `at` for later pages, and returns them. Nothing is
    /// cached if `at` is zero, since the latest revision may have changed in the meantime.
    pub fn cache_totals<T: Any + Send + Sync>(
        &self,
        range: &KeyRange,
        at: Revision,
        totals: Totals<T>,
    ) -> Arc<T> {
        let view = self.view();
        let keys = KeysAt { view: &view, at };
        let value = Arc::new(totals.value);
        if at > Revision::ZERO && keys.is_worth_caching(totals.keys) {
            let topic = Topic::Totals(TypeId::of::<T>());
            keys.cache(topic, range, Arc::clone(&value), totals.bytes);
        }
        value
    }

    /// Returns how many keys and events have been visited by lookups, scans, and counts since the
    /// store was opened.
    #[must_use]
    pub fn keys_read(&self) -> u64 {
        self.shared.load().keys_read.load(Ordering::Relaxed)
    }

    /// Reads the first [`Page`] of `range` at revision `requested`, where zero means the latest.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::FutureRevision`] or [`Rejection::Compacted`] if the revision isn't
    /// available, in which case the caller should ask for a different one. A fault means that the
    /// store is unreadable and the process must exit.
    pub fn page(
        &self,
        range: &KeyRange,
        requested: Revision,
        bounds: PageBounds,
    ) -> Result<Page, ReadError> {
        page::page(&self.view(), range, requested, bounds)
    }

    /// Counts the keys that follow a page at revision `at`. This is cheap if the page continues
    /// from another one that was counted here, however old the revision is.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::FutureRevision`] or [`Rejection::Compacted`] if the revision isn't
    /// available, in which case the caller should ask for a different one. A fault means that the
    /// store is unreadable and the process must exit.
    pub fn count_after(&self, page: PageEnd<'_>, at: Revision) -> Result<i64, ReadError> {
        let view = self.view();
        let at = view.resolve(at)?;
        let count = KeysAt { view: &view, at }.count_after(page, usize::MAX)?;
        Ok(count.expect("there is no bound"))
    }

    /// Estimates how many bytes a range read will retain. The estimate is zero for ranges of up to
    /// 1000 keys.
    #[must_use]
    pub fn estimate_range(&self, request: &RangeRequest) -> usize {
        estimate::range_bytes(request, self.size_within(&request.range))
    }

    /// Estimates the size of `range` without scanning it. The result may be too low by as much as
    /// 1000 keys and several MiB.
    #[must_use]
    pub fn size_within(&self, range: &KeyRange) -> DataSize {
        self.shared.load().key_counts.read().size_within(range)
    }

    /// Returns an upper bound on the size of `range` without scanning it. The result may be too
    /// high by as much as 1000 keys and several MiB.
    #[must_use]
    pub fn size_around(&self, range: &KeyRange) -> DataSize {
        self.shared.load().key_counts.read().size_around(range)
    }

    /// Returns the IDs of the leases that the cluster granted to itself.
    #[must_use]
    pub fn leases_of_the_cluster(&self) -> Vec<LeaseId> {
        self.shared.load().leases.read().internal_ids()
    }

    /// Returns the size of the data attached to a lease, or zero if the lease doesn't exist.
    #[must_use]
    pub fn size_on_lease(&self, id: LeaseId) -> DataSize {
        self.shared.load().leases.read().size(id)
    }

    /// Executes a read-only transaction at a single revision.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::FutureRevision`] or [`Rejection::Compacted`] if the revision isn't
    /// available, in which case the caller should ask for a different one. A fault means that the
    /// store is unreadable and the process must exit.
    ///
    /// Returns [`Rejection::TooLarge`] if the responses would exceed either `bytes_max` or their
    /// fixed size limit. In that case, the transaction needs to read less data.
    ///
    /// # Panics
    ///
    /// Panics if the transaction, or one nested in it, contains a write. The caller must check for
    /// this first.
    pub fn read_txn(
        &self,
        request: &TxnRequest,
        bytes_max: usize,
    ) -> Result<TxnResponse, ReadError> {
        assert!(
            only_reads(request),
            "a transaction that writes goes through the log"
        );
        let view = self.view();
        let meter = Meter::unlimited();
        let mut response =
            txn::execute_up_to(&mut WriteBatch::new(&view, &meter), request, bytes_max)?;
        if request.reads_past() {
            txn::read_past_ranges(&view, request, &mut response, bytes_max)?;
        }
        Ok(response)
    }

    /// Completes the response to a write transaction. The state machine skips range requests that
    /// ask for a specific revision, so we run those requests here. The whole response must fit in
    /// `bytes_max` bytes.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::TooLarge`] if the response doesn't fit, or [`Rejection::Compacted`] if
    /// a revision has been compacted in the meantime. There's no response in either case, even
    /// though the transaction's writes have taken effect. After a fault, the process must exit.
    pub fn read_past_ranges(
        &self,
        request: &TxnRequest,
        response: &mut TxnResponse,
        bytes_max: usize,
    ) -> Result<(), ReadError> {
        txn::read_past_ranges(&self.view(), request, response, bytes_max)
    }

    /// Reads a single key at `revision`, where zero means the latest.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::FutureRevision`] or [`Rejection::Compacted`] if the revision isn't
    /// available, in which case the caller should ask for a different one. A fault means that the
    /// store is unreadable and the process must exit.
    pub fn get_at(&self, key: &[u8], revision: Revision) -> Result<Option<KeyValue>, ReadError> {
        let view = self.view();
        let at = view.resolve(revision)?;
        Ok(view.get(&Bytes::copy_from_slice(key), at)?)
    }

    /// Returns the lease that `key` is currently attached to, or `LeaseId::NONE` if there isn't
    /// one.
    ///
    /// # Errors
    ///
    /// Fails if the store is unreadable or corrupt, in which case the process must exit.
    pub fn lease_of(&self, key: &[u8]) -> Result<LeaseId, ReadError> {
        Ok(self
            .get_at(key, Revision::ZERO)?
            .map_or(LeaseId::NONE, |kv| kv.lease))
    }

    /// Returns changes in ascending order, starting at revision `from`. The result is empty if
    /// `from` is past the latest revision.
    ///
    /// The keys and values are limited to `bytes_max` bytes in total, but a change is never split,
    /// and the first one is returned regardless of its size. An event only includes its key's
    /// previous version if the change is still in memory and that version hasn't been compacted.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::Compacted`] if `from` is older than the compact revision, or a fault if
    /// the store can't be read.
    pub fn changes(&self, from: Revision, bytes_max: usize) -> Result<Vec<Change>, ReadError> {
        let view = self.view();
        if from < view.compact_revision {
            return Err(Rejection::Compacted.into());
        }
        let mut changes = Vec::new();
        if from > view.revision {
            return Ok(changes);
        }
        let mut bytes = 0;
        for change in history::changes(&view, from) {
            let mut change = change?;
            if change.revision <= view.compact_revision {
                Arc::make_mut(&mut change.events)
                    .iter_mut()
                    .for_each(|event| event.previous = None);
            }
            bytes += change.events.iter().map(size_of_event).sum::<usize>();
            if bytes > bytes_max && !changes.is_empty() {
                break;
            }
            changes.push(change);
        }
        Ok(changes)
    }

    /// Computes a checksum of all the keys and their history up to `revision`, where zero means the
    /// latest.
    ///
    /// This is a full scan, which takes about a second per million versions and pins old tables on
    /// disk while it runs.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::FutureRevision`] or [`Rejection::Compacted`] if the revision isn't
    /// available, in which case the caller should ask for a different one. A fault means that the
    /// store is unreadable and the process must exit.
    pub fn hash_kv(&self, revision: Revision) -> Result<HashKv, ReadError> {
        hash::hash_kv(&self.view(), revision)
    }

    /// Computes [`Self::hash_kv`] along with a second checksum, which covers the keys returned by a
    /// range read at `revision`. The second checksum doesn't depend on the compact revision.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::FutureRevision`] or [`Rejection::Compacted`] if the revision isn't
    /// available, in which case the caller should ask for a different one. A fault means that the
    /// store is unreadable and the process must exit.
    pub fn hash_kv_and_live(&self, revision: Revision) -> Result<(HashKv, u32), ReadError> {
        let view = self.view();
        Ok((
            hash::hash_kv(&view, revision)?,
            hash::hash_live(&view, revision)?,
        ))
    }

    /// Computes a checksum of the entire state, including leases, metadata, and quotas.
    ///
    /// Two members' checksums can only be compared if both members have applied the same entries
    /// and aren't in the middle of applying more.
    ///
    /// # Errors
    ///
    /// Fails if the store is unreadable or corrupt, in which case the process must exit.
    pub fn hash(&self) -> Result<u32, Fault> {
        hash::hash_all(&self.shared.load())
    }

    /// Returns each lease's ID, its TTL, and its remaining TTL as of the last checkpoint. Both TTLs
    /// are in seconds, and the remaining TTL is zero if there's no checkpoint.
    #[must_use]
    pub fn leases(&self) -> Vec<(LeaseId, i64, i64)> {
        self.shared.load().leases.read().all()
    }

    /// Returns the number of sessions, locks, and elections in use.
    #[must_use]
    pub fn in_use(&self) -> InUse {
        self.shared.load().leases.read().in_use()
    }

    /// Returns the current state of a lease, or `None` if it doesn't exist.
    #[must_use]
    pub fn lease(&self, id: LeaseId) -> Option<LeaseInfo> {
        self.shared.load().leases.read().info(id)
    }

    /// Returns the name of the user or subject that owns a lease, but only if the lease has a key
    /// under `prefix`.
    #[must_use]
    pub fn lease_owner_name(&self, id: LeaseId, prefix: &Bytes) -> Option<String> {
        let shared = self.shared.load();
        let leases = shared.leases.read();
        let lease = leases.get(id)?;
        let name = lease.owner_name()?;
        let key = lease.keys.range::<Bytes, _>(prefix..).next()?;
        key.starts_with(prefix).then(|| name.to_owned())
    }

    /// Returns the index of the log entry that granted a lease, or `None` if the lease doesn't
    /// exist.
    ///
    /// The index distinguishes successive leases that have the same ID. It's zero if this member
    /// loaded the lease from its store or from a snapshot.
    #[must_use]
    pub fn lease_granted_at(&self, id: LeaseId) -> Option<LogIndex> {
        self.shared.load().leases.read().granted_at(id)
    }

    /// Returns a lease's TTL in seconds, or `None` if the lease doesn't exist.
    #[must_use]
    pub fn lease_ttl(&self, id: LeaseId) -> Option<i64> {
        self.shared.load().leases.read().ttl(id)
    }

    /// Calls `inspect` with the keys attached to a lease, or returns `None` if the lease doesn't
    /// exist.
    ///
    /// Keep `inspect` short, because the state machine can't change any lease while it runs.
    pub fn with_lease_keys<T>(
        &self,
        id: LeaseId,
        inspect: impl FnOnce(&BTreeSet<Bytes>) -> T,
    ) -> Option<T> {
        self.shared.load().leases.read().with_keys(id, inspect)
    }

    /// Runs the same permission check that the state machine runs before executing `command`.
    /// Recipes always pass.
    ///
    /// # Errors
    ///
    /// Returns the rejection that the state machine would return in the current state.
    pub fn permit(&self, identity: &Identity, command: &Command) -> Result<(), Rejection> {
        access::permit_command(
            &self.auth(),
            &self.shared.load().leases,
            identity,
            command,
            &Meter::unlimited(),
        )
    }

    /// Checks whether `identity` may renew a lease.
    ///
    /// The owner may renew the lease as long as they have permissions on the keys they attached.
    /// Anyone else may renew it if they're allowed to revoke it. The check passes if the lease
    /// doesn't exist.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::PermissionDenied`] if the keepalive should be rejected.
    pub fn permit_renewal(
        &self,
        id: LeaseId,
        identity: &Identity,
        permissions: &EffectivePermissions,
    ) -> Result<(), Rejection> {
        let leases = &self.shared.load().leases;
        Caller {
            identity,
            permissions,
        }
        .may(LeaseAction::Manage, id, leases, &Meter::unlimited())
    }

    /// If `identity` owns the lease, returns the first attached key that `permissions` doesn't
    /// cover. Such a key makes [`Self::permit_renewal`] fail.
    #[must_use]
    pub fn key_out_of_reach(
        &self,
        id: LeaseId,
        identity: &Identity,
        permissions: &EffectivePermissions,
    ) -> Option<Bytes> {
        let shared = self.shared.load();
        let leases = shared.leases.read();
        Caller {
            identity,
            permissions,
        }
        .key_out_of_reach(id, leases.get(id)?)
    }

    /// Returns `true` if another client owns the lease and also chose its ID.
    ///
    /// In that case, `identity` might be referring to an earlier lease with the same ID, which is
    /// now gone. We therefore don't let it renew or use this lease, whatever permissions it has.
    /// This is always `false` for the cluster itself and for anonymous clients.
    #[must_use]
    pub fn is_foreign(&self, id: LeaseId, identity: &Identity) -> bool {
        self.shared.load().leases.read().is_foreign(id, identity)
    }

    /// Returns `true` if the lease belongs to someone else and doesn't count against the limit for
    /// `identity`.
    #[must_use]
    pub fn needs_charge(&self, id: LeaseId, identity: &Identity) -> bool {
        self.shared.load().leases.read().needs_charge(id, identity)
    }

    /// Returns `true` if `key` is attached to the given lease.
    #[must_use]
    pub fn is_attached(&self, id: LeaseId, key: &[u8]) -> bool {
        self.shared.load().leases.read().has_key(id, key)
    }

    /// Returns when the contender with create revision `first` reached the head of the wait queue
    /// at `prefix`, in milliseconds since the Unix epoch.
    ///
    /// A member only knows this time if it has been running continuously since then.
    #[must_use]
    pub fn first_since(&self, prefix: &[u8], first: Revision) -> Option<u64> {
        self.shared
            .load()
            .wait_queue_summaries
            .first_since(prefix, first)
    }

    /// Returns `true` if `key` is known to be the oldest key under `prefix` at revision `at`, which
    /// must be readable.
    ///
    /// This doesn't read the store, so `false` is inconclusive.
    #[must_use]
    pub fn is_first_contender(&self, prefix: &[u8], key: &[u8], at: Revision) -> bool {
        let is_first = |front: &Front| Some(front.keys().next()? == key);
        self.shared
            .load()
            .wait_queue_summaries
            .with_front(prefix, at, is_first)
            == Some(true)
    }

    /// Returns `true` if the lease exists.
    #[must_use]
    pub fn has_lease(&self, id: LeaseId) -> bool {
        self.shared.load().leases.read().contains(id)
    }

    /// Returns `true` if authentication is enabled. This is called on every request.
    #[must_use]
    pub fn is_auth_enabled(&self) -> bool {
        self.shared.load().auth.load().is_enabled()
    }

    /// Returns the auth revision and whether authentication is enabled.
    #[must_use]
    pub fn auth_version(&self) -> AuthVersion {
        let shared = self.shared.load();
        let auth = shared.auth.load();
        AuthVersion {
            revision: auth.revision(),
            is_enabled: auth.is_enabled(),
        }
    }

    /// Returns the current users and roles.
    #[must_use]
    pub fn auth(&self) -> Arc<Auth> {
        self.shared.load().auth.load_full()
    }

    /// Returns a namespace's quota and usage, or `None` if it has no quota.
    #[must_use]
    pub fn quota_account(&self, namespace: &[u8]) -> Option<QuotaAccount> {
        self.shared.load().quota_accounts.read().get(namespace)
    }

    /// Returns each namespace that has a quota, along with its account. The list is sorted by name.
    #[must_use]
    pub fn quota_accounts(&self) -> Vec<(Bytes, QuotaAccount)> {
        self.shared
            .load()
            .quota_accounts
            .read()
            .all()
            .map(|(name, account)| (name.clone(), *account))
            .collect()
    }

    /// Returns the current metadata.
    #[must_use]
    pub fn metadata(&self) -> Arc<Metadata> {
        self.shared.load().metadata.load_full()
    }

    /// Returns an [`Export`] of the state as of the last completed flush, to send to another
    /// member.
    ///
    /// # Errors
    ///
    /// Fails if the store is unreadable or corrupt, in which case the process must exit.
    pub fn export(&self) -> Result<Export, Fault> {
        Export::new(&*self.shared.load().storage)
    }

    /// Returns the alarms, sorted by kind and then by member.
    ///
    /// # Errors
    ///
    /// Fails if a record can't be decoded. That means the store is corrupt, so the process must
    /// exit.
    pub fn alarms(&self) -> Result<Vec<Alarm>, Fault> {
        alarm::list(&self.metadata())
    }

    /// Returns the version that the cluster is downgrading to, or `None` if there's no downgrade.
    #[must_use]
    pub fn downgrade_target(&self) -> Option<Bytes> {
        downgrade::target(&self.metadata())
    }

    /// Returns the ID of the member called `name` if an operator has removed it. A removed member
    /// won't rejoin automatically.
    #[must_use]
    pub fn removed_member(&self, name: &str) -> Option<MemberId> {
        cluster_record::removed(&self.metadata(), name)
    }

    /// Returns the revisions that the cluster has skipped since it reached cluster version 2.
    #[must_use]
    pub fn revision_gaps(&self) -> RevisionGaps {
        RevisionGaps::read(&self.metadata())
    }

    /// Returns the key used to seal stream tickets, or `None` if the cluster doesn't have one.
    #[must_use]
    pub fn ticket_key(&self) -> Option<Bytes> {
        cluster_record::ticket_key(&self.metadata())
    }

    /// Returns the records of this cluster's predecessors.
    ///
    /// # Errors
    ///
    /// Fails if a record can't be decoded. That means the store is corrupt, so the process must
    /// exit.
    pub fn successions(&self) -> Result<Vec<Succession>, Fault> {
        cluster_record::successions(&self.metadata())
    }

    /// Returns the progress of the flush or cleanup that's currently writing to the store. This
    /// never blocks on the disk.
    #[must_use]
    pub fn write_step(&self) -> disk::Step {
        self.shared.load().storage.ingestion_step()
    }

    /// Returns `true` if any read or write has failed since the store was opened. If so, the store
    /// may be corrupt, which you can check with [`Self::examine`].
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.shared.load().storage.has_failed()
    }

    /// Checks for corruption by reading the entire store, but only if the store has failed in this
    /// process or an earlier one. This blocks on disk I/O.
    ///
    /// # Errors
    ///
    /// Returns [`Fault::CorruptFile`] or [`Fault::Storage`] if the store is corrupt and has to be
    /// replaced.
    pub fn examine(&self) -> Result<(), Fault> {
        self.shared.load_full().storage.examine()
    }

    /// Returns the size of the live keys and values in bytes, as counted by the quota.
    #[must_use]
    pub fn live_bytes(&self) -> u64 {
        self.shared.load().live_bytes()
    }

    /// Returns the size in bytes of the superseded keys and values that haven't been compacted yet.
    /// It's the same on every member.
    #[must_use]
    pub fn history_bytes(&self) -> u64 {
        self.shared.load().history_bytes()
    }

    /// Returns the revision to compact to if we want to keep the newest `bytes` of
    /// [history](Self::history_bytes), or slightly less. Returns `None` if the history already fits
    /// in `bytes`.
    pub(crate) fn revision_keeping(&self, bytes: u64) -> Option<Revision> {
        self.shared.load().history.lock().revision_keeping(bytes)
    }

    /// Returns the number of versions in the [history](Self::history_bytes).
    #[must_use]
    pub fn history_versions(&self) -> u64 {
        self.shared.load().history.lock().versions()
    }

    /// Works like [`Self::revision_keeping`], but counts versions instead of bytes.
    pub(crate) fn revision_keeping_versions(&self, versions: u64) -> Option<Revision> {
        let shared = self.shared.load();
        shared.history.lock().revision_keeping_versions(versions)
    }

    /// Returns the number of tables and runs in the store.
    #[must_use]
    pub fn table_counts(&self) -> TableCounts {
        self.shared.load().storage.table_counts()
    }

    /// Returns the space on the store's disk, or `None` if it's unknown.
    #[must_use]
    pub fn disk_space(&self) -> Option<disk::Space> {
        self.shared.load().storage.disk_space()
    }

    /// Frees the disk space used by deleted keys and by history that has been [cleaned
    /// up](Self::cleaned_revision).
    ///
    /// This only rewrites the parts of the store that would shrink substantially, and it doesn't
    /// block reads or writes.
    ///
    /// # Errors
    ///
    /// Fails if the storage runs into an error while merging tables, in which case the space may
    /// not have been freed. The caller should report the fault, and can try again later if it's
    /// [`Fault::NoSpace`].
    pub fn reclaim_space(&self) -> Result<(), Fault> {
        self.shared.load_full().reclaim_space()
    }

    /// Rewrites the entire store to make it as small as possible. The larger the store, the longer
    /// this takes, but it doesn't block reads or writes.
    ///
    /// # Errors
    ///
    /// Fails if the storage runs into an error while merging tables, in which case the space may
    /// not have been freed. The caller should report the fault, and can try again later if it's
    /// [`Fault::NoSpace`].
    pub fn compact_storage(&self) -> Result<(), Fault> {
        self.shared.load_full().merge(|storage| storage.compact())
    }

    /// Returns the approximate [weight](DataSize::weight) of the garbage, meaning the deleted keys
    /// and values that scans still have to skip.
    #[must_use]
    pub fn garbage(&self) -> i64 {
        self.shared.load().garbage.read().total()
    }

    /// Returns the [`Self::garbage`] within `range`, including the garbage from large range deletes
    /// that haven't been flushed yet.
    #[must_use]
    pub fn garbage_within(&self, range: &KeyRange) -> i64 {
        self.shared.load().garbage_within(range)
    }

    /// Returns `true` if scanning `range` at `revision` (zero for the latest) won't have to skip
    /// over much data.
    ///
    /// That's the case when there's little garbage and the scan doesn't need the stored history.
    /// Otherwise, setting a limit doesn't bound how long the scan takes.
    #[must_use]
    pub fn skips_little(&self, range: &KeyRange, revision: Revision) -> bool {
        let shared = self.shared.load();
        let needs_history = revision > Revision::ZERO && revision < shared.ceiling();
        !needs_history && shared.garbage_within(range) < shared.options.little_garbage
    }

    /// Removes the garbage from the store. This takes as long as rewriting all the live keys, but
    /// it doesn't block reads or writes.
    ///
    /// # Errors
    ///
    /// Fails if the storage runs into an error while merging tables, in which case the space may
    /// not have been freed. The caller should report the fault, and can try again later if it's
    /// [`Fault::NoSpace`].
    pub fn remove_garbage(&self) -> Result<(), Fault> {
        self.shared
            .load_full()
            .merge(|storage| storage.compact_first())
    }

    /// Returns the number of bytes in memory that are waiting to be flushed.
    #[must_use]
    pub fn unflushed_bytes(&self) -> usize {
        self.shared
            .load()
            .layers
            .load()
            .memtables()
            .map(|memtable| memtable.bytes())
            .sum()
    }

    /// Returns `true` if there's so much unflushed data that large writes should wait for the
    /// running flush to finish.
    ///
    /// This is always `false` if no flush is running, because the next flush won't start without
    /// another write.
    #[must_use]
    pub fn is_flush_behind(&self) -> bool {
        let shared = self.shared.load();
        let layers = shared.layers.load();
        let frozen = layers.frozen.as_ref();
        frozen.is_some_and(|frozen| shared.flush_limits.is_behind(&layers.active, frozen))
    }

    /// Returns the total size of the store and how much of it is in use.
    #[must_use]
    pub fn size(&self) -> Sizes {
        let shared = self.shared.load();
        let total = shared.storage.disk_bytes() + self.unflushed_bytes() as u64;
        let in_use = shared.live_bytes();
        Sizes {
            // Prefix sharing can make the size on disk smaller than `in_use`, but etcd's tools
            // expect the total to be at least as large.
            total: total.max(in_use),
            in_use,
        }
    }

    fn view(&self) -> ReadView {
        let mut view = ReadView::open(&self.shared.load());
        if let Some(caller) = &self.caller {
            view.store = Arc::new(CallerView {
                store: view.store,
                caller: Weak::clone(caller),
            });
        }
        view
    }
}

impl std::fmt::Debug for Reader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reader")
            .field("revision", &self.revision())
            .finish_non_exhaustive()
    }
}

fn only_reads(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).all(|op| match op {
        Op::Range(_) => true,
        Op::Txn(nested) => only_reads(nested),
        Op::Put(_) | Op::Delete(_) => false,
    })
}

fn size_of_event(event: &Event) -> usize {
    event.kv.key.len() + event.kv.value.len()
}

//! Implements the lease API.
//!
//! The state tells us whether a lease exists, but only the keeper on the leader knows its remaining
//! TTL. The methods here query that keeper, over the network if another member is the leader.

pub(crate) mod checkpoint_pace;
pub(crate) mod checkpoints;
pub(crate) mod keeper;
pub(crate) mod table;

use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use consensus::{Leadership, LeaseLifetime, NotLeading, PermissionCheck, in_own_task, uncancelled};
use model::{
    Command, Identity, KeyRange, KeyValue, LeaseId, LogIndex, MemberId, PermissionKind,
    RangeRequest, Rejection, Revision, namespace_of,
};
use recipes::Expect;
use recipes::session::OpenSession;
use recipes::{PutExpiring, PutExpiringOutcome};
use state::{LeaseInfo, Outcome};
use tokio::time::{Instant, timeout_at};

use crate::auth::may_list_keys;
use crate::error::{Error, Unavailable};
use crate::leases::keeper::KeeperHandle;
use crate::sub_handles::{AccessControl, Leases};

/// The longest TTL we allow, in seconds. This is etcd's `MaxLeaseTTL`:
/// <https://github.com/etcd-io/etcd/blob/main/server/lease/lessor.go>.
const LEASE_TTL_MAX: i64 = 9_000_000_000;

/// How many concurrent calls each tenant may make to ask the leader for remaining TTLs.
///
/// Every call uses one of a limited number of streams on the connection to the leader. Raft votes
/// need those streams too, so no tenant may take all of them.
pub(crate) const LIFETIME_CALLS_MAX: usize = 128;

/// How long to wait before retrying when the leader couldn't respond.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl Leases<'_> {
    /// Grants a lease and returns its ID and the granted TTL. If `id` is zero, an ID is generated.
    ///
    /// `ttl` is in seconds, and is raised to a minimum that's long enough to outlast an election.
    ///
    /// # Errors
    ///
    /// A rejection means that no lease was granted. Use a shorter TTL after
    /// [`model::Rejection::LeaseTtlTooLarge`], and a different ID after [`Rejection::LeaseExists`].
    ///
    /// On [`Error::Unavailable`], retry with backoff, keeping in mind that the write may still
    /// commit if `outcome_unknown()` is true. It may also commit after an [`Error::Fault`].
    pub async fn grant(
        self,
        identity: Identity,
        id: LeaseId,
        ttl: i64,
    ) -> Result<(Revision, LeaseId, i64), Error> {
        let ttl = self.granted_ttl(ttl)?;
        let is_chosen = id.is_some();
        let id = if is_chosen { id } else { self.new_id() };
        match self
            .handle
            .propose(identity, Command::LeaseGrant { id, ttl, is_chosen })
            .await?
        {
            (revision, Outcome::LeaseGranted { id, ttl }) => Ok((revision, id, ttl)),
            (_, other) => unreachable!("a lease grant had the outcome {other:?}"),
        }
    }

    /// Puts a key with a new lease of `ttl` seconds, provided that the key is in the expected
    /// state. Returns the store's revision, the granted TTL, and the outcome.
    ///
    /// # Errors
    ///
    /// Any rejection leaves the key unchanged. Use a shorter TTL after
    /// [`model::Rejection::LeaseTtlTooLarge`].
    ///
    /// On [`Error::Unavailable`], retry with backoff, keeping in mind that the write may still
    /// commit if `outcome_unknown()` is true. It may also commit after an [`Error::Fault`].
    pub async fn put_expiring(
        self,
        identity: Identity,
        key: Bytes,
        value: Bytes,
        ttl: i64,
        expect: Vec<Expect>,
    ) -> Result<(Revision, i64, PutExpiringOutcome), Error> {
        let lease = self.new_lease(ttl)?;
        let ttl = lease.ttl;
        match self
            .handle
            .run(
                identity,
                PutExpiring {
                    key,
                    value,
                    lease,
                    expect,
                },
            )
            .await?
        {
            (_, PutExpiringOutcome::LeaseExists) => Err(Rejection::LeaseExists.into()),
            (revision, outcome) => Ok((revision, ttl, outcome)),
        }
    }

    /// Returns the TTL that we actually grant when a client asks for `ttl`.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::LeaseTtlTooLarge`] if the client needs to ask for a shorter TTL.
    pub fn granted_ttl(self, ttl: i64) -> Result<i64, Rejection> {
        if ttl > LEASE_TTL_MAX {
            return Err(Rejection::LeaseTtlTooLarge);
        }
        Ok(ttl.max(self.handle.inner().config.lease_ttl_min()))
    }

    /// Generates a new lease ID.
    pub fn new_id(self) -> LeaseId {
        self.handle.context().proposer.ids().lease()
    }

    /// Revokes a lease and deletes its keys in a single revision. Returns the store's revision.
    ///
    /// # Errors
    ///
    /// A rejection means that nothing was revoked. In the case of [`Rejection::LeaseNotFound`], the
    /// lease is already gone or never existed.
    ///
    /// On [`Error::Unavailable`], retry with backoff, keeping in mind that the write may still
    /// commit if `outcome_unknown()` is true. It may also commit after an [`Error::Fault`].
    pub async fn revoke(self, identity: Identity, id: LeaseId) -> Result<Revision, Error> {
        let command = Command::LeaseRevoke {
            id,
            is_abandoned: false,
        };
        Ok(self.handle.propose(identity, command).await?.0)
    }

    /// Revokes a lease like [`Self::revoke`] does, on behalf of a client that has [lost the
    /// lease](model::LeaseEnd::Abandoned).
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::revoke`].
    pub async fn abandon(self, identity: Identity, id: LeaseId) -> Result<Revision, Error> {
        let command = Command::LeaseRevoke {
            id,
            is_abandoned: true,
        };
        Ok(self.handle.propose(identity, command).await?.0)
    }

    /// Renews a lease, if the client is allowed to.
    ///
    /// Returns the TTL in seconds, or `None` if the lease doesn't [exist for](Self::exists_for)
    /// this client.
    ///
    /// # Errors
    ///
    /// - [`Rejection::PermissionDenied`] if the client may not renew the lease.
    /// - [`Rejection::TooManyLeases`] if the lease belongs to another client and this client has
    ///   reached its own limit.
    /// - [`Unavailable`] if no leader answered in time. Retry, and don't treat the lease as
    ///   renewed.
    pub async fn keep_alive_for(
        self,
        identity: &Identity,
        id: LeaseId,
    ) -> Result<Option<i64>, Error> {
        if self.needs_charge(identity, id) {
            Box::pin(self.charge(identity, id)).await?;
        }
        // The keeper doesn't check permissions, so this member does.
        let here = |keeper: KeeperHandle| async move {
            let checked_at = self.applied();
            match self.is_renewable(identity, id) {
                Ok(true) => keeper.keep_alive(id, Some(checked_at)).await.map(Ok),
                refused => Ok(refused.map(|_| None)),
            }
        };
        // For anyone but root or the owner, permission depends on the lease's keys, so we can't
        // skip any entries that haven't been applied yet.
        let is_owner = |lease: LeaseInfo| identity.is_lease_owner(&lease.owner);
        let may_skip = || self.handle.is_root(identity) || self.info(id).is_some_and(is_owner);
        let caught_up_at = &OnceLock::new();
        let there = |leader| async move {
            let consensus = &self.handle.context().consensus;
            let checked_at = self.applied();
            let auth = self.handle.context().reader.auth_version();
            let check = if auth.is_enabled {
                // Try without catching up first, so that a follower's backlog doesn't cost its
                // clients their leases. We catch up before we report any kind of failure.
                if may_skip() && self.is_renewable(identity, id) == Ok(true) {
                    let check = PermissionCheck::Local {
                        checked_at,
                        auth_revision: auth.revision,
                    };
                    if let Ok(Some(ttl)) = consensus.renew_lease(leader, id, check).await {
                        return Ok(Ok(Some(ttl)));
                    }
                }
                let checked_at = Box::pin(self.catch_up_with(leader, caught_up_at)).await?;
                PermissionCheck::CaughtUp { checked_at }
            } else {
                PermissionCheck::Skipped
            };
            match self.is_renewable(identity, id) {
                Ok(true) => consensus.renew_lease(leader, id, check).await.map(Ok),
                refused => Ok(refused.map(|_| None)),
            }
        };
        let renewal = may_skip().then_some(id);
        Ok(self.query_lease_source(renewal, here, there).await??)
    }

    /// Catches up with `leader` unless `caught_up_at` is already set, and returns the applied index
    /// from that point.
    ///
    /// The leader only responds once it has applied that index. If the index went up with every
    /// retry, a leader that's slow to apply entries would never reach it.
    async fn catch_up_with(
        self,
        leader: MemberId,
        caught_up_at: &OnceLock<LogIndex>,
    ) -> Result<LogIndex, NotLeading> {
        if let Some(index) = caught_up_at.get() {
            return Ok(*index);
        }
        let consensus = &self.handle.context().consensus;
        let mut leadership = consensus.leadership();
        let replaced = leadership.wait_for(|known| *known != Leadership::Follower { leader });
        // We allow the full request timeout for catching up, rather than the shorter timeout for
        // calls to the leader. A member that's constantly a second behind must still be able to
        // renew leases.
        let deadline = Instant::now() + self.handle.inner().config.request_timeout();
        tokio::select! {
            biased;
            _ = replaced => return Err(NotLeading),
            read = consensus.read_index(deadline) => read.map_err(|_unconfirmed| NotLeading)?,
        }
        Ok(*caught_up_at.get_or_init(|| self.applied()))
    }

    /// Returns whether we have to charge this lease to the client before renewing it. We do if the
    /// client isn't root, the lease belongs to another client, and the lease doesn't count toward
    /// this client's limit yet.
    #[must_use]
    pub fn needs_charge(self, identity: &Identity, id: LeaseId) -> bool {
        !identity.user.is_empty()
            && self.handle.context().reader.needs_charge(id, identity)
            && !self.handle.is_root(identity)
    }

    /// Counts another client's lease toward the renewing client's limit.
    ///
    /// There's no dedicated command for this. Instead, we propose setting the lease's TTL to its
    /// current value, which charges the lease as a side effect. A missing lease or permission isn't
    /// an error here, since the renewal that follows will report it.
    async fn charge(self, identity: &Identity, id: LeaseId) -> Result<(), Error> {
        let is_renewable = self.is_renewable(identity, id) == Ok(true);
        let Some(ttl) = self
            .handle
            .context()
            .reader
            .lease_ttl(id)
            .filter(|_| is_renewable)
        else {
            return Ok(());
        };
        let renew = Command::LeaseTtl {
            id,
            ttl,
            may_shorten: false,
        };
        match self.handle.propose(identity.clone(), renew).await {
            Ok(_)
            | Err(Error::Rejected(Rejection::LeaseNotFound | Rejection::PermissionDenied)) => {
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Returns this member's applied index. Read it before checking permissions, and pass it as
    /// [`checked_at`](consensus::LeaseSource).
    fn applied(self) -> LogIndex {
        self.handle
            .context()
            .reader
            .applied()
            .map(|applied| applied.index)
            .unwrap_or_default()
    }

    /// Calls `inspect` if the lease exists in the local state.
    ///
    /// If another lease reuses the ID in the meantime, `inspect` may have seen data from both
    /// leases, so we call it again.
    pub fn with_lease<T>(self, id: LeaseId, inspect: impl Fn() -> Option<T>) -> Option<T> {
        let reader = &self.handle.context().reader;
        loop {
            let granted_at = reader.lease_granted_at(id)?;
            let seen = inspect();
            if reader.lease_granted_at(id) == Some(granted_at) {
                return seen;
            }
        }
    }

    /// Uses the local state to check whether the client may renew a lease.
    ///
    /// If the lease doesn't exist for the client, we return `false` regardless of the client's
    /// permissions, because an error would close its entire keepalive stream. While authentication
    /// is disabled, this member doesn't catch up first, so we let the leader decide whether the
    /// lease exists.
    fn is_renewable(self, identity: &Identity, id: LeaseId) -> Result<bool, Rejection> {
        let auth = self.handle.auth();
        // A waiting request renews its session long after its access token was verified, and the
        // issuer may have withdrawn the signing key since then.
        if AccessControl::is_withdrawn(identity) {
            return Err(Rejection::InvalidAuthToken);
        }
        let is_missing = if auth.is_enabled() {
            !self.exists_for(identity, id)
        } else {
            self.is_foreign(identity, id)
        };
        if is_missing {
            auth.current().current_permissions(identity)?;
            return self.deny_foreign_to_root(identity, id).map(|()| false);
        }
        auth.permit_renewal(identity, id).map(|()| true)
    }

    /// Returns an error if root asks for a foreign lease, since root must never be told that a live
    /// lease doesn't exist.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::PermissionDenied`] if the client is root and the lease is foreign to
    /// it. The caller must reject the request.
    pub fn deny_foreign_to_root(self, identity: &Identity, id: LeaseId) -> Result<(), Rejection> {
        if self.is_foreign(identity, id) && self.handle.is_root(identity) {
            return Err(Rejection::PermissionDenied);
        }
        Ok(())
    }

    /// Returns whether the lease is [foreign](state::Reader::is_foreign) to the client, according
    /// to the local state.
    #[must_use]
    pub fn is_foreign(self, identity: &Identity, id: LeaseId) -> bool {
        self.handle.context().reader.is_foreign(id, identity)
    }

    /// Returns whether the lease exists in the local state and isn't
    /// [foreign](state::Reader::is_foreign) to the client.
    #[must_use]
    pub fn exists_for(self, identity: &Identity, id: LeaseId) -> bool {
        let reader = &self.handle.context().reader;
        reader.has_lease(id) && !reader.is_foreign(id, identity)
    }

    /// Changes a lease's TTL, which also renews the lease.
    ///
    /// `ttl` is in seconds, and is raised to a minimum that's long enough to outlast an election.
    ///
    /// # Errors
    ///
    /// Use a shorter TTL after [`model::Rejection::LeaseTtlTooLarge`]. [`Rejection::LeaseNotFound`]
    /// means that the lease is gone and you'll need to grant a new one.
    ///
    /// On [`Error::Unavailable`], retry with backoff, keeping in mind that the write may still
    /// commit if `outcome_unknown()` is true. It may also commit after an [`Error::Fault`].
    pub async fn change_ttl(self, identity: Identity, id: LeaseId, ttl: i64) -> Result<(), Error> {
        let change = Command::LeaseTtl {
            id,
            ttl: self.granted_ttl(ttl)?,
            may_shorten: true,
        };
        self.handle.propose(identity, change).await.map(drop)
    }

    /// Works like [`Self::change_ttl`], but keeps the existing TTL if it's higher when the command
    /// is applied.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::change_ttl`].
    pub async fn raise_ttl(self, identity: Identity, id: LeaseId, ttl: i64) -> Result<(), Error> {
        let raise = Command::LeaseTtl {
            id,
            ttl: self.granted_ttl(ttl)?,
            may_shorten: false,
        };
        self.handle.propose(identity, raise).await.map(drop)
    }

    /// Returns a lease's details from the local state, or `None` if there's no such lease.
    #[must_use]
    pub fn info(self, id: LeaseId) -> Option<LeaseInfo> {
        self.handle.context().reader.lease(id)
    }

    /// Returns the name of the user or subject that owns a lease in the local state, but only if
    /// the lease has a key that starts with `prefix`.
    ///
    /// The caller must pass a prefix that the client is allowed to read. If the lease has expired
    /// or been revoked, its ID may belong to another tenant by now.
    #[must_use]
    pub fn owner_name(self, id: LeaseId, prefix: &Bytes) -> Option<String> {
        self.handle.context().reader.lease_owner_name(id, prefix)
    }

    /// Returns a lease's keys from the local state, in byte order. The list is empty if the lease
    /// doesn't exist.
    #[must_use]
    pub fn keys(self, id: LeaseId) -> Vec<Bytes> {
        self.handle
            .context()
            .reader
            .with_lease_keys(id, copied)
            .unwrap_or_default()
    }

    /// Returns whether the lease has a key that starts with `prefix`, according to the local state.
    #[must_use]
    pub fn has_key_below(self, id: LeaseId, prefix: &Bytes) -> bool {
        let is_below = |keys: &BTreeSet<Bytes>| {
            keys.range::<Bytes, _>(prefix..)
                .next()
                .is_some_and(|key| key.starts_with(prefix))
        };
        self.handle
            .context()
            .reader
            .with_lease_keys(id, is_below)
            .unwrap_or_default()
    }

    /// Returns whether the lease exists and `key` is either attached to it or doesn't exist. We
    /// accept a missing key because this member may not have applied the put yet.
    #[must_use]
    pub fn may_hold(self, id: LeaseId, key: &Bytes) -> bool {
        let reader = &self.handle.context().reader;
        let read_key = || reader.range(&RangeRequest::new(KeyRange::Single(key.clone())));
        reader.is_attached(id, key)
            || (reader.has_lease(id)
                && read_key().is_ok_and(|found| found.kvs.iter().all(|kv| kv.lease == id)))
    }

    /// Returns whether the lease is a [superseded](state::Reader::is_superseded) session.
    #[must_use]
    pub fn is_superseded(self, id: LeaseId) -> bool {
        self.handle.context().reader.is_superseded(id)
    }

    /// Returns whether the lease exists in the local state.
    #[must_use]
    pub fn exists(self, id: LeaseId) -> bool {
        self.handle.context().reader.has_lease(id)
    }

    /// Returns a lease's TTL in seconds from the local state, if the client is allowed to read it.
    #[must_use]
    pub fn ttl_for(self, identity: &Identity, id: LeaseId) -> Option<i64> {
        self.with_lease(id, || {
            self.permit_ttl(identity, id)
                .ok()
                .and(self.handle.context().reader.lease_ttl(id))
        })
    }

    /// Returns the TTL in seconds of a key's lease, if the key is still attached to that lease in
    /// the local state.
    #[must_use]
    pub fn ttl_of_key(self, kv: &KeyValue) -> Option<i64> {
        let reader = &self.handle.context().reader;
        self.with_lease(kv.lease, || {
            reader
                .lease_ttl(kv.lease)
                .filter(|_| reader.is_attached(kv.lease, &kv.key))
        })
    }

    /// Returns the remaining TTL of a key's lease, if the key is still attached to that lease in
    /// the local state.
    ///
    /// # Errors
    ///
    /// Returns [`Unavailable`] if no leader answered in time. Retry with backoff.
    pub async fn lifetime_of_key(
        self,
        kv: &KeyValue,
    ) -> Result<Option<LeaseLifetime>, Unavailable> {
        let checked_at = self.applied();
        if !self.handle.context().reader.is_attached(kv.lease, &kv.key) {
            return Ok(None);
        }
        let (namespace, _) = namespace_of(&kv.key).unwrap_or_default();
        Ok(self
            .lifetimes(namespace, &[kv.lease], checked_at)
            .await?
            .pop()
            .flatten())
    }

    /// Returns the remaining TTLs of the given leases, in the same order. An entry is `None` if the
    /// lease doesn't exist or the client may not read it.
    ///
    /// # Errors
    ///
    /// Returns [`Unavailable`] if no leader answered in time. Retry with backoff.
    pub async fn lifetimes_for(
        self,
        identity: &Identity,
        ids: &[LeaseId],
    ) -> Result<Vec<Option<LeaseLifetime>>, Unavailable> {
        self.handle.confirm_reads().await?;
        let checked_at = self.applied();
        let permitted = |id: &LeaseId| {
            if self.permit_ttl(identity, *id).is_ok() {
                *id
            } else {
                LeaseId::NONE
            }
        };
        self.lifetimes(
            identity.tenant().as_bytes(),
            &ids.iter().map(permitted).collect::<Vec<_>>(),
            checked_at,
        )
        .await
    }

    /// Returns the leases' remaining TTLs according to the leader's clock. The call is charged to
    /// `tenant`, which is either a tenant or a key's namespace.
    async fn lifetimes(
        self,
        tenant: &[u8],
        ids: &[LeaseId],
        checked_at: LogIndex,
    ) -> Result<Vec<Option<LeaseLifetime>>, Unavailable> {
        let consensus = &self.handle.context().consensus;
        let here = |keeper: KeeperHandle| async move {
            keeper.lifetimes(ids.to_vec(), Some(checked_at)).await
        };
        let there = |leader| {
            let inner = self.handle.inner();
            let consensus = consensus.clone();
            let ids = ids.to_vec();
            let calls = inner.lifetime_calls.get(tenant);
            let timeout = inner.config.timing().lease_grace();
            in_own_task(async move {
                let permit = calls.acquire_owned().await;
                // Keep the call running even if the client goes away. Canceling the call would
                // reset its stream, and too many resets would close our connection to the leader,
                // which all clients depend on.
                uncancelled(async move {
                    let _permit = permit;
                    consensus
                        .lease_lifetimes(leader, ids, checked_at, Instant::now() + timeout)
                        .await
                })
                .await
            })
        };
        self.query_lease_source(None, here, there).await
    }

    /// Returns a lease's remaining TTL, along with its attached keys if `with_keys` is set.
    ///
    /// Returns `None` if the lease doesn't exist, or if it belongs to another client and has no
    /// keys.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::PermissionDenied`] if the client asked for the keys but can't read all
    /// of them, or if it can neither renew the lease nor read any of its keys.
    ///
    /// [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read, so
    /// retry with backoff or on another member.
    pub async fn time_to_live(
        self,
        identity: &Identity,
        id: LeaseId,
        with_keys: bool,
    ) -> Result<Option<(LeaseLifetime, Vec<Bytes>)>, Error> {
        self.handle.confirm_reads().await?;
        let checked_at = self.applied();
        let Some(keys) = self.keys_for(identity, id, with_keys)? else {
            return Ok(None);
        };
        Ok(self
            .lifetimes(identity.tenant().as_bytes(), &[id], checked_at)
            .await?
            .pop()
            .flatten()
            .map(|lifetime| (lifetime, keys)))
    }

    /// Performs the local half of [`Self::time_to_live`], which is checking permissions and listing
    /// the keys.
    fn keys_for(
        self,
        identity: &Identity,
        id: LeaseId,
        with_keys: bool,
    ) -> Result<Option<Vec<Bytes>>, Rejection> {
        let reader = &self.handle.context().reader;
        let Some(is_empty) = reader.with_lease_keys(id, BTreeSet::is_empty) else {
            return Ok(None);
        };
        // etcd clients read a key and then its lease's TTL. If the key is gone by then, they expect
        // to see an expired lease rather than a permission error.
        if is_empty && self.permit_ttl(identity, id) == Err(Rejection::PermissionDenied) {
            return Ok(None);
        }
        if !with_keys {
            return self.permit_ttl(identity, id).map(|()| Some(Vec::new()));
        }
        let auth = self.handle.auth().current();
        let permissions = auth.current_permissions(identity)?;
        let keys = reader
            .with_lease_keys(id, |keys| {
                may_list_keys(permissions, id, keys).map(|()| copied(keys))
            })
            .transpose()?;
        // The last key may have been deleted since we checked.
        Ok(keys.filter(|keys| {
            !keys.is_empty() || self.permit_ttl(identity, id) != Err(Rejection::PermissionDenied)
        }))
    }

    /// Uses the local state to check that the client may read a lease's TTL.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::PermissionDenied`] if the lease has an owner and the client can neither
    /// renew the lease nor read any of its keys.
    fn permit_ttl(self, identity: &Identity, id: LeaseId) -> Result<(), Rejection> {
        let auth = self.handle.auth().current();
        let permissions = auth.current_permissions(identity)?;
        let is_hidden = |keys: &BTreeSet<Bytes>| {
            keys.is_empty()
                || permissions
                    .may_with_any(PermissionKind::Read, keys)
                    .is_err()
        };
        let needs_renewal = !permissions.is_all()
            && self
                .handle
                .context()
                .reader
                .with_lease_keys(id, is_hidden)
                .unwrap_or_default()
            && self.info(id).is_some_and(|lease| !lease.owner.is_empty());
        if needs_renewal {
            self.handle.auth().permit_renewal(identity, id)
        } else {
            Ok(())
        }
    }

    /// Returns the IDs of all leases in the local state, in no particular order.
    #[must_use]
    pub fn list(self) -> Vec<LeaseId> {
        self.handle
            .context()
            .reader
            .leases()
            .into_iter()
            .map(|(id, ..)| id)
            .collect()
    }

    /// Queries the leader's keeper, using `here` if this member is the leader and `there` if it
    /// isn't.
    ///
    /// `there` waits for the leader for at most one election timeout. See
    /// [`consensus::Handle::query_as_leader`] for the meaning of `renewal`.
    async fn query_lease_source<T, Here, There>(
        self,
        renewal: Option<LeaseId>,
        here: impl Fn(KeeperHandle) -> Here,
        there: impl Fn(MemberId) -> There,
    ) -> Result<T, Unavailable>
    where
        Here: Future<Output = Result<T, Unavailable>>,
        There: Future<Output = Result<T, NotLeading>>,
    {
        let config = &self.handle.inner().config;
        let consensus = &self.handle.context().consensus;
        let begun = Instant::now();
        let deadline = begun + config.request_timeout();
        // If our disk has stalled, give up early so that the client can renew its lease on another
        // member.
        let gives_up = || {
            let now = Instant::now();
            now >= deadline
                || (now >= begun + config.election_timeout && consensus.is_stalled_follower())
        };
        let mut leadership = consensus.leadership();
        let mut leading = self.handle.inner().keeper.leading();
        loop {
            let mut known = *leadership.borrow_and_update();
            if known == Leadership::None
                && let Some(leader) = consensus.leader_during_stall()
            {
                known = Leadership::Follower { leader };
            }
            leading.mark_unchanged();
            let mut request = std::pin::pin!(async {
                match known {
                    Leadership::Follower { leader } => {
                        there(leader).await.map_err(Unavailable::from)
                    }
                    Leadership::Leader { .. } => {
                        consensus
                            .query_as_leader(renewal, || here(self.handle.inner().keeper.clone()))
                            .await
                    }
                    Leadership::None => Err(Unavailable::NoLeader),
                }
            });
            let reply = loop {
                let next_check = deadline.min(Instant::now() + config.election_timeout);
                match timeout_at(next_check, &mut request).await {
                    Ok(reply) => break reply,
                    Err(_elapsed) if gives_up() => return Err(Unavailable::Timeout),
                    Err(_elapsed) => {}
                }
            };
            match reply {
                Err(Unavailable::NoLeader) if !gives_up() => {}
                reply => return reply,
            }
            // Retry when the leadership changes, or when the keeper picks up that change slightly
            // later. We also need the timer, because the quorum can come back without either of
            // those happening.
            tokio::select! {
                biased;
                changed = leadership.changed() => changed.map_err(|_stopped| Unavailable::Stopped)?,
                changed = leading.changed() => changed.map_err(|_ended| Unavailable::Stopped)?,
                () = tokio::time::sleep(RETRY_INTERVAL) => {}
            }
        }
    }

    /// Prepares a lease for a single delivery or delay.
    ///
    /// `ttl` is in seconds, and is raised to a minimum that's long enough to outlast an election.
    ///
    /// # Errors
    ///
    /// Returns [`model::Rejection::LeaseTtlTooLarge`] if the client needs to ask for a shorter TTL.
    pub fn new_lease(self, ttl: i64) -> Result<OpenSession, Error> {
        Ok(OpenSession {
            lease: self.new_id(),
            ttl: self.granted_ttl(ttl)?,
            record: None,
        })
    }
}

fn copied(keys: &BTreeSet<Bytes>) -> Vec<Bytes> {
    keys.iter().cloned().collect()
}

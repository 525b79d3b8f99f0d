//! Defines what a log entry contains: a command, who proposed it, and any values that must be
//! decided up front because the state machine isn't allowed to choose them.

use std::borrow::Cow;
use std::fmt::Write;
use std::sync::Arc;

use bytes::Bytes;

use crate::grant::{DIGEST_DIGITS, TENANT_DIGITS};
use crate::{
    AlarmChange, AuthCommand, ClusterRecord, ClusterVersion, DeleteRequest, Grant, LeaseId,
    PutRequest, Revision, SetQuota, TxnRequest,
};

/// A change to the replicated state.
///
/// Never redefine an existing variant. If you need different behavior, add a new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Writes a key.
    Put(PutRequest),
    /// Deletes a range of keys.
    Delete(DeleteRequest),
    /// Runs a transaction.
    Txn(TxnRequest),
    /// Discards the versions that were superseded at or before a revision.
    Compact {
        /// The revision to compact to, which remains readable.
        revision: Revision,
    },
    /// Creates a lease.
    LeaseGrant {
        /// The new lease's ID, which must not be zero.
        id: LeaseId,
        /// The TTL in seconds.
        ttl: i64,
        /// Whether the client chose the ID. If so, the ID may previously have belonged to a lease
        /// that expired or was revoked.
        is_chosen: bool,
    },
    /// Sets a lease's TTL and restarts its countdown.
    LeaseTtl {
        /// The lease to update.
        id: LeaseId,
        /// The new TTL in seconds.
        ttl: i64,
        /// Whether the TTL may decrease. If not, the lease keeps the higher of the two TTLs. That
        /// way, a delayed keepalive can't make the lease expire earlier than its client expects.
        may_shorten: bool,
    },
    /// Revokes a lease and deletes all of its keys in a single revision.
    LeaseRevoke {
        /// The lease to revoke.
        id: LeaseId,
        /// Whether the cause is [`LeaseEnd::Abandoned`].
        is_abandoned: bool,
    },
    /// Removes an expired lease and deletes all of its keys in a single revision.
    LeaseExpire {
        /// The lease that expired.
        id: LeaseId,
        /// The lease's [owner](Identity::lease_owner). This keeps us from expiring a later lease
        /// that has the same ID but a different owner.
        owner: String,
    },
    /// Persists the remaining TTLs of leases, so that the next leader can resume their countdowns.
    LeaseCheckpoint(Vec<LeaseCheckpoint>),
    /// Runs a coordination recipe. The bytes are encoded by the `recipes` crate.
    Recipe(Bytes),
    /// Runs a command only if certain claims are held.
    ///
    /// The claims are checked as part of the same log entry. If any of them isn't held, the command
    /// fails with [`Rejection::ClaimNotHeld`](crate::Rejection::ClaimNotHeld).
    Guarded {
        /// The claims that must be held, as encoded by the `recipes` crate.
        guards: Bytes,
        /// The command to run, which can't be guarded itself.
        command: Box<Self>,
    },
    /// Raises or clears an alarm.
    Alarm(AlarmChange),
    /// Announces or cancels a cluster downgrade.
    Downgrade {
        /// The target version as text, or `None` to cancel the downgrade.
        target: Option<Bytes>,
    },
    /// Stores a record about the cluster itself.
    Cluster(ClusterRecord),
    /// Modifies the auth store.
    Auth(AuthCommand),
    /// Sets or removes a namespace's quota.
    SetQuota(SetQuota),
    /// Raises the cluster version, or does nothing if the cluster is already at that version.
    RaiseClusterVersion(ClusterVersion),
}

/// The reason a lease ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseEnd {
    /// A client revoked the lease.
    Closed,
    /// The lease's own client revoked it because no keepalive succeeded before the client's
    /// deadline, or a successor revoked it because the client's process had died.
    Abandoned,
    /// No keepalive arrived within the TTL.
    Expired,
}

impl LeaseEnd {
    /// Returns `true` if the lease was lost rather than deliberately closed.
    #[must_use]
    pub const fn is_lost(self) -> bool {
        !matches!(self, Self::Closed)
    }
}

/// A record of how much time a lease has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseCheckpoint {
    /// The ID of the lease.
    pub id: LeaseId,
    /// The remaining TTL in seconds, or 0 for the full TTL.
    pub remaining: i64,
}

/// The identity that a command runs as. The default is an unauthenticated client.
///
/// Clients are authenticated at the client port, but their commands are authorized when they're
/// applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The user's name, or an empty string for an anonymous client.
    pub user: String,
    /// The auth store's revision when the user authenticated or the service token was created. This
    /// is 0 for anonymous clients and for tokens from external issuers.
    pub auth_revision: u64,
    /// The permissions of an access token, or `None` for a user, whose permissions are in the auth
    /// store.
    ///
    /// A token's subject isn't a user in the auth store. When this is set, [`Self::user`] holds the
    /// token's issuer and subject.
    pub grant: Option<Arc<Grant>>,
    /// The name of the user's [tenant](Self::tenant), if the member has set one. It isn't written
    /// to the log.
    pub user_tenant: Option<String>,
    /// Whether the identity comes from a login that no leader has confirmed. Such an identity never
    /// reaches the log.
    pub is_read_only: bool,
}

/// The special value of [`Identity::auth_revision`] that stands for the cluster itself. A real auth
/// store can never reach this revision.
const OF_THE_CLUSTER: u64 = u64::MAX;

/// The maximum number of decimal digits in an auth revision.
const REVISION_DIGITS_MAX: usize = 20;

impl Identity {
    /// Returns the cluster's own identity, which has every permission and is never assigned to a
    /// client.
    ///
    /// The cluster uses this identity to expire leases, to compact automatically, and to release
    /// claims left behind by a disconnected client.
    #[must_use]
    pub const fn cluster() -> Self {
        Self {
            user: String::new(),
            auth_revision: OF_THE_CLUSTER,
            grant: None,
            user_tenant: None,
            is_read_only: false,
        }
    }

    /// Creates the identity of a user who authenticated when the auth store was at `auth_revision`.
    #[must_use]
    pub const fn from_user(name: String, auth_revision: u64) -> Self {
        Self {
            user: name,
            auth_revision,
            grant: None,
            user_tenant: None,
            is_read_only: false,
        }
    }

    /// Creates the identity of an access token's subject.
    #[must_use]
    pub const fn from_subject(name: String, grant: Arc<Grant>) -> Self {
        Self {
            user: name,
            auth_revision: 0,
            grant: Some(grant),
            user_tenant: None,
            is_read_only: false,
        }
    }

    /// Returns the same user with its [tenant](Self::tenant) set. All of the user's logins from
    /// auth revision `since` onward share that tenant.
    #[must_use]
    pub fn with_logins_since(self, since: u64) -> Self {
        // This runs on every request, so we preallocate. `format!` would reallocate several times.
        let mut tenant = String::with_capacity(REVISION_DIGITS_MAX + 1 + self.user.len());
        write!(tenant, "{since}:{}", self.user).expect("a string takes any text");
        Self {
            user_tenant: Some(tenant),
            ..self
        }
    }

    /// Returns the key used to track the permits and limits that this client shares with others.
    ///
    /// Each user is its own tenant. Subjects belong to the same tenant if they have the same issuer
    /// and their permissions are in the same namespaces, because a single client can obtain tokens
    /// for many subjects.
    #[must_use]
    pub fn tenant(&self) -> &str {
        let of_grant = self
            .grant
            .as_ref()
            .and_then(|grant| grant.tenant.as_deref());
        of_grant
            .or(self.user_tenant.as_deref())
            .unwrap_or(&self.user)
    }

    /// Returns the key used to track this client's own limits, which aren't shared with the rest of
    /// its tenant.
    #[must_use]
    pub fn client(&self) -> Cow<'_, str> {
        if self.grant.is_some() {
            self.owner()
        } else {
            Cow::Borrowed(self.tenant())
        }
    }

    /// Extracts the user or subject name from a [client](Self::client) name.
    #[must_use]
    pub fn name_in(client: &str) -> &str {
        client
            .strip_prefix('\0')
            .or_else(|| Some(client.split_once(':')?.1))
            .unwrap_or(client)
    }

    /// Returns the owner name for stored responses. A subject's name is prefixed with a marker so
    /// that it can't collide with an identical user name.
    #[must_use]
    pub fn owner(&self) -> Cow<'_, str> {
        if self.grant.is_some() {
            ["\0", &self.user].concat().into()
        } else {
            Cow::Borrowed(&self.user)
        }
    }

    /// Returns the owner name for the leases that this identity grants. For a subject, the name
    /// ends with hashes of the token's tenant and permissions.
    #[must_use]
    pub fn lease_owner(&self) -> Cow<'_, str> {
        match &self.grant {
            Some(grant) => ["\0", &self.user, grant.digest()].concat().into(),
            None => self.owner(),
        }
    }

    /// Returns `true` if `lease_owner` refers to this user or subject. For a subject, the
    /// permissions don't have to match.
    #[must_use]
    pub fn owns(&self, lease_owner: &str) -> bool {
        let digits = if self.grant.is_some() {
            DIGEST_DIGITS
        } else {
            0
        };
        self.after_owner(lease_owner)
            .is_some_and(|digest| digest.len() == digits)
    }

    /// Returns `true` if `lease_owner` is exactly this identity's [lease owner](Self::lease_owner)
    /// name. For a subject, the token's tenant and permissions must match too.
    #[must_use]
    pub fn is_lease_owner(&self, lease_owner: &str) -> bool {
        self.after_owner(lease_owner) == Some(self.grant.as_deref().map_or("", Grant::digest))
    }

    /// Strips [`Self::owner`] from the front of `name`. Every lease check calls this, so we avoid
    /// building the owner name.
    fn after_owner<'n>(&self, name: &'n str) -> Option<&'n str> {
        let marker = if self.grant.is_some() { "\0" } else { "" };
        name.strip_prefix(marker)?.strip_prefix(&self.user)
    }

    /// Extracts the [owner](Self::owner) from a [lease owner](Self::lease_owner) by stripping the
    /// token's hashes.
    #[must_use]
    pub fn owner_in(lease_owner: &str) -> &str {
        let digits = if lease_owner.starts_with('\0') {
            DIGEST_DIGITS
        } else {
            0
        };
        lease_owner
            .len()
            .checked_sub(digits)
            .and_then(|end| lease_owner.get(..end))
            .unwrap_or(lease_owner)
    }

    /// Extracts the [tenant](Self::tenant) identifier from a [lease owner](Self::lease_owner). The
    /// result is either a user name or a token's tenant hash.
    #[must_use]
    pub fn tenant_in(lease_owner: &str) -> &str {
        lease_owner[Self::owner_in(lease_owner).len()..]
            .get(..TENANT_DIGITS)
            .unwrap_or(lease_owner)
    }

    /// Returns `true` if this is a user in the auth store.
    #[must_use]
    pub const fn is_user(&self) -> bool {
        !self.user.is_empty() && self.grant.is_none()
    }

    /// Returns `true` if this is the cluster's own identity.
    #[must_use]
    pub fn is_cluster(&self) -> bool {
        self.user.is_empty() && self.auth_revision == OF_THE_CLUSTER
    }
}

/// A command, along with everything needed to apply it without a clock or randomness.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// An ID that's unique among this proposer's proposals.
    pub id: u64,
    /// The proposer's wall-clock time in Unix milliseconds. It's only used in records meant for
    /// people, and never to make decisions.
    pub proposed_at_ms: u64,
    /// The identity that the command runs as.
    pub identity: Identity,
    /// The command to apply.
    pub command: Command,
    /// The maximum amount of work that the command may do, in units of roughly 1 µs.
    ///
    /// If the command exceeds it, the state machine rejects the command with
    /// [`Rejection::OverBudget`](crate::Rejection::OverBudget). The budget only determines whether
    /// a command is applied, and never changes its effect.
    pub budget: u32,
}

impl Proposal {
    /// A [budget](Self::budget) that no command can exceed.
    pub const UNLIMITED: u32 = u32::MAX;
}

//! Content of a log entry: a command, its proposer, and all values that the state machine must not
//! choose itself.

use std::borrow::Cow;
use std::fmt::Write;
use std::sync::Arc;

use bytes::Bytes;

use crate::grant::{DIGEST_DIGITS, TENANT_DIGITS};
use crate::{
    AlarmChange, AuthCommand, ClusterRecord, ClusterVersion, DeleteRequest, Grant, LeaseId,
    PutRequest, Revision, SetQuota, TxnRequest,
};

/// A change of the replicated state. A changed behaviour arrives as a new variant, never as a new
/// meaning of an old one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Write a key.
    Put(PutRequest),
    /// Delete keys.
    Delete(DeleteRequest),
    /// A transaction.
    Txn(TxnRequest),
    /// Drop the versions that were superseded at or before this revision.
    Compact {
        /// The revision that stays readable.
        revision: Revision,
    },
    /// Create a lease.
    LeaseGrant {
        /// Non-zero.
        id: LeaseId,
        /// Seconds to live.
        ttl: i64,
        /// Whether a client chose the id. Then it can be the id of an ended lease.
        is_chosen: bool,
    },
    /// Change a lease's TTL and start its time again.
    LeaseTtl {
        /// The lease.
        id: LeaseId,
        /// Seconds to live.
        ttl: i64,
        /// Whether the TTL may fall. Otherwise a higher TTL stays, so that a late keepalive cannot
        /// end a lease before the deadline that its client has computed.
        may_shorten: bool,
    },
    /// End a lease: all its keys are deleted in one revision.
    LeaseRevoke {
        /// The lease.
        id: LeaseId,
        /// Whether the cause is [`LeaseEnd::Abandoned`].
        is_abandoned: bool,
    },
    /// End an expired lease, deleting all its keys in one revision.
    LeaseExpire {
        /// The lease.
        id: LeaseId,
        /// The [owner](Identity::lease_owner) of the lease. A later lease of another owner with the
        /// same id does not end.
        owner: String,
    },
    /// Save the remaining time to live of leases, so that the next leader continues with it.
    LeaseCheckpoint(Vec<LeaseCheckpoint>),
    /// A coordination recipe, in the encoding of the `recipes` crate.
    Recipe(Bytes),
    /// A command that is executed only while claims hold. The claims are checked in the same log
    /// entry; if one does not hold, the command is refused with
    /// [`Rejection::ClaimNotHeld`](crate::Rejection::ClaimNotHeld).
    Guarded {
        /// The claims, in the encoding of the `recipes` crate.
        guards: Bytes,
        /// The command; not itself guarded.
        command: Box<Self>,
    },
    /// Raise or end an alarm.
    Alarm(AlarmChange),
    /// Announce a downgrade of the cluster, or end it.
    Downgrade {
        /// The target version, as text; none ends the downgrade.
        target: Option<Bytes>,
    },
    /// Keep a note about the cluster itself.
    Cluster(ClusterRecord),
    /// Change users or roles, or enable or disable authentication.
    Auth(AuthCommand),
    /// Change the quota of a namespace.
    SetQuota(SetQuota),
    /// Raise the cluster to this version; no effect if it is there already.
    RaiseClusterVersion(ClusterVersion),
}

/// Why a lease ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseEnd {
    /// A client revoked it.
    Closed,
    /// Its client revoked it, because no keepalive had succeeded before the client's deadline.
    Abandoned,
    /// No keepalive arrived within its TTL.
    Expired,
}

impl LeaseEnd {
    /// Whether the client lost the lease, instead of closing it.
    #[must_use]
    pub const fn is_lost(self) -> bool {
        !matches!(self, Self::Closed)
    }
}

/// Remaining time to live of one lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseCheckpoint {
    /// The lease.
    pub id: LeaseId,
    /// Seconds left; zero means the full TTL.
    pub remaining: i64,
}

/// Identity on whose behalf a command is applied. The port for clients has authenticated it; its
/// permissions are checked when the command is applied. The default is a client without
/// authentication.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// User name; empty for an anonymous client.
    pub user: String,
    /// Revision of the auth store when the user was authenticated, or when the service token was
    /// created. 0 for an anonymous client, and for the token of an external issuer.
    pub auth_revision: u64,
    /// Rights from an access token. Its subject is no user of the auth store: [`Self::user`] names
    /// issuer and subject. `None` for users, whose rights are in the auth store.
    pub grant: Option<Arc<Grant>>,
    /// Name of a user's [tenant](Self::tenant), if the member has set one. It is not in the log.
    pub user_tenant: Option<String>,
    /// Whether it comes from a login that no leader has confirmed. It never reaches the log.
    pub is_read_only: bool,
}

/// Value of [`Identity::auth_revision`] for the cluster itself. No auth store reaches this
/// revision.
const OF_THE_CLUSTER: u64 = u64::MAX;

/// Maximum number of decimal digits of a revision of the auth store.
const REVISION_DIGITS_MAX: usize = 20;

impl Identity {
    /// The cluster itself, with all permissions. It expires leases, compacts automatically, and
    /// returns claims that a disconnected client left behind. No client gets this identity.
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

    /// A user of the auth store, authenticated at its revision `auth_revision`.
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

    /// The subject of an access token.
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

    /// The same user, as a [tenant](Self::tenant) of all its logins from the revision `since` of
    /// the auth store.
    #[must_use]
    pub fn with_logins_since(self, since: u64) -> Self {
        // Each request needs this name, and `format!` would grow it in steps.
        let mut tenant = String::with_capacity(REVISION_DIGITS_MAX + 1 + self.user.len());
        write!(tenant, "{since}:{}", self.user).expect("a string takes any text");
        Self {
            user_tenant: Some(tenant),
            ..self
        }
    }

    /// The name under which it shares permits and limits with other clients. A user is its own
    /// tenant. All subjects of one issuer with rights in the same namespaces are one tenant,
    /// because a client can get tokens for many subjects.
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

    /// The name under which it has the limits that it does not share with its tenant.
    #[must_use]
    pub fn client(&self) -> Cow<'_, str> {
        if self.grant.is_some() {
            self.owner()
        } else {
            Cow::Borrowed(self.tenant())
        }
    }

    /// The name of the user or the subject in the name of a [client](Self::client).
    #[must_use]
    pub fn name_in(client: &str) -> &str {
        client
            .strip_prefix('\0')
            .or_else(|| Some(client.split_once(':')?.1))
            .unwrap_or(client)
    }

    /// Its name as the owner of stored responses. A subject has a mark, because a user can have the
    /// same name.
    #[must_use]
    pub fn owner(&self) -> Cow<'_, str> {
        if self.grant.is_some() {
            format!("\0{}", self.user).into()
        } else {
            Cow::Borrowed(&self.user)
        }
    }

    /// Its name as the owner of a lease that it grants. For a subject, hashes of the token's tenant
    /// and rights follow.
    #[must_use]
    pub fn lease_owner(&self) -> Cow<'_, str> {
        match &self.grant {
            Some(grant) => format!("{}{}", self.owner(), grant.digest()).into(),
            None => self.owner(),
        }
    }

    /// Whether `lease_owner` is this user, or this subject with any rights.
    #[must_use]
    pub fn owns(&self, lease_owner: &str) -> bool {
        let digits = if self.grant.is_some() {
            DIGEST_DIGITS
        } else {
            0
        };
        lease_owner
            .strip_prefix(&*self.owner())
            .is_some_and(|digest| digest.len() == digits)
    }

    /// The [owner](Self::owner) in a [lease owner](Self::lease_owner), without the hashes of a
    /// token.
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

    /// A name for the [tenant](Self::tenant) of a [lease owner](Self::lease_owner): the user, or
    /// the hash of a token's tenant.
    #[must_use]
    pub fn tenant_in(lease_owner: &str) -> &str {
        lease_owner[Self::owner_in(lease_owner).len()..]
            .get(..TENANT_DIGITS)
            .unwrap_or(lease_owner)
    }

    /// Whether it is a user of the auth store.
    #[must_use]
    pub const fn is_user(&self) -> bool {
        !self.user.is_empty() && self.grant.is_none()
    }

    /// Whether it is the cluster itself.
    #[must_use]
    pub fn is_cluster(&self) -> bool {
        self.user.is_empty() && self.auth_revision == OF_THE_CLUSTER
    }
}

/// A command as proposed, with all that a member needs to apply it without a clock or randomness.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// Id of the proposal, unique for its proposer.
    pub id: u64,
    /// The proposer's wall clock in milliseconds since 1970. It is for records that people read,
    /// never for decisions.
    pub proposed_at_ms: u64,
    /// Identity on whose behalf the command runs.
    pub identity: Identity,
    /// The command.
    pub command: Command,
    /// The work that the command may cause, in units of about a microsecond. The state machine
    /// refuses more with [`Rejection::OverBudget`](crate::Rejection::OverBudget). A budget decides
    /// whether the command applies, never what it does.
    pub budget: u32,
}

impl Proposal {
    /// The [budget](Self::budget) that no command exceeds.
    pub const UNLIMITED: u32 = u32::MAX;
}

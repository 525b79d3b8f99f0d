//! Implements the auth store, which holds the users, the roles, and whether authentication is
//! enabled.
//!
//! The auth store follows etcd's rules. It's determined entirely by the log, and is stored as
//! [metadata](crate::Metadata). We precompute a user's permissions whenever the user or one of
//! their roles changes, so a check only takes one user lookup and one range lookup.
//!
//! Changes are executed in `auth_change.rs`, and commands are checked in `access/commands.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use model::{
    Access, EffectivePermissions, Identity, KeyRange, Permission, PermissionKind, PermissionKinds,
    ROOT, Rejection, ServiceToken, ServiceTokenId, namespace_of,
};
use recipes::session::SESSION_RECORDS;

use crate::Fault;
use crate::metadata::service_tokens::ServiceTokens;
use crate::metadata::{Metadata, auth_record};

/// The revision of an auth store that has never been modified.
const FIRST_REVISION: u64 = 1;

/// The cluster's users, roles, and service tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Auth {
    pub(crate) enabled: bool,
    /// Whether an operator has ever disabled authentication. This starts out false after an import
    /// from etcd.
    pub(super) was_disabled: bool,
    pub(crate) revision: u64,
    pub(crate) users: BTreeMap<String, Arc<User>>,
    pub(crate) roles: BTreeMap<String, Arc<Role>>,
    /// The service tokens, which are shared because every login clones the auth store.
    pub(super) service_tokens: Arc<ServiceTokens>,
}

/// A user in the auth store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    pub(crate) password: Option<Bytes>,
    pub(crate) roles: BTreeSet<String>,
    /// The union of the permissions of the user's roles, shared by all users with the same roles.
    pub(crate) permissions: Arc<EffectivePermissions>,
    /// The revision at which the user was added, which distinguishes them from a deleted user with
    /// the same name.
    pub(crate) added: u64,
    /// The revision at which the user was added or their password was last set. Earlier logins are
    /// invalid.
    pub(crate) since: u64,
}

/// A set of permissions, each identified by its key and range end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Role {
    pub(crate) permissions: BTreeMap<(Bytes, Bytes), Access>,
}

impl Default for Auth {
    fn default() -> Self {
        Self {
            enabled: false,
            was_disabled: false,
            revision: FIRST_REVISION,
            users: BTreeMap::new(),
            roles: BTreeMap::new(),
            service_tokens: Arc::default(),
        }
    }
}

impl Auth {
    pub(crate) fn load(metadata: &Metadata) -> Result<Self, Fault> {
        let mut auth = Self::default();
        if let Some(record) = metadata.get(auth_record::STORE) {
            (auth.enabled, auth.revision) = auth_record::decode_store(record)?;
        }
        auth.was_disabled = metadata.get(auth_record::DISABLED).is_some();
        for (name, record) in metadata.under(auth_record::ROLES) {
            let name = auth_record::decode_name(auth_record::ROLES, name)?;
            auth.roles
                .insert(name, Arc::new(auth_record::decode_role(record)?));
        }
        for (name, record) in metadata.under(auth_record::USERS) {
            let name = auth_record::decode_name(auth_record::USERS, name)?;
            auth.users
                .insert(name, Arc::new(auth_record::decode_user(record)?));
        }
        auth.refresh_permissions(|_, _| true);
        for (_, record) in metadata.under(auth_record::TOKENS) {
            let (revision, token) = auth_record::decode_token(record)?;
            Arc::make_mut(&mut auth.service_tokens).insert(revision, token);
        }
        Ok(auth)
    }

    /// Returns whether authentication is enabled, and therefore whether permissions are enforced.
    #[must_use]
    pub const fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Returns whether the root user exists and authentication is either enabled or was disabled by
    /// an operator.
    ///
    /// It isn't enough for root to exist, because any client can add a root user if the cluster is
    /// open or was imported from etcd.
    #[must_use]
    pub fn is_initialized(&self) -> bool {
        self.users.contains_key(ROOT) && (self.enabled || self.was_disabled)
    }

    /// Returns the auth store's revision, which counts the changes that can invalidate tokens.
    /// These are changes to users, roles, and service tokens, as well as disabling authentication.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the user with this name, if there is one.
    #[must_use]
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name).map(|user| &**user)
    }

    /// Returns the names of all users in sorted order.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        self.users.keys().map(String::as_str)
    }

    /// Returns the revision at which a user was added or their password was last set, or `None` if
    /// there's no such user.
    #[must_use]
    pub fn logins_since(&self, user: &str) -> Option<u64> {
        self.user(user).map(|user| user.since)
    }

    /// Returns whether a login at `auth_revision` is still valid. It's invalid if the user was
    /// created or their password was changed after that revision.
    #[must_use]
    pub fn is_login_current(&self, user: &str, auth_revision: u64) -> bool {
        self.logins_since(user)
            .is_some_and(|since| since <= auth_revision)
    }

    /// Returns the revision at which the identity's user was added, or zero if the identity isn't a
    /// user.
    pub(crate) fn added(&self, identity: &Identity) -> u64 {
        self.user(&identity.user)
            .filter(|_| identity.grant.is_none())
            .map_or(0, |user| user.added)
    }

    /// Returns the password hash of a user whose name is close to `name`, for use as a timing
    /// decoy.
    ///
    /// Verifying a password against this hash takes as long as a real user's login.
    #[must_use]
    pub fn decoy_password(&self, name: &str) -> Option<&Bytes> {
        let after = self
            .users
            .range::<str, _>((Bound::Included(name), Bound::Unbounded));
        after
            .chain(&self.users)
            .find_map(|(_, user)| user.password())
    }

    /// Returns the role with this name, if there is one.
    #[must_use]
    pub fn role(&self, name: &str) -> Option<&Role> {
        self.roles.get(name).map(|role| &**role)
    }

    /// Returns the names of all roles in sorted order.
    pub fn roles(&self) -> impl Iterator<Item = &str> {
        self.roles.keys().map(String::as_str)
    }

    /// Returns the revision at which a service token was created, along with its record.
    #[must_use]
    pub fn service_token(&self, id: ServiceTokenId) -> Option<(u64, &ServiceToken)> {
        self.service_tokens.get(id)
    }

    /// Returns all service tokens, sorted by ID. Expired tokens are listed until they're revoked.
    pub fn service_tokens(&self) -> impl Iterator<Item = &ServiceToken> {
        self.service_tokens.iter()
    }

    /// Checks that `identity` has the root role.
    ///
    /// As in etcd, we look up the role at the time of the check, so it doesn't matter what has
    /// changed since the user authenticated.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::UserNameEmpty`] if the request has no user, or
    /// [`Rejection::PermissionDenied`] if the user isn't root. The caller must then reject the
    /// request.
    pub fn permit_root(&self, identity: &Identity) -> Result<(), Rejection> {
        if self.current_permissions(identity)?.is_all() {
            Ok(())
        } else {
            Err(Rejection::PermissionDenied)
        }
    }

    /// Checks that `identity` is a user. Any user will do.
    ///
    /// # Errors
    ///
    /// Fails if the identity isn't a currently authenticated user. The caller must then reject the
    /// request with that error.
    pub fn permit_user(&self, identity: &Identity) -> Result<(), Rejection> {
        self.current_permissions(identity).map(drop)
    }

    /// Returns the permissions that `identity` has right now.
    ///
    /// Proposals, waiting requests, and streams can outlive changes to users and roles, which is
    /// why we look the permissions up again. An access token's subject gets the token's
    /// permissions. If authentication is disabled, everyone has all permissions unless their token
    /// has been revoked.
    ///
    /// # Errors
    ///
    /// - [`Rejection::UserNameEmpty`] if the identity has no user.
    /// - [`Rejection::PermissionDenied`] if the user has been deleted.
    /// - [`Rejection::InvalidAuthToken`] if the password has changed since the user authenticated,
    ///   or if the service token has been revoked.
    pub fn current_permissions<'a>(
        &'a self,
        identity: &'a Identity,
    ) -> Result<&'a EffectivePermissions, Rejection> {
        if identity.grant.is_some() && self.service_tokens.is_revoked(identity.auth_revision) {
            return Err(Rejection::InvalidAuthToken);
        }
        if !self.enabled || identity.is_cluster() {
            return Ok(EffectivePermissions::all());
        }
        if let Some(grant) = &identity.grant {
            return Ok(grant.permissions());
        }
        if identity.user.is_empty() {
            return Err(Rejection::UserNameEmpty);
        }
        let user = self
            .user(&identity.user)
            .ok_or(Rejection::PermissionDenied)?;
        if identity.auth_revision < user.since {
            Err(Rejection::InvalidAuthToken)
        } else {
            Ok(&user.permissions)
        }
    }

    /// Brings the permissions of the users that `is_stale` selects up to date. They're computed
    /// once for each set of roles, and only if no other user already has them.
    pub(super) fn refresh_permissions(&mut self, is_stale: impl Fn(&str, &User) -> bool) {
        let (stale, current): (Vec<_>, Vec<_>) = self
            .users
            .iter()
            .partition(|(name, user)| is_stale(name, user));
        let mut by_roles: BTreeMap<_, _> =
            stale.iter().map(|(_, user)| (&user.roles, None)).collect();
        for (_, user) in current {
            if let Some(shared) = by_roles.get_mut(&user.roles) {
                shared.get_or_insert_with(|| Arc::clone(&user.permissions));
            }
        }
        let refreshed: Vec<_> = stale
            .into_iter()
            .map(|(name, user)| {
                let shared = by_roles.entry(&user.roles).or_default();
                let permissions =
                    shared.get_or_insert_with(|| Arc::new(self.permissions_of(&user.roles)));
                let user = User {
                    permissions: Arc::clone(permissions),
                    ..User::clone(user)
                };
                (name.clone(), Arc::new(user))
            })
            .collect();
        self.users.extend(refreshed);
    }

    /// Returns the union of the given roles' permissions.
    fn permissions_of(&self, roles: &BTreeSet<String>) -> EffectivePermissions {
        const WRITE: PermissionKinds = PermissionKinds::from_kinds(&[PermissionKind::Write]);
        const READ: PermissionKinds = PermissionKinds::from_kinds(&[PermissionKind::Read]);
        let permissions = roles
            .iter()
            .filter_map(|role| self.role(role))
            .flat_map(Role::permissions);
        let granted = permissions.map(|Permission { access, range }| match access {
            Access::Read => (READ, range),
            Access::Write => (WRITE, range),
            Access::ReadWrite => (READ.and(WRITE), range),
        });
        let mut granted: Vec<_> = granted.collect();
        let writable = granted
            .iter()
            .filter(|(allowed, _)| allowed.has(PermissionKind::Write));
        let to_report: Vec<_> = writable
            .filter_map(|(_, range)| permissions_to_report(range.start()))
            .flatten()
            .collect();
        let to_reveal: Vec<_> = granted
            .iter()
            .filter(|(allowed, _)| allowed.has(PermissionKind::Read))
            .filter_map(|(_, range)| permission_to_reveal(range.start()))
            .collect();
        granted.extend(to_report);
        granted.extend(to_reveal);
        EffectivePermissions::new(roles.contains(ROOT), &granted)
    }
}

/// Returns the extra permissions implied by write access to a key in a configuration's `clients/`
/// directory. These permissions let a client submit reports there using its own sessions.
///
/// We don't grant direct write permission on sessions and reports, because the client could then
/// alter other clients' sessions and reports.
fn permissions_to_report(key: &Bytes) -> Option<[(PermissionKinds, KeyRange); 2]> {
    let (namespace, _) = namespace_of(key)?;
    let set = recipes::config::set_of_client_key(key)?;
    let below = |permission_kind, parts: &[&[u8]]| {
        (
            PermissionKinds::from_kinds(&[permission_kind]),
            KeyRange::prefix(parts.concat().into()),
        )
    };
    Some([
        below(PermissionKind::Acknowledge, &[set]),
        below(
            PermissionKind::Participate,
            &[b"/", namespace, SESSION_RECORDS.as_bytes()],
        ),
    ])
}

/// Returns the extra permission that a role gets when it's explicitly allowed to read a
/// configuration's `secrets/` directory.
///
/// Read access to a wider range doesn't imply this permission, so a role can be allowed to read the
/// values without the secrets.
fn permission_to_reveal(key: &Bytes) -> Option<(PermissionKinds, KeyRange)> {
    let set = recipes::config::set_of_secrets_folder(key)?;
    let keys = KeyRange::prefix(key.slice_ref(set));
    Some((PermissionKinds::from_kinds(&[PermissionKind::Reveal]), keys))
}

impl User {
    /// Returns the password hash, or `None` if the user can only authenticate with a certificate.
    #[must_use]
    pub const fn password(&self) -> Option<&Bytes> {
        self.password.as_ref()
    }

    /// Returns the names of the user's roles in sorted order.
    pub fn roles(&self) -> impl Iterator<Item = &str> {
        self.roles.iter().map(String::as_str)
    }

    /// Returns whether the user has been granted `role`.
    #[must_use]
    pub fn has_role(&self, role: &str) -> bool {
        self.roles.contains(role)
    }
}

impl Role {
    /// Returns the role's permissions, sorted by key.
    pub fn permissions(&self) -> impl Iterator<Item = Permission> {
        self.permissions
            .iter()
            .map(|((key, range_end), access)| Permission {
                access: *access,
                range: KeyRange::from_wire(key.clone(), range_end.clone()),
            })
    }
}

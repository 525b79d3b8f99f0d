//! Authenticates API requests, checks their permissions, and makes changes to users and roles.
//!
//! The `state` crate makes the decisions about users and roles as it applies the log. This module's
//! job is to turn tokens into users and passwords into hashes.

pub(crate) mod auth_config;
pub(crate) mod authentication;
mod initial_root;
pub(crate) mod jwt_tokens;
pub(crate) mod passwords;
pub(crate) mod service_tokens;
pub(crate) mod simple_tokens;
mod ticket_key;
pub(crate) mod verified_tokens;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::block_in_place;
use model::{
    AuthCommand, AuthVersion, Command, EffectivePermissions, Identity, KeyRange, LeaseId,
    Permission, PermissionKind, ROOT, Rejection, Revision,
};
use recipes::names::notified_session;
use state::{Auth, DataSize, User};
use tokio::time::{Instant, timeout};

use crate::auth::jwt_tokens::Jwt;
use crate::auth::passwords::LoginPriority;
use crate::auth::simple_tokens::SimpleTokens;
use crate::error::{Error, Unavailable};
use crate::metrics::IssuerHealth;
use crate::sub_handles::AccessControl;

/// The longest we'll spend catching up before rejecting a user.
const CATCH_UP_MAX: Duration = Duration::from_secs(2);

impl AccessControl<'_> {
    /// Returns the user that a login token belongs to, or the anonymous identity while
    /// authentication is disabled.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::InvalidAuthToken`] if the token is invalid or has expired. The client
    /// must authenticate again.
    pub async fn identify(self, token: Option<&str>) -> Result<Identity, Rejection> {
        let Some(token) = token.filter(|_| self.is_enabled()) else {
            return Ok(Identity::default());
        };
        let authentication = &self.handle.inner().authentication;
        let identity = match authentication.jwt_for(token) {
            Some(jwt) => self.identify_jwt(jwt, token).await,
            None => self.identify_simple(&authentication.simple, token).await,
        };
        identity.ok_or(Rejection::InvalidAuthToken)
    }

    async fn identify_jwt(self, tokens: &Jwt, token: &str) -> Option<Identity> {
        let identity = tokens.identity(token)?;
        // The member that signed the token may be ahead of us. In that case, our state could still
        // map this name to a user who has since been deleted.
        let is_behind = self.version().revision < identity.auth_revision;
        if is_behind && !self.catch_up().await {
            return None;
        }
        Some(Self::with_tenant(&self.current(), identity))
    }

    async fn identify_simple(self, tokens: &SimpleTokens, token: &str) -> Option<Identity> {
        let (user, login) = tokens.user(token).await?;
        // Check the login again, because the token table learns about a password change later than
        // the user store does.
        let auth = self.current();
        auth.is_login_current(&user, login).then(|| Identity {
            is_read_only: simple_tokens::is_local(token),
            ..Self::with_tenant(&auth, Identity::from_user(user, auth.revision()))
        })
    }

    /// Sets the identity's tenant name.
    ///
    /// The tenant name changes when the password changes or a new user takes the same username.
    /// That way, requests and connections from earlier logins don't count against the limits for
    /// current logins.
    fn with_tenant(auth: &Auth, identity: Identity) -> Identity {
        let since = auth
            .logins_since(&identity.user)
            .filter(|since| *since <= identity.auth_revision);
        identity.with_logins_since(since.unwrap_or_default())
    }

    /// Returns the user for a token that this member already knows, without waiting or verifying a
    /// signature.
    ///
    /// Only use the result to apply limits, never to grant access.
    #[must_use]
    pub fn cached_user(self, token: &str) -> Option<Identity> {
        let authentication = &self.handle.inner().authentication;
        let identity = match authentication.jwt_for(token) {
            Some(jwt) => jwt.cached_user(token),
            None => authentication.simple.cached_user(token),
        };
        identity.map(|identity| Self::with_tenant(&self.current(), identity))
    }

    /// Publishes the state of the external issuers to the metrics and the cluster's health report.
    pub fn report_issuers(self, health: IssuerHealth) {
        *self.handle.metrics().issuers.lock() = health;
    }

    /// Runs `check` against the local state. If it rejects a user, we catch up and run it once
    /// more, since the permission may have just been granted through another member.
    ///
    /// # Errors
    ///
    /// Returns the rejection from the last run of `check`, which the caller should use to reject
    /// the request.
    pub async fn with_catch_up<T>(
        self,
        identity: &Identity,
        check: impl Fn() -> Result<T, Rejection>,
    ) -> Result<T, Rejection> {
        match check() {
            Err(Rejection::PermissionDenied) if identity.is_user() => {}
            checked => return checked,
        }
        self.catch_up().await;
        check()
    }

    /// Checks the permissions for `command` before it's proposed. If the check fails, we catch up
    /// and try again before rejecting the command.
    pub(crate) async fn permit_command(
        self,
        identity: &Identity,
        command: &model::Command,
    ) -> Result<(), Rejection> {
        let reader = &self.handle.context().reader;
        if !self.is_enabled() || reader.permit(identity, command).is_ok() {
            return Ok(());
        }
        self.catch_up().await;
        reader.permit(identity, command)
    }

    /// Catches up and then checks that `identity` is root.
    ///
    /// Use this for operations that change the cluster without a permission check in the log. If
    /// this member can't catch up, it rejects everyone unless the leader confirms that
    /// authentication is disabled.
    ///
    /// # Errors
    ///
    /// Returns a rejection if the caller isn't root, in which case the request must be rejected.
    /// Returns [`Unavailable::NoLeader`] if the permissions can't be confirmed, in which case the
    /// caller should retry with backoff.
    pub async fn confirm_root(self, identity: &Identity) -> Result<(), Error> {
        self.permit_change(identity)?;
        let is_confirmed = self.catch_up().await || self.is_off_at_leader().await;
        self.permit_root(identity)?;
        if is_confirmed {
            Ok(())
        } else {
            Err(Unavailable::NoLeader.into())
        }
    }

    /// Rejects an identity that comes from a [local login](Self::authenticate_locally). Proposals
    /// already include this check.
    ///
    /// # Errors
    ///
    /// If there's a leader, returns [`Rejection::InvalidAuthToken`], and the client must
    /// authenticate again. Otherwise, returns [`Unavailable::NoLeader`], and the client should
    /// retry with backoff.
    pub fn permit_change(self, identity: &Identity) -> Result<(), Error> {
        self.handle.context().proposer.permit(identity)
    }

    /// Returns whether authentication is disabled both here and on the leader.
    ///
    /// This works even if this member has the wrong peer URL. Such a member doesn't receive any
    /// entries, but it can still ask the leader.
    async fn is_off_at_leader(self) -> bool {
        // The leader only answers anonymous keepalives while authentication is disabled. We can
        // therefore find out by sending one that doesn't renew any lease.
        !self.is_enabled()
            && Box::pin(
                self.handle
                    .leases()
                    .keep_alive_for(&Identity::default(), LeaseId::NONE),
            )
            .await
            .is_ok()
    }

    /// Waits until this member has applied every acknowledged change. Returns `false` if it gives
    /// up, for example because there's no quorum.
    pub async fn catch_up(self) -> bool {
        // Box the future, since it's large and rarely needed.
        matches!(
            Box::pin(timeout(CATCH_UP_MAX, self.handle.confirm_reads())).await,
            Ok(Ok(_))
        )
    }

    /// Returns the user named by a verified certificate's common name, or the anonymous identity
    /// while authentication is disabled.
    #[must_use]
    pub fn identify_certificate(self, common_name: &str) -> Identity {
        let auth = self.current();
        if auth.is_enabled() {
            Self::with_tenant(
                &auth,
                Identity::from_user(common_name.to_owned(), auth.revision()),
            )
        } else {
            Identity::default()
        }
    }

    /// Returns whether authentication is enabled, as of the last applied entry.
    #[must_use]
    pub fn is_enabled(self) -> bool {
        self.handle.context().reader.is_auth_enabled()
    }

    /// Checks that `identity` is root.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::UserNameEmpty`] if the client needs to authenticate, or
    /// [`Rejection::PermissionDenied`] if it isn't root and the request must be rejected.
    pub fn permit_root(self, identity: &Identity) -> Result<(), Rejection> {
        self.current().permit_root(identity)
    }

    /// Rejects a JWT that was issued before the latest change to users or roles, as etcd does.
    ///
    /// Call this at the start of a request. All later checks use the user's current permissions.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::AuthOldRevision`] if the token is out of date, or another rejection if
    /// there's no valid user. Either way, the client must authenticate again.
    pub fn permit_login(self, identity: &Identity) -> Result<(), Rejection> {
        let auth = self.current();
        let is_old =
            auth.is_enabled() && identity.is_user() && identity.auth_revision < auth.revision();
        if is_old && self.handle.inner().authentication.jwt.is_some() {
            return Err(Rejection::AuthOldRevision);
        }
        auth.permit_user(identity)
    }

    /// Checks that `identity` has a valid user, if authentication is enabled.
    ///
    /// # Errors
    ///
    /// Returns a rejection if authentication is enabled and there's no valid user. The client must
    /// authenticate.
    pub fn permit_user(self, identity: &Identity) -> Result<(), Rejection> {
        self.current().permit_user(identity)
    }

    /// Returns the version of this member's auth store.
    #[must_use]
    pub fn version(self) -> AuthVersion {
        self.handle.inner().context.reader.auth_version()
    }

    /// Returns whether the identity's access token has expired or been withdrawn.
    #[must_use]
    pub fn has_expired(self, identity: &Identity) -> bool {
        let expires_at_ms = identity
            .grant
            .as_ref()
            .and_then(|grant| grant.expires_at_ms());
        expires_at_ms.is_some_and(|end| end <= self.handle.wall_clock_ms())
    }

    /// Returns whether the issuer has withdrawn the key that signed the identity's access token.
    pub fn is_withdrawn(identity: &Identity) -> bool {
        identity
            .grant
            .as_ref()
            .and_then(|grant| grant.expires_at_ms())
            == Some(0)
    }

    /// Returns whether the identity's access token has expired but hasn't been withdrawn. In that
    /// case, the subject hasn't lost any permissions and may come back with a new token.
    pub fn has_only_expired(self, identity: &Identity) -> bool {
        self.has_expired(identity) && !Self::is_withdrawn(identity)
    }

    /// Checks that `identity` may read every key in `range`.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::UserNameEmpty`] or [`Rejection::InvalidAuthToken`] if the client needs
    /// to authenticate. Returns [`Rejection::PermissionDenied`] if it can't read the whole range,
    /// in which case the request must be rejected.
    pub fn permit_read(self, identity: &Identity, range: &KeyRange) -> Result<(), Rejection> {
        self.current()
            .current_permissions(identity)?
            .may(PermissionKind::Read, range)
    }

    /// Checks that `identity` has the given permission on at least one key in `range`.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::UserNameEmpty`] or [`Rejection::InvalidAuthToken`] if the client needs
    /// to authenticate. Returns [`Rejection::PermissionDenied`] if it lacks the permission, in
    /// which case the request must be rejected.
    pub fn permit_some(
        self,
        identity: &Identity,
        permission_kind: PermissionKind,
        range: &KeyRange,
    ) -> Result<(), Rejection> {
        self.current()
            .current_permissions(identity)?
            .may_with_some(permission_kind, range)
    }

    /// Lists the leases that `identity` may see. Other clients' leases are left out if they have no
    /// keys attached.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::UserNameEmpty`] or [`Rejection::InvalidAuthToken`] if the client needs
    /// to authenticate. Returns [`Rejection::PermissionDenied`] if it can't read all the attached
    /// keys, in which case the request must be rejected.
    pub fn leases_for(self, identity: &Identity) -> Result<Vec<LeaseId>, Rejection> {
        let auth = self.current();
        let leases = self.handle.leases();
        let permissions = auth.current_permissions(identity)?;
        // Skip the leases for stored responses. There are a lot of them, and clients can't use
        // them.
        let of_clients = || {
            leases
                .list()
                .into_iter()
                .filter(|id| !id.is_of_the_cluster())
        };
        if permissions.is_all() {
            return Ok(of_clients().collect());
        }
        let reader = &self.handle.context().reader;
        let may_list = |id| {
            let of_keys = |keys: &BTreeSet<Bytes>| {
                (!keys.is_empty()).then(|| may_list_keys(permissions, id, keys))
            };
            let is_own = || {
                leases
                    .info(id)
                    .is_some_and(|info| info.owner.is_empty() || identity.owns(&info.owner))
            };
            let checked = reader
                .with_lease_keys(id, of_keys)
                .flatten()
                .or_else(|| is_own().then_some(Ok(())));
            checked.map(|checked| checked.map(|()| id))
        };
        block_in_place(|| of_clients().filter_map(may_list).collect())
    }

    /// Rejects a renewal if the cluster owns the lease or the caller isn't allowed to revoke it.
    ///
    /// The caller doesn't need any permission on a session's notices, since those are attached by
    /// other clients.
    ///
    /// # Errors
    ///
    /// Returns [`Rejection::UserNameEmpty`] or [`Rejection::InvalidAuthToken`] if the client needs
    /// to authenticate. Returns [`Rejection::PermissionDenied`] if it may not renew the lease, in
    /// which case the request must be rejected.
    pub fn permit_renewal(self, identity: &Identity, lease: LeaseId) -> Result<(), Rejection> {
        self.permit_renewal_by(&self.current(), identity, lease)
    }

    /// If `identity` owns `lease`, returns the first key on the lease that `identity` has no
    /// permission for.
    ///
    /// For an access token, we check the token's own permissions, even while authentication is
    /// disabled.
    #[must_use]
    pub fn key_out_of_reach(self, identity: &Identity, lease: LeaseId) -> Option<Bytes> {
        let auth = self.current();
        let permissions = match &identity.grant {
            Some(grant) => grant.permissions(),
            None => auth.current_permissions(identity).ok()?,
        };
        self.handle
            .context()
            .reader
            .key_out_of_reach(lease, identity, permissions)
    }

    /// Returns whether the client could have revoked `lease` through its claim, given the users and
    /// roles from an earlier call to [`Self::current`].
    ///
    /// Unless `is_new` is set, the client must own the lease, because the owner can later attach
    /// keys that other clients aren't allowed to delete. A client that hasn't logged in doesn't own
    /// any leases.
    pub fn could_end(
        self,
        earlier: &Auth,
        identity: &Identity,
        lease: LeaseId,
        is_new: bool,
    ) -> bool {
        let is_owner = || {
            self.handle
                .leases()
                .info(lease)
                .is_some_and(|info| !info.owner.is_empty() && identity.owns(&info.owner))
        };
        (is_new || is_owner()) && self.permit_renewal_by(earlier, identity, lease).is_ok()
    }

    fn permit_renewal_by(
        self,
        auth: &Auth,
        identity: &Identity,
        lease: LeaseId,
    ) -> Result<(), Rejection> {
        // Use the current permissions. A request keeps renewing its lease for as long as it waits,
        // so users or roles may have changed since it authenticated.
        let permissions = auth.current_permissions(identity)?;
        if identity.is_read_only {
            return Err(Rejection::InvalidAuthToken);
        }
        if lease.is_of_the_cluster() {
            return Err(Rejection::PermissionDenied);
        }
        if permissions.is_all() {
            return Ok(());
        }
        let reader = &self.handle.context().reader;
        let permit = || reader.permit_renewal(lease, identity, permissions);
        // Checking a large lease can take a millisecond, and a single request can trigger thousands
        // of checks, so we use `block_in_place`.
        let is_large = reader.size_on_lease(lease).weight() > DataSize::SMALL_LEASE_WEIGHT_MAX;
        if is_large {
            block_in_place(permit)
        } else {
            permit()
        }
    }

    /// Returns the users and roles in this member's local state.
    #[must_use]
    pub fn current(self) -> Arc<Auth> {
        self.handle.context().reader.auth()
    }

    /// Verifies a user's password and issues a token.
    ///
    /// An unknown username produces the same response as a wrong password, and takes the same
    /// amount of time.
    ///
    /// # Errors
    ///
    /// - [`Rejection::AuthNotEnabled`] if the client doesn't need a token.
    /// - [`Rejection::AuthFailed`] or [`Rejection::PasswordNotWanted`] if the client needs to fix
    ///   its credentials.
    /// - [`Error::VerifyOnly`] if the client needs to use a member that has the signing key.
    /// - [`Rejection::AuthOldRevision`] if the password changed while we were checking it.
    /// - [`Error::Unavailable`] if the client should retry with backoff.
    pub async fn authenticate(
        self,
        user: String,
        password: String,
        priority: LoginPriority,
    ) -> Result<(Revision, String), Error> {
        let begun = Instant::now();
        self.handle.confirm_reads().await?;
        self.handle.was_current(begun);
        let auth_revision = self.check_password(&user, password, priority).await?;
        self.new_token(&user, auth_revision).await
    }

    /// Verifies a user's password against the local state, which may be stale, and issues a token
    /// without needing a leader.
    ///
    /// The token is only valid on this member, and only for reads.
    ///
    /// # Errors
    ///
    /// - [`Rejection::AuthNotEnabled`] if the client doesn't need a token.
    /// - [`Rejection::AuthFailed`] or [`Rejection::PasswordNotWanted`] if the client needs to fix
    ///   its credentials.
    /// - [`Error::Unavailable`] if the client should retry with backoff.
    pub async fn authenticate_locally(
        self,
        user: String,
        password: String,
        priority: LoginPriority,
    ) -> Result<(Revision, String), Error> {
        let auth_revision = self.check_password(&user, password, priority).await?;
        let tokens = &self.handle.inner().authentication.simple;
        let token = tokens.grant_local(user, auth_revision);
        Ok((self.handle.revision(), token))
    }

    /// Verifies a password and returns the auth store revision at which it was valid.
    async fn check_password(
        self,
        user: &str,
        password: String,
        priority: LoginPriority,
    ) -> Result<u64, Error> {
        let auth = self.current();
        if !auth.is_enabled() {
            return Err(Rejection::AuthNotEnabled.into());
        }
        let known = auth.user(user);
        if known.is_some_and(|user| user.password().is_none()) {
            return Err(Rejection::PasswordNotWanted.into());
        }
        // If the user is unknown, we still check the password so that the timing is the same. We
        // use one of the stored hashes for this, because existing hashes keep their cost when
        // `--bcrypt-cost` changes.
        let hash = known
            .map_or_else(|| auth.decoy_password(user), User::password)
            .cloned();
        self.handle
            .inner()
            .authentication
            .passwords
            .check(password, hash, priority)
            .await?;
        known
            .map(|_| auth.revision())
            .ok_or(Rejection::AuthFailed.into())
    }

    async fn new_token(self, user: &str, auth_revision: u64) -> Result<(Revision, String), Error> {
        match &self.handle.inner().authentication.jwt {
            Some(jwt) => {
                let token = jwt
                    .token(
                        user,
                        auth_revision,
                        self.handle.context().proposer.wall_clock_ms(),
                    )
                    .ok_or(Error::VerifyOnly)?;
                Ok((self.handle.revision(), token))
            }
            None => {
                let letters = simple_tokens::random_letters();
                let token = simple_tokens::digest(&letters);
                let grant = AuthCommand::GrantToken {
                    user: user.to_owned(),
                    token,
                    auth_revision,
                };
                let (index, revision) = self
                    .handle
                    .context()
                    .proposer
                    .propose_as_cluster(Command::Auth(grant))
                    .await?;
                Ok((revision, simple_tokens::token(&letters, index)))
            }
        }
    }

    /// Revokes a simple token on every member. Returns `false` for any other token.
    ///
    /// # Errors
    ///
    /// After an [`Error::Unavailable`] or [`Error::Fault`], the token has been revoked here but may
    /// still be valid on other members. Retry on one of those.
    pub async fn sign_out(self, token: &str) -> Result<bool, Error> {
        // Remove the token first, so that concurrent requests result in only one proposal.
        let Some(digest) = self.handle.inner().authentication.simple.remove(token) else {
            return Ok(false);
        };
        if !simple_tokens::is_local(token) {
            let command = Command::Auth(AuthCommand::RevokeToken(digest));
            let proposer = &self.handle.context().proposer;
            proposer.propose_as_cluster(command).await?;
        }
        Ok(true)
    }

    /// Changes users or roles, or enables or disables authentication. Returns the store's revision.
    ///
    /// # Errors
    ///
    /// A rejection, such as a missing permission, means that nothing was written. On
    /// [`Error::Unavailable`], retry with backoff, keeping in mind that the write may still commit
    /// if `outcome_unknown()` is true. It may also commit after an [`Error::Fault`].
    pub async fn change(self, identity: Identity, command: AuthCommand) -> Result<Revision, Error> {
        command.check()?;
        Ok(self
            .handle
            .propose(identity, Command::Auth(command))
            .await?
            .0)
    }

    /// Hashes a new password.
    ///
    /// # Errors
    ///
    /// Returns [`Error::PasswordTooLong`] if the password is longer than 72 bytes, or
    /// [`Unavailable::TooManyRequests`] if the caller should retry with backoff.
    pub async fn hash_password(self, password: String) -> Result<Bytes, Error> {
        self.handle
            .inner()
            .authentication
            .passwords
            .hash(password)
            .await
    }

    /// Returns all users and roles, including every change made before this call. Only root may
    /// read them.
    ///
    /// # Errors
    ///
    /// Returns a rejection if the client isn't root. [`Error::Unavailable`] and [`Error::Fault`]
    /// mean that this member can't serve the read, so retry with backoff or on another member.
    pub async fn all(self, identity: &Identity) -> Result<Arc<Auth>, Error> {
        let auth = self.fresh_auth(identity).await?;
        auth.permit_root(identity)?;
        Ok(auth)
    }

    /// Returns a user's roles in sorted order. Any user may read their own roles.
    ///
    /// # Errors
    ///
    /// Returns a rejection if the user doesn't exist, or if the client is neither that user nor
    /// root. [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the
    /// read, so retry with backoff or on another member.
    pub async fn user_roles(self, identity: &Identity, name: &str) -> Result<Vec<String>, Error> {
        let auth = self.fresh_auth(identity).await?;
        if identity.user != name || name.is_empty() {
            auth.permit_root(identity)?;
        }
        let user = auth.user(name).ok_or(Rejection::UserNotFound)?;
        Ok(user.roles().map(str::to_owned).collect())
    }

    /// Returns a role's permissions, sorted by key. Any user may read the roles they hold.
    ///
    /// # Errors
    ///
    /// Returns a rejection if the role doesn't exist, or if the client doesn't hold it and isn't
    /// root. [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the
    /// read, so retry with backoff or on another member.
    pub async fn role_permissions(
        self,
        identity: &Identity,
        name: &str,
    ) -> Result<Vec<Permission>, Error> {
        let auth = self.fresh_auth(identity).await?;
        if !auth
            .user(&identity.user)
            .is_some_and(|user| user.has_role(name))
        {
            auth.permit_root(identity)?;
        }
        let role = auth.role(name).ok_or(Rejection::RoleNotFound)?;
        if name == ROOT {
            let range = KeyRange::From(Bytes::new());
            return Ok(vec![Permission {
                access: model::Access::ReadWrite,
                range,
            }]);
        }
        Ok(role.permissions().collect())
    }

    /// Returns the auth store once it includes every change made before this call. Rejects the
    /// login if it's no longer valid by then.
    async fn fresh_auth(self, identity: &Identity) -> Result<Arc<Auth>, Error> {
        self.handle.confirm_reads().await?;
        let auth = self.current();
        auth.permit_user(identity)?;
        Ok(auth)
    }
}

/// Checks that `permissions` allow reading all of a lease's keys. Permission to read a session's
/// record also covers the session's notice.
pub(crate) fn may_list_keys(
    permissions: &EffectivePermissions,
    lease: LeaseId,
    keys: &BTreeSet<Bytes>,
) -> Result<(), Rejection> {
    let is_notice =
        |key: &Bytes| notified_session(key, lease).is_some_and(|record| keys.contains(&record));
    if permissions
        .beyond(&[PermissionKind::Read], keys, |_| {})
        .all(is_notice)
    {
        Ok(())
    } else {
        Err(Rejection::PermissionDenied)
    }
}

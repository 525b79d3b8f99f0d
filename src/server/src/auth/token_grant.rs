//! Works out the permissions that an access token grants.
//!
//! A token's scopes limit which operations it may perform, and its key scopes limit which resources
//! it may use. A request has to be allowed by both. For example, a token might have these `scope`
//! and `coord` claims:
//!
//! ```text
//! scope   "locks:acquire config:read"
//! coord   [{"ns": "payments", "kinds": ["locks"], "prefix": "orders.", "verbs": ["acquire"]},
//!          {"keys": "/my/app/"}]
//! ```
//!
//! The claims are compiled once into permissions on key ranges, which are attached to each of the
//! token's commands. The store enforces them, so gRPC, JSON, and REST all behave the same way.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use jwt::issuers::{AccessToken, KeyScope, Settings, TokenRejection, Withdrawal};
use jwt::service_token;
use model::{
    EffectivePermissions, Grant, Identity, KeyRange, PermissionKind, PermissionKinds, ServiceToken,
    TokenPermissions,
};
use node::Handle;
use recipes::names::{CONFIGS, DEFAULT_NAMESPACE, Namespace};
use tokio::time::Instant;

use super::scope::{
    EVERY_PERMISSION, EVERYTHING, ScopeKind, allows_everything, is_reporting_scope,
    is_reporting_verb, service_scopes,
};

/// The compiled permissions of a verified access token.
#[derive(Debug)]
pub struct TokenGrant {
    /// The token's subject and its permissions.
    pub identity: Identity,
    /// The namespace for requests that don't name one.
    ///
    /// Only service tokens have a default namespace. An OIDC token's claims and rules can change
    /// while a service is running, which would switch the service to different locks.
    pub home: Option<Namespace>,
    /// The namespaces in which the token has any permission, sorted by name.
    pub namespaces: Vec<Namespace>,
    /// The raw key prefixes on which the token has any permission, in sorted order.
    pub keys: Vec<String>,
    /// The token's scopes.
    pub scopes: Vec<String>,
    /// The key prefixes of the configurations on which a config scope lets the token report.
    reported: Vec<Bytes>,
    /// When the token expires, in milliseconds since the Unix epoch, or `None` if it never does.
    expires_at_ms: Option<u64>,
}

impl TokenGrant {
    /// Compiles the grant from a verified token and its issuer's settings.
    ///
    /// # Errors
    ///
    /// Returns [`TokenRejection::Claim`] if `coord` has an invalid namespace, or
    /// [`TokenRejection::TooManyPermissions`] if the grant would be too large.
    pub(crate) fn new(token: AccessToken, settings: &Settings) -> Result<Self, TokenRejection> {
        let mut builder = GrantBuilder::default();
        match &token.from_rules {
            Some(granted) => granted
                .iter()
                .try_for_each(|permissions| builder.add_permissions(permissions))?,
            None => builder.add_own_claims(&token, settings)?,
        }
        let since_epoch = token
            .expires_at
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let expires_at_ms = u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX);
        builder.build(
            &token.issuer,
            &token.subject,
            Some(expires_at_ms),
            token.withdrawal,
        )
    }

    /// Compiles the grant from the record of a service token that was created at `auth_revision`.
    pub(crate) fn from_service(
        auth_revision: u64,
        record: &ServiceToken,
    ) -> Result<Self, TokenRejection> {
        let mut grant = Self::from_stored(&record.name, &record.permissions, record.expires_at_ms)?;
        grant.identity.auth_revision = auth_revision;
        grant.home = Some(grant.namespaces.first().cloned().unwrap_or_default());
        Ok(grant)
    }

    /// Returns whether a service token with the stored permissions `new` could do anything that one
    /// with `old` can't.
    #[must_use]
    pub fn widens(new: &TokenPermissions, old: &TokenPermissions) -> bool {
        let is_within = || {
            let new = Self::from_stored("", new, None).ok()?;
            let old = Self::from_stored("", old, None).ok()?;
            let has_permissions = old.permissions()?.includes(new.permissions()?);
            Some(has_permissions && new.reported.iter().all(|keys| old.can_report(keys)))
        };
        is_within() != Some(true)
    }

    /// Returns whether rollouts should count this token's reports on the configurations under the
    /// key prefix `configs`.
    #[must_use]
    pub fn can_report(&self, configs: &Bytes) -> bool {
        let can_write = |permissions: &EffectivePermissions| {
            let keys = KeyRange::prefix(configs.clone());
            permissions.may(PermissionKind::Write, &keys).is_ok()
        };
        self.reported.iter().any(|keys| configs.starts_with(keys))
            || self.permissions().is_some_and(can_write)
    }

    /// Returns when the token expires according to the member's wall clock, or `None` if it never
    /// does.
    #[must_use]
    pub fn expires_at(&self, handle: &Handle) -> Option<Instant> {
        let left_ms = self.expires_at_ms?.saturating_sub(handle.wall_clock_ms());
        Instant::now().checked_add(Duration::from_millis(left_ms))
    }

    /// Compiles a service token's stored permissions.
    fn from_stored(
        name: &str,
        stored: &TokenPermissions,
        expires_at_ms: Option<u64>,
    ) -> Result<Self, TokenRejection> {
        let mut builder = GrantBuilder {
            has_implied_report: stored.has_implied_report(),
            ..GrantBuilder::default()
        };
        builder.add_permissions(&stored.unmarked())?;
        let withdrawal = Withdrawal::default();
        builder.build(service_token::ISSUER, name, expires_at_ms, withdrawal)
    }

    fn permissions(&self) -> Option<&EffectivePermissions> {
        self.identity.grant.as_deref().map(Grant::permissions)
    }
}

/// Accumulates the union of everything that a token grants.
#[derive(Default)]
struct GrantBuilder {
    is_root: bool,
    /// Whether `config:read` implies `config:report`.
    has_implied_report: bool,
    reported: Vec<Bytes>,
    /// The permissions for each key prefix.
    parts: BTreeMap<Bytes, PermissionKinds>,
    scopes: BTreeSet<String>,
    /// The namespaces and raw prefixes on which the token has any permission. Together, they
    /// identify the tenant.
    namespaces: BTreeMap<String, Namespace>,
    raw_prefixes: BTreeSet<String>,
}

impl GrantBuilder {
    /// Adds permissions that an operator granted, which have already been validated against the
    /// issuer's limits.
    fn add_permissions(&mut self, permissions: &TokenPermissions) -> Result<(), TokenRejection> {
        let scopes = service_scopes(permissions.scopes.as_deref())
            .map_err(|_| TokenRejection::Claim("scope".to_owned()))?;
        self.is_root |= permissions.is_cluster_wide() && allows_everything(&scopes);
        if let Some(namespace) = &permissions.namespace {
            let prefix = permissions.prefix.as_deref().unwrap_or_default();
            self.add(&names_in(namespace, prefix), &scopes)?;
        }
        for keys in permissions.keys.iter().flatten().cloned() {
            self.add(
                &KeyScope::Keys {
                    keys,
                    kinds: None,
                    verbs: None,
                },
                &scopes,
            )?;
        }
        self.scopes.extend(scopes);
        Ok(())
    }

    /// Adds the permissions from the token's own `scope` and `coord` claims, skipping anything
    /// beyond the issuer's limits.
    fn add_own_claims(
        &mut self,
        token: &AccessToken,
        issuer: &Settings,
    ) -> Result<(), TokenRejection> {
        let mut scopes = token.scopes.clone();
        scopes.retain(|scope| issuer.cluster_admin || scope != EVERYTHING);
        let allowed = &issuer.namespaces;
        self.is_root =
            allowed.is_empty() && token.key_scopes.is_none() && allows_everything(&scopes);
        let first = allowed.first().map_or(DEFAULT_NAMESPACE, String::as_str);
        for key_scope in token
            .key_scopes
            .as_deref()
            .unwrap_or(&[names_in(first, "")])
        {
            let is_allowed = match key_scope {
                KeyScope::Namespace { ns, .. } => allowed.is_empty() || allowed.contains(ns),
                KeyScope::Keys { .. } => issuer.raw_keys,
            };
            if is_allowed {
                self.add(key_scope, &scopes)?;
            }
        }
        self.scopes.extend(scopes);
        Ok(())
    }

    fn add(&mut self, key_scope: &KeyScope, scopes: &[String]) -> Result<(), TokenRejection> {
        let parts = match key_scope {
            KeyScope::Namespace { ns, prefix, .. } => {
                let namespace =
                    Namespace::parse(ns).map_err(|_| TokenRejection::Claim("coord".to_owned()))?;
                let parts = in_namespace(scopes, key_scope, &namespace, prefix);
                if self.allows_reports(key_scope, scopes) {
                    self.reported
                        .push((namespace.folder(CONFIGS) + prefix).into());
                }
                if !parts.is_empty() {
                    self.namespaces.insert(ns.clone(), namespace);
                }
                parts
            }
            // An empty prefix would match every key.
            KeyScope::Keys { keys, .. } if keys.is_empty() => Vec::new(),
            KeyScope::Keys { keys, .. } => {
                let parts = on_keys(scopes, key_scope, keys);
                if !parts.is_empty() {
                    self.raw_prefixes.insert(keys.clone());
                }
                parts
            }
        };
        for (permissions, prefix) in parts {
            let union = self.parts.entry(prefix).or_default();
            *union = union.and(permissions);
        }
        Ok(())
    }

    /// Returns whether both `scopes` and `key_scope` allow reports that count in rollouts.
    fn allows_reports(&self, key_scope: &KeyScope, scopes: &[String]) -> bool {
        let (KeyScope::Namespace { verbs, .. } | KeyScope::Keys { verbs, .. }) = key_scope;
        let has_verb = |verbs: &Vec<String>| verbs.iter().any(|verb| is_reporting_verb(verb));
        let kinds = permissions_by_kind(scopes, key_scope);
        kinds.iter().any(|(kind, _)| *kind == ScopeKind::Config)
            && verbs.as_ref().is_none_or(has_verb)
            && (self.has_implied_report || scopes.iter().any(|scope| is_reporting_scope(scope)))
    }

    fn build(
        self,
        issuer: &str,
        subject: &str,
        expires_at_ms: Option<u64>,
        withdrawal: Withdrawal,
    ) -> Result<TokenGrant, TokenRejection> {
        let mut grant = if self.is_root {
            Grant::everything().with_tenant(issuer, "")
        } else {
            let tenant = format!("{:?}{:?}", self.namespaces.keys(), self.raw_prefixes);
            let parts = self
                .parts
                .into_iter()
                .map(|(prefix, permissions)| (permissions, prefix));
            Grant::new(parts.collect())
                .ok_or(TokenRejection::TooManyPermissions)?
                .with_tenant(issuer, &tenant)
        };
        if let Some(end) = expires_at_ms {
            grant = grant.until(end, withdrawal.flag());
        }
        Ok(TokenGrant {
            identity: Identity::from_subject(format!("{issuer}#{subject}"), Arc::new(grant)),
            home: None,
            namespaces: self.namespaces.into_values().collect(),
            keys: self.raw_prefixes.into_iter().collect(),
            scopes: self.scopes.into_iter().collect(),
            reported: self.reported,
            expires_at_ms,
        })
    }
}

/// Returns the key scope for the names in `namespace` that start with `prefix`.
fn names_in(namespace: &str, prefix: &str) -> KeyScope {
    KeyScope::Namespace {
        ns: namespace.to_owned(),
        prefix: prefix.to_owned(),
        kinds: None,
        verbs: None,
    }
}

/// Returns, for each kind, the permissions allowed by both `scopes` and `key_scope`. Kinds with no
/// permissions are left out.
fn permissions_by_kind(
    scopes: &[String],
    key_scope: &KeyScope,
) -> Vec<(ScopeKind, PermissionKinds)> {
    let (KeyScope::Namespace { kinds, verbs, .. } | KeyScope::Keys { kinds, verbs, .. }) =
        key_scope;
    let mut allowed = Vec::new();
    for kind in ScopeKind::ALL {
        let is_listed = kinds
            .as_ref()
            .is_none_or(|names| names.iter().any(|name| name == kind.name()));
        let mut permissions = kind.permissions_of(scopes);
        if let Some(verbs) = verbs {
            let of_verbs = verbs.iter().filter_map(|verb| kind.permissions(verb));
            permissions =
                permissions.common(of_verbs.fold(PermissionKinds::default(), PermissionKinds::and));
        }
        if is_listed && permissions != PermissionKinds::default() {
            allowed.push((kind, permissions));
        }
    }
    allowed
}

/// Returns the permissions on the raw keys under `prefix`. Config scopes don't grant any, since
/// configs only exist in namespaces.
fn on_keys(scopes: &[String], key_scope: &KeyScope, prefix: &str) -> Vec<(PermissionKinds, Bytes)> {
    // Attaching a key also requires write permission on that key.
    const ATTACH: PermissionKinds = PermissionKinds::from_kinds(&[PermissionKind::Attach]);
    permissions_by_kind(scopes, key_scope)
        .into_iter()
        .filter(|(kind, _)| *kind != ScopeKind::Config)
        .map(|(_, permissions)| (permissions.and(ATTACH), Bytes::from(prefix.to_owned())))
        .collect()
}

/// Returns the permissions on the resources in `namespace` whose names start with `name`.
fn in_namespace(
    scopes: &[String],
    key_scope: &KeyScope,
    namespace: &Namespace,
    name: &str,
) -> Vec<(PermissionKinds, Bytes)> {
    let is_unlimited = matches!(
        key_scope,
        KeyScope::Namespace {
            kinds: None,
            verbs: None,
            ..
        }
    );
    if is_unlimited && name.is_empty() && allows_everything(scopes) {
        return vec![(EVERY_PERMISSION, namespace.keys())];
    }
    let mut parts = Vec::new();
    let mut all = PermissionKinds::default();
    let mut is_admin = false;
    for (kind, permissions) in permissions_by_kind(scopes, key_scope) {
        let prefixes = kind.keys(namespace, name);
        parts.extend(prefixes.into_iter().map(|prefix| (permissions, prefix)));
        all = all.and(permissions);
        is_admin |=
            permissions.has(PermissionKind::Participate) && permissions.has(PermissionKind::Write);
    }
    if parts.is_empty() {
        return parts;
    }
    // A token that can do more than read may use its own sessions. To close other callers'
    // sessions, it must be allowed to break any claim on at least one kind of resource. Notices
    // don't need a permission, because recipes write them and session streams read them.
    let mut for_sessions = PermissionKinds::from_kinds(&[PermissionKind::Read]);
    if all != for_sessions {
        for_sessions =
            for_sessions.and(PermissionKinds::from_kinds(&[PermissionKind::Participate]));
    }
    if is_admin && name.is_empty() {
        for_sessions = for_sessions.and(PermissionKinds::from_kinds(&[PermissionKind::Write]));
    }
    parts.push((for_sessions, namespace.session_records()));
    parts
}

#[cfg(test)]
mod tests;

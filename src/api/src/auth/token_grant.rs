//! The permissions of an access token. Its scopes limit the operations, and its key scopes limit
//! the resources; both have to allow a request.
//!
//! ```text
//! scope   "locks:acquire config:read"
//! coord   [{"ns": "payments", "kinds": ["locks"], "prefix": "orders.", "verbs": ["acquire"]},
//!          {"keys": "/my/app/"}]
//! ```
//!
//! A token is compiled once to rights on key ranges, which travel with each of its commands. The
//! store checks them, so gRPC, JSON and REST all allow the same.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use jwt::issuers::{AccessToken, KeyScope, Refusal, Settings};
use model::{Grant, Identity, Right, RightSet};
use recipes::names::Namespace;
use tokio::time::Instant;

use super::scope::{EVERY_RIGHT, EVERYTHING, ScopeKind};

/// The permissions of an access token.
#[derive(Debug)]
pub struct TokenGrant {
    /// The subject and its rights.
    pub identity: Identity,
    /// The namespace for paths that do not name one.
    pub home: Namespace,
    /// The scopes in the token.
    pub scopes: Vec<String>,
    /// Expiry of the token.
    pub expires_at: Instant,
}

impl TokenGrant {
    /// Converts a verified token of the issuer with these settings.
    ///
    /// # Errors
    ///
    /// [`Refusal::Claims`]: the token has an invalid namespace, or so many key scopes that they
    /// would slow down every command.
    pub(crate) fn of(token: AccessToken, issuer: &Settings) -> Result<Self, Refusal> {
        let is_bounded = !issuer.namespaces.is_empty();
        let default = [default_key_scope(issuer)];
        let key_scopes = token.key_scopes.as_deref().unwrap_or(&default);
        let mut parts = Vec::new();
        let mut home = None;
        // The namespaces and raw prefixes with rights. Together they identify the tenant.
        let mut reached = BTreeSet::new();
        for key_scope in key_scopes {
            let (target, granted) = match key_scope {
                KeyScope::Namespace { ns, prefix, .. } => {
                    let namespace = Namespace::parse(ns).map_err(|_| Refusal::Claims)?;
                    if is_bounded && !issuer.namespaces.contains(ns) {
                        continue;
                    }
                    let granted = in_namespace(&token.scopes, key_scope, &namespace, prefix);
                    home.get_or_insert(namespace);
                    (("ns", ns), granted)
                }
                // An empty prefix would allow all keys.
                KeyScope::Keys { keys, .. } if !issuer.raw_keys || keys.is_empty() => continue,
                KeyScope::Keys { keys, .. } => {
                    (("keys", keys), on_keys(&token.scopes, key_scope, keys))
                }
            };
            if !granted.is_empty() {
                reached.insert(target);
            }
            parts.extend(granted);
        }
        // An issuer that is limited to some namespaces cannot grant access to others. A token with
        // key scopes is limited to those.
        let is_everything =
            !is_bounded && token.key_scopes.is_none() && allows_everything(&token.scopes);
        let grant = if is_everything {
            Some(Grant::everything())
        } else {
            Grant::new(parts)
        };
        let subject = format!("{}#{}", token.issuer, token.subject);
        let left = token
            .expires_at
            .duration_since(SystemTime::now())
            .unwrap_or_default();
        let expires_at = token
            .expires_at
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let grant = grant
            .ok_or(Refusal::Claims)?
            .of_tenant(
                &token.issuer,
                &if is_everything {
                    String::new()
                } else {
                    format!("{reached:?}")
                },
            )
            .until(
                u64::try_from(expires_at.as_millis()).unwrap_or(u64::MAX),
                token.withdrawal.flag(),
            );
        Ok(Self {
            identity: Identity::of_subject(subject, Arc::new(grant)),
            home: home.unwrap_or_default(),
            scopes: token.scopes,
            expires_at: Instant::now() + left,
        })
    }
}

fn allows_everything(scopes: &[String]) -> bool {
    scopes.iter().any(|scope| scope == EVERYTHING)
}

/// The key scope of a token without the claim `coord`.
fn default_key_scope(issuer: &Settings) -> KeyScope {
    let first = issuer.namespaces.first().cloned();
    KeyScope::Namespace {
        ns: first.unwrap_or_else(|| Namespace::default().as_str().to_owned()),
        prefix: String::new(),
        kinds: None,
        verbs: None,
    }
}

/// The rights that both the scopes and the key scope allow, for each kind that has any.
fn rights_by_kind(scopes: &[String], key_scope: &KeyScope) -> Vec<(ScopeKind, RightSet)> {
    let (KeyScope::Namespace { kinds, verbs, .. } | KeyScope::Keys { kinds, verbs, .. }) =
        key_scope;
    let mut allowed = Vec::new();
    for kind in ScopeKind::ALL {
        let is_listed = kinds
            .as_ref()
            .is_none_or(|names| names.iter().any(|name| name == kind.name()));
        let mut rights = kind.rights_of(scopes);
        if let Some(verbs) = verbs {
            let of_verbs = verbs.iter().filter_map(|verb| kind.rights(verb));
            rights = rights.common(of_verbs.fold(RightSet::default(), RightSet::and));
        }
        if is_listed && rights != RightSet::default() {
            allowed.push((kind, rights));
        }
    }
    allowed
}

/// The rights to the raw keys with a prefix. Configurations exist only in namespaces, so their
/// scopes give none.
fn on_keys(scopes: &[String], key_scope: &KeyScope, prefix: &str) -> Vec<(RightSet, Bytes)> {
    rights_by_kind(scopes, key_scope)
        .into_iter()
        .filter(|(kind, _)| *kind != ScopeKind::Config)
        .map(|(_, rights)| (rights, Bytes::from(prefix.to_owned())))
        .collect()
}

/// The rights to the resources of a namespace whose names begin with `name`.
fn in_namespace(
    scopes: &[String],
    key_scope: &KeyScope,
    namespace: &Namespace,
    name: &str,
) -> Vec<(RightSet, Bytes)> {
    let is_unlimited = matches!(
        key_scope,
        KeyScope::Namespace {
            kinds: None,
            verbs: None,
            ..
        }
    );
    if is_unlimited && name.is_empty() && allows_everything(scopes) {
        return vec![(EVERY_RIGHT, namespace.keys())];
    }
    let mut parts = Vec::new();
    let mut all = RightSet::default();
    let mut is_admin = false;
    for (kind, rights) in rights_by_kind(scopes, key_scope) {
        let prefixes = kind.keys(namespace, name);
        parts.extend(prefixes.into_iter().map(|prefix| (rights, prefix)));
        all = all.and(rights);
        is_admin |= rights.has(Right::TakePart) && rights.has(Right::Write);
    }
    if parts.is_empty() {
        return parts;
    }
    // A client with any right beyond reading may use its own sessions. Only one that may break all
    // claims of a kind may end sessions of others. Notices need no right: recipes write them, and
    // the streams of sessions read them.
    let mut for_sessions = RightSet::of(&[Right::Read]);
    if all != for_sessions {
        for_sessions = for_sessions.and(RightSet::of(&[Right::TakePart]));
    }
    if is_admin && name.is_empty() {
        for_sessions = for_sessions.and(RightSet::of(&[Right::Write]));
    }
    parts.push((for_sessions, namespace.session_records()));
    parts
}

#[cfg(test)]
mod tests;

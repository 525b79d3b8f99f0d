//! The permissions of an access token. Its scopes limit the operations, and its places limit the
//! resources; both have to allow a request.
//!
//! ```text
//! scope   "locks:acquire config:read"
//! coord   [{"ns": "payments", "kinds": ["locks"], "prefix": "orders.", "verbs": ["acquire"]}]
//! ```
//!
//! A token is compiled once to rights on key ranges, which travel with each of its commands. The
//! store checks them, so gRPC, JSON and REST all allow the same.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use issuers::{AccessToken, Place, Refusal, Settings};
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
    /// [`Refusal::Claims`]: the token has an invalid namespace, or so many places that they would slow down every
    /// command.
    pub(crate) fn of(token: AccessToken, issuer: &Settings) -> Result<Self, Refusal> {
        let is_bounded = !issuer.namespaces.is_empty();
        let own = || {
            issuer
                .namespaces
                .first()
                .cloned()
                .unwrap_or_else(|| Namespace::default().as_str().to_owned())
        };
        let places = token.places.clone().unwrap_or_else(|| {
            vec![Place {
                ns: own(),
                kinds: None,
                prefix: None,
                verbs: None,
            }]
        });
        let mut parts = Vec::new();
        let mut home = None;
        let mut reached = BTreeSet::new();
        for place in &places {
            let namespace = Namespace::parse(&place.ns).map_err(|_| Refusal::Claims)?;
            if is_bounded && !issuer.namespaces.contains(&place.ns) {
                continue;
            }
            let earlier_parts = parts.len();
            add(&mut parts, &token.scopes, place, &namespace);
            // In the namespace `-`, only prefixes separate tenants.
            let prefix = place.prefix.as_deref().filter(|_| namespace.is_verbatim());
            if parts.len() > earlier_parts {
                reached.insert((place.ns.as_str(), prefix.unwrap_or_default()));
            }
            home.get_or_insert(namespace);
        }
        // An issuer that is limited to some namespaces cannot grant access to others. A token with
        // places is limited to those.
        let is_everything =
            !is_bounded && token.places.is_none() && allows_everything(&token.scopes);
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

/// Adds the rights of the scopes in a place.
fn add(
    parts: &mut Vec<(RightSet, Bytes)>,
    scopes: &[String],
    place: &Place,
    namespace: &Namespace,
) {
    let name = place.prefix.as_deref().unwrap_or_default();
    // In namespace `-` a name is the prefix of etcd keys. An empty one would allow all keys.
    if namespace.is_verbatim() && name.is_empty() {
        return;
    }
    let is_whole = place.kinds.is_none() && name.is_empty() && place.verbs.is_none();
    if is_whole && allows_everything(scopes) {
        parts.push((EVERY_RIGHT, namespace.keys()));
        return;
    }
    let mut all = RightSet::default();
    let mut is_admin = false;
    for scope_kind in ScopeKind::ALL {
        if place
            .kinds
            .as_ref()
            .is_some_and(|kinds| !kinds.iter().any(|kind| kind == scope_kind.name()))
        {
            continue;
        }
        let mut rights = scope_kind.rights_of(scopes);
        if let Some(verbs) = &place.verbs {
            let here = verbs
                .iter()
                .filter_map(|verb| scope_kind.rights(verb))
                .fold(RightSet::default(), RightSet::and);
            rights = rights.common(here);
        }
        if rights != RightSet::default() {
            parts.extend(
                scope_kind
                    .keys(namespace, name)
                    .into_iter()
                    .map(|keys| (rights, keys)),
            );
            all = all.and(rights);
            is_admin |= rights.has(Right::TakePart) && rights.has(Right::Write);
        }
    }
    // Sessions of namespace `-` have no prefix that could separate its tenants.
    if all == RightSet::default() || namespace.is_verbatim() {
        return;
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
}

#[cfg(test)]
mod tests;

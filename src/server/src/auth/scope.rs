//! Maps access token scopes to permissions on key ranges.
//!
//! A scope consists of a resource kind and a verb. These are the kinds and their verbs:
//!
//! ```text
//! locks, elections, sync    read | acquire | admin    `sync` covers all other coordination recipes
//! config                    read | report | secrets | schema | publish | admin
//! kv                        read | write              keys under /<namespace>/kv/
//! cluster                   admin                     everything within the token's key scopes
//! ```
//!
//! Every verb includes `read`. The `acquire` verb covers the caller's own sessions. The `admin`
//! verb also allows access through etcd clients. For every kind except `config`, `admin` allows
//! changing other callers' sessions too.
//!
//! `config:read` and `config:report` compile to the same permissions, because stored lease owners
//! contain a hash of them. The member that receives a report decides whether rollouts count it (see
//! [`TokenGrant::can_report`](super::TokenGrant::can_report)).

use std::collections::BTreeSet;
use std::slice::from_ref;

use bytes::Bytes;
use model::{PermissionKind, PermissionKinds, TokenPermissions};
use recipes::ResourceKind;
use recipes::names::{CONFIGS, Namespace, PLAIN_KEYS, escape};

/// The kind of resource that a scope applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScopeKind {
    /// Exclusive locks, read-write locks, and lock sets.
    Locks,
    /// Elections.
    Elections,
    /// All other coordination recipes.
    Sync,
    /// Configuration.
    Config,
    /// Plain keys.
    Kv,
}

const READ: PermissionKinds = PermissionKinds::from_kinds(&[PermissionKind::Read]);
const PARTICIPATE: PermissionKinds =
    PermissionKinds::from_kinds(&[PermissionKind::Read, PermissionKind::Participate]);
const ADMINISTER: PermissionKinds = PermissionKinds::from_kinds(&[
    PermissionKind::Read,
    PermissionKind::Participate,
    PermissionKind::Write,
]);
const FOLLOW: PermissionKinds =
    PermissionKinds::from_kinds(&[PermissionKind::Read, PermissionKind::Acknowledge]);
const REVEAL: PermissionKinds = PermissionKinds::from_kinds(&[
    PermissionKind::Read,
    PermissionKind::Acknowledge,
    PermissionKind::Reveal,
]);
const SCHEMA: PermissionKinds = PermissionKinds::from_kinds(&[
    PermissionKind::Read,
    PermissionKind::Acknowledge,
    PermissionKind::Schema,
]);
const PUBLISH: PermissionKinds = PermissionKinds::from_kinds(&[
    PermissionKind::Read,
    PermissionKind::Acknowledge,
    PermissionKind::Publish,
]);
const CONFIGURE: PermissionKinds = PermissionKinds::from_kinds(&[
    PermissionKind::Read,
    PermissionKind::Acknowledge,
    PermissionKind::Schema,
    PermissionKind::Publish,
    PermissionKind::Reveal,
    PermissionKind::Write,
]);
const CHANGE: PermissionKinds =
    PermissionKinds::from_kinds(&[PermissionKind::Read, PermissionKind::Write]);

pub(crate) const EVERY_PERMISSION: PermissionKinds = ADMINISTER.and(CONFIGURE);

/// The scope that allows everything.
pub(super) const EVERYTHING: &str = "cluster:admin";

/// A service's default scopes. They don't allow it to break other clients' claims, change configs,
/// or read secrets.
const OF_A_SERVICE: [&str; 6] = [
    "config:read",
    TokenPermissions::REPORT_SCOPE,
    "elections:acquire",
    "kv:write",
    "locks:acquire",
    "sync:acquire",
];

/// Returns whether `scopes` includes `cluster:admin`.
#[must_use]
pub fn allows_everything(scopes: &[String]) -> bool {
    scopes.iter().any(|scope| scope == EVERYTHING)
}

/// Returns whether a `config` verb makes reports count in rollouts.
pub(super) fn is_reporting_verb(verb: &str) -> bool {
    verb != "read" && ScopeKind::Config.permissions(verb).is_some()
}

/// Returns whether `scope` makes reports count in rollouts.
pub(super) fn is_reporting_scope(scope: &str) -> bool {
    scope == EVERYTHING || scope.strip_prefix("config:").is_some_and(is_reporting_verb)
}

/// Validates the scopes that an admin gives a service and returns them sorted. Both `None` and
/// `default` stand for the default scopes.
///
/// # Errors
///
/// Fails if the list is empty or contains an unknown scope. The message should be shown to the
/// admin.
pub(super) fn service_scopes(given: Option<&[String]>) -> Result<Vec<String>, String> {
    let Some(given) = given else {
        return Ok(OF_A_SERVICE.map(str::to_owned).into());
    };
    let mut scopes = BTreeSet::new();
    for scope in given {
        let grants =
            |kind: ScopeKind| kind.permissions_of(from_ref(scope)) != PermissionKinds::default();
        if scope == "default" {
            scopes.extend(OF_A_SERVICE);
        } else if ScopeKind::ALL.into_iter().any(grants) {
            scopes.insert(scope.as_str());
        } else {
            return Err(format!(
                "unknown scope {scope:?}; valid scopes are default, \
                 locks|elections|sync:read|acquire|admin, \
                 config:read|report|secrets|schema|publish|admin, kv:read|write, and {EVERYTHING}"
            ));
        }
    }
    if scopes.is_empty() {
        return Err(
            "`scopes` can't be empty; list at least one scope or omit the field".to_owned(),
        );
    }
    Ok(scopes.into_iter().map(str::to_owned).collect())
}

impl ScopeKind {
    pub(crate) const ALL: [Self; 5] = [
        Self::Locks,
        Self::Elections,
        Self::Sync,
        Self::Config,
        Self::Kv,
    ];

    /// Returns the kind's name as it appears in scopes.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Locks => "locks",
            Self::Elections => "elections",
            Self::Sync => "sync",
            Self::Config => "config",
            Self::Kv => "kv",
        }
    }

    /// Returns the permissions that `verb` grants, or `None` if this kind has no such verb.
    pub(crate) fn permissions(self, verb: &str) -> Option<PermissionKinds> {
        match (self, verb) {
            (Self::Locks | Self::Elections | Self::Sync | Self::Kv, "read") => Some(READ),
            (Self::Locks | Self::Elections | Self::Sync, "acquire") => Some(PARTICIPATE),
            (Self::Locks | Self::Elections | Self::Sync, "admin") => Some(ADMINISTER),
            (Self::Config, "read" | "report") => Some(FOLLOW),
            (Self::Config, "secrets") => Some(REVEAL),
            (Self::Config, "schema") => Some(SCHEMA),
            (Self::Config, "publish") => Some(PUBLISH),
            (Self::Config, "admin") => Some(CONFIGURE),
            (Self::Kv, "write") => Some(CHANGE),
            _ => None,
        }
    }

    /// Returns the permissions for this kind that are granted by a list of `kind:verb` scopes.
    /// Scopes meant for other services are ignored.
    pub(crate) fn permissions_of(self, scopes: &[String]) -> PermissionKinds {
        let permissions = scopes
            .iter()
            .filter_map(|scope| match scope.strip_prefix(self.name()) {
                Some(verb) => self.permissions(verb.strip_prefix(':')?),
                None if scope == EVERYTHING => {
                    self.permissions("admin").or(self.permissions("write"))
                }
                None => None,
            });
        permissions.fold(PermissionKinds::default(), PermissionKinds::and)
    }

    /// Returns the scope kind that covers resources of the given kind.
    #[must_use]
    pub const fn from_resource_kind(kind: ResourceKind) -> Self {
        match kind {
            ResourceKind::Locks | ResourceKind::RwLocks => Self::Locks,
            ResourceKind::Elections => Self::Elections,
            _ => Self::Sync,
        }
    }

    /// Returns the key prefixes for the resources of this kind whose names start with `name`.
    pub(crate) fn keys(self, namespace: &Namespace, name: &str) -> Vec<Bytes> {
        let folders: Vec<&str> = match self {
            Self::Config => vec![CONFIGS],
            Self::Kv => vec![PLAIN_KEYS],
            _ => ResourceKind::ALL
                .into_iter()
                .filter(|kind| Self::from_resource_kind(*kind) == self)
                .map(ResourceKind::folder)
                .collect(),
        };
        // Slashes are separators in keys and in `app/env/`, but they're escaped in all other names.
        let escaped = if matches!(self, Self::Kv | Self::Config) {
            name.to_owned()
        } else {
            escape(name).into_owned()
        };
        let mut keys = Vec::new();
        for folder in folders {
            keys.push(namespace.folder(folder) + &escaped);
            keys.push(namespace.meta_folder(folder) + &escaped);
        }
        keys.into_iter().map(Bytes::from).collect()
    }
}

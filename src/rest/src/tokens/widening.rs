//! Rejects a new service token that has more access than the one it replaces.
//!
//! A new token inherits nothing, so forgetting a flag during a rotation would otherwise remove a
//! restriction without anyone noticing.

use model::{ServiceToken, TokenPermissions};
use node::NewServiceToken;
use server::TokenGrant;

use crate::problem::{Kind, Problem};

/// Checks `new` against its predecessor among `tokens`, if it has one.
///
/// The predecessor is the newest token with the same name, preferably one that's still valid and is
/// for the same namespace. We don't accept just any of the name's tokens, because a wider one may
/// only be waiting to be revoked.
pub(super) fn check<'a>(
    new: &NewServiceToken,
    tokens: impl Iterator<Item = (u64, &'a ServiceToken)>,
    now_ms: u64,
) -> Result<(), Problem> {
    let predecessor = tokens
        .filter(|(_, token)| token.name == new.name)
        .max_by_key(|(created_at_revision, token)| {
            let has_namespace = token.permissions.namespace == new.permissions.namespace;
            (
                !token.has_expired(now_ms),
                has_namespace,
                *created_at_revision,
            )
        });
    match predecessor {
        Some((_, old)) if TokenGrant::widens(&new.permissions, &old.permissions) => {
            let detail = format!(
                "the new token for {} would have access that token {} doesn't: it would have {} \
                 instead of {}. Repeat the old token's restrictions, or confirm with \"widen\": \
                 true (--yes in the CLI, from 0.2 on)",
                new.name,
                old.id(),
                describe(&new.permissions),
                describe(&old.permissions)
            );
            Err(Problem::new(Kind::TokenWidens, detail))
        }
        Some(_) | None => Ok(()),
    }
}

fn describe(stored: &TokenPermissions) -> String {
    let permissions = stored.unmarked();
    let mut places = Vec::new();
    if permissions.is_cluster_wide() {
        places.push("on the whole cluster".to_owned());
    }
    if let Some(namespace) = permissions.namespace {
        places.push(match permissions.prefix {
            Some(prefix) => format!("on the prefix {prefix} in namespace {namespace}"),
            None => format!("on all of namespace {namespace}"),
        });
    }
    if let Some(keys) = permissions.keys.filter(|keys| !keys.is_empty()) {
        places.push(format!("on the keys {}", keys.join(",")));
    }
    let scopes = permissions.scopes.unwrap_or_default().join(",");
    format!("{scopes} {}", places.join(" and "))
}

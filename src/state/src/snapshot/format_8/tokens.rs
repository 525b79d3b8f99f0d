//! Converts service tokens, and the leases that they own.
//!
//! ```text
//! token = digest name namespace prefix scopes created_by created_at_ms expires_at_ms
//! ```
//!
//! The scopes mean what they do today, except that `sync` also covered latches and cyclic barriers.
//!
//! A lease's owner ends with hashes of the access token's tenant and permissions, and only a token
//! with the same hashes may use the lease while it has no keys. Both hashes are computed
//! differently now, so we derive the old and the new owner from each service token. Tokens from
//! other issuers aren't in the backup, so their leases keep the old hashes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use model::{
    Grant, Identity, PermissionKind, PermissionKinds, ServiceToken, TokenDigest, TokenPermissions,
    Wire, wire,
};
use recipes::names::{Namespace, escape};

use super::leftovers::{Leftover, Leftovers};
use crate::Fault;
use crate::format::{self, LeaseRecord};
use crate::metadata::auth_record::TOKENS;
use crate::storage::Edit;

const CORRUPT: Fault = Fault::Corrupt("service token");

const ISSUER: &str = "quorate";
const ADMIN_SCOPE: &str = "cluster:admin";

/// The directories that `sync` scopes cover. The last two only existed in format 8.
const SYNC_FOLDERS: [&str; 8] = [
    "semaphores",
    "queues",
    "schedules",
    "groups",
    "barriers",
    "counters",
    "cyclic-barriers",
    "latches",
];

#[derive(Debug, Default)]
pub(super) struct Tokens {
    /// The records of the leases that were granted with an access token, by stored key.
    leases: Vec<(Bytes, Bytes)>,
    /// Maps each service token's old lease owner to its new one.
    owners: BTreeMap<String, String>,
}

struct OldToken {
    digest: TokenDigest,
    name: String,
    /// This is only `None` for an administrator of the whole cluster.
    namespace: Option<String>,
    prefix: Option<String>,
    scopes: Vec<String>,
    created_by: Option<String>,
    created_at_ms: u64,
    expires_at_ms: Option<u64>,
}

wire!(OldToken {
    digest,
    name,
    namespace,
    prefix,
    scopes,
    created_by,
    created_at_ms,
    expires_at_ms
});

impl Tokens {
    /// Examines a record, and returns its replacement if it's a service token.
    pub(super) fn take(&mut self, key: &[u8], record: &[u8]) -> Result<Option<Bytes>, Fault> {
        if format::is_lease(key) {
            let (_, lease) = format::decode_lease(key, record)?;
            if Identity::owner_in(lease.owner) != lease.owner {
                self.leases
                    .push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(record)));
            }
            return Ok(None);
        }
        if !format::is_metadata(key) || !format::decode_metadata_key(key)?.starts_with(TOKENS) {
            return Ok(None);
        }
        let (revision, token) = record.split_at_checked(8).ok_or(CORRUPT)?;
        let token = OldToken::decode(Bytes::copy_from_slice(token)).map_err(|_| CORRUPT)?;
        self.owners.extend(token.lease_owners());
        Ok(Some([revision, &token.convert().encode()].concat().into()))
    }

    /// Returns the records of the leases that get a new owner. Call this after the last record.
    pub(super) fn convert_leases(&self, leftovers: &mut Leftovers) -> Result<Vec<Edit>, Fault> {
        let mut converted = Vec::new();
        for (key, record) in &self.leases {
            let (id, lease) = format::decode_lease(key, record)?;
            if let Some(owner) = self.owners.get(lease.owner) {
                converted.push((key.clone(), Some(LeaseRecord { owner, ..lease }.encode())));
            } else {
                let subject = Identity::name_in(Identity::owner_in(lease.owner));
                let (issuer, _) = subject.split_once('#').unwrap_or_default();
                let id = format!("{:x}", id.get());
                leftovers.add(Leftover::LeaseOwner, issuer.as_bytes(), id.as_bytes());
            }
        }
        Ok(converted)
    }
}

impl OldToken {
    fn convert(self) -> ServiceToken {
        ServiceToken {
            digest: self.digest,
            name: self.name,
            permissions: TokenPermissions {
                namespace: self.namespace,
                prefix: self.prefix,
                keys: None,
                scopes: Some(self.scopes),
            },
            created_by: self.created_by,
            created_at_ms: self.created_at_ms,
            expires_at_ms: self.expires_at_ms,
        }
    }

    /// Returns the owner of this token's leases in format 8, followed by their owner since 0.1.
    /// Returns `None` for a token that could never have authenticated.
    fn lease_owners(&self) -> Option<(String, String)> {
        let owner = |grant: Grant, tenant: &str| {
            let grant = Arc::new(grant.with_tenant(ISSUER, tenant));
            let identity = Identity::from_subject(format!("{ISSUER}#{}", self.name), grant);
            identity.lease_owner().into_owned()
        };
        let Some(name) = &self.namespace else {
            let owner = owner(Grant::everything(), "");
            return Some((owner.clone(), owner));
        };
        let namespace = Namespace::parse(name).ok()?;
        let old = self.grant(&namespace, &SYNC_FOLDERS)?;
        let new = self.grant(&namespace, &SYNC_FOLDERS[..6])?;
        Some((
            owner(old, &format!(r#"{{("ns", "{name}")}}"#)),
            owner(new, &format!(r#"["{name}"]{{}}"#)),
        ))
    }

    /// Compiles the scopes as the `server` crate does. The result is only ever hashed, so it can't
    /// grant anything.
    fn grant(&self, namespace: &Namespace, sync_folders: &[&str]) -> Option<Grant> {
        use PermissionKind::{Participate, Read, Write};
        let prefix = self.prefix.as_deref().unwrap_or_default();
        if prefix.is_empty() && self.scopes.iter().any(|scope| scope == ADMIN_SCOPE) {
            let all = permissions("locks", "admin").and(permissions("config", "admin"));
            return Grant::new(vec![(all, namespace.keys())]);
        }
        let escaped = escape(prefix);
        let mut parts = Vec::new();
        let mut sessions = PermissionKinds::from_kinds(&[Read]);
        for (kind, folders, prefix) in [
            ("locks", &["locks", "rw-locks"][..], &*escaped),
            ("elections", &["elections"], &escaped),
            ("sync", sync_folders, &escaped),
            ("config", &["config"], prefix),
            ("kv", &["kv"], prefix),
        ] {
            let granted = self.permissions_for(kind);
            if granted == PermissionKinds::default() {
                continue;
            }
            for folder in folders {
                parts.push((granted, (namespace.folder(folder) + prefix).into()));
                parts.push((granted, (namespace.meta_folder(folder) + prefix).into()));
            }
            if granted != PermissionKinds::from_kinds(&[Read]) {
                sessions = sessions.and(PermissionKinds::from_kinds(&[Participate]));
            }
            if granted.has(Participate) && granted.has(Write) && prefix.is_empty() {
                sessions = sessions.and(PermissionKinds::from_kinds(&[Write]));
            }
        }
        parts.push((sessions, namespace.session_records()));
        Grant::new(parts)
    }

    fn permissions_for(&self, kind: &str) -> PermissionKinds {
        let verbs = self.scopes.iter().filter_map(|scope| match scope.as_str() {
            ADMIN_SCOPE => Some("admin"),
            scope => scope.strip_prefix(kind)?.strip_prefix(':'),
        });
        verbs
            .map(|verb| permissions(kind, verb))
            .fold(PermissionKinds::default(), PermissionKinds::and)
    }
}

fn permissions(kind: &str, verb: &str) -> PermissionKinds {
    use PermissionKind::{Acknowledge, Participate, Publish, Read, Reveal, Schema, Write};
    PermissionKinds::from_kinds(match (kind, verb) {
        ("config", "read") => &[Read, Acknowledge],
        ("config", "secrets") => &[Read, Acknowledge, Reveal],
        ("config", "schema") => &[Read, Acknowledge, Schema],
        ("config", "publish") => &[Read, Acknowledge, Publish],
        ("config", "admin") => &[Read, Acknowledge, Reveal, Schema, Publish, Write],
        ("kv", "write" | "admin") => &[Read, Write],
        (_, "read") => &[Read],
        (_, "acquire") => &[Read, Participate],
        (_, "admin") => &[Read, Participate, Write],
        _ => &[],
    })
}

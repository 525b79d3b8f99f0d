//! Encodes the auth store as metadata entries.
//!
//! The entries have the following names and values:
//!
//! ```text
//! name                value
//! auth/store          enabled:u8 revision:u64
//! auth/disabled       empty; present once an operator has disabled authentication
//! auth/role/NAME      permission*
//! auth/user/NAME      has_password:u8 added:u64 since:u64 password:bytes (role:bytes)*
//! auth/token/ID       revision:u64 token
//!
//! permission = access:u8 key:bytes range_end:bytes
//! access     = 0 read | 1 write | 2 both
//! token      = the service token, encoded the same way as in log entries
//! bytes      = length:u32 octets
//!
//! Integers outside `token` are big-endian. Lists (marked *) run to the end of the value.
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use model::{AUTH_NAME_BYTES_MAX, Access, ServiceToken, Wire};

use crate::Fault;
use crate::metadata::METADATA_NAME_BYTES_MAX;
use crate::metadata::auth::{Role, User};

/// The name of the entry for store-wide state.
pub(crate) const STORE: &[u8] = b"auth/store";
/// The name of the entry that's written when someone runs `auth disable`.
pub(crate) const DISABLED: &[u8] = b"auth/disabled";
pub(crate) const ROLES: &[u8] = b"auth/role/";
pub(crate) const USERS: &[u8] = b"auth/user/";
/// The prefix for service token entries.
pub(crate) const TOKENS: &[u8] = b"auth/token/";

const _: () = assert!(
    AUTH_NAME_BYTES_MAX + ROLES.len() <= METADATA_NAME_BYTES_MAX,
    "every name is one of a metadata record"
);

const CORRUPT: Fault = Fault::Corrupt("user or role");

pub(crate) fn name_under(prefix: &[u8], name: &str) -> Bytes {
    Bytes::from([prefix, name.as_bytes()].concat())
}

pub(crate) fn decode_name(prefix: &[u8], name: &[u8]) -> Result<String, Fault> {
    let name = name.strip_prefix(prefix).ok_or(CORRUPT)?;
    String::from_utf8(name.to_vec()).map_err(|_| CORRUPT)
}

pub(crate) fn store_record(enabled: bool, revision: u64) -> Bytes {
    let mut out = BytesMut::with_capacity(9);
    out.put_u8(u8::from(enabled));
    out.put_u64(revision);
    out.freeze()
}

pub(crate) fn decode_store(mut record: &[u8]) -> Result<(bool, u64), Fault> {
    if record.len() != 9 {
        return Err(CORRUPT);
    }
    Ok((record.get_u8() == 1, record.get_u64()))
}

pub(crate) fn role_record(role: &Role) -> Bytes {
    let mut out = BytesMut::new();
    for ((key, range_end), access) in &role.permissions {
        out.put_u8(match access {
            Access::Read => 0,
            Access::Write => 1,
            Access::ReadWrite => 2,
        });
        put_bytes(&mut out, key);
        put_bytes(&mut out, range_end);
    }
    out.freeze()
}

pub(crate) fn decode_role(record: &Bytes) -> Result<Role, Fault> {
    let mut rest = record.clone();
    let mut role = Role::default();
    while rest.has_remaining() {
        let access = match rest.get_u8() {
            0 => Access::Read,
            1 => Access::Write,
            2 => Access::ReadWrite,
            _ => return Err(CORRUPT),
        };
        role.permissions
            .insert((get_bytes(&mut rest)?, get_bytes(&mut rest)?), access);
    }
    Ok(role)
}

pub(crate) fn user_record(user: &User) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u8(u8::from(user.password.is_some()));
    out.put_u64(user.added);
    out.put_u64(user.since);
    put_bytes(&mut out, user.password.as_deref().unwrap_or_default());
    for role in &user.roles {
        put_bytes(&mut out, role.as_bytes());
    }
    out.freeze()
}

/// Decodes a user. Their permissions are left unset, because permissions depend on the user's
/// roles.
pub(crate) fn decode_user(record: &Bytes) -> Result<User, Fault> {
    let mut rest = record.clone();
    let has_password = rest.try_get_u8().map_err(|_| CORRUPT)? == 1;
    let added = rest.try_get_u64().map_err(|_| CORRUPT)?;
    let since = rest.try_get_u64().map_err(|_| CORRUPT)?;
    let password = has_password.then_some(get_bytes(&mut rest)?);
    let mut roles = BTreeSet::new();
    while rest.has_remaining() {
        roles.insert(String::from_utf8(get_bytes(&mut rest)?.into()).map_err(|_| CORRUPT)?);
    }
    Ok(User {
        password,
        roles,
        permissions: Arc::default(),
        added,
        since,
    })
}

pub(crate) fn token_record(revision: u64, token: &ServiceToken) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u64(revision);
    token.put(&mut out);
    out.freeze()
}

pub(crate) fn decode_token(record: &Bytes) -> Result<(u64, ServiceToken), Fault> {
    let mut rest = record.clone();
    let revision = rest.try_get_u64().map_err(|_| CORRUPT)?;
    Ok((revision, ServiceToken::decode(rest).map_err(|_| CORRUPT)?))
}

fn put_bytes(out: &mut BytesMut, bytes: &[u8]) {
    out.put_u32(
        u32::try_from(bytes.len())
            .expect("a field of a request that was admitted is far below 4 GiB"),
    );
    out.put_slice(bytes);
}

fn get_bytes(from: &mut Bytes) -> Result<Bytes, Fault> {
    let length = from.try_get_u32().map_err(|_| CORRUPT)? as usize;
    if length > from.remaining() {
        return Err(CORRUPT);
    }
    Ok(from.split_to(length))
}

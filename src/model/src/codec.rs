//! Encodes and decodes a [`Proposal`], both for log entries and for proposals forwarded between
//! members.
//!
//! A proposal has one of two formats, each ending with a command:
//!
//! ```text
//! proposal = 1 id:u64 proposed_at_ms:u64 budget:u32 user:text auth_revision:u64 command
//!          | 2 id:u64 proposed_at_ms:u64 budget:u32 user:text auth_revision:u64 grant:bytes
//!            command
//! command  = tag:u8 fields    as listed in `wire!` below; a change in meaning needs a new tag
//! ```
//!
//! The decoder rejects unknown tags, trailing bytes, and transactions nested deeper than
//! [`DEPTH_MAX`]. See `wire.rs` for how individual fields are encoded.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use crate::auth::GRANT_TOKEN;
use crate::wire::{CodecError, Wire, put_bytes};
use crate::{
    Command, Compare, CompareResult, DeleteRequest, Grant, Identity, LeaseCheckpoint, Op, Operand,
    Proposal, PutRequest, RangeRequest, SortOrder, SortTarget, TxnRequest, wire,
};

/// The possible values of a proposal's first byte.
mod format {
    /// The entry runs with whatever permissions the user has at the time the entry is applied.
    pub(super) const PLAIN: u8 = 1;
    /// The entry embeds the permissions of an access token.
    pub(super) const GRANTED: u8 = 2;
}

/// The maximum nesting depth of a transaction. Valid requests can't reach it, because the limit on
/// the number of operations is lower.
pub const DEPTH_MAX: usize = 130;

/// The number of bytes before the user name: the format, ID, time, and budget.
const HEAD_BYTES: usize = 1 + 8 + 8 + 4;

/// The size of a length prefix.
const LENGTH_BYTES: usize = 4;

impl Proposal {
    /// Encodes the proposal in its binary format.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let payload_bytes = match &self.command {
            Command::Put(put) => put.key.len() + put.value.len(),
            Command::Recipe(recipe) => recipe.len(),
            _ => 128,
        };
        let Identity {
            user,
            auth_revision,
            grant,
            user_tenant: _,
            is_read_only: _,
        } = &self.identity;
        let grant_bytes = grant.as_ref().map_or(0, |grant| grant.encoded().len());
        let mut out = BytesMut::with_capacity(96 + user.len() + grant_bytes + payload_bytes);
        let number = if grant.is_some() {
            format::GRANTED
        } else {
            format::PLAIN
        };
        out.put_u8(number);
        self.id.put(&mut out);
        self.proposed_at_ms.put(&mut out);
        self.budget.put(&mut out);
        user.put(&mut out);
        auth_revision.put(&mut out);
        if let Some(grant) = grant {
            grant.encoded().put(&mut out);
        }
        self.command.put(&mut out);
        out.freeze()
    }

    /// Decodes a proposal without copying, so the result shares memory with `input`.
    ///
    /// # Errors
    ///
    /// Returns [`CodecError`] unless `input` is exactly one proposal.
    pub fn decode(mut input: Bytes) -> Result<Self, CodecError> {
        let from = &mut input;
        let format = u8::get(from)?;
        if !is_known(format) {
            return Err(CodecError::new("unknown format number"));
        }
        let id = u64::get(from)?;
        let proposed_at_ms = u64::get(from)?;
        let budget = u32::get(from)?;
        let user = String::get(from)?;
        let auth_revision = u64::get(from)?;
        let grant = match format {
            format::GRANTED => Some(Arc::new(Grant::decode(Bytes::get(from)?)?)),
            _ => None,
        };
        let command = Command::decode(input)?;
        Ok(Self {
            id,
            proposed_at_ms,
            identity: Identity {
                user,
                auth_revision,
                grant,
                user_tenant: None,
                is_read_only: false,
            },
            command,
            budget,
        })
    }

    /// Reads an encoded proposal's ID without decoding the rest. Returns `None` if `encoded` isn't
    /// a proposal.
    #[must_use]
    pub fn id_of(encoded: &[u8]) -> Option<u64> {
        let (format, id) = encoded.get(..9)?.split_first()?;
        is_known(*format).then(|| u64::from_le_bytes(id.try_into().expect("eight bytes")))
    }

    /// Evaluates [`Command::frees`] for an encoded proposal without decoding it.
    #[must_use]
    pub fn frees(encoded: &[u8], recipe_frees: impl FnOnce(&[u8]) -> bool) -> bool {
        let mut command = command_of(encoded);
        if let Some([GUARDED, rest @ ..]) = command {
            command = after_bytes(rest);
        }
        match command.and_then(<[u8]>::split_first) {
            Some((&(LEASE_REVOKE | LEASE_EXPIRE), _)) => true,
            Some((&RECIPE, rest)) => rest.get(LENGTH_BYTES..).is_some_and(recipe_frees),
            Some(_) | None => false,
        }
    }

    /// Returns `true` if a keepalive or login may be blocked on the encoded proposal. This doesn't
    /// decode the proposal.
    ///
    /// This applies to lease checkpoints and token grants, both of which are only ever created by
    /// members.
    #[must_use]
    pub fn is_critical(encoded: &[u8]) -> bool {
        matches!(
            command_of(encoded),
            Some([LEASE_CHECKPOINT, ..] | [AUTH, GRANT_TOKEN, ..])
        )
    }
}

const fn is_known(format: u8) -> bool {
    matches!(format, format::PLAIN | format::GRANTED)
}

impl Command {
    /// Returns `true` if the command releases something that other clients might be waiting for.
    ///
    /// This applies to revoking or expiring a lease, and to any recipe for which `recipe_frees`
    /// returns `true`. Guards are ignored.
    #[must_use]
    pub fn frees(&self, recipe_frees: fn(&[u8]) -> bool) -> bool {
        match self {
            Self::LeaseRevoke { .. } | Self::LeaseExpire { .. } => true,
            Self::Recipe(encoded) => recipe_frees(encoded),
            Self::Guarded { command, .. } => command.frees(recipe_frees),
            _ => false,
        }
    }
}

fn command_of(encoded: &[u8]) -> Option<&[u8]> {
    let auth_revision_bytes = 8;
    let rest = after_bytes(encoded.get(HEAD_BYTES..)?)?.get(auth_revision_bytes..)?;
    if *encoded.first()? == format::GRANTED {
        after_bytes(rest)
    } else {
        Some(rest)
    }
}

/// Skips one length-prefixed field.
fn after_bytes(encoded: &[u8]) -> Option<&[u8]> {
    let (length, rest) = encoded.split_first_chunk::<LENGTH_BYTES>()?;
    rest.get(usize::try_from(u32::from_le_bytes(*length)).ok()?..)
}

const LEASE_REVOKE: u8 = 6;
const LEASE_CHECKPOINT: u8 = 7;
const RECIPE: u8 = 8;
const AUTH: u8 = 10;
const LEASE_EXPIRE: u8 = 11;
const GUARDED: u8 = 12;

wire! { Command:
    1 put => Put(put),
    2 delete => Delete(delete),
    3 txn => Txn(txn),
    4 revision => Compact { revision },
    5 id ttl => LeaseGrant { id, ttl, is_chosen: false },
    LEASE_REVOKE id is_abandoned => LeaseRevoke { id, is_abandoned },
    LEASE_CHECKPOINT checkpoints => LeaseCheckpoint(checkpoints),
    RECIPE payload => Recipe(payload),
    AUTH change => Auth(change),
    LEASE_EXPIRE id owner => LeaseExpire { id, owner },
    GUARDED guards command: unguarded => Guarded { guards, command },
    13 id ttl may_shorten => LeaseTtl { id, ttl, may_shorten },
    14 id ttl => LeaseGrant { id, ttl, is_chosen: true },
    20 change => Alarm(change),
    21 target: downgrade => Downgrade { target },
    22 change => SetQuota(change),
    23 note => Cluster(note),
    24 cluster_version => RaiseClusterVersion(cluster_version),
}

wire!(LeaseCheckpoint { id, remaining });

/// The codec for the command inside a guarded command. The inner command can't be guarded itself,
/// which keeps the decoder from recursing.
mod unguarded {
    use super::{Bytes, BytesMut, CodecError, Command, GUARDED, Wire};

    pub(super) fn put(command: &Command, out: &mut BytesMut) {
        command.put(out);
    }

    pub(super) fn get(from: &mut Bytes) -> Result<Box<Command>, CodecError> {
        match from.first() {
            Some(&GUARDED) => Err(CodecError::new("nested guarded command")),
            _ => Wire::get(from),
        }
    }
}

/// Encodes a downgrade target as a presence flag followed by a byte string. The string is empty if
/// the flag isn't set.
mod downgrade {
    use super::{Bytes, BytesMut, CodecError, Wire, put_bytes};

    pub(super) fn put(target: &Option<Bytes>, out: &mut BytesMut) {
        target.is_some().put(out);
        put_bytes(target.as_deref().unwrap_or_default(), out);
    }

    pub(super) fn get(from: &mut Bytes) -> Result<Option<Bytes>, CodecError> {
        match (bool::get(from)?, Bytes::get(from)?) {
            (true, target) => Ok(Some(target)),
            (false, none) if none.is_empty() => Ok(None),
            (false, _) => Err(CodecError::new(
                "unexpected version in a downgrade cancellation",
            )),
        }
    }
}

impl Wire for PutRequest {
    fn put(&self, out: &mut BytesMut) {
        self.key.put(out);
        self.value.put(out);
        self.lease.put(out);
        [self.prev_kv, self.ignore_value, self.ignore_lease].put(out);
    }

    fn get(from: &mut Bytes) -> Result<Self, CodecError> {
        let key = Wire::get(from)?;
        let value = Wire::get(from)?;
        let lease = Wire::get(from)?;
        let [prev_kv, ignore_value, ignore_lease] = Wire::get(from)?;
        Ok(Self {
            key,
            value,
            lease,
            prev_kv,
            ignore_value,
            ignore_lease,
        })
    }
}

wire!(DeleteRequest { range, prev_kv });

wire! { SortOrder: 0 => None, 1 => Ascend, 2 => Descend }
wire! { SortTarget: 0 => Key, 1 => Version, 2 => Create, 3 => Mod, 4 => Value }

impl Wire for RangeRequest {
    fn put(&self, out: &mut BytesMut) {
        self.range.put(out);
        self.limit.put(out);
        self.revision.put(out);
        self.order.put(out);
        self.target.put(out);
        [self.serializable, self.keys_only, self.count_only].put(out);
        for bound in [
            self.min_mod_revision,
            self.max_mod_revision,
            self.min_create_revision,
            self.max_create_revision,
        ] {
            bound.put(out);
        }
    }

    fn get(from: &mut Bytes) -> Result<Self, CodecError> {
        let range = Wire::get(from)?;
        let limit = Wire::get(from)?;
        let revision = Wire::get(from)?;
        let order = Wire::get(from)?;
        let target = Wire::get(from)?;
        let [serializable, keys_only, count_only] = Wire::get(from)?;
        Ok(Self {
            range,
            limit,
            revision,
            order,
            target,
            serializable,
            keys_only,
            count_only,
            min_mod_revision: Wire::get(from)?,
            max_mod_revision: Wire::get(from)?,
            min_create_revision: Wire::get(from)?,
            max_create_revision: Wire::get(from)?,
        })
    }
}

wire!(Compare {
    range,
    result,
    operand
});
wire! { CompareResult: 0 => Equal, 1 => Greater, 2 => Less, 3 => NotEqual, 255 => Unknown }

/// Every operand except `Value` is encoded as a number. An unknown operand is encoded as 0.
impl Wire for Operand {
    fn put(&self, out: &mut BytesMut) {
        let (kind, number) = match self {
            Self::Version(version) => (0, *version),
            Self::Create(revision) => (1, *revision),
            Self::Mod(revision) => (2, *revision),
            Self::Value(value) => {
                out.put_u8(3);
                return value.put(out);
            }
            Self::Lease(lease) => (4, *lease),
            Self::Unknown => (255, 0),
        };
        out.put_u8(kind);
        number.put(out);
    }

    fn get(from: &mut Bytes) -> Result<Self, CodecError> {
        match u8::get(from)? {
            0 => i64::get(from).map(Self::Version),
            1 => i64::get(from).map(Self::Create),
            2 => i64::get(from).map(Self::Mod),
            3 => Bytes::get(from).map(Self::Value),
            4 => i64::get(from).map(Self::Lease),
            255 if i64::get(from)? == 0 => Ok(Self::Unknown),
            _ => Err(CodecError::new("unknown operand")),
        }
    }
}

/// Operations use the same tags as the corresponding commands.
impl Wire for TxnRequest {
    fn put(&self, out: &mut BytesMut) {
        self.compares.put(out);
        for branch in [&self.success, &self.failure] {
            out.put_u32_le(u32::try_from(branch.len()).expect("a transaction has few operations"));
            for op in branch {
                match op {
                    Op::Range(range) => tagged(9, range, out),
                    Op::Put(put) => tagged(1, put, out),
                    Op::Delete(delete) => tagged(2, delete, out),
                    Op::Txn(inner) => tagged(3, inner, out),
                }
            }
        }
    }

    fn get(from: &mut Bytes) -> Result<Self, CodecError> {
        get_txn(from, DEPTH_MAX)
    }
}

fn tagged(tag: u8, op: &impl Wire, out: &mut BytesMut) {
    out.put_u8(tag);
    op.put(out);
}

fn get_txn(from: &mut Bytes, depth_left: usize) -> Result<TxnRequest, CodecError> {
    let Some(depth_left) = depth_left.checked_sub(1) else {
        return Err(CodecError::new("transactions nested too deeply"));
    };
    let op = |from: &mut Bytes| match u8::get(from)? {
        9 => Wire::get(from).map(Op::Range),
        1 => Wire::get(from).map(Op::Put),
        2 => Wire::get(from).map(Op::Delete),
        3 => get_txn(from, depth_left).map(Op::Txn),
        _ => Err(CodecError::new("unknown operation")),
    };
    let branch = |from: &mut Bytes| -> Result<Vec<Op>, CodecError> {
        (0..u32::get(from)?).map(|_| op(from)).collect()
    };
    Ok(TxnRequest {
        compares: Wire::get(from)?,
        success: branch(from)?,
        failure: branch(from)?,
    })
}

#[cfg(test)]
mod tests;

//! Accounts for the memory that large reads use.
//!
//! A scan reserves its estimated size up front. If it uses up the reservation, it stops, discards
//! the keys it has read, reserves more, and starts over. A bad estimate therefore only costs time:
//! it never exhausts memory or causes us to reject a read that fits.
//!
//! A read waits for memory before it acquires a scan permit, and it holds no memory while waiting,
//! so waiting reads can't deadlock.

use std::borrow::Cow;
use std::fmt::Debug;
use std::pin::Pin;

use admission::{Limit, MemoryAccount, Purpose, Tenant};
use model::{
    KeyRange, KeyValue, Op, OpResponse, PutRequest, RangeRequest, Revision, TxnRequest, TxnResponse,
};
use state::price::{RESPONSE_BYTES_MAX, RESPONSE_KEY_BYTES};

use crate::error::Error;

/// How many bytes a scan may hold without a reservation, so that small reads never queue behind
/// large ones.
///
/// This is safe because only a few scans run concurrently, and the caller accounts for the result
/// as soon as it gets it.
pub const UNRESERVED_BYTES_MAX: usize = 1024 * 1024;

/// If a write returns at most this many keys, we don't measure its response beforehand. A
/// Kubernetes update returns one key, and an etcd lock request returns two.
const UNMEASURED_KEYS_MAX: usize = 2;

/// [`reread_bytes`] only counts values that are at least this long. Only a few values this large
/// fit in a request, which keeps the search short.
const REREAD_VALUE_BYTES_MIN: usize = 4096;

/// The factor by which we grow a reservation that turned out to be too small.
const GROWTH: usize = 4;

/// The memory account of a request.
pub trait Reserve: Debug + Sync {
    /// Waits until the request holds at least `bytes`. If the request already has a smaller
    /// reservation, this must release it before waiting.
    fn reserve(&self, bytes: usize)
    -> Pin<Box<dyn Future<Output = Result<(), Limit>> + Send + '_>>;
}

/// Describes how a read reserves memory for its response.
#[derive(Clone, Copy, Debug)]
pub struct ReadMemory<'a> {
    copies: usize,
    account: Option<&'a dyn Reserve>,
}

impl<'a> ReadMemory<'a> {
    /// Reserves nothing, for callers that read very little or account for the result themselves.
    /// The size limit still applies.
    pub(crate) const UNRESERVED: Self = Self {
        copies: 2,
        account: None,
    };

    /// Sets up accounting for a response that needs `copies` times its own size in memory until it
    /// has been encoded. `copies` must be at least 1.
    #[must_use]
    pub const fn new(copies: usize, account: &'a dyn Reserve) -> Self {
        Self {
            copies,
            account: Some(account),
        }
    }

    /// Returns the size limit for a read, in bytes. Larger reads are rejected, since they wouldn't
    /// fit in memory even if nothing else were running.
    ///
    /// Root may use all the memory that's set aside for clients, because Kubernetes reads pages of
    /// 10,000 objects.
    pub(crate) fn bytes_max(self, member: &MemoryAccount, tenant: Tenant<'_>) -> usize {
        let part = |purpose| member.bytes_max(purpose) / self.copies;
        if matches!(tenant, Tenant::Trusted) {
            Purpose::ALL.into_iter().map(part).sum()
        } else {
            part(Purpose::Responses).min(RESPONSE_BYTES_MAX)
        }
    }

    /// Runs a large read that is expected to return about `estimate` bytes and may return up to
    /// `bytes_max`.
    ///
    /// `read` is passed the number of bytes it may hold, and may be called more than once.
    pub(crate) async fn scan<T, F: Future<Output = Result<T, Error>>>(
        self,
        estimate: usize,
        bytes_max: usize,
        read: impl Fn(usize) -> F,
    ) -> Result<T, Error> {
        let Some(account) = self.account else {
            return read(bytes_max).await;
        };
        let mut bytes = estimate.max(UNRESERVED_BYTES_MAX).min(bytes_max);
        loop {
            if bytes > UNRESERVED_BYTES_MAX {
                account.reserve(bytes * self.copies).await?;
            }
            match read(bytes).await {
                Err(error) if error.limit() == Some(Limit::ResponseSize) && bytes < bytes_max => {
                    bytes = bytes.saturating_mul(GROWTH).min(bytes_max);
                }
                result => return result,
            }
        }
    }
}

/// Returns how many bytes of memory `kvs` occupies in a response.
#[must_use]
pub fn keys_bytes(kvs: &[KeyValue]) -> usize {
    let bytes = |kv: &KeyValue| RESPONSE_KEY_BYTES + kv.key.len() + kv.value.len();
    kvs.iter().map(bytes).sum()
}

/// Returns how many bytes of memory all the keys in a transaction's response occupy.
#[must_use]
pub fn txn_bytes(response: &TxnResponse) -> usize {
    let bytes = |response: &OpResponse| match response {
        OpResponse::Range(range) => keys_bytes(&range.kvs),
        OpResponse::Put(put) => keys_bytes(put.previous.as_slice()),
        OpResponse::Delete(delete) => keys_bytes(&delete.previous),
        OpResponse::Txn(txn) => txn_bytes(txn),
    };
    response.responses.iter().map(bytes).sum()
}

/// Returns a read request for the keys that `op` would return, if there are any. A nested
/// transaction doesn't return any keys of its own.
fn read_of(op: &Op) -> Option<Cow<'_, RangeRequest>> {
    let previous = match op {
        Op::Range(range) => return Some(Cow::Borrowed(range)),
        Op::Put(put) if put.prev_kv => KeyRange::Single(put.key.clone()),
        Op::Delete(delete) if delete.prev_kv => delete.range.clone(),
        Op::Put(_) | Op::Delete(_) | Op::Txn(_) => return None,
    };
    Some(Cow::Owned(RangeRequest::new(previous)))
}

/// Builds a read-only transaction that takes the same branches as `txn` and returns the stored keys
/// that `txn` would return.
pub(crate) fn reads_of(txn: &TxnRequest) -> TxnRequest {
    let of_operation = |op: &Op| match op {
        Op::Txn(nested) => Some(Op::Txn(reads_of(nested))),
        _ => read_of(op).map(|read| Op::Range(read.into_owned())),
    };
    TxnRequest {
        compares: txn.compares.clone(),
        success: txn.success.iter().filter_map(of_operation).collect(),
        failure: txn.failure.iter().filter_map(of_operation).collect(),
    }
}

/// Returns the size of the result, assuming that the larger branch is taken at every level of
/// nesting.
pub(crate) fn larger_branch(txn: &TxnRequest, measure: &impl Fn(&RangeRequest) -> usize) -> usize {
    let of_operation = |op: &Op| match op {
        Op::Txn(nested) => larger_branch(nested, measure),
        _ => read_of(op).map_or(0, |read| measure(read.as_ref())),
    };
    let of_branch = |ops: &[Op]| ops.iter().map(of_operation).fold(0, usize::saturating_add);
    of_branch(&txn.success).max(of_branch(&txn.failure))
}

/// Checks that `txn` returns at most [`UNMEASURED_KEYS_MAX`] keys, no matter what's in the store.
pub(crate) fn returns_few_keys(txn: &TxnRequest) -> bool {
    let keys_max = |read: &RangeRequest| match usize::try_from(read.limit) {
        _ if read.count_only => 0,
        _ if !read.range.is_wide() => 1,
        Ok(0) | Err(_) => usize::MAX,
        Ok(limit) => limit,
    };
    larger_branch(txn, &keys_max) <= UNMEASURED_KEYS_MAX
}

/// Returns the total size in bytes of the large values that `txn` puts and then reads back. These
/// aren't in the store yet, so [`reads_of`] misses them.
pub(crate) fn reread_bytes(txn: &TxnRequest) -> usize {
    reread_after(txn, &mut Vec::new())
}

/// Works like [`reread_bytes`], but also takes the earlier `puts` into account. Appends the puts
/// from both branches to `puts`.
fn reread_after<'a>(txn: &'a TxnRequest, puts: &mut Vec<&'a PutRequest>) -> usize {
    let earlier = puts.len();
    let of_success = reread_in_branch(&txn.success, puts);
    let puts_of_success = puts.split_off(earlier);
    let of_failure = reread_in_branch(&txn.failure, puts);
    puts.extend(puts_of_success);
    of_success.max(of_failure)
}

fn reread_in_branch<'a>(ops: &'a [Op], puts: &mut Vec<&'a PutRequest>) -> usize {
    let mut bytes: usize = 0;
    for op in ops {
        match op {
            Op::Put(put) if put.value.len() >= REREAD_VALUE_BYTES_MIN => puts.push(put),
            Op::Range(read) if read.count_only || read.keys_only => {}
            Op::Range(read) if read.revision <= Revision::ZERO => {
                let found = puts.iter().filter(|put| read.range.contains(&put.key));
                bytes = bytes.saturating_add(found.map(|put| put.value.len()).sum());
            }
            Op::Txn(nested) => bytes = bytes.saturating_add(reread_after(nested, puts)),
            Op::Range(_) | Op::Put(_) | Op::Delete(_) => {}
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_of_update_and_lock_transactions_are_not_measured() {
        let get = || Op::Range(RangeRequest::new(KeyRange::Single("k".into())));
        let first = |limit| {
            Op::Range(RangeRequest {
                limit,
                ..RangeRequest::new(KeyRange::prefix("k".into()))
            })
        };
        let put_or = |failure| TxnRequest {
            compares: Vec::new(),
            success: vec![Op::Put(PutRequest::default()), first(1)],
            failure,
        };
        assert!(returns_few_keys(&put_or(vec![get()])));
        let lock = put_or(vec![get(), first(1)]);
        assert!(returns_few_keys(&lock));
        assert!(!returns_few_keys(&put_or(vec![get(), Op::Txn(lock)])));
        assert!(!returns_few_keys(&put_or(vec![first(0)])));
    }
}

//! The memory of long reads.
//!
//! A scan reserves its estimated size before it starts, and stops when it has used that up. It then
//! drops its keys, reserves more, and starts again. So a wrong estimate costs time, but it neither
//! exhausts the memory nor refuses a read that fits.
//!
//! A read waits for memory before it takes a permit for scans, and holds no memory while it waits.
//! So waiting reads cannot deadlock.

use std::pin::Pin;

use admission::{Limit, MemoryAccount, Purpose, Tenant};
use model::{Op, RangeRequest, TxnRequest};
use state::price::RESPONSE_BYTES_MAX;

use crate::error::Error;

/// Bytes that a scan may keep without a reservation, so that a small read never waits behind large
/// ones. Few scans run at once, and the caller counts the result as soon as it has it.
pub(crate) const UNRESERVED_BYTES_MAX: usize = 1024 * 1024;

/// Factor by which a reservation grows after it was too small.
const GROWTH: usize = 4;

/// Waits until a request holds at least this many bytes. It must release a smaller reservation of
/// the request before it waits.
type Reserve = fn(usize) -> Pin<Box<dyn Future<Output = Result<(), Limit>> + Send>>;

/// How a read gets the memory for its response.
#[derive(Clone, Copy, Debug)]
pub struct ReadMemory {
    copies: usize,
    reserve: Option<Reserve>,
}

impl ReadMemory {
    /// For a caller that reads little, or counts the result itself. The size is still limited.
    pub(crate) const UNRESERVED: Self = Self {
        copies: 2,
        reserve: None,
    };

    /// For a response that takes `copies` times its size until it is encoded; at least once.
    #[must_use]
    pub const fn new(copies: usize, reserve: Reserve) -> Self {
        Self {
            copies,
            reserve: Some(reserve),
        }
    }

    /// The size in bytes above which a read is refused, because it would not fit even alone. Root
    /// may use all memory for clients, because Kubernetes reads pages of 10,000 objects.
    pub(crate) fn bytes_max(self, member: &MemoryAccount, tenant: Tenant<'_>) -> usize {
        let part = |purpose| member.bytes_max(purpose) / self.copies;
        if matches!(tenant, Tenant::Trusted) {
            Purpose::ALL.into_iter().map(part).sum()
        } else {
            part(Purpose::Responses).min(RESPONSE_BYTES_MAX)
        }
    }

    /// Runs a long read of about `estimate` and at most `bytes_max` bytes. `read` gets the number
    /// of bytes that it may keep, and can run several times.
    pub(crate) async fn scan<T, F: Future<Output = Result<T, Error>>>(
        self,
        estimate: usize,
        bytes_max: usize,
        read: impl Fn(usize) -> F,
    ) -> Result<T, Error> {
        let Some(reserve) = self.reserve else {
            return read(bytes_max).await;
        };
        let mut bytes = estimate.max(UNRESERVED_BYTES_MAX).min(bytes_max);
        loop {
            if bytes > UNRESERVED_BYTES_MAX {
                reserve(bytes * self.copies).await?;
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

/// The bytes of the ranges in the larger branch of a read-only transaction.
pub(crate) fn larger_branch(
    reads: &TxnRequest,
    bytes_of: impl Fn(&RangeRequest) -> usize,
) -> usize {
    let of_operation = |op: &Op| match op {
        Op::Range(range) => bytes_of(range),
        Op::Put(_) | Op::Delete(_) | Op::Txn(_) => 0,
    };
    let of_branch = |ops: &[Op]| ops.iter().map(of_operation).fold(0, usize::saturating_add);
    of_branch(&reads.success).max(of_branch(&reads.failure))
}

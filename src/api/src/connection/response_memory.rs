//! Limit of the memory that responses occupy in one pool (`account.rs`). A client can read its
//! responses slowly or never, and keep idle streams and watchers open.
//!
//! Large messages of streams get half of the limit, and wait for it. So they end no stream, and
//! cause no refusal.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Buf, Bytes};
use node::{Exceeded, MemoryBudget, MemoryReservation, ReaderId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use crate::connection::account::Anonymous;

/// Maximum number of bytes of one pool. Beyond that, its requests are refused.
const BYTES_MAX: usize = 512 * 1024 * 1024;

/// Bytes that a request occupies until its response has ended.
const REQUEST_BYTES: usize = 8 * 1024;

/// The same while authentication is on: the size of a REST watch, with its credentials and its
/// checks.
const TENANT_REQUEST_BYTES: usize = 20 * 1024;

/// The error for a pool that has reached the limit.
pub(crate) const LIMIT_REACHED: &str = "memory limit reached: this user or address has too many \
    requests, or does not read its responses";

/// The memory for the responses of one pool.
#[derive(Debug)]
pub(crate) struct ResponseMemory {
    /// The number of the pool. No other pool has it.
    number: u64,
    budget: MemoryBudget,
    large: LargeShare,
}

/// The share of large messages of streams.
#[derive(Debug)]
struct LargeShare {
    permits: Semaphore,
    /// A permit for each free byte.
    free: Arc<Semaphore>,
    bytes_max: u32,
}

/// The right to encode a large message. A share has one, so at most one message is beyond it.
#[derive(Debug)]
pub(crate) struct LargeResponsePermit<'a> {
    share: &'a LargeShare,
    _permit: SemaphorePermit<'a>,
}

/// A large message with its part of the share.
struct Admitted {
    encoded: Bytes,
    _part: OwnedSemaphorePermit,
}

/// Bytes for a client. They count until the connection has sent them.
#[derive(Debug)]
pub(crate) struct Sending {
    bytes: Bytes,
    _part: Option<MemoryReservation>,
    /// The request whose pass has allowed the bytes. It keeps the pass as long as they count.
    _with_pass: Option<Arc<Anonymous>>,
}

impl Default for ResponseMemory {
    fn default() -> Self {
        Self::new(BYTES_MAX)
    }
}

impl ResponseMemory {
    /// A pool with this limit.
    pub(crate) fn new(bytes_max: usize) -> Self {
        static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);
        let number = NEXT_NUMBER.fetch_add(1, Ordering::Relaxed);
        let large = LargeShare::new(bytes_max / 2);
        Self {
            number,
            budget: MemoryBudget::new(bytes_max),
            large,
        }
    }

    /// A pool that also counts in `total`.
    pub(crate) fn within(total: &MemoryBudget) -> Self {
        Self {
            budget: MemoryBudget::new(BYTES_MAX).within(total),
            ..Self::default()
        }
    }

    /// Whether anything counts in the pool.
    pub(crate) fn is_in_use(&self) -> bool {
        self.budget.is_in_use()
    }

    /// Waits until the earlier large messages of the pool are admitted.
    pub(crate) async fn large_response_permit(&self) -> LargeResponsePermit<'_> {
        let share = &self.large;
        LargeResponsePermit {
            share,
            _permit: share
                .permits
                .acquire()
                .await
                .expect("the semaphore is never closed"),
        }
    }

    /// A user at this address, as a reader of watches.
    pub(crate) fn reader(&self, user: &str) -> ReaderId {
        ReaderId::of_user(user).at_address(self.number)
    }

    /// An empty part.
    pub(crate) fn part(&self) -> MemoryReservation {
        self.budget.reservation()
    }

    /// The part for a request.
    ///
    /// # Errors
    ///
    /// The pool has reached its limit.
    pub(crate) fn of_request(
        &self,
        needs_authentication: bool,
    ) -> Result<MemoryReservation, Exceeded> {
        let mut part = self.part();
        part.grow(if needs_authentication {
            TENANT_REQUEST_BYTES
        } else {
            REQUEST_BYTES
        })
        .map(|()| part)
    }
}

impl LargeShare {
    fn new(bytes: usize) -> Self {
        let bytes_max = u32::try_from(bytes).expect("a limit of a few GiB at most");
        Self {
            permits: Semaphore::new(1),
            free: Arc::new(Semaphore::new(bytes)),
            bytes_max,
        }
    }
}

impl LargeResponsePermit<'_> {
    /// Waits until the share has room for a message, or is empty. The returned bytes count until
    /// they are dropped.
    pub(crate) async fn admit(self, encoded: Bytes) -> Bytes {
        let bytes = u32::try_from(encoded.len())
            .unwrap_or(u32::MAX)
            .min(self.share.bytes_max);
        let part = Arc::clone(&self.share.free)
            .acquire_many_owned(bytes)
            .await
            .expect("the semaphore is never closed");
        Bytes::from_owner(Admitted {
            encoded,
            _part: part,
        })
    }
}

impl AsRef<[u8]> for Admitted {
    fn as_ref(&self) -> &[u8] {
        &self.encoded
    }
}

impl Sending {
    /// Bytes that do not count.
    pub(crate) fn free(bytes: Bytes) -> Self {
        Self {
            bytes,
            _part: None,
            _with_pass: None,
        }
    }

    /// Bytes that count as `part`.
    pub(crate) fn counted(
        bytes: Bytes,
        part: MemoryReservation,
        with_pass: Option<Arc<Anonymous>>,
    ) -> Self {
        Self {
            bytes,
            _part: Some(part),
            _with_pass: with_pass,
        }
    }
}

impl Buf for Sending {
    fn remaining(&self) -> usize {
        self.bytes.remaining()
    }

    fn chunk(&self) -> &[u8] {
        self.bytes.chunk()
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_capacity_for_fewer_requests_with_authentication() {
        let memory = ResponseMemory::default();
        let capacity = |is_on| {
            std::iter::from_fn(|| memory.of_request(is_on).ok())
                .collect::<Vec<_>>()
                .len()
        };
        assert_eq!((capacity(false), capacity(true)), (65_537, 26_215));
    }
}

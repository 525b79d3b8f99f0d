//! Limit of the memory that answers occupy for the clients of one address. A client can read its answers slowly or
//! never, and keep idle streams and watchers open.
//!
//! Large messages of streams get half of the limit, and wait for it. So they end no stream, and cause no refusal.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use node::{Exceeded, MemoryBudget, MemoryReservation};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

/// Maximum number of bytes of one address. Beyond that, its requests are refused.
const BYTES_MAX: usize = 512 * 1024 * 1024;

/// Bytes that a request occupies until its answer has ended.
const REQUEST_BYTES: usize = 8 * 1024;

/// The error for an address that has reached the limit.
pub(crate) const LIMIT_REACHED: &str =
    "memory limit reached: clients of this address have too many requests, or do not read their answers";

/// The memory for answers to one address. It is in the extensions of requests that can occupy more than an answer.
#[derive(Clone, Debug)]
pub(crate) struct ResponseMemory(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    budget: MemoryBudget,
    large: LargeShare,
}

/// The share of large messages of streams.
#[derive(Debug)]
struct LargeShare {
    turn: Semaphore,
    /// A permit for each free byte.
    free: Arc<Semaphore>,
    bytes_max: u32,
}

/// The right to encode a large message. An address has one, so at most one message is beyond its share.
#[derive(Debug)]
pub(crate) struct TurnOfLarge<'a> {
    share: &'a LargeShare,
    _turn: SemaphorePermit<'a>,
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
}

impl Default for ResponseMemory {
    fn default() -> Self {
        Self::new(BYTES_MAX)
    }
}

impl ResponseMemory {
    /// The memory of an address with this limit.
    pub(crate) fn new(bytes_max: usize) -> Self {
        let half = u32::try_from(bytes_max / 2).expect("a limit of a few GiB at most");
        let large =
            LargeShare { turn: Semaphore::new(1), free: Arc::new(Semaphore::new(bytes_max / 2)), bytes_max: half };
        Self(Arc::new(Shared { budget: MemoryBudget::new(bytes_max), large }))
    }

    /// Waits until the earlier large messages are admitted.
    pub(crate) async fn turn_of_large(&self) -> TurnOfLarge<'_> {
        let turn = self.0.large.turn.acquire().await.expect("the semaphore is never closed");
        TurnOfLarge { share: &self.0.large, _turn: turn }
    }

    /// An empty part.
    pub(crate) fn part(&self) -> MemoryReservation {
        self.0.budget.reservation()
    }

    /// The part for a request.
    ///
    /// # Errors
    ///
    /// The address has reached its limit.
    pub(crate) fn of_request(&self) -> Result<MemoryReservation, Exceeded> {
        let mut part = self.part();
        part.grow(REQUEST_BYTES).map(|()| part)
    }
}

impl TurnOfLarge<'_> {
    /// Waits until the share has room for a message, or is empty. The returned bytes count until they are dropped.
    pub(crate) async fn admit(self, encoded: Bytes) -> Bytes {
        let bytes = u32::try_from(encoded.len()).unwrap_or(u32::MAX).min(self.share.bytes_max);
        let part = Arc::clone(&self.share.free).acquire_many_owned(bytes).await.expect("the semaphore is never closed");
        Bytes::from_owner(Admitted { encoded, _part: part })
    }
}

impl AsRef<[u8]> for Admitted {
    fn as_ref(&self) -> &[u8] {
        &self.encoded
    }
}

impl Sending {
    pub(crate) fn new(bytes: Bytes, part: Option<MemoryReservation>) -> Self {
        Self { bytes, _part: part }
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

//! Limit of the memory that answers occupy for the clients of one address. A client can read its answers slowly or
//! never, and keep idle streams and watchers open.
//!
//! Large messages of streams get half of the limit, and wait for it. So they end no stream, and cause no refusal.
//! A user gets half of that, so that its unread streams do not hold up the other users of the address.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Buf, Bytes};
use node::{Exceeded, MemoryBudget, MemoryReservation, ReaderId, WeakMap};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

/// Maximum number of bytes of one address. Beyond that, its requests are refused.
const BYTES_MAX: usize = 512 * 1024 * 1024;

/// Bytes that a request occupies until its answer has ended.
const REQUEST_BYTES: usize = 8 * 1024;

/// The same while authentication is on: the size of a REST watch, with its credentials and its checks.
const TENANT_REQUEST_BYTES: usize = 20 * 1024;

/// The error for an address that has reached the limit.
pub(crate) const LIMIT_REACHED: &str =
    "memory limit reached: clients of this address have too many requests, or do not read their answers";

/// The memory for answers to one address. It is in the extensions of requests that can occupy more than an answer.
#[derive(Clone, Debug)]
pub(crate) struct ResponseMemory(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// The number of the address. No other memory has it.
    number: u64,
    budget: MemoryBudget,
    large: Arc<LargeShare>,
    users: WeakMap<String, LargeShare>,
}

/// The share of large messages of streams, for an address or for one of its users.
#[derive(Debug)]
pub(crate) struct LargeShare {
    turn: Semaphore,
    /// A permit for each free byte.
    free: Arc<Semaphore>,
    bytes_max: u32,
}

/// The right to encode a large message. A share has one, so at most one message is beyond it.
#[derive(Debug)]
pub(crate) struct TurnOfLarge<'a> {
    share: &'a Arc<LargeShare>,
    _turn: SemaphorePermit<'a>,
}

/// A large message with its part of the share.
struct Admitted {
    encoded: Bytes,
    _part: OwnedSemaphorePermit,
    /// A user keeps the same share as long as a message counts in it.
    _share: Arc<LargeShare>,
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
        static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);
        let number = NEXT_NUMBER.fetch_add(1, Ordering::Relaxed);
        let large = LargeShare::new(bytes_max / 2);
        Self(Arc::new(Shared { number, budget: MemoryBudget::new(bytes_max), large, users: WeakMap::default() }))
    }

    /// Waits until the earlier large messages of the address are admitted.
    pub(crate) async fn turn_of_large(&self) -> TurnOfLarge<'_> {
        self.0.large.turn().await
    }

    /// The share of a user. Without authentication there are no other users to leave room for.
    pub(crate) fn share_of(&self, user: &str) -> Arc<LargeShare> {
        let all = self.0.large.bytes_max as usize;
        self.0.users.get_or_create(user, || LargeShare::new(if user.is_empty() { all } else { all / 2 }))
    }

    /// A user at this address, as a reader of watches.
    pub(crate) fn reader(&self, user: &str) -> ReaderId {
        ReaderId::of_user(user).at_address(self.0.number)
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
    pub(crate) fn of_request(&self, needs_authentication: bool) -> Result<MemoryReservation, Exceeded> {
        let mut part = self.part();
        part.grow(if needs_authentication { TENANT_REQUEST_BYTES } else { REQUEST_BYTES }).map(|()| part)
    }
}

impl LargeShare {
    fn new(bytes: usize) -> Arc<Self> {
        let bytes_max = u32::try_from(bytes).expect("a limit of a few GiB at most");
        Arc::new(Self { turn: Semaphore::new(1), free: Arc::new(Semaphore::new(bytes)), bytes_max })
    }

    /// Waits until the earlier large messages are admitted.
    pub(crate) async fn turn(self: &Arc<Self>) -> TurnOfLarge<'_> {
        TurnOfLarge { share: self, _turn: self.turn.acquire().await.expect("the semaphore is never closed") }
    }
}

impl TurnOfLarge<'_> {
    /// Waits until the share has room for a message, or is empty. The returned bytes count until they are dropped.
    pub(crate) async fn admit(self, encoded: Bytes) -> Bytes {
        let bytes = u32::try_from(encoded.len()).unwrap_or(u32::MAX).min(self.share.bytes_max);
        let part = Arc::clone(&self.share.free).acquire_many_owned(bytes).await.expect("the semaphore is never closed");
        Bytes::from_owner(Admitted { encoded, _part: part, _share: Arc::clone(self.share) })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_room_for_fewer_requests_with_authentication() {
        let memory = ResponseMemory::default();
        let room = |is_on| std::iter::from_fn(|| memory.of_request(is_on).ok()).collect::<Vec<_>>().len();
        assert_eq!((room(false), room(true)), (65_537, 26_215));
    }
}

//! Accounts for the memory used by a response, from before it's built until it has been sent.
//!
//! A single slow download can fill the responses part of an account, so ordinary messages also get
//! a reserve that large ones can't use (see [`parts_for`]).
//!
//! Reads and events wait until there's room in one of the parts they can use. The response to a
//! write can't wait, so it falls back to the same part as its request. If that's full too, we drop
//! the response unless it's tiny.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use admission::{Limit, MemoryAccount, MemoryReservation, Purpose};
use bytes::{Buf, Bytes};
use futures::future::{BoxFuture, select_all};
use node::{Reserve, in_own_task};
use tokio::time::timeout;

use crate::connection::account::{Account, INCLUDED_BYTES};

/// How many unsent bytes a request may have even when its account is full. A response this small
/// never waits.
const TINY_BYTES_MAX: usize = 16 * 1024;

/// The largest reservation that may draw on the reserve. This is enough for a 1 MiB result that's
/// [encoded twice](Encoded::Twice), or for a batch of watch history with previous values.
const SMALL_BYTES_MAX: usize = 6 * 1024 * 1024;

/// How long a read may wait for memory if the client hasn't set a deadline. This is far longer than
/// the request timeout, because etcd doesn't time out reads.
const READ_WAIT_MAX: Duration = Duration::from_secs(60);

/// The largest reservation that may bypass an empty queue.
///
/// Several threads can bypass the queue at the same time, and each can overshoot the account by the
/// size of its reservation. The queue admits only one at a time.
const UNQUEUED_BYTES_MAX: usize = 8 * 1024 * 1024;

/// How many times a read's result is encoded, which determines how much memory it needs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Encoded {
    /// The keys and their encoded copy are in memory at the same time.
    Once,
    /// The encoded copy is also compressed or converted to JSON. The output goes into a buffer that
    /// grows as needed.
    Twice,
}

/// Memory reserved for a message that a request is about to build.
#[derive(Debug)]
#[must_use]
pub struct ResponsePermit {
    account: Account,
    memory: Option<MemoryReservation>,
}

/// Outgoing bytes, which stay charged to the account until the connection has sent them.
#[derive(Debug)]
pub(crate) struct Sending {
    bytes: Bytes,
    /// The original length, before any bytes were sent.
    length: usize,
    account: Account,
    _memory: Option<MemoryReservation>,
}

impl Encoded {
    pub(crate) const fn copies(self) -> usize {
        match self {
            Self::Once => 2,
            Self::Twice => 4,
        }
    }
}

impl Reserve for Account {
    fn reserve(&self, bytes: usize) -> BoxFuture<'_, Result<(), Limit>> {
        Box::pin(async move {
            let permit = timeout(READ_WAIT_MAX, ResponsePermit::wait(self.clone(), bytes)).await;
            permit.map_err(|_elapsed| Limit::ClientMemory)?.attach();
            Ok(())
        })
    }
}

/// Returns the parts of the account that a reservation of this size may use, in order of
/// preference.
const fn parts_for(bytes: usize) -> &'static [Purpose] {
    if bytes <= SMALL_BYTES_MAX {
        &[Purpose::Responses, Purpose::SmallResponses]
    } else {
        &[Purpose::Responses]
    }
}

/// Reserves `bytes` if that's possible without waiting.
fn try_reserve(memory: &MemoryAccount, bytes: usize) -> Option<MemoryReservation> {
    // Check for room first, because trying to reserve from a full part marks it as contended. That
    // could get a slow reader disconnected, even though the other part has room and the reader
    // isn't blocking anyone.
    parts_for(bytes)
        .iter()
        .filter(|part| memory.is_below(**part, 100))
        .find_map(|part| memory.try_wait(*part, bytes))
}

impl ResponsePermit {
    /// Waits until the client has enough memory for a message. `bytes` is the message's estimated
    /// size.
    pub async fn wait(account: Account, bytes: usize) -> Self {
        let memory = account.wait_for_response(bytes).await;
        Self { account, memory }
    }

    /// Hands the memory to the next frame of the request's response.
    pub fn attach(self) {
        if self.memory.is_some() {
            *self.account.0.unsent.permit.lock() = self.memory;
        }
    }
}

impl Account {
    /// Implements [`Call::read_with_memory`](crate::Call::read_with_memory).
    pub(crate) async fn read_with_memory<T, F: Future<Output = Result<T, node::Error>>>(
        &self,
        encoded: Encoded,
        mut read: impl FnMut() -> F,
        bytes_of: fn(&T) -> usize,
    ) -> Result<T, node::Error> {
        loop {
            let result = read().await;
            let reserved = self.0.unsent.permit.lock().take();
            let bytes = result.as_ref().map_or(0, bytes_of);
            if bytes <= TINY_BYTES_MAX {
                return result;
            }
            let wanted = bytes * encoded.copies();
            if let Some(memory) = self.resized(reserved, wanted) {
                *self.0.unsent.permit.lock() = Some(memory);
                return result;
            }
            drop(result);
            self.reserve(wanted).await?;
        }
    }

    /// Corrects an estimate without waiting, or returns `None` if there's no memory for `bytes`.
    fn resized(
        &self,
        reserved: Option<MemoryReservation>,
        bytes: usize,
    ) -> Option<MemoryReservation> {
        let Some(mut memory) = reserved else {
            return try_reserve(&self.memory(), bytes);
        };
        if bytes <= 2 * memory.bytes() {
            memory.set(bytes);
        } else {
            memory.grow(bytes - memory.bytes()).ok()?;
        }
        Some(memory)
    }

    async fn wait_for_response(&self, bytes: usize) -> Option<MemoryReservation> {
        if bytes <= TINY_BYTES_MAX {
            return None;
        }
        // Reuse an earlier permit if it's big enough, and release it otherwise. Holding on to it
        // while we wait for more could deadlock.
        let earlier = self.0.unsent.permit.lock().take();
        if let Some(earlier) = earlier.filter(|earlier| earlier.bytes() >= bytes) {
            return Some(earlier);
        }
        let memory = if self.0.purpose == Purpose::Streams {
            self.connection_memory()
        } else {
            self.memory()
        };
        if bytes <= UNQUEUED_BYTES_MAX
            && let Some(reserved) = try_reserve(&memory, bytes)
        {
            return Some(reserved);
        }
        // Wait in a separate task, because a stream isn't polled while its client isn't reading. If
        // such a stream reached the head of the queue, it would block everyone behind it.
        let waiting = async move {
            let waits = parts_for(bytes)
                .iter()
                .map(|part| Box::pin(memory.wait(*part, bytes)));
            select_all(waits).await.0
        };
        Some(Box::pin(in_own_task(waiting)).await)
    }

    /// Charges a response frame to the account. Returns `None` if there's no memory for it.
    pub(crate) fn sending(&self, bytes: Bytes) -> Option<Sending> {
        let unsent = self.0.unsent.bytes.load(SeqCst) + bytes.len();
        let mut memory = self.0.unsent.permit.lock().take();
        if let Some(permit) = &mut memory {
            permit.set(bytes.len());
        } else if unsent > INCLUDED_BYTES {
            memory = self.reserve_response(bytes.len());
            if memory.is_none() && unsent > TINY_BYTES_MAX {
                return None;
            }
        }
        Some(Sending::new(self, bytes, memory))
    }

    /// Reserves memory for the next frame, unless some is already reserved. Returns whether the
    /// frame now has a reservation.
    pub(crate) fn reserve_next_frame(&self, bytes: usize) -> bool {
        let mut permit = self.0.unsent.permit.lock();
        if permit.is_none() {
            *permit = self.reserve_response(bytes);
        }
        permit.is_some()
    }

    fn reserve_response(&self, bytes: usize) -> Option<MemoryReservation> {
        let account = self.memory();
        try_reserve(&account, bytes).or_else(|| {
            // This response can't wait, so it's allowed to bypass the queues.
            let mut parts = parts_for(bytes).iter().chain([&self.0.purpose]);
            parts.find_map(|part| account.reserve(*part, bytes).ok())
        })
    }
}

impl Sending {
    pub(crate) fn new(account: &Account, bytes: Bytes, memory: Option<MemoryReservation>) -> Self {
        account.0.unsent.bytes.fetch_add(bytes.len(), SeqCst);
        // We only need to check for a stalled reader if the response holds memory. We always check
        // streams, because even if the current frame is small, the stream may have historical
        // events waiting to be sent after it.
        if memory.is_some() || account.0.purpose == Purpose::Streams {
            account.connection().server.stalled_readers.observe(account);
        }
        Self {
            length: bytes.len(),
            bytes,
            account: account.clone(),
            _memory: memory,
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
        self.account.0.unsent.has_advanced.store(true, SeqCst);
        self.account.connection().activity.count_write();
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        self.account.0.unsent.bytes.fetch_sub(self.length, SeqCst);
        self.account.0.unsent.has_ended_frame.store(true, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::pin::pin;
    use std::sync::atomic::AtomicUsize;

    use super::*;
    use crate::connection::account::tests::{request, server};

    /// Runs `work`, and returns `None` if it's still waiting after a long time.
    async fn run<T>(work: impl Future<Output = T>) -> Option<T> {
        timeout(READ_WAIT_MAX / 2, work).await.ok()
    }

    #[tokio::test(start_paused = true)]
    async fn one_mib_responses_do_not_contend_with_large_read() {
        let server = server();
        let _download = server.member.count(Purpose::Responses, 60 << 20);
        let account = request(&server, Purpose::Requests);
        let read = account.read_with_memory(Encoded::Twice, || ready(Ok(())), |()| 1 << 20);
        let result = run(read).await;
        assert_eq!(result, Some(Ok(())));
        drop(account);
        let stream = request(&server, Purpose::Streams);
        assert!(run(ResponsePermit::wait(stream, 1 << 20)).await.is_some());
        assert!(!server.member.is_contended());
    }

    #[tokio::test(start_paused = true)]
    async fn events_too_large_for_the_reserve_wait_until_reserve_or_other_memory_is_freed() {
        for frees_reserve in [true, false] {
            let server = server();
            let mut download = Some(server.member.count(Purpose::Responses, 60 << 20));
            let [first, second] = [(); 2].map(|()| request(&server, Purpose::Streams));
            let mut sending = run(ResponsePermit::wait(first, 1 << 20)).await;
            let mut waiting = pin!(ResponsePermit::wait(second, 1 << 20));
            assert!(run(&mut waiting).await.is_none());
            if frees_reserve {
                drop(sending.take());
            } else {
                drop(download.take());
            }
            assert!(run(waiting).await.is_some());
            assert!(!server.member.is_contended(), "nobody is waiting anymore");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn large_read_drops_result_while_waiting_for_memory() {
        const BYTES: usize = 4 << 20;
        let account = request(&server(), Purpose::Requests);
        let full = account.memory().count(Purpose::Responses, BYTES);
        let reads = AtomicUsize::new(0);
        let read = || ready(Ok(reads.fetch_add(1, SeqCst)));
        let mut reading = pin!(account.read_with_memory(Encoded::Once, read, |_| BYTES));
        assert!(timeout(READ_WAIT_MAX / 2, &mut reading).await.is_err());
        assert_eq!(reads.load(SeqCst), 1);
        drop(full);
        assert_eq!(reading.await, Ok(1));
        assert_eq!(account.memory().used(Purpose::Responses), 2 * BYTES);
        let _frame = account.sending(vec![7; BYTES + 1].into()).unwrap();
        assert_eq!(account.memory().used(Purpose::Responses), BYTES + 1);
    }
}

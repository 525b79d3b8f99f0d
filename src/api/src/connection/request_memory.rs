//! Limit of the memory for incomplete requests in one pool (`account.rs`). A request occupies some
//! from its first header on, and a client can begin many, over many connections, before it
//! authenticates.
//!
//! The requests of a pool also share a pace for the messages that take long to decode.

use std::error::Error as StdError;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use http_body_util::{BodyExt, Limited};
use node::{MemoryBudget, MemoryReservation};
use thiserror::Error;

use crate::connection::account::Anonymous;
use crate::user_pace::{Pace, Paces};

/// Maximum number of bytes of one pool: enough for 16,000 gRPC calls that wait for their first
/// message, or for 80 half-received messages of the largest size.
const BYTES_MAX: usize = 128 * 1024 * 1024;

/// Bytes that a request occupies before its body arrives.
const CALL_BYTES: usize = 8 * 1024;

/// Longest time for a complete body to arrive. A longer one is a stream, whose parts are not kept.
pub const ARRIVAL_DEADLINE: Duration = Duration::from_secs(30);

/// The bytes of incomplete requests of one pool. Cheap to clone; all clones share the count.
#[derive(Clone, Debug, Default)]
pub(crate) struct RequestMemory {
    shared: Arc<Shared>,
    /// The request that uses this clone, while it counts in the anonymous pool.
    anonymous: Option<Arc<Anonymous>>,
}

#[derive(Debug)]
struct Shared {
    bytes: AtomicUsize,
    pace: Arc<Pace>,
    /// A limit that the pool shares with other pools.
    total: Option<MemoryBudget>,
}

/// The bytes of one request. Dropping it frees them.
#[derive(Debug)]
pub(crate) struct MemoryShare {
    all: RequestMemory,
    bytes: usize,
    /// The same bytes in the limit that the pool shares with other pools.
    in_total: Option<MemoryReservation>,
}

/// The body of an HTTP request. It counts until it is dropped, and fails with
/// [`RequestMemoryExceeded`] at the limit.
#[derive(Debug)]
pub(crate) struct CountedBody<B> {
    body: B,
    /// The received bytes, and the start of the request. `None`: the request has no body.
    share: Option<(MemoryShare, Instant)>,
}

/// The address has too many incomplete requests.
#[derive(Debug, Error)]
#[error("this address sends more requests at a time than the member keeps in memory")]
pub struct RequestMemoryExceeded;

impl RequestMemoryExceeded {
    /// Whether this is the cause of a body's error.
    pub fn is_cause_of(error: &(dyn StdError + 'static)) -> bool {
        let mut cause = Some(error);
        while let Some(error) = cause {
            if error.is::<Self>() {
                return true;
            }
            cause = error.source();
        }
        false
    }
}

/// Reads a body of at most `bytes_max` bytes. Copies its pieces at once, because each piece keeps a
/// whole buffer of the connection in memory.
///
/// # Errors
///
/// The error of the body, or a [`LengthLimitError`](http_body_util::LengthLimitError).
pub async fn whole_body(
    body: axum::body::Body,
    bytes_max: usize,
) -> Result<Bytes, Box<dyn StdError + Send + Sync>> {
    let mut body = Limited::new(body, bytes_max);
    let mut whole = Vec::new();
    while let Some(frame) = body.frame().await {
        let Ok(piece) = frame?.into_data() else {
            continue;
        };
        if whole.is_empty() && body.is_end_stream() {
            return Ok(piece);
        }
        whole.extend_from_slice(&piece);
    }
    Ok(whole.into_boxed_slice().into())
}

impl Default for Shared {
    fn default() -> Self {
        Self {
            bytes: AtomicUsize::new(0),
            pace: Paces::default().of(""),
            total: None,
        }
    }
}

impl RequestMemory {
    /// A pool that also counts in `total`.
    pub(crate) fn within(total: &MemoryBudget) -> Self {
        Self {
            shared: Arc::new(Shared {
                total: Some(total.clone()),
                ..Shared::default()
            }),
            anonymous: None,
        }
    }

    /// The same pool for one request.
    pub(crate) fn of_request(&self, anonymous: Option<Arc<Anonymous>>) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            anonymous,
        }
    }

    /// Whether a request uses the pool.
    pub(crate) fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.shared) > 1
    }

    /// An empty share.
    pub(crate) fn share(&self) -> MemoryShare {
        MemoryShare {
            all: self.clone(),
            bytes: 0,
            in_total: self.shared.total.as_ref().map(MemoryBudget::reservation),
        }
    }

    /// The share of a new call; `None` at the limit.
    pub(crate) fn of_call(&self) -> Option<MemoryShare> {
        let mut share = self.share();
        share.resize(CALL_BYTES).then_some(share)
    }

    /// Counts the bytes of a body.
    pub(crate) fn counted<B: Body>(&self, body: B) -> CountedBody<B> {
        let share = (!body.is_end_stream()).then(|| (self.share(), Instant::now()));
        CountedBody { body, share }
    }
}

impl MemoryShare {
    /// The pace of the pool. Its large and compressed messages share its permit.
    pub(crate) fn pace(&self) -> Arc<Pace> {
        Arc::clone(&self.all.shared.pace)
    }

    /// Records the size of a buffer that never shrinks. Returns whether the pool is within its
    /// limit.
    pub(crate) fn grow_to(&mut self, bytes: usize) -> bool {
        self.resize(self.bytes.max(bytes))
    }

    /// Records the received bytes of an incomplete message. Returns whether the pool is within its
    /// limit.
    pub(crate) fn resize(&mut self, bytes: usize) -> bool {
        if let Some(of_user) = self
            .all
            .anonymous
            .as_deref()
            .and_then(Anonymous::requests_of_user)
        {
            self.all
                .shared
                .bytes
                .fetch_sub(std::mem::take(&mut self.bytes), Ordering::Relaxed);
            (self.all, self.in_total) = (of_user, None);
        }
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes <= before {
            self.all
                .shared
                .bytes
                .fetch_sub(before - bytes, Ordering::Relaxed);
            self.in_total
                .iter_mut()
                .for_each(|in_total| in_total.shrink(before - bytes));
            return true;
        }
        let more = bytes - before;
        let fits_in_total = self
            .in_total
            .as_mut()
            .is_none_or(|in_total| in_total.grow(more).is_ok());
        (self.all.shared.bytes.fetch_add(more, Ordering::Relaxed) + more <= BYTES_MAX
            && fits_in_total)
            || self
                .all
                .anonymous
                .as_ref()
                .is_some_and(|anonymous| anonymous.has_pass_for(bytes))
    }
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        self.resize(0);
    }
}

impl<B> Body for CountedBody<B>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn StdError + Send + Sync>>> + Unpin,
{
    type Data = Bytes;
    type Error = Box<dyn StdError + Send + Sync>;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let Self { body, share } = &mut *self;
        // Counts the request even before any data: the server keeps it while the client sends
        // nothing.
        if let Some((share, _)) = share
            && !share.grow_to(CALL_BYTES)
        {
            return Poll::Ready(Some(Err(RequestMemoryExceeded.into())));
        }
        let frame = match ready!(Pin::new(body).poll_frame(cx)) {
            Some(Ok(frame)) => frame,
            Some(Err(error)) => return Poll::Ready(Some(Err(error.into()))),
            None => return Poll::Ready(None),
        };
        if let (Some((share, begun)), Some(data)) = (share, frame.data_ref()) {
            let kept = if begun.elapsed() <= ARRIVAL_DEADLINE {
                share.bytes
            } else {
                CALL_BYTES
            };
            if !share.resize(kept + data.len()) {
                return Poll::Ready(Some(Err(RequestMemoryExceeded.into())));
            }
        }
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::Full;

    use super::*;

    #[test]
    fn an_address_has_capacity_for_so_much_and_gets_it_back() {
        let memory = RequestMemory::default();
        let mut calls: Vec<MemoryShare> = std::iter::from_fn(|| memory.of_call()).collect();
        assert_eq!(calls.len(), BYTES_MAX / CALL_BYTES);
        assert!(calls[0].resize(0), "its message has arrived");
        assert!(memory.of_call().is_some());
        assert!(!calls[1].resize(3 * CALL_BYTES));
        drop(calls);
        assert_eq!(memory.shared.bytes.load(Ordering::Relaxed), 0);
    }

    #[tokio::test]
    async fn bodies_of_http_count_until_they_are_dropped() {
        let before = BYTES_MAX - 2 * CALL_BYTES;
        let memory = RequestMemory::default();
        memory.shared.bytes.store(before, Ordering::Relaxed);
        let body = |bytes: usize| memory.counted(Full::new(Bytes::from(vec![7; bytes])));
        assert_eq!(
            body(CALL_BYTES)
                .collect()
                .await
                .expect("a body")
                .to_bytes()
                .len(),
            CALL_BYTES
        );
        let error = body(2 * CALL_BYTES)
            .collect()
            .await
            .expect_err("more than the limit");
        assert!(RequestMemoryExceeded::is_cause_of(&axum::Error::new(error)));
        assert!(!RequestMemoryExceeded::is_cause_of(&std::io::Error::other(
            "another"
        )));
        assert_eq!(
            body(0).collect().await.expect("no body").to_bytes().len(),
            0
        );
        assert_eq!(memory.shared.bytes.load(Ordering::Relaxed), before);
    }

    #[tokio::test]
    async fn pieces_of_a_body_do_not_keep_their_buffers() {
        let buffer = Bytes::from(b"abc".to_vec());
        let pieces = (0..3).map(move |at| {
            assert!(buffer.is_unique(), "an earlier piece is still in memory");
            Ok::<_, std::io::Error>(buffer.slice(at..=at))
        });
        let body = axum::body::Body::from_stream(futures::stream::iter(pieces));
        assert_eq!(whole_body(body, 3).await.expect("a body"), "abc");
    }
}

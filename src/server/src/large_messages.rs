//! Encodes large gRPC response messages without blocking the runtime.
//!
//! Encoding or compressing a large message can block a thread for seconds, and a single write can
//! fan such a message out to thousands of streams. Streams therefore don't hand large messages to
//! tonic, which would encode them immediately and keep the buffer until the stream closes. Instead,
//! the stream waits for memory, the message is encoded under the encoding limiter, and the response
//! body picks up the result. Small messages still go through tonic.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use admission::Share;
use bytes::Bytes;
use http_body::Body;
use model::{Event, KeyValue};
use node::{Selection, WatchEvents};
use parking_lot::Mutex;
use prost::Message;
use tonic::codec::{CompressionEncoding, EncodeBody, EncodeBuf, Encoder};
use tonic::{Code, Status};

use crate::ResponsePermit;
use crate::connection::account::Account;
use crate::encoding_limiter::{self, INLINE_BYTES_MAX};

/// The size at which a stream message counts as large, in bytes.
const LARGE_BYTES: usize = 32 * 1024;

/// The size at which a message counts as large if it will be compressed. Some data takes 0.2 ms per
/// KiB to compress.
const LARGE_COMPRESSED_BYTES: usize = 2 * 1024;

/// A message with this many events counts as large regardless of its size. The threshold is lower
/// for JSON because events are much slower to encode in that format.
const MANY_EVENTS: usize = 500;
const MANY_EVENTS_IN_JSON: usize = 50;

/// The size in bytes at which we offload encoding so that other tasks can keep running. Encoding
/// this much takes about 1 ms.
const LONG_ENCODING_BYTES: usize = 1024 * 1024;

/// An upper bound, in bytes, on the space taken by the numeric fields and tags of one key or of the
/// header.
const FIELDS_BYTES: usize = 64;

/// A response extension that's set when the response's single message is too large to compress
/// without a permit.
#[derive(Clone, Copy, Debug)]
pub struct LargeResponse {
    /// Whether the message is slow to encode even without compression.
    pub(crate) is_slow_to_encode: bool,
}

/// A side channel that carries large messages from a stream to its response body. It's stored as an
/// extension.
#[derive(Clone, Debug)]
pub struct LargeMessages(Arc<Channel>);

#[derive(Debug)]
struct Channel {
    account: Account,
    /// The tenant's share of the encoding permits.
    share: Mutex<Share>,
    compression: Option<CompressionEncoding>,
    /// The translation to JSON, which only gateway streams have.
    json: Option<JsonLines>,
    /// Whether `encoded` is waiting for the body to take it. This lets streams of small messages
    /// skip the lock.
    is_ready: AtomicBool,
    encoded: Mutex<Bytes>,
}

/// A function that translates an uncompressed gRPC frame into a line of JSON. The gateway adds it
/// to the extensions of streaming requests.
#[derive(Clone)]
pub struct JsonLines(pub Arc<dyn Fn(Bytes) -> Result<Bytes, Status> + Send + Sync>);

impl std::fmt::Debug for JsonLines {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JsonLines").finish_non_exhaustive()
    }
}

/// A protobuf encoder for tonic, which takes care of framing and compression.
struct Protobuf<M>(PhantomData<M>);

impl LargeResponse {
    /// Returns the extension for a response with this `message`, or `None` if it's small.
    ///
    /// A large response is charged to the client's memory account from this point on, because it
    /// may have to wait for the encoding limiter.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if the account is full. Any write that the request made has already
    /// been applied by then.
    pub fn of(account: &Account, message: &impl Message) -> Result<Option<Self>, Status> {
        let bytes = message.encoded_len();
        if bytes <= INLINE_BYTES_MAX {
            return Ok(None);
        }
        if !account.reserve_next_frame(bytes) {
            let rejection = account.report_dropped_response();
            return Err(rejection.status(Code::Unavailable, rejection.to_string()));
        }
        let is_slow_to_encode = bytes >= LONG_ENCODING_BYTES;
        Ok(Some(Self { is_slow_to_encode }))
    }
}

impl LargeMessages {
    /// Creates a response channel whose messages are charged to `account`.
    pub fn new(
        account: Account,
        compression: Option<CompressionEncoding>,
        json: Option<JsonLines>,
        share: Share,
    ) -> Self {
        Self(Arc::new(Channel {
            account,
            share: Mutex::new(share),
            compression,
            json,
            is_ready: AtomicBool::new(false),
            encoded: Mutex::default(),
        }))
    }

    /// Returns the account of the stream's request.
    pub fn account(&self) -> &Account {
        &self.0.account
    }

    /// Switches to the caller's share of the encoding limiter, once the stream has identified the
    /// caller.
    pub fn set_share(&self, share: Share) {
        *self.0.share.lock() = share;
    }

    /// Returns whether `message` is large enough that it must be sent through this channel.
    pub fn is_large(&self, message: &impl Message) -> bool {
        message.encoded_len() >= self.large_bytes()
    }

    fn large_bytes(&self) -> usize {
        if self.0.compression.is_some() {
            LARGE_COMPRESSED_BYTES
        } else {
            LARGE_BYTES
        }
    }

    /// Returns whether a message with these events must be sent through this channel.
    pub fn are_large(&self, events: &WatchEvents) -> bool {
        let many = if self.are_json() {
            MANY_EVENTS_IN_JSON
        } else {
            MANY_EVENTS
        };
        count_of(events) >= many || message_bytes(events) >= self.large_bytes()
    }

    /// Returns whether the stream's messages are compressed or translated to JSON.
    pub fn are_costly(&self) -> bool {
        self.0.compression.is_some() || self.are_json()
    }

    /// Returns whether messages are sent as JSON lines rather than gRPC frames.
    pub(crate) fn are_json(&self) -> bool {
        self.0.json.is_some()
    }

    /// Sends the messages that `make` builds, which should total about `bytes` bytes.
    ///
    /// `make` only runs once we have the memory and any permit we need. This method waits for the
    /// response body to take the messages, and then returns how many there were.
    ///
    /// # Errors
    ///
    /// Returns `Internal` if a message can't be encoded.
    pub async fn send<M: Message + 'static>(
        &self,
        bytes: usize,
        make: impl FnOnce() -> VecDeque<M> + Send + 'static,
    ) -> Result<usize, Status> {
        let memory = ResponsePermit::wait(self.0.account.clone(), bytes).await;
        let channel = Arc::clone(&self.0);
        let share = channel.share.lock().clone();
        let encode = move || channel.encode(make());
        let (count, encoded) = if self.are_costly() {
            share.run(encode).await?
        } else {
            encoding_limiter::convert(&share, bytes, encode).await?
        };
        memory.attach();
        *self.0.encoded.lock() = encoded;
        self.0.is_ready.store(true, Ordering::Relaxed);
        // We don't need a waker here. The body that's polling this future will take the bytes and
        // then be polled again.
        poll_fn(|_| {
            if self.0.is_ready.load(Ordering::Relaxed) {
                Poll::Pending
            } else {
                Poll::Ready(())
            }
        })
        .await;
        Ok(count)
    }

    /// Takes the encoded messages that are waiting to be sent, if there are any.
    ///
    /// The body calls this whenever tonic is pending. All earlier messages have gone out by then,
    /// so the order is preserved.
    pub fn take(&self) -> Option<Bytes> {
        let is_ready = self.0.is_ready.load(Ordering::Relaxed)
            && self.0.is_ready.swap(false, Ordering::Relaxed);
        is_ready.then(|| std::mem::take(&mut *self.0.encoded.lock()))
    }
}

impl Channel {
    /// Encodes the messages and returns their count and their bytes on the wire.
    fn encode<M: Message>(&self, messages: VecDeque<M>) -> Result<(usize, Bytes), Status> {
        let mut parts = Vec::new();
        for message in messages {
            parts.push(match &self.json {
                Some(JsonLines(translate)) => translate(frame(message, None)?)?,
                None => frame(message, self.compression)?,
            });
        }
        Ok((
            parts.len(),
            if let [only] = &parts[..] {
                only.clone()
            } else {
                parts.concat().into()
            },
        ))
    }
}

fn count_of(events: &WatchEvents) -> usize {
    events.selections().iter().map(Selection::len).sum()
}

/// Returns an upper bound on the size of a message with these events, so that a seemingly small
/// message can't turn out to be large once it's built.
pub fn message_bytes(events: &WatchEvents) -> usize {
    let size = |kv: &KeyValue| FIELDS_BYTES + kv.key.len() + kv.value.len();
    let previous = |event: &Event| {
        event
            .previous
            .as_ref()
            .filter(|_| events.prev_kv)
            .map_or(0, size)
    };
    FIELDS_BYTES
        + events
            .iter()
            .map(|event| size(&event.kv) + previous(event))
            .sum::<usize>()
}

/// Encodes `message` as a gRPC frame.
fn frame<M: Message>(
    message: M,
    compression: Option<CompressionEncoding>,
) -> Result<Bytes, Status> {
    let source = futures::stream::iter([Ok(message)]);
    let body = pin!(EncodeBody::new_client(
        Protobuf::<M>(PhantomData),
        source,
        compression,
        None
    ));
    let Poll::Ready(Some(frame)) = body.poll_frame(&mut Context::from_waker(Waker::noop())) else {
        unreachable!("the source has a message")
    };
    Ok(frame?
        .into_data()
        .expect("the body of a client has no trailers"))
}

impl<M: Message> Encoder for Protobuf<M> {
    type Item = M;
    type Error = Status;

    fn encode(&mut self, message: M, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(message.encoded_len());
        message
            .encode(buffer)
            .map_err(|error| Status::internal(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt;
    use tokio::time::timeout;

    use super::*;
    use crate::encoding_limiter::single_permit;

    /// Returns whether the stream's body receives a message of the given size.
    async fn is_sent(large: &LargeMessages, bytes: usize) -> bool {
        let mut sending = pin!(large.send(bytes, move || VecDeque::from([vec![7_u8; bytes]])));
        let taken = poll_fn(|cx| {
            assert!(sending.poll_unpin(cx).is_pending());
            large.take().map_or(Poll::Pending, Poll::Ready)
        });
        timeout(Duration::from_secs(60), taken).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn encoding_a_large_message_waits_for_one_of_the_callers_permits() {
        let share = single_permit();
        let _busy = share.acquire(1).await;
        let plain = LargeMessages::new(Account::unlimited(), None, None, share.clone());
        let gzip = LargeMessages::new(
            Account::unlimited(),
            Some(CompressionEncoding::Gzip),
            None,
            share,
        );
        assert!(is_sent(&plain, INLINE_BYTES_MAX).await);
        assert!(!is_sent(&plain, INLINE_BYTES_MAX + 1).await);
        assert!(!is_sent(&gzip, LARGE_COMPRESSED_BYTES).await);
        gzip.set_share(single_permit());
        assert!(is_sent(&gzip, LARGE_COMPRESSED_BYTES).await);
    }
}

//! Large gRPC messages in responses. Their encoding and compression can take seconds, in which the
//! thread would serve no other request. And one write can give such a message to thousands of
//! streams.
//!
//! So a stream does not pass a large message to tonic, which would encode it at once, and keep its
//! buffer until the stream ends. A task encodes it within the memory of the request's account and
//! at the pace of its user, and the body of the response takes the result. It is a separate task,
//! because the stream of a client that does not read is not polled, and would keep its permit.
//!
//! Small messages go to tonic. If they are compressed or translated afterwards, they count in the
//! pace of their user too. So does each message that wakes the stream of an authenticated user, and
//! each event for such a user.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::marker::PhantomData;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use http_body::Body;
use model::{Event, KeyValue};
use node::{Selection, WatchEvents, block_in_place};
use parking_lot::Mutex;
use prost::Message;
use tokio::task::yield_now;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use tonic::codec::{CompressionEncoding, EncodeBody, EncodeBuf, Encoder};
use tonic::{Extensions, Response, Status};

use crate::connection::account::Account;
use crate::connection::response_memory::LargeResponsePermit;
use crate::gateway::JsonLines;
use crate::user_pace::{LargeTurn, Pace, Paces, WAKE_WORK};

/// Size in bytes from which a message of a stream is large.
const LARGE_BYTES: usize = 32 * 1024;

/// The same for a stream with compression. Some data take 0.2 ms for each KiB.
const LARGE_COMPRESSED_BYTES: usize = 2 * 1024;

/// Number of events from which a message is large, whatever its size. Events take much longer in
/// JSON.
const MANY_EVENTS: usize = 500;
const MANY_EVENTS_IN_JSON: usize = 50;

/// Size in bytes from which a message is encoded beside the other tasks. Encoding it takes about a
/// millisecond.
const LONG_ENCODING_BYTES: usize = 1024 * 1024;

/// Estimated time to compress or translate a small message, and the time that each of its KiB adds.
const MESSAGE_WORK: Duration = Duration::from_micros(100);
const KIB_WORK: Duration = Duration::from_micros(40);

/// Estimated work after which a stream lets the other tasks run. The pace alone is not enough: some
/// data take longer than the estimate, and the pace counts that time as a pause.
const WORK_BEFORE_YIELD: Duration = Duration::from_millis(1);

/// Estimated time to convert and encode one event.
const EVENT_WORK: Duration = Duration::from_nanos(500);

/// Upper bound of the bytes that a message needs for the numbers and tags of one key, or of its
/// header.
const FIELDS_BYTES: usize = 64;

/// Longest time for which a message keeps the permit of its user while it waits for the permit of
/// its address.
const ADDRESS_WAIT_MAX: Duration = Duration::from_millis(100);

/// Marks a response whose only message takes long to encode, in its extensions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LargeResponse;

/// The way of large messages from a stream to the body of its response, which has it as an
/// extension.
#[derive(Clone, Debug)]
pub(crate) struct LargeMessages(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    account: Account,
    /// The pace of the user.
    pace: Mutex<Arc<Pace>>,
    /// Estimated work since the stream last let the other tasks run.
    unyielded: Mutex<Duration>,
    /// Whether the user is authenticated.
    has_name: AtomicBool,
    compression: Option<CompressionEncoding>,
    /// The translation, if the stream is one of the gateway.
    json: Option<JsonLines>,
    /// Whether `encoded` waits for the body. With it, a stream of small messages takes no lock.
    is_ready: AtomicBool,
    encoded: Mutex<Bytes>,
}

/// Encodes messages for tonic, which frames and compresses them.
struct Protobuf<M>(PhantomData<M>);

impl LargeResponse {
    /// Marks the response if its message is large.
    pub(crate) fn mark(response: &mut Response<impl Message>) {
        if response.get_ref().encoded_len() >= LONG_ENCODING_BYTES {
            response.extensions_mut().insert(Self);
        }
    }
}

impl LargeMessages {
    /// The way for the responses to a request with these extensions. Its client is not identified
    /// yet.
    pub(crate) fn new(
        extensions: &Extensions,
        compression: Option<CompressionEncoding>,
        paces: &Paces,
    ) -> Self {
        Self(Arc::new(Shared {
            account: extensions.get::<Account>().cloned().unwrap_or_default(),
            pace: Mutex::new(paces.of("")),
            unyielded: Mutex::default(),
            has_name: AtomicBool::new(false),
            compression,
            json: extensions.get::<JsonLines>().cloned(),
            is_ready: AtomicBool::new(false),
            encoded: Mutex::default(),
        }))
    }

    /// Sets the user of a stream that has identified it.
    pub(crate) fn set_user(&self, paces: &Paces, user: &str) {
        self.0.has_name.store(!user.is_empty(), Ordering::Relaxed);
        let pace = paces.of(user);
        pace.queue_wakes();
        *self.0.pace.lock() = pace;
    }

    /// Whether a message has to take this way.
    pub(crate) fn is_large(&self, message: &impl Message) -> bool {
        message.encoded_len() >= self.large_bytes()
    }

    fn large_bytes(&self) -> usize {
        if self.0.compression.is_some() {
            LARGE_COMPRESSED_BYTES
        } else {
            LARGE_BYTES
        }
    }

    /// Whether a message with these events has to take this way.
    pub(crate) fn are_large(&self, events: &WatchEvents) -> bool {
        let many = if self.are_json() {
            MANY_EVENTS_IN_JSON
        } else {
            MANY_EVENTS
        };
        // The response for an authenticated user must not turn out large when it is built. It would
        // wait, and no limit would count it.
        let fields = if self.0.has_name.load(Ordering::Relaxed) {
            FIELDS_BYTES
        } else {
            0
        };
        count_of(events) >= many || bytes_of(events, fields) >= self.large_bytes()
    }

    /// The work for a small message with these events, if it has to [wait for its
    /// pace](Self::pace). `is_first`: it begins a burst.
    pub(crate) fn work_of(&self, events: &WatchEvents, is_first: bool) -> Option<Duration> {
        let sending = if self.are_small_costly() {
            costly_work(bytes_of(events, 0))
        } else if self.0.has_name.load(Ordering::Relaxed) {
            WAKE_WORK * u32::from(is_first)
        } else {
            return None;
        };
        Some(sending + EVENT_WORK * u32::try_from(count_of(events)).expect("a small message"))
    }

    /// Whether a small message has to [wait for its pace](Self::pace_small). `has_waited`: the
    /// message has woken its stream.
    pub(crate) fn is_small_paced(&self, has_waited: bool) -> bool {
        self.are_small_costly() || (has_waited && self.0.has_name.load(Ordering::Relaxed))
    }

    /// Whether small messages are compressed or translated.
    fn are_small_costly(&self) -> bool {
        self.0.compression.is_some() || self.are_json()
    }

    /// Waits until the pace of the user allows a small message of this size.
    pub(crate) async fn pace_small(&self, bytes: usize) {
        self.pace(if self.are_small_costly() {
            costly_work(bytes)
        } else {
            WAKE_WORK
        })
        .await;
    }

    /// Waits until the pace of the user allows this work.
    pub(crate) async fn pace(&self, work: Duration) {
        if self.0.is_yield_due(work) {
            yield_now().await;
        }
        let pace = Arc::clone(&self.0.pace.lock());
        pace.announce_for_stream(work).await;
    }

    /// Whether the messages become lines of JSON instead of frames of gRPC.
    pub(crate) fn are_json(&self) -> bool {
        self.0.json.is_some()
    }

    /// Sends the messages of `make`, which runs when they have the permit. Returns their number
    /// when the body has them.
    ///
    /// # Errors
    ///
    /// `Internal`: they cannot be encoded.
    pub(crate) async fn send<M: Message + 'static>(
        &self,
        make: impl FnOnce() -> VecDeque<M> + Send + 'static,
    ) -> Result<usize, Status> {
        let shared = Arc::clone(&self.0);
        let pace = Arc::clone(&self.0.pace.lock());
        let encoding = AbortOnDropHandle::new(tokio::spawn(Arc::clone(&pace).task_for_stream(
            async move {
                let (paced, turn) = shared.turns(&pace).await;
                let (count, encoded) = paced
                    .run(async { shared.encode(make(), &pace).await })
                    .await?;
                Ok::<_, Status>((count, turn.admit(encoded).await))
            },
        )));
        let (count, encoded) = encoding
            .await
            .map_err(|_| Status::internal("a message was not encoded"))??;
        *self.0.encoded.lock() = encoded;
        self.0.is_ready.store(true, Ordering::Relaxed);
        // This needs no waker: the body that polls this future takes the bytes, and is then polled
        // again.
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

    /// The encoded messages that wait. A body asks whenever tonic is pending: then it has all
    /// earlier messages.
    pub(crate) fn take(&self) -> Option<Bytes> {
        let is_ready = self.0.is_ready.load(Ordering::Relaxed)
            && self.0.is_ready.swap(false, Ordering::Relaxed);
        is_ready.then(|| std::mem::take(&mut *self.0.encoded.lock()))
    }
}

impl Shared {
    /// Counts work of the stream. Returns whether the other tasks run before this work.
    fn is_yield_due(&self, work: Duration) -> bool {
        let mut unyielded = self.unyielded.lock();
        let is_due = *unyielded >= WORK_BEFORE_YIELD;
        *unyielded = if is_due { work } else { *unyielded + work };
        is_due
    }

    /// Waits for the pace of the user, and then for the permit of its pool at this address.
    async fn turns<'a>(&'a self, pace: &'a Pace) -> (LargeTurn<'a>, LargeResponsePermit<'a>) {
        let memory = self.account.responses();
        loop {
            let paced = pace.large_turn().await;
            if let Ok(turn) = timeout(ADDRESS_WAIT_MAX, memory.large_response_permit()).await {
                return (paced, turn);
            }
            // The clients of this address may never read. The user needs its permit at other
            // addresses.
            drop(paced);
            drop(memory.large_response_permit().await);
        }
    }

    /// The number of the messages, and their bytes for the client.
    async fn encode<M: Message>(
        &self,
        messages: VecDeque<M>,
        pace: &Arc<Pace>,
    ) -> Result<(usize, Bytes), Status> {
        let mut parts = Vec::new();
        for message in messages {
            parts.push(match &self.json {
                Some(json) => json.of_frame(frame(message, None)?, pace).await?,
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

/// The size of the keys and values of a message, with `fields` further bytes for each key and for
/// the header.
fn bytes_of(events: &WatchEvents, fields: usize) -> usize {
    let size = |kv: &KeyValue| fields + kv.key.len() + kv.value.len();
    let previous = |event: &Event| {
        event
            .previous
            .as_ref()
            .filter(|_| events.prev_kv)
            .map_or(0, size)
    };
    fields
        + events
            .iter()
            .map(|event| size(&event.kv) + previous(event))
            .sum::<usize>()
}

/// The work to compress or translate a small message of this size.
fn costly_work(bytes: usize) -> Duration {
    MESSAGE_WORK + KIB_WORK * u32::try_from(bytes / 1024).expect("a small message")
}

/// A message as gRPC sends it.
fn frame<M: Message>(
    message: M,
    compression: Option<CompressionEncoding>,
) -> Result<Bytes, Status> {
    let is_long = compression.is_some() || message.encoded_len() >= LONG_ENCODING_BYTES;
    let encode = || {
        let source = futures::stream::iter([Ok(message)]);
        let body = pin!(EncodeBody::new_client(
            Protobuf::<M>(PhantomData),
            source,
            compression,
            None
        ));
        let Poll::Ready(Some(frame)) = body.poll_frame(&mut Context::from_waker(Waker::noop()))
        else {
            unreachable!("the source has a message")
        };
        Ok(frame?
            .into_data()
            .expect("the body of a client has no trailers"))
    };
    if is_long {
        block_in_place(encode)
    } else {
        encode()
    }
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
    use std::sync::atomic::AtomicUsize;
    use std::time::Duration;

    use futures::FutureExt;

    use super::*;
    use crate::connection::account::AddressMemory;

    /// The bytes of a large message, as the body of its stream takes them.
    async fn taken(large: LargeMessages) -> Bytes {
        let mut sending = pin!(large.send(|| VecDeque::from([vec![7_u8; LARGE_BYTES]])));
        poll_fn(|cx| {
            assert!(sending.poll_unpin(cx).is_pending());
            large.take().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    #[tokio::test(start_paused = true)]
    async fn a_user_who_does_not_read_holds_up_no_other_user_of_the_address() {
        let paces = Paces::default();
        let address = AddressMemory::default();
        let time_limit = Duration::from_secs(60);
        let stream = |user: &str| {
            let mut extensions = Extensions::new();
            extensions.insert(address.of_user(user));
            let large = LargeMessages::new(&extensions, None, &paces);
            large.set_user(&paces, user);
            tokio::spawn(taken(large))
        };
        // A message keeps this permit while the share is full.
        let slow = address.of_user("slow");
        let _full = slow.responses().large_response_permit().await;
        assert!(timeout(time_limit, stream("slow")).await.is_err());
        timeout(time_limit, stream("other"))
            .await
            .expect("room for another user")
            .unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_keeps_neither_permit_while_it_waits_long_for_the_other() {
        let paces = Paces::default();
        let account = Account::default();
        let time_limit = Duration::from_secs(60);
        let mut address = Extensions::new();
        address.insert(account.clone());
        let large = LargeMessages::new(&address, None, &paces);
        large.set_user(&paces, "busy");
        let pace = paces.of("busy");
        let of_user = pace.large_turn().await;
        let mut waiting = tokio::spawn(taken(large));
        assert!(timeout(time_limit, &mut waiting).await.is_err());
        let of_address = timeout(time_limit, account.responses().large_response_permit())
            .await
            .expect("the turn of the address");
        drop(of_user);
        drop(
            timeout(time_limit, pace.large_turn())
                .await
                .expect("the turn of the user"),
        );
        drop(of_address);
        timeout(time_limit, waiting)
            .await
            .expect("both turns")
            .unwrap();
    }

    /// The time is paused, so a timeout ends only when all tasks wait.
    #[tokio::test(start_paused = true)]
    async fn messages_are_made_only_as_fast_as_their_address_reads() {
        let paces = Paces::default();
        let made = Arc::new(AtomicUsize::new(0));
        let address = || {
            let mut extensions = Extensions::new();
            extensions.insert(Account::with_limit(3 * LARGE_BYTES));
            extensions
        };
        // The bytes of a new stream, as its body takes them.
        let stream = |address: &Extensions| {
            let large = LargeMessages::new(address, None, &paces);
            let made = Arc::clone(&made);
            tokio::spawn(async move {
                let mut sending = pin!(large.send(move || {
                    made.fetch_add(1, Ordering::Relaxed);
                    VecDeque::from([vec![7_u8; LARGE_BYTES]])
                }));
                poll_fn(|cx| {
                    assert!(sending.poll_unpin(cx).is_pending());
                    large.take().map_or(Poll::Pending, Poll::Ready)
                })
                .await
            })
        };
        let slow = address();
        let time_limit = Duration::from_secs(60);
        let unread = stream(&slow).await.unwrap();
        let mut waiting: Vec<_> = (0..10).map(|_| stream(&slow)).collect();
        assert!(
            timeout(time_limit, futures::future::select_all(&mut waiting))
                .await
                .is_err()
        );
        assert_eq!(made.load(Ordering::Relaxed), 2);
        assert_eq!(
            timeout(time_limit, stream(&address()))
                .await
                .expect("another address")
                .unwrap(),
            unread
        );
        drop(unread);
        let read = waiting
            .into_iter()
            .map(async |stream| stream.await.unwrap().len());
        let lengths = timeout(time_limit, futures::future::join_all(read))
            .await
            .expect("no stream is left out");
        assert!(lengths.iter().all(|length| *length > LARGE_BYTES));
    }
}

//! The queues between a stream and the hub: requests in one direction, messages in the other, both
//! bounded.
//!
//! - The hub never waits: the queue accepts or refuses a message at once. After a refusal, the
//!   stream wakes the hub as soon as half of the space is free.
//! - Only the hub adds messages, and it takes a request only when the queue has space for the
//!   response. So if a client does not read, the hub need not store responses for it: the client's
//!   requests wait, and then the task that sends them.
//! - There is one lock. It is held for a few instructions, never across a wait, and never together
//!   with another lock.

use std::collections::VecDeque;
use std::mem;
use std::sync::{Arc, OnceLock};

use admission::{MemoryAccount, MemoryWaiter, Purpose};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::hub_waker::HubWaker;
use crate::keys::StreamKey;
use crate::message::WatchMessage;
use crate::reader_id::ReaderId;
use crate::request::Request;

/// Maximum number of requests of one stream that wait for the hub.
pub(crate) const REQUESTS_MAX: usize = 16;

/// Size of the waiting events of one stream in bytes, from which on the queue accepts no message,
/// however few it has. Streams share events in memory, so streams that are equally slow need this
/// memory once.
const BYTES_MAX: usize = 4 << 20;

#[derive(Debug)]
pub(crate) struct StreamQueue {
    /// Key of the hub's record of this stream. The hub sets it once.
    pub(crate) key: OnceLock<StreamKey>,
    capacity: usize,
    waker: Arc<HubWaker>,
    state: Mutex<State>,
    has_message: Notify,
    takes_request: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The reader for which events from the history count.
    reader: Option<(ReaderId, MemoryAccount)>,
    requests: VecDeque<Request>,
    messages: VecDeque<Queued>,
    bytes: usize,
    /// Whether the hub has a message for this stream but found no space.
    is_space_needed: bool,
    /// Whether the stream is on the list of the [`HubWaker`].
    is_listed: bool,
    /// Whether the stream was dropped.
    is_closed: bool,
    /// Whether the hub has ended.
    is_ended: bool,
}

#[derive(Debug)]
struct Queued {
    message: WatchMessage,
    bytes: usize,
}

/// Result of [`StreamQueue::next_request`].
#[derive(Debug)]
pub(crate) enum NextRequest {
    Request(Request),
    /// No request waits, or the queue has no space for a response.
    Nothing,
    Closed,
}

/// Methods for the stream.
impl StreamQueue {
    /// Creates a queue for `capacity` messages, at least for one.
    pub(crate) fn new(capacity: usize, waker: Arc<HubWaker>) -> Arc<Self> {
        Arc::new(Self {
            key: OnceLock::new(),
            capacity: capacity.max(1),
            waker,
            state: Mutex::default(),
            has_message: Notify::new(),
            takes_request: Notify::new(),
        })
    }

    pub(crate) fn set_reader(&self, reader: ReaderId, account: MemoryAccount) {
        self.state.lock().reader = Some((reader, account));
    }

    /// Wakes the hub for this stream.
    pub(crate) fn wake_hub(self: &Arc<Self>) {
        let is_listed = mem::replace(&mut self.state.lock().is_listed, true);
        if !is_listed {
            self.waker.wake_for_stream(Arc::clone(self));
        }
    }

    /// Sends a request to the hub, and waits while too many others wait. Has no effect after the
    /// hub has ended.
    pub(crate) async fn request(self: &Arc<Self>, request: Request) {
        self.wait_for_permit(request).await;
        self.wake_hub();
    }

    async fn wait_for_permit(&self, request: Request) {
        loop {
            {
                let mut state = self.state.lock();
                if state.is_ended {
                    break;
                }
                if state.requests.len() < REQUESTS_MAX {
                    state.requests.push_back(request);
                    break;
                }
            }
            self.takes_request.notified().await;
        }
    }

    /// Returns the next message; `None` when the hub has ended and all messages were read.
    pub(crate) async fn recv(self: &Arc<Self>) -> Option<WatchMessage> {
        loop {
            if let Some(message) = self.pop() {
                return Some(message);
            }
            if self.state.lock().is_ended {
                // A message may have come between the two checks. No later one can come.
                return self.pop();
            }
            self.has_message.notified().await;
        }
    }

    /// Returns the next message if there is one.
    pub(crate) fn pop(self: &Arc<Self>) -> Option<WatchMessage> {
        let (message, has_space_again) = {
            let mut state = self.state.lock();
            let Queued { message, bytes } = state.messages.pop_front()?;
            state.bytes -= bytes;
            let is_half_free =
                state.messages.len() <= self.capacity / 2 && state.bytes <= BYTES_MAX / 2;
            (
                message,
                is_half_free && mem::take(&mut state.is_space_needed),
            )
        };
        if has_space_again {
            self.wake_hub();
        }
        Some(message)
    }

    /// Closes the queue of a dropped stream, and wakes the hub to remove the stream.
    pub(crate) fn close(self: &Arc<Self>) {
        let unread = {
            let mut state = self.state.lock();
            state.is_closed = true;
            state.requests = VecDeque::new();
            state.bytes = 0;
            mem::take(&mut state.messages)
        };
        // Without the lock, because dropping a message can wake streams.
        drop(unread);
        self.wake_hub();
    }
}

impl MemoryWaiter for StreamQueue {
    fn wake(self: Arc<Self>) {
        self.wake_hub();
    }
}

/// Methods for the hub.
impl StreamQueue {
    pub(crate) fn reader(&self) -> Option<ReaderId> {
        self.reader_and_account().map(|(reader, _)| reader)
    }

    pub(crate) fn reader_and_account(&self) -> Option<(ReaderId, MemoryAccount)> {
        self.state.lock().reader.clone()
    }

    /// Whether the stream has memory for events from the history. If not, it wakes the hub later.
    pub(crate) fn has_memory_for_history(self: &Arc<Self>) -> bool {
        self.reader_and_account()
            .is_none_or(|(_, account)| account.has_capacity_or_wakes(Purpose::History, self))
    }

    /// Notes that the hub took the stream from its list. From now on, the stream may wake the hub
    /// again.
    pub(crate) fn mark_unlisted(&self) {
        self.state.lock().is_listed = false;
    }

    /// Takes the next request, if the queue has space for its response.
    pub(crate) fn next_request(&self) -> NextRequest {
        let request = {
            let mut state = self.state.lock();
            if state.is_closed {
                return NextRequest::Closed;
            }
            if state.requests.is_empty() {
                return NextRequest::Nothing;
            }
            if self.free(&state) == 0 {
                state.is_space_needed = true;
                return NextRequest::Nothing;
            }
            state.requests.pop_front()
        };
        self.takes_request.notify_one();
        request.map_or(NextRequest::Nothing, NextRequest::Request)
    }

    /// Adds a message whose events take `bytes` bytes of memory. Returns false if there is no
    /// space. Then the stream will wake the hub when there is.
    pub(crate) fn push(&self, message: WatchMessage, bytes: usize) -> bool {
        {
            let mut state = self.state.lock();
            if state.is_closed || state.is_ended {
                return true;
            }
            if self.free(&state) == 0 {
                state.is_space_needed = true;
                return false;
            }
            state.bytes += bytes;
            state.messages.push_back(Queued { message, bytes });
        }
        self.has_message.notify_one();
        true
    }

    /// Whether the queue has space for one message beside `reserved` others. If not, the stream
    /// will wake the hub when it has.
    pub(crate) fn has_space_beside(&self, reserved: usize) -> bool {
        let mut state = self.state.lock();
        let has_space = self.free(&state) > reserved;
        state.is_space_needed |= !has_space;
        has_space
    }

    fn free(&self, state: &State) -> usize {
        if state.bytes >= BYTES_MAX {
            0
        } else {
            self.capacity.saturating_sub(state.messages.len())
        }
    }

    /// Ends the stream after the hub has ended, or cannot read its events. The client can still
    /// read the queued messages, and no others follow.
    pub(crate) fn end(&self) {
        self.state.lock().is_ended = true;
        self.has_message.notify_one();
        self.takes_request.notify_waiters();
        self.takes_request.notify_one();
    }
}

//! Streams changes to a lock's holder and wait queue.
//!
//! Each event is built from the keys at a single revision, so the stream never reports a holder
//! that didn't actually hold the lock.

use axum::response::Response;
use coordination::Keys;
use model::{KeyValue, Revision};
use recipes::Resource;
use rest_model::Holder;
use serde::Serialize;
use utoipa::ToSchema;

use crate::events::framing::Frame;
use crate::events::resource_stream::ResourceEvents;
use crate::events::resume::CursorParams;
use crate::events::subscription::Subscription;
use crate::events::wait_queue_front::WaitQueueFront;
use crate::lock::holder::{Waiter, read_holder};
use crate::lock::queue_of;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::state::Rest;

/// The maximum number of waiters in an event. Queues can be long, and they change often.
const SHOWN_MAX: usize = 100;

/// Sent when the lock has a new holder.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LockHeld {
    /// The client that now holds the lock.
    pub(crate) holder: Holder,
    /// The store revision of this event.
    pub(crate) revision: i64,
}

/// Sent when the lock is free.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LockFree {
    /// The store revision of this event.
    pub(crate) revision: i64,
}

/// Sent when the lock's wait queue changes.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LockQueue {
    /// The first 100 claims waiting for the lock, in arrival order.
    pub(crate) queue: Vec<Waiter>,
    /// The total number of claims waiting in line.
    pub(crate) waiting: usize,
    /// The store revision of this event.
    pub(crate) revision: i64,
}

/// Watch a lock. Streams changes to the lock's holder and wait queue. The first two events describe
/// the current state.
///
/// - `held`: the lock has a new holder.
/// - `free`: no one holds the lock.
/// - `queue`: the wait queue changed.
/// - `progress`: nothing else has changed up to this revision.
/// - `reset`: the cursor is invalid, so the current state is sent next.
/// - `goaway`: the server is closing the stream, and you should reconnect.
///
/// Each event ID is a cursor. To resume without missing or repeating events, pass the last one you
/// received in `Last-Event-ID` or `cursor`.
#[utoipa::path(
    get,
    path = "/locks/{name}/events",
    operation_id = "followLock",
    tag = "locks",
    params(
        (
            "name" = String,
            Path,
            description = "The lock name. Encode any slashes as `%2F`.",
            example = "nightly"
        ),
        CursorParams,
    )
)]
pub(crate) async fn subscribe(
    lock: Resource,
    subscription: Subscription,
) -> Result<Response, Problem> {
    let caller = subscription.caller.clone();
    subscription
        .stream(
            lock.prefix(),
            LockEvents {
                caller,
                lock,
                front: WaitQueueFront::default(),
                sent: WaitQueueSummary::default(),
            },
        )
        .await
}

struct LockEvents {
    caller: Caller,
    lock: Resource,
    front: WaitQueueFront,
    /// The state that we last sent.
    sent: WaitQueueSummary,
}

/// The parts of a wait queue that appear in events, which we compare to detect changes.
#[derive(Debug, Default, PartialEq, Eq)]
struct WaitQueueSummary {
    /// The first claim's fencing token.
    holder: Option<Revision>,
    /// The fencing tokens of the waiters that appear in events.
    queue: Vec<Revision>,
    waiting: usize,
}

impl WaitQueueSummary {
    fn new(wait_queue: &[&KeyValue], keys: &Keys) -> Self {
        Self {
            holder: wait_queue.first().map(|kv| kv.create_revision),
            queue: wait_queue
                .iter()
                .skip(1)
                .map(|kv| kv.create_revision)
                .collect(),
            waiting: keys.len().saturating_sub(1),
        }
    }
}

impl LockEvents {
    /// Returns the claims to show in events, starting with the holder's.
    fn shown<'k>(&mut self, keys: &'k Keys) -> Vec<&'k KeyValue> {
        self.front.first(keys, 1 + SHOWN_MAX)
    }

    async fn holder(&self, rest: &Rest, wait_queue: &[&KeyValue], revision: i64) -> Frame {
        let Some(kv) = wait_queue.first() else {
            return Frame::event("free", &LockFree { revision });
        };
        let holder = read_holder(&rest.coordinator, &self.caller, &self.lock, kv).await;
        Frame::event("held", &LockHeld { holder, revision })
    }

    async fn queue(
        &self,
        rest: &Rest,
        wait_queue: &[&KeyValue],
        waiting: usize,
        revision: i64,
    ) -> Frame {
        let waiters = wait_queue.iter().skip(1).copied().collect();
        let queue = queue_of(rest, &self.caller, &self.lock, waiters).await;
        Frame::event(
            "queue",
            &LockQueue {
                queue,
                waiting,
                revision,
            },
        )
    }
}

impl ResourceEvents for LockEvents {
    async fn snapshot(&mut self, rest: &Rest, keys: &Keys) -> Vec<Frame> {
        self.resume_from(keys);
        let wait_queue = self.shown(keys);
        let revision = keys.revision().get();
        vec![
            self.holder(rest, &wait_queue, revision).await,
            self.queue(rest, &wait_queue, self.sent.waiting, revision)
                .await,
        ]
    }

    async fn changes(&mut self, rest: &Rest, keys: &Keys) -> Vec<Frame> {
        let wait_queue = self.shown(keys);
        let revision = keys.revision().get();
        let now = WaitQueueSummary::new(&wait_queue, keys);
        let mut frames = Vec::new();
        if now.holder != self.sent.holder {
            frames.push(self.holder(rest, &wait_queue, revision).await);
        }
        if (&now.queue, now.waiting) != (&self.sent.queue, self.sent.waiting) {
            frames.push(self.queue(rest, &wait_queue, now.waiting, revision).await);
        }
        self.sent = now;
        frames
    }

    fn resume_from(&mut self, keys: &Keys) {
        self.sent = WaitQueueSummary::new(&self.shown(keys), keys);
    }
}

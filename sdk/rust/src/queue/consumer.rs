//! Takes messages from a queue, runs their handlers, and settles the deliveries.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use http::{Method, StatusCode};
use serde::Deserialize;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::client::Quorate;
use crate::error::{Error, Result};
use crate::protocol::diagnostics::Hook;
use crate::protocol::encoding::{Encoded, millis};
use crate::protocol::ledger::Delivery;
use crate::protocol::request::{Request, Resource};
use crate::protocol::session::{Session, SessionUse};
use crate::protocol::time::{Backoff, POLL_MAX};
use crate::queue::pace::{Pace, Take};
use crate::worker::{Handler, Signals, Worker};

/// A queue message or a schedule tick. It may be delivered again if its worker dies.
#[derive(Clone, Debug, Default)]
pub struct Message {
    /// The message's ID within its queue.
    pub id: String,
    /// The payload. For a tick, this is its due time in RFC 3339 format.
    pub value: Vec<u8>,
    /// The delivery attempt number, starting from 1.
    pub attempt: u32,
    /// The fencing token, which increases with each delivery of this message.
    pub token: u64,
    ended: CancellationToken,
}

impl Message {
    /// Returns the payload as UTF-8 text, replacing any invalid sequences.
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.value)
    }

    /// Waits until work on this message must stop. That happens when the message is lost, the
    /// handler times out, the drain period ends, or the handler returns.
    ///
    /// A handler that returns after this signal may have quit early, so the message is requeued
    /// even if the handler returns `Ok`.
    pub async fn lost(&self) {
        self.ended.cancelled().await;
    }
}

#[derive(Deserialize)]
struct Taken {
    claim: String,
    message: String,
    attempt: u32,
    token: u64,
    #[serde(flatten)]
    value: Encoded,
}

/// A message that has been taken but not settled yet.
struct Job {
    session: SessionUse,
    delivery: Delivery,
    message: Message,
}

/// A pending call to [`Queue::work`](crate::Queue::work).
#[must_use = "this call does nothing unless you `.await` it"]
pub struct Work {
    pub(crate) client: Quorate,
    pub(crate) queue: Resource,
    /// A request that must succeed before the first take.
    pub(crate) preparation: Option<Request>,
    handler: Handler<Message>,
    workers: usize,
    max_attempts: Option<u32>,
    timeout: Duration,
    on_error: Option<Hook<Error>>,
}

impl Work {
    pub(crate) fn new(client: Quorate, queue: Resource, handler: Handler<Message>) -> Self {
        Self {
            client,
            queue,
            preparation: None,
            handler,
            workers: 1,
            max_attempts: None,
            timeout: Duration::MAX,
            on_error: None,
        }
    }

    /// Sets how many handlers can run concurrently. The default is 1.
    pub fn workers(mut self, count: usize) -> Self {
        self.workers = count;
        self
    }

    /// Sets how many times a message is delivered before it's moved to the `NAME.dead` queue.
    pub fn max_attempts(mut self, count: u32) -> Self {
        self.max_attempts = Some(count);
        self
    }

    /// Limits how long a handler may run.
    ///
    /// Once `limit` has elapsed, the handler is signaled through [`Message::lost`] and the attempt
    /// counts as failed. A handler that keeps running is
    /// [dropped](Worker#functions-that-do-not-stop).
    pub fn timeout(mut self, limit: Duration) -> Self {
        self.timeout = limit;
        self
    }

    /// Sets a hook that receives the errors from this worker and its handlers.
    pub fn on_error(mut self, hook: impl Fn(&Error) + Send + Sync + 'static) -> Self {
        self.on_error = Some(Arc::new(hook));
        self
    }

    pub(crate) fn report(&self, error: &Error) {
        let diagnostics = &self.client.context.options().diagnostics;
        diagnostics.report(&self.queue, error);
        diagnostics.call(self.on_error.as_ref(), error);
    }

    /// Keeps takes in flight while there are free handlers. Returns once the worker has been
    /// stopped and all of its takes and handlers have finished.
    async fn run(self: Arc<Self>, signals: Signals) {
        let stop = &signals.stop;
        stop.run_until_cancelled(Box::pin(self.prepare())).await;
        let mut pace = Pace::new();
        let mut takes = FuturesUnordered::new();
        let mut handlers = JoinSet::new();
        loop {
            while !stop.is_cancelled()
                && takes.len() + handlers.len() < self.workers
                && let Some(take) = pace.begin()
            {
                takes.push(self.take(take, stop).map(move |outcome| (take, outcome)));
            }
            let (take, outcome) = tokio::select! {
                Some(ended) = takes.next() => ended,
                Some(_) = handlers.join_next() => continue,
                else => return,
            };
            pace.end(take, &outcome);
            match outcome {
                Ok(Some(job)) => {
                    // The session has to outlive the ack, because deleting it would requeue the
                    // message.
                    let holders = job.session.holders.clone();
                    handlers.spawn(holders.track_future(self.clone().finish(job, signals.clone())));
                }
                Err(error) if !stop.is_cancelled() => self.report(&error),
                Ok(None) | Err(_) => {}
            }
        }
    }

    async fn prepare(&self) {
        let mut backoff = Backoff::background();
        while let Some(request) = &self.preparation
            && let Err(error) = self.client.context.call(request.clone()).await
        {
            self.report(&error);
            backoff.wait().await;
        }
    }

    /// Takes a message, or returns `None` if there isn't one. Canceling `stop` aborts a waiting
    /// take, but lets an immediate one finish its current attempt.
    async fn take(&self, take: Take, stop: &CancellationToken) -> Result<Option<Job>> {
        let Take::Waiting { delay } = take else {
            return self.send_take(Duration::ZERO, stop).await;
        };
        let waiting = async {
            if let Some(delay) = delay {
                sleep(delay).await;
            }
            // After a missed deadline, we back off before opening the next session. A call with a
            // deadline would cut that backoff short, but nobody is waiting on a worker, so we wait
            // out the full backoff before making the call.
            self.client.context.transport.wait_to_reopen().await;
            self.send_take(POLL_MAX, stop).await
        };
        stop.run_until_cancelled(waiting).await.unwrap_or(Ok(None))
    }

    async fn send_take(&self, wait: Duration, stop: &CancellationToken) -> Result<Option<Job>> {
        let context = &self.client.context;
        let mut session = context.shared_session();
        let _in_flight = session.ledger.lock().begin_take(&self.queue).drop_guard();
        let mut body = json!({ "session": session.id });
        if !wait.is_zero() {
            body["wait"] = millis(wait).into();
        }
        if let Some(count) = self.max_attempts {
            body["max_attempts"] = count.into();
        }
        let mut request = self
            .queue
            .request(Method::POST, "/claims")
            .json(&body)
            .polling(wait);
        request.retry_until = Some(stop.clone());
        let time = context.options().timeout.saturating_add(wait);
        session.is_taking = true;
        let response = context.within(time, Box::pin(session.send(request))).await;
        // A take that we didn't retry counts as aborted, since its response may have been lost.
        session.is_taking = response.is_err() && stop.is_cancelled();
        let response = response?;
        if response.status == StatusCode::NO_CONTENT {
            return Ok(None);
        }
        let taken: Taken = response.json()?;
        session.check()?;
        let delivery = Delivery {
            resource: self.queue.clone(),
            claim: taken.claim,
        };
        session.ledger.lock().deliveries.insert(delivery.clone());
        let message = Message {
            id: taken.message,
            value: taken.value.0,
            attempt: taken.attempt,
            token: taken.token,
            ended: CancellationToken::new(),
        };
        Ok(Some(Job {
            session,
            delivery,
            message,
        }))
    }

    /// Handles a message unless the worker has been stopped, and then settles its delivery.
    async fn finish(self: Arc<Self>, job: Job, signals: Signals) {
        let Job {
            session,
            delivery,
            message,
        } = job;
        let request = if signals.stop.is_cancelled() {
            delivery.return_unhandled()
        } else if let Err(error) = self.handle(&session, message, &signals).await {
            self.report(&error);
            delivery.nack(&json!({}))
        } else {
            delivery.ack()
        };
        // If the session is lost first, leave the delivery in the ledger. Otherwise, the session's
        // cleanup would treat the delivery as a stray and requeue the message as though no handler
        // had seen it.
        if session.settle(request).await {
            session.ledger.lock().deliveries.remove(&delivery);
        }
    }

    async fn handle(&self, session: &Session, message: Message, signals: &Signals) -> Result<()> {
        let ended = message.ended.clone();
        let mut unsignalled: Result<()> = Ok(());
        let end = async {
            // This guard signals the handler when the block finishes. If the handler returns first,
            // the guard signals any tasks that it spawned.
            let _signal = ended.drop_guard();
            let cause = tokio::select! {
                cause = session.ending.wait() => cause,
                () = signals.drain_ended.cancelled() => Error::lost("the worker was stopped"),
                () = sleep(self.timeout) => Error::lost("the handler timed out"),
            };
            unsignalled = Err(cause.clone());
            cause
        };
        let outcome = self.handler.call(message, &self.queue, session, end).await;
        outcome.and(unsignalled)
    }
}

impl IntoFuture for Work {
    type Output = Result<Worker>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            self.queue.validate()?;
            if self.workers == 0 || self.max_attempts == Some(0) {
                return Err(Error::invalid(
                    "`workers` and `max_attempts` must be at least 1",
                ));
            }
            Worker::spawn(&self.client.clone(), |signals| Arc::new(self).run(signals))
        })
    }
}

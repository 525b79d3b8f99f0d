//! Takes messages, runs their handlers, and settles their deliveries.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use http::{Method, StatusCode};
use serde::Deserialize;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::client::Quorate;
use crate::error::{Error, Result};
use crate::protocol::diagnostics::ErrorHook;
use crate::protocol::encoding::{Encoded, millis};
use crate::protocol::ledger::Delivery;
use crate::protocol::request::{Request, Resource};
use crate::protocol::session::SessionUse;
use crate::protocol::time::{Backoff, POLL_MAX};
use crate::worker::{Handler, Signals, Worker};

const REDELIVERY_DELAY_MAX: Duration = Duration::from_secs(300);

/// A message of a queue, or a tick of a schedule. It can come twice, if a worker dies.
#[derive(Clone, Debug, Default)]
pub struct Message {
    /// The id in its queue.
    pub id: String,
    /// The content. For a tick, it is the due time in RFC 3339.
    pub value: Vec<u8>,
    /// 1 for the first delivery.
    pub attempt: u32,
    /// The fencing token, which rises with each delivery of this message.
    pub token: u64,
    ended: CancellationToken,
}

impl Message {
    /// Returns the content as text, with replacements for bytes that are not UTF-8.
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.value)
    }

    /// Waits until the handler has ended or was dropped. Tasks that it has spawned must then stop.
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

struct Job {
    session: SessionUse,
    delivery: Delivery,
    message: Message,
}

/// A call of [`Queue::work`](crate::Queue::work).
#[must_use = "a call does nothing until you await it"]
pub struct Work {
    pub(crate) client: Quorate,
    pub(crate) queue: Resource,
    /// Must succeed before the first take.
    pub(crate) preparation: Option<Request>,
    handler: Handler<Message>,
    workers: usize,
    max_attempts: Option<u32>,
    timeout: Duration,
    on_error: Option<ErrorHook>,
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

    /// Sets how many handlers run at once. The default is 1.
    pub fn workers(mut self, count: usize) -> Self {
        self.workers = count;
        self
    }

    /// Moves a message to the queue `NAME.dead` after so many deliveries.
    pub fn max_attempts(mut self, count: u32) -> Self {
        self.max_attempts = Some(count);
        self
    }

    /// Drops a handler's future after this time, and counts the attempt as failed.
    pub fn timeout(mut self, limit: Duration) -> Self {
        self.timeout = limit;
        self
    }

    /// Calls `hook` with each error of this worker and its handlers.
    pub fn on_error(mut self, hook: impl Fn(&Error) + Send + Sync + 'static) -> Self {
        self.on_error = Some(Arc::new(hook));
        self
    }

    pub(crate) fn report(&self, error: &Error) {
        self.client.context.report(&self.queue, error);
        if let Some(hook) = &self.on_error {
            hook(error);
        }
    }

    async fn run(self: Arc<Self>, signals: Signals) {
        let mut handlers = JoinSet::new();
        tokio::select! {
            biased;
            () = signals.stop.cancelled() => {}
            () = Box::pin(self.dispatch(&mut handlers, &signals.abort)) => {}
        }
        while handlers.join_next().await.is_some() {}
    }

    /// Keeps one take in flight while a handler is free.
    async fn dispatch(self: &Arc<Self>, handlers: &mut JoinSet<()>, abort: &CancellationToken) {
        let mut backoff = Backoff::background();
        while let Some(request) = &self.preparation
            && let Err(error) = self.client.context.call(request.clone()).await
        {
            self.report(&error);
            backoff.wait().await;
        }
        loop {
            if handlers.len() >= self.workers {
                handlers.join_next().await;
            }
            match self.take().await {
                Ok(job) => {
                    backoff.reset();
                    if let Some(job) = job {
                        handlers.spawn(self.clone().handle(job, abort.clone()));
                    }
                }
                Err(error) => {
                    self.report(&error);
                    backoff.wait().await;
                }
            }
        }
    }

    async fn take(&self) -> Result<Option<Job>> {
        let context = &self.client.context;
        // After a missed deadline, the next session opens with a backoff. A call with a deadline
        // would shorten it, but nobody waits for a worker, so this one waits before its call.
        context.transport.wait_to_reopen().await;
        let mut session = context.shared_session();
        let _in_flight = session.ledger.lock().begin_take(&self.queue).drop_guard();
        let mut body = json!({ "session": session.id, "wait": millis(POLL_MAX) });
        if let Some(count) = self.max_attempts {
            body["max_attempts"] = count.into();
        }
        let request = self
            .queue
            .request(Method::POST, "/claims")
            .json(&body)
            .polling(POLL_MAX);
        let time = context.options().timeout.saturating_add(POLL_MAX);
        session.is_taking = true;
        let response = context.within(time, Box::pin(session.send(request))).await;
        session.is_taking = false;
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

    async fn handle(self: Arc<Self>, job: Job, abort: CancellationToken) {
        let Job {
            session,
            delivery,
            message,
        } = job;
        let delay = Duration::from_secs(2_u64.saturating_pow(message.attempt.saturating_sub(1)))
            .min(REDELIVERY_DELAY_MAX);
        let ended = message.ended.clone();
        let in_use = session.holders.token();
        let outcome = tokio::select! {
            biased;
            cause = session.ending.wait() => Err(cause),
            outcome = self.handler.call(message) => outcome,
            () = abort.cancelled() => Err(Error::lost("the worker was stopped")),
            () = sleep(self.timeout) => Err(Error::lost("the handler's timeout is over")),
        };
        ended.cancel();
        drop(in_use);
        let request = match &outcome {
            Ok(()) => delivery.ack(),
            Err(error) => {
                self.report(error);
                delivery.nack(&json!({ "delay": millis(delay) }))
            }
        };
        // If the session ends first, the delivery stays in the ledger. Otherwise the session's
        // cleanup would take it for a stray, and return it as a message that no handler has seen.
        if session.settle(request).await.is_ok() {
            session.ledger.lock().deliveries.remove(&delivery);
        }
    }
}

impl IntoFuture for Work {
    type Output = Result<Worker>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            self.queue.validate()?;
            if self.workers == 0 || self.max_attempts == Some(0) {
                return Err(Error::invalid("workers and max_attempts are at least 1"));
            }
            Worker::spawn(&self.client.clone(), |signals| Arc::new(self).run(signals))
        })
    }
}

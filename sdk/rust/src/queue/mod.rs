//! Work queues.

pub(crate) mod consumer;
mod pace;

use std::time::Duration;

use dial::BoxError;
use futures::future::BoxFuture;
use http::Method;

use crate::client::Quorate;
use crate::error::Result;
use crate::protocol::encoding::{escape, millis};
use crate::protocol::request::Request;
use crate::queue::consumer::{Message, Work};
use crate::remote::Remote;
use crate::worker::Handler;

impl Quorate {
    /// Returns a handle to the queue called `name`.
    pub fn queue(&self, name: &str) -> Queue {
        Queue(Remote::new(self, "queues", name))
    }
}

/// A work queue that delivers each message to one worker at a time until the message has been
/// handled.
#[derive(Clone, Debug)]
pub struct Queue(Remote);

impl Queue {
    /// Sends a message and returns its ID. The message is enqueued only once, even if the client
    /// retries internally.
    pub fn send(&self, value: impl Into<Vec<u8>>) -> Enqueue {
        Enqueue {
            queue: self.0.clone(),
            request: self.0.request(Method::POST, "/messages").body(value.into()),
        }
    }

    /// Processes messages in the background by calling `handler` for each one.
    ///
    /// The worker reports all errors and retries, so you can start it during an outage. If the
    /// handler returns an error or panics, the message is redelivered after 1 second, then 2
    /// seconds, and so on up to 5 minutes.
    ///
    /// If the session is lost, [`Message::lost`] resolves. A handler that keeps running is
    /// [dropped](crate::Worker#functions-that-do-not-stop) before the session can expire.
    pub fn work<F>(&self, handler: impl Fn(Message) -> F + Send + Sync + 'static) -> Work
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let Remote { client, resource } = self.0.clone();
        Work::new(client, resource, Handler::new(handler))
    }
}

/// A pending [`Queue::send`].
#[derive(Debug)]
#[must_use = "this call does nothing unless you `.await` it"]
pub struct Enqueue {
    queue: Remote,
    request: Request,
}

impl Enqueue {
    /// Postpones the message's first delivery by `delay`, which can range from 1 second to 7 days.
    pub fn delay(mut self, delay: Duration) -> Self {
        self.request = self.request.query("delay", &millis(delay));
        self
    }

    /// Deduplicates messages that are sent with the same `key`, for as long as the cluster
    /// remembers that key.
    pub fn idempotency_key(mut self, key: &str) -> Self {
        // A plain header can only hold ASCII, so we use an RFC 9651 display string.
        let encoded = format!(r#"%"{}""#, escape(key));
        self.request = self.request.header("idempotency-key", &encoded);
        self
    }
}

impl IntoFuture for Enqueue {
    type Output = Result<String>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { self.queue.call(self.request).await?.field("message") })
    }
}

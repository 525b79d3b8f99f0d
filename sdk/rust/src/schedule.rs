//! Runs jobs on a cron schedule.

use std::time::Duration;

use dial::BoxError;
use futures::future::BoxFuture;
use http::Method;
use serde_json::{Value, json};

use crate::client::Quorate;
use crate::error::{Error, Result};
use crate::protocol::request::Resource;
use crate::protocol::time::ELECTION_TIME;
use crate::queue::consumer::{Message, Work};
use crate::worker::Worker;

impl Quorate {
    /// Runs `handler` on the schedule given by the `cron` expression.
    ///
    /// Each tick runs once across all the clients that use the same `name`, and is processed like a
    /// message in [`Queue::work`](crate::Queue::work). The schedule persists after the client
    /// exits.
    ///
    /// Fails with [`Error::Problem`] if the expression is invalid. During an outage, the call
    /// returns after 3 seconds and saves the schedule in the background.
    pub fn every<F>(
        &self,
        name: &str,
        cron: &str,
        handler: impl Fn(Message) -> F + Send + Sync + 'static,
    ) -> Schedule
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        Schedule {
            work: self.queue(name).work(handler).max_attempts(20),
            body: json!({ "cron": cron }),
        }
    }
}

/// A pending call to [`Quorate::every`].
#[must_use = "this call does nothing unless you `.await` it"]
pub struct Schedule {
    work: Work,
    body: Value,
}

impl Schedule {
    /// Sets the schedule's time zone, such as `Europe/Berlin`. The default is UTC.
    pub fn time_zone(mut self, name: &str) -> Self {
        self.body["time_zone"] = name.into();
        self
    }

    /// Sets how many times a tick is attempted before it's dead-lettered. The default is 20
    /// attempts, which take about an hour.
    pub fn max_attempts(mut self, count: u32) -> Self {
        self.work = self.work.max_attempts(count);
        self
    }

    /// Limits how long the handler may run. See [`Work::timeout`].
    pub fn timeout(mut self, limit: Duration) -> Self {
        self.work = self.work.timeout(limit);
        self
    }

    /// Sets a hook that receives the errors from this schedule and its handler.
    pub fn on_error(mut self, hook: impl Fn(&Error) + Send + Sync + 'static) -> Self {
        self.work = self.work.on_error(hook);
        self
    }
}

impl IntoFuture for Schedule {
    type Output = Result<Worker>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { mut work, body } = self;
        let request = Resource::new("schedules", &work.queue.name)
            .request(Method::PUT, "")
            .with_idempotency_key()
            .json(&body);
        Box::pin(async move {
            let context = &work.client.context;
            match context
                .within(ELECTION_TIME, context.transport.send(request.clone()))
                .await
            {
                Ok(_) => {}
                Err(error @ Error::Unavailable { .. }) => {
                    work.report(&error);
                    work.preparation = Some(request);
                }
                Err(error) => return Err(error),
            }
            work.await
        })
    }
}

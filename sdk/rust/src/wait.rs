//! A call that waits for a barrier or a latch.

use std::time::Duration;

use futures::future::BoxFuture;

use crate::client::Quorate;
use crate::error::Result;
use crate::protocol::time::Limit;

/// A wait for a barrier or a latch. Without a limit, it also waits through an outage.
#[must_use = "a call does nothing until you await it"]
pub struct Wait<T = ()> {
    client: Quorate,
    at_most: Duration,
    steps: Box<dyn FnOnce(Limit) -> BoxFuture<'static, Result<T>> + Send>,
}

impl<T> Wait<T> {
    pub(crate) fn new<F>(client: &Quorate, steps: impl FnOnce(Limit) -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        Self {
            client: client.clone(),
            at_most: Duration::MAX,
            steps: Box::new(|limit| Box::pin(steps(limit))),
        }
    }

    /// Fails with [`WaitTimeout`](crate::Error::WaitTimeout) after this time. An outage counts as
    /// for [`Acquire::wait`](crate::Acquire::wait).
    pub fn at_most(mut self, wait: Duration) -> Self {
        self.at_most = wait;
        self
    }
}

impl<T: Send + 'static> IntoFuture for Wait<T> {
    type Output = Result<T>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let limit = Limit::after(self.at_most);
        let steps = (self.steps)(limit);
        Box::pin(async move { self.client.context.waiting(limit, steps).await })
    }
}

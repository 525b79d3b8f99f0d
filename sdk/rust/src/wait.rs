//! The loop in which all barriers and latches wait.

use std::time::Duration;

use futures::future::BoxFuture;

use crate::client::Quorate;
use crate::error::{Error, Result, WAIT_TIMEOUT};
use crate::protocol::encoding::millis;
use crate::protocol::request::Request;
use crate::protocol::time::{Limit, POLL_MAX};

/// A wait for a barrier or a latch. Without a limit, it also waits through an outage.
///
/// After an abort, it fails with the [code](Error::code) `barrier-broken`. If a latch or a cyclic
/// barrier expires or is deleted meanwhile, the code is `barrier-not-found`.
#[must_use = "a call does nothing until you await it"]
pub struct Wait {
    client: Quorate,
    request: Request,
    at_most: Duration,
    on_progress: Box<dyn FnMut(&str) + Send>,
}

impl Wait {
    pub(crate) fn new(client: &Quorate, request: Request) -> Self {
        Self {
            client: client.clone(),
            request,
            at_most: Duration::MAX,
            on_progress: Box::new(|_| {}),
        }
    }

    /// Fails with [`Error::WaitTimeout`] after this time. An outage counts as for
    /// [`Acquire::wait`](crate::Acquire::wait).
    pub fn at_most(mut self, wait: Duration) -> Self {
        self.at_most = wait;
        self
    }

    /// Calls `hook` with a text such as "2 of 3 arrived: a, b" when the call begins to wait, and
    /// then every 5 seconds. The hook must not block.
    pub fn on_progress(mut self, hook: impl FnMut(&str) + Send + 'static) -> Self {
        self.on_progress = Box::new(hook);
        self
    }

    async fn run(mut self, limit: Limit) -> Result<()> {
        // The first request does not wait, so that the call soon knows which barrier it means. With
        // that revision, a member sees an opening between two polls, and creates nothing again.
        let mut wait = Duration::ZERO;
        let mut create_revision: Option<u64> = None;
        loop {
            let mut request = self.request.clone().query("wait", &millis(wait));
            if let Some(revision) = create_revision {
                request = request.query("create_revision", &revision.to_string());
            }
            let response = self.client.context.transport.send(request.polling(wait));
            let problem = match response.await {
                Err(Error::Problem(it)) if it.code.as_deref() == Some(WAIT_TIMEOUT) => it,
                result => return result.map(drop),
            };
            if limit.is_over() {
                return Err(Error::WaitTimeout(problem.detail));
            }
            (self.on_progress)(&problem.detail);
            create_revision = create_revision.or(problem.document["create_revision"].as_u64());
            wait = limit.remaining().min(POLL_MAX);
        }
    }
}

impl IntoFuture for Wait {
    type Output = Result<()>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let limit = Limit::after(self.at_most);
        let context = self.client.context.clone();
        Box::pin(async move { context.waiting(limit, Box::pin(self.run(limit))).await })
    }
}

//! Waits for a barrier round to open.

use std::time::Duration;

use futures::future::BoxFuture;
use http::Method;
use serde::Deserialize;

use crate::error::{Error, Result, WAIT_TIMEOUT};
use crate::protocol::request::Request;
use crate::protocol::time::{Limit, POLL_MAX};
use crate::remote::Remote;

type ProgressHook = Box<dyn FnMut(&str) + Send>;

/// A pending wait for a barrier round to open. Without a time limit, it keeps waiting through
/// outages.
///
/// The wait fails with the [code](Error::code) `barrier-broken` if the barrier is aborted, or
/// `barrier-not-found` if the barrier expires or is deleted in the meantime.
#[must_use = "this call does nothing unless you `.await` it"]
pub struct Wait {
    barrier: Remote,
    round: Option<u64>,
    arrival: Option<Request>,
    at_most: Duration,
    on_progress: Option<ProgressHook>,
}

#[derive(Deserialize)]
struct Arrived {
    open: bool,
    create_revision: u64,
}

impl Wait {
    pub(crate) fn new(barrier: Remote, round: Option<u64>, arrival: Option<Request>) -> Self {
        Self {
            barrier,
            round,
            arrival,
            at_most: Duration::MAX,
            on_progress: None,
        }
    }

    /// Sets how long to wait before failing with [`Error::WaitTimeout`]. Outages are handled as in
    /// [`Acquire::wait`](crate::Acquire::wait).
    pub fn at_most(mut self, wait: Duration) -> Self {
        self.at_most = wait;
        self
    }

    /// Sets a hook that receives progress messages such as "2 of 3 arrived: a, b".
    ///
    /// The hook is called when the wait starts and every 5 seconds after that. It must not block.
    pub fn on_progress(mut self, hook: impl FnMut(&str) + Send + 'static) -> Self {
        self.on_progress = Some(Box::new(hook));
        self
    }

    async fn run(mut self, limit: Limit) -> Result<()> {
        let transport = &self.barrier.client.context.transport;
        let mut create_revision = None;
        let mut timeout_note = "";
        if let Some(arrival) = self.arrival {
            let arrived: Arrived = transport.send(arrival).await?.json()?;
            if arrived.open {
                return Ok(());
            }
            create_revision = Some(arrived.create_revision);
            timeout_note = "; your arrival still counts";
        }
        // Make the first poll return immediately if we still need the initial progress or the
        // create revision. The server uses the create revision to detect that the barrier was
        // deleted between polls.
        let mut wait = if create_revision.is_none() || self.on_progress.is_some() {
            Duration::ZERO
        } else {
            limit.remaining().min(POLL_MAX)
        };
        loop {
            let mut request = self.barrier.request(Method::GET, "");
            request.poll_limit = Some(limit);
            if let Some(round) = self.round {
                request = request.query("round", &round.to_string());
            }
            if let Some(revision) = create_revision {
                request = request.query("create_revision", &revision.to_string());
            }
            let problem = match transport.send(request.polling(wait)).await {
                Err(Error::Problem(it)) if it.code.as_deref() == Some(WAIT_TIMEOUT) => it,
                result => return result.map(drop),
            };
            if limit.is_over() {
                return Err(Error::WaitTimeout(problem.detail + timeout_note));
            }
            if let Some(hook) = &mut self.on_progress {
                hook(&problem.detail);
            }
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
        let context = self.barrier.client.context.clone();
        Box::pin(async move { context.waiting(limit, Box::pin(self.run(limit))).await })
    }
}

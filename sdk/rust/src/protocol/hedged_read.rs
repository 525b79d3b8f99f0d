//! Implements hedged reads, which try each endpoint in turn while leaving the earlier attempts
//! open. This keeps unresponsive members from using up the read's time budget.

use std::mem::replace;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{BoxStream, SelectAll, unfold};
use tokio::time::{Instant, sleep, sleep_until};

use super::decision::Action;
use super::diagnostics::start_span;
use super::endpoint::Endpoint;
use super::failure::Retries;
use super::request::{Request, Response};
use super::time::Backoff;
use super::transport::{BACKOFF_MAX, Transport};
use crate::error::Result;

/// The longest we wait before trying another endpoint. A healthy member responds sooner than this,
/// so we usually send only one request.
const HEDGE_DELAY_MAX: Duration = Duration::from_millis(500);

type Served = (Arc<Endpoint>, Response);

pub(crate) struct HedgedRead<'a> {
    transport: &'a Transport,
    request: Request,
    time: Duration,
    asked: Vec<Arc<Endpoint>>,
    next_hedge: Instant,
    responses: SelectAll<BoxStream<'a, Result<Served>>>,
    _span: Option<opentelemetry::Context>,
}

/// The attempts made against one endpoint.
struct Attempts<'a> {
    transport: &'a Transport,
    endpoint: Arc<Endpoint>,
    request: Request,
    has_begun: bool,
    retries: Retries,
}

impl<'a> HedgedRead<'a> {
    /// Creates a read that queries the current endpoint immediately, and gets to all the others
    /// within `time`.
    pub(crate) fn new(transport: &'a Transport, request: Request, time: Duration) -> Self {
        let (request, span) = start_span(request);
        Self {
            transport,
            request,
            time,
            asked: Vec::new(),
            next_hedge: Instant::now(),
            responses: SelectAll::new(),
            _span: span,
        }
    }

    /// Returns the next response and the endpoint that sent it. That endpoint will be queried again
    /// later.
    pub(crate) async fn next(&mut self) -> Result<Served> {
        loop {
            tokio::select! {
                Some(result) = self.responses.next() => return result,
                () = sleep_until(self.next_hedge) => self.ask_another(),
            }
        }
    }

    /// Starts querying the next endpoint. We reread the list each time, because a lookup may add
    /// addresses during the read.
    fn ask_another(&mut self) {
        let all = self.transport.endpoints.in_failover_order();
        let count = u32::try_from(all.len()).unwrap_or(u32::MAX);
        self.next_hedge = Instant::now() + HEDGE_DELAY_MAX.min(self.time / count);
        let is_asked = |endpoint| self.asked.iter().any(|asked| Arc::ptr_eq(asked, endpoint));
        let Some(endpoint) = all.iter().find(|endpoint| !is_asked(endpoint)).cloned() else {
            return;
        };
        let mut request = self.request.clone();
        // A normal login is shared between attempts, so if it got stuck on an unresponsive member,
        // it would block all of them.
        request.logs_in_locally = !self.asked.is_empty();
        self.asked.push(endpoint.clone());
        let attempts = Attempts {
            transport: self.transport,
            endpoint,
            request,
            has_begun: false,
            retries: Retries::new(Backoff::up_to(BACKOFF_MAX)),
        };
        let responses = unfold(attempts, |mut attempts| async move {
            let result = attempts.next_response().await;
            let endpoint = attempts.endpoint.clone();
            Some((result.map(|response| (endpoint, response)), attempts))
        });
        self.responses.push(responses.boxed());
    }
}

impl Attempts<'_> {
    async fn next_response(&mut self) -> Result<Response> {
        self.retries.was_unauthorized = false;
        loop {
            if replace(&mut self.has_begun, true) {
                tokio::join!(
                    self.retries.backoff.wait(),
                    self.transport.pace(&self.request)
                );
            }
            let route = self.transport.endpoints.route_to(&self.endpoint);
            let result = Box::pin(self.transport.attempt_at(&route, &mut self.request)).await;
            self.request.logs_in_locally = true;
            let failure = match result {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            match self
                .retries
                .settle(self.transport, &self.request, &route, &failure)
            {
                Action::Retry => sleep(failure.retry_after()).await,
                // A token from a local login is only valid on the member that issued it, but a load
                // balancer may send the read elsewhere. After a 401, we retry with a normal login.
                Action::LogIn => self.request.logs_in_locally = false,
                Action::Report | Action::Raise | Action::GiveUp => return Err(failure.error),
            }
        }
    }
}

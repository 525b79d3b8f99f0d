//! Performs a single session renewal using hedged keepalives.
//!
//! No attempt times out before the session's deadline. A timeout would close the connection, and
//! the resulting handshakes from many clients would make a slow member even slower.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dial::{timeout_at_uptime, uptime};
use futures::future::join_all;
use http::Method;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::decision::{Action, Kind};
use super::diagnostics::State;
use super::endpoint::Endpoint;
use super::endpoints::Route;
use super::failure::Retries;
use super::listing::Listing;
use super::session::Session;
use super::time::Backoff;

const OPEN_ATTEMPTS_MAX: u32 = 3;
const BACKOFF_MAX: Duration = Duration::from_millis(500);

pub(super) struct Renewal<'a> {
    session: &'a Session,
    hedge_delay: Duration,
    confirmed: CancellationToken,
    attempts: Mutex<Attempts>,
}

#[derive(Default)]
struct Attempts {
    count: usize,
    /// The endpoint of each in-flight attempt, keyed by attempt number.
    open: BTreeMap<usize, Arc<Endpoint>>,
}

impl<'a> Renewal<'a> {
    /// Renews the session, and returns by the session's current deadline at the latest. The next
    /// keepalive won't be due before then.
    pub(super) async fn run(session: &'a Session) {
        let deadline = session.lease.lock().deadline();
        let renewal = Self {
            session,
            hedge_delay: deadline.saturating_sub(uptime()) / OPEN_ATTEMPTS_MAX,
            confirmed: CancellationToken::new(),
            attempts: Mutex::default(),
        };
        let hedges = join_all((1..OPEN_ATTEMPTS_MAX).map(|number| renewal.hedge(number)));
        let all = Box::pin(async { tokio::join!(renewal.send_until_confirmed(), hedges) });
        timeout_at_uptime(deadline, all).await;
    }

    async fn hedge(&self, number: u32) {
        let delay = self.hedge_delay * number;
        if timeout(delay, self.confirmed.cancelled()).await.is_err() {
            let transport = &self.session.transport;
            let endpoints = &transport.endpoints;
            endpoints.refresh(&endpoints.current().endpoint);
            transport.options.diagnostics.set_state(State::Suspended);
            self.send_until_confirmed().await;
        }
    }

    async fn send_until_confirmed(&self) {
        let session = self.session;
        let mut request = session.request(Method::POST, "/keepalive");
        request.kind = Kind::Keepalive;
        let mut retries = Retries::new(Backoff::up_to(BACKOFF_MAX));
        let began = Instant::now();
        while !self.confirmed.is_cancelled() {
            let (number, route) = self.begin_attempt();
            let result = session.transport.exchange(&route, &request).await;
            self.attempts.lock().open.remove(&number);
            match result {
                Ok(response) => {
                    *session.failure.lock() = None;
                    match response.json() {
                        Ok(listing) => {
                            return self.confirm(number, route, response.sent_at, listing).await;
                        }
                        Err(error) => session.report(&error),
                    }
                }
                Err(failure) => {
                    let action = retries.settle(&session.transport, &request, &route, &failure);
                    *session.failure.lock() = Some(if action == Action::Retry {
                        session.transport.failure_since(began)
                    } else {
                        failure.reason()
                    });
                    if action == Action::Report {
                        session.report(&session.note_end(failure.error));
                    }
                }
            }
            retries.backoff.wait().await;
        }
    }

    /// Registers an attempt and picks an endpoint that doesn't already have one in flight. We
    /// prefer the current endpoint, and otherwise go through the rest round-robin.
    fn begin_attempt(&self) -> (usize, Arc<Route>) {
        let endpoints = &self.session.transport.endpoints;
        let mut attempts = self.attempts.lock();
        let number = attempts.count;
        attempts.count += 1;
        let all = endpoints.in_failover_order();
        let is_open = |endpoint| {
            attempts
                .open
                .values()
                .any(|open| Arc::ptr_eq(open, endpoint))
        };
        let endpoint = std::iter::once(0)
            .chain(number..number + all.len())
            .map(|offset| &all[offset % all.len()])
            .find(|endpoint| !is_open(endpoint))
            .unwrap_or(&all[0]);
        attempts.open.insert(number, endpoint.clone());
        (number, endpoints.route_to(endpoint))
    }

    async fn confirm(&self, number: usize, route: Arc<Route>, sent: Duration, listing: Listing) {
        let transport = &self.session.transport;
        self.session.lease.lock().confirm(sent, uptime());
        if self.confirmed.is_cancelled() {
            return;
        }
        self.confirmed.cancel();
        self.session.update_claims(&listing);
        self.session.listing.send_replace(listing);
        self.session.renewed.notify_waiters();
        let current = transport.endpoints.current();
        // Checks whether an earlier attempt on the current endpoint is still unanswered.
        let is_overtaken = || {
            let attempts = self.attempts.lock();
            let mut earlier = attempts.open.range(..number);
            earlier.any(|(_, endpoint)| Arc::ptr_eq(endpoint, &current.endpoint))
        };
        // Keep the detour for as long as the current member remains unresponsive.
        if !is_overtaken() {
            transport.endpoints.end_detour();
            return;
        }
        // After an election, all the healthy members answer at about the same time, so give the
        // current one a little longer before failing over.
        sleep(self.hedge_delay / 2).await;
        if is_overtaken() {
            let winner = route.endpoint.clone();
            transport.fail_over(
                &current,
                winner,
                "another endpoint answered a keepalive faster",
            );
        }
        transport.endpoints.end_detour();
    }
}

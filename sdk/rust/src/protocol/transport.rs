//! Sends requests, retrying them across all endpoints until the caller drops the future.
//!
//! A write that isn't safe to repeat is only retried as long as we can prove that it hasn't taken
//! effect.

use std::sync::{Arc, Once};
use std::time::Duration;

use bytes::Bytes;
use dial::{Credentials, uptime};
use futures::future::{BoxFuture, join3};
use http::header::{AUTHORIZATION, HOST};
use http::{HeaderValue, Method};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use opentelemetry::trace::{Status, TraceContextExt};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::classify::{Expected, classify, is_error};
use super::decision::{Action, Cause, Kind, Phase, Routing, decide};
use super::diagnostics::{State, start_span};
use super::endpoint::{Connection, Endpoint, SHORT_REQUESTS_MAX};
use super::endpoints::{Endpoints, Route};
use super::failback;
use super::failure::{Failure, Retries};
use super::options::Options;
use super::request::{Pacing, Request, Response};
use super::session_dir::SessionDir;
use super::time::{Backoff, Limit};
use crate::error::{Error, Problem, Result, WAIT_TIMEOUT};

const LOCAL_LOGIN: &str = "grpc-metadata-quorate-local-login";
const ATTEMPT_TIMEOUT_MAX: Duration = Duration::from_secs(60);
pub(super) const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// We only log the same 429 again if we haven't seen it for this long.
const THROTTLE_LOG_GAP: Duration = Duration::from_secs(60);

pub(crate) struct Transport {
    pub(crate) options: Options,
    pub(super) endpoints: Arc<Endpoints>,
    /// The session deletions that weren't acknowledged within a TTL.
    pub(super) overdue_deletions: Mutex<Vec<Request>>,
    session_dir: Option<SessionDir>,
    /// Canceled once a cut stream has cost a waiter its place in a queue.
    pub(super) streams_are_cut: CancellationToken,
    /// Spawns the failback task at the first failover. We can't do that in the constructor, which
    /// may run outside a runtime.
    failback: Once,
    /// Canceled when shutdown starts.
    closing: CancellationToken,
    short_requests: Semaphore,
    /// The access token, which we cache until it's rejected. An empty string means that there are
    /// no credentials.
    token: Mutex<Option<String>>,
    /// Has a single permit, so that a burst of requests only logs in once.
    login: Semaphore,
    /// The time and text of the last retryable problem that a member returned.
    last_problem: Mutex<Option<(Instant, String)>>,
}

impl Transport {
    pub(super) fn new(options: Options, closing: CancellationToken) -> Result<Self> {
        Ok(Self {
            endpoints: Arc::new(Endpoints::new(&options)?),
            overdue_deletions: Mutex::default(),
            session_dir: SessionDir::new(&options.session_dir)?,
            streams_are_cut: CancellationToken::new(),
            failback: Once::new(),
            closing,
            options,
            short_requests: Semaphore::new(SHORT_REQUESTS_MAX),
            token: Mutex::default(),
            login: Semaphore::new(1),
            last_problem: Mutex::default(),
        })
    }

    pub(super) fn session_dir(&self) -> Option<&SessionDir> {
        self.session_dir.as_ref().filter(|dir| dir.gives_proof())
    }

    pub(crate) fn send(&self, request: Request) -> BoxFuture<'_, Result<Response>> {
        Box::pin(async move {
            request.validity.clone()?;
            let (request, trace) = start_span(request);
            let result = self.retry(request).await;
            if let (Some(trace), Err(error)) = (trace, &result)
                && error.code() != Some(WAIT_TIMEOUT)
            {
                trace.span().set_status(Status::error(error.to_string()));
            }
            result
        })
    }

    async fn retry(&self, mut request: Request) -> Result<Response> {
        let mut retries = Retries::new(Backoff::up_to(BACKOFF_MAX));
        let began = Instant::now();
        loop {
            let permit = if request.poll.is_zero() && !request.is_urgent {
                self.short_requests.acquire().await.ok()
            } else {
                None
            };
            let route = retries
                .take_detour()
                .unwrap_or_else(|| self.endpoints.for_requests());
            let failure = match self.attempt_at(&route, &mut request).await {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            let action = retries.settle(self, &request, &route, &failure);
            drop(permit);
            match action {
                Action::Retry => {
                    let retry_after = sleep(failure.retry_after());
                    let pause = join3(retries.backoff.wait(), retry_after, self.pace(&request));
                    let stop = request.retry_until.clone().unwrap_or_default();
                    stop.run_until_cancelled(pause).await.ok_or(failure.error)?;
                }
                Action::LogIn => {}
                Action::Report | Action::Raise => return Err(failure.error),
                Action::GiveUp => return Err(self.unavailable(began)),
            }
        }
    }

    /// Delays a retry while members are overloaded, since it may need a new connection.
    pub(super) async fn pace(&self, request: &Request) {
        let delay = self.endpoints.reconnects.retry_delay();
        match &request.pacing {
            Pacing::Call => sleep(delay.min(Limit::of_call().remaining() / 2)).await,
            Pacing::Opening(skip_backoff) => drop(timeout(delay, skip_backoff.notified()).await),
            Pacing::Never => {}
        }
    }

    /// Waits out the backoff that follows a missed session deadline.
    pub(crate) async fn wait_to_reopen(&self) {
        self.endpoints.reconnects.wait_to_reopen().await;
    }

    /// Makes a single attempt with a timeout.
    pub(super) async fn attempt_at(
        &self,
        route: &Route,
        request: &mut Request,
    ) -> Result<Response, Failure> {
        let is_poll = !request.poll.is_zero();
        let time = *request
            .attempt_timeout
            .get_or_insert_with(|| self.endpoints.reconnects.first_timeout());
        let limit = time.saturating_add(request.poll);
        request.measured_from = (!is_poll).then(Instant::now);
        let expiry = async {
            sleep(limit).await;
            // We can't retry, so give a slow member all of the call's remaining time.
            if request.is_in_doubt() {
                Limit::of_call().wait().await;
            }
        };
        tokio::select! {
            biased;
            result = self.exchange(route, request) => return result,
            () = route.failed.cancelled(), if is_poll => return Err(Failure::closed()),
            () = expiry => {}
        }
        request.attempt_timeout = Some((time * 2).min(ATTEMPT_TIMEOUT_MAX));
        Err(Failure::timeout())
    }

    /// Makes a single attempt with no timeout.
    pub(super) async fn exchange(
        &self,
        route: &Route,
        request: &Request,
    ) -> Result<Response, Failure> {
        let sent_at = uptime();
        let mut connection = self.connect(route).await?;
        let (head, mut body) = self
            .open(route, &mut connection, request)
            .await?
            .into_parts();
        let body = read(&mut body).await?;
        self.note_response(request);
        route.endpoint.keep(connection);
        Ok(Response {
            status: head.status,
            headers: head.headers,
            body,
            sent_at,
        })
    }

    fn note_response(&self, request: &Request) {
        if let Some(began) = request.measured_from {
            self.endpoints.reconnects.note_response(began.elapsed());
        }
    }

    async fn connect(&self, route: &Route) -> Result<Connection, Failure> {
        let connection = self.endpoints.connect(&route.endpoint).await;
        connection.map_err(|error| Failure::of_dial(route, &error))
    }

    /// Opens a new connection, even if there's an idle one.
    pub(super) async fn dial(&self, route: &Route) -> Result<Connection, Failure> {
        let connection = self.endpoints.dial(&route.endpoint).await;
        connection.map_err(|error| Failure::of_dial(route, &error))
    }

    /// Makes a single attempt and, if it succeeds, returns the response without reading its body.
    pub(super) async fn open(
        &self,
        route: &Route,
        connection: &mut Connection,
        request: &Request,
    ) -> Result<http::Response<Incoming>, Failure> {
        let known = self.token.lock().clone();
        let local_user = self
            .options
            .user
            .as_ref()
            .filter(|_| request.logs_in_locally);
        let token = match (local_user, known) {
            // A token from a local login is read-only and only valid on this member, so we don't
            // share it with other requests.
            (Some(user), _) => {
                let login = login_request(user).header(LOCAL_LOGIN, "true");
                Box::pin(self.log_in(route, login)).await?
            }
            (None, Some(token)) => token,
            (None, None) => Box::pin(self.renew_token(route, request)).await?,
        };
        let result = self.open_as(&token, route, connection, request).await;
        if matches!(&result, Err(failure) if failure.cause == Cause::Unauthorized) {
            self.token.lock().take_if(|current| *current == token);
        }
        result
    }

    async fn open_as(
        &self,
        token: &str,
        route: &Route,
        connection: &mut Connection,
        request: &Request,
    ) -> Result<http::Response<Incoming>, Failure> {
        let shortened = request.with_remaining_wait();
        let request = shortened.as_ref().unwrap_or(request);
        let path = request.absolute_path(self.options.namespace.as_deref());
        let mut outgoing = http::Request::builder()
            .method(&request.method)
            .uri(route.endpoint.name.prefix.clone() + &path)
            .body(Full::new(request.body.clone()))
            .map_err(Error::invalid)?;
        let headers = outgoing.headers_mut();
        headers.clone_from(&request.headers);
        headers.insert(HOST, route.endpoint.name.host.clone());
        if !token.is_empty() {
            let bearer = HeaderValue::try_from(format!("Bearer {token}"));
            headers.insert(AUTHORIZATION, bearer.map_err(Error::invalid)?);
        }
        let again = connection.is_reused.then(|| outgoing.clone());
        let mut result = connection.send(outgoing, request).await;
        // A proxy may have closed the pooled connection while it was idle. That's not the member's
        // fault, so we reconnect to the same member instead of failing over.
        if let (Err(_), Some(again)) = (&result, again)
            && !request.is_in_doubt()
        {
            *connection = self.dial(route).await?;
            result = connection.send(again, request).await;
        }
        let (head, mut body) = result.map_err(Failure::broken)?.into_parts();
        let expected = if request.is_stream {
            Expected::Stream(&path)
        } else if path.starts_with("/v1/") {
            Expected::Call
        } else {
            Expected::Other
        };
        let error_body = if is_error(head.status) {
            read(&mut body).await?
        } else {
            Bytes::new()
        };
        let Err(failure) = classify(expected, &head, &error_body) else {
            self.options.diagnostics.set_state(State::Connected);
            return Ok(http::Response::from_parts(head, body));
        };
        let is_from_member = failure.error.code().is_some();
        if is_from_member {
            self.note_response(request);
        }
        if let Some(problem) = failure.temporary_problem() {
            if request.kind == Kind::Unrepeatable && !failure.is_in_doubt() {
                request.count_effects(-1);
            }
            self.note_problem(route, problem);
        } else if !failure.is_in_doubt() {
            request.count_effects(-1);
            if is_from_member {
                self.options.diagnostics.set_state(State::Connected);
            }
        }
        Err(failure)
    }

    /// Saves a retryable problem so that a call that times out can cite it.
    ///
    /// We also log the first 429 in a series. Otherwise, a call with no deadline would be throttled
    /// silently.
    fn note_problem(&self, route: &Route, problem: &Problem) {
        let text = format!("{}: {problem}", route.endpoint.name.url);
        let last = self
            .last_problem
            .lock()
            .replace((Instant::now(), text.clone()));
        let is_new = last.is_none_or(|(at, last)| last != text || at.elapsed() > THROTTLE_LOG_GAP);
        if is_new && problem.status == 429 {
            tracing::warn!(target: "quorate::throttled", "{text}; retrying");
        }
    }

    pub(super) fn unavailable(&self, began: Instant) -> Error {
        Error::Unavailable {
            reason: self.failure_since(began),
            outcome_unknown: true,
        }
    }

    /// Explains why a call that started at `began` timed out. If any member responded, we cite that
    /// response, since it's more informative than a failed connection to another member.
    pub(super) fn failure_since(&self, began: Instant) -> String {
        match &*self.last_problem.lock() {
            Some((at, problem)) if *at >= began => problem.clone(),
            _ => self.endpoints.last_failure(),
        }
    }

    /// Handles a call's deadline passing as if its attempt on `route` had timed out.
    pub(super) fn note_deadline(&self, route: &Route) {
        let has_session = self.endpoints.has_keepalives();
        let (_, routing) = decide(
            Kind::Repeatable,
            Phase::Pending,
            Cause::Timeout,
            has_session,
        );
        self.reroute(route, routing, &Failure::timeout());
    }

    /// Routes around a failed attempt's endpoint, and returns the detour for its retry if there is
    /// one. A failure on a detour only advances the detour.
    pub(super) fn reroute(
        &self,
        route: &Route,
        routing: Routing,
        failure: &Failure,
    ) -> Option<Arc<Route>> {
        if routing != Routing::Stay || matches!(failure.cause, Cause::Timeout | Cause::Shed) {
            self.endpoints.refresh(&route.endpoint);
        }
        if routing == Routing::Stay {
            return None;
        }
        let reason = failure.reason();
        if routing == Routing::Move
            && self.fail_over(route, self.endpoints.after(&route.endpoint), &reason)
        {
            self.options.diagnostics.set_state(State::Suspended);
        }
        self.endpoints.detour_after(route, &reason)
    }

    /// Switches to the endpoint that answered a hedged read. While keepalives are running, this
    /// only starts a detour.
    pub(crate) fn prefer(&self, endpoint: Arc<Endpoint>) {
        let current = self.endpoints.current();
        if !Arc::ptr_eq(&current.endpoint, &endpoint) && !self.endpoints.detour_to(&endpoint) {
            self.fail_over(
                &current,
                endpoint,
                "another endpoint returned the configuration",
            );
        }
    }

    /// Fails over from `route` to the endpoint `to`. Returns `false` if `route` isn't the current
    /// route.
    pub(super) fn fail_over(&self, route: &Route, to: Arc<Endpoint>, reason: &str) -> bool {
        if !self.endpoints.leave(route, to, reason) {
            return false;
        }
        tracing::warn!(
            from = route.endpoint.name.url,
            reason,
            "failing over to another endpoint"
        );
        if self.options.endpoints_in_order {
            self.failback.call_once(|| {
                let task = failback::run(Arc::downgrade(&self.endpoints));
                tokio::spawn(self.closing.clone().run_until_cancelled_owned(task));
            });
        }
        true
    }

    async fn renew_token(&self, route: &Route, request: &Request) -> Result<String, Failure> {
        // Keepalive attempts have no timeout, so an attempt that's stuck on a frozen member could
        // hold the permit until the session is lost. Instead, each attempt logs in separately,
        // using its own endpoint.
        let _permit = if request.kind == Kind::Keepalive && self.options.user.is_some() {
            None
        } else {
            Some(self.login.acquire().await)
        };
        if let Some(token) = self.token.lock().clone() {
            return Ok(token);
        }
        let token = match (&self.options.user, &self.options.token) {
            (Some(user), _) => self.log_in(route, login_request(user)).await?,
            (None, Some(source)) => source.fetch().await.map_err(|error| {
                Error::Invalid(format!("failed to get an access token: {error}"))
            })?,
            (None, None) => String::new(),
        };
        *self.token.lock() = Some(token.clone());
        Ok(token)
    }

    async fn log_in(&self, route: &Route, request: Request) -> Result<String, Failure> {
        let mut connection = self.connect(route).await?;
        let response = match self.open_as("", route, &mut connection, &request).await {
            // Operators hand out passwords before they enable authentication. Until it's enabled,
            // clients run without a token.
            Err(Failure {
                error: Error::Problem(problem),
                ..
            }) if problem.detail.contains("authentication is not enabled") => {
                return Ok(String::new());
            }
            response => response?,
        };
        let body = read(&mut response.into_body()).await?;
        let document: Value = serde_json::from_slice(&body).unwrap_or_default();
        let token = document["token"].as_str().map(str::to_owned);
        token.ok_or_else(|| {
            Failure::broken("the login returned no token; a proxy may have answered")
        })
    }
}

async fn read(body: &mut Incoming) -> Result<Bytes, Failure> {
    Ok(body.collect().await.map_err(Failure::broken)?.to_bytes())
}

fn login_request(user: &Credentials) -> Request {
    Request::new(Method::POST, "/v3/auth/authenticate")
        .json(&json!({ "name": user.name, "password": user.password }))
}

#[cfg(test)]
mod tests;

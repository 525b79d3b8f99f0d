//! Sends a request until a member responds or the deadline passes.
//!
//! Each attempt picks a member and attaches the access token. A request that isn't idempotent is
//! only retried if no member could have executed it.

use std::future::Future;

use dial::Credentials;
use tokio::time::{Instant, timeout_at};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::backoff::Backoff;
use crate::balance::{Balance, Chosen};
use crate::error::Failure;
use crate::login::{Login, log_in};
use crate::token::{METADATA, TokenCell, is_stale};
use crate::{Config, Error};

/// How many times a request may refresh the access token before we return the server's rejection.
const RENEWALS_MAX: usize = 3;

/// The retry policy for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replay {
    /// The request can be retried because it's read-only or idempotent.
    Safe,
    /// The request can only be retried if no member could have executed it.
    Unsafe,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeLimit {
    /// The configured request timeout applies.
    Request,
    /// There's no limit, because the caller has its own deadline or is waiting for an event such as
    /// a lock becoming free.
    Endless,
}

/// The state shared by all of a client's requests.
#[derive(Debug)]
pub(crate) struct Caller {
    pub(crate) config: Config,
    balance: Balance,
    token: TokenCell,
}

impl Caller {
    pub(crate) fn new(config: Config) -> Result<Self, Error> {
        Ok(Self {
            balance: Balance::new(&config)?,
            token: TokenCell::new(),
            config,
        })
    }

    pub(crate) fn choose(&self) -> Chosen {
        self.balance.choose()
    }

    pub(crate) fn avoid(&self, chosen: &Chosen) {
        self.balance.avoid(chosen);
    }

    /// Sends a request, retrying as far as `replay` allows.
    ///
    /// This function is monomorphized for every API method, so we keep all of the logic in the
    /// non-generic [`Attempts`].
    pub(crate) async fn call<Q, A, F>(
        &self,
        replay: Replay,
        time_limit: TimeLimit,
        request: Q,
        send: impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<A, Error>
    where
        Q: Clone,
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let mut attempts = Attempts::new(self, replay, time_limit);
        let deadline = attempts.deadline;
        let work = async {
            loop {
                let (attempt, signed) = attempts.begin().await?;
                let (metadata, extensions, ()) = signed.into_parts();
                let signed = Request::from_parts(metadata, extensions, request.clone());
                let status = match send(attempt.member.channel.clone(), signed).await {
                    Ok(response) => return Ok::<A, Error>(response.into_inner()),
                    Err(status) => status,
                };
                attempts.prepare_retry(attempt, status).await?;
            }
        };
        let Some(deadline) = deadline else {
            return work.await;
        };
        let result = timeout_at(deadline, work).await;
        result.unwrap_or_else(|_elapsed| Err(attempts.timed_out()))
    }

    /// Builds a request with the current access token attached, and returns it along with the
    /// token's generation.
    pub(crate) async fn signed<Q>(&self, message: Q) -> Result<(Request<Q>, u64), Error> {
        let mut held = self.token.held();
        if held.generation == 0 && self.config.renews_tokens() {
            self.renew(0).await?;
            held = self.token.held();
        }
        let mut request = Request::new(message);
        if let Some(value) = held.value {
            request.metadata_mut().insert(METADATA, value);
        }
        Ok((request, held.generation))
    }

    pub(crate) async fn log_in(&self, user: &Credentials) -> Result<Login, Error> {
        log_in(&self.config, &self.balance, user).await
    }

    /// Replaces the access token identified by `generation`, unless another request has already
    /// replaced it.
    pub(crate) async fn renew(&self, generation: u64) -> Result<(), Error> {
        let _one_at_a_time = self.token.renewal.acquire().await;
        if self.token.held().generation != generation {
            return Ok(());
        }
        let Some(user) = &self.config.user else {
            if let Some(source) = &self.config.token {
                let token = source.fetch().await.map_err(|error| {
                    Error::Config(format!("failed to get an access token: {error}"))
                })?;
                self.token.put(Some(sendable(token)?));
            }
            return Ok(());
        };
        let token = self.log_in(user).await?.token;
        self.token.put(token.map(sendable).transpose()?);
        Ok(())
    }
}

/// The retry state and policy for one request.
struct Attempts<'a> {
    caller: &'a Caller,
    replay: Replay,
    /// When to give up, or `None` if there's no deadline.
    deadline: Option<Instant>,
    backoff: Backoff,
    /// The number of attempts started so far.
    count: usize,
    /// The number of token refreshes requested so far.
    renewals: usize,
    /// The error from the last attempt.
    reason: Option<String>,
    /// Whether a write is in flight, in which case it may take effect even if the deadline passes.
    is_sent: bool,
}

struct Attempt {
    member: Chosen,
    /// The generation of the access token we sent.
    generation: u64,
}

impl<'a> Attempts<'a> {
    fn new(caller: &'a Caller, replay: Replay, time_limit: TimeLimit) -> Self {
        let deadline = Instant::now()
            .checked_add(caller.config.request_timeout)
            .filter(|_| time_limit != TimeLimit::Endless);
        Self {
            caller,
            replay,
            deadline,
            backoff: Backoff::new(),
            count: 0,
            renewals: 0,
            reason: None,
            is_sent: false,
        }
    }

    /// Picks a member for the next attempt, and also returns an empty request that carries the
    /// access token.
    async fn begin(&mut self) -> Result<(Attempt, Request<()>), Error> {
        self.count += 1;
        let (signed, generation) = self.caller.signed(()).await?;
        // If the process was paused, we can get here before the deadline's timer fires.
        if self
            .deadline
            .is_some_and(|deadline| Instant::now() >= deadline)
        {
            return Err(self.timed_out());
        }
        self.is_sent = self.replay != Replay::Safe;
        let member = self.caller.choose();
        Ok((Attempt { member, generation }, signed))
    }

    /// Waits until the next attempt can start, or returns the request's error if we aren't allowed
    /// to retry.
    async fn prepare_retry(&mut self, failed: Attempt, status: Status) -> Result<(), Error> {
        let caller = self.caller;
        let failure = Failure::from_status(status);
        self.is_sent = false;
        self.reason = Some(failure.reason());
        if failure.is_transient() {
            caller.avoid(&failed.member);
        }
        match &failure {
            Failure::Status(status)
                if is_stale(status)
                    && caller.config.renews_tokens()
                    && self.renewals < RENEWALS_MAX =>
            {
                self.renewals += 1;
                return caller.renew(failed.generation).await;
            }
            Failure::NeverSent(_) => {}
            Failure::Status(status) if status.metadata().contains_key(proto::NOT_EXECUTED) => {}
            Failure::Lost(_) | Failure::Status(_)
                if self.replay != Replay::Unsafe && failure.is_transient() => {}
            Failure::Lost(_) | Failure::Status(_) => return Err(failure.into_error()),
        }
        // Only back off once we've tried every member, since another one may answer immediately.
        if self.count.is_multiple_of(caller.balance.len()) {
            self.backoff.wait().await;
        }
        Ok(())
    }

    fn timed_out(&self) -> Error {
        let login_failure = || self.caller.balance.login_failure.lock().clone();
        Error::TimedOut {
            waited: self.caller.config.request_timeout,
            reason: self.reason.clone().or_else(login_failure),
            is_sent: self.is_sent,
        }
    }
}

fn sendable(token: String) -> Result<MetadataValue<Ascii>, Error> {
    MetadataValue::try_from(token).map_err(|_| {
        Error::Config(
            "the access token contains characters that aren't allowed in a header".to_owned(),
        )
    })
}

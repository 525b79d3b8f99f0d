//! Lease requests, and the background task that renews a lease (see [`KeepAlive`]).
//!
//! We measure the TTL from when the last acknowledged renewal was sent, so the client considers a
//! lease lost before the cluster expires it. All times are uptimes, which keep advancing while the
//! machine is suspended.

use std::time::Duration;

use dial::{sleep_until_uptime, timeout_at_uptime, uptime};
use futures::FutureExt;
use futures::future::select_all;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::{Code, Status};

use crate::backoff::Backoff;
use crate::call::{Replay, TimeLimit};
use crate::{Client, Error};

/// We renew three times per TTL so that we can afford to lose two renewals.
const RENEWALS_PER_TTL: u32 = 3;

/// If a renewal goes unanswered for this fraction of the interval, we also try another member. That
/// gives each of three members a turn before [`KeepAlive::expiring`] resolves.
const ATTEMPTS_PER_PERIOD: u32 = 3;

/// The minimum interval between renewals.
const PERIOD_MIN: Duration = Duration::from_millis(500);

/// A handle to the task that renews a lease.
///
/// Dropping the handle stops the renewals, and the lease then expires after its TTL.
#[derive(Debug)]
pub struct KeepAlive {
    state: watch::Receiver<State>,
    task: JoinHandle<()>,
}

#[derive(Clone, Debug)]
enum State {
    /// The latest response, and the earliest time at which the lease could expire.
    Renewed(LeaseKeepAliveResponse, Duration),
    Ended(Error),
}

impl Client {
    /// Grants a lease with a TTL of at least `ttl_secs`. Pass 0 as the `id` to let the server
    /// choose the lease ID.
    ///
    /// # Errors
    ///
    /// Fails if a member rejects the request or no response arrives. If
    /// [`Error::may_have_happened`] returns `true`, the lease may still be granted, so check before
    /// retrying.
    pub async fn lease_grant(&self, ttl_secs: i64, id: i64) -> Result<LeaseGrantResponse, Error> {
        let request = LeaseGrantRequest { ttl: ttl_secs, id };
        self.write(request, |channel, request| async move {
            LeaseClient::new(channel).lease_grant(request).await
        })
        .await
    }

    /// Revokes a lease and deletes the keys attached to it.
    ///
    /// # Errors
    ///
    /// Fails if a member rejects the request or no response arrives. If
    /// [`Error::may_have_happened`] returns `true`, the lease may still be revoked, so check before
    /// retrying.
    pub async fn lease_revoke(&self, id: i64) -> Result<LeaseRevokeResponse, Error> {
        let request = LeaseRevokeRequest { id };
        self.write(request, |channel, request| async move {
            LeaseClient::new(channel).lease_revoke(request).await
        })
        .await
    }

    /// Looks up a lease's remaining TTL in seconds, which is -1 if the lease doesn't exist.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Status`] if a member rejects the request, or [`Error::TimedOut`] if no
    /// member responds in time. It's safe to retry.
    pub async fn lease_time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, Error> {
        let send = |channel, request| async move {
            LeaseClient::new(channel).lease_time_to_live(request).await
        };
        let mut response = self.read(request, send).await?;
        response
            .keys
            .iter_mut()
            .for_each(|key| self.namespace.strip(key));
        Ok(response)
    }

    /// Lists the cluster's leases.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Status`] if a member rejects the request, or [`Error::TimedOut`] if no
    /// member responds in time. It's safe to retry.
    pub async fn leases(&self) -> Result<LeaseLeasesResponse, Error> {
        let send =
            |channel, request| async move { LeaseClient::new(channel).lease_leases(request).await };
        self.read(LeaseLeasesRequest {}, send).await
    }

    /// Renews a lease once.
    ///
    /// # Errors
    ///
    /// Returns [`Error::LeaseExpired`] if the lease is gone, in which case you'll need to grant a
    /// new one.
    ///
    /// Returns [`Error::Status`] if a member rejects the request, or [`Error::TimedOut`] if no
    /// member responds in time. It's safe to retry after either of these.
    pub async fn keep_alive_once(&self, id: i64) -> Result<LeaseKeepAliveResponse, Error> {
        self.renew(id, TimeLimit::Request).await
    }

    async fn renew(&self, id: i64, time_limit: TimeLimit) -> Result<LeaseKeepAliveResponse, Error> {
        let send = |channel, request: tonic::Request<LeaseKeepAliveRequest>| async move {
            let (metadata, extensions, message) = request.into_parts();
            let stream = tokio_stream::once(message);
            let request = tonic::Request::from_parts(metadata, extensions, stream);
            let mut responses = LeaseClient::new(channel)
                .lease_keep_alive(request)
                .await?
                .into_inner();
            let response = responses
                .message()
                .await?
                .ok_or_else(|| Status::unavailable("keepalive stream closed"))?;
            Ok(tonic::Response::new(response))
        };
        let request = LeaseKeepAliveRequest { id };
        let response = self
            .caller
            .call(Replay::Safe, time_limit, request, send)
            .await?;
        if response.ttl <= 0 {
            Err(Error::LeaseExpired)
        } else {
            Ok(response)
        }
    }

    /// Spawns a task that renews a lease three times per TTL, using any member that responds. The
    /// task stops when the returned handle is dropped.
    ///
    /// # Errors
    ///
    /// Fails without starting the task if the first renewal fails. After [`Error::LeaseExpired`]
    /// you'll need to grant a new lease. It's safe to retry after any other error.
    pub async fn keep_alive(&self, id: i64) -> Result<KeepAlive, Error> {
        let sent = uptime();
        let first = self.keep_alive_once(id).await?;
        let renewal = Renewal {
            sent,
            response: first,
        };
        let (report, mut state) = watch::channel(State::Renewed(first, renewal.expires()));
        state.mark_changed();
        let client = self.clone();
        let task = tokio::spawn(async move {
            let error = client.keep_renewing(id, renewal, &report).await;
            report.send_replace(State::Ended(error));
        });
        Ok(KeepAlive { state, task })
    }

    /// Renews a lease until it's lost, and returns the reason.
    async fn keep_renewing(
        &self,
        id: i64,
        mut last: Renewal,
        report: &watch::Sender<State>,
    ) -> Error {
        loop {
            let period = (seconds(last.response.ttl) / RENEWALS_PER_TTL).max(PERIOD_MIN);
            // A partitioned or overloaded member can take longer to fail than we have left, so we
            // don't wait for it before trying the next one.
            let attempts = (0..).zip(self.endpoints()).map(|(nth, _)| {
                let start = last.sent + period + period / ATTEMPTS_PER_PERIOD * nth;
                self.renew_at(start, id).boxed()
            });
            last = match timeout_at_uptime(last.expires(), select_all(attempts)).await {
                Some((Ok(renewal), ..)) => renewal,
                Some((Err(error), ..)) => return error,
                None => return Error::LeaseExpired,
            };
            report.send_replace(State::Renewed(last.response, last.expires()));
        }
    }

    /// Waits until `start`, and then retries a renewal until it succeeds or fails for good.
    async fn renew_at(&self, start: Duration, id: i64) -> Result<Renewal, Error> {
        sleep_until_uptime(start).await;
        let mut backoff = Backoff::new();
        loop {
            let sent = uptime();
            match self.renew(id, TimeLimit::Endless).await {
                Err(Error::Status { code, .. }) if !is_final(code) => backoff.wait().await,
                result => return result.map(|response| Renewal { sent, response }),
            }
        }
    }
}

impl KeepAlive {
    /// Waits for the next renewal and returns its response. If there have been several renewals
    /// since the last call, this returns the latest.
    ///
    /// # Errors
    ///
    /// Fails once renewals have stopped. The error is [`Error::LeaseExpired`] if the lease is gone
    /// or no member responded within the TTL, or [`Error::Status`] if a member rejected the
    /// renewal.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn next(&mut self) -> Result<LeaseKeepAliveResponse, Error> {
        let is_new = self.state.changed().await.is_ok();
        match &*self.state.borrow_and_update() {
            State::Renewed(response, _) if is_new => Ok(*response),
            State::Renewed(..) => Err(Error::LeaseExpired),
            State::Ended(error) => Err(error.clone()),
        }
    }

    /// Waits until renewals stop, or until the lease is down to the last third of its TTL without
    /// having been renewed. Returns the reason and the time left before the lease may expire.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn expiring(&mut self) -> (Error, Duration) {
        loop {
            let (expires, margin) = match &*self.state.borrow_and_update() {
                State::Renewed(response, expires) => {
                    (*expires, seconds(response.ttl) / RENEWALS_PER_TTL)
                }
                State::Ended(error) => return (error.clone(), Duration::ZERO),
            };
            let renewed = timeout_at_uptime(expires - margin, self.state.changed()).await;
            if !matches!(renewed, Some(Ok(()))) {
                return (Error::LeaseExpired, expires.saturating_sub(uptime()));
            }
        }
    }

    /// Returns a closure that reports the time left before the lease may expire.
    ///
    /// The closure takes later renewals into account and doesn't send any requests. You can call it
    /// while awaiting one of this handle's methods.
    pub fn countdown(&self) -> impl Fn() -> Duration + Send + Sync + use<> {
        let state = self.state.clone();
        move || match &*state.borrow() {
            State::Renewed(_, expires) => expires.saturating_sub(uptime()),
            State::Ended(_) => Duration::ZERO,
        }
    }

    /// Waits until renewals stop and returns the reason.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn lost(&mut self) -> Error {
        loop {
            if let Err(error) = self.next().await {
                return error;
            }
        }
    }
}

impl Drop for KeepAlive {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// An acknowledged renewal.
#[derive(Clone, Copy)]
struct Renewal {
    sent: Duration,
    response: LeaseKeepAliveResponse,
}

impl Renewal {
    /// Returns the earliest time at which the lease could expire.
    fn expires(&self) -> Duration {
        self.sent + seconds(self.response.ttl)
    }
}

/// Returns whether a retry would fail with the same code, even later or on another member.
const fn is_final(code: Code) -> bool {
    matches!(
        code,
        Code::PermissionDenied
            | Code::InvalidArgument
            | Code::Unauthenticated
            | Code::Unimplemented
            | Code::NotFound
    )
}

fn seconds(ttl: i64) -> Duration {
    Duration::from_secs(u64::try_from(ttl).unwrap_or(0))
}

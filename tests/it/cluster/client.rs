//! A client of a cluster. It records its requests and their outcomes.

use std::time::Duration;

use proto::etcdserverpb::kv_client::KvClient;
use testkit::checker::history::{Instant, Outcome, Record, Request};
use testkit_process::channel;
use tonic::transport::Channel;

use super::convert::{outcome, send};

/// Timeout of a request. After it, the outcome is unknown.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

/// The clock of one history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock(std::time::Instant);

impl Clock {
    pub(crate) fn new() -> Self {
        Self(std::time::Instant::now())
    }

    pub(crate) fn now(self) -> Instant {
        Instant::try_from(self.0.elapsed().as_micros()).expect("a test is short")
    }
}

/// Behaviour of a client when a member does not respond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failover {
    /// The client stays with the same member.
    Stays,
    /// The client changes to the next member.
    NextMember,
}

/// Connections to all members, one of which is in use.
#[derive(Clone)]
pub(crate) struct Client {
    channels: Vec<Channel>,
    at: usize,
    failover: Failover,
    pub(crate) clock: Clock,
}

impl Client {
    /// Returns a client that begins at one of the members.
    pub(crate) fn new(urls: &[String], at: usize, failover: Failover, clock: Clock) -> Self {
        Self {
            channels: urls.iter().map(|url| channel(url)).collect(),
            at: at % urls.len(),
            failover,
            clock,
        }
    }

    /// Sends a request once.
    pub(crate) async fn send_request(&mut self, request: Request) -> Record {
        let mut kv = KvClient::new(self.channel()).max_decoding_message_size(usize::MAX);
        let called = self.clock.now();
        let responded = tokio::time::timeout(TIMEOUT, send(&mut kv, &request)).await;
        let outcome = responded.map_or(Outcome::Unknown, outcome);
        let returned = self.clock.now();
        if !matches!(outcome, Outcome::Completed(_)) {
            self.fail_over();
        }
        Record {
            called,
            returned,
            request,
            outcome,
        }
    }

    /// Returns the connection in use.
    pub(crate) fn channel(&self) -> Channel {
        self.channels[self.at].clone()
    }

    /// Returns the number of the member in use.
    pub(crate) fn member(&self) -> usize {
        self.at
    }

    /// Changes to the next member if that is the client's habit. Called when the member in use did
    /// not respond.
    pub(crate) fn fail_over(&mut self) {
        if self.failover == Failover::NextMember {
            self.at = (self.at + 1) % self.channels.len();
        }
    }
}

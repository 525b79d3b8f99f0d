//! Keeps this client registered in a configuration's client list, along with its last release and
//! the result of applying it.
//!
//! Another session may already be using the client's name. If that session is left over from before
//! this service restarted, it will expire within one TTL. We therefore only fall back to `NAME~2`
//! after two TTLs, or when a report is urgent.

use std::convert::Infallible;
use std::mem::replace;
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::error::{Error, Result};
use crate::protocol::context::Context;
use crate::protocol::encoding::escape;
use crate::protocol::request::Request;
use crate::protocol::session::Session;
use crate::protocol::time::{Backoff, ELECTION_TIME, Limit};

const NAME_RETRY: Duration = Duration::from_secs(1);

/// The text that replaces the application's error in a report, since anyone who can read the
/// configuration can see its reports.
const HIDDEN: &str = "details hidden because they may contain a secret; see the client's log";

#[derive(Clone, Copy)]
pub(super) enum Outcome<'a> {
    Applying,
    Applied,
    Rejected(&'a str),
    Unhealthy(&'a str),
    TimedOut(Duration),
}

impl Outcome<'_> {
    /// Describes the failure, leaving out the application's own error if `hides` is set.
    pub(super) fn error(self, hides: bool) -> String {
        let (prefix, error) = match self {
            Self::Applying | Self::Applied => return String::new(),
            Self::TimedOut(time) => {
                return format!("the apply callback did not return within {time:?}");
            }
            Self::Rejected(error) => ("", error),
            Self::Unhealthy(error) => ("health check failed: ", error),
        };
        format!("{prefix}{}", if hides { HIDDEN } else { error })
    }
}

#[derive(Clone, PartialEq)]
struct Status {
    body: Value,
    /// Whether this status has to reach the rollout, even if we have to report it under a different
    /// name.
    is_urgent: bool,
}

#[derive(Default)]
struct Reports {
    /// A failure that hasn't been delivered to any member yet. The rollout has to see it even if a
    /// success followed.
    failure: Option<Status>,
    /// The `applying` status of a release that hasn't been handed to the application yet.
    announced: Option<Status>,
    /// The outcome of the last release that was handed to the application.
    result: Option<Status>,
    /// Whether we're still waiting for a member to store or reject [`Self::next`] in the current
    /// session.
    is_pending: bool,
}

impl Reports {
    fn next(&self) -> Option<Status> {
        let by_priority = [&self.failure, &self.announced, &self.result];
        by_priority.into_iter().find_map(Option::clone)
    }
}

pub(super) struct Reporter {
    context: Arc<Context>,
    path: String,
    has_secrets: bool,
    has_health_check: bool,
    reports: watch::Sender<Reports>,
    listed_name: Mutex<String>,
}

impl Reporter {
    pub(super) fn new(
        context: Arc<Context>,
        path: &str,
        has_secrets: bool,
        has_health_check: bool,
    ) -> Self {
        Self {
            listed_name: Mutex::new(context.options().name.clone()),
            context,
            path: format!("{path}/clients"),
            has_secrets,
            has_health_check,
            reports: watch::Sender::default(),
        }
    }

    /// Adds the client's name to `request`, so that a rollout can match it against its canaries.
    pub(super) fn identify(&self, request: Request) -> Request {
        request.query("client", &self.context.options().name)
    }

    pub(super) fn set(&self, version: u64, outcome: Outcome<'_>) {
        self.set_unless(&CancellationToken::new(), version, outcome);
    }

    /// Sets the status unless `stop` has been canceled. This never overwrites a status that was set
    /// after the cancellation.
    pub(super) fn set_unless(&self, stop: &CancellationToken, version: u64, outcome: Outcome<'_>) {
        let status = self.status_of(version, outcome);
        self.update(|reports| {
            if stop.is_cancelled() {
                return;
            }
            if status.body["status"] == "failed" {
                reports.failure = Some(status.clone());
            }
            reports.result = Some(status);
        });
    }

    fn status_of(&self, version: u64, outcome: Outcome<'_>) -> Status {
        let name = match outcome {
            Outcome::Applying => "applying",
            Outcome::Applied => "applied",
            Outcome::Rejected(_) | Outcome::Unhealthy(_) | Outcome::TimedOut(_) => "failed",
        };
        let mut body = json!({ "version": version, "status": name });
        let is_urgent = name == "failed";
        if is_urgent {
            body["error"] = format!("{:.1000}", outcome.error(self.has_secrets)).into();
        }
        Status { body, is_urgent }
    }

    /// Reports `applying` before the application gets a release, so that the rollout will notice if
    /// the release crashes the process.
    ///
    /// The caller must follow this with either [`Self::confirm`] or [`Self::withdraw`].
    pub(super) async fn announce(&self, version: u64) {
        self.update(|reports| {
            let result = reports.result.as_ref();
            if result.is_none_or(|result| result.body["version"] != version) {
                reports.announced = Some(Status {
                    // If the client's name is taken, an urgent report switches to a numbered name.
                    // We mustn't do that at startup, or the rollout would count every restart in a
                    // crash loop as another failed client.
                    is_urgent: result.is_some(),
                    ..self.status_of(version, Outcome::Applying)
                });
            }
        });
        self.flush().await;
    }

    /// Records that the announced release, if there is one, is being handed to the application.
    pub(super) fn confirm(&self) {
        self.update(|reports| reports.result = reports.announced.take().or(reports.result.take()));
    }

    /// Restores the report that was in place before the announcement.
    pub(super) fn withdraw(&self) {
        self.update(|reports| reports.announced = None);
    }

    fn update(&self, change: impl FnOnce(&mut Reports)) {
        self.reports.send_modify(|reports| {
            let before = reports.next();
            change(reports);
            reports.is_pending |= reports.failure.is_some() || reports.next() != before;
        });
    }

    /// Records that a member has stored or rejected `status`.
    fn settle(&self, status: Option<Status>) {
        self.reports.send_modify(|reports| {
            if reports.failure == status {
                reports.failure = None;
            }
            reports.is_pending = reports.next() != status;
        });
    }

    /// Waits briefly for a member to respond to the latest status.
    pub(super) async fn flush(&self) {
        let mut reports = self.reports.subscribe();
        let _ = timeout(ELECTION_TIME, reports.wait_for(|it| !it.is_pending)).await;
    }

    async fn until_pending(&self) {
        let _ = self.reports.subscribe().wait_for(|it| it.is_pending).await;
    }

    pub(super) async fn run(self: Arc<Self>) {
        self.until_pending().await;
        let mut backoff = Backoff::background();
        loop {
            let Err(error) = self.run_in_session(&mut backoff).await;
            match error {
                Error::Closed => return,
                Error::Problem(_) => {}
                // The report disappeared along with its session.
                _ => self.settle(None),
            }
            self.context.report(&self.path, &error);
            backoff.wait().await;
        }
    }

    /// Reports each change until the session is gone or a member rejects a report.
    async fn run_in_session(&self, backoff: &mut Backoff) -> Result<Infallible> {
        let session = self.context.shared_session();
        loop {
            self.deliver(&session).await?;
            backoff.reset();
            tokio::select! {
                () = self.until_pending() => {}
                cause = session.ending.wait() => return Err(cause),
            }
        }
    }

    /// Stores the next status under a name that no other session is using.
    async fn deliver(&self, session: &Session) -> Result<()> {
        let options = self.context.options();
        let limit = Limit::after(options.ttl.saturating_mul(2));
        let mut name = self.listed_name.lock().clone();
        let mut number = 1;
        let mut has_warned = false;
        loop {
            let next = self.reports.borrow().next();
            let Some(status) = &next else {
                self.settle(next);
                return Ok(());
            };
            match self.send(session, &name, status.body.clone()).await {
                Ok(()) => {
                    *self.listed_name.lock() = name;
                    self.settle(next);
                    return Ok(());
                }
                Err(error) if error.code() == Some("client-conflict") => {}
                Err(rejection @ Error::Problem(_)) => {
                    self.settle(next);
                    return Err(rejection);
                }
                Err(error) => return Err(error),
            }
            if !replace(&mut has_warned, true) {
                tracing::warn!(
                    name = name.as_str(),
                    "client name is already in use by another session; unless this process just \
                     restarted, give each process a unique `name`"
                );
            }
            if status.is_urgent || number > 1 || limit.is_over() {
                number += 1;
                name = format!("{}~{number}", options.name);
            } else {
                self.settle(next);
                let _ = timeout(NAME_RETRY, self.until_pending()).await;
            }
        }
    }

    async fn send(&self, session: &Session, name: &str, mut body: Value) -> Result<()> {
        body["session"] = session.id.as_str().into();
        body["has_health_check"] = self.has_health_check.into();
        let request = Request::new(Method::PUT, format!("{}/{}", self.path, escape(name)));
        session.send(request.json(&body)).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::options::Options;

    fn reporter() -> Reporter {
        let context = Context::new(Options::new(|_| None)).unwrap();
        Reporter::new(context, "", false, false)
    }

    /// Acts as a member that stores every pending report, and returns what it stored.
    fn stored(reporter: &Reporter) -> Vec<String> {
        let mut stored = Vec::new();
        while reporter.reports.borrow().is_pending {
            let next = reporter.reports.borrow().next();
            let body = &next.as_ref().unwrap().body;
            stored.push(format!(
                "{} {}",
                body["version"],
                body["status"].as_str().unwrap()
            ));
            reporter.settle(next);
        }
        stored
    }

    #[test]
    fn later_success_does_not_hide_failure_report() {
        let reporter = reporter();
        reporter.set(2, Outcome::Unhealthy("sick"));
        reporter.set(2, Outcome::Applied);
        assert_eq!(stored(&reporter), ["2 failed", "2 applied"]);
    }

    #[tokio::test(start_paused = true)]
    async fn status_of_previous_release_is_hidden_until_announcement_is_withdrawn() {
        let reporter = reporter();
        reporter.announce(2).await;
        reporter.set(1, Outcome::Applied);
        assert_eq!(stored(&reporter), ["2 applying"]);
        reporter.withdraw();
        assert_eq!(stored(&reporter), ["1 applied"]);
    }
}

//! Keeps the client in a configuration's list, with its last release and result.
//!
//! Another session can have the client's name. If that is this service before a restart, it ends
//! within a TTL. So the client takes `NAME-2` only after two TTLs, or for an urgent report.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::Method;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::error::{Error, Result};
use crate::protocol::context::Context;
use crate::protocol::encoding::escape;
use crate::protocol::request::Request;
use crate::protocol::session::Session;
use crate::protocol::time::{Backoff, CALL_TIME_MIN, Limit};

const NAME_RETRY: Duration = Duration::from_secs(1);

/// Replaces the program's errors in reports, which all readers of the configuration see.
const HIDDEN: &str = "see the log of this client; the error could quote a secret";

/// What has become of a release.
#[derive(Clone, Copy)]
pub(super) enum Outcome<'a> {
    Applying,
    Applied,
    Refused(&'a str),
    Unhealthy(&'a str),
    TimedOut(Duration),
}

impl Outcome<'_> {
    /// Returns the text of a failure, with or without the program's own error.
    pub(super) fn error(self, hides: bool) -> String {
        let (prefix, error) = match self {
            Self::Applying | Self::Applied => return String::new(),
            Self::TimedOut(time) => return format!("apply did not return within {time:?}"),
            Self::Refused(error) => ("", error),
            Self::Unhealthy(error) => ("the health check did not pass: ", error),
        };
        format!("{prefix}{}", if hides { HIDDEN } else { error })
    }
}

#[derive(Clone, Default, PartialEq)]
struct Status {
    body: Value,
    /// A rollout must get it, even under another name.
    is_urgent: bool,
}

pub(super) struct Reporter {
    context: Arc<Context>,
    path: String,
    labels: BTreeMap<String, String>,
    has_secrets: bool,
    status: Mutex<Status>,
    changed: Notify,
    /// The last status that a member has stored or refused in the present session.
    settled: watch::Sender<Status>,
    has_conflict: AtomicBool,
    listed_name: Mutex<String>,
}

impl Reporter {
    pub(super) fn new(
        context: Arc<Context>,
        path: &str,
        labels: BTreeMap<String, String>,
        has_secrets: bool,
    ) -> Self {
        Self {
            listed_name: Mutex::new(context.options().name.clone()),
            context,
            path: format!("{path}/clients"),
            labels,
            has_secrets,
            status: Mutex::default(),
            changed: Notify::new(),
            settled: watch::Sender::default(),
            has_conflict: AtomicBool::new(false),
        }
    }

    fn listed_name(&self) -> String {
        self.listed_name.lock().clone()
    }

    /// Adds the parameters by which a rollout selects this client.
    pub(super) fn identify(&self, request: Request) -> Request {
        let labels: Vec<_> = self
            .labels
            .iter()
            .map(|(name, value)| format!("{name}:{value}"))
            .collect();
        request
            .query("client", &self.listed_name())
            .query("client_labels", &labels.join(","))
    }

    pub(super) fn set(&self, version: u64, outcome: Outcome<'_>) {
        self.replace(self.status_of(version, outcome));
    }

    /// Never overwrites a status that was set after the cancellation of `stop`.
    pub(super) fn set_unless(&self, stop: &CancellationToken, version: u64, outcome: Outcome<'_>) {
        let mut status = self.status.lock();
        if !stop.is_cancelled() {
            *status = self.status_of(version, outcome);
            self.changed.notify_one();
        }
    }

    fn status_of(&self, version: u64, outcome: Outcome<'_>) -> Status {
        let name = match outcome {
            Outcome::Applying => "applying",
            Outcome::Applied => "applied",
            Outcome::Refused(_) | Outcome::Unhealthy(_) | Outcome::TimedOut(_) => "failed",
        };
        let mut body = json!({ "version": version, "status": name });
        let is_urgent = name == "failed";
        if is_urgent {
            body["error"] = format!("{:.1000}", outcome.error(self.has_secrets)).into();
        }
        Status { body, is_urgent }
    }

    /// Gets the client listed before it applies a release, so that a rollout sees it die. Returns
    /// whether it has reported `applying` for that.
    pub(super) async fn announce(&self, version: u64, in_rollout: bool) -> bool {
        self.flush().await;
        let is_first = self.status.lock().body.is_null();
        let has_conflict = self.has_conflict.load(Ordering::Relaxed);
        let is_needed = in_rollout && (is_first || has_conflict);
        if is_needed {
            self.replace(Status {
                // An urgent report takes a numbered name after a conflict. A start must not, or a
                // rollout would count each restart in a crash loop as another failed client.
                is_urgent: !is_first,
                ..self.status_of(version, Outcome::Applying)
            });
            self.flush().await;
        }
        is_needed
    }

    fn replace(&self, status: Status) {
        *self.status.lock() = status;
        self.changed.notify_one();
    }

    /// Waits briefly until a member has responded to the newest status.
    pub(super) async fn flush(&self) {
        let mut settled = self.settled.subscribe();
        let is_newest = |status: &Status| *status == *self.status.lock();
        let _ = timeout(CALL_TIME_MIN, settled.wait_for(is_newest)).await;
    }

    pub(super) async fn run(self: Arc<Self>) {
        self.changed.notified().await;
        let mut backoff = Backoff::background();
        loop {
            let Err(error) = self.run_in_session(&mut backoff).await;
            let settled = match error {
                Error::Closed => return,
                Error::Problem(_) => self.status.lock().clone(),
                _ => Status::default(),
            };
            self.settled.send_replace(settled);
            self.context.report(&self.path, &error);
            backoff.wait().await;
        }
    }

    /// Reports each change, until a session ends or a member refuses.
    async fn run_in_session(&self, backoff: &mut Backoff) -> Result<Infallible> {
        let session = self.context.shared_session();
        loop {
            self.deliver(&session).await?;
            backoff.reset();
            tokio::select! {
                () = self.changed.notified() => {}
                cause = session.ending.wait() => return Err(cause),
            }
        }
    }

    /// Stores the newest status under a name that no other session has.
    async fn deliver(&self, session: &Session) -> Result<()> {
        let options = self.context.options();
        let limit = Limit::after(options.ttl.saturating_mul(2));
        let mut name = self.listed_name();
        let mut number = 1;
        loop {
            let status = self.status.lock().clone();
            let is_stored = self.send(session, &name, status.body.clone()).await?;
            let had_conflict = self.has_conflict.swap(!is_stored, Ordering::Relaxed);
            if is_stored {
                *self.listed_name.lock() = name;
                self.settled.send_replace(status);
                return Ok(());
            }
            if !had_conflict {
                tracing::warn!(
                    name = name.as_str(),
                    "another session reports under this name; unless this is a restart, give \
                     each process its own `name`"
                );
            }
            if status.is_urgent || number > 1 || limit.is_over() {
                number += 1;
                name = format!("{}-{number}", options.name);
            } else {
                self.settled.send_replace(status);
                let _ = timeout(NAME_RETRY, self.changed.notified()).await;
            }
        }
    }

    /// Returns false if another session has the name.
    async fn send(&self, session: &Session, name: &str, mut body: Value) -> Result<bool> {
        body["session"] = session.id.as_str().into();
        body["labels"] = json!(self.labels);
        let request = Request::new(Method::PUT, format!("{}/{}", self.path, escape(name)));
        match session.send(request.json(&body)).await {
            Ok(_) => Ok(true),
            Err(error) if error.code() == Some("client-conflict") => Ok(false),
            Err(error) => Err(error),
        }
    }
}

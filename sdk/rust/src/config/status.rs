//! Keeps the client in a configuration's list, with its last release and result.
//!
//! Another session can have the client's name: that of another process on this host, or of this
//! service before a restart. The client then reports as `NAME-2`, and tries its own name for two
//! TTLs.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::error::{Error, Result};
use crate::protocol::context::Context;
use crate::protocol::encoding::escape;
use crate::protocol::request::Request;
use crate::protocol::session::{Session, SessionUse};
use crate::protocol::time::{Backoff, Limit};

const OWN_NAME_RETRY: Duration = Duration::from_secs(1);

pub(super) struct Reporter {
    context: Arc<Context>,
    path: String,
    labels: BTreeMap<String, String>,
    status: Mutex<Value>,
    changed: Notify,
    listed_name: Mutex<String>,
}

impl Reporter {
    pub(super) fn new(
        context: Arc<Context>,
        path: String,
        labels: BTreeMap<String, String>,
    ) -> Self {
        Self {
            listed_name: Mutex::new(context.options().name.clone()),
            context,
            path: path + "/clients",
            labels,
            status: Mutex::default(),
            changed: Notify::new(),
        }
    }

    pub(super) fn listed_name(&self) -> String {
        self.listed_name.lock().clone()
    }

    pub(super) fn set(&self, version: u64, outcome: &Result<(), String>) {
        let mut status = json!({ "version": version, "status": "applied", "labels": self.labels });
        if let Err(error) = outcome {
            status["status"] = "failed".into();
            status["error"] = format!("{error:.1000}").into();
        }
        *self.status.lock() = status;
        self.changed.notify_one();
    }

    pub(super) async fn run(self: Arc<Self>) {
        self.changed.notified().await;
        let mut backoff = Backoff::background();
        loop {
            match self.run_in_session(&mut backoff).await {
                Err(Error::Closed) => return,
                Err(error) => self.context.report(&self.path, &error),
            }
            backoff.wait().await;
        }
    }

    /// Reports each change, until a session ends or a member refuses.
    async fn run_in_session(&self, backoff: &mut Backoff) -> Result<Infallible> {
        let options = self.context.options();
        let session = self.context.shared_session();
        let own_name_limit = Limit::after(options.ttl.saturating_mul(2));
        // Owns the entry of the other name, which only its end removes.
        let mut stand_in: Option<SessionUse> = None;
        loop {
            if self.send(&session, &options.name).await? {
                stand_in = None;
            } else if let Some(stand_in) = &stand_in {
                self.send(stand_in, &self.listed_name()).await?;
            } else {
                stand_in = Some(self.open_stand_in().await?);
            }
            backoff.reset();
            tokio::select! {
                () = self.changed.notified() => {}
                () = sleep(OWN_NAME_RETRY), if stand_in.is_some() && !own_name_limit.is_over() => {}
                cause = stand_in.as_ref().unwrap_or(&session).ending.wait() => return Err(cause),
            }
        }
    }

    async fn open_stand_in(&self) -> Result<SessionUse> {
        let session = self.context.dedicated_session();
        let name = &self.context.options().name;
        let mut number = 2;
        while !self.send(&session, &format!("{name}-{number}")).await? {
            number += 1;
        }
        Ok(session)
    }

    /// Returns false if another session has the name.
    async fn send(&self, session: &Session, name: &str) -> Result<bool> {
        let mut body = self.status.lock().clone();
        body["session"] = session.id.as_str().into();
        let request = Request::new(Method::PUT, format!("{}/{}", self.path, escape(name)));
        match session.send(request.json(&body)).await {
            Err(error) if error.code() == Some("client-conflict") => return Ok(false),
            response => response?,
        };
        *self.listed_name.lock() = name.to_owned();
        Ok(true)
    }
}

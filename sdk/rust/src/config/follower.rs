//! Passes each release of a configuration to the program.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use http::header::ETAG;
use http::{Method, StatusCode};
use tokio_util::sync::DropGuard;

use super::cache::Cache;
use super::release::{Release, path_of};
use super::status::Reporter;
use crate::error::{Error, Result};
use crate::protocol::context::Context;
use crate::protocol::request::Request;
use crate::protocol::time::{Backoff, CALL_TIME_MIN, POLL_MAX};

/// How long a start waits for a member if the cache could serve it.
const CACHED_START: Duration = CALL_TIME_MIN;

type Accept = Box<dyn FnMut(&Release) -> Result<(), String> + Send>;

#[derive(Default)]
pub(super) struct Selection {
    pub(super) name: String,
    pub(super) client_labels: BTreeMap<String, String>,
    pub(super) has_secrets: bool,
    pub(super) cache: Option<PathBuf>,
}

pub(super) struct Follower {
    context: Arc<Context>,
    name: String,
    request: Request,
    etag: Option<String>,
    accept: Accept,
    cache: Option<Cache>,
    reporter: Arc<Reporter>,
}

impl Follower {
    /// Applies the first release, and follows the others until the guard is dropped.
    pub(super) async fn spawn(
        context: Arc<Context>,
        selection: Selection,
        accept: Accept,
    ) -> Result<DropGuard> {
        context.check_open()?;
        // Handlers still get releases during a drain.
        let stop = context.life.child_token();
        let mut follower = Self::new(context, selection, accept)?;
        follower.start().await?;
        tokio::spawn(
            stop.clone()
                .run_until_cancelled_owned(follower.reporter.clone().run()),
        );
        tokio::spawn(stop.clone().run_until_cancelled_owned(follower.follow()));
        Ok(stop.drop_guard())
    }

    fn new(context: Arc<Context>, selection: Selection, accept: Accept) -> Result<Self> {
        let path = path_of(&selection.name)?;
        let mut request = Request::new(Method::GET, &path);
        let source = request.absolute_path(context.options().namespace.as_deref());
        let labels: Vec<_> = selection
            .client_labels
            .iter()
            .map(|(name, value)| format!("{name}:{value}"))
            .collect();
        if !labels.is_empty() {
            request = request.query("client_labels", &labels.join(","));
        }
        if selection.has_secrets {
            // The full view tells the cache which items are secret.
            request = request.query("secrets", "reveal").query("view", "full");
        }
        Ok(Self {
            reporter: Arc::new(Reporter::new(
                context.clone(),
                path,
                selection.client_labels,
            )),
            context,
            name: selection.name,
            request,
            etag: None,
            accept,
            cache: selection.cache.map(|file| Cache { file, source }),
        })
    }

    /// Applies the live release, or else the cached one.
    async fn start(&mut self) -> Result<()> {
        let timeout = self.context.options().timeout;
        let cached = match self.cache.clone() {
            Some(cache) => cache.load().await,
            None => None,
        };
        let Some(cached) = cached else {
            return self.update(Duration::ZERO, timeout).await;
        };
        let reason = match self.update(Duration::ZERO, CACHED_START.min(timeout)).await {
            Err(error @ (Error::Unavailable { .. } | Error::Config(_))) => error,
            result => return result,
        };
        let Err(refusal) = (self.accept)(&cached) else {
            tracing::warn!(name = self.name, %reason, "started from the cache");
            return Ok(());
        };
        if matches!(reason, Error::Config(_)) {
            return Err(reason);
        }
        // A useless cache must not shorten the deadline.
        let mut result = self
            .update(Duration::ZERO, timeout.saturating_sub(CACHED_START))
            .await;
        if let Err(Error::Unavailable { reason, .. }) = &mut result {
            *reason += &format!("; the cache is unusable: {refusal}");
        }
        result
    }

    async fn follow(mut self) {
        let timeout = self.context.options().timeout.saturating_add(POLL_MAX);
        let mut backoff = Backoff::background();
        loop {
            match self.update(POLL_MAX, timeout).await {
                Ok(()) => backoff.reset(),
                Err(Error::Closed) => return,
                Err(error) => {
                    self.context.report(&self.name, &error);
                    backoff.wait().await;
                }
            }
        }
    }

    /// Applies the next release, if one comes within `wait`.
    async fn update(&mut self, wait: Duration, timeout: Duration) -> Result<()> {
        let mut request = self
            .request
            .clone()
            .query("client", &self.reporter.listed_name())
            .waiting(wait);
        if let Some(etag) = &self.etag {
            request = request.header("if-none-match", etag);
        }
        let response = self
            .context
            .within(timeout, self.context.transport.send(request))
            .await?;
        if response.status == StatusCode::NOT_MODIFIED {
            return Ok(());
        }
        let release: Release = response.json()?;
        self.etag = response
            .headers
            .get(ETAG)
            .and_then(|etag| etag.to_str().ok())
            .map(str::to_owned);
        let outcome = (self.accept)(&release);
        self.reporter.set(release.version, &outcome);
        outcome.map_err(Error::Config)?;
        if let Some(cache) = self.cache.clone() {
            cache.store(release).await;
        }
        Ok(())
    }
}

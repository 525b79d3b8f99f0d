//! Reads a configuration's releases, keeping only the latest one for the application.
//!
//! Every event carries a full release, so a client that reconnects never sees a release that was
//! rolled back while it was disconnected.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::join;
use http::Method;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::applier::{Accept, Applier, ApplyOptions};
use super::cache::Cache;
use super::release::{Release, path_of};
use super::status::Reporter;
use crate::error::{Error, Result};
use crate::protocol::context::Context;
use crate::protocol::decision::{Action, Phase};
use crate::protocol::endpoint::Endpoint;
use crate::protocol::hedged_read::HedgedRead;
use crate::protocol::request::{Request, parse, unexpected};
use crate::protocol::stream::EventReader;
use crate::protocol::time::{Backoff, ELECTION_TIME};

#[derive(Default)]
pub(super) struct Selection {
    pub(super) name: String,
    pub(super) has_secrets: bool,
    pub(super) has_metadata: bool,
    pub(super) is_unlisted: bool,
    pub(super) waits_for_release: bool,
    pub(super) cache: Option<PathBuf>,
}

/// The application's handle to a subscriber. Dropping it stops the subscriber.
pub(super) struct Subscription {
    pub(super) is_stale: Arc<AtomicBool>,
    pub(super) reporter: Option<Arc<Reporter>>,
    pub(super) end_of_checks: CancellationToken,
    _leaving: DropGuard,
    _stop: DropGuard,
}

pub(super) struct Subscriber {
    context: Arc<Context>,
    selection: Selection,
    path: String,
    reporter: Option<Arc<Reporter>>,
    newest: watch::Sender<Arc<Release>>,
    is_stale: Arc<AtomicBool>,
}

/// A release and the endpoint that served it.
type Served = (Arc<Endpoint>, Release);

impl Subscriber {
    /// Applies the first release and subscribes to later ones.
    pub(super) async fn spawn(
        context: Arc<Context>,
        selection: Selection,
        apply_options: ApplyOptions,
        accept: Accept,
    ) -> Result<Subscription> {
        context.check_open()?;
        let subscriber = Self::new(context.clone(), selection, apply_options.health.is_some())?;
        let file = subscriber.selection.cache.clone();
        let cache = file.map(|file| Cache::new(file, context.options(), &subscriber.path));
        let mut applier = Applier::new(
            context.clone(),
            subscriber.selection.name.clone(),
            apply_options,
            accept,
            subscriber.reporter.clone(),
            cache.transpose()?,
        );
        // Handlers should keep receiving releases during the drain period.
        let stop = context.drain_ended.child_token();
        let subscription = Subscription {
            is_stale: subscriber.is_stale.clone(),
            reporter: subscriber.reporter.clone(),
            end_of_checks: applier.end_of_checks.clone(),
            _leaving: applier.leaving.clone().drop_guard(),
            _stop: stop.clone().drop_guard(),
        };
        // The applier and the reporter outlive the stream, and keep running until the final report
        // has been sent.
        let finished = CancellationToken::new();
        let finish = finished.clone().drop_guard();
        let end = join(applier.last_report(), stop.clone().cancelled_owned());
        tokio::spawn(end.map(|_| drop(finish)));
        if let Some(reporter) = subscriber.reporter.clone() {
            tokio::spawn(finished.clone().run_until_cancelled_owned(reporter.run()));
        }
        subscriber.start(&mut applier).await?;
        let started = applier.started.clone();
        let applying = applier.run(subscriber.newest.subscribe());
        tokio::spawn(finished.run_until_cancelled_owned(applying));
        tokio::spawn(
            stop.clone()
                .run_until_cancelled_owned(subscriber.watch_releases()),
        );
        stop.run_until_cancelled(started.cancelled())
            .await
            .ok_or(Error::Closed)?;
        Ok(subscription)
    }

    fn new(context: Arc<Context>, selection: Selection, has_health_check: bool) -> Result<Self> {
        let path = path_of(&selection.name)?;
        let secrets = selection.has_secrets;
        let reporter = Reporter::new(context.clone(), &path, secrets, has_health_check);
        Ok(Self {
            reporter: (!selection.is_unlisted).then(|| Arc::new(reporter)),
            context,
            selection,
            path,
            newest: watch::Sender::default(),
            is_stale: Arc::new(AtomicBool::new(true)),
        })
    }

    async fn start(&self, applier: &mut Applier) -> Result<()> {
        while let Err(error) = self.load(applier).await {
            let is_outage = matches!(error, Error::Unavailable { .. });
            let needs_release =
                matches!(error, Error::Config(_)) || error.code() == Some("config-not-found");
            if !(self.selection.waits_for_release && (is_outage || needs_release)) {
                // The rollout needs to know that its release prevents the service from starting.
                if let Some(reporter) = &self.reporter {
                    reporter.flush().await;
                }
                return Err(error);
            }
            tracing::warn!(name = self.selection.name, %error, "waiting for a usable release");
            // Reading again would give the same result. The next release will arrive through the
            // stream.
            if needs_release {
                break;
            }
        }
        Ok(())
    }

    /// Starts the application with an up-to-date release or, failing that, the newest copy from a
    /// member or the cache.
    async fn load(&self, applier: &mut Applier) -> Result<()> {
        let mut cached = applier.load_cache().await;
        let context = &self.context;
        let timeout = context.options().timeout;
        let quorum_wait = ELECTION_TIME.min(timeout / 2);
        let mut read = HedgedRead::new(&context.transport, self.request(""), quorum_wait);
        let served = self.read_newest(&mut read, quorum_wait).await?;

        let mut cache_rejection = None;
        if let Some(cached) = cached.take_if(|cached| is_cache_newer(cached, served.as_ref())) {
            match applier.start_from_cache(cached.clone()).await {
                Ok(()) => {
                    if let Some((endpoint, _)) = served {
                        context.transport.prefer(endpoint);
                    }
                    self.replace_newest(cached);
                    return Ok(());
                }
                Err(rejection) => cache_rejection = Some(rejection),
            }
        }

        let served = match served {
            Some(served) => served,
            // We have nothing to start from yet, so accept any response that arrives before the
            // timeout.
            None => context
                .within(timeout - quorum_wait, Box::pin(read_next(&mut read)))
                .await
                .map_err(|error| add_cache_rejection(error, cache_rejection))?,
        };
        drop(read);
        self.start_from_member(applier, served, cached).await
    }

    /// Returns the first up-to-date response that arrives within `time`. Failing that, it returns
    /// the newest stale response, if there was one.
    async fn read_newest(
        &self,
        read: &mut HedgedRead<'_>,
        time: Duration,
    ) -> Result<Option<Served>> {
        let mut newest = None;
        let reading = Box::pin(read_until_current(read, &mut newest));
        let result = self.context.within(time, reading).await;
        match result {
            Ok(()) | Err(Error::Unavailable { .. }) => Ok(newest),
            Err(error) => Err(error),
        }
    }

    /// Starts the application with a member's release. If the application rejects it, we fall back
    /// to the cached release so that a bad release can't prevent a restart.
    async fn start_from_member(
        &self,
        applier: &mut Applier,
        (endpoint, release): Served,
        cached: Option<Arc<Release>>,
    ) -> Result<()> {
        self.context.transport.prefer(endpoint);
        self.replace_newest(Arc::new(release));
        let result = applier.take_newest(&mut self.newest.subscribe()).await;
        if let (Err(error), Some(cached)) = (&result, cached)
            && applier.start_from_cache(cached).await.is_ok()
        {
            self.context.report(&self.selection.name, error);
            return Ok(());
        }
        result
    }

    /// Makes `release` the newest release, replacing any that the application hasn't picked up yet.
    ///
    /// We only accept a stale release if it has a higher revision, because a member without a
    /// quorum may be behind the client.
    fn replace_newest(&self, release: Arc<Release>) {
        self.is_stale.store(release.stale, Ordering::Relaxed);
        if !release.stale || release.revision > self.newest.borrow().revision {
            self.newest.send_replace(release);
        }
    }

    async fn watch_releases(self) {
        let request = self.request("/events");
        let mut reader = EventReader::new(request, Phase::Resuming, Backoff::background());
        loop {
            if let Err(error) = self.read_stream(&mut reader).await {
                self.context.report(&self.selection.name, &error);
            }
            self.is_stale.store(true, Ordering::Relaxed);
            reader.wait_to_reconnect(&self.context.transport).await;
        }
    }

    /// Reads events from one connection. If this returns an error, it should be reported.
    async fn read_stream(&self, reader: &mut EventReader) -> Result<()> {
        loop {
            let event = match reader.next(&self.context.transport).await {
                Ok(event) => event,
                Err(end) if end.action == Action::Report => return Err(end.error),
                Err(_) => return Ok(()),
            };
            let mut release = match event.name.as_str() {
                "message" | "stale" => parse(&event.data)?,
                "absent" => Release {
                    revision: parse(&event.data["revision"])?,
                    ..Release::default()
                },
                "problem" => return Err(unexpected(&event.data["detail"])),
                _ => continue,
            };
            release.stale = event.name == "stale";
            if !release.stale {
                reader.backoff().reset();
            }
            self.replace_newest(Arc::new(release));
        }
    }

    fn request(&self, suffix: &str) -> Request {
        let mut request = Request::new(Method::GET, format!("{}{suffix}", self.path));
        if self.selection.has_secrets {
            request = request.query("secrets", "reveal");
        }
        // The cache needs the full view to tell which items are secret.
        if self.selection.has_secrets || self.selection.has_metadata {
            request = request.query("view", "full");
        }
        match &self.reporter {
            Some(reporter) => reporter.identify(request),
            None => request,
        }
    }
}

fn is_cache_newer(cached: &Release, served: Option<&Served>) -> bool {
    served.is_none_or(|(_, release)| release.stale && release.revision < cached.revision)
}

/// Adds to an outage error, explaining why we couldn't fall back to the cache.
fn add_cache_rejection(mut error: Error, rejection: Option<String>) -> Error {
    if let (Error::Unavailable { reason, .. }, Some(rejection)) = (&mut error, rejection) {
        *reason += &format!("; failed to start from the cache: {rejection}");
    }
    error
}

/// Reads until an up-to-date response arrives and stores it in `newest`. In the meantime, `newest`
/// holds the stale response with the highest revision.
async fn read_until_current(read: &mut HedgedRead<'_>, newest: &mut Option<Served>) -> Result<()> {
    while newest.as_ref().is_none_or(|(_, newest)| newest.stale) {
        let (endpoint, release) = read_next(read).await?;
        let is_better = |(_, newest): &Served| !release.stale || release.revision > newest.revision;
        if newest.as_ref().is_none_or(is_better) {
            *newest = Some((endpoint, release));
        }
    }
    Ok(())
}

async fn read_next(read: &mut HedgedRead<'_>) -> Result<Served> {
    let (endpoint, response) = read.next().await?;
    let mut release: Release = response.json()?;
    release.stale = response.headers.contains_key("quorate-stale");
    Ok((endpoint, release))
}

//! Loads a configuration and keeps it up to date while the application runs.

mod applier;
mod binder;
mod cache;
mod health;
mod node;
mod publish;
mod release;
mod secrets;
mod status;
mod subscriber;

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dial::BoxError;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use self::applier::{APPLY_TIMEOUT, ApplyOptions};
use self::binder::bind;
pub use self::publish::Publish;
pub use self::release::{Item, Release};
use self::secrets::SecretChecks;
use self::status::Outcome;
use self::subscriber::{Selection, Subscriber, Subscription};
use crate::client::Quorate;
use crate::error::Result;

type Apply<T> = Box<dyn FnMut(&T, &Release) -> Result<(), BoxError> + Send>;

impl Quorate {
    /// Loads the configuration called `name` (such as `shop/prod`) into a struct or map, and
    /// subscribes to updates.
    ///
    /// A field matches an item that has the same letters and digits, ignoring case, so `pool_size`
    /// matches `pool.size`. Nested structs are filled from dotted keys or nested objects. Strings
    /// are converted where needed, so `"8080"` is accepted as a number and `"30s"` as a `Duration`.
    ///
    /// Because serde doesn't expose the field names of `flatten` structs or enum variants, those
    /// fields only match by their exact names. Don't give them defaults.
    ///
    /// Fails with the code `config-not-found` if there's no release. Fails with
    /// [`Error::Config`](crate::Error::Config) if an item is missing, has the wrong type, or is a
    /// hidden secret. You get the same error if two items match the same field.
    pub fn config<T>(&self, name: &str) -> Follow<T> {
        Follow {
            client: self.clone(),
            selection: Selection {
                name: name.to_owned(),
                ..Selection::default()
            },
            apply_options: ApplyOptions {
                health: None,
                timeout: APPLY_TIMEOUT,
                spread: Duration::ZERO,
                retries: false,
            },
            apply: Box::new(|_, _| Ok(())),
        }
    }
}

/// A pending call to [`Quorate::config`].
#[must_use = "this call does nothing unless you `.await` it"]
pub struct Follow<T> {
    client: Quorate,
    selection: Selection,
    apply_options: ApplyOptions,
    apply: Apply<T>,
}

impl<T> Follow<T> {
    /// Sets a callback that applies the latest release. It runs on a thread where it's safe to
    /// block.
    ///
    /// If the callback returns an error, the settings stay unchanged. The client reports the
    /// result, so a failure can halt a rollout. Releases that are superseded while the callback is
    /// running are skipped.
    pub fn apply(
        mut self,
        mut apply: impl FnMut(&T) -> Result<(), BoxError> + Send + 'static,
    ) -> Self {
        self.apply = Box::new(move |values, _| apply(values));
        self
    }

    /// Sets a callback that receives each release's items and metadata. This is an alternative to
    /// [`Self::apply`], and replaces any callback set there.
    pub fn apply_release(
        mut self,
        mut apply: impl FnMut(&Release) -> Result<(), BoxError> + Send + 'static,
    ) -> Self {
        self.selection.has_metadata = true;
        self.apply = Box::new(move |_, release| apply(release));
        self
    }

    /// Sets a health check that must pass before a release is reported as applied.
    ///
    /// The client calls `check` in the background every second until it first passes, and keeps
    /// calling it for as long as the release is part of a rollout. The release fails if the check
    /// doesn't pass within [`Self::apply_timeout`], or if later checks fail or hang for a total of
    /// 10 seconds. Each passing check takes 0.1 seconds off that total.
    ///
    /// If the release fails, its values stay in the settings. If the check later passes again, the
    /// client reports the recovery, but the rollout still counts the failure.
    pub fn health<F>(mut self, check: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.apply_options.health = Some(Arc::new(move || check().boxed()));
        self
    }

    /// Sets the total time allowed for `apply` to return and the [`Self::health`] check to pass for
    /// the first time. After that, the release is reported as failed. The default is 60 seconds.
    ///
    /// Even after a timeout, no other release is applied until `apply` returns.
    pub fn apply_timeout(mut self, timeout: Duration) -> Self {
        self.apply_options.timeout = timeout;
        self
    }

    /// Delays each change by a random time of up to `spread`, so that a service's processes don't
    /// all pause at the same moment.
    ///
    /// There's no delay for a process that hasn't passed its [`Self::health`] check.
    pub fn spread(mut self, spread: Duration) -> Self {
        self.apply_options.spread = spread;
        self
    }

    /// Retries a rejected release by calling `apply` again, with a backoff that grows from 1 to 60
    /// seconds. This implies [`Self::wait_for_release`].
    ///
    /// Until the application accepts its first release, a rejection only counts as a failure once
    /// [`Self::apply_timeout`] has elapsed.
    pub fn retry(mut self) -> Self {
        self.apply_options.retries = true;
        self.wait_for_release()
    }

    /// Sets whether this client takes part in rollouts. The default is `true`.
    ///
    /// If this is `false`, the client receives the live release and doesn't open a session.
    pub fn reports(mut self, reports: bool) -> Self {
        self.selection.is_unlisted = !reports;
        self
    }

    /// Waits for a release that the application accepts, however long it takes and even through
    /// outages.
    pub fn wait_for_release(mut self) -> Self {
        self.selection.waits_for_release = true;
        self
    }

    /// Sets whether to include secret items, which the access token must permit.
    ///
    /// When secrets are included, reports omit the application's error messages, since those could
    /// contain a secret. When they aren't, a release is rejected if it turns one of the
    /// application's items into a secret.
    pub fn secrets(mut self, reveal: bool) -> Self {
        self.selection.has_secrets = reveal;
        self
    }

    /// Uses `file` to cache the last live release that the application accepted, leaving out any
    /// secrets. Several processes can share the same file.
    ///
    /// At startup, the client waits up to 3 seconds for a member to supply a release that's either
    /// up to date or newer than the cached one. It falls back to the cache if no such release
    /// arrives, or if the application rejects the member's release. Errors reading or writing the
    /// file are only logged.
    ///
    /// If you use an access token, you must also set the namespace explicitly. The client logs a
    /// warning if the application needs a secret, since the cache can't start it.
    pub fn cache(mut self, file: impl Into<PathBuf>) -> Self {
        self.selection.cache = Some(file.into());
        self
    }
}

impl<T: DeserializeOwned + Send + Sync + 'static> IntoFuture for Follow<T> {
    type Output = Result<Settings<T>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let mut apply = self.apply;
        let current = Arc::new(Mutex::new(None));
        let accepted = current.clone();
        let has_secrets = self.selection.has_secrets;
        let checks_cache = has_secrets && self.selection.cache.is_some();
        let mut secrets = SecretChecks::new(self.selection.name.clone(), checks_cache);
        let accept = Box::new(move |release: &Release, in_use: &Release| {
            let values = bind(release, has_secrets)?;
            secrets.check_omitted::<T>(release, in_use)?;
            apply(&values, release).map_err(|error| error.to_string())?;
            *accepted.lock() = Some((release.version, Arc::new(values)));
            secrets.warn_if_cache_cannot_start::<T>(release);
            Ok(())
        });
        let context = self.client.context;
        let start = Subscriber::spawn(context, self.selection, self.apply_options, accept);
        Box::pin(async move {
            Ok(Settings {
                current,
                subscription: Arc::new(start.await?),
            })
        })
    }
}

type Versioned<T> = (u64, Arc<T>);

/// The latest release that the application has accepted.
#[must_use = "configuration updates stop when the last clone is dropped"]
pub struct Settings<T> {
    current: Arc<Mutex<Option<Versioned<T>>>>,
    subscription: Arc<Subscription>,
}

impl<T> Settings<T> {
    /// Returns the current values, which all come from the same release.
    pub fn values(&self) -> Arc<T> {
        self.current().1
    }

    /// Returns the version of the current release.
    pub fn version(&self) -> u64 {
        self.current().0
    }

    /// Returns `true` if the client isn't connected to a member that has a quorum, in which case
    /// there may be a newer release.
    pub fn is_stale(&self) -> bool {
        self.subscription.is_stale.load(Ordering::Relaxed)
    }

    /// Reports the current release as failed and stops the health checks, waiting up to 3 seconds
    /// for a member to respond.
    ///
    /// Call this before closing the client because of an error. Otherwise, a rollout will assume
    /// that the application is just being redeployed.
    pub async fn report_failure(&self, error: impl Display) {
        self.subscription.end_of_checks.cancel();
        if let Some(reporter) = &self.subscription.reporter {
            reporter.set(self.version(), Outcome::Rejected(&error.to_string()));
            reporter.flush().await;
        }
    }

    fn current(&self) -> Versioned<T> {
        self.current
            .lock()
            .clone()
            .expect("a release should have been applied at startup")
    }
}

impl<T> Clone for Settings<T> {
    fn clone(&self) -> Self {
        Self {
            current: self.current.clone(),
            subscription: self.subscription.clone(),
        }
    }
}

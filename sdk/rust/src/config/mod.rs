//! Live configuration.

mod cache;
mod follower;
mod publish;
mod release;
mod status;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;

use dial::BoxError;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio_util::sync::DropGuard;

use self::follower::{Follower, Selection};
pub use self::publish::Publish;
use self::release::Release;
use crate::client::Quorate;
use crate::error::Result;

type Apply<T> = Box<dyn FnMut(&T) -> Result<(), BoxError> + Send>;

impl Quorate {
    /// Reads a configuration such as `shop/prod` into a struct or a map, and follows it. Without a
    /// release, the code is `config-not-found`.
    ///
    /// A field matches the item with the same letters and digits, ignoring case: `pool_size` reads
    /// `pool.size`. A missing item, a wrong type and a hidden secret are an
    /// [`Error::Config`](crate::Error::Config).
    pub fn config<T>(&self, name: &str) -> Follow<T> {
        Follow {
            client: self.clone(),
            selection: Selection {
                name: name.to_owned(),
                ..Selection::default()
            },
            apply: Box::new(|_| Ok(())),
        }
    }
}

/// A call of [`Quorate::config`].
#[must_use = "a call does nothing until you await it"]
pub struct Follow<T> {
    client: Quorate,
    selection: Selection,
    apply: Apply<T>,
}

impl<T> Follow<T> {
    /// Passes each release to a function, which must not block. After its error, the settings stay
    /// as they are. The client reports the result, so a failure can stop a rollout.
    pub fn apply(mut self, apply: impl FnMut(&T) -> Result<(), BoxError> + Send + 'static) -> Self {
        self.apply = Box::new(apply);
        self
    }

    /// Also reads the secret items. The access token must allow that.
    pub fn secrets(mut self, reveal: bool) -> Self {
        self.selection.has_secrets = reveal;
        self
    }

    /// Keeps the last accepted release, without secrets, in a file that processes can share. The
    /// call starts from it if no member responds within 3 s, or if the program refuses the
    /// live release. The client only logs a fault of the file.
    pub fn cache(mut self, file: impl Into<PathBuf>) -> Self {
        self.selection.cache = Some(file.into());
        self
    }

    /// Describes this client, so that a step of a rollout can select it.
    pub fn client_labels(
        mut self,
        labels: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> Self {
        self.selection.client_labels = labels
            .into_iter()
            .map(|(name, value)| (name.into(), value.into()))
            .collect();
        self
    }
}

impl<T: DeserializeOwned + Send + Sync + 'static> IntoFuture for Follow<T> {
    type Output = Result<Settings<T>>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let Self {
            client,
            selection,
            mut apply,
        } = self;
        let current = Arc::new(Mutex::new(None));
        let accepted = current.clone();
        let has_secrets = selection.has_secrets;
        let accept = move |release: &Release| {
            let values = release.bind(has_secrets)?;
            catch_unwind(AssertUnwindSafe(|| apply(&values)))
                .unwrap_or_else(|_| Err("apply panicked".into()))
                .map_err(|error| error.to_string())?;
            *accepted.lock() = Some((release.version, Arc::new(values)));
            Ok(())
        };
        Box::pin(async move {
            let following = Follower::spawn(client.context, selection, Box::new(accept)).await?;
            Ok(Settings {
                current,
                _following: Arc::new(following),
            })
        })
    }
}

type Versioned<T> = (u64, Arc<T>);

/// The newest release that the program has accepted.
#[must_use = "the drop of the last clone stops following the configuration"]
pub struct Settings<T> {
    current: Arc<Mutex<Option<Versioned<T>>>>,
    _following: Arc<DropGuard>,
}

impl<T> Settings<T> {
    /// Returns the values, which all belong to one release.
    pub fn values(&self) -> Arc<T> {
        self.current().1
    }

    /// Returns the number of the release.
    pub fn version(&self) -> u64 {
        self.current().0
    }

    fn current(&self) -> Versioned<T> {
        self.current
            .lock()
            .clone()
            .expect("the start has accepted a release")
    }
}

impl<T> Clone for Settings<T> {
    fn clone(&self) -> Self {
        Self {
            current: self.current.clone(),
            _following: self._following.clone(),
        }
    }
}

//! Client for Quorate. With [`Quorate`], a lock, an election, a configuration, a queue or a
//! schedule takes one line of code.
//!
//! ```no_run
//! # use quorate_client::{BoxError, Message};
//! # #[derive(serde::Deserialize)]
//! # struct Shop { pool_size: u32 }
//! # fn resize(size: u32) -> std::io::Result<()> { Ok(()) }
//! # async fn write(balance: u32, fence: i64) {}
//! # async fn send_invoices(tick: Message) -> Result<(), BoxError> { Ok(()) }
//! use quorate_client::Quorate;
//!
//! # async fn example() -> Result<(), quorate_client::Error> {
//! let q = Quorate::new()?;
//!
//! let held = q.lock("nightly").await?;
//! held.run(write(5, held.token)).await?;
//! held.release().await?;
//!
//! let shop = q.config("shop/prod", |shop: &Shop| Ok(resize(shop.pool_size)?)).await?;
//! q.every("invoices", "0 3 * * *", "Europe/Berlin", send_invoices).await?;
//! # Ok(())
//! # }
//! ```

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::http::Response;
use etcd_client::http::request::Builder;
use etcd_client::{Client, Config, escaped, host_name};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::runtime::Handle;
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::timeout;

use crate::session::Session;

mod calls;
mod session;

pub use calls::{Held, Leader, Message, Release, Worker};
pub use etcd_client::{BoxError, Credentials, Error, Problem, Tls, Token, http};

/// Maximum time that a caller waits for the answer to a release. After that, the request continues
/// in the background.
const RELEASE_WAIT: Duration = Duration::from_secs(1);

/// Client for locks, elections, configurations, queues and schedules. It is cheap to clone, and
/// clones share one session.
///
/// Its tasks run in the tokio runtime in which it was made. If code blocks all threads of that
/// runtime, the locks are lost.
#[derive(Clone, Debug)]
pub struct Quorate(Arc<Hub>);

/// Options of a [`Quorate`].
#[derive(Clone, Debug)]
pub struct Options {
    /// URLs of members. Default: the variable `QUORATE`, separated by commas, else
    /// `http://127.0.0.1:2379`.
    pub endpoints: Vec<String>,
    /// Namespace of all names. Default: the variable `QUORATE_NAMESPACE`, else the namespace of the
    /// access token, else `default`.
    pub namespace: Option<String>,
    /// Source of access tokens. Default: the variable `QUORATE_TOKEN`.
    pub token: Option<Token>,
    /// User of the cluster, instead of a token.
    pub user: Option<Credentials>,
    /// Settings of TLS: the trusted CA certificates, and the certificate of this client.
    pub tls: Option<Tls>,
    /// Name that other clients see when this one holds a lock. Rollouts of configurations identify
    /// the client by it, so it should stay the same after a restart. Default: the host name.
    pub name: String,
    /// Labels of this client, such as its region. A configuration can have different values for
    /// clients with a certain label.
    pub labels: BTreeMap<String, String>,
    /// Time after which locks are released if the client's machine or network fails. Default: 10 s.
    pub ttl: Duration,
    /// Time after which locks are released if the client's process dies. Default: 5 s. With 0,
    /// another client can hold them as soon as the connection breaks. That is up to a second before
    /// this client notices the loss, so check the token where it matters.
    pub disconnect_grace: Duration,
    /// Time after which a request fails if no member answers. Default: 30 s.
    pub timeout: Duration,
    /// Folder for the last release of each configuration. With it, a service can start while no
    /// member answers. Default: none.
    pub cache: Option<PathBuf>,
}

/// State that all clones of a client share.
#[derive(Debug)]
struct Hub {
    client: Client,
    /// Beginning of all paths, with the namespace.
    base: String,
    options: Options,
    runtime: Handle,
    /// Number of the last caller that wanted a lock or an election. Locked until the caller is in
    /// the session's list: otherwise one with a lower number could follow, and both would hold the
    /// lock.
    callers: Mutex<u64>,
    /// The open session, if there is one. Locked only for a copy. No other lock is taken meanwhile.
    session: Mutex<Arc<OnceCell<Arc<Session>>>>,
    /// Permit to have a session. Closed when the client is closed.
    sessions: Arc<Semaphore>,
}

impl Quorate {
    /// Makes a client with the default options.
    ///
    /// # Errors
    ///
    /// As [`Self::with`].
    pub fn new() -> Result<Self, Error> {
        Self::with(Options::default())
    }

    /// Makes a client with these options. It connects with its first request.
    ///
    /// # Errors
    ///
    /// [`Error::Config`]: an endpoint or a file cannot be used, or there is no tokio runtime.
    pub fn with(options: Options) -> Result<Self, Error> {
        let runtime = Handle::try_current().map_err(|error| Error::Config(error.to_string()))?;
        let client = Client::new(Config {
            user: options.user.clone(),
            token: options.token.clone(),
            tls: options.tls.clone(),
            request_timeout: options.timeout,
            keep_alive_time: Some(Duration::from_secs(5)),
            keep_alive_timeout: Duration::from_secs(3),
            is_sticky: true,
            ..Config::at(options.endpoints.iter().cloned())
        })?;
        let base = options
            .namespace
            .as_deref()
            .map_or("/v1".to_owned(), |name| format!("/v1/ns/{}", escaped(name)));
        let callers = Mutex::default();
        let session = Mutex::default();
        let sessions = Arc::new(Semaphore::new(1));
        Ok(Self(Arc::new(Hub {
            client,
            base,
            options,
            runtime,
            callers,
            session,
            sessions,
        })))
    }

    /// Sends any request, such as `q.request(Request::post("/v1/counters/hits/increments"),
    /// json!({"by": 1}))`. A body that is a string is sent as plain text. The request is repeated
    /// until a member answers, and takes effect once. A conditional `PUT` can get the status 412
    /// although its own first attempt has succeeded: read the value then, and compare it.
    ///
    /// # Errors
    ///
    /// [`Error::Problem`]: a member refuses the request. [`Error::Status`]: a member refuses the
    /// token. [`Error::TimedOut`]: no member answers.
    pub async fn request(
        &self,
        request: Builder,
        body: impl Into<Value>,
    ) -> Result<Response<Value>, Error> {
        // In a box, because the futures of all other calls contain this one.
        Box::pin(self.0.client.request(request, body.into())).await
    }

    /// Ends the session. This releases all that the client and its clones hold, so that other
    /// clients need not wait for the disconnect grace.
    pub async fn close(&self) {
        self.0.sessions.close();
        let session = self.0.session.lock().get().cloned();
        if let Some(session) = session {
            session.end();
            let _ = timeout(RELEASE_WAIT, session.wait_until(|state| state.is_deleted)).await;
        }
    }

    /// Returns the path of an item, such as `locks/nightly`.
    fn path(&self, key: &str) -> String {
        let (kind, name) = key.split_once('/').unwrap_or_default();
        format!("{}/{kind}/{}", self.0.base, escaped(name))
    }

    /// Returns the session. One caller opens it, and the others share it. It stays open as long as
    /// a caller keeps the reference.
    async fn join(&self) -> Result<Arc<Session>, Error> {
        let waited = self.0.options.timeout;
        let session = self.0.session.lock().clone();
        let late = |_elapsed| Error::TimedOut {
            waited,
            reason: None,
            is_sent: false,
        };
        // The time includes the attempts of earlier callers.
        let opened = timeout(
            waited.saturating_add(RELEASE_WAIT),
            session.get_or_try_init(|| Session::open(self)),
        );
        opened.await.map_err(late)?.cloned()
    }
}

impl Default for Options {
    fn default() -> Self {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let endpoints = variable("QUORATE").unwrap_or_else(|| "http://127.0.0.1:2379".to_owned());
        Self {
            endpoints: endpoints
                .split(',')
                .map(|endpoint| endpoint.trim().to_owned())
                .collect(),
            namespace: variable("QUORATE_NAMESPACE"),
            token: variable("QUORATE_TOKEN").map(Token::from),
            user: None,
            tls: None,
            name: host_name(),
            labels: BTreeMap::new(),
            ttl: Duration::from_secs(10),
            disconnect_grace: Duration::from_secs(5),
            timeout: Duration::from_secs(30),
            cache: None,
        }
    }
}

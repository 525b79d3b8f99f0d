//! Settings of a client: endpoints, identity, TLS and timeouts.

use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

/// Settings of a [`Client`](crate::Client).
#[derive(Clone, Debug)]
pub struct Config {
    /// Members to connect to: `HOST:PORT`, `http://HOST:PORT` or `https://HOST:PORT`. After a
    /// failure, requests prefer the other members for a second.
    pub endpoints: Vec<String>,
    /// User that the client logs in as. None: requests have no token, unless `token` is set.
    pub user: Option<Credentials>,
    /// Source of tokens if there is no `user`: a JSON Web Token of the cluster, or an access token
    /// of an external issuer.
    pub token: Option<Token>,
    /// Settings of TLS. If they are set, an endpoint without a scheme is taken as `https`.
    pub tls: Option<Tls>,
    /// Prefix that the client adds to each key in requests and removes from each key in responses.
    /// Empty: none.
    pub namespace: Bytes,
    /// Timeout of a connection attempt.
    pub connect_timeout: Duration,
    /// Timeout of a request, for all its attempts together. It does not limit watches and waits for
    /// a lock.
    pub request_timeout: Duration,
    /// Time without data after which a connection with open requests is pinged. Servers refuse
    /// pings more often than every 5 s. `None` turns pings off.
    pub keep_alive_time: Option<Duration>,
    /// Time without a response to a ping after which the connection counts as lost.
    pub keep_alive_timeout: Duration,
    /// Maximum size of a request in bytes.
    pub request_bytes_max: usize,
    /// Maximum size of a response in bytes.
    pub response_bytes_max: usize,
    /// Makes members without a leader refuse watches, so that the client opens them at another
    /// member.
    pub require_leader: bool,
}

/// Name and password of a user of the cluster.
#[derive(Clone)]
pub struct Credentials {
    /// Name of the user.
    pub name: String,
    /// Password in plain text. The client sends it to get a token. Debug output does not show it.
    pub password: String,
}

/// Source of the tokens in requests: a fixed text, or an async function. The function is called
/// again when a member refuses the last token.
#[derive(Clone)]
pub struct Token(Arc<dyn Fn() -> NewToken + Send + Sync>);

type NewToken = Pin<Box<dyn Future<Output = Result<String, BoxError>> + Send>>;

/// Error of a function that this crate calls.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Settings of TLS for connections to members. Files are in PEM format.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// CA certificates for the certificates of members. None: those that this machine trusts.
    pub trusted_ca: Option<PathBuf>,
    /// Certificate and key of this client, for servers that require client certificates.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// Name that the certificates of members must contain, instead of the endpoint's host.
    pub server_name: Option<String>,
    /// Accepts any certificate. An attacker on the network can then read and change all traffic.
    pub skip_verify: bool,
}

impl Config {
    /// Makes settings for these endpoints, with etcd's defaults for all others.
    #[must_use]
    pub fn at<T: Into<String>>(endpoints: impl IntoIterator<Item = T>) -> Self {
        Self {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            user: None,
            token: None,
            tls: None,
            namespace: Bytes::new(),
            connect_timeout: Duration::from_secs(2),
            request_timeout: Duration::from_secs(5),
            keep_alive_time: Some(Duration::from_secs(10)),
            keep_alive_timeout: Duration::from_secs(6),
            request_bytes_max: 2 * 1024 * 1024,
            response_bytes_max: i32::MAX as usize,
            require_leader: true,
        }
    }

    pub(crate) const fn renews_tokens(&self) -> bool {
        self.user.is_some() || self.token.is_some()
    }
}

impl Token {
    /// Makes a source from a function. The client calls it before the first request, and again each
    /// time a member refuses the last token.
    pub fn new<F>(source: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, BoxError>> + Send + 'static,
    {
        Self(Arc::new(move || Box::pin(source())))
    }

    /// Gets a token from the source.
    ///
    /// # Errors
    ///
    /// The source's function failed. This is its error, unchanged.
    pub async fn fetch(&self) -> Result<String, BoxError> {
        (self.0)().await
    }
}

impl From<String> for Token {
    fn from(token: String) -> Self {
        Self::new(move || std::future::ready(Ok(token.clone())))
    }
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Token").finish_non_exhaustive()
    }
}

//! Settings of a client: endpoints, identity, TLS and timeouts.

use std::time::Duration;

use bytes::Bytes;
use dial::{Credentials, Dial, Tls, Token};

use crate::Error;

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
    /// Settings of TLS. If they are set, an endpoint without a scheme is taken as `https`. As in
    /// etcd's client, an `http://` endpoint stays without TLS.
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
    /// Lets one member check the password alone, if no leader confirms the login of `user`. The
    /// client can then only read, and the data may be old.
    pub allow_local_login: bool,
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
            allow_local_login: false,
        }
    }

    /// Prepares connections to `endpoint`, for these application protocols of TLS (ALPN).
    ///
    /// # Errors
    ///
    /// [`Error::Config`]: the endpoint or a TLS file is invalid.
    pub fn dial(&self, endpoint: &str, protocols: &'static [&'static str]) -> Result<Dial, Error> {
        let dial = Dial::to(endpoint, self.tls.as_ref(), protocols)
            .map_err(|error| Error::Config(error.to_string()))?;
        Ok(dial.with_timeout(self.connect_timeout))
    }

    pub(crate) const fn renews_tokens(&self) -> bool {
        self.user.is_some() || self.token.is_some()
    }
}

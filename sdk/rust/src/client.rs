//! Defines the client and its builder.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dial::{Credentials, Tls, Token};

use crate::error::{Error, Result};
use crate::protocol::context::Context;
use crate::protocol::diagnostics::State;
use crate::protocol::options::Options;

/// The default drain period. It fits comfortably within the 30 seconds that Kubernetes allows by
/// default between sending SIGTERM and killing the process.
pub(crate) const DRAIN: Duration = Duration::from_secs(15);

/// A client for a Quorate cluster.
///
/// Clones share the same connections and sessions. Calls must be made from within a tokio runtime.
#[derive(Clone, Debug)]
pub struct Quorate {
    pub(crate) context: Arc<Context>,
}

impl Quorate {
    /// Creates a client with the default settings from [`Self::builder`].
    ///
    /// # Errors
    ///
    /// Returns [`Error::Invalid`] if an environment variable has an invalid value, such as an empty
    /// token.
    pub fn new() -> Result<Self> {
        Self::builder().build()
    }

    /// Returns a builder that takes its initial settings from the environment variables `QUORATE`,
    /// `QUORATE_ENDPOINTS_IN_ORDER`, `QUORATE_NAMESPACE`, `QUORATE_TOKEN`, `QUORATE_CA_FILE`, and
    /// `QUORATE_SESSION_DIR`.
    pub fn builder() -> Builder {
        Builder(Options::new(|name| std::env::var(name).ok()))
    }

    /// Shuts down the client and all of its clones, waiting up to 15 seconds for handlers and
    /// leaders to finish and for locks to be released.
    ///
    /// Use [`Self::close_within`] to choose a different limit.
    pub async fn close(&self) {
        self.close_within(DRAIN).await;
    }

    /// Shuts down the client and all of its clones, allowing up to `drain` for work to finish.
    ///
    /// The client takes the following steps:
    ///
    /// 1. It stops receiving messages, fails pending waits with [`Error::Closed`], and signals
    ///    leaders to stop.
    /// 2. It waits up to `drain` for handlers and leaders to finish and for locks to be released.
    /// 3. It signals any remaining holders to stop, stops sending keepalives, and waits one more
    ///    second. Each holder's claim is released as soon as that holder stops.
    /// 4. Once the last holder has stopped, it deletes the session. This can take up to 10 more
    ///    seconds during an outage.
    ///
    /// Configurations stop accepting releases from rollouts. A rollout counts a partly applied
    /// release as a failure, so a release that's already being applied gets up to 3 seconds to
    /// finish. The final report also gets up to 3 seconds.
    ///
    /// If a holder doesn't stop in time, the client logs it. The holder keeps its claim until its
    /// guard is dropped or the session expires. See [functions that do not
    /// stop](crate::Worker#functions-that-do-not-stop).
    pub async fn close_within(&self, drain: Duration) {
        self.context.close(drain).await;
    }
}

/// A builder for configuring a client.
///
/// A builder created with [`Builder::default`] ignores environment variables.
#[must_use]
pub struct Builder(Options);

impl Default for Builder {
    fn default() -> Self {
        Self(Options::new(|_| None))
    }
}

impl Builder {
    /// Sets the member addresses, such as `n1:2379` or `https://example.com/quorate`. The default
    /// is `127.0.0.1:2379`.
    ///
    /// If the client has credentials, an address without a scheme uses HTTPS unless it's loopback.
    ///
    /// Each address that a hostname resolves to is treated as a separate member, so a single DNS
    /// name can cover the whole cluster.
    pub fn endpoints(mut self, endpoints: impl IntoIterator<Item: Into<String>>) -> Self {
        self.0.endpoints = endpoints.into_iter().map(Into::into).collect();
        self
    }

    /// Sets whether to start with the first endpoint instead of a random one, and fail over in the
    /// order listed. The default is `false`.
    ///
    /// When this is enabled, the client switches back to an earlier endpoint about 10 seconds after
    /// that endpoint is ready again.
    pub fn endpoints_in_order(mut self, in_order: bool) -> Self {
        self.0.endpoints_in_order = in_order;
        self
    }

    /// Sets the namespace.
    ///
    /// This is required if you use an OIDC token. Otherwise, it defaults to the service token's
    /// namespace, or to `default`.
    pub fn namespace(mut self, namespace: &str) -> Self {
        self.0.namespace = Some(namespace.to_owned());
        self
    }

    /// Sets the access token, which can be a `String` or a function that refreshes the token (see
    /// [`Token::new`]).
    pub fn token(mut self, token: impl Into<Token>) -> Self {
        self.0.token = Some(token.into());
        self
    }

    /// Logs in as a cluster user, as an alternative to using an access token.
    pub fn user(mut self, name: &str, password: &str) -> Self {
        self.0.user = Some(Credentials::new(name, password));
        self
    }

    /// Sets the PEM file that contains the trusted CA certificates. Endpoints without a scheme will
    /// then use TLS.
    pub fn ca_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.0.tls.get_or_insert_default().trusted_ca = Some(file.into());
        self
    }

    /// Replaces all of the TLS settings, for example to use mutual TLS. Endpoints without a scheme
    /// will then use TLS.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.0.tls = Some(tls);
        self
    }

    /// Sets the name that other clients see for this client. The default is the hostname.
    pub fn name(mut self, name: &str) -> Self {
        self.0.name = name.to_owned();
        self
    }

    /// Sets how long a session lasts without a keepalive. The default is 30 seconds.
    ///
    /// Holders lose their locks once two thirds of the TTL has passed without an acknowledged
    /// keepalive, which means they can survive an outage of one third of the TTL. The drawback of a
    /// longer TTL is that a crashed process's locks can stay held for that long.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.0.ttl = ttl;
        self
    }

    /// Sets a private, local directory that this service's processes share. If one of them crashes,
    /// its replacement or a sibling then frees its locks without waiting for the TTL.
    ///
    /// Subprocesses and in-flight writes can outlive a crashed process, so use this for fenced
    /// work. For details, see `docs/recipes/crashes.md` in the repository.
    ///
    /// The default is an empty path, which disables the feature. If the host can't prove that a
    /// process has died, as outside Linux, the client logs a warning and ignores the directory. If
    /// it can't create a socket there, calls that need a session fail with [`Error::Invalid`].
    pub fn session_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.0.session_dir = dir.into();
        self
    }

    /// Sets the total time allowed for a call, including retries. The default is 30 seconds.
    ///
    /// The timeout doesn't apply to calls that wait for other clients.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.0.timeout = timeout;
        self
    }

    /// Limits how long each connection attempt can take, including its TLS handshake. By default,
    /// it's only limited by the timeout of the request that needs the connection.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.0.connect_timeout = timeout;
        self
    }

    /// Sets a hook to call after every change in the connection state.
    ///
    /// All hooks run one at a time on tokio's blocking threads, so a slow hook only delays the
    /// hooks that come after it.
    pub fn on_state(mut self, hook: impl Fn(State) + Send + Sync + 'static) -> Self {
        self.0.diagnostics.on_state = Some(Arc::new(move |state: &State| hook(*state)));
        self
    }

    /// Sets a hook to call for every background error. The client also logs these errors and
    /// retries the failed operation.
    pub fn on_error(mut self, hook: impl Fn(&Error) + Send + Sync + 'static) -> Self {
        self.0.diagnostics.on_error = Some(Arc::new(hook));
        self
    }

    /// Builds the client, which won't connect until its first call.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Invalid`] if any of the following is true:
    ///
    /// - An endpoint, TLS file, or environment variable is invalid.
    /// - An `http://` endpoint is combined with TLS settings.
    /// - The access token is empty.
    /// - The TTL is less than one second.
    /// - The session directory's absolute path is longer than 70 bytes.
    pub fn build(self) -> Result<Quorate> {
        let options = self.0;
        options.validity.clone()?;
        if options.ttl < Duration::from_secs(1) {
            return Err(Error::invalid("`ttl` must be at least 1s"));
        }
        if let Some(Err(reason)) = options.token.as_ref().map(Token::check) {
            return Err(Error::invalid(format!(
                "{reason}; check the `token` option or QUORATE_TOKEN"
            )));
        }
        Ok(Quorate {
            context: Context::new(options)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rejection(builder: Builder) -> String {
        match builder.build() {
            Err(Error::Invalid(reason)) => reason,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn tls_settings_reject_http_endpoint() {
        let by_variable = Options::new(|name| (name == "QUORATE_CA_FILE").then(|| "ca.pem".into()));
        for builder in [Builder(by_variable), Builder::default().tls(Tls::default())] {
            let reason = rejection(builder.endpoints(["http://n1:2379"]));
            assert!(
                reason.contains("http://n1:2379") && reason.contains("https://"),
                "{reason}"
            );
        }
    }

    #[tokio::test]
    async fn empty_token_is_rejected() {
        let by_variable = Options::new(|_| Some(String::new()));
        for builder in [
            Builder(by_variable),
            Builder::default().token(String::new()),
        ] {
            assert!(rejection(builder).contains("the token is empty"));
        }
        let function = Token::new(async || Ok("\n".to_owned()));
        assert!(function.fetch().await.is_err());
    }
}

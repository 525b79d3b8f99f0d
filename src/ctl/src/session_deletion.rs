//! Deletes the session of a wrapper that was killed, so that the next holder doesn't have to wait
//! for the TTL.
//!
//! The wrapper prepares the request and hands it to its watchdog, which decides whether it's safe
//! to send. The request includes credentials, so it must only ever travel over their link.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use client::Method;
use etcd_client::{Config, Credentials, Tls, Token};
use futures::future::select_ok;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::connect::with_token_file;
use crate::context::{Context, build, builder_for};
use crate::exit::Exit;
use crate::recipes::rest::send_with_key;

/// How long an attempt has before we start another at the next endpoint. Left to the SDK, a frozen
/// member would delay the next holder by seconds. We let the earlier attempts continue, since they
/// may only be waiting for a slow login.
const HEDGE_DELAY: Duration = Duration::from_millis(300);

/// Enough attempts to get past the two members that a cluster of five can lose.
const ATTEMPTS: u8 = 3;

/// A session, and the settings for reaching its cluster as its owner.
#[derive(Serialize, Deserialize)]
pub(crate) struct SessionDeletion {
    session: String,
    namespace: Option<String>,
    pub(crate) ttl: Duration,
    endpoints: Vec<String>,
    timeout: Duration,
    /// The username and password.
    user: Option<(String, String)>,
    token: Option<String>,
    /// We read this file at the last moment, since the token may be rotated during the job.
    token_file: Option<OsString>,
    tls: Option<TlsSettings>,
}

/// A serializable [`Tls`].
#[derive(Serialize, Deserialize)]
struct TlsSettings(#[serde(with = "TlsFields")] Tls);

#[derive(Serialize, Deserialize)]
#[serde(remote = "Tls")]
struct TlsFields {
    trusted_ca: Option<PathBuf>,
    identity: Option<(PathBuf, PathBuf)>,
    server_name: Option<String>,
    skip_verify: bool,
}

impl SessionDeletion {
    pub(crate) async fn new(
        context: &Context,
        namespace: Option<String>,
        session: &str,
        ttl: Duration,
    ) -> Self {
        let config = context.config.clone();
        let token_file = context.claim_flags.token_file.clone();
        let token = match (config.token, &token_file) {
            (Some(fixed), None) => fixed.fetch().await.ok(),
            _ => None,
        };
        Self {
            session: session.to_owned(),
            namespace,
            ttl,
            endpoints: config.endpoints,
            timeout: config.request_timeout,
            user: config.user.map(|user| (user.name, user.password)),
            token,
            token_file: token_file.map(OsString::from),
            tls: config.tls.map(TlsSettings),
        }
    }

    /// Deletes the session and has it recorded as lost. Gives up after the command timeout.
    pub(crate) async fn send(self) -> Result<(), Exit> {
        let config = Config {
            user: self
                .user
                .map(|(name, password)| Credentials { name, password }),
            token: self.token.map(Token::from),
            tls: self.tls.map(|settings| settings.0),
            request_timeout: self.timeout,
            ..Config::at(self.endpoints)
        };
        let config = with_token_file(config, self.token_file.as_ref().map(Path::new))?;
        let path = format!("sessions/{}?lost=true", self.session);
        let attempt = async |number: u8| {
            sleep(HEDGE_DELAY * number.into()).await;
            let mut endpoints = config.endpoints.clone();
            endpoints.rotate_left(usize::from(number) % config.endpoints.len());
            let mut builder = builder_for(&config)
                .endpoints(endpoints)
                .endpoints_in_order(true);
            if let Some(namespace) = &self.namespace {
                builder = builder.namespace(namespace);
            }
            send_with_key(build(builder)?.request(Method::DELETE, &path)).await
        };
        select_ok((0..ATTEMPTS).map(|number| Box::pin(attempt(number)))).await?;
        Ok(())
    }
}

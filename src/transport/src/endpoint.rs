//! Opens an HTTP/2 connection to a member. The URLs of the member are tried in order, with TLS for
//! `https://`.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use net::cork::{CORKED_BYTES_MAX, cork};
use tls::{Connector, ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tonic::body::Body;

use crate::connection::{Connection, End};
use crate::socket::connect;
use crate::socket::url::PeerUrl;
use crate::tls::explained;

/// Deadline for the TCP connection to one URL. It is below the second after which TCP repeats a
/// lost SYN, because a new attempt reaches a returning member sooner.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Deadline for the TLS handshake, which takes several round trips and some computation.
const TLS_TIMEOUT: Duration = Duration::from_secs(2);

/// Flow-control window for responses, of one stream and of the whole connection.
const WINDOW_BYTES: u32 = 2 * 1024 * 1024;

/// Largest frame of a response.
const FRAME_BYTES_MAX: u32 = 256 * 1024;

/// Maximum number of bytes of one request that wait for the network.
const SEND_BUFFER_BYTES: usize = 1024 * 1024;

/// Kind of traffic on a connection. It decides after how much silence the connection counts as
/// dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Traffic {
    /// Small calls. A ping without a prompt response shows that the connection is dead.
    Calls,
    /// Large streams, behind which a ping may wait long. They have their own idle timeout.
    Bulk,
}

impl Traffic {
    /// Returns the silence after which a ping is sent, and the deadline for its response.
    const fn keep_alive(self) -> (Duration, Duration) {
        match self {
            Self::Calls => (Duration::from_secs(1), Duration::from_secs(2)),
            Self::Bulk => (Duration::from_secs(5), Duration::from_secs(15)),
        }
    }
}

/// Addresses of a member, and the settings of a connection to it.
#[derive(Clone)]
pub(crate) struct Endpoint {
    /// URLs, which are tried in order.
    pub(crate) urls: Vec<String>,
    /// TLS for URLs with `https://`.
    pub(crate) tls: Option<Connector>,
    pub(crate) traffic: Traffic,
}

impl Endpoint {
    /// Opens a connection to the first URL that responds.
    ///
    /// # Errors
    ///
    /// No URL could be connected; the error has the reason for each. Retry after a backoff.
    pub(crate) async fn open(&self) -> Result<Connection, String> {
        let mut reasons = Vec::new();
        for url in &self.urls {
            let opened = match PeerUrl::parse(url) {
                Ok(parsed) => self.open_one(&parsed).await,
                Err(reason) => Err(reason),
            };
            match opened {
                Ok(connection) => return Ok(connection),
                Err(reason) => reasons.push(format!("{url}: {reason}")),
            }
        }
        Err(if reasons.is_empty() {
            "it has no URL".to_owned()
        } else {
            reasons.join("; ")
        })
    }

    /// Whether each URL refuses a connection now. Other errors and timeouts do not count.
    pub(crate) async fn is_refused(&self) -> bool {
        for url in self.urls.iter().filter_map(|url| PeerUrl::parse(url).ok()) {
            match timeout(CONNECT_TIMEOUT, connect(&url)).await {
                Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {}
                Ok(_) | Err(_) => return false,
            }
        }
        true
    }

    async fn open_one(&self, url: &PeerUrl) -> Result<Connection, String> {
        let stream = within(CONNECT_TIMEOUT, connect(url)).await?;
        let end = Arc::default();
        let requests = if url.is_tls() {
            let tls = self
                .tls
                .as_ref()
                .ok_or("https:// without certificates of our own")?;
            let name = ServerName::try_from(url.host.clone()).map_err(|error| error.to_string())?;
            let stream = within(TLS_TIMEOUT, tls.connect(name, stream))
                .await
                .map_err(explained)?;
            begin_http2(stream, self.traffic, &end).await
        } else {
            begin_http2(stream, self.traffic, &end).await
        };
        Ok(Connection::new(
            requests.map_err(|error| error.to_string())?,
            url.origin.clone(),
            end,
        ))
    }
}

async fn within<T>(
    limit: Duration,
    step: impl Future<Output = io::Result<T>>,
) -> Result<T, String> {
    timeout(limit, step)
        .await
        .map_err(|_| "no connection in time")?
        .map_err(|error| error.to_string())
}

async fn begin_http2(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    traffic: Traffic,
    end: &End,
) -> hyper::Result<SendRequest<Body>> {
    let (stream, cork) = cork(stream, CORKED_BYTES_MAX);
    let (ping_after, ping_timeout) = traffic.keep_alive();
    let (requests, driver) = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .keep_alive_interval(ping_after)
        .keep_alive_timeout(ping_timeout)
        .keep_alive_while_idle(true)
        .handshake(TokioIo::new(stream))
        .await?;
    // Both tasks end when the connection is lost, or when its last handle is dropped. hyper writes
    // in its own task.
    tokio::spawn(cork.run());
    let end = Arc::clone(end);
    tokio::spawn(async move {
        let reason = driver.await.err().map(|error| {
            // In TLS 1.3, a refusal of the certificate arrives only after the handshake.
            let reason = explained(
                error
                    .source()
                    .map_or_else(|| error.to_string(), ToString::to_string),
            );
            tracing::debug!(reason, "a connection to a member ended");
            reason
        });
        let _ = end.set(reason);
    });
    Ok(requests)
}

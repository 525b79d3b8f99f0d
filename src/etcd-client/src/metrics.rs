//! Fetches a member's metrics.
//!
//! Metrics are served over HTTP/1 on the client port, so we open a separate connection for them.

use bytes::Bytes;
use dial::Dial;
use http::header::HOST;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::Code;

use crate::{Client, Error};

const METRICS_BYTES_MAX: usize = 16 * 1024 * 1024;

impl Client {
    /// Returns the first endpoint's metrics in the Prometheus text format. Use [`Self::only`] to
    /// query a different endpoint.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Status`] if the endpoint is unreachable or doesn't serve metrics, or
    /// [`Error::TimedOut`] if it doesn't respond in time.
    pub async fn metrics(&self) -> Result<String, Error> {
        let config = &self.caller.config;
        let endpoint = config.endpoints.first().map_or("", String::as_str);
        let dial = config.dial(endpoint, &["http/1.1"])?;
        let waited = config.request_timeout;
        timeout(waited, fetch(dial))
            .await
            .unwrap_or(Err(Error::TimedOut {
                waited,
                reason: None,
                is_sent: false,
            }))
    }
}

async fn fetch(dial: Dial) -> Result<String, Error> {
    let request = Request::get("/metrics")
        .header(HOST, dial.url().address())
        .body(Empty::<Bytes>::new())
        .map_err(unavailable)?;
    let stream = dial.connect().await.map_err(unavailable)?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream))
        .await
        .map_err(unavailable)?;
    // The connection task only lives as long as this call. If it fails, the request will report the
    // error.
    let mut connections = JoinSet::new();
    connections.spawn(connection);
    let response = sender.send_request(request).await.map_err(unavailable)?;
    if response.status() != StatusCode::OK {
        return Err(unavailable(format!(
            "/metrics returned {}",
            response.status()
        )));
    }
    let body = Limited::new(response.into_body(), METRICS_BYTES_MAX)
        .collect()
        .await
        .map_err(unavailable)?;
    String::from_utf8(body.to_bytes().into()).map_err(unavailable)
}

fn unavailable(reason: impl ToString) -> Error {
    Error::Status {
        limit: None,
        code: Code::Unavailable,
        message: reason.to_string(),
    }
}

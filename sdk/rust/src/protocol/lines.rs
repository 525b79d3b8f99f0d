//! Reads a single streaming response line by line.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::stream::{BoxStream, once};
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::time::timeout;
use tokio_util::codec::{Decoder, LinesCodec};

use super::endpoints::Route;
use super::failure::Failure;
use super::request::Request;
use super::transport::Transport;

/// A stream's connection. Only dropping this value closes it, so it survives a timeout or a
/// canceled read, even if the response hasn't started yet.
pub(super) struct Lines {
    /// An empty chunk once the response starts, followed by the body.
    chunks: BoxStream<'static, Result<Bytes, Failure>>,
    /// Positive once the request has been sent, unless it was rejected.
    effects: Arc<AtomicI32>,
    buffer: BytesMut,
    codec: LinesCodec,
}

impl Lines {
    /// Prepares a connection, which the first call to [`Self::receive`] opens.
    pub(super) fn new(transport: Arc<Transport>, route: Arc<Route>, mut request: Request) -> Self {
        request.is_stream = true;
        request.effects = Arc::default();
        let effects = request.effects.clone();
        let chunks = Box::pin(open(transport, route, request)).map_ok(|body| {
            let body = body.into_data_stream().map_err(Failure::broken);
            once(ready(Ok(Bytes::new()))).chain(body)
        });
        Self {
            chunks: chunks.try_flatten_stream().fuse().boxed(),
            effects,
            buffer: BytesMut::new(),
            codec: LinesCodec::new(),
        }
    }

    /// Returns the next complete line. We drive the codec ourselves because the timeout applies to
    /// each chunk, and a line can be many megabytes long.
    pub(super) async fn next(&mut self, silence_max: Duration) -> Result<String, Failure> {
        loop {
            let line = self.codec.decode(&mut self.buffer);
            match line.map_err(Failure::broken)? {
                Some(line) => return Ok(line),
                None => self.receive(silence_max).await?,
            }
        }
    }

    /// Waits for the response to start, or for more of its body if it has already started.
    pub(super) async fn receive(&mut self, silence_max: Duration) -> Result<(), Failure> {
        let chunk = timeout(silence_max, self.chunks.next())
            .await
            .map_err(|_| Failure::timeout())?
            .ok_or_else(Failure::closed)??;
        self.buffer.extend_from_slice(&chunk);
        Ok(())
    }

    pub(super) fn may_have_reached_member(&self) -> bool {
        self.effects.load(Ordering::SeqCst) > 0
    }

    /// Discards whatever arrives until the other side ends the stream.
    pub(super) async fn discard(mut self) {
        while let Some(Ok(_)) = self.chunks.next().await {}
    }
}

async fn open(
    transport: Arc<Transport>,
    route: Arc<Route>,
    request: Request,
) -> Result<Incoming, Failure> {
    request.validity.clone()?;
    // Open a new connection, so that the stream doesn't take the idle one that keepalives use.
    let mut connection = transport.dial(&route).await?;
    let response = transport.open(&route, &mut connection, &request).await?;
    Ok(response.into_body())
}

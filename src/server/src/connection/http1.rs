//! Serves HTTP/1 connections, enforcing their limits and shutting them down cleanly.
//!
//! A member may reject a request while the client is still sending it. If we closed the socket at
//! that point, the kernel would answer any further bytes with a reset. Many clients don't read
//! until they've sent everything, so they'd see a broken connection instead of the 401, 413,
//! or 429. We therefore close only the write side and discard any further input, which is known as
//! a lingering close (RFC 9112, section 9.6).

use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use axum::BoxError;
use futures::TryFutureExt;
use http::header::CONNECTION;
use http::{HeaderValue, Request};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use net::cork::Corked;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, sink};
use tokio::time::timeout;

use crate::connection::receive_windows::IncomingBody;
use crate::connection::request_memory::ARRIVAL_DEADLINE;
use crate::draining::Draining;
use crate::request_router::RequestRouter;
use crate::wake_queue::Task;

/// The buffer size for each connection, and the maximum size of a request head. It's higher than
/// HTTP/2's header limit so that a URL can name a long key.
const BUFFER_BYTES: usize = 64 * 1024;

/// How long a connection may stay idle. This is longer than the idle timeouts of load balancers and
/// client pools, because if the member closes first, a request sent at that moment is lost.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2 * 3600);

/// The most bytes we'll discard after the final response. This is far above the maximum request
/// size, so that someone who sends an oversized file gets to see why it was rejected.
const LINGER_BYTES_MAX: u64 = 64 * 1024 * 1024;

#[derive(Clone, Debug)]
pub(super) struct Http1 {
    builder: Builder,
}

impl Http1 {
    pub(super) fn new() -> Self {
        let mut builder = Builder::new();
        // hyper's timeout includes the time between requests, so we use it as the idle timeout.
        // `head_deadline.rs` enforces a much shorter deadline on the head itself.
        builder
            .timer(TokioTimer::new())
            .header_read_timeout(IDLE_TIMEOUT)
            .max_buf_size(BUFFER_BYTES)
            .max_header_size(BUFFER_BYTES);
        Self { builder }
    }

    /// Serves requests until the connection closes.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection breaks or the client violates the protocol.
    pub(super) async fn serve(
        &self,
        stream: Corked,
        router: RequestRouter,
        task: &Task,
        mut draining: Draining,
    ) -> Result<(), BoxError> {
        let service = service_fn(|request: Request<_>| {
            router
                .route(request.map(IncomingBody::Left), task.clone())
                .map_ok(|mut response| {
                    // Clients that are waiting to retry a stream would otherwise fill the remaining
                    // slots, and push out the connections that keepalives reuse.
                    if router.activity().is_turned_away() {
                        let close = HeaderValue::from_static("close");
                        response.headers_mut().insert(CONNECTION, close);
                    }
                    response
                })
        });
        let mut connection = self.builder.serve_connection(TokioIo::new(stream), service);
        let mut is_draining = false;
        let served = loop {
            tokio::select! {
                biased;
                // Don't let hyper shut down the socket, because `close` still needs it.
                served = poll_fn(|cx| connection.poll_without_shutdown(cx)) => break served,
                () = draining.begun(), if !is_draining => is_draining = true,
            }
            Pin::new(&mut connection).graceful_shutdown();
        };
        // Only linger if there's a final response for the client to read. That includes parse
        // errors, which hyper has answered with a 400, 414, or 431.
        if served.as_ref().err().is_none_or(hyper::Error::is_parse) {
            let stream = connection.into_parts().io.into_inner();
            // Box this so that it doesn't bloat the future of every connection for its whole
            // lifetime.
            Box::pin(close(stream, draining)).await?;
        }
        Ok(served?)
    }
}

/// Flushes the final response and waits for the client to close its side too.
///
/// We don't wait if the member is shutting down, since idle connections in client pools would delay
/// the shutdown.
async fn close(mut stream: Corked, mut draining: Draining) -> Result<(), BoxError> {
    stream.shutdown().await?;
    let mut rest = stream.take(LINGER_BYTES_MAX);
    let mut discarded = sink();
    tokio::select! {
        biased;
        () = draining.begun() => {}
        // The final response has already been sent, so the result doesn't matter.
        _ = timeout(ARRIVAL_DEADLINE, copy(&mut rest, &mut discarded)) => {}
    }
    Ok(())
}

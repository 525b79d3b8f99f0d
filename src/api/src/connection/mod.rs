//! A connection from its first byte to its last, for HTTP/1 and HTTP/2.
//!
//! Guarantees: a peer cannot occupy it without sending a request (deadlines for the preface and for
//! HTTP/1 heads). The known floods of HTTP/2 end it (limits below). When the server drains, it
//! responds to the requests in progress, and refuses new ones (GOAWAY).

pub(crate) mod account;
pub(crate) mod activity;
pub(crate) mod admission;
pub(crate) mod authority;
mod frame_limit;
pub(crate) mod head_deadline;
pub(crate) mod listener;
pub(crate) mod protocol_sniff;
pub(crate) mod purpose;
pub(crate) mod read_ahead;
pub(crate) mod request_memory;
pub(crate) mod response_memory;
mod shares;
mod stalled_readers;
pub(crate) mod unread_body;

use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::time::Duration;

use futures::future::Either;
use hyper::rt::Executor;
use hyper::server::conn::{http1, http2};
use hyper_util::rt::{TokioIo, TokioTimer};
use net::cork::{Cork, Corked, cork};
use net::socket::Stream;
use tls::{Acceptor, HandshakeWarnings, ServerStream};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use crate::audit::Audit;
use crate::auth::caller::Caller;
use crate::connection::admission::Admitted;
use crate::draining::Draining;
use crate::options::Options;
use crate::request_router::RequestRouter;
use crate::served_apis::ServedApis;
use crate::wake_queue::Queueable;

/// Largest header list in bytes, as HTTP/2 counts it. Also the most that HTTP/1 buffers before the
/// end of a head.
const HEADERS_BYTES_MAX: u32 = 16 * 1024;

/// Buffer size of an HTTP/1 connection. A larger head is refused.
const HTTP1_BUFFER_BYTES: usize = 64 * 1024;

/// Flow-control window of a stream, and of a connection: one largest request, and space for the
/// start of the next. Requests are read at once, so this limits memory, not throughput.
const WINDOW_BYTES: u32 = 2 * 1024 * 1024;

/// Maximum number of bytes of a response that wait for the network.
const SEND_BUFFER_BYTES: usize = 512 * 1024;

/// Longest idle time of an HTTP/1 connection. It is longer than that of load balancers and client
/// pools: a member that closes first loses a request that the client sends at that moment.
const REST_MAX: Duration = Duration::from_secs(2 * 3600);

/// Write buffer of an idle HTTP/2 connection in bytes. HTTP/1 keeps none, because it needs a
/// connection for each stream.
const HTTP2_RESTING_BYTES: usize = 8 * 1024;

/// Maximum number of concurrent streams of a connection, even if the options allow more. Each
/// occupies memory before its client is authenticated.
const STREAMS_MAX: u32 = 65_536;

/// Maximum number of streams that a client may open and reset before they are served (rapid reset,
/// CVE-2023-44487).
const RESET_STREAMS_MAX: usize = 20;

/// Maximum number of streams that the server resets for a client's errors before it closes the
/// connection (CVE-2025-8671).
const LOCAL_RESETS_MAX: usize = 1024;

/// hyper's state of a connection. With the boxes, HTTP/1 does not take the size of HTTP/2.
type Connection = Either<
    Pin<Box<http1::Connection<TokioIo<Corked>, RequestRouter>>>,
    Pin<Box<http2::Connection<TokioIo<Corked>, RequestRouter, Requests>>>,
>;

/// Serves connections. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Connections {
    http1: http1::Builder,
    http2: http2::Builder<Requests>,
    requests: Requests,
    router: RequestRouter,
    draining: Draining,
    head_deadline: Duration,
    tls: Option<Acceptor>,
    handshake_warnings: HandshakeWarnings,
    audit: Option<Audit>,
}

impl Connections {
    pub(crate) fn new(router: RequestRouter, options: &Options, draining: Draining) -> Self {
        let requests = Requests(TaskTracker::new());
        requests.0.close();
        let mut http1 = http1::Builder::new();
        http1
            .timer(TokioTimer::new())
            .header_read_timeout(REST_MAX)
            .max_buf_size(HTTP1_BUFFER_BYTES);
        let mut http2 = http2::Builder::new(requests.clone());
        http2
            .timer(TokioTimer::new())
            .max_concurrent_streams(options.max_concurrent_streams.min(STREAMS_MAX))
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .max_send_buf_size(SEND_BUFFER_BYTES)
            .max_header_list_size(HEADERS_BYTES_MAX)
            .max_pending_accept_reset_streams(RESET_STREAMS_MAX)
            .max_local_error_reset_streams(LOCAL_RESETS_MAX)
            .keep_alive_interval(options.ping_after)
            .keep_alive_timeout(options.ping_timeout);
        let head_deadline = options.head_deadline;
        let audit = options.audit.clone();
        Self {
            http1,
            http2,
            requests,
            router,
            draining,
            head_deadline,
            tls: None,
            handshake_warnings: HandshakeWarnings::default(),
            audit,
        }
    }

    /// Sets the TLS acceptor, if the port uses TLS, and the APIs that it serves.
    pub(crate) fn at(self, tls: Option<Acceptor>, apis: ServedApis) -> Self {
        Self {
            router: self.router.serving(apis),
            tls,
            ..self
        }
    }

    /// Serves a connection from `address` to its end.
    pub(crate) async fn serve(&self, stream: Stream, address: SocketAddr, admitted: &Admitted) {
        let mut draining = self.draining.clone();
        let opened = tokio::select! {
            biased;
            () = draining.begun() => None,
            // The box frees the state of the handshake, which the task would keep to its end.
            opened = Box::pin(self.open(stream, address, admitted)) => opened,
        };
        let Some((mut connection, cork)) = opened else {
            return;
        };
        let served = pin!(async {
            tokio::select! {
                biased;
                served = &mut connection => return served,
                () = draining.begun() => {}
            }
            match &mut connection {
                Either::Left(http1) => http1.as_mut().graceful_shutdown(),
                Either::Right(http2) => http2.as_mut().graceful_shutdown(),
            }
            connection.await
        });
        match cork.drive(served).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => log_early_end(&error),
            Err(error) => log_early_end(&error),
        }
    }

    /// Prepares a connection for its first request. Logs the reason if that fails.
    async fn open(
        &self,
        stream: Stream,
        address: SocketAddr,
        admitted: &Admitted,
    ) -> Option<(Connection, Cork)> {
        let caller = Caller {
            address: Some(address.ip()),
            secured: None,
            certificate: None,
            address_rate: admitted.address_rate(),
            activity: admitted.activity.clone(),
            accounts: self
                .router
                .accounts_of(admission::network(address.ip()), &admitted.activity),
            audit: self.audit.clone().map(|audit| (audit, address)),
        };
        match (stream, &self.tls) {
            (Stream::Left(stream), None) => self.open_http(stream, caller).await,
            (Stream::Right(stream), None) => self.open_http(stream, caller).await,
            (Stream::Left(mut stream), Some(tls)) => {
                let handshake = async {
                    protocol_sniff::refuse_plain(&mut stream).await?;
                    tls.accept(stream).await
                };
                self.open_secured(tls, handshake, address, caller).await
            }
            (Stream::Right(stream), Some(tls)) => {
                self.open_secured(tls, tls.accept(stream), address, caller)
                    .await
            }
        }
    }

    /// Opens a connection with TLS. The handshake has the same deadline as the first bytes of a
    /// request.
    async fn open_secured<S>(
        &self,
        tls: &Acceptor,
        handshake: impl Future<Output = io::Result<ServerStream<S>>>,
        address: SocketAddr,
        caller: Caller,
    ) -> Option<(Connection, Cork)>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let stream = timeout(self.head_deadline, handshake)
            .await
            .inspect_err(|_| tracing::debug!("a TLS handshake took too long"))
            .ok()?
            .inspect_err(|error| self.handshake_warnings.warn("client", Some(address), error))
            .ok()?;
        let caller = caller.over_tls(tls.user_of(&stream));
        self.open_http(stream, caller).await
    }

    /// Chooses the version of HTTP by the first bytes.
    async fn open_http(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        caller: Caller,
    ) -> Option<(Connection, Cork)> {
        let opened = protocol_sniff::open(stream, self.head_deadline, caller.activity.clone())
            .await
            .inspect_err(|error| log_early_end(error))
            .ok()?;
        let router = self.router.clone().to(caller);
        if opened.is_http2() {
            let (stream, cork) = cork(opened, HTTP2_RESTING_BYTES);
            let connection = self.http2.serve_connection(TokioIo::new(stream), router);
            Some((Either::Right(Box::pin(connection)), cork))
        } else {
            let (stream, cork) = cork(opened, 0);
            let connection = self.http1.serve_connection(TokioIo::new(stream), router);
            Some((Either::Left(Box::pin(connection)), cork.without_yield()))
        }
    }

    /// Returns when no connection has a request in progress.
    pub(crate) async fn requests_ended(&self) {
        self.requests.0.wait().await;
    }
}

fn log_early_end(error: &(dyn std::error::Error + 'static)) {
    tracing::debug!(error, "a connection ended early");
}

/// Runs the tasks that hyper starts beside a connection: HTTP/2 requests. They can outlive the
/// connection for a moment.
#[derive(Clone, Debug)]
struct Requests(TaskTracker);

impl<F> Executor<F> for Requests
where
    F: Future<Output: Send> + Send + 'static,
{
    fn execute(&self, request: F) {
        self.0.spawn(Queueable::new(request.in_current_span()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A task has the size of its largest state for as long as its connection is open.
    #[test]
    fn the_task_of_a_connection_is_small() {
        fn future_bytes<A, B, C, D, F>(_: impl Fn(A, B, C, D) -> F) -> usize {
            size_of::<F>()
        }
        let bytes = future_bytes(Connections::serve);
        assert!(bytes <= 1024, "{bytes} bytes");
    }
}

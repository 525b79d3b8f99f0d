//! Manages the lifecycle of HTTP/1 and HTTP/2 connections.
//!
//! A connection starts with a TLS handshake if its port uses TLS (`handshakes.rs`). We then detect
//! the HTTP version (`protocol_sniff.rs`) and hand the connection to `http1.rs` or `http2/`. The
//! other files keep any one client from exhausting the connections (`admission.rs`) or memory
//! (`account.rs`) that all clients share.
//!
//! # Guarantees
//!
//! - A peer can't hold a new connection open by staying silent or sending slowly, because the
//!   HTTP/2 preface and each HTTP/1 request head have a deadline.
//! - Known HTTP/2 flood attacks close the connection.
//! - When the server shuts down, or "drains", it answers the requests in flight and rejects new
//!   ones with GOAWAY.

pub(crate) mod account;
pub(crate) mod activity;
pub(crate) mod admission;
pub(crate) mod authority;
pub(crate) mod backpressure;
mod flood_limit;
mod frame_limit;
mod handshakes;
pub(crate) mod head_deadline;
mod http1;
pub(crate) mod http2;
pub(crate) mod listener;
mod pins;
pub(crate) mod protocol_sniff;
pub(crate) mod read_ahead;
pub(crate) mod receive_windows;
pub(crate) mod request_memory;
pub(crate) mod response_memory;
mod shares;
mod stalled_readers;
pub(crate) mod unread_body;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::BoxError;
use futures::TryFutureExt;
use futures::future::BoxFuture;
use net::cork::{Cork, cork};
use net::socket::Stream;
use node::Handle;
use tls::{Acceptor, HandshakeWarnings};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::auth::client_info::ClientInfo;
use crate::connection::account::{Accounts, ConnectionAccounts};
use crate::connection::admission::Admitted;
use crate::connection::handshakes::Handshakes;
use crate::connection::http1::Http1;
use crate::connection::http2::Http2;
use crate::context::ApiContext;
use crate::request_router::{RequestRouter, Routes};
use crate::served_apis::ServedApis;
use crate::wake_queue::Task;

/// The size of the write buffer that an idle HTTP/2 connection keeps. Idle HTTP/1 connections don't
/// keep a buffer. HTTP/1 needs a separate connection for each event stream, so there can be a huge
/// number of those connections.
const HTTP2_RESTING_BYTES: usize = 8 * 1024;

/// The future that serves a connection. It's boxed so that HTTP/1 connections don't take up as much
/// memory as the larger HTTP/2 future.
type Connection<'a> = BoxFuture<'a, Result<(), BoxError>>;

/// Serves accepted connections. It's cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Connections {
    http1: Http1,
    http2: Http2,
    context: Arc<ApiContext>,
    routes: Arc<Routes>,
    accounts: Arc<Accounts>,
    apis: ServedApis,
    tls: Option<Acceptor>,
    handshakes: Arc<Handshakes>,
    handshake_warnings: HandshakeWarnings,
}

impl Connections {
    pub(crate) fn new(context: ApiContext, routes: Routes, accounts: Arc<Accounts>) -> Self {
        Self {
            http1: Http1::new(),
            http2: Http2::new(&context.options),
            handshakes: Arc::new(Handshakes::new(context.options.head_deadline)),
            context: Arc::new(context),
            routes: Arc::new(routes),
            accounts,
            apis: ServedApis::default(),
            tls: None,
            handshake_warnings: HandshakeWarnings::default(),
        }
    }

    /// Sets the port's TLS acceptor, if it has one, and the APIs it serves.
    pub(crate) fn at(self, tls: Option<Acceptor>, apis: ServedApis) -> Self {
        Self { apis, tls, ..self }
    }

    fn handle(&self) -> &Handle {
        self.context.coordinator.handle()
    }

    /// Serves a connection until it closes.
    pub(crate) async fn serve(&self, stream: Stream, address: SocketAddr, admitted: &Admitted) {
        let mut draining = self.context.draining.clone();
        let opened = tokio::select! {
            biased;
            () = draining.begun() => None,
            // Boxing this future frees the TLS handshake state once the handshake is done. Without
            // the box, that state would stay in the task for the life of the connection.
            opened = Box::pin(self.open(stream, address, admitted)) => opened,
        };
        let Some((connection, cork)) = opened else {
            return;
        };
        match cork.drive(connection).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => log_early_end(&*error),
            Err(error) => log_early_end(&error),
        }
    }

    /// Prepares a connection for its first request. If that fails, logs the reason and returns
    /// `None`.
    async fn open<'a>(
        &'a self,
        stream: Stream,
        address: SocketAddr,
        admitted: &'a Admitted,
    ) -> Option<(Connection<'a>, Cork)> {
        // `Left` is a TCP socket and `Right` is a Unix socket. The stalled-reader check needs both
        // TCP addresses to query the kernel.
        if let Stream::Left(tcp) = &stream
            && let Ok(local) = tcp.local_addr()
        {
            admitted.activity.set_addresses(local, address);
        }
        let accounts = ConnectionAccounts::new(
            Arc::clone(&self.accounts),
            admission::network(address.ip()),
            admitted.activity.clone(),
        );
        let client = ClientInfo {
            context: Arc::clone(&self.context),
            apis: self.apis,
            peer: address,
            network: admitted.network,
            is_proxy: self.context.options.trusted_proxies.contains(address.ip()),
            is_secured: self.tls.is_some(),
            is_certified: false,
            common_name: None,
            accounts: Arc::new(accounts),
        };
        let task = &admitted.task;
        match (stream, &self.tls) {
            (Stream::Left(stream), None) => self.open_http(stream, client, task).await,
            (Stream::Right(stream), None) => self.open_http(stream, client, task).await,
            (stream, Some(tls)) => {
                let stream = self
                    .handshakes
                    .run(task, stream, |stream| tls.accept(stream))
                    .await
                    .inspect_err(|error| {
                        self.handshake_warnings.warn("client", Some(address), error);
                    })
                    .ok()?;
                let client = ClientInfo {
                    // We only ask for a certificate if we're going to verify it.
                    is_certified: stream.get_ref().1.peer_certificates().is_some(),
                    common_name: tls.user_of(&stream),
                    ..client
                };
                self.open_http(stream, client, task).await
            }
        }
    }

    /// Chooses the HTTP version based on the connection's first bytes.
    async fn open_http<'a>(
        &'a self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        client: ClientInfo,
        task: &'a Task,
    ) -> Option<(Connection<'a>, Cork)> {
        let head_deadline = self.context.options.head_deadline;
        let opened = protocol_sniff::open(stream, head_deadline, client.activity().clone())
            .await
            .inspect_err(|error| log_early_end(error))
            .ok()?;
        let router = RequestRouter {
            routes: Arc::clone(&self.routes),
            client: Arc::new(client),
        };
        let draining = self.context.draining.clone();
        if opened.is_http2() {
            let (stream, cork) = cork(opened, HTTP2_RESTING_BYTES);
            let served = self.http2.serve(stream, router, draining);
            return Some((Box::pin(served.err_into()), cork));
        }
        let (stream, cork) = cork(opened, 0);
        let served = self.http1.serve(stream, router, task, draining);
        // HTTP/2 yields before sending so that it can batch responses into one syscall. HTTP/1 only
        // has one request at a time, so it sends immediately.
        Some((Box::pin(served), cork.without_yield()))
    }

    /// Waits until no connection has a request in flight.
    pub(crate) async fn requests_ended(&self) {
        self.http2.requests_ended().await;
    }
}

fn log_early_end(error: &(dyn std::error::Error + 'static)) {
    tracing::debug!(error, "connection closed unexpectedly");
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For as long as the connection is open, its task takes up as much memory as the task's
    /// largest state.
    #[test]
    fn connection_task_fits_in_one_kib() {
        fn future_bytes<A, B, C, D, F>(_: impl Fn(A, B, C, D) -> F) -> usize {
            size_of::<F>()
        }
        let bytes = future_bytes(Connections::serve);
        assert!(bytes <= 1024, "{bytes} bytes");
    }
}

//! HTTP/2 connection to a member, for the client stubs of tonic.
//!
//! It uses hyper's connection instead of tonic's channel. hyper distinguishes a request that was
//! never sent ([`CallError::Unreachable`]) from one that may have arrived
//! ([`CallError::Interrupted`]). It also reports the loss of a connection, so that `reconnector.rs`
//! can decide when to connect again.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http_body_util::BodyExt;
use http_body_util::combinators::MapFrame;
use hyper::body::{Frame, Incoming};
use hyper::client::conn::http2::SendRequest;
use proto::quoratepb::peer_client::PeerClient;
use tokio::sync::SetOnce;
use tokio::time::Instant;
use tonic::body::Body;
use tower_service::Service;

use crate::multiplexer::Multiplexer;
use crate::socket::route::Route;
use crate::{CallError, MESSAGE_BYTES_MAX, status_details};

/// Set when a connection ends, to its error if there was one.
pub(crate) type End = Arc<SetOnce<Option<String>>>;

/// Connection to a member. Cheap to clone. It closes when all clones and all calls have ended.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    requests: SendRequest<Body>,
    route: Arc<Route>,
    /// The address that was dialled; none for a Unix socket.
    address: Option<SocketAddr>,
    opened_at: Instant,
    is_given_up: Arc<AtomicBool>,
    multiplexer: Arc<OnceLock<Multiplexer>>,
    end: End,
}

impl Connection {
    /// Wraps an open connection.
    pub(crate) fn new(
        requests: SendRequest<Body>,
        route: Route,
        address: Option<SocketAddr>,
        end: End,
    ) -> Self {
        let is_given_up = Arc::default();
        let multiplexer = Arc::default();
        Self {
            requests,
            route: Arc::new(route),
            address,
            opened_at: Instant::now(),
            is_given_up,
            multiplexer,
            end,
        }
    }

    /// Returns a client for the calls of a member.
    pub(crate) fn client(&self) -> PeerClient<Self> {
        PeerClient::with_origin(self.clone(), self.route.url.origin.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Returns the shared stream of requests. The first use opens it.
    pub(crate) fn multiplexer(&self) -> &Multiplexer {
        self.multiplexer
            .get_or_init(|| Multiplexer::over(self.client()))
    }

    /// Time at which the connection was opened.
    pub(crate) fn opened_at(&self) -> Instant {
        self.opened_at
    }

    /// Error that ended the connection, if there was one.
    pub(crate) fn end(&self) -> Option<&str> {
        self.end.get()?.as_deref()
    }

    /// Waits for the end of the connection, without keeping it open.
    pub(crate) async fn closed(self) {
        let end = Arc::clone(&self.end);
        drop(self);
        end.wait().await;
    }

    /// Excludes the connection from new calls. Calls in progress continue.
    pub(crate) fn give_up(&self) {
        self.is_given_up.store(true, Ordering::Relaxed);
    }

    /// Looks the member's name up again in the background, and gives the connection up if the name
    /// has moved. Another process may listen at a member's former address, and keep the connection
    /// healthy while it refuses each call.
    pub(crate) fn check_address(&self) {
        self.route.refresh();
        if self.address.is_some_and(|address| !self.route.has(address)) {
            self.give_up();
        }
    }

    /// Whether new calls need another connection.
    pub(crate) fn is_over(&self) -> bool {
        let has_lost_stream = self.multiplexer.get().is_some_and(Multiplexer::is_over);
        has_lost_stream || self.is_given_up.load(Ordering::Relaxed) || self.requests.is_closed()
    }
}

/// Body of a response without unreadable status details.
type Checked = MapFrame<Incoming, fn(Frame<Bytes>) -> Frame<Bytes>>;

fn checked(mut response: http::Response<Incoming>) -> http::Response<Checked> {
    status_details::drop_unreadable(response.headers_mut());
    response.map(|body| {
        body.map_frame(status_details::drop_unreadable_from as fn(Frame<Bytes>) -> Frame<Bytes>)
    })
}

impl Service<http::Request<Body>> for Connection {
    type Response = http::Response<Checked>;
    type Error = CallError;
    type Future = BoxFuture<'static, Result<Self::Response, CallError>>;

    /// Is always ready. On a lost connection the call itself fails, and its error shows that
    /// nothing was sent.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), CallError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let response = self.requests.try_send_request(request);
        response
            .map(|response| {
                response.map(checked).map_err(|mut failed| {
                    let was_never_sent = failed.take_message().is_some();
                    let reason = failed.into_error().to_string();
                    if was_never_sent {
                        CallError::Unreachable(reason)
                    } else {
                        CallError::Interrupted(reason)
                    }
                })
            })
            .boxed()
    }
}

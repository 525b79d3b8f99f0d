//! Serves HTTP/2 connections, enforcing their limits, pinging their clients, and running each
//! request in its own task.
//!
//! We use h2 directly because hyper's receive windows are fixed. With hyper, requests that are
//! waiting for memory would block all the others on their connection (see `receive_windows.rs`).
//!
//! Some limits, such as those on canceled and reset streams, close the connection when they're
//! exceeded. That kills the client's watches and keepalives and leaves the outcome of its writes
//! unknown, so a legitimate client must never hit these limits. After a pause in the member or the
//! network, everything the client sent in the meantime arrives in one burst, and h2 reads all of it
//! before any request runs. Each of these limits is therefore sized for a burst across the maximum
//! number of streams on a connection.
//!
//! The attacks that these limits defend against are described in
//! <https://www.cve.org/CVERecord?id=CVE-2023-44487> and
//! <https://www.cve.org/CVERecord?id=CVE-2025-8671>.

mod responder;

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use h2::server::{Builder, Connection};
use h2::{Ping, PingPong, Reason};
use http::Request;
use net::cork::Corked;
use tokio::time::{sleep, timeout};
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use crate::connection::flood_limit::FloodLimit;
use crate::connection::http2::responder::Responder;
use crate::connection::receive_windows::{Demand, IncomingBody, ReceiveWindows};
use crate::connection::response_memory::Sending;
use crate::draining::Draining;
use crate::options::Options;
use crate::request_router::RequestRouter;
use crate::wake_queue::Task;

/// The maximum size of a header list, as HTTP/2 counts it.
const HEADERS_BYTES_MAX: u32 = 16 * 1024;

/// How many bytes of each response may be waiting for the network.
const SEND_BUFFER_BYTES: usize = 512 * 1024;

/// A hard cap on the streams per connection, even if the options allow more. Each stream uses
/// memory before it has been authenticated.
pub(crate) const STREAMS_MAX: u32 = 65_536;

/// Limits how many requests a client may cancel before they start (the rapid reset attack,
/// CVE-2023-44487). We allow `STREAMS_MAX` every five seconds.
///
/// h2 only caps how many of these requests are pending at a time, and a flood can stay under that
/// cap forever.
type EarlyCancellations = FloodLimit<STREAMS_MAX, 5000>;

/// How many streams the server may reset because of client errors before it closes the connection
/// (CVE-2025-8671).
///
/// The limit is high because h2 also counts two things that legitimate clients do. They may exceed
/// the stream limit before they've learned what it is. They may also send late data on a rejected
/// stream, and h2 only remembers such a stream for five seconds after the reset.
const LOCAL_RESETS_MAX: usize = STREAMS_MAX as usize;

/// The budget for small `DATA` frames that haven't been read. Each one costs 256 bytes minus its
/// length, until we read it or larger frames make up the difference.
///
/// etcd clients send a frame of about 15 bytes for each keepalive, and they renew all their leases
/// at the same time.
const SMALL_FRAMES_BYTES: usize = STREAMS_MAX as usize * 256;

#[derive(Clone, Debug)]
pub(super) struct Http2 {
    builder: Builder,
    /// The request tasks, which may briefly outlive their connection.
    requests: TaskTracker,
    ping_after: Duration,
    ping_timeout: Duration,
}

impl Http2 {
    pub(super) fn new(options: &Options) -> Self {
        // `TaskTracker::wait` only returns once the tracker is closed. Closing it doesn't prevent
        // new tasks from being added.
        let requests = TaskTracker::new();
        requests.close();
        let mut builder = ReceiveWindows::builder();
        builder
            .max_concurrent_streams(options.max_concurrent_streams.min(STREAMS_MAX))
            .max_send_buffer_size(SEND_BUFFER_BYTES)
            .max_header_list_size(HEADERS_BYTES_MAX)
            .max_pending_accept_reset_streams(STREAMS_MAX as usize)
            .data_frame_budget(SMALL_FRAMES_BYTES)
            .max_local_error_reset_streams(Some(LOCAL_RESETS_MAX));
        Self {
            builder,
            requests,
            ping_after: options.ping_after,
            ping_timeout: options.ping_timeout,
        }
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
        mut draining: Draining,
    ) -> Result<(), h2::Error> {
        let mut connection = Box::pin(self.builder.handshake(stream)).await?;
        let mut windows = ReceiveWindows::new();
        let demand = windows.demand();
        let pings = connection
            .ping_pong()
            .expect("the first call has the pings");
        let mut silence = pin!(self.ping_until_silent(pings, &demand));
        let mut cancellations = EarlyCancellations::default();
        let mut is_draining = false;
        loop {
            let serving = poll_fn(|cx| {
                self.poll(
                    cx,
                    &mut connection,
                    &mut windows,
                    &mut cancellations,
                    &router,
                )
            });
            tokio::select! {
                biased;
                served = serving => return served,
                silent = &mut silence => return silent,
                () = draining.begun(), if !is_draining => is_draining = true,
            }
            connection.graceful_shutdown();
        }
    }

    /// Waits until no connection has a request in flight.
    pub(super) async fn requests_ended(&self) {
        self.requests.wait().await;
    }

    fn poll(
        &self,
        cx: &mut Context<'_>,
        connection: &mut Connection<Corked, Sending>,
        windows: &mut ReceiveWindows,
        cancellations: &mut EarlyCancellations,
        router: &RequestRouter,
    ) -> Poll<Result<(), h2::Error>> {
        // Adjust the windows before h2 runs. The connection window may have grown to fit the bytes
        // of waiting requests. If those bytes have since been read, we have to shrink the window
        // first, or h2 would advertise the extra room to the client.
        windows.adjust(cx, connection);
        loop {
            match connection.poll_accept(cx)? {
                Poll::Ready(Some((request, mut reply))) => {
                    // Don't run a handler for a request that the client has already canceled.
                    if reply.poll_reset(cx).is_ready() {
                        if !cancellations.admit() {
                            tracing::debug!(
                                "closing connection: client canceled too many requests"
                            );
                            connection.abrupt_shutdown(Reason::ENHANCE_YOUR_CALM);
                        }
                        continue;
                    }
                    let (head, stream) = request.into_parts();
                    let body = IncomingBody::Right(windows.body(&head.headers, stream));
                    let task = Task::default();
                    let response = router.route(Request::from_parts(head, body), task.clone());
                    let responder = Responder::Head { response, reply };
                    self.requests.spawn(task.run(responder.in_current_span()));
                }
                Poll::Ready(None) => return Poll::Ready(Ok(())),
                Poll::Pending => {
                    if !windows.adjust(cx, connection) {
                        return Poll::Pending;
                    }
                }
            }
        }
    }

    /// Pings the client periodically. Returns if the client fails to answer a ping and hasn't sent
    /// any request data either.
    async fn ping_until_silent(
        &self,
        mut pings: PingPong,
        demand: &Demand,
    ) -> Result<(), h2::Error> {
        loop {
            sleep(self.ping_after).await;
            demand.take_has_received();
            pings.send_ping(Ping::opaque())?;
            while timeout(self.ping_timeout, poll_fn(|cx| pings.poll_pong(cx)))
                .await
                .is_err()
            {
                // On a slow link, the pong can get stuck behind a large upload, so any data we've
                // received counts as a sign of life.
                if !demand.take_has_received() {
                    tracing::debug!("closing connection: keepalive ping timed out");
                    return Ok(());
                }
            }
        }
    }
}

//! Serves a simulated member's client port, using the real REST router without any sockets.
//!
//! Requests run inside the member's process, so they pause and die along with it.

use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::extract::Request;
use bytes::Bytes;
use consensus::SimProcess;
use coordination::Coordinator;
use futures::StreamExt;
use server::{ApiContext, Draining, Options};
use tokio::sync::{mpsc, oneshot, watch};
use tower_service::Service;

/// The number of body chunks that each connection can buffer.
const BUFFERED_CHUNKS: usize = 4;

/// The client port of a single process.
pub(crate) struct ClientPort {
    coordinator: Coordinator,
    incarnation: SimProcess,
    is_draining: watch::Sender<bool>,
    /// Built lazily, since many processes never receive a request.
    router: OnceLock<Router>,
}

/// A response whose body is still streaming. Dropping it closes the connection.
pub(crate) struct Incoming {
    pub(crate) status: u16,
    /// The chunks of the body. An empty chunk marks the end of a complete body.
    pub(crate) chunks: mpsc::Receiver<Bytes>,
}

impl ClientPort {
    pub(crate) fn new(coordinator: Coordinator, incarnation: SimProcess) -> Arc<Self> {
        Arc::new(Self {
            coordinator,
            incarnation,
            is_draining: watch::Sender::new(false),
            router: OnceLock::new(),
        })
    }

    /// Terminates all streams and waiting requests, and starts rejecting new connections.
    pub(crate) fn drain(&self) {
        self.is_draining.send_replace(true);
    }

    /// Sends a request and returns its response, or `None` if the connection fails. Dropping the
    /// future closes the connection.
    pub(crate) async fn send(self: Arc<Self>, request: Request) -> Option<Incoming> {
        if *self.is_draining.borrow() {
            return None;
        }
        let (head, status) = oneshot::channel();
        let (body, chunks) = mpsc::channel(BUFFERED_CHUNKS);
        self.incarnation.clone().spawn(async move {
            tokio::select! {
                biased;
                _ = self.serve(request, head, &body) => {}
                () = body.closed() => {}
            }
        });
        let status = status.await.ok()?;
        Some(Incoming { status, chunks })
    }

    async fn serve(
        &self,
        request: Request,
        head: oneshot::Sender<u16>,
        body: &mpsc::Sender<Bytes>,
    ) -> Option<()> {
        let mut router = self.router.get_or_init(|| self.build_router()).clone();
        let Ok(response) = router.call(request).await;
        head.send(response.status().as_u16()).ok()?;
        let mut chunks = response.into_body().into_data_stream();
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.ok()?;
            if !chunk.is_empty() {
                body.send(chunk).await.ok()?;
            }
        }
        body.send(Bytes::new()).await.ok()
    }

    /// Builds the router. We leave out the rate limits because they use the real clock.
    fn build_router(&self) -> Router {
        let draining = Draining::new(self.is_draining.subscribe());
        let context = ApiContext::new(self.coordinator.clone(), Options::default(), draining);
        rest::api(&context).in_process(context)
    }
}

impl Incoming {
    /// Reads the whole body. Returns `None` if the connection fails.
    pub(crate) async fn body(mut self) -> Option<Vec<u8>> {
        let mut body = Vec::new();
        loop {
            let chunk = self.chunks.recv().await?;
            if chunk.is_empty() {
                return Some(body);
            }
            body.extend_from_slice(&chunk);
        }
    }
}

//! The client port of a simulated member: the real REST router, without sockets. Each request runs
//! in the member's process, so it pauses and dies with the member.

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

/// Number of chunks of a body that a connection buffers.
const BUFFERED_CHUNKS: usize = 4;

/// The port of one process.
pub(crate) struct ClientPort {
    coordinator: Coordinator,
    incarnation: SimProcess,
    is_draining: watch::Sender<bool>,
    /// Built at the first request, because many processes get none.
    router: OnceLock<Router>,
}

/// A response whose body is still arriving. Dropping it closes the connection.
pub(crate) struct Incoming {
    pub(crate) status: u16,
    /// An empty chunk marks the end of a complete body.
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

    /// Ends streams and waiting requests, and refuses new connections.
    pub(crate) fn drain(&self) {
        self.is_draining.send_replace(true);
    }

    /// Sends a request. Returns `None` if the connection fails. Dropping the future closes it.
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

    /// The router has no rate limits, because those use the real clock.
    fn build_router(&self) -> Router {
        let draining = Draining::new(self.is_draining.subscribe());
        let context = ApiContext::new(self.coordinator.clone(), Options::default(), draining);
        rest::router(&context)
    }
}

impl Incoming {
    /// Returns the whole body, or `None` if the connection fails.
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

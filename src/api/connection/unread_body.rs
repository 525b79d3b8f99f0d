//! The part of a request's body that its handler has not read. HTTP/2 allows an answer before the end of the request.
//! But curl 7.88 and other clients treat that as a stream error, and lose the answer. So the server reads a small rest
//! first.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::BoxError;
use bytes::Bytes;
use http::{Request, Version};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::connection::read_ahead::RequestBody;

/// Maximum number of bytes of the rest that are read, and maximum time for it.
const BYTES_MAX: usize = 64 * 1024;
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The body of a request. When it is dropped, it passes on its unread rest.
pub(crate) struct Watched {
    body: Option<RequestBody>,
    rest: Rest,
}

/// The place for the unread rest of a body.
#[derive(Clone, Default)]
pub(crate) struct Rest(Arc<Mutex<Option<RequestBody>>>);

/// Whether the client could lose the answer to this request.
pub(crate) fn matters(request: &Request<RequestBody>) -> bool {
    request.version() == Version::HTTP_2 && !request.body().is_end_stream()
}

/// Makes the body of a request pass on its rest.
pub(crate) fn watched(request: Request<RequestBody>) -> (Request<Watched>, Rest) {
    let rest = Rest::default();
    (request.map(|body| Watched { body: Some(body), rest: rest.clone() }), rest)
}

impl Rest {
    /// Reads the rest if it is small.
    pub(crate) async fn read(self) {
        let Some(mut body) = self.0.lock().take() else { return };
        let reading = async {
            let mut bytes = 0;
            while bytes < BYTES_MAX
                && let Some(Ok(frame)) = body.frame().await
            {
                bytes += frame.data_ref().map_or(0, Bytes::len);
            }
        };
        // Sends the answer in any case.
        let _ = timeout(WAIT_MAX, reading).await;
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        *self.rest.0.lock() = self.body.take().filter(|body| !body.is_end_stream());
    }
}

impl Body for Watched {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        self.body.as_mut().map_or(Poll::Ready(None), |body| Pin::new(body).poll_frame(cx))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(SizeHint::default, Body::size_hint)
    }
}

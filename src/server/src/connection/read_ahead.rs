//! Reads the body of an HTTP/2 request stream ahead of its handler, in a dedicated task.
//!
//! A streaming call such as a watch doesn't process requests while its client isn't reading
//! responses. Each unread frame is a slice of one of the HTTP/2 library's read buffers, and pins
//! the whole buffer. Since flow control only counts the payload, tiny frames could hold far more
//! memory than the window suggests. To prevent that, the task copies each frame as it arrives into
//! memory that's charged to the request's account.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use admission::Limit;
use axum::BoxError;
use bytes::Bytes;
use http_body::{Body, Frame};
use http_body_util::{BodyExt, Either};
use parking_lot::Mutex;
use tokio::task::coop::consume_budget;
use tokio_util::task::AbortOnDropHandle;

use crate::connection::backpressure::AdmittedBody;
use crate::connection::request_memory::MemoryShare;
use crate::error::status;

/// The most we'll buffer for one stream. The stream fails if it exceeds this.
const BYTES_MAX: usize = 16 * 1024 * 1024;

/// The largest frame we return. It's small because a frame is no longer charged to the account once
/// it's been returned.
const FRAME_BYTES_MAX: usize = 4096;

pub(crate) type RequestBody = Either<AdmittedBody, ReadAhead>;

/// A request body that's read ahead by its own task. It doesn't yield trailers.
#[derive(Debug)]
pub(crate) struct ReadAhead {
    received: Arc<Mutex<Received>>,
    _task: AbortOnDropHandle<()>,
}

#[derive(Debug)]
struct Received {
    bytes: VecDeque<u8>,
    share: MemoryShare,
    is_over: bool,
    /// An error to deliver after the buffered bytes.
    error: Option<BoxError>,
    reader: Option<Waker>,
}

impl ReadAhead {
    /// Starts reading `body`, charging the buffered bytes to `share`.
    pub(crate) fn new<B>(mut body: B, share: MemoryShare) -> Self
    where
        B: Body<Data = Bytes, Error: Into<BoxError> + Send> + Send + Unpin + 'static,
    {
        let received = Received {
            bytes: VecDeque::new(),
            share,
            is_over: false,
            error: None,
            reader: None,
        };
        let received = Arc::new(Mutex::new(received));
        let of_task = Arc::clone(&received);
        let task = tokio::spawn(async move {
            loop {
                let frame = body.frame().await;
                let is_open = of_task
                    .lock()
                    .add(frame.map(|frame| frame.map_err(Into::into)));
                if !is_open {
                    return;
                }
                // There may always be another frame ready, so give other tasks a chance to run.
                consume_budget().await;
            }
        });
        Self {
            received,
            _task: AbortOnDropHandle::new(task),
        }
    }
}

impl Received {
    /// Records a frame or the end of the body, and returns whether more may follow.
    fn add(&mut self, frame: Option<Result<Frame<Bytes>, BoxError>>) -> bool {
        match frame {
            Some(Ok(frame)) => {
                self.bytes
                    .extend(frame.data_ref().map_or(&[][..], Bytes::as_ref));
                if self.bytes.len() > BYTES_MAX || !self.share.resize(self.bytes.capacity()) {
                    self.clear();
                    (self.is_over, self.error) = (true, Some(status(Limit::ClientMemory).into()));
                }
            }
            end => (self.is_over, self.error) = (true, end.and_then(Result::err)),
        }
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
        !self.is_over
    }

    fn clear(&mut self) {
        self.bytes = VecDeque::new();
        self.share.resize(0);
    }
}

impl Body for ReadAhead {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let mut received = self.received.lock();
        let (first, _) = received.bytes.as_slices();
        let data = Bytes::copy_from_slice(&first[..first.len().min(FRAME_BYTES_MAX)]);
        if data.len() == received.bytes.len() {
            received.clear();
        } else {
            received.bytes.drain(..data.len());
        }
        if !data.is_empty() {
            Poll::Ready(Some(Ok(Frame::data(data))))
        } else if received.is_over {
            Poll::Ready(received.error.take().map(Err))
        } else {
            received.reader = Some(cx.waker().clone());
            Poll::Pending
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures::channel::oneshot;
    use futures::{StreamExt, stream};
    use http_body_util::StreamBody;

    use super::*;
    use crate::connection::account::Account;

    /// Reads `frames` ahead, and returns once the read-ahead task has dropped the stream they came
    /// from.
    async fn read_ahead(frames: Vec<Bytes>) -> ReadAhead {
        let (in_source, dropped) = oneshot::channel::<()>();
        let frames = stream::iter(frames).map(move |data| {
            let _kept = &in_source;
            Ok::<_, Infallible>(Frame::data(data))
        });
        let body = ReadAhead::new(StreamBody::new(frames), Account::unlimited().share());
        dropped.await.expect_err("no message");
        body
    }

    #[tokio::test]
    async fn frames_that_are_read_ahead_do_not_pin_receive_buffers() {
        let buffer: Bytes = (0..=u8::MAX).cycle().take(3 * FRAME_BYTES_MAX).collect();
        let body = read_ahead(vec![buffer.slice(..1), buffer.slice(1..)]).await;
        assert!(buffer.is_unique());
        assert_eq!(body.collect().await.expect("all frames").to_bytes(), buffer);
    }

    #[tokio::test]
    async fn stream_fails_when_read_ahead_limit_is_exceeded() {
        let frames = |more| vec![Bytes::from(vec![0; BYTES_MAX]), Bytes::from(vec![0; more])];
        assert!(read_ahead(frames(0)).await.collect().await.is_ok());
        assert!(
            read_ahead(frames(1))
                .await
                .frame()
                .await
                .expect("an error")
                .is_err()
        );
    }
}

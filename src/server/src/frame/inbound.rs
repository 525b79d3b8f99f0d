//! Wraps a gRPC request body to count its bytes and reject any message whose declared length is too
//! large.
//!
//! If a call takes a single request, we never pass it a second message. A stream receives its
//! messages one at a time, and we yield in between.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use admission::Limit;
use admission::Share;
use bytes::{Bytes, BytesMut};
use futures::stream::BoxStream;
use http_body::{Body, Frame};
use http_body_util::{Either, StreamBody};
use prometheus_client::metrics::counter::Counter;
use tokio::task::coop::poll_proceed;
use tonic::Status;

use crate::connection::read_ahead::RequestBody;
use crate::connection::request_memory::MemoryShare;
use crate::encoding_limiter::INLINE_BYTES_MAX;
use crate::error::status;
use crate::frame::compression::Inflater;
use crate::frame::decoding::{DecodePermit, acquire_permit, inflate};
use crate::frame::limits::{Messages, bytes_max_of, too_large};
use crate::limit_rejections::naming;

/// The client-streaming methods.
pub(crate) const STREAMS: [&str; 4] = [
    "/etcdserverpb.Watch/Watch",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];

/// This matches grpc-go's error text.
const SECOND_REQUEST: &str =
    "cardinality violation: received multiple request messages for non-client-streaming RPC";

/// A body of gRPC frames produced by the JSON gateway.
pub type TranslatedBody = StreamBody<BoxStream<'static, Result<Frame<Bytes>, Status>>>;

/// The body of a gRPC call, from either a connection or the JSON gateway. Using one type for both
/// means that the services are only compiled once.
pub struct CallBody(pub(crate) Inbound<Either<RequestBody, TranslatedBody>>);

impl CallBody {
    /// Creates the body for a gateway call to the gRPC method at `path`.
    ///
    /// The body rejects messages that exceed `message_bytes_max` or the method's own limit, and
    /// adds the bytes it reads to `received`.
    pub fn translated(
        body: TranslatedBody,
        path: &str,
        message_bytes_max: usize,
        received: Counter,
    ) -> Self {
        Self(Inbound::new(
            Either::Right(body),
            path,
            message_bytes_max,
            received,
            None,
        ))
    }
}

impl Body for CallBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Pin::new(&mut self.0).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }
}

#[derive(Debug)]
pub(crate) struct Inbound<B> {
    body: B,
    is_stream: bool,
    /// Bytes that have been received but not forwarded yet.
    rest: Bytes,
    messages: Messages,
    message_bytes_max: usize,
    received: Counter,
    share: Option<MemoryShare>,
    /// Provides the permit that tonic needs to decode a large message.
    encoding: Option<Share>,
    inflater: Option<Inflater>,
    /// The part of a compressed message that has arrived so far.
    compressed: BytesMut,
    /// The end of a message that's waiting for a permit.
    waiting: Option<DecodePermit>,
    /// The permit that's held while tonic decodes the latest message.
    decoding: Option<DecodePermit>,
}

impl<B> Inbound<B> {
    /// Wraps `body` so that it rejects messages that exceed `message_bytes_max` or the method's own
    /// limit, and adds the bytes it reads to `received`.
    ///
    /// The largest message stays charged to `share`, since tonic never shrinks its buffer.
    pub(crate) fn new(
        body: B,
        path: &str,
        message_bytes_max: usize,
        received: Counter,
        share: Option<MemoryShare>,
    ) -> Self {
        Self {
            body,
            is_stream: STREAMS.contains(&path),
            rest: Bytes::new(),
            messages: Messages::default(),
            message_bytes_max: bytes_max_of(path, message_bytes_max),
            received,
            share,
            encoding: None,
            inflater: None,
            compressed: BytesMut::new(),
            waiting: None,
            decoding: None,
        }
    }

    /// Makes large messages take a permit from `encoding` before they're decoded.
    ///
    /// Streams don't take permits, because their messages are small and a client can prevent its
    /// streams from being polled.
    pub(crate) fn limited_by(self, encoding: Share) -> Self {
        Self {
            encoding: (!self.is_stream).then_some(encoding),
            ..self
        }
    }

    /// Enables support for compressed messages.
    pub(crate) fn inflating(self, inflater: Inflater) -> Self {
        Self {
            inflater: Some(inflater),
            ..self
        }
    }

    /// Takes the received bytes up to the end of the current message. The result is empty if those
    /// bytes have to wait.
    fn take(&mut self) -> Result<Bytes, Status> {
        let was_complete = self.messages.cost > 0;
        let (used, length) = self.messages.advance(&self.rest);
        if length > self.message_bytes_max {
            let plain = too_large(length, self.message_bytes_max);
            if self.is_stream {
                return Err(plain);
            }
            return Err(naming(Limit::RequestSize, plain));
        }
        let is_all = used == self.rest.len();
        if !self.is_stream && (!is_all || (was_complete && used > 0)) {
            return Err(Status::internal(SECOND_REQUEST));
        }
        let Messages {
            largest,
            is_compressed,
            cost,
            ..
        } = self.messages;
        if self
            .share
            .as_mut()
            .is_some_and(|share| !share.resize(largest))
        {
            return Err(status(Limit::ClientMemory));
        }
        let piece = if is_all {
            std::mem::take(&mut self.rest)
        } else {
            self.rest.split_to(used)
        };
        let is_complete = cost > 0 && used > 0;
        if is_compressed && let Some(inflater) = &self.inflater {
            self.compressed.extend_from_slice(&piece);
            if is_complete {
                let message = std::mem::take(&mut self.compressed).freeze();
                self.waiting = Some(inflate(
                    message,
                    inflater.clone(),
                    self.message_bytes_max,
                    self.encoding.take(),
                ));
            }
        } else if is_complete
            && largest > INLINE_BYTES_MAX
            && let Some(encoding) = self.encoding.take()
        {
            self.waiting = Some(acquire_permit(piece, encoding));
        } else {
            return Ok(piece);
        }
        Ok(Bytes::new())
    }
}

impl<B> Body for Inbound<B>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + Unpin,
{
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        // It's safe to release the permit here, since tonic polls again right after it decodes a
        // call's only request.
        self.decoding = None;
        if let Some(permit) = &mut self.waiting {
            let bytes = ready!(permit.poll_recv(cx))
                .unwrap_or_else(|| Err(Status::internal("failed to decode the request")));
            self.decoding = self.waiting.take();
            return Poll::Ready(Some(bytes.map(Frame::data)));
        }
        while self.is_stream && self.messages.cost > 0 {
            ready!(poll_proceed(cx)).made_progress();
            self.messages.cost -= 1;
        }
        if self.rest.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(cx)) else {
                let is_cut = !std::mem::take(&mut self.compressed).is_empty();
                return Poll::Ready(is_cut.then(|| {
                    Err(Status::internal(
                        "request body was cut off in the middle of a message",
                    ))
                }));
            };
            self.rest = match frame
                .map_err(|error| Status::from_error(error.into()))?
                .into_data()
            {
                Ok(data) => data,
                Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
            };
            self.received.inc_by(self.rest.len() as u64);
        }
        Poll::Ready(Some(self.take().map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
            && self.compressed.is_empty()
            && self.waiting.is_none()
            && self.body.is_end_stream()
    }
}

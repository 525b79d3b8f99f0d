//! The bodies of gRPC calls. It counts their bytes, and refuses a message that announces too many.
//!
//! tonic has its own limit, but its code and text are unknown to etcd's clients.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Response;
use http_body::{Body, Frame, SizeHint};
use http_body_util::Either;
use hyper::body::Incoming;
use node::beside_other_tasks;
use prometheus_client::metrics::counter::Counter;
use tonic::Status;

use crate::connection::request_memory::MemoryShare;
use crate::error::too_many_requests;
use crate::gateway;
use crate::grpc::PREFIX_BYTES;
use crate::large_messages::{LargeAnswer, LargeMessages};

/// The body of a call from a connection or from the JSON gateway. Both have the same type, so that the services are
/// compiled once.
pub(crate) type CallBody = Inbound<Either<Incoming, gateway::Messages>>;

/// A request's body.
#[derive(Debug)]
pub(crate) struct Inbound<B> {
    body: B,
    messages: Messages,
    message_bytes_max: usize,
    received: Counter,
    share: Option<MemoryShare>,
}

impl<B> Inbound<B> {
    /// Refuses messages above `message_bytes_max`. Adds the bytes to `received`, and those of incomplete messages to
    /// `share`.
    pub(crate) fn new(body: B, message_bytes_max: usize, received: Counter, share: Option<MemoryShare>) -> Self {
        Self { body, messages: Messages::default(), message_bytes_max, received, share }
    }
}

impl<B> Body for Inbound<B>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + Unpin,
{
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(cx)) else { return Poll::Ready(None) };
        let frame = frame.map_err(|error| Status::from_error(error.into()))?;
        if let Some(data) = frame.data_ref() {
            self.received.inc_by(data.len() as u64);
            let longest = self.messages.advance(data);
            if longest > self.message_bytes_max {
                return Poll::Ready(Some(Err(too_large(longest, self.message_bytes_max))));
            }
            let incomplete = self.messages.incomplete;
            if self.share.as_mut().is_some_and(|share| !share.resize(incomplete)) {
                return Poll::Ready(Some(Err(too_many_requests())));
            }
        }
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The error text of grpc-go, which etcd's clients know.
fn too_large(bytes: usize, max: usize) -> Status {
    Status::resource_exhausted(format!("grpc: received message larger than max ({bytes} vs. {max})"))
}

/// The position in the sequence of messages.
#[derive(Debug, Default)]
struct Messages {
    /// Received bytes of the current message's prefix.
    prefix_bytes: usize,
    /// The length in the prefix so far.
    length: u32,
    /// Bytes of the message that are still missing.
    missing: usize,
    /// Received bytes of an incomplete message; zero once it is complete.
    incomplete: usize,
}

impl Messages {
    /// Advances by `data`. Returns the length of the longest message that begins in it.
    fn advance(&mut self, mut data: &[u8]) -> usize {
        let mut longest = 0;
        while !data.is_empty() {
            if self.missing > 0 {
                let skipped = self.missing.min(data.len());
                self.missing -= skipped;
                self.incomplete = if self.missing == 0 { 0 } else { self.incomplete + skipped };
                data = &data[skipped..];
                continue;
            }
            if self.prefix_bytes > 0 {
                self.length = self.length << 8 | u32::from(data[0]);
            }
            self.prefix_bytes += 1;
            data = &data[1..];
            if self.prefix_bytes == PREFIX_BYTES {
                self.missing = self.length as usize;
                longest = longest.max(self.missing);
                self.prefix_bytes = 0;
                self.length = 0;
            }
        }
        longest
    }
}

/// A response's body.
#[derive(Debug)]
pub(crate) struct Outbound<B> {
    body: B,
    sent: Counter,
    /// Whether the next frame is that of a [`LargeAnswer`].
    is_large: bool,
    large: Option<LargeMessages>,
}

impl<B> Outbound<B> {
    /// Adds the bytes of the response to `sent`.
    pub(crate) fn of(response: Response<B>, sent: Counter) -> Response<Self> {
        let is_large = response.extensions().get::<LargeAnswer>().is_some();
        // The gateway takes its lines itself.
        let large = response.extensions().get::<LargeMessages>().filter(|large| !large.are_json()).cloned();
        response.map(|body| Self { body, sent, is_large, large })
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for Outbound<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let is_large = std::mem::take(&mut self.is_large);
        let mut poll = || Pin::new(&mut self.body).poll_frame(cx);
        let polled = if is_large { beside_other_tasks(poll) } else { poll() };
        let frame = match polled {
            Poll::Ready(frame) => frame,
            Poll::Pending => match self.large.as_ref().and_then(LargeMessages::take) {
                Some(encoded) => Some(Ok(Frame::data(encoded))),
                None => return Poll::Pending,
            },
        };
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            self.sent.inc_by(data.len() as u64);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt, Full};
    use tonic::Code;

    use super::*;

    fn message(length: usize) -> Vec<u8> {
        let announced = u32::try_from(length).expect("a short message").to_be_bytes();
        [&[0][..], &announced, &vec![7; length]].concat()
    }

    #[test]
    fn lengths_are_seen_wherever_the_bytes_are_cut() {
        let stream = [message(3), message(0), message(300), message(1)].concat();
        for cut in 0..=stream.len() {
            let mut messages = Messages::default();
            let longest = messages.advance(&stream[..cut]).max(messages.advance(&stream[cut..]));
            assert_eq!(longest, 300, "cut at {cut}");
            assert_eq!((messages.missing, messages.prefix_bytes, messages.incomplete), (0, 0, 0), "cut at {cut}");
        }
    }

    #[tokio::test]
    async fn a_message_that_announces_too_much_is_refused_before_it_comes() {
        let announced = Bytes::from_static(&[0, 0, 0x20, 0, 1]);
        let body = Inbound::new(Full::new(announced), 2_097_152, Counter::default(), None);
        let status = body.collect().await.expect_err("a byte too much");
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert_eq!(status.message(), "grpc: received message larger than max (2097153 vs. 2097152)");
    }

    #[tokio::test]
    async fn what_passes_is_counted() {
        let (received, sent) = (Counter::default(), Counter::default());
        let body = Inbound::new(Full::new(Bytes::from(message(10))), 10, received.clone(), None);
        let response = Outbound::of(Response::new(body), sent.clone());
        assert_eq!(response.into_body().collect().await.expect("a body").to_bytes().len(), 15);
        assert_eq!((received.get(), sent.get()), (15, 15));
    }
}

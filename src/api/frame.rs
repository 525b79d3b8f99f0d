//! The bodies of gRPC calls. It counts their bytes, and refuses a message that announces too many. Calls with a single
//! request get no second one. Streams get theirs one by one, and let other tasks run in between.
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
use tokio::task::coop::poll_proceed;
use tonic::Status;

use crate::connection::request_memory::MemoryShare;
use crate::error::too_many_requests;
use crate::gateway;
use crate::grpc::PREFIX_BYTES;
use crate::large_messages::{LargeAnswer, LargeMessages};

/// The methods with a stream of requests.
const STREAMS: [&str; 4] = [
    "/etcdserverpb.Watch/Watch",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];

/// Cost of a compressed message, in units of tokio's budget. Two kilobytes can take milliseconds to decompress. So it
/// is more than a task has in one turn.
const COMPRESSED_COST: usize = 129;

/// The error text of grpc-go for a second request.
const SECOND_REQUEST: &str = "cardinality violation: received multiple request messages for non-client-streaming RPC";

/// The body of a call from a connection or from the JSON gateway. Both have the same type, so that the services are
/// compiled once.
pub(crate) type CallBody = Inbound<Either<Incoming, gateway::Messages>>;

/// A request's body.
#[derive(Debug)]
pub(crate) struct Inbound<B> {
    body: B,
    is_stream: bool,
    /// Received bytes that are not passed on yet.
    rest: Bytes,
    messages: Messages,
    message_bytes_max: usize,
    received: Counter,
    share: Option<MemoryShare>,
}

impl<B> Inbound<B> {
    /// The body of a call of `path`. Refuses messages above `message_bytes_max`. Adds the bytes to `received`, and
    /// those of incomplete messages to `share`.
    pub(crate) fn new(
        body: B,
        path: &str,
        message_bytes_max: usize,
        received: Counter,
        share: Option<MemoryShare>,
    ) -> Self {
        let (is_stream, rest) = (STREAMS.contains(&path), Bytes::new());
        Self { body, is_stream, rest, messages: Messages::default(), message_bytes_max, received, share }
    }

    /// Takes the received bytes up to the end of a message.
    fn take(&mut self) -> Result<Bytes, Status> {
        let was_complete = self.messages.cost > 0;
        let (used, length) = self.messages.advance(&self.rest);
        if length > self.message_bytes_max {
            return Err(too_large(length, self.message_bytes_max));
        }
        let is_all = used == self.rest.len();
        if !self.is_stream && (!is_all || (was_complete && used > 0)) {
            return Err(Status::internal(SECOND_REQUEST));
        }
        let incomplete = self.messages.incomplete;
        if self.share.as_mut().is_some_and(|share| !share.resize(incomplete)) {
            return Err(too_many_requests());
        }
        Ok(if is_all { std::mem::take(&mut self.rest) } else { self.rest.split_to(used) })
    }
}

impl<B> Body for Inbound<B>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + Unpin,
{
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        while self.is_stream && self.messages.cost > 0 {
            ready!(poll_proceed(cx)).made_progress();
            self.messages.cost -= 1;
        }
        if self.rest.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(cx)) else { return Poll::Ready(None) };
            self.rest = match frame.map_err(|error| Status::from_error(error.into()))?.into_data() {
                Ok(data) => data,
                Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
            };
            self.received.inc_by(self.rest.len() as u64);
        }
        Poll::Ready(Some(self.take().map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.rest.is_empty() { self.body.size_hint() } else { SizeHint::new() }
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
    is_compressed: bool,
    /// Units of the task's budget that complete messages have cost. A stream pays them before its next message.
    cost: usize,
}

impl Messages {
    /// Advances by `data`, at most to the end of a message. Returns the number of these bytes, and the length of the
    /// message if its prefix ends in them.
    fn advance(&mut self, data: &[u8]) -> (usize, usize) {
        let (mut used, mut length) = (0, 0);
        while used < data.len() {
            if self.missing > 0 {
                let skipped = self.missing.min(data.len() - used);
                self.missing -= skipped;
                self.incomplete += skipped;
                used += skipped;
            } else {
                if self.prefix_bytes == 0 {
                    self.is_compressed = data[used] != 0;
                } else {
                    self.length = self.length << 8 | u32::from(data[used]);
                }
                used += 1;
                self.prefix_bytes = (self.prefix_bytes + 1) % PREFIX_BYTES;
                if self.prefix_bytes == 0 {
                    length = std::mem::take(&mut self.length) as usize;
                    self.missing = length;
                }
            }
            if self.missing == 0 && self.prefix_bytes == 0 {
                self.incomplete = 0;
                self.cost += if self.is_compressed { COMPRESSED_COST } else { 1 };
                break;
            }
        }
        (used, length)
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
    use http_body_util::{BodyExt, Full, StreamBody};
    use tonic::Code;

    use super::*;
    use crate::methods::Method;

    const PUT: &str = "/etcdserverpb.KV/Put";

    fn inbound(path: &str, pieces: &[&[u8]]) -> impl Body<Data = Bytes, Error = Status> + Unpin + use<> {
        let frames: Vec<_> =
            pieces.iter().map(|piece| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(piece)))).collect();
        Inbound::new(StreamBody::new(futures::stream::iter(frames)), path, 1000, Counter::default(), None)
    }

    fn message(length: usize) -> Vec<u8> {
        let announced = u32::try_from(length).expect("a short message").to_be_bytes();
        [&[0][..], &announced, &vec![7; length]].concat()
    }

    #[test]
    fn lengths_are_seen_wherever_the_bytes_are_cut() {
        let stream = [message(3), message(0), message(300), message(1)].concat();
        for cut in 0..=stream.len() {
            let mut messages = Messages::default();
            let mut longest = 0;
            for mut piece in [&stream[..cut], &stream[cut..]] {
                while !piece.is_empty() {
                    let (used, length) = messages.advance(piece);
                    (piece, longest) = (&piece[used..], longest.max(length));
                }
            }
            assert_eq!(longest, 300, "cut at {cut}");
            assert_eq!((messages.missing, messages.prefix_bytes, messages.incomplete), (0, 0, 0), "cut at {cut}");
        }
    }

    #[tokio::test]
    async fn a_message_that_announces_too_much_is_refused_before_it_comes() {
        let announced = Bytes::from_static(&[0, 0, 0x20, 0, 1]);
        let body = Inbound::new(Full::new(announced), PUT, 2_097_152, Counter::default(), None);
        let status = body.collect().await.expect_err("a byte too much");
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert_eq!(status.message(), "grpc: received message larger than max (2097153 vs. 2097152)");
    }

    #[tokio::test]
    async fn what_passes_is_counted() {
        let (received, sent) = (Counter::default(), Counter::default());
        let body = Inbound::new(Full::new(Bytes::from(message(10))), PUT, 10, received.clone(), None);
        let response = Outbound::of(Response::new(body), sent.clone());
        assert_eq!(response.into_body().collect().await.expect("a body").to_bytes().len(), 15);
        assert_eq!((received.get(), sent.get()), (15, 15));
    }

    #[tokio::test]
    async fn only_streams_get_a_second_request() {
        let two = [message(3), message(0)].concat();
        for method in Method::ALL {
            let is_stream = method.labels()[0].1 == "bidi_stream";
            for cut in 0..=two.len() {
                let read = inbound(&format!("/{method}"), &[&two[..cut], &two[cut..]]).collect().await;
                let read = read.map(|all| all.to_bytes().to_vec()).map_err(|status| status.code());
                assert_eq!(
                    read,
                    if is_stream { Ok(two.clone()) } else { Err(Code::Internal) },
                    "{method}, cut at {cut}"
                );
            }
        }
        assert!(inbound(PUT, &[&message(3), &[]]).collect().await.is_ok());
    }

    #[tokio::test]
    async fn a_stream_of_requests_lets_other_tasks_run() {
        for (flag, count, turns_min) in [(1, 10, 10), (0, 1280, 10)] {
            let requests = [flag, 0, 0, 0, 0].repeat(count);
            let (mut reading, mut turns) = (std::pin::pin!(inbound(STREAMS[0], &[&requests]).collect()), 0);
            let read = std::future::poll_fn(|cx| {
                turns += 1;
                reading.as_mut().poll(cx)
            });
            assert_eq!(read.await.expect("requests").to_bytes(), requests);
            assert!(turns >= turns_min, "{turns} turns for {count} requests");
        }
    }
}

//! The bodies of gRPC calls. It counts their bytes, and refuses a message that announces too many. Calls with a single
//! request get no second one. Streams get theirs one by one, and let other tasks run in between.
//!
//! tonic only gets plain messages. An address decodes its compressed and its large messages one at a time, with pauses.
//!
//! tonic has its own limit, but its code and text are unknown to etcd's clients.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use http::Response;
use http_body::{Body, Frame, SizeHint};
use http_body_util::Either;
use hyper::body::Incoming;
use model::{AUTH_NAME_BYTES_MAX, KEY_BYTES_MAX};
use node::beside_other_tasks;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::mpsc;
use tokio::task::coop::poll_proceed;
use tonic::Status;

use crate::connection::request_memory::MemoryShare;
use crate::error::too_many_requests;
use crate::gateway;
use crate::grpc::{Inflater, PREFIX_BYTES};
use crate::large_messages::{LargeAnswer, LargeMessages};

/// The methods with a stream of requests.
const STREAMS: [&str; 4] = [
    "/etcdserverpb.Watch/Watch",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];

/// Largest message in bytes that is decoded without a turn of its address.
const AT_ONCE_BYTES: usize = 64 * 1024;

/// Largest message in bytes of a method that needs no large ones, without its keys and its user name.
const SMALL_BYTES_MAX: usize = 4096;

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
    inflater: Option<Inflater>,
    /// Received bytes of an incomplete compressed message.
    compressed: BytesMut,
    /// The end of a message that waits for its turn.
    waiting: Option<Turn>,
    /// The turn in which tonic decodes the last message.
    decoding: Option<Turn>,
}

/// Delivers bytes when it is the turn of their message. Dropping it ends the turn.
type Turn = mpsc::Receiver<Result<Bytes, Status>>;

/// The largest message of the method at `path`. It is below `bytes_max` for methods that keep their messages before a login.
pub(crate) fn bytes_max_of(path: &str, bytes_max: usize) -> usize {
    bytes_max.min(match path {
        "/etcdserverpb.Watch/Watch" => 2 * KEY_BYTES_MAX + SMALL_BYTES_MAX,
        "/etcdserverpb.Auth/Authenticate" => AUTH_NAME_BYTES_MAX + SMALL_BYTES_MAX,
        "/etcdserverpb.Lease/LeaseKeepAlive" => SMALL_BYTES_MAX,
        // Health and reflection.
        _ if path.starts_with("/grpc.") => SMALL_BYTES_MAX,
        _ => bytes_max,
    })
}

impl<B> Inbound<B> {
    /// The body of a call of `path`. Refuses messages above `message_bytes_max` or the limit of the method. Adds the
    /// bytes to `received`, and those of the largest message to `share`, because tonic never shrinks its buffer.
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
            inflater: None,
            compressed: BytesMut::new(),
            waiting: None,
            decoding: None,
        }
    }

    /// Accepts compressed messages.
    pub(crate) fn inflating(self, inflater: Inflater) -> Self {
        Self { inflater: Some(inflater), ..self }
    }

    /// Takes the received bytes up to the end of a message. Returns none of them if they have to wait.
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
        let Messages { largest, is_compressed, cost, .. } = self.messages;
        if self.share.as_mut().is_some_and(|share| !share.resize(largest)) {
            return Err(too_many_requests());
        }
        let piece = if is_all { std::mem::take(&mut self.rest) } else { self.rest.split_to(used) };
        let is_complete = cost > 0 && used > 0;
        if is_compressed && self.inflater.is_some() {
            self.compressed.extend_from_slice(&piece);
            if is_complete {
                let message = std::mem::take(&mut self.compressed).freeze();
                self.wait_for_turn(message, self.inflater.clone());
            }
        } else if is_complete && largest > AT_ONCE_BYTES && !self.is_stream {
            self.wait_for_turn(piece, None);
        } else {
            return Ok(piece);
        }
        Ok(Bytes::new())
    }

    /// Holds back the end of a message until its turn. With `inflater`, `bytes` are a whole compressed message.
    ///
    /// A separate task takes the turns, because a client can stop the polls of its stream. For the same reason, a stream has no turn while
    /// tonic decodes. Its messages are small.
    fn wait_for_turn(&mut self, bytes: Bytes, inflater: Option<Inflater>) {
        let pace = self.share.as_ref().filter(|_| !self.is_stream).map(MemoryShare::pace);
        let (bytes_max, (sender, turn)) = (self.message_bytes_max, mpsc::channel(1));
        self.waiting = Some(turn);
        tokio::spawn(async move {
            let plain = match &inflater {
                Some(inflater) => tokio::select! {
                    biased;
                    () = sender.closed() => return,
                    plain = inflater.inflate(bytes, bytes_max) => plain,
                },
                None => Ok(bytes),
            };
            let decoding = async {
                if sender.send(plain).await.is_ok() && pace.is_some() {
                    sender.closed().await;
                }
            };
            match &pace {
                Some(pace) => pace.run_large(decoding).await,
                None => decoding.await,
            }
        });
    }
}

impl<B> Body for Inbound<B>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>> + Unpin,
{
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        // tonic polls again as soon as it has decoded a single request.
        self.decoding = None;
        if let Some(turn) = &mut self.waiting {
            let bytes =
                ready!(turn.poll_recv(cx)).unwrap_or_else(|| Err(Status::internal("the request was not decoded")));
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
                return Poll::Ready(is_cut.then(|| Err(Status::internal("the body ends in the middle of a message"))));
            };
            self.rest = match frame.map_err(|error| Status::from_error(error.into()))?.into_data() {
                Ok(data) => data,
                Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
            };
            self.received.inc_by(self.rest.len() as u64);
        }
        Poll::Ready(Some(self.take().map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.compressed.is_empty() && self.waiting.is_none() && self.body.is_end_stream()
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
    /// Received bytes of the largest message.
    largest: usize,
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
                self.largest = self.largest.max(self.incomplete);
                used += skipped;
            } else {
                if self.prefix_bytes == 0 {
                    self.is_compressed = data[used] == 1;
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
                self.cost += 1;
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
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;
    use http_body_util::{BodyExt, Full, StreamBody};
    use tonic::Code;

    use super::*;
    use crate::connection::request_memory::RequestMemory;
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

    /// The body of a call with gzip from the address of `memory`.
    fn call_of(
        memory: &RequestMemory,
        path: &str,
        pieces: &[&[u8]],
    ) -> impl Body<Data = Bytes, Error = Status> + Unpin + use<> {
        let frames: Vec<_> =
            pieces.iter().map(|piece| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(piece)))).collect();
        let body = StreamBody::new(futures::stream::iter(frames));
        Inbound::new(body, path, 1 << 21, Counter::default(), Some(memory.share()))
            .inflating(Inflater::new(memory.share()))
    }

    fn compressed(gzip: &[u8]) -> Vec<u8> {
        [&[1][..], &u32::try_from(gzip.len()).expect("a short message").to_be_bytes(), gzip].concat()
    }

    /// The compressed form of `message(length)`.
    fn gzipped(length: usize, level: Compression) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), level);
        encoder.write_all(&vec![7; length]).expect("a vector grows");
        compressed(&encoder.finish().expect("a vector grows"))
    }

    async fn read(body: impl Body<Data = Bytes, Error = Status>) -> Result<Vec<u8>, Code> {
        body.collect().await.map(|all| all.to_bytes().to_vec()).map_err(|status| status.code())
    }

    /// Polls a body until it has passed on `bytes` bytes, and no further.
    async fn read_only(body: &mut (impl Body<Data = Bytes, Error = Status> + Unpin), mut bytes: usize) {
        while bytes > 0 {
            bytes -= body.frame().await.expect("a frame").expect("no error").data_ref().map_or(0, Bytes::len);
        }
    }

    #[tokio::test]
    async fn compressed_messages_are_passed_on_plain_wherever_the_bytes_are_cut() {
        let (memory, fast) = (RequestMemory::default(), Compression::fast());
        let sent = [gzipped(300, fast), message(3), gzipped(0, fast)].concat();
        let plain = [message(300), message(3), message(0)].concat();
        for cut in 0..=sent.len() {
            let body = call_of(&memory, STREAMS[0], &[&sent[..cut], &sent[cut..]]);
            assert_eq!(read(body).await, Ok(plain.clone()), "cut at {cut}");
        }
        let in_many_steps = gzipped(100_000, Compression::none());
        assert_eq!(read(call_of(&memory, PUT, &[&in_many_steps])).await, Ok(message(100_000)));
        for invalid in [&sent[..9], &compressed(b"no gzip"), &compressed(&in_many_steps[PREFIX_BYTES..5000])] {
            assert_eq!(read(call_of(&memory, PUT, &[invalid])).await, Err(Code::Internal));
        }
    }

    #[tokio::test]
    async fn a_message_of_empty_blocks_lets_other_messages_pass() {
        let head = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0];
        let slow = compressed(&[&head[..], &[2, 8, 0x20, 0x80, 0].repeat(10_000), &[3, 0], &[0; 8]].concat());
        let memory = RequestMemory::default();
        let mut slow = std::pin::pin!(read(call_of(&memory, PUT, &[&slow])));
        tokio::select! {
            biased;
            _ = &mut slow => panic!("the other message has waited"),
            other = read(call_of(&memory, PUT, &[&gzipped(1, Compression::fast())])) => assert_eq!(other, Ok(message(1))),
        }
        assert_eq!(slow.await, Ok(message(0)));
    }

    #[tokio::test]
    async fn methods_for_small_messages_refuse_large_ones() {
        let memory = RequestMemory::default();
        for path in STREAMS.into_iter().chain(["/etcdserverpb.Auth/Authenticate", "/grpc.health.v1.Health/Check"]) {
            let most = bytes_max_of(path, usize::MAX);
            assert!(most < 140_000, "{path}");
            assert_eq!(read(call_of(&memory, path, &[&gzipped(most, Compression::fast())])).await, Ok(message(most)));
            for sent in [message(most + 1), gzipped(most + 1, Compression::fast())] {
                assert_eq!(read(call_of(&memory, path, &[&sent])).await, Err(Code::ResourceExhausted), "{path}");
            }
        }
    }

    #[tokio::test]
    async fn the_largest_message_of_a_stream_counts_until_the_stream_ends() {
        let room = |memory: &RequestMemory| std::iter::from_fn(|| memory.of_call()).collect::<Vec<_>>().len();
        for sent in [message(100_000), gzipped(100_000, Compression::fast())] {
            let memory = RequestMemory::default();
            let (before, mut body) = (room(&memory), call_of(&memory, STREAMS[0], &[&sent, &message(0)]));
            read_only(&mut body, 100_000 + 2 * PREFIX_BYTES).await;
            assert!(room(&memory) <= before - 12);
            drop(body);
            assert_eq!(room(&memory), before);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn large_and_compressed_messages_of_an_address_are_decoded_one_at_a_time() {
        let (memory, large) = (RequestMemory::default(), message(AT_ONCE_BYTES + 1));
        let small = gzipped(1, Compression::fast());
        let passes = async |memory: &RequestMemory, sent: &[u8]| {
            tokio::time::timeout(std::time::Duration::from_secs(60), read(call_of(memory, PUT, &[sent]))).await.is_ok()
        };
        let mut first = call_of(&memory, PUT, &[&large]);
        read_only(&mut first, large.len()).await;
        assert!(!passes(&memory, &large).await && !passes(&memory, &small).await);
        assert!(passes(&memory, &message(AT_ONCE_BYTES)).await && passes(&RequestMemory::default(), &large).await);
        assert!(first.frame().await.is_none());
        let mut stopped_stream = call_of(&memory, STREAMS[0], &[&small]);
        assert!(stopped_stream.frame().await.is_some());
        assert!(passes(&memory, &large).await && passes(&memory, &small).await);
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
        let requests = message(0).repeat(1280);
        let (mut reading, mut turns) = (std::pin::pin!(inbound(STREAMS[0], &[&requests]).collect()), 0);
        let read = std::future::poll_fn(|cx| {
            turns += 1;
            reading.as_mut().poll(cx)
        });
        assert_eq!(read.await.expect("requests").to_bytes(), requests);
        assert!(turns >= 10, "{turns} turns");
    }
}

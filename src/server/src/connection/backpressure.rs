//! Makes requests wait until there's enough memory for them.
//!
//! A request can wait at two points: before its handler runs, and before a large body is read. It's
//! only rejected if too many requests are already waiting or if the wait times out.
//!
//! A large body reserves its full length up front. If it reserved memory as it went, many half-read
//! bodies could fill the account, and none of them could finish. For the same reason, while a
//! request is waiting for room in one part of the account, it holds no memory in that part. It's
//! charged to the streams part instead, and flow control stops the client from sending more.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use admission::{Limit, Purpose};
use axum::BoxError;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use http::request::Parts;
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt;
use tokio::time::{Instant, timeout, timeout_at};

use crate::connection::account::{Account, REQUEST_BYTES};
use crate::connection::receive_windows::IncomingBody;
use crate::connection::request_memory::{
    ARRIVAL_DEADLINE, JSON_FACTOR, RequestMemoryExceeded, SMALL_BYTES_MAX,
};
use crate::error::status;

const WAIT_MAX: Duration = Duration::from_secs(60);

/// How long an HTTP body may wait for memory. This has to leave the body time to arrive before its
/// deadline.
const HTTP_BODY_WAIT_MAX: Duration = ARRIVAL_DEADLINE.saturating_sub(Duration::from_secs(5));

/// The overhead of a waiting request, not counting its headers and body.
const WAITING_BYTES: usize = 4096;

/// The overhead of a header, not counting its name and value.
const HEADER_BYTES: usize = 150;

/// Waiting requests may only fill the streams part of an account up to this percentage. The cap
/// keeps them from causing a new watch to be rejected.
const WAITING_PERCENT_MAX: usize = 75;

/// We only widen HTTP/2 windows while usage in the requests part of the account is below this
/// percentage.
///
/// With a wide window, the next request can arrive in full even if it then has to wait. That's only
/// safe while requests are unlikely to wait.
const WIDE_PERCENT_MAX: usize = 50;

/// How many bytes of a body must arrive in each period for the rest of the body to keep its
/// reservation.
///
/// A slower body loses the reservation and has to reserve the memory again when more bytes arrive.
/// A sender that stalls halfway through therefore delays others by at most one period.
const PROGRESS_BYTES: usize = 64 * 1024;
const PROGRESS_PERIOD: Duration = Duration::from_secs(5);

/// The highest compression ratio that gzip can achieve. The prefix of a compressed gRPC message
/// only gives the compressed length, so we reserve memory for the worst case.
const GZIP_RATIO_MAX: usize = 1032;

/// Where a body declares its length.
#[derive(Clone, Copy)]
pub(crate) enum Framing {
    /// The length is in `Content-Length`, or isn't declared at all.
    Http,
    /// The length is in the message prefix, which is a one-byte compression flag followed by a
    /// four-byte length.
    Grpc { prefix: [u8; 5] },
}

/// A request body that waits for memory if it turns out to be large.
pub(crate) struct AdmittedBody(State);

enum State {
    Small(Arrival),
    Large(BoxStream<'static, Result<Bytes, BoxError>>),
    Ended,
}

struct Arrival {
    body: IncomingBody,
    account: Account,
    framing: Framing,
    message_bytes_max: usize,
    received: usize,
}

struct LargeBody {
    arrival: Arrival,
    /// The chunk that told us the body is large.
    first: Option<Bytes>,
    expected: usize,
    /// The next progress deadline, and how many bytes must have arrived by then. This is only set
    /// while the body holds its reservation.
    milestone: Option<(Instant, usize)>,
}

/// Waits until the request either [is admitted](Account::is_admitted) or has to be rejected.
pub(crate) async fn admit(account: &Account, head: &Parts, body: &mut IncomingBody) {
    let headers = head.headers.iter();
    let header_bytes: usize = headers
        .map(|(name, value)| HEADER_BYTES + name.as_str().len() + value.len())
        .sum();
    let target_bytes = head
        .uri
        .path_and_query()
        .map_or(0, |target| target.as_str().len());
    tokio::select! {
        biased;
        _ = timeout(WAIT_MAX, account.wait_for_admission()) => {}
        () = count_waiting(account, body, header_bytes + target_bytes) => {}
    }
}

/// Charges the streams part of the account for `kept` bytes, plus any more that arrive. This
/// function only returns if there's no memory left for them, in which case the caller should reject
/// the request.
async fn count_waiting(account: &Account, body: &mut IncomingBody, kept: usize) {
    let mut memory = account.memory().count(Purpose::Streams, 0);
    poll_fn(|cx| {
        let held = match body {
            // An HTTP/1 body stays in the socket, but HTTP/2 frames keep arriving because the
            // connection is shared with other requests.
            IncomingBody::Left(_) => 0,
            IncomingBody::Right(body) => body.hold(cx),
        };
        let bytes = WAITING_BYTES + kept + held;
        if bytes > memory.bytes()
            && !memory
                .account()
                .is_below(Purpose::Streams, WAITING_PERCENT_MAX)
        {
            return Poll::Ready(());
        }
        memory.set(bytes);
        Poll::Pending
    })
    .await;
}

impl Framing {
    /// The gRPC framing before any bytes have been received.
    pub(crate) const GRPC: Self = Self::Grpc { prefix: [0; 5] };
}

impl AdmittedBody {
    pub(crate) const EMPTY: Self = Self(State::Ended);

    pub(crate) const fn new(
        body: IncomingBody,
        account: Account,
        framing: Framing,
        message_bytes_max: usize,
    ) -> Self {
        Self(State::Small(Arrival {
            body,
            account,
            framing,
            message_bytes_max,
            received: 0,
        }))
    }
}

impl Body for AdmittedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let arrival = match &mut self.0 {
            State::Small(arrival) => arrival,
            State::Large(pieces) => return pieces.poll_next_unpin(cx).map_ok(Frame::data),
            State::Ended => return Poll::Ready(None),
        };
        let frame = ready!(Pin::new(&mut arrival.body).poll_frame(cx)?);
        let Some(data) = frame.and_then(|frame| frame.into_data().ok()) else {
            return Poll::Ready(None);
        };
        arrival.record(&data);
        let expected = arrival.expected_bytes();
        if expected > SMALL_BYTES_MAX
            && arrival.account.may_wait_for_body()
            && let State::Small(arrival) = std::mem::replace(&mut self.0, State::Ended)
        {
            let large = LargeBody {
                arrival,
                first: Some(data),
                expected,
                milestone: None,
            };
            self.0 = State::Large(stream::try_unfold(large, LargeBody::next_piece).boxed());
            return self.poll_frame(cx);
        }
        Poll::Ready(Some(Ok(Frame::data(data))))
    }

    fn is_end_stream(&self) -> bool {
        match &self.0 {
            State::Small(arrival) => arrival.body.is_end_stream(),
            State::Large(_) => false,
            State::Ended => true,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            State::Small(arrival) => arrival.body.size_hint(),
            State::Large(_) | State::Ended => SizeHint::default(),
        }
    }
}

impl Arrival {
    fn record(&mut self, data: &[u8]) {
        if let Framing::Grpc { prefix } = &mut self.framing {
            for (slot, byte) in prefix.iter_mut().skip(self.received).zip(data) {
                *slot = *byte;
            }
        }
        self.received = self.received.saturating_add(data.len());
    }

    /// Returns an upper bound on the memory that the body needs. The result is zero if the body
    /// might still be small, or if the message is going to be rejected as too large.
    fn expected_bytes(&self) -> usize {
        let Framing::Grpc { prefix } = self.framing else {
            let rest = match self.body.size_hint().exact() {
                Some(rest) => usize::try_from(rest).unwrap_or(usize::MAX),
                None if self.received <= SMALL_BYTES_MAX => return 0,
                None => usize::MAX,
            };
            let bytes_max = self.message_bytes_max.saturating_mul(JSON_FACTOR);
            return self.received.saturating_add(rest).min(bytes_max);
        };
        let [compression, length @ ..] = prefix;
        let length = u32::from_be_bytes(length) as usize;
        if self.received < prefix.len() || length > self.message_bytes_max {
            return 0;
        }
        let ratio = if compression == 0 { 1 } else { GZIP_RATIO_MAX };
        prefix.len() + length.saturating_mul(ratio).min(self.message_bytes_max)
    }
}

impl LargeBody {
    async fn next_piece(mut self) -> Result<Option<(Bytes, Self)>, BoxError> {
        let Some(mut data) = self.receive().await? else {
            return Ok(None);
        };
        if self.milestone.is_none() && !self.arrival.account.try_reserve_body(self.expected) {
            // The chunk is a slice of the connection's read buffer. Copy it so that we don't pin
            // the whole buffer while we wait.
            data = Bytes::copy_from_slice(&data);
            Box::pin(self.wait_for_memory()).await?;
        }
        let Arrival {
            body,
            account,
            received,
            ..
        } = &self.arrival;
        if self.milestone.is_none_or(|(_, bytes)| *received >= bytes) {
            self.milestone = Some((Instant::now() + PROGRESS_PERIOD, received + PROGRESS_BYTES));
            if let IncomingBody::Right(body) = body
                && account
                    .memory()
                    .is_below(Purpose::Requests, WIDE_PERCENT_MAX)
            {
                body.widen_for(self.expected);
            }
        }
        Ok(Some((data, self)))
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, BoxError> {
        if self.first.is_some() {
            return Ok(self.first.take());
        }
        let body = &mut self.arrival.body;
        let frame = if let Some((deadline, _)) = self.milestone
            && let Ok(frame) = timeout_at(deadline, body.frame()).await
        {
            frame
        } else {
            // The body missed its milestone, so give back the unused part of its reservation.
            // `next_piece` will reserve the memory again when more data arrives.
            self.milestone = None;
            self.arrival.account.trim_body();
            body.frame().await
        };
        let data = frame.transpose()?.and_then(|frame| frame.into_data().ok());
        Ok(data.inspect(|data| self.arrival.record(data)))
    }

    async fn wait_for_memory(&mut self) -> Result<(), BoxError> {
        let Arrival {
            body,
            account,
            framing,
            received,
            ..
        } = &mut self.arrival;
        let wait_max = match framing {
            Framing::Http => HTTP_BODY_WAIT_MAX,
            Framing::Grpc { .. } => WAIT_MAX,
        };
        let has_memory = tokio::select! {
            biased;
            waited = timeout(wait_max, account.wait_for_body(self.expected)) => waited.is_ok(),
            () = count_waiting(account, body, REQUEST_BYTES + *received) => false,
        };
        match framing {
            _ if has_memory => Ok(()),
            Framing::Http => Err(RequestMemoryExceeded.into()),
            Framing::Grpc { .. } => Err(status(Limit::ClientMemory).into()),
        }
    }
}

impl Drop for LargeBody {
    fn drop(&mut self) {
        self.arrival.account.trim_body();
    }
}

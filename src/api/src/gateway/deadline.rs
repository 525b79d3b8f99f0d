//! The deadline of a call: the header `Grpc-Timeout`, as in grpc-gateway. It covers the whole
//! answer, even a stream.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body, Frame};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::Status;

const HEADER: &str = "grpc-timeout";

/// Longest timeout: a year. A longer one counts as none, because timers overflow near the end of
/// the clock.
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// The deadline of a request; `None` without one.
///
/// # Errors
///
/// The header is not a number with a unit.
pub(crate) fn of(headers: &HeaderMap) -> Result<Option<Instant>, Status> {
    let Some(value) = headers.get(HEADER) else {
        return Ok(None);
    };
    let duration = value.to_str().ok().and_then(parse);
    let duration = duration.ok_or_else(|| {
        Status::invalid_argument(
            "invalid grpc-timeout: expected a number followed by H, M, S, m, u or n",
        )
    })?;
    Ok((duration <= TIMEOUT_MAX).then(|| Instant::now() + duration))
}

fn parse(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let number: u64 = number.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(number.saturating_mul(3600)),
        "M" => Duration::from_secs(number.saturating_mul(60)),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        "n" => Duration::from_nanos(number),
        _ => return None,
    })
}

/// The status after the deadline, with Go's text.
pub(crate) fn exceeded() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

/// A body that ends with [`exceeded`] at its deadline.
#[derive(Debug)]
pub(crate) struct Until<B> {
    body: B,
    deadline: Option<Pin<Box<Sleep>>>,
}

impl<B> Until<B> {
    /// Limits `body` to `deadline`.
    pub(crate) fn new(body: B, deadline: Option<Instant>) -> Self {
        Self {
            body,
            deadline: deadline.map(|deadline| Box::pin(sleep_until(deadline))),
        }
    }
}

impl<B: Body<Data = Bytes, Error = Status> + Unpin> Body for Until<B> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) {
            return Poll::Ready(frame);
        }
        let Some(deadline) = &mut self.deadline else {
            return Poll::Pending;
        };
        ready!(deadline.as_mut().poll(cx));
        Poll::Ready(Some(Err(exceeded())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_is_a_number_and_a_unit() {
        for (text, expected) in [
            ("2H", Some(Duration::from_secs(7200))),
            ("3M", Some(Duration::from_secs(180))),
            ("5S", Some(Duration::from_secs(5))),
            ("100m", Some(Duration::from_millis(100))),
            ("7u", Some(Duration::from_micros(7))),
            ("9n", Some(Duration::from_nanos(9))),
            ("", None),
            ("S", None),
            ("5", None),
            ("5s", None),
            ("-5S", None),
            ("5ä", None),
        ] {
            assert_eq!(parse(text), expected, "{text}");
        }
        let mut headers = HeaderMap::new();
        for endless in ["18446744073709551615H", "9223372036000000000S"] {
            headers.insert(HEADER, endless.parse().expect("a value"));
            assert_eq!(of(&headers).expect("a timeout"), None);
        }
    }
}

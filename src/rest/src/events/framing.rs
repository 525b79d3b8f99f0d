//! Encodes event streams as server-sent events (SSE) or NDJSON, with heartbeats.
//!
//! Here's how an event and a heartbeat look in each format:
//!
//! ```text
//! format                  event                                                heartbeat
//! text/event-stream       id: 7.18423\nevent: change\ndata: {…}\n\n            :\n
//! application/x-ndjson    {"event":"change","id":"7.18423","data":{…}}\n       \n
//! ```
//!
//! Popular SSE libraries deviate from the specification, so we stick to the subset that they all
//! parse the same way. The tests in `tests/clients/sse` run these libraries. The rules are:
//!
//! - A blank line only ever follows `data`, because several libraries emit an event for every blank
//!   line. Heartbeats and `retry` are therefore single lines that get absorbed into the next event.
//! - The media type declares UTF-8, because Python's requests library would otherwise assume
//!   Latin-1.
//! - The data is a single line, even by Unicode's rules. See [`escape_line_breaks`].
//!
//! Nothing is buffered. We produce a frame when the connection can accept it, so a slow client only
//! delays itself and only holds one frame in memory. The connection keeps polling the source until
//! the frame is complete, even if the client isn't reading, so it's safe for [`Source::next`] to
//! wait on permits that other clients need. However, if the source keeps a future across frames,
//! that future must wait for such permits [in a separate task](node::in_own_task).

use std::time::Duration;

use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER, VARY};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use rest_model::ApiDuration;
use serde::Serialize;
use utoipa::ToSchema;

use crate::problem::{Kind, Problem};
use crate::request::conditions::accepts;

pub(crate) const EVENT_STREAM: &str = "text/event-stream";

const NDJSON: &str = "application/x-ndjson";

/// The `Cache-Control` header for streams. Without `no-transform`, a compressing proxy would hold
/// events back until its buffer was full.
const STREAM_CACHE_CONTROL: HeaderValue = HeaderValue::from_static("no-store, no-transform");

/// The maximum number of consecutive SSE heartbeats, after which we send a [`StreamIdle`] event.
///
/// Go libraries buffer every line until the next event and fail once the buffer reaches 64 KiB. An
/// idle stream would hit that limit in a matter of days.
const COMMENTS_MAX: u16 = 500;

/// How long a client should wait before reconnecting, in milliseconds. We set this on every stream,
/// because a browser would otherwise keep the delay from the last `goaway`, which may be close to
/// zero.
const RETRY_MS: u32 = 2000;

/// The range of the random reconnect delay after a `goaway`, in milliseconds. Spreading clients out
/// avoids a thundering herd on the other members.
const SPREAD_MS: u64 = 3000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    Event {
        /// The cursor to resume from, or `None` if the client can't resume after this event.
        id: Option<String>,
        name: &'static str,
        /// A single line of JSON.
        data: String,
    },
    /// All or part of an event that's already in the stream's format. The bytes can be shared
    /// between streams.
    Encoded(Bytes),
    /// Tells the client that the stream is closing because of a transient problem, and how long to
    /// wait before reconnecting.
    Goaway(Kind, Duration),
    /// A heartbeat.
    Ping,
}

impl Frame {
    /// Creates an event without an ID.
    pub(crate) fn event(name: &'static str, data: &impl Serialize) -> Self {
        let data = serde_json::to_string(data).expect("events are JSON objects");
        Self::Event {
            id: None,
            name,
            data: escape_line_breaks(data),
        }
    }

    /// Creates the final frame for a stream that this member is temporarily unable to serve.
    pub(crate) fn goaway(kind: Kind) -> Self {
        Self::Goaway(kind, jitter())
    }

    /// Returns how many bytes of memory the frame's data occupies.
    pub(crate) fn memory(&self) -> usize {
        match self {
            Self::Event { data, .. } => data.capacity(),
            Self::Encoded(bytes) => bytes.len(),
            Self::Goaway(..) | Self::Ping => 0,
        }
    }

    /// Attaches `cursor` to an event as its ID.
    pub(crate) fn resumable(self, cursor: &impl ToString) -> Self {
        match self {
            Self::Event { name, data, .. } => Self::Event {
                id: Some(cursor.to_string()),
                name,
                data,
            },
            Self::Encoded(_) | Self::Goaway(..) | Self::Ping => self,
        }
    }
}

/// Escapes the Unicode line breaks that JSON allows in strings. Python's `splitlines` would split
/// on them, and so would httpx, requests, and sseclient.
pub(crate) fn escape_line_breaks(mut json: String) -> String {
    for (line_break, escaped) in [
        ('\u{85}', r"\u0085"),
        ('\u{2028}', r"\u2028"),
        ('\u{2029}', r"\u2029"),
    ] {
        if json.contains(line_break) {
            json = json.replace(line_break, escaped);
        }
    }
    json
}

/// A filler event that you can ignore. It's sent in place of a heartbeat after 500 consecutive
/// heartbeats, because some SSE libraries buffer heartbeats until an event arrives.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct StreamIdle {
    /// A human-readable explanation.
    #[schema(examples("nothing has changed"))]
    reason: &'static str,
}

/// Sent before the stream closes because the cluster member is temporarily unable to serve it.
/// Reconnect to the same member or a different one.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Goaway {
    /// The problem code, such as `no-quorum`, `not-ready`, or `too-many-requests`.
    #[schema(examples("no-quorum"))]
    code: &'static str,
    /// A human-readable explanation.
    reason: &'static str,
    /// How long to wait before reconnecting. The delay keeps clients from all reconnecting at the
    /// same time. A browser's `EventSource` applies it automatically.
    retry_after: ApiDuration,
}

impl Goaway {
    fn event(kind: Kind, delay: Duration) -> Frame {
        Frame::event(
            "goaway",
            &Self {
                code: kind.slug(),
                reason: kind.title(),
                retry_after: delay.into(),
            },
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Framing {
    EventStream,
    NdJson,
}

impl Framing {
    /// Returns the format requested in the `Accept` header, if any.
    pub(crate) fn accepted(headers: &HeaderMap) -> Option<Self> {
        if accepts(headers, EVENT_STREAM) {
            return Some(Self::EventStream);
        }
        accepts(headers, NDJSON).then_some(Self::NdJson)
    }

    fn is_content_type(media_type: &str) -> bool {
        [Self::EventStream, Self::NdJson]
            .map(Self::content_type)
            .contains(&media_type)
    }

    pub(crate) const fn content_type(self) -> &'static str {
        match self {
            Self::EventStream => "text/event-stream; charset=utf-8",
            Self::NdJson => NDJSON,
        }
    }

    /// Returns the bytes to send before the first frame.
    fn preamble(self) -> Bytes {
        match self {
            Self::EventStream => format!("retry: {RETRY_MS}\n").into(),
            Self::NdJson => Bytes::new(),
        }
    }

    /// Returns the text that comes before the data in an event without an ID.
    ///
    /// `EventSource` delivers unnamed events to `onmessage`. In NDJSON, we call them `message`, as
    /// browsers do.
    pub(crate) fn event_start(self, name: Option<&str>) -> String {
        match (self, name) {
            (Self::EventStream, None) => "data: ".to_owned(),
            (Self::EventStream, Some(name)) => format!("event: {name}\ndata: "),
            (Self::NdJson, name) => {
                format!("{{\"event\":\"{}\",\"data\":", name.unwrap_or("message"))
            }
        }
    }

    pub(crate) const fn event_end(self) -> &'static str {
        match self {
            Self::EventStream => "\n\n",
            Self::NdJson => "}\n",
        }
    }

    pub(crate) fn encode(self, frame: &Frame) -> Bytes {
        match (self, frame) {
            (_, Frame::Encoded(bytes)) => bytes.clone(),
            (Self::EventStream, Frame::Ping) => Bytes::from_static(b":\n"),
            (Self::NdJson, Frame::Ping) => Bytes::from_static(b"\n"),
            (Self::EventStream, Frame::Goaway(kind, delay)) => [
                format!("retry: {}\n", delay.as_millis()).as_bytes(),
                &self.encode(&Goaway::event(*kind, *delay)),
            ]
            .concat()
            .into(),
            (Self::NdJson, Frame::Goaway(kind, delay)) => {
                self.encode(&Goaway::event(*kind, *delay))
            }
            (Self::EventStream, Frame::Event { id, name, data }) => {
                let id = id
                    .as_ref()
                    .map(|id| format!("id: {id}\n"))
                    .unwrap_or_default();
                format!("{id}event: {name}\ndata: {data}\n\n").into()
            }
            (Self::NdJson, Frame::Event { id, name, data }) => {
                // Event names and cursors never need to be escaped in JSON.
                let id = id
                    .as_ref()
                    .map(|id| format!("\"id\":\"{id}\","))
                    .unwrap_or_default();
                format!("{{\"event\":\"{name}\",{id}\"data\":{data}}}\n").into()
            }
        }
    }
}

pub(crate) trait Source: Send + 'static {
    /// Returns the next frame, or `None` at the end of the stream. Dropping the source frees its
    /// resources.
    fn next(&mut self) -> impl Future<Output = Option<Frame>> + Send;
}

/// Streams the frames from `source` as a response. The source is dropped if the client disconnects.
pub(crate) fn respond(framing: Framing, source: impl Source) -> Response {
    let preamble = futures::stream::iter([Ok::<_, std::convert::Infallible>(framing.preamble())]);
    let frames = futures::stream::unfold((source, 0), move |mut state| async move {
        let (source, comments) = &mut state;
        let mut frame = source.next().await?;
        if framing == Framing::EventStream {
            frame = limit_comments(frame, comments);
        }
        Some((Ok(framing.encode(&frame)), state))
    });
    let headers = [
        (
            CONTENT_TYPE,
            HeaderValue::from_static(framing.content_type()),
        ),
        (CACHE_CONTROL, STREAM_CACHE_CONTROL),
        (VARY, HeaderValue::from_static("accept")),
        // This disables buffering in nginx.
        (
            HeaderName::from_static("x-accel-buffering"),
            HeaderValue::from_static("no"),
        ),
    ];
    (
        headers,
        Body::from_stream(futures::StreamExt::chain(preamble, frames)),
    )
        .into_response()
}

/// Counts the heartbeats since the last event. If this heartbeat would exceed [`COMMENTS_MAX`],
/// replaces it with an `idle` event.
fn limit_comments(frame: Frame, comments: &mut u16) -> Frame {
    *comments = if frame == Frame::Ping {
        *comments + 1
    } else {
        0
    };
    if *comments <= COMMENTS_MAX {
        return frame;
    }
    *comments = 0;
    let reason = "nothing has changed";
    Frame::event("idle", &StreamIdle { reason })
}

/// Turns the response for a transient problem into a stream with a single `goaway` event.
///
/// A standard `EventSource` gives up for good on any status other than 200. Quota errors keep their
/// status, since the quota may never free up.
pub(crate) fn reject_with_goaway(response: &mut Response) {
    let Some(problem) = response.extensions().get::<Problem>() else {
        return;
    };
    let kind = problem.kind();
    if kind == Kind::QuotaExceeded || !kind.is_retryable(problem.delay().is_some()) {
        return;
    }
    let delay = problem.delay().unwrap_or_default() + jitter();
    response.extensions_mut().remove::<Problem>();
    *response.status_mut() = StatusCode::OK;
    *response.body_mut() = Framing::EventStream
        .encode(&Frame::Goaway(kind, delay))
        .into();
    let headers = response.headers_mut();
    headers.remove(CONTENT_LENGTH);
    let content_type = Framing::EventStream.content_type();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(CACHE_CONTROL, STREAM_CACHE_CONTROL);
    headers.insert(RETRY_AFTER, delay.as_secs().max(1).into());
}

pub(crate) fn is_stream(response: &Response) -> bool {
    let content_type = response
        .headers()
        .get(CONTENT_TYPE)
        .and_then(|content_type| content_type.to_str().ok());
    content_type.is_some_and(Framing::is_content_type)
}

/// Calls `make` and keeps the result alive until the stream closes. Does nothing if the response
/// isn't a stream.
pub(crate) fn keep_with_stream<T: Send + 'static>(
    response: Response,
    make: impl FnOnce() -> T,
) -> Response {
    if !is_stream(&response) {
        return response;
    }
    let kept = make();
    // The closure owns `kept`, so `kept` is dropped along with the stream.
    response.map(|body| {
        Body::from_stream(futures::StreamExt::inspect(
            body.into_data_stream(),
            move |_| _ = &kept,
        ))
    })
}

fn jitter() -> Duration {
    let [random, _] = node::secret();
    Duration::from_millis(random % SPREAD_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change() -> Frame {
        Frame::event("change", &serde_json::json!({"text": "a\nb\u{2028}"})).resumable(&"7.18423")
    }

    #[test]
    fn sse_encodes_each_event_as_one_block() {
        let text = Framing::EventStream.encode(&change());
        assert_eq!(
            text,
            "id: 7.18423\nevent: change\ndata: {\"text\":\"a\\nb\\u2028\"}\n\n"
        );
        assert_eq!(
            Framing::EventStream.encode(&Frame::event("part", &1)),
            "event: part\ndata: 1\n\n"
        );
        assert_eq!(Framing::EventStream.encode(&Frame::Ping), ":\n");
    }

    #[tokio::test]
    async fn idle_sse_stream_inserts_idle_event_between_runs_of_pings() {
        struct Pings(u32);
        impl Source for Pings {
            async fn next(&mut self) -> Option<Frame> {
                self.0 = self.0.checked_sub(1)?;
                Some(Frame::Ping)
            }
        }
        let body = respond(Framing::EventStream, Pings(1003)).into_body();
        let text = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        let block =
            ":\n".repeat(500) + "event: idle\ndata: {\"reason\":\"nothing has changed\"}\n\n";
        assert_eq!(text, format!("retry: 2000\n{block}{block}:\n"));
    }

    #[test]
    fn ndjson_encodes_one_document_per_line() {
        let text = Framing::NdJson.encode(&change());
        assert_eq!(
            text,
            "{\"event\":\"change\",\"id\":\"7.18423\",\"data\":{\"text\":\"a\\nb\\u2028\"}}\n"
        );
        assert_eq!(
            Framing::NdJson.encode(&Frame::event("part", &1)),
            "{\"event\":\"part\",\"data\":1}\n"
        );
        assert_eq!(Framing::NdJson.encode(&Frame::Ping), "\n");
    }
}

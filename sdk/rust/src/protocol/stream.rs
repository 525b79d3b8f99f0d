//! Reads event streams, either over a single connection or as a subscription that survives
//! reconnects.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::stream::BoxStream;
use http::header::CONTENT_TYPE;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::timeout;
use tokio_util::codec::{Decoder, LinesCodec};

use super::decision::{Action, Cause, Phase};
use super::endpoints::Route;
use super::failure::{Failure, Retries};
use super::request::Request;
use super::time::Backoff;
use super::transport::Transport;
use crate::error::{Error, Result};

/// How long a stream may stay silent before it times out. Members send a heartbeat every 4 seconds.
const SILENCE_MAX: Duration = Duration::from_secs(15);

const STREAM_TYPE: &str = "application/x-ndjson";

/// A stream of updates that resumes automatically after an interruption.
///
/// The stream yields an error and terminates if the client closes or a member rejects the initial
/// request. Later rejections are reported and retried.
pub type Updates<T> = BoxStream<'static, Result<T>>;

/// An event from one of the REST API's streams.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Event {
    /// The event type, such as `leader`.
    #[serde(rename = "event")]
    pub name: String,
    /// The event's cursor, if it has one.
    pub id: Option<String>,
    /// The event's JSON payload.
    pub data: Value,
}

/// Reads a stream's events. The owner decides how long to wait between connections.
pub(crate) struct EventReader {
    request: Request,
    retries: Retries,
    pub(super) silence_max: Duration,
    connection: Option<(Arc<Route>, Lines)>,
}

/// Reads a single streaming response line by line.
struct Lines {
    body: Incoming,
    buffer: BytesMut,
    codec: LinesCodec,
}

impl EventReader {
    /// If there's no caller to return a rejection to, `phase` should be [`Phase::Resuming`].
    pub(crate) fn new(request: Request, phase: Phase, backoff: Backoff) -> Self {
        let mut retries = Retries::new(backoff);
        retries.phase = phase;
        Self {
            request: request.header("accept", STREAM_TYPE),
            retries,
            silence_max: SILENCE_MAX,
            connection: None,
        }
    }

    /// Returns the next event, connecting first if necessary. A heartbeat is returned as an event
    /// with an empty name. If the connection ends or can't be opened, returns what to do about it.
    pub(crate) async fn next(&mut self, transport: &Transport) -> Result<Event, (Action, Error)> {
        loop {
            let (route, lines) = match self.connection.take() {
                Some((route, lines)) => (route, Some(lines)),
                None => {
                    let detour = self.retries.take_detour();
                    (
                        detour.unwrap_or_else(|| transport.endpoints.current()),
                        None,
                    )
                }
            };
            let read = self.read(transport, &route, lines);
            let failure = match route.left.run_until_cancelled(read).await {
                Some(Ok(event)) => return Ok(event),
                Some(Err(failure)) => failure,
                None => Failure::closed(),
            };
            let action = self
                .retries
                .settle(transport, &self.request, &route, &failure);
            self.disconnect();
            if action != Action::LogIn {
                return Err((action, failure.error));
            }
        }
    }

    pub(crate) fn backoff(&mut self) -> &mut Backoff {
        &mut self.retries.backoff
    }

    /// Closes the connection if it's still open, and waits until the stream may reconnect.
    pub(crate) async fn wait_to_reconnect(&mut self, transport: &Transport) {
        self.disconnect();
        tokio::join!(self.backoff().wait(), transport.endpoints.reconnects.wait());
    }

    fn disconnect(&mut self) {
        self.connection = None;
        if self.retries.phase == Phase::Open {
            self.retries.phase = Phase::Resuming;
        }
    }

    async fn read(
        &mut self,
        transport: &Transport,
        route: &Arc<Route>,
        lines: Option<Lines>,
    ) -> Result<Event, Failure> {
        let mut lines = match lines {
            Some(lines) => lines,
            None => {
                let open = Box::pin(Lines::open(transport, route, &self.request));
                timeout(self.silence_max, open)
                    .await
                    .map_err(|_| Failure::timeout())??
            }
        };
        self.retries.phase = Phase::Open;
        let event = match lines.next(self.silence_max).await?.trim_ascii() {
            "" => Event::default(),
            line => serde_json::from_str(line).map_err(Failure::broken)?,
        };
        if event.name == "goaway" {
            let reason = "the member asked the client to reconnect (goaway)";
            return Err(Failure::new(Cause::Unavailable, reason));
        }
        self.connection = Some((route.clone(), lines));
        Ok(event)
    }
}

impl Lines {
    async fn open(
        transport: &Transport,
        route: &Route,
        request: &Request,
    ) -> Result<Self, Failure> {
        request.validity.clone()?;
        // Open a new connection, so that the stream doesn't take the idle one that keepalives use.
        let mut connection = transport.dial(route).await?;
        let response = transport.open(route, &mut connection, request).await?;
        let is_stream = response
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(STREAM_TYPE.as_bytes()));
        if !is_stream {
            let reason = format!("{} is not an event stream", request.path);
            return Err(Error::Invalid(reason).into());
        }
        Ok(Self {
            body: response.into_body(),
            buffer: BytesMut::new(),
            codec: LinesCodec::new(),
        })
    }

    /// Returns the next complete line. We drive the codec ourselves because the timeout applies to
    /// each frame, and a line can be many megabytes long.
    async fn next(&mut self, silence_max: Duration) -> Result<String, Failure> {
        loop {
            if let Some(line) = self
                .codec
                .decode(&mut self.buffer)
                .map_err(Failure::broken)?
            {
                return Ok(line);
            }
            let frame = timeout(silence_max, self.body.frame())
                .await
                .map_err(|_| Failure::timeout())?
                .ok_or_else(Failure::closed)?
                .map_err(Failure::broken)?;
            self.buffer
                .extend_from_slice(&frame.into_data().unwrap_or_default());
        }
    }
}

/// An event stream that resumes from its cursor.
pub(super) struct Subscription(EventReader);

impl Subscription {
    pub(super) fn new(request: Request) -> Self {
        Self(EventReader::new(
            request,
            Phase::Pending,
            Backoff::background(),
        ))
    }

    /// Returns the next event, preceded by any `part` events that belong to it.
    pub(super) async fn next(&mut self, transport: &Transport) -> Result<Vec<Event>> {
        let reader = &mut self.0;
        reader.backoff().reset();
        let mut events = Vec::new();
        loop {
            let event = match reader.next(transport).await {
                Ok(event) => event,
                Err((Action::Raise, error)) => return Err(error),
                Err((action, error)) => {
                    if action == Action::Report {
                        transport
                            .options
                            .diagnostics
                            .report(&reader.request.path, &error);
                    }
                    events.clear();
                    reader.wait_to_reconnect(transport).await;
                    continue;
                }
            };
            match event.name.as_str() {
                "auth-expired" => {}
                "" => reader.backoff().reset(),
                "part" => events.push(event),
                _ => {
                    if let Some(cursor) = &event.id {
                        reader.request = reader.request.clone().header("last-event-id", cursor);
                    }
                    events.push(event);
                    return Ok(events);
                }
            }
        }
    }
}

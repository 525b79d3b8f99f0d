//! Reads event streams, either over a single connection or as a subscription that survives
//! reconnects.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;

use super::classify::{STREAM_TYPE, classify_line};
use super::decision::{Action, Cause, Phase};
use super::endpoints::Route;
use super::event::Event;
use super::failure::{Failure, Retries};
use super::lines::Lines;
use super::request::Request;
use super::time::Backoff;
use super::transport::Transport;
use crate::error::{Error, Result};

/// How often we ask members to send a heartbeat on a quiet stream.
const HEARTBEAT: &str = "10s";
/// How long a stream may stay silent before it times out.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// A stream of updates that resumes automatically after an interruption.
///
/// The stream yields an error and terminates if the client closes or a member rejects the initial
/// request. Later rejections are reported and retried.
pub type Updates<T> = BoxStream<'static, Result<T>>;

/// Reads a stream's events. The owner decides how long to wait between connections.
pub(crate) struct EventReader {
    request: Request,
    retries: Retries,
    pub(super) silence_max: Duration,
    connection: Option<(Arc<Route>, Lines)>,
}

/// Describes why a connection ended or couldn't be opened.
pub(crate) struct Interruption {
    pub(crate) action: Action,
    pub(crate) error: Error,
    /// Whether the member said that it's going away or can't serve the stream.
    pub(super) is_announced: bool,
    /// The abandoned connection, which may still be open.
    pub(super) lines: Box<Lines>,
}

impl EventReader {
    /// If there's no caller to return a rejection to, `phase` should be [`Phase::Resuming`].
    pub(crate) fn new(request: Request, phase: Phase, backoff: Backoff) -> Self {
        let mut retries = Retries::new(backoff);
        retries.phase = phase;
        Self {
            request,
            retries,
            silence_max: SILENCE_MAX,
            connection: None,
        }
    }

    /// Returns the next event, connecting first if necessary. A heartbeat is returned as an event
    /// with an empty name. If the connection ends or can't be opened, returns what to do about it.
    pub(crate) async fn next(&mut self, transport: &Arc<Transport>) -> Result<Event, Interruption> {
        loop {
            let is_new = self.connection.is_none();
            let (route, mut lines) = self
                .connection
                .take()
                .unwrap_or_else(|| self.prepare_connection(transport));
            let read = async {
                if is_new {
                    lines.receive(self.silence_max).await?;
                }
                self.read(&mut lines).await
            };
            let failure = match route.left.run_until_cancelled(read).await {
                Some(Ok(event)) => {
                    self.connection = Some((route, lines));
                    return Ok(event);
                }
                Some(Err(failure)) => failure,
                None => Failure::closed(),
            };
            let action = self
                .retries
                .settle(transport, &self.request, &route, &failure);
            self.disconnect();
            if action != Action::LogIn {
                return Err(Interruption {
                    action,
                    is_announced: failure.cause == Cause::Unavailable,
                    error: failure.error,
                    lines: Box::new(lines),
                });
            }
        }
    }

    /// Closes the connection if it's still open, and uses `request` for the next one.
    pub(super) fn restart_with(&mut self, request: Request) {
        self.disconnect();
        self.request = request;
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

    fn prepare_connection(&mut self, transport: &Arc<Transport>) -> (Arc<Route>, Lines) {
        let detour = self.retries.take_detour();
        let route = detour.unwrap_or_else(|| transport.endpoints.current());
        let request = self
            .request
            .clone()
            .header("accept", STREAM_TYPE)
            .header("quorate-heartbeat", HEARTBEAT);
        (route.clone(), Lines::new(transport.clone(), route, request))
    }

    async fn read(&mut self, lines: &mut Lines) -> Result<Event, Failure> {
        self.retries.phase = Phase::Open;
        classify_line(&lines.next(self.silence_max).await?)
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
    pub(super) async fn next(&mut self, transport: &Arc<Transport>) -> Result<Vec<Event>> {
        let reader = &mut self.0;
        reader.backoff().reset();
        let mut events = Vec::new();
        loop {
            let event = match reader.next(transport).await {
                Ok(event) => event,
                Err(Interruption {
                    action: Action::Raise,
                    error,
                    ..
                }) => return Err(error),
                Err(Interruption {
                    action,
                    error,
                    lines,
                    ..
                }) => {
                    drop(lines);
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

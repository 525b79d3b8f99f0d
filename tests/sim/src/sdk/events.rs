//! Implements an event stream that reconnects using the ID of the last event.

use std::time::Duration;

use serde_json::Value;
use tokio::time::{Instant, timeout, timeout_at};

use super::client::{Client, TIMEOUT};
use super::request::{Request, text};
use crate::client_port::Incoming;
use crate::trace::trace;

/// How long a connection can be silent before we consider it dead. Heartbeats are sent every 10
/// seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(12);

pub(crate) enum Event {
    /// The stream connected without a cursor, so it starts with the current state.
    Start,
    /// An event's name and data.
    Named(String, Value),
    Heartbeat,
    /// The member responded with a 404.
    NotFound,
}

/// An event stream that continues across reconnects.
pub(crate) struct Events {
    client: Client,
    path: String,
    withdraws_queued: bool,
    last_id: Option<String>,
    connection: Option<Connection>,
}

pub(crate) struct Connection {
    incoming: Incoming,
    unread: Vec<u8>,
    breaks_at: Option<Instant>,
}

impl Events {
    /// Subscribes to the resource at `path`.
    pub(crate) fn new(client: &Client, path: &str) -> Self {
        Self {
            client: client.clone(),
            path: format!("{path}/events"),
            withdraws_queued: false,
            last_id: None,
            connection: None,
        }
    }

    pub(crate) fn with_query(mut self, query: &str) -> Self {
        self.path = format!("{}?{query}", self.path);
        self
    }

    /// Asks members to withdraw a session's queued claims whenever a connection breaks.
    pub(super) const fn withdrawing_queued(mut self) -> Self {
        self.withdraws_queued = true;
        self
    }

    pub(crate) async fn next(&mut self) -> Event {
        loop {
            let event = match &mut self.connection {
                None => self.connect().await,
                Some(connection) => match connection.line().await {
                    Some(line) => self.parse(&line),
                    None => {
                        self.disconnect().await;
                        None
                    }
                },
            };
            if let Some(event) = event {
                return event;
            }
        }
    }

    async fn connect(&mut self) -> Option<Event> {
        let client = &self.client;
        let mut request = Request::get(&self.path).header("accept", "application/x-ndjson");
        if let Some(id) = &self.last_id {
            request = request.header("last-event-id", id);
        }
        if self.withdraws_queued {
            request = request.header("quorate-on-close", "withdraw-queued");
        }
        let not_found = match timeout(TIMEOUT, client.connect(&request)).await {
            Ok(Some(incoming)) if incoming.status == 200 => {
                let lifetime = client.time_to_disconnect(2, 3000);
                self.connection = Some(Connection {
                    incoming,
                    unread: Vec::new(),
                    breaks_at: lifetime.map(|time| Instant::now() + time),
                });
                return self.last_id.is_none().then_some(Event::Start);
            }
            Ok(Some(incoming)) => client.receive(&request, incoming, &[404]).await,
            Ok(None) | Err(_) => None,
        };
        client.back_off().await;
        not_found.map(|_| Event::NotFound)
    }

    /// Drops the connection after a delay. The old member may not notice the disconnect until the
    /// client has already moved on, as can happen behind a proxy.
    async fn disconnect(&mut self) {
        let connection = self.connection.take();
        let proxy = self.client.clone();
        tokio::spawn(async move {
            proxy.sleep_ms(0, 600).await;
            drop(connection);
        });
        self.client.back_off().await;
    }

    fn parse(&mut self, line: &[u8]) -> Option<Event> {
        if line == b"\n" {
            return Some(Event::Heartbeat);
        }
        let mut event: Value = serde_json::from_slice(line).expect("a line of JSON");
        if let Some(id) = event["id"].as_str() {
            self.last_id = Some(id.to_owned());
        }
        let name = text(&event["event"]);
        // The stream closes after either of these events.
        if name == "goaway" || name == "problem" {
            return None;
        }
        trace!(self.client.cluster.trace, "{}< {event}", self.client.name);
        Some(Event::Named(name, event["data"].take()))
    }
}

impl Connection {
    /// Subscribes over a connection that never breaks on its own. Returns `None` if the member
    /// rejects the subscription.
    pub(crate) async fn open(client: &Client, path: &str) -> Option<Self> {
        let request =
            Request::get(&format!("{path}/events")).header("accept", "application/x-ndjson");
        let incoming = client.connect(&request).await?;
        (incoming.status == 200).then_some(Self {
            incoming,
            unread: Vec::new(),
            breaks_at: None,
        })
    }

    /// Returns the next event other than a heartbeat, or `None` once the connection has closed.
    pub(crate) async fn event(&mut self) -> Option<Value> {
        loop {
            let line = self.line().await?;
            if let Ok(event) = serde_json::from_slice(&line) {
                return Some(event);
            }
        }
    }

    /// Returns the next line, or `None` once the connection has closed.
    async fn line(&mut self) -> Option<Vec<u8>> {
        loop {
            if let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                return Some(self.unread.drain(..=end).collect());
            }
            let end = self.breaks_at.unwrap_or(Instant::now() + IDLE_TIMEOUT);
            let chunk = timeout_at(end, self.incoming.chunks.recv()).await.ok()??;
            self.unread.extend_from_slice(&chunk);
        }
    }
}

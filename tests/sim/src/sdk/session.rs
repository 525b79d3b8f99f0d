//! Implements a session with keepalives, a deadline, and an event stream. Several callers can share
//! one session.
//!
//! This module also checks two guarantees: a session doesn't expire before the client's deadline,
//! and the stream reports the loss of each claim before it reports the end of the session.

use std::time::Duration;

use futures::future::join_all;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::claim::{Claim, Table};
use super::client::{Client, TIMEOUT};
use super::events::{Event, Events};
use super::request::{Request, text};
use crate::condition::Condition;
use crate::trace::violation;

/// How long the client keeps reading the event stream after closing a session.
const LAST_EVENTS: Duration = Duration::from_millis(200);

pub(crate) struct Session {
    pub(crate) id: String,
    pub(crate) ttl: Duration,
    shared: Shared,
    tasks: JoinSet<()>,
}

/// The state that a session's tasks share.
#[derive(Clone)]
struct Shared {
    client: Client,
    path: String,
    client_deadline: Duration,
    state: watch::Sender<State>,
    claims: Table,
}

struct State {
    deadline: Instant,
    has_ended: bool,
    /// The number of keepalive attempts that haven't been confirmed.
    unconfirmed: u32,
}

impl Session {
    pub(crate) async fn open(client: &Client) -> Self {
        Self::open_with(client, &json!({"ttl": session_ttl(client)})).await
    }

    pub(crate) async fn open_with(client: &Client, settings: &Value) -> Self {
        let request = Request::post("/sessions").json(settings);
        // If a failed attempt did create a session, that session holds nothing and will simply
        // expire.
        let (sent, session) = loop {
            let sent = Instant::now();
            if let Some(response) = client.attempt(&request, &[201], TIMEOUT).await {
                break (sent, response.body);
            }
        };
        let id = text(&session["id"]);
        let client_deadline = millis(&session["client_deadline_ms"]);
        let shared = Shared {
            client: client.clone(),
            path: format!("/sessions/{id}"),
            client_deadline,
            state: watch::Sender::new(State {
                deadline: sent + client_deadline,
                has_ended: false,
                unconfirmed: 0,
            }),
            claims: Table::new(),
        };
        let interval = millis(&session["keepalive_interval_ms"]);
        let mut tasks = JoinSet::new();
        tasks.spawn(shared.clone().keep_alive(sent, interval));
        tasks.spawn(shared.clone().follow());
        tasks.spawn(shared.claims.clone().release_strays(client.clone()));
        Self {
            id,
            ttl: duration(&session["ttl"]),
            shared,
            tasks,
        }
    }

    pub(crate) const fn client(&self) -> &Client {
        &self.shared.client
    }

    /// Runs `work` and cancels it at the session's deadline, so `work` never sees a response that
    /// arrives after the deadline.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let expired = async {
            while self.shared.is_valid() {
                sleep_until(self.shared.deadline()).await;
            }
        };
        tokio::select! {
            biased;
            () = expired => None,
            result = work => Some(result),
        }
    }

    /// Returns a handle for one acquisition of the lock or election at `resource`.
    pub(crate) fn claim(&self, resource: &str) -> Claim {
        let claims = &self.shared.claims;
        claims.register(self.client(), &self.id, resource)
    }

    /// Sends one keepalive to an arbitrary member, just to get that member's list of claims. We
    /// don't extend the deadline, so a pinned client still depends on its own member.
    pub(crate) async fn list_elsewhere(&self) {
        let client = self.client().elsewhere();
        let request = self.shared.keepalive_request();
        if let Some(list) = client.send_unchecked(&request).await {
            self.shared.claims.apply_keepalive(&list);
        }
    }

    /// Reads an extra session stream from an arbitrary member, and never returns. Dropping the
    /// future looks like a crash to that member, which may not know about a recent grant.
    pub(crate) async fn listen_elsewhere(&self) -> ! {
        let client = self.client().elsewhere();
        let mut events = Events::new(&client, &self.shared.path).withdrawing_queued();
        loop {
            events.next().await;
        }
    }

    /// Returns whether a keepalive may still be on its way to the leader.
    pub(crate) fn has_unconfirmed_keepalive(&self) -> bool {
        self.shared.state.borrow().unconfirmed > 0
    }

    /// Closes the session. Any work under the session must have stopped.
    pub(crate) async fn close(mut self) {
        let query = if self.shared.is_valid() {
            ""
        } else {
            "?lost=true"
        };
        let state = &self.shared.state;
        state.send_modify(|state| state.deadline = Instant::now());
        let request = Request::delete(&format!("{}{query}", self.shared.path));
        self.client().send(&request, &[204]).await;
        // A member without a quorum will never report the end of the session.
        _ = timeout(LAST_EVENTS, self.ended()).await;
        self.tasks.shutdown().await;
    }

    /// Simulates the death of the client's process. Its connections close and nothing is released,
    /// though a keepalive may still be in flight.
    pub(crate) fn crash(self) {
        self.client().send_late(2, self.shared.keepalive_request());
    }

    /// Freezes the client right after it sends `requests`. The client sends no more keepalives, but
    /// it keeps a connection open for each request, plus one for a session stream, until that
    /// connection gets a response.
    pub(crate) fn freeze(self, mut requests: Vec<Request>) {
        requests.push(Request::get(&format!("{}/events", self.shared.path)));
        let client = self.client().clone();
        tokio::spawn(async move {
            join_all(requests.iter().map(|request| client.connect(request))).await;
        });
    }

    async fn ended(&self) {
        let mut state = self.shared.state.subscribe();
        state
            .wait_for(|state| state.has_ended)
            .await
            .expect("a sender");
    }
}

impl Shared {
    fn deadline(&self) -> Instant {
        self.state.borrow().deadline
    }

    fn is_valid(&self) -> bool {
        Instant::now() < self.deadline()
    }

    /// Extends the deadline, unless it has already passed.
    fn renew(&self, sent: Instant) {
        if self.is_valid() {
            self.state
                .send_modify(|state| state.deadline = sent + self.client_deadline);
        }
    }

    async fn keep_alive(self, opened: Instant, interval: Duration) {
        let mut sent = opened;
        loop {
            sleep_until(sent + interval).await;
            let response = tokio::select! {
                biased;
                () = sleep_until(self.deadline()) => return,
                response = self.send_keepalive() => response,
                response = self.hedge(interval / 3) => response,
                response = self.hedge(interval * 2 / 3) => response,
            };
            let Some(confirmed) = response else {
                return self.check_end();
            };
            sent = confirmed;
            self.renew(sent);
        }
    }

    async fn hedge(&self, delay: Duration) -> Option<Instant> {
        sleep(delay).await;
        self.client.move_on();
        self.send_keepalive().await
    }

    /// Sends keepalives until one is confirmed, and returns the time at which that attempt was
    /// sent. Returns `None` if the session is gone.
    async fn send_keepalive(&self) -> Option<Instant> {
        let request = self.keepalive_request();
        while self.is_valid() {
            let sent = Instant::now();
            self.state.send_modify(|state| state.unconfirmed += 1);
            let attempt = self
                .client
                .attempt(&request, &[200, 404], self.client_deadline);
            if let Some(response) = attempt.await {
                if response.status == 404 {
                    return None;
                }
                self.state.send_modify(|state| state.unconfirmed -= 1);
                self.claims.apply_keepalive(&response.body);
                return Some(sent);
            }
        }
        None
    }

    fn keepalive_request(&self) -> Request {
        Request::post(&format!("{}/keepalive", self.path))
    }

    async fn follow(self) {
        let mut events = Events::new(&self.client, &self.path).withdrawing_queued();
        loop {
            match events.next().await {
                Event::Named(name, _) if name == "ended" => break self.check_all_lost(),
                Event::NotFound => break,
                Event::Named(name, data) => self.claims.apply_event(&name, &data),
                #[cfg(feature = "seeded-bugs")]
                Event::Heartbeat if model::seeded_bug("client that trusts heartbeats") => {
                    self.renew(Instant::now());
                }
                Event::Start | Event::Heartbeat => {}
            }
        }
        self.check_end();
        self.state.send_modify(|state| state.has_ended = true);
    }

    fn check_end(&self) {
        if self.is_valid() {
            let trace = &self.client.cluster.trace;
            violation!(trace, "session", "{} ends before its deadline", self.path);
        }
    }

    fn check_all_lost(&self) {
        for id in self.claims.streamed() {
            violation!(
                self.client.cluster.trace,
                "session",
                "{} ends without a `lost` event for {id}",
                self.path
            );
        }
    }
}

/// Returns a TTL that suits the run's network and disks.
pub(crate) const fn session_ttl(client: &Client) -> &'static str {
    match client.cluster.condition {
        Condition::RoundTrips(_) | Condition::Syncs(_) => "7s",
        _ => "3s",
    }
}

pub(crate) fn millis(field: &Value) -> Duration {
    Duration::from_millis(field.as_u64().expect("a number of milliseconds"))
}

/// Parses a duration such as `1.666s` or `833ms`.
fn duration(field: &Value) -> Duration {
    let text = text(field);
    let number = text.trim_end_matches(['m', 's']);
    let time = Duration::from_secs_f64(number.parse().expect("a duration"));
    if text.ends_with("ms") {
        time / 1000
    } else {
        time
    }
}

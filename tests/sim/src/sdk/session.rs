//! A session with its keepalives, its deadline and its event stream.
//!
//! Each session checks two promises. It does not end before the client's deadline. Its stream
//! reports the loss of each claim before it reports the end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::client::{Client, TIMEOUT};
use super::events::{Event, Events};
use super::request::{Request, text};
use crate::condition::Condition;
use crate::trace::violation;

/// Time for which a client reads the stream of a session that it has closed.
const LAST_EVENTS: Duration = Duration::from_millis(200);

/// An open session.
pub(crate) struct Session {
    pub(crate) id: String,
    shared: Shared,
    tasks: JoinSet<()>,
}

/// What the tasks of a session share.
#[derive(Clone)]
struct Shared {
    client: Client,
    path: String,
    client_deadline: Duration,
    state: watch::Sender<State>,
}

struct State {
    deadline: Instant,
    /// The claims in the stream, by their resource. Those that hold have a token.
    claims: BTreeMap<String, Option<i64>>,
    /// The tokens that the stream has reported as lost.
    lost: BTreeSet<i64>,
    has_ended: bool,
}

impl Session {
    /// Opens a session, in one of three cases with a disconnect grace.
    pub(crate) async fn open(client: &Client) -> Self {
        let seconds = match client.cluster.condition {
            Condition::RoundTrips(_) | Condition::Syncs(_) => 6,
            _ => 2,
        };
        let mut settings = json!({"ttl": format!("{}s", seconds + 1)});
        if client.rng().once_in(3) {
            settings["disconnect_grace"] = json!(format!("{seconds}s"));
        }
        let request = Request::post("/sessions").json(&settings);
        // The session of a failed attempt holds nothing, and expires.
        let (sent, session) = loop {
            let sent = Instant::now();
            if let Some(response) = client.attempt(&request, &[201], TIMEOUT).await {
                break (sent, response.body);
            }
        };
        let id = text(&session["id"]);
        let client_deadline = duration(&session["client_deadline"]);
        let shared = Shared {
            client: client.clone(),
            path: format!("/sessions/{id}"),
            client_deadline,
            state: watch::Sender::new(State {
                deadline: sent + client_deadline,
                claims: BTreeMap::new(),
                lost: BTreeSet::new(),
                has_ended: false,
            }),
        };
        let interval = duration(&session["keepalive_interval"]);
        let mut tasks = JoinSet::new();
        tasks.spawn(shared.clone().keep_alive(sent, interval));
        tasks.spawn(shared.clone().follow());
        Self { id, shared, tasks }
    }

    pub(crate) const fn client(&self) -> &Client {
        &self.shared.client
    }

    /// Runs `work`, but stops it at the deadline. The work never sees a later response.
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

    /// Waits until the stream reports that a claim holds.
    pub(crate) async fn granted(&self) {
        self.wait_for(|state| state.claims.values().any(Option::is_some))
            .await;
    }

    /// Waits until the stream reports the loss of the claim with `token`.
    pub(crate) async fn lost(&self, token: i64) {
        self.wait_for(|state| state.lost.contains(&token)).await;
    }

    /// Closes the session. Its work must have stopped.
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
        // A member without a majority never reports the end.
        _ = timeout(LAST_EVENTS, self.wait_for(|state| state.has_ended)).await;
        self.tasks.shutdown().await;
    }

    async fn wait_for(&self, condition: impl FnMut(&State) -> bool) {
        let mut state = self.shared.state.subscribe();
        state.wait_for(condition).await.expect("a sender");
    }
}

impl Shared {
    fn deadline(&self) -> Instant {
        self.state.borrow().deadline
    }

    fn is_valid(&self) -> bool {
        Instant::now() < self.deadline()
    }

    /// Moves the deadline, unless it has passed.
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

    /// Returns when the confirmed attempt was sent, or `None` if the session has ended.
    async fn send_keepalive(&self) -> Option<Instant> {
        let request = Request::post(&format!("{}/keepalive", self.path));
        while self.is_valid() {
            let sent = Instant::now();
            let attempt = self
                .client
                .attempt(&request, &[200, 404], self.client_deadline);
            if let Some(response) = attempt.await {
                return (response.status == 200).then_some(sent);
            }
        }
        None
    }

    async fn follow(self) {
        let mut events = Events::new(&self.client, &self.path);
        loop {
            match events.next().await {
                Event::Named(name, _) if name == "ended" => break self.check_all_lost(),
                Event::NotFound => break,
                Event::Named(name, data) => {
                    self.state.send_modify(|state| state.apply(&name, &data));
                }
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
        for resource in self.state.borrow().claims.keys() {
            violation!(
                self.client.cluster.trace,
                "session",
                "{} ends without a `lost` event for {resource}",
                self.path
            );
        }
    }
}

impl State {
    fn apply(&mut self, event: &str, data: &Value) {
        let entry = |claim: &Value| (text(&claim["resource"]), claim["token"].as_i64());
        match event {
            "session" => {
                let claims = data["claims"].as_array().expect("a list of claims");
                let before =
                    std::mem::replace(&mut self.claims, claims.iter().map(entry).collect());
                for (resource, token) in before {
                    if self.claims.get(&resource) != Some(&token) {
                        self.lost.extend(token);
                    }
                }
            }
            "granted" | "queued" => self.claims.extend([entry(data)]),
            "lost" => {
                let (resource, token) = entry(data);
                self.claims.remove(&resource);
                self.lost.extend(token);
            }
            _ => {}
        }
    }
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

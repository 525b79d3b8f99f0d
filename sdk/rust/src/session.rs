//! Session of a client over the REST API. Locks, leadership and messages belong to it.
//!
//! The client treats the session as lost before any member can end it. A member ends it when its
//! TTL has passed since the last keepalive, or when the disconnect grace has passed since the
//! connection of its event stream broke. The client may not notice that break. So it counts the
//! grace from the last received line, and the TTL from the moment at which it sent the last
//! answered keepalive.

use std::collections::{BTreeMap, HashMap};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use etcd_client::http::request::Builder;
use etcd_client::http::{Request, Response};
use etcd_client::{Error, random, seconds, uptime};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tokio::select;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::calls::Held;
use crate::{Options, Quorate, RELEASE_WAIT};

/// Time without users after which a session is ended.
const IDLE: Duration = Duration::from_secs(1);

/// Maximum time between two looks at the clock.
const TICK: Duration = Duration::from_millis(100);

/// Place of a caller: the lock or the election, such as `locks/nightly`, and the number of the
/// caller.
pub(crate) type Place = (String, u64);

/// A session. It ends after [`IDLE`] without references from others than the client and its own
/// tasks.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) id: String,
    pub(crate) q: Quorate,
    path: String,
    /// Time for which it is valid after a keepalive.
    life: Duration,
    /// Time for which it is valid after a line of the event stream.
    grace: Duration,
    /// Time at which a member has opened it.
    pub(crate) began: Instant,
    pub(crate) state: watch::Sender<State>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    /// Callers that want or hold a lock or an election. Tokens up to the number are lost. It is 0
    /// while nothing has changed since the last request.
    pub(crate) callers: BTreeMap<Place, i64>,
    /// Time at which the last answered keepalive was sent.
    renewed: Duration,
    /// Time of the last line from the stream. The maximum if a member has ended the stream itself,
    /// because the grace does not apply then.
    heard: Duration,
    pub(crate) is_over: bool,
    pub(crate) is_deleted: bool,
}

impl Session {
    pub(crate) async fn open(q: &Quorate) -> Result<Arc<Self>, Error> {
        let closed = |_error| Error::Config("the client is closed".to_owned());
        // Until the old session is deleted, the new one would wait for its locks.
        let turn = timeout(RELEASE_WAIT, q.0.sessions.clone().acquire_owned())
            .await
            .ok()
            .transpose()
            .map_err(closed)?;
        let Options {
            name,
            labels,
            ttl,
            disconnect_grace,
            ..
        } = &q.0.options;
        let grace = disconnect_grace.min(ttl).as_secs_f64();
        let about = json!({"name": name, "labels": labels, "ttl": ttl.as_secs_f64(), "disconnect_grace": grace});
        let id = format!("{:x}", (random() >> 2) | (1 << 62));
        let path = q.path(&format!("sessions/{id}"));
        // Taken before the first attempt, because each attempt may have opened the session.
        let renewed = uptime();
        let answer = q.request(Request::put(&path), about).await?.into_body();
        let [life, grace] =
            ["client_deadline", "disconnect_grace"].map(|name| seconds(&answer[name]));
        // With a shorter grace than a second, members do not send lines more often.
        let q = q.clone();
        let grace = grace.max(Duration::from_secs(1));
        let began = Instant::now();
        let state = watch::Sender::new(State {
            renewed,
            ..State::default()
        });
        let session = Arc::new(Self {
            id,
            q,
            path,
            life,
            grace,
            began,
            state,
        });
        session.q.0.runtime.spawn(session.clone().live(turn));
        Ok(session)
    }

    /// Renews the session until it is lost or unused. Then deletes it, so that other clients need
    /// not wait for its locks.
    async fn live(self: Arc<Self>, _turn: Option<OwnedSemaphorePermit>) {
        let events = self.q.0.runtime.spawn(self.clone().follow());
        let mut used = uptime();
        let mut renewal = self.q.0.runtime.spawn(async {});
        while self.is_alive() && !self.q.0.sessions.is_closed() && uptime() - used < IDLE {
            let _ = timeout(
                self.left(1).min(TICK),
                self.wait_until(|state| state.is_over),
            )
            .await;
            // The client has one reference, and tasks of the session have two. A keepalive has
            // another one.
            used = if Arc::strong_count(&self) > 3 + usize::from(!renewal.is_finished()) {
                uptime()
            } else {
                used
            };
            if self.left(2).is_zero() && renewal.is_finished() {
                renewal = self.q.0.runtime.spawn(self.clone().renew());
            }
        }
        events.abort();
        renewal.abort();
        self.end();
        let _ = self
            .q
            .request(Request::delete(&self.path), Value::Null)
            .await;
        self.state.send_modify(|state| state.is_deleted = true);
    }

    /// Whether the session is valid. This compares the clock, because after a pause of the process
    /// no task may have run yet.
    pub(crate) fn is_alive(&self) -> bool {
        if self.left(1).is_zero() {
            self.end();
        }
        !self.state.borrow().is_over
    }

    pub(crate) fn end(&self) {
        if self
            .state
            .send_if_modified(|state| !std::mem::replace(&mut state.is_over, true))
        {
            // The next caller opens another session.
            *self.q.0.session.lock() = Arc::default();
        }
    }

    /// Waits for a state. The result is always `Some`, for callers that use `?`.
    pub(crate) async fn wait_until(&self, is_so: impl Fn(&State) -> bool) -> Option<()> {
        self.state
            .subscribe()
            .wait_for(|state| is_so(state))
            .await
            .ok()
            .map(drop)
    }

    /// Runs `work` while the session is open and `holds` is true. Otherwise drops it. After a pause
    /// of the process, this compares the clock before `work` continues.
    pub(crate) async fn run<T>(
        &self,
        holds: impl Fn(&State) -> bool,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        select! {
            biased;
            () = poll_fn(|_| if self.is_alive() { Poll::Pending } else { Poll::Ready(()) }) => None,
            _ = self.wait_until(|state| state.is_over || !holds(state)) => None,
            done = work => Some(done),
        }
    }

    pub(crate) async fn request(
        &self,
        request: Builder,
        body: Value,
    ) -> Result<Response<Value>, Error> {
        let answer = self.q.request(request, body).await;
        answer.inspect_err(|error| _ = error.is_problem("session-not-found").then(|| self.end()))
    }

    /// Repeats a request that releases something until it is answered, or until the session is
    /// over. The end of the session releases everything.
    pub(crate) async fn give_back(&self, request: impl Fn() -> Builder, body: Value) {
        while self.is_alive()
            && matches!(
                self.request(request(), body.clone()).await,
                Err(Error::TimedOut { .. })
            )
        {}
    }

    /// Returns the time until the first of so many equal parts of the session's life is over. A
    /// keepalive renews it.
    fn left(&self, parts: u32) -> Duration {
        let state = self.state.borrow();
        // A sixth of the grace is a reserve for the transmission of a line.
        let heard = state
            .heard
            .max(state.renewed)
            .saturating_add(self.grace / 6 * 5 / parts);
        heard
            .min(state.renewed + self.life / parts)
            .saturating_sub(uptime())
    }

    /// Sends a keepalive. An attempt takes at most half of the remaining time, so that another
    /// member can still answer.
    async fn renew(self: Arc<Self>) {
        let sent = uptime();
        let keepalive = Request::post(format!("{}/keepalive", self.path));
        match self
            .q
            .0
            .client
            .request_within(keepalive, Value::Null, || self.left(1) / 2)
            .await
        {
            Ok(_) => self
                .state
                .send_modify(|state| state.renewed = state.renewed.max(sent)),
            Err(error) if error.is_problem("session-not-found") => self.end(),
            Err(_) => sleep(self.grace / 20).await,
        }
    }

    /// Keeps an event stream open. After a failure, opens one at the next member.
    async fn follow(self: Arc<Self>) {
        // Members send at least two lines in this time.
        let silence_max = self.life.min(self.grace / 2).min(Duration::from_secs(20));
        loop {
            let heard = self.state.borrow().heard;
            // A member may open the stream from now on.
            self.state
                .send_modify(|state| state.heard = heard.min(uptime()));
            match self
                .q
                .0
                .client
                .lines(&format!("{}/events", self.path), silence_max)
                .await
            {
                Ok(mut lines) => {
                    // The grace period of the last stream may still run.
                    self.clone().renew().await;
                    while let Some(line) = lines.next().await {
                        self.take(&line);
                    }
                }
                Err(error) if error.may_have_happened() => {}
                Err(_) => self
                    .state
                    .send_modify(|state| state.heard = state.heard.max(heard)),
            }
            // The random pause prevents that all clients of a failed member call the next one at
            // once.
            sleep(Duration::from_millis(random() % 500)).await;
        }
    }

    /// Handles a line of the event stream. A blank line is a heartbeat.
    fn take(self: &Arc<Self>, line: &Value) {
        let event = line["event"].as_str().unwrap_or_default();
        let data = &line["data"];
        // After a pause of the process, the line may be old.
        if event == "ended" || !self.is_alive() {
            return self.end();
        }
        let claims = data["claims"]
            .as_array()
            .map_or(std::slice::from_ref(data), Vec::as_slice);
        let mut told: HashMap<String, i64> = claims.iter().filter_map(key_and_token).collect();
        self.state.send_modify(|state| {
            state.heard = if ["goaway", "auth-expired"].contains(&event) {
                Duration::MAX
            } else {
                uptime()
            };
            let callers = &mut state.callers;
            for ((key, _), lost) in callers.iter_mut() {
                *lost = (*lost).max(match (event, told.get(key)) {
                    ("lost", Some(token)) => *token.max(&1),
                    // A missing claim was lost while there was no stream, or it is newer than the
                    // event.
                    ("session", None) => data["revision"].as_i64().unwrap_or(0),
                    (_, token) => token.map_or(0, |token| token - 1),
                });
            }
            // A member has granted the others after their callers had stopped waiting. The next
            // requests wait until these are released.
            told.retain(|key, token| {
                *token > 0 && event != "lost" && callers.keys().all(|(other, _)| other != key)
            });
            callers.extend(told.keys().map(|key| ((key.clone(), 0), 0)));
        });
        for (key, token) in told {
            drop(Held {
                session: self.clone(),
                place: (key, 0),
                token,
                query: String::new(),
            });
        }
    }
}

impl State {
    /// Whether it is this caller's turn in the process, and a request can have a new result.
    pub(crate) fn may_ask(&self, place: &Place) -> bool {
        let is_first = || {
            self.callers
                .range((place.0.clone(), 1)..)
                .next()
                .is_some_and(|(first, _)| first == place)
        };
        self.is_over || self.callers.get(place).is_some_and(|lost| *lost > 0) && is_first()
    }

    pub(crate) fn holds(&self, place: &Place, token: i64) -> bool {
        !self.is_over && self.callers.get(place).is_some_and(|lost| token > *lost)
    }
}

/// Parses a claim in an event. Only the end of the resource counts, because the namespace can come
/// from the access token.
fn key_and_token(claim: &Value) -> Option<(String, i64)> {
    let resource = claim["resource"].as_str()?;
    let (kind, _) = resource.rmatch_indices('/').nth(1)?;
    let key = percent_decode_str(&resource[kind + 1..])
        .decode_utf8_lossy()
        .into_owned();
    Some((key, claim["token"].as_i64().unwrap_or(0)))
}

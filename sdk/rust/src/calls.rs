//! Calls for services: locks, elections, configurations, queues and schedules.

use std::collections::HashSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::http::Request;
use etcd_client::http::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use etcd_client::{BoxError, Error, escaped, random};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::select;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::warn;

use crate::session::{Place, Session};
use crate::{Quorate, RELEASE_WAIT};

/// Maximum wait of a caller without a limit.
const FOREVER: Duration = Duration::from_secs(u32::MAX as u64);

/// Maximum number of claims in the event stream of a session.
const LOCKS_MAX: usize = 1000;

/// A lock or an election that this client holds. If it is dropped without [`Self::release`], it is
/// released in the background.
///
/// Locks are not reentrant: a function that takes a lock twice waits for itself.
#[derive(Debug)]
pub struct Held {
    /// Fencing token. Each later holder has a higher one. Send it with every write, and let the
    /// database refuse a token that is lower than the last one. Nothing else stops the late write
    /// of a process that was paused while another client got the lock.
    pub token: i64,
    pub(crate) session: Arc<Session>,
    pub(crate) place: Place,
    /// Query with a random id, by which the member tells the claim of this caller from that of a
    /// later one.
    pub(crate) query: String,
}

/// The leader of an election.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Leader {
    /// Id of its session.
    pub session: String,
    /// Name of its session.
    pub name: Option<String>,
    /// Value that it publishes, such as its address.
    #[serde(default)]
    pub value: String,
    /// Fencing token.
    pub token: i64,
    /// Time since when it leads, in the format of RFC 3339. None if the member that answers does
    /// not have it.
    pub since: Option<String>,
}

/// Release of a configuration.
#[derive(Clone, Debug, Deserialize)]
pub struct Release<T> {
    /// Number of the release. Each new one has a higher number.
    pub version: u64,
    /// Values of all items.
    pub values: T,
}

/// A message that this client handles. If the client loses the message, the handler is dropped at
/// its next `.await`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Message {
    /// Id of the message.
    #[serde(rename = "message")]
    pub id: String,
    /// Text of the message. For a schedule, the time at which the job was due.
    pub value: String,
    /// Number of this attempt. The first one is 1.
    pub attempt: u32,
    /// Fencing token, as for a lock.
    pub token: i64,
}

/// Handles the messages of a queue in the background, until [`Self::stop`] or the end of the
/// process.
///
/// The only permit is taken while a handler runs. After the semaphore is closed, no handler starts.
#[derive(Debug)]
pub struct Worker(Arc<Semaphore>);

type Handler = Arc<
    dyn Fn(Message) -> Pin<Box<dyn Future<Output = Result<(), BoxError>> + Send>> + Send + Sync,
>;

/// Function of the caller that applies or refuses the values of a release.
type Apply<T> = Box<dyn FnMut(&T) -> Result<(), BoxError> + Send>;

/// Client of a configuration.
struct Follower<T> {
    q: Quorate,
    path: String,
    apply: Apply<T>,
    /// File for the last release.
    file: Option<PathBuf>,
    /// Name by which a rollout selects the release for this client. Each process needs a different
    /// name.
    name: String,
    /// Number of names that the client has used.
    names: u32,
    /// ETag of the last release.
    tag: String,
    /// Result for the last release, with the session in which the client has reported it.
    report: Value,
}

impl Quorate {
    /// Takes a lock, and waits in the queue for it. If the future is dropped, the client leaves the
    /// queue.
    ///
    /// # Errors
    ///
    /// As [`Self::request`].
    pub async fn lock(&self, name: &str) -> Result<Held, Error> {
        self.lock_within(name, FOREVER).await
    }

    /// Takes a lock that is free within this time. Zero tries once.
    ///
    /// # Errors
    ///
    /// [`Error::LockHeld`]: another client still holds it; as [`Self::request`].
    pub async fn lock_within(&self, name: &str, longest: Duration) -> Result<Held, Error> {
        let hold = format!("{:x}", random());
        self.take(
            format!("locks/{name}"),
            json!({"hold": hold, "keep_position": !longest.is_zero()}),
            longest,
        )
        .await
    }

    /// Stands for election, and waits until this client leads. Other clients then see `value`, such
    /// as an address.
    ///
    /// # Errors
    ///
    /// As [`Self::request`].
    pub async fn elect(&self, name: &str, value: &str) -> Result<Held, Error> {
        self.elect_within(name, value, FOREVER).await
    }

    /// Stands for election for at most this time. Zero tries once.
    ///
    /// # Errors
    ///
    /// [`Error::LockHeld`]: another client still leads; as [`Self::request`].
    pub async fn elect_within(
        &self,
        name: &str,
        value: &str,
        longest: Duration,
    ) -> Result<Held, Error> {
        self.take(
            format!("elections/{name}"),
            json!({"value": value}),
            longest,
        )
        .await
    }

    /// Returns the leader of an election. None if there is no leader.
    ///
    /// # Errors
    ///
    /// As [`Self::request`].
    pub async fn leader(&self, name: &str) -> Result<Option<Leader>, Error> {
        self.holder(&format!("elections/{name}")).await
    }

    async fn holder(&self, key: &str) -> Result<Option<Leader>, Error> {
        let found = self
            .request(Request::get(self.path(key)), Value::Null)
            .await?
            .into_body();
        let holder = found.get("holder").unwrap_or(&found["leader"]);
        Deserialize::deserialize(holder).map_err(|error| Error::Config(error.to_string()))
    }

    async fn take(&self, key: String, body: Value, wait: Duration) -> Result<Held, Error> {
        let until = Instant::now() + wait.min(FOREVER);
        let query = body["hold"]
            .as_str()
            .map_or(String::new(), |hold| format!("?hold={hold}"));
        let mut held = self.line_up(&key, &query).await?;
        // This asks when it is this caller's turn in the process, and again after each event about
        // the lock.
        while timeout_at(
            until,
            held.session.wait_until(|state| state.may_ask(&held.place)),
        )
        .await
        .is_ok()
        {
            // If the caller stops waiting, the task continues: the claim can be released only after
            // the member has answered.
            let asking = self.0.runtime.spawn(held.ask(body.clone()));
            let asked;
            (held, asked) = asking
                .await
                .map_err(|error| Error::Config(error.to_string()))?;
            match asked {
                Ok(()) if held.check().is_ok() => return Ok(held),
                Ok(()) if held.session.is_alive() => {}
                Err(error) if error.is_problem("lock-held") => break,
                Err(error) if !error.is_problem("session-not-found") => return Err(error),
                Ok(()) | Err(_) => held = self.line_up(&key, &query).await?,
            }
        }
        let _ = held.release().await;
        let holder = self
            .holder(&key)
            .await
            .ok()
            .flatten()
            .map(|holder| holder.name.unwrap_or(holder.session));
        Err(Error::LockHeld { name: key, holder })
    }

    /// Joins the queue of callers in this process. They take turns, because a session has one claim
    /// on a lock.
    async fn line_up(&self, key: &str, query: &str) -> Result<Held, Error> {
        let session = self.join().await?;
        let mut number = self.0.callers.lock();
        *number += 1;
        let place = (key.to_owned(), *number);
        session
            .state
            .send_modify(|state| _ = state.callers.insert(place.clone(), 1));
        // Without a request, there is nothing to release.
        let held = Held {
            session,
            place,
            token: -1,
            query: query.to_owned(),
        };
        let locks = held
            .session
            .state
            .borrow()
            .callers
            .keys()
            .map(|(key, _)| key)
            .collect::<HashSet<_>>()
            .len();
        let full = || {
            Error::Config(format!(
                "a client can want at most {LOCKS_MAX} locks and elections at a time"
            ))
        };
        if locks > LOCKS_MAX {
            Err(full())
        } else {
            Ok(held)
        }
    }

    /// Follows the configuration `set`, such as `shop/prod`. `apply` gets the values of each new
    /// release. If it returns an error, the previous release stays in use. The client reports the
    /// result to rollouts.
    ///
    /// This returns when the first release is applied. The receiver always has the last applied
    /// release. Drop it to stop.
    ///
    /// # Errors
    ///
    /// [`Error::NotApplied`]: the first release does not fit `T`, or `apply` refused it; as
    /// [`Self::request`].
    pub async fn config<T, F>(
        &self,
        set: &str,
        apply: F,
    ) -> Result<watch::Receiver<Release<T>>, Error>
    where
        T: DeserializeOwned + Send + Sync + 'static,
        F: FnMut(&T) -> Result<(), BoxError> + Send + 'static,
    {
        let q = self.clone();
        let path = format!("{}/configs/{set}", self.0.base);
        let apply = Box::new(apply);
        let file = self
            .0
            .options
            .cache
            .as_ref()
            .map(|folder| folder.join(escaped(&path).to_string()));
        let name = self.0.options.name.clone();
        let tag = String::new();
        let report = Value::Null;
        let mut follower = Follower {
            q,
            path,
            apply,
            file,
            name,
            names: 1,
            tag,
            report,
        };
        let cached = |file: &PathBuf| serde_json::from_slice(&fs::read(file).ok()?).ok();
        let release = match follower.read("0s").await {
            Err(error @ Error::TimedOut { .. }) => {
                follower.file.as_ref().and_then(cached).ok_or(error)?
            }
            read => read?,
        };
        let first = follower.take(&release);
        if first.is_err() {
            let _ = follower.tell(&self.join().await).await;
        }
        let (applied, releases) = watch::channel(first?);
        self.0.runtime.spawn(async move {
            while !follower.q.0.sessions.is_closed() && !applied.is_closed() {
                let step = follower.step(&applied).await;
                pause_after(&follower.path, step).await;
            }
        });
        Ok(releases)
    }

    /// Handles the messages of a queue, one at a time. If the handler fails, the message comes
    /// again after a delay.
    pub fn work<H, F>(&self, queue: &str, handler: H) -> Worker
    where
        H: Fn(Message) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let q = self.clone();
        let path = self.path(&format!("queues/{queue}"));
        let gate = Arc::new(Semaphore::new(1));
        let worker = Worker(gate.clone());
        let handler: Handler = Arc::new(move |message| Box::pin(handler(message)));
        self.0.runtime.spawn(async move {
            while !gate.is_closed() && !q.0.sessions.is_closed() {
                pause_after(&path, handle_one(&q, &path, &gate, &handler).await).await;
            }
        });
        worker
    }

    /// Runs a job at fixed times, once for all clients with the same schedule:
    /// `q.every("invoices", "0 3 * * *", "Europe/Berlin", send)`.
    ///
    /// # Errors
    ///
    /// As [`Self::request`].
    pub async fn every<H, F>(
        &self,
        name: &str,
        cron: &str,
        time_zone: &str,
        handler: H,
    ) -> Result<Worker, Error>
    where
        H: Fn(Message) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let schedule = Request::put(self.path(&format!("schedules/{name}")));
        self.request(schedule, json!({"cron": cron, "time_zone": time_zone}))
            .await?;
        Ok(self.work(name, handler))
    }
}

impl Held {
    /// Checks that the lock is still held. This compares the clock, so it is also correct directly
    /// after a pause of the process.
    ///
    /// # Errors
    ///
    /// [`Error::LockLost`].
    pub fn check(&self) -> Result<(), Error> {
        let holds =
            self.session.is_alive() && self.session.state.borrow().holds(&self.place, self.token);
        if holds {
            Ok(())
        } else {
            Err(Error::LockLost(self.place.0.clone()))
        }
    }

    /// Waits until the lock is lost or released. After a loss, this returns before another client
    /// can hold the lock.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        let session = self.session.clone();
        let place = self.place.clone();
        let token = self.token;
        async move {
            _ = session
                .wait_until(|state| !state.holds(&place, token))
                .await
        }
    }

    /// Runs `work` while the lock is held, and drops it if the lock is lost. After a pause of the
    /// process, this checks the lock first.
    ///
    /// # Errors
    ///
    /// [`Error::LockLost`].
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> Result<T, Error> {
        let done = self
            .session
            .run(|state| state.holds(&self.place, self.token), work)
            .await;
        done.ok_or_else(|| Error::LockLost(self.place.0.clone()))
    }

    /// Sets the description that other clients see beside the lock: an object of at most 4096
    /// bytes. Elections do not have one.
    ///
    /// # Errors
    ///
    /// As [`Quorate::request`].
    pub async fn describe(&self, meta: Value) -> Result<(), Error> {
        self.session
            .request(Request::patch(self.path()), json!({"meta": meta}))
            .await
            .map(drop)
    }

    /// Releases the lock. If no member answers within a second, the request goes on in the
    /// background.
    ///
    /// # Errors
    ///
    /// [`Error::LockLost`]: it was lost before.
    pub async fn release(self) -> Result<(), Error> {
        let held = self.check();
        let session = self.session.clone();
        let place = self.place.clone();
        drop(self);
        let _ = timeout(
            RELEASE_WAIT,
            session.wait_until(|state| !state.callers.contains_key(&place)),
        )
        .await;
        held
    }

    /// Claims the lock, or stands for election. The token becomes 0 if another client is first in
    /// line.
    async fn ask(mut self, body: Value) -> (Self, Result<(), Error>) {
        // Otherwise the request could find an unwanted claim that is about to be released.
        self.session
            .wait_until(|state| {
                state.is_over || !state.callers.contains_key(&(self.place.0.clone(), 0))
            })
            .await;
        // This is done before the request, because an event can come before the answer.
        self.session
            .state
            .send_modify(|state| _ = state.callers.insert(self.place.clone(), 0));
        let asked = self.session.request(Request::put(self.path()), body).await;
        self.token = asked
            .as_ref()
            .map_or(0, |claim| claim.body()["token"].as_i64().unwrap_or(0));
        (self, asked.map(drop))
    }

    /// Returns the path of the session's claim on the lock, or of its candidacy.
    fn path(&self) -> String {
        let claims = if self.place.0.starts_with("locks/") {
            "claims"
        } else {
            "candidates"
        };
        format!(
            "{}/{claims}/{}",
            self.session.q.path(&self.place.0),
            self.session.id
        )
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let session = self.session.clone();
        let place = self.place.clone();
        let token = self.token;
        // With the token, this releases the whole claim, also if an earlier caller has a part in
        // it.
        let (path, tag) = match token {
            1.. => (self.path(), format!("\"{token}\"")),
            _ => (self.path() + &self.query, "*".to_owned()),
        };
        self.session.q.0.runtime.spawn(async move {
            if token >= 0 {
                session
                    .give_back(
                        || Request::delete(&path).header(IF_MATCH, &tag),
                        Value::Null,
                    )
                    .await;
            }
            // The next caller in this process has the same session, so its turn begins only after
            // the answer.
            session
                .state
                .send_modify(|state| _ = state.callers.remove(&place));
        });
    }
}

impl<T: DeserializeOwned> Follower<T> {
    /// Reports the result for the last release, waits for the next one, and applies it.
    async fn step(&mut self, applied: &watch::Sender<Release<T>>) -> Result<(), Error> {
        // The reference keeps the session open while the service applies the release.
        let session = self.q.join().await;
        let wait = match self.tell(&session).await {
            Err(error) if error.is_problem("client-conflict") => "1s",
            Err(error @ Error::Problem(_)) => {
                warn!("{}: rollouts do not count this client: {error}", self.path);
                "50s"
            }
            told => told.map(|()| "50s")?,
        };
        let release = select! {
            release = self.read(wait) => release?,
            () = applied.closed() => Value::Null,
            // The report ends with its session.
            Some(()) = async { session.as_ref().ok()?.wait_until(|state| state.is_over).await } => Value::Null,
        };
        if !release["values"].is_null() {
            let taken = self
                .take(&release)
                .inspect_err(|error| warn!("{}: not applied: {error}", self.path));
            _ = taken.map(|release| applied.send_replace(release));
        }
        Ok(())
    }

    /// Reads the release for this client. Its values are null if the client already has it.
    async fn read(&mut self, wait: &str) -> Result<Value, Error> {
        let labels: Vec<_> = self
            .q
            .0
            .options
            .labels
            .iter()
            .map(|(name, value)| format!("{name}:{value}"))
            .collect();
        let client = escaped(&self.name);
        let labels = labels.join(",");
        let path = format!(
            "{}?client={client}&client_labels={}&wait={wait}",
            self.path,
            escaped(&labels)
        );
        let answer = self
            .q
            .request(
                Request::get(path).header(IF_NONE_MATCH, &self.tag),
                Value::Null,
            )
            .await?;
        let tag = answer.headers().get(ETAG).and_then(|tag| tag.to_str().ok());
        let version = answer.body()["version"].as_u64().unwrap_or(0);
        Ok(json!({"tag": tag, "version": version, "values": answer.body()["values"]}))
    }

    fn take(&mut self, release: &Value) -> Result<Release<T>, Error> {
        self.tag = release["tag"].as_str().unwrap_or_default().to_owned();
        let apply = AssertUnwindSafe(|| {
            let release = Release::deserialize(release)?;
            (self.apply)(&release.values).map(|()| release)
        });
        let applied = catch_unwind(apply)
            .unwrap_or_else(|_| Err("the function that applies it has panicked".into()));
        let applied = applied.map_err(|error| format!("{:.1000}", error.to_string()));
        let status = if applied.is_ok() { "applied" } else { "failed" };
        let labels = &self.q.0.options.labels;
        let version = &release["version"];
        let error = applied.as_ref().err();
        self.report =
            json!({"version": version, "status": status, "error": error, "labels": labels});
        let applied = applied.map_err(Error::NotApplied)?;
        if let Some(file) = &self.file {
            let new = file.with_added_extension("new");
            let written =
                fs::write(&new, release.to_string()).and_then(|()| fs::rename(&new, file));
            written.unwrap_or_else(|error| warn!("{}: {error}", file.display()));
        }
        Ok(applied)
    }

    /// Reports the result for the last release, once in each session.
    async fn tell(&mut self, session: &Result<Arc<Session>, Error>) -> Result<(), Error> {
        let session = session.as_ref().map_err(Error::clone)?;
        if self.report["session"] == session.id.as_str() {
            return Ok(());
        }
        let mut report = self.report.clone();
        report["session"] = json!(session.id);
        let place = Request::put(format!("{}/clients/{}", self.path, escaped(&self.name)));
        let told = session.request(place, report.clone()).await;
        // Another session can have reported under this name. It can be that of this service before
        // a restart, which ends within the TTL. So the client takes another name only after that
        // time.
        let is_old = session.began.elapsed() > self.q.0.options.ttl + Duration::from_secs(2);
        if is_old
            && told
                .as_ref()
                .is_err_and(|error| error.is_problem("client-conflict"))
        {
            self.names += 1;
            self.name = format!("{}-{}", self.q.0.options.name, self.names);
        }
        self.report = told.map(|_| report)?;
        Ok(())
    }
}

impl Worker {
    /// Takes no more messages, and waits until the current one is handled.
    pub async fn stop(self) {
        let _idle = self.0.acquire().await;
        self.0.close();
    }
}

async fn handle_one(
    q: &Quorate,
    path: &str,
    gate: &Semaphore,
    handler: &Handler,
) -> Result<(), Error> {
    let session = q.join().await?;
    let asked = session.request(
        Request::post(format!("{path}/claims")),
        json!({"session": session.id, "wait": "50s"}),
    );
    // A member may not know yet that the session is over, and give it a message that no worker
    // gets.
    let Some(claim) = session.run(|_| true, asked).await else {
        return Ok(());
    };
    let claim = claim?.into_body();
    let Ok(message) = Message::deserialize(&claim) else {
        return Ok(());
    }; // No message came in time.
    let place = format!(
        "{path}/claims/{}",
        claim["claim"].as_str().unwrap_or_default()
    );
    let put_back = || Request::post(format!("{place}/nack"));
    let Ok(_busy) = gate.acquire().await else {
        session.give_back(put_back, json!({})).await;
        return Ok(());
    };
    let attempt = message.attempt;
    let handler = handler.clone();
    let holder = session.clone();
    // The handler runs in a separate task, so that a panic ends only this attempt.
    let handled = q.0.runtime.spawn(async move {
        let handled = holder.run(|_| true, async { handler(message).await }).await;
        handled.unwrap_or_else(|| Err("the message is lost".into()))
    });
    if let Err(error) = handled.await.unwrap_or_else(|panic| Err(panic.into())) {
        warn!("{place}: attempt {attempt} has failed: {error}");
        let delay = 2_u32.saturating_pow(attempt.saturating_sub(1)).min(300);
        session.give_back(put_back, json!({ "delay": delay })).await;
    } else {
        session
            .give_back(|| Request::delete(&place), Value::Null)
            .await;
    }
    Ok(())
}

/// Logs the error of a background task, and waits before the next attempt.
async fn pause_after(what: &str, result: Result<(), Error>) {
    let Err(error) = result else { return };
    warn!("{what}: {error}");
    sleep(Duration::from_millis(500 + random() % 1000)).await;
}

//! Maps each command to its SDK call.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use parking_lot::Mutex;
use quorate_client::{Acquire, Change, Error, Grant, Held, Holder, Quorate, Result, Updates};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::command::{Command, data};
use crate::guard::Guard;
use crate::models::{Model, Table};
use crate::workers::{check_health, control, handle, lead};

/// The locks and leadership terms that have been granted, keyed by command ID.
pub(crate) type Grants = Arc<Mutex<HashMap<String, Grant>>>;

pub(crate) struct Call {
    /// Later commands that have the same ID as this call.
    pub(crate) follow_ups: mpsc::Receiver<Command>,
    pub(crate) grants: Grants,
}

impl Call {
    pub(crate) async fn run(mut self, q: Quorate, command: Command) {
        if let Err(error) = self.dispatch(&q, &command).await {
            command.fail(&error);
        }
    }

    async fn dispatch(&mut self, q: &Quorate, c: &Command) -> Result<()> {
        let name = c.text("name");
        match c.verb() {
            "lock" => self.acquire(c, q.lock(name)).await?,
            "locks" => {
                let held = with_options(c, q.locks(c.texts("names"))).await?;
                c.emit("held", json!({ "tokens": held.tokens() }));
                self.keep(c, held).await?
            }
            "lock_jobs" => self.lock_jobs(q, c).await?,
            "rw_lock" if c.text("mode") == "read" => {
                self.acquire(c, q.rw_lock(name).read()).await?
            }
            "rw_lock" => self.acquire(c, q.rw_lock(name).write()).await?,
            "semaphore" => {
                self.acquire(
                    c,
                    q.semaphore(name, c.count("limit"))
                        .acquire(c.count("permits")),
                )
                .await?
            }
            "elect" => {
                self.acquire(c, q.election(name).campaign(c.text("value")))
                    .await?
            }
            "try_lock" => match q.try_lock(name).await? {
                Some(held) => self.hold(c, held).await?,
                None => c.say("busy"),
            },
            "join" => {
                let membership = q.group(name).join(c.text("value")).await?;
                c.say("joined");
                self.follow_ups.recv().await;
                membership.leave().await;
                c.say("released");
            }
            "work" | "every" => self.work(q, c).await?,
            "config" if c.0["model"] == true => self.config::<Model>(q, c).await?,
            "config" if c.0["model"] == "table" => self.config::<Table>(q, c).await?,
            "config" => self.config::<Value>(q, c).await?,
            "run_election" => {
                let gate = CancellationToken::new();
                let function = {
                    let (c, gate) = (c.clone(), gate.clone());
                    move |term| lead(c.clone(), gate.clone(), term)
                };
                let mut election = q.election(name);
                if let Some(file) = c.get::<String>("health") {
                    election = election.health(move || check_health(file.clone()));
                }
                let worker = election.run(c.text("value"), function)?;
                control(worker, gate, &mut self.follow_ups).await;
            }
            "observe" => watch_stream(c, "leader", q.election(name).observe(), leader).await?,
            "observe_group" => {
                let members = |members: Vec<Holder>| json!({ "values": members.iter().map(value).collect::<Vec<_>>() });
                watch_stream(c, "members", q.group(name).observe(), members).await?
            }
            "events" => {
                watch_stream(
                    c,
                    "event",
                    q.events(c.text("path")),
                    |event| json!({ "event": event.name, "body": event.data }),
                )
                .await?
            }
            "kv_watch" => watch_stream(c, "change", q.kv().watch(c.text("prefix")), change).await?,
            "kv_put" => {
                let mut put = q.kv().put(c.text("key"), c.data());
                if let Some(revision) = c.get("if_revision") {
                    put = put.if_revision(revision);
                }
                if let Some(grant) = self.grants.lock().get(c.text("fence")) {
                    put = put.fence(grant);
                }
                c.emit("written", json!({ "revision": put.await? }));
            }
            _ => single(q, c).await?,
        }
        Ok(())
    }

    async fn acquire(&mut self, c: &Command, call: Acquire) -> Result<()> {
        self.hold(c, with_options(c, call).await?).await
    }

    /// Acquires a lock repeatedly in this task, and releases it from a different task each time.
    async fn lock_jobs(&mut self, q: &Quorate, c: &Command) -> Result<()> {
        let newest = Mutex::new(None::<Held>);
        let take = async {
            for _ in 0..c.count("jobs") {
                let held = q.lock(c.text("name")).await?;
                let token = held.token();
                *newest.lock() = Some(held);
                c.emit("held", json!({ "token": token }));
            }
            Ok(())
        };
        let release = async {
            while self.follow_ups.recv().await.is_some() {
                let held = newest.lock().take().expect("a grant");
                tokio::spawn(held.release()).await.expect("no panic")?;
                c.say("released");
            }
            Ok(())
        };
        tokio::try_join!(take, release).map(drop)
    }

    async fn hold(&mut self, c: &Command, held: Held) -> Result<()> {
        self.grants
            .lock()
            .insert(c.text("id").to_owned(), held.grant());
        c.emit("held", json!({ "token": held.token() }));
        self.keep(c, held).await
    }

    async fn keep(&mut self, c: &Command, held: impl Guard) -> Result<()> {
        let mut is_lost = false;
        loop {
            tokio::select! {
                _ = held.lost(), if !is_lost => {
                    is_lost = true;
                    c.say("lost");
                }
                next = self.follow_ups.recv() => match (next.as_ref().map(Command::verb), held.check()) {
                    (Some("check"), Ok(())) => c.say("holds"),
                    (Some("check"), Err(error)) => c.fail(&error),
                    (Some(_), _) => break,
                    (None, _) => return Ok(()),
                },
            }
        }
        held.release().await.map(|()| c.say("released"))
    }

    async fn work(&mut self, q: &Quorate, c: &Command) -> Result<()> {
        let gate = CancellationToken::new();
        let handler = {
            let c = c.clone();
            let gate = gate.clone();
            move |message| handle(c.clone(), gate.clone(), message)
        };
        let on_error = {
            let c = c.clone();
            move |error: &Error| c.emit("on_error", json!({ "message": error.to_string() }))
        };
        let worker = if c.verb() == "work" {
            let mut work = q
                .queue(c.text("queue"))
                .work(handler)
                .workers(c.count("workers") as usize);
            if let Some(count) = c.get("max_attempts") {
                work = work.max_attempts(count);
            }
            work.timeout(c.duration("timeout"))
                .on_error(on_error)
                .await?
        } else {
            let mut every = q.every(c.text("name"), c.text("cron"), handler);
            for field in c.fields() {
                every = match field {
                    "max_attempts" => every.max_attempts(c.count(field)),
                    "time_zone" => every.time_zone(c.text(field)),
                    _ => every,
                };
            }
            every
                .timeout(c.duration("timeout"))
                .on_error(on_error)
                .await?
        };
        c.say("working");
        control(worker, gate, &mut self.follow_ups).await;
        Ok(())
    }

    async fn config<T>(&mut self, q: &Quorate, c: &Command) -> Result<()>
    where
        T: DeserializeOwned + Serialize + Send + Sync + 'static,
    {
        let command = c.clone();
        let mut call = q.config(c.text("set")).apply(move |values: &T| {
            let values = json!(values);
            if values["block"] == true {
                command.say("blocked");
                while Path::new(command.text("gate")).exists() {
                    std::thread::sleep(Duration::from_millis(20));
                }
            }
            if values["refuse"] == true {
                return Err(match values["password"].as_str() {
                    Some(password) => format!("refused {password}").into(),
                    None => "refused".into(),
                });
            }
            command.emit("applied", json!({ "values": values }));
            Ok(())
        });
        if c.0["health"] == true {
            let gate = c.text("gate").to_owned();
            call = call.health(move || {
                let is_sick = Path::new(&gate).exists();
                std::future::ready(if is_sick { Err("sick".into()) } else { Ok(()) })
            });
        }
        if let Some(seconds) = c.get("apply_timeout") {
            call = call.apply_timeout(Duration::from_secs_f64(seconds));
        }
        if let Some(file) = c.get::<String>("cache") {
            call = call.cache(file);
        }
        let settings = call.secrets(c.0["secrets"] == true).await?;
        let current = || {
            json!({
                "stale": settings.is_stale(),
                "version": settings.version(),
                "values": *settings.values(),
            })
        };
        c.emit("ready", current());
        while let Some(next) = self.follow_ups.recv().await {
            if next.verb() == "crash" {
                settings.report_failure("crashed").await;
                q.close().await;
                c.say("closed");
            } else {
                c.emit("settings", current());
            }
        }
        Ok(())
    }
}

fn with_options<T>(c: &Command, mut call: Acquire<T>) -> Acquire<T> {
    for field in c.fields() {
        call = match field {
            "wait" => call.wait(c.duration(field)),
            "hold_at_most" => call.hold_at_most(c.duration(field)),
            "meta" => call.meta(c.0[field].clone()),
            _ => call,
        };
    }
    call
}

/// Runs a command that emits exactly one event.
async fn single(q: &Quorate, c: &Command) -> Result<()> {
    let name = c.text("name");
    let done = |()| c.say("done");
    let counter = |value| c.emit("counter", json!({ "value": value }));
    match c.verb() {
        "close" => {
            match c.0["drain"] {
                Value::Null => q.close().await,
                _ => q.close_within(c.duration("drain")).await,
            }
            c.say("closed");
        }
        "request" => {
            let mut request =
                q.request(c.text("method").parse().expect("a method"), c.text("path"));
            if let Some(body) = c.get("body") {
                request = request.json(&body);
            }
            let response = request.await?;
            let body: Option<Value> = response.json().ok();
            c.emit(
                "response",
                json!({ "status": response.status.as_u16(), "body": body }),
            );
        }
        "leader" => c.emit("leader", leader(q.election(name).leader().await?)),
        "members" => {
            let values: Vec<_> = q.group(name).members().await?.iter().map(value).collect();
            c.emit("members", json!({ "values": values }));
        }
        "counter_set" => q
            .counter(name)
            .set(c.get("value").expect("value"))
            .await
            .map(done)?,
        "counter_add" => counter(q.counter(name).add(c.get("by").expect("by")).await?),
        "counter_get" => counter(q.counter(name).get().await?),
        "send" => {
            let mut send = q.queue(c.text("queue")).send(c.data());
            for field in c.fields() {
                send = match field {
                    "delay" => send.delay(c.duration(field)),
                    "idempotency_key" => send.idempotency_key(c.text(field)),
                    _ => send,
                };
            }
            send.await?;
            c.say("sent");
        }
        "publish" => c.emit("published", json!({ "version": publish(q, c).await? })),
        "kv_get" => match q.kv().get(c.text("key")).await? {
            Some(entry) => c.emit(
                "entry",
                json!({ "data": data(&entry.value), "revision": entry.revision }),
            ),
            None => c.emit("entry", json!({ "data": null })),
        },
        "kv_delete" => q.kv().delete(c.text("key")).await.map(done)?,
        _ => barrier(q, c).await?,
    }
    Ok(())
}

async fn publish(q: &Quorate, c: &Command) -> Result<u64> {
    let mut call = q.publish(c.text("set"), c.0["values"].clone());
    for key in c.texts("secret") {
        call = call.secret(&key);
    }
    if c.0["allow_exposed"] == true {
        call = call.allow_exposed();
    }
    call.await
}

async fn barrier(q: &Quorate, c: &Command) -> Result<()> {
    let (party, count, wait) = (c.text("party"), c.count("count"), c.duration("wait"));
    let round = c.count("round").into();
    let mut barrier = q.barrier(c.text("name"));
    if let Some(ttl) = c.get("ttl").map(Duration::from_secs_f64) {
        barrier = barrier.ttl(ttl);
    }
    let (result, event) = match c.verb() {
        "barrier_arrive" => (barrier.arrive(party, count).await, "done"),
        "barrier_wait" if c.get::<u64>("round").is_none() => {
            (barrier.wait().at_most(wait).await, "passed")
        }
        "barrier_wait" => (barrier.wait_for_round(round).at_most(wait).await, "passed"),
        "barrier_arrive_and_wait" => {
            let passed = barrier.arrive_and_wait(party, count, round, wait);
            (passed.await, "passed")
        }
        "barrier_abort" => (barrier.abort(c.text("reason")).await, "done"),
        verb => return Err(Error::Invalid(format!("unknown command {verb}"))),
    };
    result.map(|()| c.say(event))
}

async fn watch_stream<T>(
    c: &Command,
    event: &str,
    mut items: Updates<T>,
    fields: fn(T) -> Value,
) -> Result<()> {
    while let Some(item) = items.try_next().await? {
        c.emit(event, fields(item));
    }
    Ok(())
}

fn leader(leader: Option<Holder>) -> Value {
    match leader {
        Some(it) => json!({ "value": value(&it), "name": it.name, "token": it.token }),
        None => json!({ "value": null }),
    }
}

fn value(holder: &Holder) -> String {
    String::from_utf8_lossy(holder.value()).into_owned()
}

fn change(change: Change) -> Value {
    match change {
        Change::Put(entry) => json!({ "key": entry.key, "data": data(&entry.value) }),
        Change::Delete(key) => json!({ "key": key, "data": null }),
    }
}

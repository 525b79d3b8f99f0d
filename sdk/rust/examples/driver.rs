//! Test program for `sdk/tests`: reads commands as lines of JSON, and calls `Quorate`.
//! sdk/tests/README.md describes the commands.

use std::collections::HashMap;
use std::future::{pending, ready};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use quorate_client::http::Request;
use quorate_client::{
    BoxError, Credentials, Error, Held, Message, Options, Quorate, Release, Tls, Token,
};
use serde_json::{Value, json};
use tokio::sync::watch::Receiver;
use tokio::task::AbortHandle;

type Settings = Receiver<Release<Value>>;
type Known = Arc<
    Mutex<(
        HashMap<String, Held>,
        HashMap<String, Settings>,
        HashMap<String, AbortHandle>,
    )>,
>;

fn say(id: &str, event: &str, mut more: Value) {
    let at = SystemTime::UNIX_EPOCH
        .elapsed()
        .map_or(0.0, |time| time.as_secs_f64() * 1000.0);
    (more["id"], more["is"], more["at"]) = (id.into(), event.into(), at.into());
    println!("{more}");
}

fn say_error(id: &str, error: &Error) {
    let (kind, code, holder) = match error {
        Error::LockHeld { holder, .. } => ("LockHeld", "lock-held", holder.as_deref()),
        Error::LockLost(_) => ("LockLost", "", None),
        Error::Problem(problem) => ("Problem", problem.code(), None),
        _ => ("Unavailable", "", None),
    };
    say(
        id,
        "error",
        json!({"error": kind, "code": code, "holder": holder, "message": error.to_string()}),
    );
}

fn options(open: &Value) -> Options {
    let text = |name: &str| open[name].as_str().map(str::to_owned);
    let default = Options::default();
    let time = |name: &str, default| open[name].as_f64().map_or(default, Duration::from_secs_f64);
    let tokens = open["tokens"]
        .as_array()
        .map(|tokens| Mutex::new(tokens.clone()));
    let next = |left: &mut Vec<Value>| {
        if left.len() > 1 {
            left.remove(0)
        } else {
            left[0].clone()
        }
    };
    Options {
        endpoints: serde_json::from_value(open["endpoints"].clone()).unwrap_or(default.endpoints),
        namespace: text("namespace"),
        token: tokens.map(|t| {
            Token::new(move || ready(Ok(next(&mut t.lock()).as_str().unwrap_or("").to_owned())))
        }),
        user: text("user")
            .zip(text("password"))
            .map(|(name, password)| Credentials { name, password }),
        tls: text("ca").map(|ca| Tls {
            trusted_ca: Some(ca.into()),
            ..Tls::default()
        }),
        name: text("name").unwrap_or(default.name),
        ttl: time("ttl", default.ttl),
        disconnect_grace: time("disconnect_grace", default.disconnect_grace),
        timeout: time("timeout", default.timeout),
        ..Options::default()
    }
}

async fn obey(
    q: Quorate,
    options: Options,
    known: Known,
    id: String,
    command: Value,
) -> Result<(), Error> {
    let text = |name: &str| command[name].as_str().unwrap_or_default().to_owned();
    let about = id.clone();
    let mode = text("mode");
    let name = text("name");
    let tell = move |event: &str, more| say(&about, event, more);
    let say = tell.clone();
    let handle = move |Message {
                           value,
                           attempt,
                           token,
                           ..
                       }| {
        tell(
            "message",
            json!({"value": value, "attempt": attempt, "token": token}),
        );
        let hangs = mode == "hang";
        let fails = mode == "fail-first" && attempt == 1;
        async move {
            if hangs {
                pending().await
            } else {
                (!fails)
                    .then_some(())
                    .ok_or("the first attempt fails".into())
            }
        }
    };
    let show = |event, of: &Release<Value>| {
        say(event, json!({"version": of.version, "values": of.values}))
    };
    match text("do").as_str() {
        kind @ ("lock" | "elect") => {
            let held = match command["wait"].as_f64().map(Duration::from_secs_f64) {
                Some(longest) if kind == "lock" => q.lock_within(&name, longest).await?,
                Some(longest) => q.elect_within(&name, &text("value"), longest).await?,
                None if kind == "lock" => q.lock(&name).await?,
                None => q.elect(&name, &text("value")).await?,
            };
            if command["meta"].is_object() {
                held.describe(command["meta"].clone()).await?;
            }
            let token = held.token;
            let lost = held.lost();
            known.lock().0.insert(id.clone(), held);
            say("held", json!({ "token": token }));
            lost.await;
            known
                .lock()
                .0
                .contains_key(&id)
                .then(|| say("lost", json!({})));
        }
        "check" => known.lock().0[&id]
            .check()
            .map(|()| say("holds", json!({})))?,
        "release" => {
            let held = known.lock().0.remove(&id).ok_or(Error::LockLost(id))?;
            held.release().await.map(|()| say("released", json!({})))?;
        }
        "cancel" => drop((known.lock().2[&id].abort(), say("cancelled", json!({})))),
        "leader" => {
            let leader = q
                .leader(&name)
                .await?
                .map(|l| json!({"value": l.value, "name": l.name, "token": l.token}));
            say("leader", leader.unwrap_or(json!({ "value": null })));
        }
        "config" => {
            let say = say.clone();
            let cache = Path::new(&text("cache")).parent().map(Path::to_owned);
            let q = if cache.is_some() {
                Quorate::with(Options { cache, ..options })?
            } else {
                q
            };
            let apply = move |values: &Value| {
                (values["refuse"] != true)
                    .then(|| say("applied", json!({ "values": values })))
                    .ok_or("refused".into())
            };
            let settings = q.config(&text("set"), apply).await?;
            show("ready", &settings.borrow());
            known.lock().1.insert(id, settings);
        }
        "settings" => show("settings", &known.lock().1[&id].borrow()),
        "work" => drop(q.work(&text("queue"), handle)),
        "every" => drop(
            q.every(&name, &text("cron"), &text("time_zone"), handle)
                .await?,
        ),
        "request" => {
            let request = Request::builder()
                .method(text("method").as_str())
                .uri(text("path"));
            let answer = q.request(request, command["body"].clone()).await?;
            say(
                "answer",
                json!({"status": answer.status().as_u16(), "body": answer.body()}),
            );
        }
        _ => q.close().await,
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let mut lines = std::io::stdin().lines();
    let known = Known::default();
    let options = options(&serde_json::from_str(&lines.next().ok_or("no command")??)?);
    let q = Quorate::with(options.clone())?;
    say("open", "open", json!({}));
    for line in lines {
        let command: Value = serde_json::from_str(&line?)?;
        let id = command["id"].as_str().unwrap_or_default().to_owned();
        let work = obey(
            q.clone(),
            options.clone(),
            known.clone(),
            id.clone(),
            command,
        );
        let about = id.clone();
        let task =
            tokio::spawn(
                async move { work.await.unwrap_or_else(|error| say_error(&about, &error)) },
            );
        known.lock().2.entry(id).or_insert(task.abort_handle());
    }
    Ok(())
}

//! Implements the functions that workers run and the commands that stop them.

use std::time::Duration;

use quorate_client::{BoxError, Grant, Message, Worker};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::command::{Command, data};

/// Emits a `dropped` event when it's dropped, unless the `Option` has been cleared.
struct DropNotice<'a>(Option<&'a Command>);

impl Drop for DropNotice<'_> {
    fn drop(&mut self) {
        if let Some(c) = self.0 {
            c.say("dropped");
        }
    }
}

/// Handles the `finish` and `stop` commands for a worker.
pub(crate) async fn control(
    worker: Worker,
    gate: CancellationToken,
    follow_ups: &mut mpsc::Receiver<Command>,
) {
    let mut worker = Some(worker);
    while let Some(c) = follow_ups.recv().await {
        if c.verb() == "finish" {
            gate.cancel();
        } else if let Some(worker) = worker.take() {
            tokio::spawn(async move {
                match c.0["drain"] {
                    Value::Null => worker.stop().await,
                    _ => worker.stop_within(c.duration("drain")).await,
                }
                c.say("stopped");
            });
        }
    }
}

pub(crate) async fn lead(c: Command, gate: CancellationToken, term: Grant) -> Result<(), BoxError> {
    c.emit("leading", json!({ "token": term.token() }));
    term.lost().await;
    if c.0["stubborn"] == true {
        ignore_signal(&c, &gate).await;
    }
    c.say("deposed");
    Ok(())
}

pub(crate) async fn check_health(file: String) -> Result<(), BoxError> {
    while let Ok(text) = std::fs::read_to_string(&file) {
        if !text.contains("hang") {
            return Err("sick".into());
        }
        sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

pub(crate) async fn handle(
    c: Command,
    gate: CancellationToken,
    message: Message,
) -> Result<(), BoxError> {
    let Message { attempt, token, .. } = message;
    c.emit(
        "message",
        json!({ "data": data(&message.value), "attempt": attempt, "token": token }),
    );
    match (c.text("mode"), attempt) {
        ("fail", _) | ("fail-first", 1) => return Err("refused".into()),
        ("gate", _) if gate.run_until_cancelled(message.lost()).await.is_some() => {
            c.say("aborted");
            return Err("aborted".into());
        }
        ("stubborn", _) => {
            message.lost().await;
            ignore_signal(&c, &gate).await;
            c.say("aborted");
        }
        _ => {}
    }
    Ok(())
}

async fn ignore_signal(c: &Command, gate: &CancellationToken) {
    c.say("told");
    let mut notice = DropNotice(Some(c));
    gate.cancelled().await;
    notice.0.take();
}

//! A producer sends messages. Workers acknowledge them, return them, or end without a word.
//!
//! One worker has a message at a time, and its tokens rise. A retried send makes one message. No
//! message comes again after its acknowledgement, and none disappears without one.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use futures::future::join_all;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::context::{Context, ensure};
use crate::sdk::{Client, Request, Session, number, text};

const QUEUE: &str = "/queues/q";

/// Length of the queue at which the producer pauses, so that slow workers can empty it at the end.
const BACKLOG_MAX: i64 = 3;

pub(super) async fn run(context: &Context) {
    context.add_goals(&["acknowledgements"]);
    let [producer, clients @ ..] = context.clients::<3>();
    let workers = Workers::new(context, QUEUE);
    let sent = workers
        .run_during(&clients, produce(context, &producer))
        .await;
    let messages = workers.messages.lock();
    for value in sent {
        let is_handled = messages.get(&value).is_some_and(|known| known.is_handled);
        ensure!(context, is_handled, "the message {value} is lost");
    }
}

/// Sends messages, and then waits until the queue is empty. Returns their values.
async fn produce(context: &Context, client: &Client) -> Vec<String> {
    let mut sent = Vec::new();
    loop {
        let backlog = number(&client.get(QUEUE).await["messages"]);
        if context.is_done() && backlog == 0 {
            return sent;
        }
        if !context.is_done() && backlog < BACKLOG_MAX {
            let value = client.unique();
            let query = client.rng().pick(&["", "", "", "?delay=2s"]);
            let request = Request::post(&format!("{QUEUE}/messages{query}"))
                .idempotency_key(value.clone())
                .body(value.clone());
            client.send(&request, &[201]).await;
            sent.push(value);
        }
        client.sleep_ms(50, 800).await;
    }
}

/// The workers of a queue in which each message has another value.
pub(super) struct Workers<'a> {
    context: &'a Context,
    queue: &'static str,
    /// The delivered messages, by their values.
    messages: Mutex<BTreeMap<String, Message>>,
    is_stopping: AtomicBool,
}

#[derive(Debug, Default)]
struct Message {
    id: String,
    /// Token of the last delivery.
    token: i64,
    has_worker: bool,
    /// Whether the worker of the last delivery has sent an acknowledgement.
    is_handled: bool,
    /// Whether a member has confirmed an acknowledgement.
    is_removed: bool,
}

impl<'a> Workers<'a> {
    pub(super) fn new(context: &'a Context, queue: &'static str) -> Self {
        Self {
            context,
            queue,
            messages: Mutex::default(),
            is_stopping: AtomicBool::new(false),
        }
    }

    /// Runs a worker for each client until `task` ends.
    pub(super) async fn run_during<T>(
        &self,
        clients: &[Client],
        task: impl Future<Output = T>,
    ) -> T {
        let workers = clients.iter().map(|client| async move {
            while !self.is_stopping.load(Relaxed) {
                let session = Session::open(client).await;
                while self.work_once(&session).await.is_some() {}
                session.close().await;
            }
        });
        let task = async {
            let result = task.await;
            self.is_stopping.store(true, Relaxed);
            result
        };
        tokio::join!(task, join_all(workers)).0
    }

    /// Takes and settles a message. Returns `None` if the worker gives up its session.
    async fn work_once(&self, session: &Session) -> Option<()> {
        let client = session.client();
        let take = Request::post(&format!("{}/claims", self.queue))
            .idempotency_key(client.unique())
            .json(&json!({"session": session.id, "wait": "2s"}));
        // The next tick replaces a run that has failed before, also between a take and its retry.
        let expected: &[u16] = if self.queue == QUEUE {
            &[201, 204]
        } else {
            &[201, 204, 404]
        };
        let response = session.run(client.send(&take, expected)).await?;
        let delivery = (response.status == 201).then_some(response.body)?;
        self.begin(&delivery);
        let worked = session.run(client.sleep_ms(0, 500)).await;
        self.update(&delivery, |message| message.has_worker = false);
        worked?;
        let path = format!("{}/claims/{}", self.queue, text(&delivery["claim"]));
        let choice = client.rng().below(6);
        match choice {
            0 => return None,
            1 => {
                // The backoff of a late attempt would outlast the run.
                let delay = (number(&delivery["attempt"]) > 2).then_some("0s");
                let nack = Request::post(&format!("{path}/nack")).json(&json!({"delay": delay}));
                client.send(&nack, &[204, 404]).await;
            }
            _ => {
                self.update(&delivery, |message| message.is_handled = true);
                let ack = Request::delete(&path);
                if client.send(&ack, &[204, 404]).await.status == 204 {
                    self.update(&delivery, |message| message.is_removed = true);
                    self.context.reach("acknowledgements");
                }
            }
        }
        Some(())
    }

    /// Checks a delivery against the last one of the same value.
    fn begin(&self, delivery: &Value) {
        let (id, token) = (text(&delivery["message"]), number(&delivery["token"]));
        let message = Message {
            id: id.clone(),
            token,
            has_worker: true,
            ..Message::default()
        };
        let value = text(&delivery["value"]);
        if let Some(last) = self.messages.lock().insert(value, message) {
            let context = self.context;
            ensure!(context, last.id == id, "{delivery} duplicates {last:?}");
            ensure!(context, !last.has_worker, "two workers have {delivery}");
            ensure!(context, !last.is_removed, "{delivery} was acknowledged");
            ensure!(context, last.token < token, "{delivery} follows {last:?}");
        }
    }

    fn update(&self, delivery: &Value, change: impl FnOnce(&mut Message)) {
        let mut messages = self.messages.lock();
        change(messages.entry(text(&delivery["value"])).or_default());
    }
}

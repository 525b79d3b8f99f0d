//! Many small calls to one member over one stream: the calling side of
//! [`Ask`](proto::quoratepb::peer_client::PeerClient::ask).
//!
//! Each question has exactly one outcome, which shows whether the member may have acted on it. A
//! question had no effect if it was never sent, or if a stopping member did not read it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use parking_lot::Mutex;
use proto::quoratepb::peer_client::PeerClient;
use proto::quoratepb::question::Call;
use proto::quoratepb::{Question, Reply, reply};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use crate::connection::Connection;
use crate::{CallError, status};

/// Number of questions that can wait to be sent. Further callers wait for space.
const QUEUE: usize = 256;

type Outcome = Result<reply::Answer, CallError>;

/// Stream of questions. It ends when this value is dropped.
#[derive(Debug)]
pub(crate) struct Multiplexer {
    queue: mpsc::Sender<Question>,
    pending: Arc<Mutex<Pending>>,
}

/// Questions without a reply.
#[derive(Debug, Default)]
struct Pending {
    last_id: u64,
    questions: HashMap<u64, Asked>,
    /// Whether the stream has ended, so that no reply can come.
    is_over: bool,
}

#[derive(Debug)]
struct Asked {
    answer: oneshot::Sender<Outcome>,
    has_left: bool,
}

impl Multiplexer {
    /// Opens the stream with its first question.
    pub(crate) fn over(client: PeerClient<Connection>) -> Self {
        let (queue, queued) = mpsc::channel(QUEUE);
        let pending = Arc::<Mutex<Pending>>::default();
        tokio::spawn(converse(client, queued, Arc::clone(&pending)));
        Self { queue, pending }
    }

    /// Whether new questions need another stream.
    pub(crate) fn is_over(&self) -> bool {
        self.pending.lock().is_over
    }

    /// Sends a question and waits for the answer. The member gets `timeout` with the question.
    ///
    /// # Errors
    ///
    /// Those of the member, or the failure of the stream.
    ///
    /// # Cancel safety
    ///
    /// When the future is dropped, the question may have been sent.
    pub(crate) async fn ask(&self, call: Call, timeout: Duration) -> Outcome {
        let (answer, outcome) = oneshot::channel();
        let over = || CallError::Unreachable("the connection is over".to_owned());
        let id = self.pending.lock().add(answer).ok_or_else(over)?;
        // Removes the question when its caller stops waiting.
        let _waiting = Waiting {
            pending: &self.pending,
            id,
        };
        let timeout_ms = u32::try_from(timeout.as_millis())
            .unwrap_or(u32::MAX)
            .max(1);
        // If the question cannot be sent, `outcome` has the error.
        let _ = self
            .queue
            .send(Question {
                id,
                timeout_ms,
                call: Some(call),
            })
            .await;
        outcome.await.unwrap_or_else(|_| Err(over()))
    }
}

struct Waiting<'a> {
    pending: &'a Mutex<Pending>,
    id: u64,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.pending.lock().questions.remove(&self.id);
    }
}

impl Pending {
    /// Adds a question and returns its id, or `None` after the end of the stream.
    fn add(&mut self, answer: oneshot::Sender<Outcome>) -> Option<u64> {
        if self.is_over {
            return None;
        }
        self.last_id += 1;
        self.questions.insert(
            self.last_id,
            Asked {
                answer,
                has_left: false,
            },
        );
        Some(self.last_id)
    }

    fn note_leaving(&mut self, id: u64) {
        if let Some(asked) = self.questions.get_mut(&id) {
            asked.has_left = true;
        }
    }

    fn settle(&mut self, reply: Reply) {
        // The caller may have stopped waiting.
        let Some(asked) = self.questions.remove(&reply.id) else {
            return;
        };
        let outcome = match reply.answer {
            Some(reply::Answer::Failure(failure)) => {
                let code = Code::from_i32(failure.code);
                Err(status::read(&Status::with_details(
                    code,
                    failure.message,
                    failure.details,
                )))
            }
            Some(answer) => Ok(answer),
            None => Err(CallError::Interrupted(
                "a reply without an answer".to_owned(),
            )),
        };
        let _ = asked.answer.send(outcome);
    }

    /// Ends all questions without a reply. A member that ends the stream itself has answered all
    /// questions that it read.
    fn end(&mut self, error: &CallError) {
        self.is_over = true;
        for (_, asked) in self.questions.drain() {
            let error = match error {
                CallError::Interrupted(_) | CallError::Timeout if !asked.has_left => {
                    CallError::Unreachable(error.to_string())
                }
                error => error.clone(),
            };
            let _ = asked.answer.send(Err(error));
        }
    }
}

/// Sends the queued questions and passes the replies to their callers, until the stream ends.
async fn converse(
    mut client: PeerClient<Connection>,
    queued: mpsc::Receiver<Question>,
    pending: Arc<Mutex<Pending>>,
) {
    let leaving = Arc::clone(&pending);
    let questions = ReceiverStream::new(queued)
        .inspect(move |question| leaving.lock().note_leaving(question.id));
    let ended = async {
        let mut replies = client.ask(questions).await?.into_inner();
        // Otherwise the stream would keep its own connection open.
        drop(client);
        while let Some(reply) = replies.message().await? {
            pending.lock().settle(reply);
        }
        Err::<(), Status>(Status::unknown("the member ended the stream"))
    };
    if let Err(status) = ended.await {
        pending.lock().end(&status::read(&status));
    }
}

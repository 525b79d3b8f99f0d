//! Barriers, double barriers and cyclic barriers.

pub(crate) mod latch;

use http::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::client::Quorate;
use crate::error::{Error, Result};
use crate::protocol::encoding::millis;
use crate::protocol::request::Request;
use crate::protocol::session::SessionUse;
use crate::protocol::time::Limit;
use crate::remote::Remote;
use crate::wait::Wait;

impl Quorate {
    /// Returns the barrier of this name. A new barrier is open.
    pub fn barrier(&self, name: &str) -> Barrier {
        Barrier(Remote::new(self, "barriers", name))
    }

    /// Returns the double barrier of this name. All parties must name the same number.
    pub fn double_barrier(&self, name: &str, parties: u32) -> DoubleBarrier {
        DoubleBarrier(Meeting {
            remote: Remote::new(self, "double-barriers", name),
            parties,
        })
    }

    /// Returns the cyclic barrier of this name. All parties must name the same number.
    pub fn cyclic_barrier(&self, name: &str, parties: u32) -> CyclicBarrier {
        CyclicBarrier(Meeting {
            remote: Remote::new(self, "cyclic-barriers", name),
            parties,
        })
    }
}

/// A barrier blocks its waiters while it is held.
#[derive(Clone, Debug)]
pub struct Barrier(Remote);

impl Barrier {
    /// Closes the barrier until any client releases it, even if this one dies.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn hold(&self) -> Result<()> {
        self.0.call(Method::PUT).await.map(drop)
    }

    /// Opens the barrier.
    ///
    /// # Errors
    /// The [errors of each request](crate::Error#request-errors).
    pub async fn release(&self) -> Result<()> {
        self.0.call(Method::DELETE).await.map(drop)
    }

    /// Waits until the barrier is open.
    pub fn wait(&self) -> Wait {
        let remote = self.0.clone();
        Wait::new(&self.0.client, move |limit| async move {
            let mut held_since = None;
            loop {
                let request = remote.request(Method::GET, "").waiting(limit.next_poll());
                let state = remote.send(request).await?;
                let since: Option<u64> = state.field("create_revision")?;
                let was_open_between_polls = *held_since.get_or_insert(since) != since;
                if !state.field::<bool>("held")? || was_open_between_polls {
                    return Ok(());
                }
                limit.check()?;
            }
        })
    }
}

/// A double barrier lets a number of parties begin together and end together.
#[derive(Clone, Debug)]
pub struct DoubleBarrier(Meeting);

impl DoubleBarrier {
    /// Waits until all parties have entered. After an error, this party has withdrawn.
    pub fn enter(&self) -> Wait<Party> {
        let meeting = self.0.clone();
        Wait::new(&self.0.remote.client, |limit| {
            meeting.arrive(limit, json!({}))
        })
    }
}

/// A cyclic barrier lets a number of parties meet in each round.
#[derive(Clone, Debug)]
pub struct CyclicBarrier(Meeting);

impl CyclicBarrier {
    /// Waits until all parties of this round have arrived. After an error, this party has
    /// withdrawn.
    pub fn wait(&self) -> Wait {
        let meeting = self.0.clone();
        Wait::new(&self.0.remote.client, move |limit| async move {
            // With the generation, a retry cannot count as an arrival in the next round.
            let request = meeting.remote.request(Method::GET, "");
            let generation: u64 = meeting.remote.send(request).await?.field("generation")?;
            meeting
                .arrive(limit, json!({ "generation": generation }))
                .await
                .map(drop)
        })
    }
}

/// A barrier that counts parties.
#[derive(Clone, Debug)]
struct Meeting {
    remote: Remote,
    parties: u32,
}

impl Meeting {
    async fn arrive(self, limit: Limit, mut body: Value) -> Result<Party> {
        let session = self.remote.client.context.dedicated_session();
        // Otherwise a caller that tries again could meet its own abandoned party.
        self.remote.client.context.finish_withdrawals().await;
        body["parties"] = self.parties.into();
        loop {
            let wait = limit.next_poll();
            body["wait"] = millis(wait).into();
            let response = session
                .send(
                    self.request(Method::PUT, &session)
                        .json(&body)
                        .polling(wait),
                )
                .await?;
            if response.status != StatusCode::ACCEPTED {
                return Ok(Party {
                    meeting: self,
                    session,
                    generation: response.field("generation")?,
                });
            }
            if limit.is_over() {
                let _ = timeout(limit.cleanup_time(), session.discard()).await;
                return Err(Error::WaitTimeout);
            }
        }
    }

    fn request(&self, method: Method, session: &SessionUse) -> Request {
        self.remote
            .request(method, &format!("/parties/{}", session.id))
    }
}

/// A party that has entered a [`DoubleBarrier`].
#[must_use = "a drop leaves the barrier without waiting"]
pub struct Party {
    meeting: Meeting,
    session: SessionUse,
    generation: u64,
}

impl Party {
    /// Leaves, and waits until all parties have left. [`Error::LockLost`] means that the others did
    /// not wait for this one.
    pub fn leave(self) -> Wait {
        let Self {
            meeting,
            session,
            generation,
        } = self;
        let request = meeting
            .request(Method::DELETE, &session)
            .query("generation", &generation.to_string());
        Wait::new(&meeting.remote.client, move |limit| async move {
            loop {
                let response = session
                    .send(request.clone().waiting(limit.next_poll()))
                    .await?;
                if response.status != StatusCode::ACCEPTED {
                    return Ok(());
                }
                limit.check()?;
            }
        })
    }
}

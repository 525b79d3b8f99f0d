//! Proposals of lease checkpoints: at most one log entry at a time, for all leases that are due.
//!
//! One entry at a time keeps checkpoints in the order of their decisions, so the last decision
//! about a lease is the last in the log. A renewal that has to void a checkpoint is answered after
//! the entry was applied *and* the keeper has followed it: until then the next leader could give
//! the lease less than was promised. The keeper reports the applied entries; this file has the
//! requests that wait for them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{LeaseCheckpoint, LeaseId, LogIndex};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::{Error, Unavailable};
use crate::leases::table::LeaseTable;

/// Maximum number of leases in one entry: 64 KiB.
pub(crate) const CHECKPOINTS_PER_ENTRY: usize = 4096;

/// Time between two entries without waiting renewals, so that more leases share one.
const PAUSE: Duration = Duration::from_secs(1);

/// The same while more leases are due than fit into an entry.
const PAUSE_WHEN_FULL: Duration = Duration::from_millis(100);

/// Time until failed checkpoints are proposed again.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Answer to a keepalive: the TTL in seconds, or `None` when there is no such lease.
pub(crate) type KeepAliveAnswer = Result<Option<i64>, Unavailable>;

/// Index of an applied entry, or the error.
pub(crate) type Proposed = Result<LogIndex, Error>;

/// Keepalives that wait until the checkpoint of their lease is void, and the TTL for their answer.
#[derive(Default)]
struct Waiting {
    ttl: i64,
    answers: Vec<oneshot::Sender<KeepAliveAnswer>>,
}

impl Waiting {
    fn tell(self, answer: KeepAliveAnswer) {
        for waiting in self.answers {
            // The answer is dropped if the client has gone.
            let _ = waiting.send(answer);
        }
    }
}

/// Entry that was proposed and that the keeper has not followed yet.
struct Entry {
    lives: Vec<LeaseId>,
    voided: BTreeMap<LeaseId, Waiting>,
    stage: Stage,
}

enum Stage {
    Proposed(BoxFuture<'static, Proposed>),
    /// Applied at this index, which the keeper has not followed yet.
    Applied(LogIndex),
}

/// The proposed entry, and the renewals that wait for the next one.
#[derive(Default)]
pub(crate) struct Checkpoints {
    entry: Option<Entry>,
    to_void: BTreeMap<LeaseId, Waiting>,
    not_before: Option<Instant>,
}

impl Checkpoints {
    /// Adds a keepalive. It is answered with `ttl` after the log has voided the checkpoint of the
    /// lease.
    pub(crate) fn void(&mut self, id: LeaseId, ttl: i64, answer: oneshot::Sender<KeepAliveAnswer>) {
        let under_way = self
            .entry
            .as_mut()
            .and_then(|entry| entry.voided.get_mut(&id));
        let waiting = match under_way {
            Some(waiting) => waiting,
            None => self.to_void.entry(id).or_default(),
        };
        waiting.ttl = ttl;
        waiting.answers.push(answer);
    }

    /// Time of the next proposal; `None` while an entry is in progress.
    pub(crate) fn next(&self, table: &LeaseTable) -> Option<Instant> {
        if self.entry.is_some() {
            return None;
        }
        table
            .next_checkpoint()
            .map(|at| self.not_before.map_or(at, |not_before| at.max(not_before)))
    }

    /// Proposes the checkpoints that are due, unless an entry is in progress.
    pub(crate) fn propose_due(
        &mut self,
        table: &mut LeaseTable,
        now: Instant,
        propose: impl FnOnce(Vec<LeaseCheckpoint>) -> BoxFuture<'static, Proposed>,
    ) {
        let is_due = self.next(table).is_some_and(|at| at <= now);
        if self.entry.is_some() || (self.to_void.is_empty() && !is_due) {
            return;
        }
        let mut voided = std::mem::take(&mut self.to_void);
        if voided.len() > CHECKPOINTS_PER_ENTRY {
            let last = voided
                .keys()
                .nth(CHECKPOINTS_PER_ENTRY)
                .copied()
                .expect("there are more");
            self.to_void = voided.split_off(&last);
        }
        let room = CHECKPOINTS_PER_ENTRY - voided.len();
        let mut lives = if is_due {
            table.take_checkpoints(now, room)
        } else {
            Vec::new()
        };
        let pause = if lives.len() < room {
            PAUSE
        } else {
            PAUSE_WHEN_FULL
        };
        if is_due {
            self.not_before = Some(now + pause);
        }
        lives.retain(|(id, _)| !voided.contains_key(id));
        let checkpoint = |(id, remaining)| LeaseCheckpoint { id, remaining };
        let entry = lives
            .iter()
            .copied()
            .chain(voided.keys().map(|id| (*id, 0)))
            .map(checkpoint)
            .collect();
        let lives = lives.into_iter().map(|(id, _)| id).collect();
        self.entry = Some(Entry {
            lives,
            voided,
            stage: Stage::Proposed(propose(entry)),
        });
    }

    /// Waits for the outcome of the entry in progress. Without one, waits for ever.
    ///
    /// # Cancel safety
    ///
    /// Nothing is lost when the future is dropped.
    pub(crate) async fn proposed(&mut self) -> Proposed {
        match &mut self.entry {
            Some(Entry {
                stage: Stage::Proposed(proposed),
                ..
            }) => proposed.await,
            Some(Entry {
                stage: Stage::Applied(_),
                ..
            })
            | None => std::future::pending().await,
        }
    }

    /// Handles the outcome from [`Self::proposed`]. `told` is the index up to which the keeper has
    /// followed the log.
    pub(crate) fn answered(
        &mut self,
        table: &mut LeaseTable,
        proposed: Proposed,
        told: LogIndex,
        now: Instant,
    ) {
        match proposed {
            Ok(index) => {
                if let Some(entry) = &mut self.entry {
                    entry.stage = Stage::Applied(index);
                }
                self.told(table, told);
            }
            Err(error) => {
                tracing::debug!(%error, "could not save the remaining lives of leases");
                let Some(entry) = self.entry.take() else {
                    return;
                };
                let is_unknown = matches!(&error, Error::Unavailable(unavailable) if unavailable.outcome_unknown());
                let unavailable = match error {
                    // Asking the next leader is safe.
                    Error::Unavailable(Unavailable::LeaderChanged | Unavailable::NoLeader)
                    | Error::Rejected(_)
                    | Error::Invalid(_)
                    | Error::KeyReused
                    | Error::LimitReached(_)
                    | Error::PasswordTooLong
                    | Error::VerifyOnly
                    | Error::Fault => Unavailable::NoLeader,
                    Error::Unavailable(
                        other @ (Unavailable::Timeout
                        | Unavailable::TooManyRequests
                        | Unavailable::Stopped),
                    ) => other,
                };
                if !is_unknown {
                    table.checkpoint_settled(entry.lives.iter().copied());
                }
                table.checkpoint_again_at(entry.lives.into_iter(), now + RETRY_AFTER);
                entry
                    .voided
                    .into_values()
                    .for_each(|waiting| waiting.tell(Err(unavailable)));
            }
        }
    }

    /// Handles the progress of the keeper, which has followed the log up to `index`.
    pub(crate) fn told(&mut self, table: &mut LeaseTable, index: LogIndex) {
        // An entry about leases that are all gone changes nothing, so no fact about it arrives.
        let is_told = |entry: &mut Entry| match entry.stage {
            Stage::Applied(at) => {
                at <= index
                    || !entry
                        .lives
                        .iter()
                        .chain(entry.voided.keys())
                        .any(|id| table.contains(*id))
            }
            Stage::Proposed(_) => false,
        };
        let Some(entry) = self.entry.take_if(is_told) else {
            return;
        };
        table.checkpoint_settled(entry.lives.into_iter().chain(entry.voided.keys().copied()));
        for (id, waiting) in entry.voided {
            let ttl = table.contains(id).then_some(waiting.ttl);
            waiting.tell(Ok(ttl));
        }
    }

    /// Refuses all waiting keepalives, because the leadership is over. Their clients have to ask
    /// the next leader.
    pub(crate) fn abandon(&mut self) {
        let under_way = self
            .entry
            .take()
            .map(|entry| entry.voided)
            .unwrap_or_default();
        for waiting in under_way
            .into_values()
            .chain(std::mem::take(&mut self.to_void).into_values())
        {
            waiting.tell(Err(Unavailable::NoLeader));
        }
        self.not_before = None;
    }
}

#[cfg(test)]
mod tests;

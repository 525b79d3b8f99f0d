//! Proposes lease checkpoints, batching all the leases that are due into one log entry.
//!
//! A checkpoint records the remaining TTL of a lease that nobody is renewing (see `table.rs`), and
//! a checkpoint of zero *voids* the previous one. At most one entry is in flight at a time. Entries
//! therefore reach the log in the order we created them, and our latest decision about a lease is
//! always the last one in the log.
//!
//! If a renewal has to void a checkpoint, we don't answer the renewal until the entry has been
//! applied and the keeper has processed it. Until then, the next leader could give the lease less
//! time than we promised. The keeper reports which entries have been applied, and this module holds
//! the requests that are waiting for them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{LeaseCheckpoint, LeaseId, LogIndex};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::{Error, Unavailable};
use crate::leases::table::LeaseTable;

/// The maximum number of leases in one entry, which comes to 64 KiB.
pub(crate) const CHECKPOINTS_PER_ENTRY: usize = 4096;

/// The time between entries when no renewals are waiting. Pausing lets us batch more leases into
/// each entry.
const BATCH_INTERVAL: Duration = Duration::from_secs(1);

/// The time between entries when more leases are due than will fit in one entry.
const INTERVAL_WHEN_FULL: Duration = Duration::from_millis(100);

const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The lease's TTL in seconds, or `None` if there's no such lease.
pub(crate) type KeepAliveResponse = Result<Option<i64>, Unavailable>;

/// The index of the applied entry, or the error that the proposal failed with.
pub(crate) type Proposed = Result<LogIndex, Error>;

/// The keepalives that are waiting for a lease's checkpoint to be voided, and the TTL to reply
/// with.
#[derive(Default)]
struct Waiting {
    ttl: i64,
    responses: Vec<oneshot::Sender<KeepAliveResponse>>,
}

impl Waiting {
    fn respond(self, reply: KeepAliveResponse) {
        for waiting in self.responses {
            // Sending fails if the client is gone, which we can ignore.
            let _ = waiting.send(reply);
        }
    }
}

/// An entry that we've proposed but the keeper hasn't processed yet.
struct Entry {
    lifetimes: Vec<LeaseId>,
    voided: BTreeMap<LeaseId, Waiting>,
    stage: Stage,
}

enum Stage {
    Proposed(BoxFuture<'static, Proposed>),
    /// The entry was applied at this index, but the keeper hasn't gotten there yet.
    Applied(LogIndex),
}

/// The entry in flight, and the renewals that are waiting for the next one.
#[derive(Default)]
pub(crate) struct Checkpoints {
    entry: Option<Entry>,
    to_void: BTreeMap<LeaseId, Waiting>,
    not_before: Option<Instant>,
}

impl Checkpoints {
    /// Queues a keepalive. We answer it with `ttl` once the lease's checkpoint has been voided in
    /// the log.
    pub(crate) fn void(
        &mut self,
        id: LeaseId,
        ttl: i64,
        reply: oneshot::Sender<KeepAliveResponse>,
    ) {
        let in_progress = self
            .entry
            .as_mut()
            .and_then(|entry| entry.voided.get_mut(&id));
        let waiting = match in_progress {
            Some(waiting) => waiting,
            None => self.to_void.entry(id).or_default(),
        };
        waiting.ttl = ttl;
        waiting.responses.push(reply);
    }

    /// Returns when the next proposal is due. This is `None` while an entry is in flight.
    pub(crate) fn next(&self, table: &LeaseTable) -> Option<Instant> {
        if self.entry.is_some() {
            return None;
        }
        table
            .next_checkpoint()
            .map(|at| self.not_before.map_or(at, |not_before| at.max(not_before)))
    }

    /// Proposes an entry for whatever is due, unless one is already in flight.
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
        let capacity = CHECKPOINTS_PER_ENTRY - voided.len();
        let mut lifetimes = if is_due {
            table.take_checkpoints(now, capacity)
        } else {
            Vec::new()
        };
        let pause = if lifetimes.len() < capacity {
            BATCH_INTERVAL
        } else {
            INTERVAL_WHEN_FULL
        };
        if is_due {
            self.not_before = Some(now + pause);
        }
        // A renewed lease must not be checkpointed in the same entry that voids its previous
        // checkpoint.
        lifetimes.retain(|(id, _)| !voided.contains_key(id));
        let checkpoint = |(id, remaining)| LeaseCheckpoint { id, remaining };
        let entry = lifetimes
            .iter()
            .copied()
            .chain(voided.keys().map(|id| (*id, 0)))
            .map(checkpoint)
            .collect();
        let lifetimes = lifetimes.into_iter().map(|(id, _)| id).collect();
        self.entry = Some(Entry {
            lifetimes,
            voided,
            stage: Stage::Proposed(propose(entry)),
        });
    }

    /// Waits for the outcome of the entry in flight. If there's no such entry, the future never
    /// completes.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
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

    /// Handles the outcome returned by [`Self::proposed`]. The keeper has processed the log up to
    /// `applied_index`.
    pub(crate) fn on_response(
        &mut self,
        table: &mut LeaseTable,
        proposed: Proposed,
        applied_index: LogIndex,
        now: Instant,
    ) {
        match proposed {
            Ok(index) => {
                if let Some(entry) = &mut self.entry {
                    entry.stage = Stage::Applied(index);
                }
                self.on_applied(table, applied_index);
            }
            Err(error) => {
                tracing::debug!(%error, "failed to checkpoint remaining lease TTLs");
                let Some(entry) = self.entry.take() else {
                    return;
                };
                let is_unknown = matches!(
                    &error,
                    Error::Unavailable(unavailable) if unavailable.outcome_unknown()
                );
                let unavailable = match error {
                    // `NoLeader` makes the caller retry on the current leader, which is safe
                    // because keepalives can be repeated.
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
                        | Unavailable::ResponseDropped
                        | Unavailable::Draining
                        | Unavailable::ClocksBehind
                        | Unavailable::Stopped),
                    ) => other,
                };
                // If the outcome is unknown, the checkpoints may still commit, so they stay in
                // flight. A keepalive for one of these leases then has to void the checkpoint
                // before we answer it.
                if !is_unknown {
                    table.checkpoint_settled(entry.lifetimes.iter().copied());
                }
                table.checkpoint_again_at(entry.lifetimes.into_iter(), now + RETRY_AFTER);
                entry
                    .voided
                    .into_values()
                    .for_each(|waiting| waiting.respond(Err(unavailable)));
            }
        }
    }

    /// Records that the keeper has processed the log up to `index`.
    pub(crate) fn on_applied(&mut self, table: &mut LeaseTable, index: LogIndex) {
        // If all of an entry's leases are gone, the entry changes nothing and the keeper gets no
        // event for it, so `index` may never reach that entry. We treat it as processed, or it
        // would block all later checkpoints.
        let is_reported = |entry: &mut Entry| match entry.stage {
            Stage::Applied(at) => {
                at <= index
                    || !entry
                        .lifetimes
                        .iter()
                        .chain(entry.voided.keys())
                        .any(|id| table.contains(*id))
            }
            Stage::Proposed(_) => false,
        };
        let Some(entry) = self.entry.take_if(is_reported) else {
            return;
        };
        table.checkpoint_settled(
            entry
                .lifetimes
                .into_iter()
                .chain(entry.voided.keys().copied()),
        );
        for (id, waiting) in entry.voided {
            let ttl = table.contains(id).then_some(waiting.ttl);
            waiting.respond(Ok(ttl));
        }
    }

    /// Rejects all waiting keepalives after this member loses leadership. The clients have to ask
    /// the next leader.
    pub(crate) fn abandon(&mut self) {
        let in_progress = self
            .entry
            .take()
            .map(|entry| entry.voided)
            .unwrap_or_default();
        for waiting in in_progress
            .into_values()
            .chain(std::mem::take(&mut self.to_void).into_values())
        {
            waiting.respond(Err(Unavailable::NoLeader));
        }
        self.not_before = None;
    }
}

#[cfg(test)]
mod tests;

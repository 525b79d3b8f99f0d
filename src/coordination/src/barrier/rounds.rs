//! Waits for a round of a barrier to open.
//!
//! A waiter watches a single key that records which rounds have opened. Once a round has opened, it
//! stays open, so it's safe to miss a change or to ask another member later. Dropping a wait
//! doesn't roll anything back.

use std::time::Duration;

use bytes::Bytes;
use model::{Identity, KeyRange, Op, OpResponse, RangeRequest, Revision, TxnRequest};
use node::Error;
use recipes::barrier::{Barrier, BarrierError, BarrierKeys};

use crate::barrier::party_names::for_timeout;
use crate::barrier::shared_names::PartyNames;
use crate::coordinator::Coordinator;
use crate::wait::range_watcher::Keys;

/// The state of a barrier at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    /// The prefix of the barrier's keys.
    pub prefix: Bytes,
    /// The barrier, or `None` if it doesn't exist.
    pub barrier: Option<Barrier>,
    /// The revision at which the state was read.
    pub revision: Revision,
}

/// The outcome of waiting for a round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Waited {
    /// The round has opened.
    Open(Seen),
    /// The wait timed out while some parties were still missing.
    Timeout(Seen, PartyNames),
    /// The wait can't succeed, no matter how long it continues.
    Rejected(BarrierError),
}

/// The round that a client is waiting for.
#[derive(Clone, Copy, Debug)]
pub struct Goal {
    /// The round number, starting at 1. `None` waits for round 1, but fails on an aborted barrier
    /// even if that round has opened.
    pub round: Option<u64>,
    /// Ties the wait to one instance of the barrier, so that a later barrier with the same name
    /// can't satisfy it.
    ///
    /// If this is `None`, the wait is tied to the first barrier it sees, and a barrier that doesn't
    /// exist is treated as not yet open.
    pub create_revision: Option<Revision>,
}

/// Reads the state of a barrier. The read is linearizable.
///
/// # Errors
///
/// Returns the same errors as [`node::Handle::range`].
pub async fn read(
    coordinator: &Coordinator,
    caller: &Identity,
    prefix: Bytes,
) -> Result<Seen, Error> {
    let keys = BarrierKeys(&prefix);
    let txn = TxnRequest {
        success: [keys.barrier(), keys.progress()]
            .map(|key| Op::Range(RangeRequest::new(KeyRange::Single(key))))
            .into(),
        ..TxnRequest::default()
    };
    // The future is boxed because many requests may be waiting.
    let read = Box::pin(coordinator.handle.txn(caller.clone(), txn)).await?;
    let found = |index: usize| match read.responses.get(index) {
        Some(OpResponse::Range(range)) => range.kvs.first(),
        _ => None,
    };
    Ok(Seen {
        prefix,
        barrier: Barrier::parse(found(0), found(1)),
        revision: read.revision,
    })
}

impl Goal {
    /// Waits up to `wait` for the round to open.
    ///
    /// The wait starts from `seen`, which comes from [`read`] or from the outcome of an arrival.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Coordinator::wait_until`]. Waiting has no side effects, so it's
    /// safe to retry.
    pub async fn wait(
        mut self,
        coordinator: &Coordinator,
        caller: &Identity,
        mut seen: Seen,
        wait: Duration,
    ) -> Result<Waited, Error> {
        if let Some(end) = self.decide(&seen) {
            return Ok(end);
        }
        // Hold on to the cell while we wait. If another request times out and reads the names in
        // the meantime, this keeps them in memory.
        let shared = &coordinator.shared.party_names;
        let _names = (seen.barrier.as_ref()).map(|barrier| shared.cell(&seen.prefix, barrier));
        if !wait.is_zero() {
            if let Some(end) = self.watch_round(coordinator, caller, &seen, wait).await? {
                return Ok(end);
            }
            seen = read(coordinator, caller, seen.prefix).await?;
            if let Some(end) = self.decide(&seen) {
                return Ok(end);
            }
        }
        let names = Box::pin(for_timeout(coordinator, caller, &seen)).await?;
        Ok(Waited::Timeout(seen, names))
    }

    /// Watches the barrier starting from `seen`. Returns `None` if `wait` elapses first.
    async fn watch_round(
        &mut self,
        coordinator: &Coordinator,
        caller: &Identity,
        seen: &Seen,
        wait: Duration,
    ) -> Result<Option<Waited>, Error> {
        let key = KeyRange::Single(BarrierKeys(&seen.prefix).barrier());
        let resumed = coordinator.resume_keys(caller, key, Some(seen.revision));
        let (watcher, _) = Box::pin(resumed).await?;
        // When a round opens, nobody has arrived in the next one yet, so we don't need another read
        // when we wake up.
        let decide = |keys: &Keys| {
            self.decide(&Seen {
                prefix: seen.prefix.clone(),
                barrier: Barrier::parse(keys.first_created(), None),
                revision: keys.revision(),
            })
        };
        watcher.wait_until(wait, decide).await
    }

    /// Returns the outcome of the wait, or `None` if it should continue.
    fn decide(&mut self, seen: &Seen) -> Option<Waited> {
        let created = seen.barrier.as_ref().map(|barrier| barrier.create_revision);
        self.create_revision = self.create_revision.or(created);
        if self.create_revision != created {
            return Some(Waited::Rejected(BarrierError::Gone));
        }
        match seen.barrier.as_ref()?.is_passable(self.round) {
            Ok(is_open) => is_open.then(|| Waited::Open(seen.clone())),
            Err(rejection) => Some(Waited::Rejected(rejection)),
        }
    }
}

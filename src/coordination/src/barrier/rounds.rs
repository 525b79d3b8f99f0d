//! The wait for a round of a cyclic barrier or a latch.
//!
//! A waiter follows one key, which says which rounds have opened. An open round stays open, so a
//! waiter can miss any change, or ask another member later. Dropping a wait undoes nothing.

use std::time::Duration;

use bytes::Bytes;
use model::{Identity, KeyRange, KeyValue, Op, OpResponse, RangeRequest, Revision, TxnRequest};
use node::Error;
use recipes::barrier::{Arrival, Arrive, Barrier, BarrierKeys, Refusal};

use crate::barrier::party_names::for_timeout;
use crate::barrier::shared_names::PartyNames;
use crate::coordinator::Coordinator;
use crate::wait::key_follower::Keys;

/// A cyclic barrier or a latch at a revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    /// Prefix of its keys.
    pub prefix: Bytes,
    /// Its state, if it exists.
    pub barrier: Option<Barrier>,
    /// The revision.
    pub revision: Revision,
}

/// The end of a wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Waited {
    /// The round has opened.
    Open(Seen),
    /// Parties are still missing.
    Timeout(Seen, PartyNames),
    /// Further waiting is in vain.
    Refused(Refusal),
}

/// What a request waits for.
struct Goal {
    round: u64,
    /// The barrier that it means. Without one, it means the first that it sees.
    create_revision: Option<Revision>,
}

/// Records an arrival, and waits until its round opens, at most for `wait`.
///
/// # Errors
///
/// Those of [`node::Handle::run`] and [`Coordinator::wait_until`]. The arrival may count despite
/// an error, and a repetition is safe.
pub async fn arrive(
    coordinator: &Coordinator,
    caller: &Identity,
    arrive: Arrive,
    wait: Duration,
) -> Result<Waited, Error> {
    let goal = Goal {
        round: arrive.round,
        create_revision: None,
    };
    let prefix = arrive.prefix.clone();
    let seen = match coordinator.handle.run(caller.clone(), arrive).await? {
        (revision, Ok(barrier)) => Seen {
            prefix,
            barrier: Some(barrier),
            revision,
        },
        (_, Err(refusal)) => return Ok(Waited::Refused(refusal)),
    };
    goal.wait(coordinator, caller, seen, wait).await
}

/// Continues the wait of an earlier arrival at the barrier with `create_revision`. It only reads.
///
/// # Errors
///
/// Those of [`Coordinator::wait_until`].
pub async fn wait_again(
    coordinator: &Coordinator,
    caller: &Identity,
    arrive: Arrive,
    create_revision: Revision,
    wait: Duration,
) -> Result<Waited, Error> {
    let party = Some(arrive.party.as_str());
    let (seen, party) = read_with(coordinator, caller, arrive.prefix, party).await?;
    if let Some(barrier) = &seen.barrier
        && barrier.create_revision == create_revision
    {
        match barrier.admit(arrive.count, arrive.round, party.as_ref()) {
            Ok(Arrival::Repeated) => {}
            Ok(Arrival::New) => return Ok(Waited::Refused(barrier.mismatch(party.as_ref()))),
            Err(refusal) => return Ok(Waited::Refused(refusal)),
        }
    }
    let goal = Goal {
        round: arrive.round,
        create_revision: Some(create_revision),
    };
    goal.wait(coordinator, caller, seen, wait).await
}

/// Waits until a latch opens, at most for `wait`. Without `create_revision`, an absent latch is
/// closed.
///
/// # Errors
///
/// Those of [`Coordinator::wait_until`].
pub async fn wait_for_latch(
    coordinator: &Coordinator,
    caller: &Identity,
    prefix: Bytes,
    create_revision: Option<Revision>,
    wait: Duration,
) -> Result<Waited, Error> {
    let seen = read(coordinator, caller, prefix).await?;
    let goal = Goal {
        round: 1,
        create_revision,
    };
    goal.wait(coordinator, caller, seen, wait).await
}

/// Reads a cyclic barrier or a latch linearizably.
///
/// # Errors
///
/// Those of [`node::Handle::range`].
pub async fn read(
    coordinator: &Coordinator,
    caller: &Identity,
    prefix: Bytes,
) -> Result<Seen, Error> {
    Ok(read_with(coordinator, caller, prefix, None).await?.0)
}

/// Reads a barrier and the key of one party at the same revision.
async fn read_with(
    coordinator: &Coordinator,
    caller: &Identity,
    prefix: Bytes,
    party: Option<&str>,
) -> Result<(Seen, Option<KeyValue>), Error> {
    let keys = BarrierKeys(&prefix);
    let txn = TxnRequest {
        success: [keys.barrier(), keys.progress()]
            .into_iter()
            .chain(party.map(|name| keys.party(name)))
            .map(|key| Op::Range(RangeRequest::new(KeyRange::Single(key))))
            .collect(),
        ..TxnRequest::default()
    };
    // On the heap, because many requests wait.
    let read = Box::pin(coordinator.handle.txn(caller.clone(), txn)).await?;
    let found = |index: usize| match read.responses.get(index) {
        Some(OpResponse::Range(range)) => range.kvs.first(),
        _ => None,
    };
    let seen = Seen {
        prefix,
        barrier: Barrier::parse(found(0), found(1)),
        revision: read.revision,
    };
    Ok((seen, found(2).cloned()))
}

impl Goal {
    async fn wait(
        mut self,
        coordinator: &Coordinator,
        caller: &Identity,
        mut seen: Seen,
        wait: Duration,
    ) -> Result<Waited, Error> {
        if let Some(end) = self.decide(&seen) {
            return Ok(end);
        }
        // This keeps the names that another request's timeout reads in the meantime.
        let shared = &coordinator.shared.party_names;
        let _names = (seen.barrier.as_ref()).map(|barrier| shared.cell(&seen.prefix, barrier));
        if !wait.is_zero() {
            if let Some(end) = self.follow(coordinator, caller, &seen, wait).await? {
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

    /// Follows the barrier from `seen` on. Returns `None` at the end of `wait`.
    async fn follow(
        &mut self,
        coordinator: &Coordinator,
        caller: &Identity,
        seen: &Seen,
        wait: Duration,
    ) -> Result<Option<Waited>, Error> {
        let key = KeyRange::Single(BarrierKeys(&seen.prefix).barrier());
        let resumed = coordinator.resume_keys(caller, key, Some(seen.revision));
        let (follower, _) = Box::pin(resumed).await?;
        // At an opening, the next round has no arrivals yet. So waking up needs no further read.
        let decide = |keys: &Keys| {
            self.decide(&Seen {
                prefix: seen.prefix.clone(),
                barrier: Barrier::parse(keys.first_created(), None),
                revision: keys.revision(),
            })
        };
        follower.wait_until(wait, decide).await
    }

    /// The end of the wait, if this state ends it.
    fn decide(&mut self, seen: &Seen) -> Option<Waited> {
        let created = seen.barrier.as_ref().map(|barrier| barrier.create_revision);
        self.create_revision = self.create_revision.or(created);
        if self.create_revision != created {
            return Some(Waited::Refused(Refusal::Gone));
        }
        match seen.barrier.as_ref()?.is_open(self.round) {
            Ok(is_open) => is_open.then(|| Waited::Open(seen.clone())),
            Err(refusal) => Some(Waited::Refused(refusal)),
        }
    }
}

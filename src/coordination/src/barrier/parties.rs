//! Double and cyclic barriers: their parties enter, arrive or leave, and wait for the others.
//!
//! The waiting requests of a barrier share one follower of its keys. The end of a stream never
//! counts as a change. A request that made a party's key and is dropped before its response deletes
//! the key; so does the member when the client loses the right to it.
//!
//! A party passes a barrier only if it was present when the barrier opened. The follower can miss
//! revisions, so for a party whose key is gone, the history decides.

use std::time::Duration;

use bytes::Bytes;
use model::{Identity, KeyRange, KeyValue, RangeRequest, Rejection, Revision, Rights};
use node::{Error, Unavailable};
use recipes::Recipe;
use recipes::barrier::{
    self, Arrive, ArriveOutcome, Enter, EnterOutcome, Leave, LeaveOutcome, Round,
};
use recipes::lock::{Suffix, WithdrawExtent};
use recipes::session::Session;

use crate::coordinator::Coordinator;
use crate::session::renewal::while_renewing;
use crate::wait::claim_guard::{ClaimCleanup, ClaimGuard, ClaimingOutcome, guarded};
use crate::wait::key_follower::Keys;
use crate::wait::shared_follower::Summary;

/// Outcome of a wait at a barrier.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitOutcome<T> {
    /// Outcome of the recipe, or of a later change.
    Decided(T),
    /// The party's key was deleted while it waited: its session ended, or another client deleted
    /// it.
    Lost,
}

/// Progress of the parties that leave a round of a double barrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaveStatus {
    /// The round.
    pub generation: u64,
    /// Number of parties that have not left yet; 0 for a round that never became ready.
    pub remaining: usize,
    /// Revision of the store at which the parties were counted.
    pub revision: Revision,
}

/// Summary of the keys of a double or a cyclic barrier.
struct Parties {
    /// Keys of the parties in byte order, with their create revisions.
    keys: Vec<(Bytes, Revision)>,
    /// The lowest of these revisions.
    oldest: Option<Revision>,
    /// Whether the round of a double barrier is ready.
    is_ready: bool,
}

impl Parties {
    /// Summarises the barrier with `prefix`, whose parties are in `folder`.
    fn new(prefix: &[u8], folder: &[u8], keys: &Keys) -> Self {
        let parties = keys.iter().filter(|kv| kv.key.starts_with(folder));
        let parties: Vec<_> = parties
            .map(|kv| (kv.key.clone(), kv.create_revision))
            .collect();
        Self {
            oldest: parties.iter().map(|(_, created)| *created).min(),
            keys: parties,
            is_ready: keys.get(&barrier::ready_key(prefix)).is_some(),
        }
    }

    /// Whether a party's key still exists and was not created again.
    fn has(&self, party: &KeyValue) -> bool {
        let found = self.keys.binary_search_by(|(key, _)| key.cmp(&party.key));
        found.is_ok_and(|at| self.keys[at].1 == party.create_revision)
    }

    /// Whether all parties of `revision` have left. The next round may have begun.
    fn have_left_since(&self, revision: Revision) -> bool {
        self.oldest.is_none_or(|oldest| oldest > revision)
    }
}

/// Waits for a condition of a barrier, whose parties are in `folder`. Returns `None` if the
/// request does not wait, or if the member stops.
async fn wait_for_parties(
    coordinator: &Coordinator,
    identity: &Identity,
    prefix: &Bytes,
    folder: &Bytes,
    since: Revision,
    wait: Duration,
    is_met: impl Fn(&Parties) -> bool + Send + 'static,
) -> Result<Option<Summary<Parties>>, Error> {
    if wait.is_zero() {
        return Ok(None);
    }
    let barrier = prefix.clone();
    let folder = folder.clone();
    let summarise = move |keys: &Keys| Parties::new(&barrier, &folder, keys);
    match Box::pin(coordinator.wait_together(identity, prefix, since, wait, summarise, is_met))
        .await
    {
        Err(Error::Unavailable(Unavailable::Stopped)) => Ok(None),
        waited => waited.map(Some),
    }
}

/// Takes a position at a synchroniser. Returns the outcome, and the guard of the position.
async fn join_guarded<R: Recipe<Outcome: ClaimingOutcome + Send + 'static> + Send + 'static>(
    coordinator: &Coordinator,
    identity: Identity,
    withdraws: ClaimCleanup,
    recipe: R,
) -> Result<(Revision, R::Outcome, ClaimGuard), Error> {
    let handle = coordinator.handle.clone();
    let request = Box::pin(async move { handle.run(identity, recipe).await });
    guarded(coordinator, Some(withdraws), request).await
}

/// Enters a double barrier and waits until its round is ready, at most for `wait`. Returns the
/// revision of that observation.
///
/// # Errors
///
/// A rejection, such as a missing permission: report it to the client. [`Error::Unavailable`]:
/// the party may have entered, or may still enter. A retry with the same session is safe.
///
/// # Cancel safety
///
/// Dropping the future deletes the key of a party that it made.
pub async fn enter(
    coordinator: &Coordinator,
    identity: Identity,
    enter: Enter,
    wait: Duration,
) -> Result<(Revision, WaitOutcome<EnterOutcome>), Error> {
    let opens_session = matches!(enter.session, Session::New(_));
    let prefix = enter.prefix.clone();
    let record = enter.record.clone();
    let waiters = barrier::waiters(&prefix);
    let ready = barrier::ready_key(&prefix);
    // No party returns to a round that is ready, and the round may be ready because of this
    // party.
    let withdraws = ClaimCleanup {
        identity: identity.clone(),
        records: waiters.clone(),
        suffix: Suffix::NONE,
        extent: WithdrawExtent::IfUncounted(ready),
    };
    let (revision, outcome, guard) =
        join_guarded(coordinator, identity.clone(), withdraws, enter).await?;
    let EnterOutcome::Entering {
        mut party,
        is_new,
        generation,
        present,
    } = outcome
    else {
        return Ok((revision, guard.keep(WaitOutcome::Decided(outcome))));
    };
    coordinator.large_values().share_kv(&mut party);
    let mut permission = coordinator.handle.auth().watch_permission(&identity);
    let may_enter = |rights: &Rights| rights.may_enqueue(&waiters, &party.key);
    let own = party.clone();
    let is_met = move |now: &Parties| now.is_ready || !now.has(&own);
    let decided = wait_for_parties(
        coordinator,
        &identity,
        &prefix,
        &waiters,
        revision,
        wait,
        is_met,
    );
    let opened = opens_session.then_some(party.lease);
    let decided = while_renewing(coordinator, &identity, opened, decided);
    let (revision, met) = match permission.during(may_enter, decided).await?? {
        Some((_, now)) if !now.has(&party) => {
            let is_open = |record: &[u8]| Round::read(record).ready >= generation;
            let has_passed =
                Box::pin(has_passed(coordinator, &identity, &party, &record, is_open)).await?;
            let ready = EnterOutcome::Ready {
                party,
                is_new,
                generation,
            };
            (
                coordinator.handle.revision(),
                if has_passed {
                    WaitOutcome::Decided(ready)
                } else {
                    WaitOutcome::Lost
                },
            )
        }
        Some((revision, now)) if now.is_ready => (
            revision,
            WaitOutcome::Decided(EnterOutcome::Ready {
                party,
                is_new,
                generation,
            }),
        ),
        last => {
            let present = last.map_or(present, |(_, now)| now.keys.len());
            let outcome = EnterOutcome::Entering {
                party,
                is_new,
                generation,
                present,
            };
            (coordinator.handle.revision(), WaitOutcome::Decided(outcome))
        }
    };
    Ok((revision, guard.keep(met)))
}

/// Reads the present round of a double barrier.
///
/// # Errors
///
/// A rejection, such as a missing permission: report it to the client. [`Error::Unavailable`]
/// or [`Error::Fault`]: this member cannot serve the read; retry with backoff, or at another
/// member.
pub async fn round(
    coordinator: &Coordinator,
    caller: &Identity,
    record: Bytes,
) -> Result<Round, Error> {
    let read = coordinator
        .handle
        .range(caller, RangeRequest::new(KeyRange::Single(record)))
        .await?;
    Ok(read
        .kvs
        .first()
        .map_or_else(Round::default, |kv| Round::read(&kv.value)))
}

/// Leaves a double barrier and waits until all parties have left, at most for `wait`.
///
/// # Errors
///
/// A rejection, such as a missing permission: report it to the client. [`Error::Unavailable`]:
/// the party may have left, or may still leave. A retry is safe.
///
/// # Cancel safety
///
/// Dropping the future does not undo the leaving.
pub async fn leave(
    coordinator: &Coordinator,
    identity: Identity,
    leave: Leave,
    wait: Duration,
) -> Result<LeaveStatus, Error> {
    let prefix = leave.prefix.clone();
    let (
        revision,
        LeaveOutcome {
            generation,
            remaining,
            was_ready,
        },
    ) = coordinator.handle.run(identity.clone(), leave).await?;
    if remaining == 0 || !was_ready {
        return Ok(LeaveStatus {
            generation,
            remaining: 0,
            revision,
        });
    }
    let waiters = barrier::waiters(&prefix);
    let is_met = move |now: &Parties| now.have_left_since(revision);
    let decided = wait_for_parties(
        coordinator,
        &identity,
        &prefix,
        &waiters,
        revision,
        wait,
        is_met,
    );
    let (remaining, revision) = match decided.await? {
        Some((seen, now)) if now.have_left_since(revision) => (0, seen),
        last => (
            last.map_or(remaining, |(_, now)| now.keys.len()),
            coordinator.handle.revision(),
        ),
    };
    Ok(LeaveStatus {
        generation,
        remaining,
        revision,
    })
}

/// Arrives at a cyclic barrier and waits until it trips, at most for `wait`. Returns the
/// revision of that observation.
///
/// # Errors
///
/// A rejection, such as a missing permission: report it to the client. [`Error::Unavailable`]:
/// the arrival may still count. A retry with the same session and generation is safe.
///
/// # Cancel safety
///
/// Dropping the future deletes the key of a party that it made.
pub async fn arrive(
    coordinator: &Coordinator,
    identity: Identity,
    arrive: Arrive,
    wait: Duration,
) -> Result<(Revision, WaitOutcome<ArriveOutcome>), Error> {
    let opens_session = matches!(arrive.session, Session::New(_));
    let prefix = arrive.prefix.clone();
    let parties = barrier::cyclic_parties(&prefix);
    let withdraws = ClaimCleanup {
        identity: identity.clone(),
        records: parties.clone(),
        suffix: Suffix::NONE,
        extent: WithdrawExtent::IfUnseen,
    };
    let (revision, outcome, guard) =
        join_guarded(coordinator, identity.clone(), withdraws, arrive).await?;
    let ArriveOutcome::Waiting {
        mut party,
        is_new,
        generation,
        arrived,
    } = outcome
    else {
        return Ok((revision, guard.keep(WaitOutcome::Decided(outcome))));
    };
    coordinator.large_values().share_kv(&mut party);
    let mut permission = coordinator.handle.auth().watch_permission(&identity);
    let may_arrive = |rights: &Rights| rights.may_enqueue(&parties, &party.key);
    let own = party.clone();
    let is_met = move |now: &Parties| !now.has(&own);
    let decided = wait_for_parties(
        coordinator,
        &identity,
        &prefix,
        &parties,
        revision,
        wait,
        is_met,
    );
    let opened = opens_session.then_some(party.lease);
    let decided = while_renewing(coordinator, &identity, opened, decided);
    let (revision, met) = match permission.during(may_arrive, decided).await?? {
        Some((revision, now)) if !now.has(&party) => {
            let record = barrier::generation_key(&prefix);
            let is_open =
                |record: &[u8]| barrier::cycle(record).is_some_and(|(now, _)| now > generation);
            let has_passed =
                Box::pin(has_passed(coordinator, &identity, &party, &record, is_open)).await?;
            let tripped = ArriveOutcome::Tripped { generation };
            (
                revision,
                if has_passed {
                    WaitOutcome::Decided(tripped)
                } else {
                    WaitOutcome::Lost
                },
            )
        }
        last => {
            let arrived = last.map_or(arrived, |(_, now)| now.keys.len());
            let outcome = ArriveOutcome::Waiting {
                party,
                is_new,
                generation,
                arrived,
            };
            (coordinator.handle.revision(), WaitOutcome::Decided(outcome))
        }
    };
    Ok((revision, guard.keep(met)))
}

/// Whether a party was present when its barrier opened. From that revision on, `is_open` is
/// true for the value of `record`. Returns false if the history that would show it is
/// compacted.
async fn has_passed(
    coordinator: &Coordinator,
    identity: &Identity,
    party: &KeyValue,
    record: &Bytes,
    is_open: impl Fn(&[u8]) -> bool,
) -> Result<bool, Error> {
    let open_since = |found: Option<KeyValue>| {
        found
            .filter(|kv| is_open(&kv.value))
            .map(|kv| kv.mod_revision)
    };
    let is_own = |found: Option<KeyValue>| {
        found.is_some_and(|kv| kv.create_revision == party.create_revision)
    };
    let Some(mut open) = open_since(key_at(coordinator, identity, record, Revision::ZERO).await?)
    else {
        return Ok(false);
    };
    // Usually the last change of the record has opened the barrier. Otherwise a binary search
    // finds that change.
    if is_own(key_at(coordinator, identity, &party.key, open.previous()).await?) {
        return Ok(true);
    }
    let mut closed = party.mod_revision;
    while closed.next() < open {
        let middle = Revision::new(closed.get().midpoint(open.get()));
        match open_since(key_at(coordinator, identity, record, middle).await?) {
            Some(since) => open = since,
            None => closed = middle,
        }
    }
    Ok(is_own(
        key_at(coordinator, identity, &party.key, open.previous()).await?,
    ))
}

/// Reads a key at a revision from the local state. Returns `None` also if the revision is
/// compacted.
async fn key_at(
    coordinator: &Coordinator,
    identity: &Identity,
    key: &Bytes,
    revision: Revision,
) -> Result<Option<KeyValue>, Error> {
    let read = RangeRequest {
        revision,
        serializable: true,
        ..RangeRequest::new(KeyRange::Single(key.clone()))
    };
    match coordinator.handle.range(identity, read).await {
        Err(Error::Rejected(Rejection::Compacted)) => Ok(None),
        read => Ok(read?.kvs.into_iter().next()),
    }
}

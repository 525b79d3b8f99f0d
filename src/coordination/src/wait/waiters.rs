//! Tracks this member's waiting claims, and tells clients when a claim is granted, moves up, or is
//! lost.
//!
//! A single task consumes the applied changes and tracks the contenders for the resources that
//! local clients are waiting on (see `local_contenders`). The task makes no decisions of its own.
//! Whether a claim is granted is a function of the committed keys, and the state machine uses the
//! same function. A handoff therefore costs only the commit that releases the lock, and it wakes
//! only the newly granted claims: the next in line for a mutex, the next readers for a read-write
//! lock, or as many as fit for a semaphore.
//!
//! A claim stays in its queue's `waiting` set as long as the last state we reported for it was
//! "waiting". Once we've reported a claim as lost, we no longer track it.
//!
//! Wait queues count toward a tenant's limit on watched keys. If a queue outgrows that limit, the
//! task closes the channel of every claim that the tenant has in that queue.
//!
//! One change can decide or remove 100,000 claims, and handling them all at once would delay the
//! handoffs of other locks. The task handles the first ones immediately and leaves the rest to the
//! sweep, which runs a step at a time whenever no change or request is pending.
//!
//! Requests from all users are answered in the order they arrive. Any request may have to read long
//! queues, so we also limit how many requests each user can have queued.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use admission::{Limit, MemoryAccount};
use bytes::Bytes;
use consensus::{block_in_place, in_own_task, send_to_shared, spawn};
use futures::FutureExt;
use model::{AppliedBatch, EventKind, KeyRange, LeaseId, Revision};
use node::privileged::{ApplyEvent, ApplyEventReceiver, KEYS_AT_ONCE};
use node::{Error, KeyedSemaphore, Node, Unavailable};
use recipes::lock::ClaimStatus;
use state::{PrefixSearch, Reader};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot, watch as latest};
use tokio::task::yield_now;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::metrics::Metrics;
use crate::session::feed::{SessionFeed, SessionFeeds};
use crate::wait::local_contenders::{LocalContenders, WatchedClaim};
use crate::wait::step::{STEP_CLAIMS, Step};

/// The capacity of the task's request queue.
const REQUESTS_MAX: usize = 4096;

/// Limits each user's pending requests by the total weight of the wait queues they refer to. This
/// only applies when authentication is enabled, and a single request always fits.
const QUEUED_WEIGHT_MAX: u32 = 20_000;

/// The extra weight that we add when estimating the size of a request's wait queue. The estimate
/// only counts whole blocks of keys, so it misses the keys at both ends of the range.
const WAIT_QUEUE_WEIGHT: i64 = 100;

/// If a request takes at least this long, we hold on to its permit for the same amount of time
/// afterward. This throttles users with expensive requests and frees the task for everyone else.
const LONG_RESPONSE: Duration = Duration::from_millis(5);

/// How many waiting claims at the front of a queue we notify immediately each time they move. The
/// rest are notified once per second.
const NOTIFIED_AT_ONCE: usize = 16;

/// How often we notify the claims further back in each queue and remove closed subscribers.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The error we return when the task aborts a wait because the user is watching too many
/// contenders.
pub(crate) const TOO_MANY_CONTENDERS: Error = Error::LimitReached(Limit::WatchedKeys);

/// A claim's status. This is `None` if the claim was released or broken, or if its session is gone.
/// `None` is always the final state.
pub(crate) type ClaimState = Option<ClaimStatus>;

#[derive(Debug)]
pub(crate) struct ClaimWatch {
    /// The claim's state. The channel closes after `None`, on [`TOO_MANY_CONTENDERS`], and when the
    /// member shuts down.
    pub(crate) state: latest::Receiver<ClaimState>,
    /// The key of the first holder in the queue that the claim is waiting in.
    pub(crate) head: Option<Bytes>,
}

impl ClaimWatch {
    /// Returns `true` once the task has stopped tracking the claim.
    pub(crate) fn is_closed(&self) -> bool {
        self.state.has_changed().is_err()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct ClaimToWatch {
    pub(crate) claim: WatchedClaim,
    /// The revision at which the claim was read.
    pub(crate) seen_at: Revision,
    pub(crate) notify_on: NotifyOn,
}

/// Selects which changes wake a claim's subscriber. The subscriber can read the state at any time
/// either way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotifyOn {
    /// Only wake the subscriber when the claim is granted or lost. Every handoff moves all the
    /// waiting claims, so notifying on moves would wake every subscriber.
    Decision,
    /// Wake the subscriber whenever the claim's position changes.
    Moves,
}

enum Request {
    Claim {
        claim: ClaimToWatch,
        reply: oneshot::Sender<Result<ClaimWatch, Error>>,
        permit: Option<OwnedSemaphorePermit>,
    },
    Session {
        lease: LeaseId,
        reply: oneshot::Sender<SessionFeed>,
    },
}

#[derive(Clone, Debug)]
pub(crate) struct WaitersHandle {
    requests: mpsc::Sender<Request>,
    /// The [weight](QUEUED_WEIGHT_MAX) that each user has left for queued requests.
    permits: Arc<KeyedSemaphore>,
    reader: Reader,
}

impl WaitersHandle {
    pub(crate) async fn watch(&self, claim: ClaimToWatch) -> Result<ClaimWatch, Error> {
        if claim.claim.user.is_empty() {
            return self.send_request(claim, None).await;
        }
        let permits = self.permits.get(claim.claim.user.as_bytes());
        let weight = self.queued_weight(&claim.claim);
        if let Ok(permit) = Arc::clone(&permits).try_acquire_many_owned(weight) {
            return self.send_request(claim, Some(permit)).await;
        }
        let handle = self.clone();
        let with_permit = async move {
            handle
                .send_request(claim, permits.acquire_many_owned(weight).await.ok())
                .await
        };
        // Every request carries this future, so we box it.
        Box::pin(in_own_task(with_permit)).await
    }

    async fn send_request(
        &self,
        claim: ClaimToWatch,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<ClaimWatch, Error> {
        let (reply, response) = oneshot::channel();
        let request = Request::Claim {
            claim,
            reply,
            permit,
        };
        send_to_shared(&self.requests, request)
            .await
            .map_err(|_| Unavailable::Stopped)?;
        response.await.map_err(|_| Unavailable::Stopped)?
    }

    /// Returns how much of [`QUEUED_WEIGHT_MAX`] a request for `claim` uses.
    fn queued_weight(&self, claim: &WatchedClaim) -> u32 {
        let wait_queue = KeyRange::prefix(claim.target.wait_queue().clone());
        let weight = WAIT_QUEUE_WEIGHT
            + self.reader.size_within(&wait_queue).weight()
            + self.reader.garbage_within(&wait_queue);
        u32::try_from(weight).map_or(QUEUED_WEIGHT_MAX, |weight| weight.min(QUEUED_WEIGHT_MAX))
    }

    /// Opens a feed for a session. The feed's starting revision is fixed before this call returns.
    pub(crate) async fn watch_session(&self, lease: LeaseId) -> Result<SessionFeed, Error> {
        let (reply, response) = oneshot::channel();
        send_to_shared(&self.requests, Request::Session { lease, reply })
            .await
            .map_err(|_| Unavailable::Stopped)?;
        Ok(response.await.map_err(|_| Unavailable::Stopped)?)
    }
}

struct Waiter {
    state: latest::Sender<ClaimState>,
    /// When the first subscriber arrived.
    since: Instant,
    /// Whether any subscriber wants to be woken on every move.
    notifies_moves: bool,
}

pub(crate) struct Waiters {
    contenders: LocalContenders,
    waiters: BTreeMap<Arc<WatchedClaim>, Waiter>,
    /// An index of `waiters` by key.
    by_key: BTreeMap<Bytes, BTreeSet<Arc<WatchedClaim>>>,
    /// The prefixes where positions have changed. A prefix stays here until the sweep has added its
    /// waiting claims to `due`.
    moved: BTreeSet<Bytes>,
    /// The claims that the sweep still has to notify, in the same form as in `waiting`.
    due: BTreeSet<Arc<WatchedClaim>>,
    /// The claims that the sweep still has to remove, and whether each one was lost.
    leaving: BTreeMap<Arc<WatchedClaim>, bool>,
    feeds: SessionFeeds,
    reader: Reader,
    metrics: Arc<Metrics>,
    apply_events: ApplyEventReceiver,
    requests: mpsc::Receiver<Request>,
}

pub(crate) fn start(node: &mut Node, metrics: Arc<Metrics>) -> WaitersHandle {
    let (handle, waiters) = waiters(
        node.privileged().reader().clone(),
        metrics,
        node.handle().memory().clone(),
        node.subscribe(|batch| !batch.changes.is_empty() || !batch.leases.is_empty()),
    );
    node.spawn("recipe waiters", waiters.run());
    handle
}

fn waiters(
    reader: Reader,
    metrics: Arc<Metrics>,
    memory: MemoryAccount,
    apply_events: ApplyEventReceiver,
) -> (WaitersHandle, Waiters) {
    let (sender, requests) = mpsc::channel(REQUESTS_MAX);
    let permits = Arc::new(KeyedSemaphore::new(QUEUED_WEIGHT_MAX as usize));
    let handle = WaitersHandle {
        requests: sender,
        permits,
        reader: reader.clone(),
    };
    let waiters = Waiters {
        contenders: LocalContenders::new(memory),
        waiters: BTreeMap::new(),
        by_key: BTreeMap::new(),
        moved: BTreeSet::new(),
        due: BTreeSet::new(),
        leaving: BTreeMap::new(),
        feeds: SessionFeeds::default(),
        reader,
        metrics,
        apply_events,
        requests,
    };
    (handle, waiters)
}

impl Waiters {
    /// Runs until the apply worker is gone. When the task exits, waiting requests see their claims'
    /// channels close.
    async fn run(mut self) {
        let mut sweeps = interval(SWEEP_INTERVAL);
        sweeps.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut next = None;
        loop {
            // The apply worker answers the client before this task receives the change, so a
            // request may refer to a claim that we haven't seen yet. To avoid reporting that claim
            // as lost, we park the request in `next` until we've caught up.
            if let Some(request) = next.take_if(|request| !self.is_behind(request)) {
                self.respond(request);
            }
            tokio::select! {
                biased;
                event = self.apply_events.recv() => match event {
                    Some(ApplyEvent::Applied(batch)) => self.follow(&batch),
                    Some(ApplyEvent::Missed) => {
                        block_in_place(|| self.resync());
                        self.respond_to_queued(&mut next);
                    }
                    None => return,
                },
                Some(request) = self.requests.recv(), if next.is_none() => next = Some(request),
                () = ready(()), if self.is_sweeping() => {
                    self.continue_sweep();
                    if self.is_sweeping() {
                        yield_now().await;
                    }
                }
                _ = sweeps.tick(), if !self.is_sweeping() => self.begin_sweep(),
            }
        }
    }

    /// Answers queued requests, stopping at the first one that depends on changes this task hasn't
    /// seen yet.
    ///
    /// We call this after every resync. The `select!` favors changes, so requests would otherwise
    /// starve if the task kept missing changes.
    fn respond_to_queued(&mut self, next: &mut Option<Request>) {
        for _ in 0..REQUESTS_MAX {
            *next = next.take().or_else(|| self.requests.try_recv().ok());
            let Some(request) = next.take_if(|request| !self.is_behind(request)) else {
                return;
            };
            self.respond(request);
        }
    }

    fn is_behind(&self, request: &Request) -> bool {
        match request {
            Request::Claim {
                claim: ClaimToWatch { claim, seen_at, .. },
                ..
            } => self.contenders.is_behind(&claim.target, *seen_at),
            Request::Session { .. } => false,
        }
    }

    /// Answers a request, unless its client is gone.
    fn respond(&mut self, request: Request) {
        match request {
            Request::Claim { reply, .. } if reply.is_closed() => {}
            Request::Claim {
                claim,
                reply,
                permit,
            } => {
                let begun = Instant::now();
                drop(reply.send(self.register(claim)));
                let duration = begun.elapsed();
                if let Some(permit) = permit.filter(|_| duration >= LONG_RESPONSE) {
                    spawn(sleep(duration).map(|()| drop(permit)));
                }
            }
            Request::Session { lease, reply } => drop(reply.send(self.feeds.open(lease))),
        }
    }

    fn register(
        &mut self,
        ClaimToWatch {
            claim, notify_on, ..
        }: ClaimToWatch,
    ) -> Result<ClaimWatch, Error> {
        let wants_moves = notify_on == NotifyOn::Moves;
        self.remove_if_leaving(&claim);
        // The running sweep may not have reached this claim yet, so refresh its state before the
        // new subscriber reads it.
        if self.is_sweeping() && self.waiters.get(&claim).is_some_and(Waiter::is_queued) {
            self.notify_one(&claim);
        }
        if let Some(waiter) = self.waiters.get_mut(&claim) {
            waiter.notifies_moves |= wants_moves;
            let state = waiter.state.subscribe();
            return Ok(ClaimWatch {
                state,
                head: self.first_before(&claim),
            });
        }
        self.contenders.watch(&claim, &self.reader)?;
        let state = claim_state(&mut self.contenders, &claim);
        let (sender, receiver) = latest::channel(state);
        let watched = ClaimWatch {
            state: receiver,
            head: self.first_before(&claim),
        };
        if state.is_none() {
            self.contenders.unwatch(&claim);
            self.keep_limit();
            return Ok(watched);
        }
        let claim = Arc::new(claim);
        self.by_key
            .entry(claim.key())
            .or_default()
            .insert(Arc::clone(&claim));
        if let (Some(ClaimStatus::Queued { .. }), Some(wait_queue)) = (
            state,
            self.contenders.by_prefix.get_mut(claim.target.wait_queue()),
        ) {
            wait_queue.waiting.insert(Arc::clone(&claim));
        }
        let waiter = Waiter {
            state: sender,
            since: Instant::now(),
            notifies_moves: wants_moves,
        };
        self.waiters.insert(Arc::clone(&claim), waiter);
        self.keep_limit();
        self.remove_if_leaving(&claim);
        if watched.is_closed() {
            Err(TOO_MANY_CONTENDERS)
        } else {
            Ok(watched)
        }
    }

    /// Stops tracking a tenant's claims in a queue if the tenant has run out of memory for that
    /// queue.
    fn keep_limit(&mut self) {
        let excess = std::mem::take(&mut self.contenders.excess);
        if excess.is_empty() {
            return;
        }
        block_in_place(|| {
            let is_excess = |claim: &&Arc<WatchedClaim>| {
                let mut wait_queues = claim.target.wait_queues();
                excess.get(&claim.user).is_some_and(|excess| {
                    wait_queues.any(|wait_queue| excess.contains(&wait_queue))
                })
            };
            self.leave(self.waiters.keys().filter(is_excess).cloned().collect());
        });
    }

    /// Returns the key of the first holder in the claim's queue, or `None` if that's the claim
    /// itself.
    fn first_before(&mut self, claim: &WatchedClaim) -> Option<Bytes> {
        let Ok(holder) = claim.target.first_holder(&mut self.contenders);
        holder.filter(|holder| *holder != claim.key())
    }

    fn follow(&mut self, batch: &AppliedBatch) {
        if batch
            .changes
            .iter()
            .map(|change| change.events.len())
            .sum::<usize>()
            > KEYS_AT_ONCE
        {
            block_in_place(|| self.follow_events(batch));
        } else {
            self.follow_events(batch);
        }
        self.keep_limit();
    }

    fn follow_events(&mut self, batch: &AppliedBatch) {
        self.feeds.follow(batch);
        self.contenders.seen(batch.revision);
        if self.contenders.by_prefix.is_empty() {
            return;
        }
        let mut search = PrefixSearch::new(Some(b'/'));
        let mut touched = BTreeSet::new();
        let mut step = Step::default();
        for change in &batch.changes {
            for event in change.events.iter() {
                self.contenders
                    .follow(event, change.revision, &mut search, &mut touched);
                if event.kind == EventKind::Delete
                    && let Some(gone) = &event.previous
                    && let Some(claims) = self.by_key.get(&gone.key)
                {
                    let lost = claims
                        .iter()
                        .filter(|claim| claim.token == gone.create_revision);
                    for claim in lost.cloned().collect::<Vec<_>>() {
                        if step.admit(&claim) {
                            self.lose(&claim);
                        } else {
                            self.leaving.insert(claim, true);
                        }
                    }
                }
            }
        }
        for prefix in touched {
            self.notify_front(&prefix, &mut step);
            if let Some(wait_queue) = self.contenders.by_prefix.get_mut(&prefix) {
                wait_queue.moved = true;
            }
        }
    }

    /// Notifies a resource's waiting claims, oldest first. Stops once it has notified
    /// [`NOTIFIED_AT_ONCE`] claims that are still waiting. Any claims that `step` doesn't admit are
    /// left to the sweep.
    fn notify_front(&mut self, prefix: &Bytes, step: &mut Step) {
        let mut after = Bound::Unbounded;
        let mut still_waiting = 0;
        while still_waiting < NOTIFIED_AT_ONCE {
            let Some(wait_queue) = self.contenders.by_prefix.get(prefix) else {
                return;
            };
            let next = wait_queue
                .waiting
                .range::<Arc<WatchedClaim>, _>((after, Bound::Unbounded))
                .next()
                .cloned();
            let Some(claim) = next else { return };
            if !step.admit(&claim) {
                self.moved.insert(prefix.clone());
                return;
            }
            if let Some(ClaimStatus::Queued { .. }) = self.notify_one(&claim) {
                still_waiting += 1;
            }
            after = Bound::Excluded(claim);
        }
    }

    /// Notifies a claim's subscribers and returns the claim's state.
    fn notify_one(&mut self, claim: &WatchedClaim) -> ClaimState {
        let waiter = self.waiters.get(claim)?;
        let state = claim_state(&mut self.contenders, claim);
        match state {
            None => self.lose(claim),
            Some(ClaimStatus::Granted) => {
                if waiter.is_waiting() {
                    self.metrics.claim_waits.observe(waiter.since.elapsed());
                }
                waiter.notify(state);
                stop_waiting(&mut self.contenders, claim);
            }
            Some(ClaimStatus::Queued { .. }) => waiter.notify(state),
        }
        state
    }

    /// Removes a claim and tells its subscribers that it's lost.
    fn lose(&mut self, claim: &WatchedClaim) {
        if let Some(waiter) = self.forget(claim) {
            waiter.state.send_replace(None);
        }
    }

    /// Starts removing claims that aren't lost, so their channels will close without a final state.
    ///
    /// `claims` must be sorted, which makes merging them into `leaving` faster than inserting them
    /// one by one.
    fn leave(&mut self, claims: Vec<Arc<WatchedClaim>>) {
        let mut earlier = std::mem::replace(
            &mut self.leaving,
            claims.into_iter().map(|claim| (claim, false)).collect(),
        );
        self.leaving.append(&mut earlier);
        self.remove_leaving();
    }

    /// Removes one step's worth of claims from `leaving`. Once `leaving` is empty, this also drops
    /// the queues that no claim needs.
    fn remove_leaving(&mut self) {
        for _ in 0..STEP_CLAIMS {
            let Some(claim) = self.leaving.keys().next().cloned() else {
                break;
            };
            self.remove_if_leaving(&claim);
        }
        if self.leaving.is_empty() {
            self.contenders.remove_unwatched();
        }
    }

    fn remove_if_leaving(&mut self, claim: &WatchedClaim) {
        match self.leaving.remove(claim) {
            Some(true) => self.lose(claim),
            Some(false) => drop(self.forget(claim)),
            None => {}
        }
    }

    fn forget(&mut self, claim: &WatchedClaim) -> Option<Waiter> {
        let waiter = self.waiters.remove(claim)?;
        stop_waiting(&mut self.contenders, claim);
        if let Entry::Occupied(mut claims) = self.by_key.entry(claim.key()) {
            claims.get_mut().remove(claim);
            if claims.get().is_empty() {
                claims.remove();
            }
        }
        self.contenders.unwatch(claim);
        Some(waiter)
    }

    /// Recovers from missed changes by rereading all contenders and notifying all subscribers.
    fn resync(&mut self) {
        self.apply_events
            .known(self.reader.applied().map(|applied| applied.index));
        self.feeds.miss();
        self.contenders.estimate_weights(&self.reader);
        self.keep_limit();
        // Finish the removals first, or the reload would read queues that exceed their tenant's
        // memory limit.
        while !self.leaving.is_empty() {
            self.remove_leaving();
        }
        if let Err(error) = self.contenders.reload(&self.reader) {
            tracing::error!(
                ?error,
                "failed to read a lock's claims; waiting clients will have to retry"
            );
            (self.contenders, self.waiters, self.by_key) = (
                LocalContenders::new(self.contenders.memory.clone()),
                BTreeMap::new(),
                BTreeMap::new(),
            );
        }
        let claims: Vec<_> = self.waiters.keys().cloned().collect();
        for claim in claims {
            self.notify_one(&claim);
        }
        self.keep_limit();
    }

    fn begin_sweep(&mut self) {
        let closed = self
            .waiters
            .iter()
            .filter(|(_, waiter)| waiter.state.is_closed());
        self.leave(closed.map(|(claim, _)| Arc::clone(claim)).collect());
        let waiting = self
            .waiters
            .values()
            .filter(|waiter| waiter.is_waiting())
            .count();
        self.metrics
            .claims_waiting
            .store(waiting as u64, Ordering::Relaxed);
        self.feeds.sweep();
        let moved = self
            .contenders
            .by_prefix
            .iter_mut()
            .filter_map(|(prefix, wait_queue)| {
                std::mem::take(&mut wait_queue.moved)
                    .then(|| prefix.clone())
                    .filter(|_| !wait_queue.waiting.is_empty())
            });
        self.moved.extend(moved);
    }

    fn is_sweeping(&self) -> bool {
        !self.moved.is_empty() || !self.due.is_empty() || !self.leaving.is_empty()
    }

    /// Runs one step of the sweep.
    fn continue_sweep(&mut self) {
        if !self.leaving.is_empty() {
            self.remove_leaving();
        }
        let mut claims = 0;
        while claims < STEP_CLAIMS {
            if let Some(prefix) = self.moved.pop_first() {
                let Some(wait_queue) = self.contenders.by_prefix.get(&prefix) else {
                    continue;
                };
                claims += wait_queue.waiting.len();
                self.due.extend(wait_queue.waiting.iter().cloned());
            } else if let Some(claim) = self.due.pop_first() {
                claims += 1;
                if self.waiters.get(&claim).is_some_and(Waiter::is_queued) {
                    self.notify_one(&claim);
                }
            } else {
                return;
            }
        }
    }
}

/// Returns the claim's state according to the task's local contenders.
fn claim_state(contenders: &mut LocalContenders, claim: &WatchedClaim) -> ClaimState {
    let key = claim.key();
    let wait_queue = contenders.by_prefix.get(claim.target.wait_queue())?;
    if !wait_queue.queue.contains(claim.token, &key) {
        return None;
    }
    let Ok(state) = claim.target.status(contenders, claim.token, &key);
    #[cfg(feature = "seeded-bugs")]
    if state == (ClaimStatus::Queued { ahead: 1 })
        && model::seeded_bug("lock granted to the second claim")
    {
        return Some(ClaimStatus::Granted);
    }
    Some(state)
}

fn stop_waiting(contenders: &mut LocalContenders, claim: &WatchedClaim) {
    if let Some(wait_queue) = contenders.by_prefix.get_mut(claim.target.wait_queue()) {
        wait_queue.waiting.remove(claim);
    }
}

impl Waiter {
    /// Returns whether a client is still waiting for the claim to be granted.
    fn is_waiting(&self) -> bool {
        self.is_queued() && !self.state.is_closed()
    }

    fn is_queued(&self) -> bool {
        matches!(*self.state.borrow(), Some(ClaimStatus::Queued { .. }))
    }

    fn notify(&self, state: ClaimState) {
        // We always store the new state. If only the position changed, though, we don't wake the
        // subscribers unless one of them asked to hear about moves.
        self.state.send_if_modified(|known| {
            let known = std::mem::replace(known, state);
            known != state
                && (self.notifies_moves || !matches!(state, Some(ClaimStatus::Queued { .. })))
        });
    }
}

#[cfg(test)]
mod tests;

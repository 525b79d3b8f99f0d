//! Streams the changes to a session's claims and candidacies.
//!
//! An open stream doesn't keep the session alive, since a proxy may hold on to a dead client's
//! connection. Closing the stream doesn't affect the session either, unless the client has asked
//! us to [withdraw its queued claims](Events::withdraw_queued).
//!
//! Whenever the session's keys change, the stream rereads the affected claims and sends whatever
//! differs from their last known state. After a gap, it rereads all of them, so it only misses
//! claims that were both created and removed during the gap.
//!
//! The cause of a loss comes from the change that ended the claim or, failing that, from a notice.
//! If neither is available, as can happen after a gap, the loss is reported without a cause.
//!
//! If a claim's wait queue exceeds one of the member's limits, the member can't tell whether the
//! claim has been granted. The stream reports its state as `unknown` and reads it again after a
//! backoff, while continuing to watch the other claims.
//!
//! The claims that a stream knows about count toward the user's memory limit for watched keys. If
//! the user exceeds that limit, a stream with many claims closes.

use std::collections::{BTreeMap, VecDeque};
use std::iter::once;
use std::time::Duration;

use bytes::Bytes;
use consensus::spawn;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use model::{Identity, Rejection, Revision};
use node::{Error, LeaseInfo, MemoryReservation};
use recipes::Resource;
use recipes::lock::ClaimId;
use recipes::names::{Namespace, SessionId};
use tokio::task::coop::consume_budget;
use tokio::task::yield_now;
use tokio::time::sleep;

use crate::coordinator::Coordinator;
use crate::lock::outcome::Claim;
use crate::lock::status::wait_until_decided;
use crate::session::claims::{CLAIMS_MAX, ClaimState, SessionClaim, claims_among, find_claim};
use crate::session::feed::{FeedEvent, Loss, SessionChange, SessionFeed};
use crate::session::notice::Notice;
use crate::session::open::{find_own, find_record, open_feed};
use crate::session::queued_claims::QueuedClaims;
use crate::session::record::SessionRecord;

/// The memory used by each known claim. This includes the future that waits for the claim to be
/// granted, but not the copies of the claim's path.
const CLAIM_BYTES: usize = 1024;

/// How long the stream waits before rereading claims that it couldn't watch.
const RETRY_BACKOFF: Duration = Duration::from_secs(5);

/// An event in a session's stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A claim was created or changed state.
    Claim(SessionClaim),
    /// The session lost a claim.
    Lost {
        /// The claim in its last known state.
        claim: SessionClaim,
        /// Why the claim was lost, if this member knows.
        loss: Option<Loss>,
    },
    /// The session has a new [TTL](Events::ttl).
    TtlChanged,
    /// The session has ended. This is the final event.
    Ended(SessionId),
}

/// The state of a session when its stream starts.
#[derive(Debug)]
pub struct Snapshot {
    /// The session's record.
    pub record: SessionRecord,
    /// The session's lease.
    pub lease: LeaseInfo,
    /// The session's claims, sorted by path and then by ID.
    pub claims: Vec<SessionClaim>,
    /// Whether the stream is watching all of the session's claims.
    pub is_complete: bool,
    /// The store's revision just before we read the claims.
    pub revision: Revision,
}

/// A stream of one session's events.
///
/// Call [`Self::next`] until it returns `None`, and then wait on [`Self::changed`].
pub struct Events {
    coordinator: Coordinator,
    caller: Identity,
    namespace: Namespace,
    id: SessionId,
    /// Whether the stream will close once `ready` has been drained.
    is_over: bool,
    /// Whether `decisions` contains a future for [`Trigger::Retry`].
    has_retry: bool,
    feed: SessionFeed,
    /// The state of each claim, as we last sent it.
    claims: BTreeMap<ClaimName, KnownClaim>,
    /// This is separate from `claims`, which is incomplete if a disconnect interrupts a read.
    queued: QueuedClaims,
    /// The reservation for `claims` and `decisions`, or `None` while they're small enough to fit in
    /// the request's own memory allowance.
    memory: Option<MemoryReservation>,
    /// One future for each waiting claim, which resolves when the claim stops waiting, plus one for
    /// the retry.
    decisions: FuturesUnordered<BoxFuture<'static, Trigger>>,
    /// A trigger that [`Self::changed`] has received but [`Self::next`] hasn't handled yet.
    trigger: Option<Trigger>,
    ready: VecDeque<Event>,
}

/// If the stream has many claims, frees them in a separate task while holding one of the user's
/// read permits.
///
/// Freeing the claims is slow, and closing one connection can drop hundreds of these streams at
/// once. Doing the work inline would stall other tasks.
impl Drop for Events {
    fn drop(&mut self) {
        let Some(memory) = self.memory.take() else {
            return;
        };
        let kept = (
            std::mem::take(&mut self.claims),
            std::mem::take(&mut self.decisions),
            memory,
        );
        let coordinator = self.coordinator.clone();
        let caller = self.caller.clone();
        spawn(async move {
            let _permit = coordinator.read_permits().permit_to_read(&caller).await;
            yield_now().await;
            drop(kept);
        });
    }
}

/// The path of a lock or election, and a claim ID.
type ClaimName = (String, ClaimId);

/// A claim whose state we've sent to the client.
struct KnownClaim {
    claim: SessionClaim,
    /// The claim's key in the wait queue, and the key of its record. The two differ for read-write
    /// locks.
    keys: [Bytes; 2],
    /// Whether the stream would fail to notice if this claim were granted right now.
    is_unwatched: bool,
    /// Why the claim ended, once the feed has reported it.
    loss: Option<Loss>,
}

impl KnownClaim {
    /// Estimates how much memory this claim uses.
    fn bytes(&self) -> usize {
        let keys: usize = self.keys.iter().map(Bytes::len).sum();
        CLAIM_BYTES + 4 * self.claim.listed.resource.len() + keys
    }

    fn has_name(&self, (resource, id): &ClaimName) -> bool {
        self.claim.listed.id == *id && self.claim.listed.resource == *resource
    }

    /// Returns whether `notice` refers to this claim, as opposed to an earlier one with the same
    /// ID.
    fn is_named_by(&self, notice: &Notice) -> bool {
        let listed = &self.claim.listed;
        notice.token == listed.create_revision.get()
            && notice.resource == listed.resource
            && notice.id == listed.id.to_string()
    }
}

/// A reason to read claims again.
enum Trigger {
    /// An event from the feed. `None` marks a gap, meaning that the feed closed because the stream
    /// or the member missed some changes.
    Event(Option<FeedEvent>),
    Decided(ClaimName),
    /// The member has stopped watching a waiting claim, so we wouldn't notice if it were granted.
    Unwatched(ClaimName),
    /// The [`RETRY_BACKOFF`] has elapsed.
    Retry,
}

impl Events {
    /// Opens a session's event stream and returns it along with a snapshot.
    ///
    /// Returns `None` if the session doesn't exist, as far as the caller can see.
    ///
    /// # Errors
    ///
    /// A rejection, such as a missing permission, should be reported to the client.
    /// [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read, so
    /// retry with backoff or try another member.
    pub async fn open(
        coordinator: &Coordinator,
        caller: &Identity,
        namespace: Namespace,
        id: SessionId,
    ) -> Result<Option<(Snapshot, Self)>, Error> {
        let Some(record) = find_record(coordinator, caller, &namespace, id).await? else {
            return Ok(None);
        };
        let feed = open_feed(coordinator, id.lease()).await?;
        // We check ownership after opening the feed. If the session has already ended and another
        // client has taken its ID, this check catches it. If the session ends later, the feed will
        // tell us.
        let key = namespace.session_record(id);
        let Some(lease) = find_own(coordinator, caller, id.lease(), &key).await? else {
            return Ok(None);
        };
        let revision = coordinator.handle.revision();
        let mut events = Self {
            coordinator: coordinator.clone(),
            caller: caller.clone(),
            namespace,
            id,
            is_over: false,
            has_retry: false,
            feed,
            claims: BTreeMap::new(),
            queued: QueuedClaims::default(),
            memory: None,
            decisions: FuturesUnordered::new(),
            trigger: None,
            ready: VecDeque::new(),
        };
        events.try_read_claims(|_| true).await?;
        events.count_claims()?;
        // The initial read queued an event for each claim. Discard those, since the snapshot
        // already covers them.
        events.ready = VecDeque::new();
        let claims = events.claims.values().map(|known| known.claim.clone());
        let snapshot = Snapshot {
            record,
            lease,
            claims: claims.collect(),
            is_complete: events.claims.len() < CLAIMS_MAX,
            revision,
        };
        Ok(Some((snapshot, events)))
    }

    /// Waits until [`Self::next`] may have an event, or until the stream [is over](Self::is_over).
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe, so it can be interrupted to send a heartbeat, for example.
    pub async fn changed(&mut self) {
        if self.is_over || self.trigger.is_some() || !self.ready.is_empty() {
            return;
        }
        self.trigger = Some(tokio::select! {
            Some(trigger) = self.decisions.next() => trigger,
            event = self.feed.recv() => Trigger::Event(event),
        });
    }

    /// Returns the next event, or `None` if there isn't one right now.
    ///
    /// This reads any claims that have [changed](Self::changed), but never waits for a change.
    ///
    /// # Cancel safety
    ///
    /// This method isn't cancel safe. Dropping the future may lose events, so you must drop the
    /// stream as well. The read can't be resumed because it holds a permit, which we mustn't keep
    /// while waiting for a slow client.
    pub async fn next(&mut self) -> Option<Event> {
        if let Some(trigger) = self.trigger.take() {
            // Streams are idle most of the time, so we box this future to keep it from adding to
            // their size.
            Box::pin(self.handle(trigger)).await;
        }
        self.ready.pop_front()
    }

    /// Returns whether the stream has run out of events for good. If it didn't send
    /// [`Event::Ended`], the client has to reconnect.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.is_over && self.ready.is_empty()
    }

    /// Returns the session's current TTL, which is at least one second, or `None` if the client
    /// can't read it.
    #[must_use]
    pub fn ttl(&self) -> Option<Duration> {
        let leases = self.coordinator.handle.leases();
        let seconds = leases.ttl_for(&self.caller, self.id.lease())?;
        Some(Duration::from_secs(seconds.max(1).unsigned_abs()))
    }

    async fn handle(&mut self, trigger: Trigger) {
        match trigger {
            Trigger::Decided(name) => self.read_claims(|known| known.has_name(&name)).await,
            Trigger::Unwatched(name) => self.retry_later(&name),
            Trigger::Retry => {
                self.has_retry = false;
                self.read_claims(|known| known.is_unwatched).await;
            }
            Trigger::Event(Some(first)) => self.handle_events(first).await,
            Trigger::Event(None) => self.resume().await,
        }
        // If we're over the limit, `count_claims` has already closed the stream. We can ignore the
        // error, since the client will get the same one when it reconnects.
        let _ = self.count_claims();
    }

    /// Charges the known claims to the user, and closes the stream if the user is over the limit.
    fn count_claims(&mut self) -> Result<(), Error> {
        let bytes = self.claims.values().map(KnownClaim::bytes).sum();
        // Release the old reservation first, so that the claims aren't counted twice.
        self.memory = None;
        self.memory = self
            .coordinator
            .count_kept(&self.caller, &self.namespace.session_records(), bytes)
            .inspect_err(|_| {
                self.stop();
                self.claims.clear();
                self.decisions.clear();
            })?;
        Ok(())
    }

    /// Recovers from a gap by reopening the feed and reading all the claims again.
    async fn resume(&mut self) {
        match open_feed(&self.coordinator, self.id.lease()).await {
            Ok(feed) => {
                self.feed = feed;
                // The session may have ended during the gap, and the same client may have reused
                // the session ID in another namespace. The lease would then exist again, so we also
                // check that this session's record is still attached to it.
                let record = self.namespace.session_record(self.id);
                if self.has_ended()
                    || !self
                        .coordinator
                        .handle
                        .leases()
                        .has_key_below(self.id.lease(), &record)
                {
                    return self.end();
                }
                self.read_claims(|_| true).await;
            }
            Err(_stopped) => self.stop(),
        }
    }

    /// Stops the stream without affecting the session.
    pub fn stop(&mut self) {
        self.trigger = None;
        self.is_over = true;
    }

    /// Withdraws the claims that are still waiting, now that the client has disconnected. Does
    /// nothing if it was this member that ended the stream, or if it has just stalled, since proxies
    /// close the connections to a member that fails its health checks.
    pub fn withdraw_queued(&mut self) {
        if !self.is_over && !self.coordinator.handle.has_just_stalled() {
            std::mem::take(&mut self.queued).withdraw(&self.coordinator, &self.caller);
        }
    }

    fn end(&mut self) {
        self.stop();
        for known in std::mem::take(&mut self.claims).into_values() {
            self.ready.push_back(Event::Lost {
                claim: known.claim,
                loss: known.loss,
            });
        }
        self.ready.push_back(Event::Ended(self.id));
    }

    /// Handles an event, along with any others queued behind it, in a single pass over the claims.
    /// This matters because a busy client has a lot of claims and changes many of them together.
    async fn handle_events(&mut self, first: FeedEvent) {
        let waiting = (0..self.feed.len()).map_while(|_| self.feed.try_recv().ok());
        let events: Vec<FeedEvent> = once(first).chain(waiting).collect();
        let mut changes = Vec::new();
        for event in events {
            match event {
                FeedEvent::Changed(change) => {
                    self.note_losses(&change);
                    changes.push(change);
                }
                FeedEvent::TtlChanged => self.ready.push_back(Event::TtlChanged),
                FeedEvent::Ended => return self.end(),
            }
        }
        if changes.is_empty() {
            return;
        }
        let is_touched = |key: &Bytes| changes.iter().any(|change| change.touches(key));
        self.read_claims(|known| known.keys.iter().any(is_touched))
            .await;
    }

    /// For each claim that ended in `change`, records why it ended.
    fn note_losses(&mut self, change: &SessionChange) {
        for known in self.claims.values_mut() {
            let created = known.claim.listed.create_revision;
            if let Some(loss) = known
                .keys
                .iter()
                .filter_map(|key| change.loss_of(key, created))
                // We prefer `SessionEnded`, because the claim's metadata key gets deleted before we
                // can tell that the session has ended.
                .max_by_key(|loss| **loss == Loss::SessionEnded)
            {
                known.loss.get_or_insert_with(|| loss.clone());
            }
        }
    }

    /// Returns whether the session has ended, even if another client has since opened one with the
    /// same ID.
    fn has_ended(&self) -> bool {
        !self
            .coordinator
            .handle
            .leases()
            .exists_for(&self.caller, self.id.lease())
    }

    /// Calls [`Self::try_read_claims`] and ignores any error. The client will find out what went
    /// wrong when it reconnects.
    async fn read_claims(&mut self, is_touched: impl Fn(&KnownClaim) -> bool) {
        let _ = self.try_read_claims(is_touched).await;
    }

    /// Reads any new claims, plus the known claims that match `is_touched`, and sends events for
    /// whatever has changed.
    ///
    /// We skip a new claim if the client isn't allowed to read it, and `find_claim` reports a claim
    /// as `unknown` if its wait queue is over a limit. Any other error closes the stream, because
    /// we might otherwise miss a grant or a loss.
    async fn try_read_claims(
        &mut self,
        is_touched: impl Fn(&KnownClaim) -> bool,
    ) -> Result<(), Error> {
        let _permit = self
            .coordinator
            .read_permits()
            .permit_to_read(&self.caller)
            .await;
        // If the session has ended, continuing would report its claims as lost without a cause.
        // Leave them to the feed's `Ended` event, which arrives after the causes.
        if self.has_ended() {
            return Ok(());
        }
        let mut before = std::mem::take(&mut self.claims);
        let keys = self.coordinator.handle.leases().keys(self.id.lease());
        for (resource, id, _) in claims_among(&keys, &self.namespace, self.id).await {
            consume_budget().await;
            let name = (resource.url(), id);
            let mut known = before.remove(&name);
            if known.is_none() && before.len() + self.claims.len() >= CLAIMS_MAX {
                continue;
            }
            if let Some(known) = known.take_if(|known| !is_touched(known)) {
                self.claims.insert(name, known);
                continue;
            }
            let found = find_claim(&self.coordinator, &self.caller, &resource, id).await;
            match (known, found) {
                (known, Ok(Some((claim, state)))) => {
                    self.update_claim(&resource, known, claim, state);
                }
                (Some(known), Ok(None)) => self.remove_claim(known).await,
                (None, Ok(None) | Err(Error::Rejected(Rejection::PermissionDenied))) => {}
                (_, Err(error)) => {
                    self.stop();
                    return Err(error);
                }
            }
        }
        for (name, gone) in before {
            if is_touched(&gone) {
                self.remove_claim(gone).await;
            } else {
                // The store is ahead of the feed, which will deliver this loss along with its
                // cause.
                self.claims.insert(name, gone);
            }
        }
        Ok(())
    }

    /// Sends a claim's state unless the client already has it, and watches the claim if it hasn't
    /// been granted.
    fn update_claim(
        &mut self,
        resource: &Resource,
        known: Option<KnownClaim>,
        claim: Claim,
        state: ClaimState,
    ) {
        let now = KnownClaim {
            claim: SessionClaim::new(resource, &claim, state),
            keys: [claim.key.clone(), claim.record.clone()],
            is_unwatched: false,
            loss: None,
        };
        if known.as_ref().is_none_or(|known| known.claim != now.claim) {
            self.ready.push_back(Event::Claim(now.claim.clone()));
        }
        let name = (resource.url(), claim.id);
        self.claims.insert(name.clone(), now);
        let known = known.filter(|known| known.claim.listed.create_revision == claim.token);
        self.queued.update(&claim, state, known.is_none());
        let is_watched = known.is_some_and(|known| !known.is_unwatched);
        match state {
            ClaimState::Unknown => self.retry_later(&name),
            ClaimState::Queued if !is_watched => {
                let coordinator = self.coordinator.clone();
                let caller = self.caller.clone();
                self.decisions.push(Box::pin(async move {
                    match wait_until_decided(&coordinator, &caller, &claim).await {
                        Ok(()) => Trigger::Decided(name),
                        Err(_) => Trigger::Unwatched(name),
                    }
                }));
            }
            ClaimState::Queued | ClaimState::Held => {}
        }
    }

    /// Arranges for a claim to be read again within [`RETRY_BACKOFF`].
    fn retry_later(&mut self, name: &ClaimName) {
        let Some(known) = self.claims.get_mut(name) else {
            return;
        };
        known.is_unwatched = true;
        if !std::mem::replace(&mut self.has_retry, true) {
            self.decisions
                .push(Box::pin(sleep(RETRY_BACKOFF).map(|()| Trigger::Retry)));
        }
    }

    /// Reports that a claim was lost even though its session is still alive.
    async fn remove_claim(&mut self, known: KnownClaim) {
        let [_, record] = &known.keys;
        self.queued.remove(record);
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("lost event that is dropped") {
            return;
        }
        let loss = match known.loss.clone() {
            Some(loss) => Some(loss),
            None => find_notice(&self.coordinator, &self.namespace, self.id)
                .await
                .filter(|notice| known.is_named_by(notice))
                .map(|notice| Loss::Broken(notice.reason)),
        };
        let claim = known.claim;
        self.ready.push_back(Event::Lost { claim, loss });
    }
}

/// Returns a session's latest notice.
///
/// This reads with the member's permissions, so only reveal the notice to a client that's allowed
/// to read the claim.
async fn find_notice(
    coordinator: &Coordinator,
    namespace: &Namespace,
    session: SessionId,
) -> Option<Notice> {
    let kv = coordinator
        .latest(&Identity::cluster())
        .key(namespace.notice_key(session))
        .await
        .ok()??;
    // Anyone who can write to the namespace can forge this key. Genuine notices are attached to the
    // session's lease, so we ignore any that aren't.
    Notice::read(&kv.value).filter(|_| kv.lease == session.lease())
}

#[cfg(test)]
mod tests;

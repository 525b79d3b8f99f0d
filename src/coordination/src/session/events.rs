//! The event stream of a session: changes of its claims and candidacies.
//!
//! An open stream does not keep the session alive, because a proxy may hold the connection of a
//! dead client. When the last stream of a session closes, the session has its `disconnect_grace`
//! left, if it has one. A new stream renews such a session once, and every other open stream does
//! so too.
//!
//! After each change of the session's keys, the stream reads the claims with these keys, and sends
//! the difference to the last known state. After a gap in the changes, it reads all claims. So it
//! misses only claims that appeared and disappeared within the gap.
//!
//! If a limit stops the read of a claim, the claim has the state `unknown`. The stream reads it
//! again after a backoff, and follows the others meanwhile.
//!
//! The known claims count for the user, as the keys that it follows. Above that limit, a stream
//! with many claims ends.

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
use recipes::names::{Namespace, SessionId};
use recipes::{Resource, ResourceKind};
use tokio::task::coop::consume_budget;
use tokio::task::yield_now;
use tokio::time::sleep;

use crate::coordinator::Coordinator;
use crate::lock::outcome::Claim;
use crate::lock::status::{known_claim_of, token_of, wait_until_decided};
use crate::session::claims::{CLAIMS_MAX, ClaimState, SessionClaim, claimed_resources, is_limit};
use crate::session::disconnect_grace::{DisconnectGrace, disconnect_grace};
use crate::session::feed::{FeedEvent, SessionChange, SessionFeed};
use crate::session::notice::{Notice, NoticeKind};
use crate::session::open::{find_own, find_record, follow};
use crate::session::record::SessionRecord;

/// Memory of a known claim and of the wait for its grant, beside the copies of its path.
const CLAIM_BYTES: usize = 1024;

/// Backoff before the stream reads the claims again that it could not follow.
const RETRY_BACKOFF: Duration = Duration::from_secs(5);

/// An event of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A claim is new, or has a new state.
    Claim(SessionClaim),
    /// A claim has ended.
    Lost {
        /// Path of the lock or the election.
        resource: String,
        /// Its fencing token, if it may have held.
        token: Option<Revision>,
        /// Why it has ended.
        loss: Loss,
    },
    /// Another client asks for the release of a claim.
    RevokeRequested {
        /// Path of the lock or the election.
        resource: String,
        /// Reason in the request of that client.
        reason: Option<String>,
    },
    /// The session has a new [TTL](Events::ttl).
    TtlChanged,
    /// The session has ended. No event follows.
    Ended(SessionId),
}

/// Cause of the end of a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The session expired or was closed.
    SessionEnded,
    /// The owner released the claim, or a client deleted its key.
    Released,
    /// Another client broke it, with this reason.
    Broken(Option<String>),
}

/// Whether a stream counts for the `disconnect_grace` of its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The client stays connected.
    Connected,
    /// The client only checks that it could follow the session.
    Probe,
}

/// A session at the start of its events.
#[derive(Debug)]
pub struct Snapshot {
    /// Its record.
    pub record: SessionRecord,
    /// Its lease.
    pub lease: LeaseInfo,
    /// Its claims, in the order of their paths.
    pub claims: Vec<SessionClaim>,
    /// Revision of the store before the claims were read.
    pub revision: Revision,
}

/// The events of one session. Call [`Self::next`] until it returns `None`, and then wait with
/// [`Self::changed`]. Dropping it counts as a disconnect, unless it was [stopped](Self::stop).
pub struct Events {
    coordinator: Coordinator,
    caller: Identity,
    namespace: Namespace,
    id: SessionId,
    /// `None` if the session does not depend on its streams.
    grace: Option<DisconnectGrace>,
    /// Whether this stream has renewed the session after the end of another one. It may do so only
    /// once, because its client may be dead.
    has_renewed: bool,
    /// Whether the stream ends after `ready`.
    is_over: bool,
    /// Whether `decisions` has a future for [`Trigger::Retry`].
    has_retry: bool,
    feed: SessionFeed,
    /// The claims in the state that was sent last, by the path of their lock or election.
    claims: BTreeMap<String, KnownClaim>,
    /// The reservation for `claims` and `decisions`.
    memory: Option<MemoryReservation>,
    /// One future for each waiting claim, which ends when the claim no longer waits. One more for a
    /// retry.
    decisions: FuturesUnordered<BoxFuture<'static, Trigger>>,
    /// The trigger that [`Self::changed`] has received, until [`Self::next`] handles it.
    trigger: Option<Trigger>,
    ready: VecDeque<Event>,
}

/// Frees many claims with a permit of the user, because one closed connection can end hundreds of
/// such streams.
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

/// A claim whose state the client has.
struct KnownClaim {
    claim: SessionClaim,
    /// Token of the claim, even while it waits. Zero if the member could not read it.
    token: Revision,
    /// Its record and its targets, if the record is a separate key. The claim needs all of them,
    /// and they can lie outside the resource's prefix.
    keys: Vec<Bytes>,
    /// Whether the stream would miss the grant of the claim.
    is_unfollowed: bool,
}

impl KnownClaim {
    fn new(resource: &Resource, claim: &Claim) -> Self {
        let keys = if matches!(
            resource.kind,
            ResourceKind::LockSets | ResourceKind::RwLocks
        ) {
            once(claim.record.clone())
                .chain(claim.targets.iter().map(|target| target.key(claim.lease)))
                .collect()
        } else {
            Vec::new()
        };
        Self {
            claim: SessionClaim::new(resource, claim),
            token: claim.token,
            keys,
            is_unfollowed: false,
        }
    }

    /// Estimates its memory.
    fn bytes(&self) -> usize {
        let keys: usize = self
            .keys
            .iter()
            .map(|key| size_of::<Bytes>() + key.len())
            .sum();
        CLAIM_BYTES + 4 * self.claim.resource.len() + keys
    }

    /// Whether the notice says that another client broke this claim. That client can name one lock
    /// of a set, which has the set's token.
    fn is_broken_by(&self, notice: &Notice) -> bool {
        let may_be_named = notice.resource == self.claim.resource || !self.keys.is_empty();
        notice.kind == NoticeKind::Broken && notice.token == self.token.get() && may_be_named
    }
}

/// A reason to read claims again.
enum Trigger {
    Event(Option<FeedEvent>),
    Decided(Resource),
    /// The member no longer follows a waiting claim, so the stream would miss its grant.
    Unfollowed(Resource),
    /// The end of [`RETRY_BACKOFF`].
    Retry,
}

impl Events {
    /// Follows a session. Returns `None` if it does not exist for the caller.
    ///
    /// # Errors
    ///
    /// A rejection, such as a missing permission: report it to the client. [`Error::Unavailable`]
    /// or [`Error::Fault`]: this member cannot serve the read; retry with backoff, or elsewhere.
    pub async fn open(
        coordinator: &Coordinator,
        caller: &Identity,
        namespace: Namespace,
        id: SessionId,
        presence: Presence,
    ) -> Result<Option<(Snapshot, Self)>, Error> {
        let Some(record) = find_record(coordinator, caller, &namespace, id).await? else {
            return Ok(None);
        };
        let feed = follow(coordinator, id.lease()).await?;
        // The check comes last, because another client may have taken the id before the feed began.
        let key = namespace.session_record(id);
        let Some(lease) = find_own(coordinator, caller, id.lease(), &key).await? else {
            return Ok(None);
        };
        // Another client must not shorten the session, which can take a lock in another namespace
        // during the grace period.
        let is_foreign = coordinator.handle.auth().is_enabled() && lease.is_of_another(caller);
        let grace = record
            .disconnect_grace_s
            .filter(|_| presence == Presence::Connected && !is_foreign)
            .and_then(|seconds| i64::try_from(seconds).ok())
            .map(|seconds| disconnect_grace(coordinator, caller.clone(), id.lease(), seconds));
        if let Some(grace) = &grace {
            // Another stream may have closed just before. If this renewal fails, the client can
            // still send a keepalive within the grace.
            grace.renew().await;
        }
        let revision = coordinator.handle.revision();
        let mut events = Self {
            coordinator: coordinator.clone(),
            caller: caller.clone(),
            namespace,
            id,
            grace,
            has_renewed: false,
            is_over: false,
            has_retry: false,
            feed,
            claims: BTreeMap::new(),
            memory: None,
            decisions: FuturesUnordered::new(),
            trigger: None,
            ready: VecDeque::new(),
        };
        events.try_read_claims(|_, _| true).await?;
        events.count_claims()?;
        // The snapshot replaces the events of the first read.
        events.ready = VecDeque::new();
        let claims = events.claims.values().map(|known| known.claim.clone());
        let snapshot = Snapshot {
            record,
            lease,
            claims: claims.collect(),
            revision,
        };
        Ok(Some((snapshot, events)))
    }

    /// Waits until [`Self::next`] may have an event, or the stream [is over](Self::is_over).
    ///
    /// # Cancel safety
    ///
    /// Nothing is lost when the future is dropped, for example to send a heartbeat.
    pub async fn changed(&mut self) {
        if self.is_over || self.trigger.is_some() || !self.ready.is_empty() {
            return;
        }
        self.trigger = Some(tokio::select! {
            Some(trigger) = self.decisions.next() => trigger,
            event = self.feed.recv() => Trigger::Event(event),
        });
    }

    /// Returns the next event, or `None` if there is none now. It reads the claims that have
    /// [changed](Self::changed), and never waits for a change.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future can lose events: drop the stream too. The read is not resumable, because
    /// it holds a permit that a stream must not keep while its client is slow.
    pub async fn next(&mut self) -> Option<Event> {
        if let Some(trigger) = self.trigger.take() {
            // Boxed, because most streams are idle most of the time, and would otherwise reserve
            // the space of this future.
            Box::pin(self.handle(trigger)).await;
        }
        self.ready.pop_front()
    }

    /// Whether no event follows. Without an [`Event::Ended`], the client must connect again.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.is_over && self.ready.is_empty()
    }

    /// The present TTL of the session, at least a second; `None` if the client cannot read it.
    #[must_use]
    pub fn ttl(&self) -> Option<Duration> {
        let leases = self.coordinator.handle.leases();
        let seconds = leases.ttl_for(&self.caller, self.id.lease())?;
        Some(Duration::from_secs(seconds.max(1).unsigned_abs()))
    }

    async fn handle(&mut self, trigger: Trigger) {
        match trigger {
            Trigger::Decided(resource) => self.read_claims(|other, _| *other == resource).await,
            Trigger::Unfollowed(resource) => self.retry_later(&resource),
            Trigger::Retry => {
                self.has_retry = false;
                self.read_claims(|_, known| known.is_unfollowed).await;
            }
            Trigger::Event(Some(first)) => self.handle_events(first).await,
            Trigger::Event(None) => self.resume().await,
        }
        // After a refusal, the client gets the reason when it connects again.
        let _ = self.count_claims();
    }

    /// Counts the memory of the known claims for the user. Above the user's limit, the stream ends.
    fn count_claims(&mut self) -> Result<(), Error> {
        let bytes = self.claims.values().map(KnownClaim::bytes).sum();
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

    /// Renews the session once, if another stream of it has closed.
    async fn renew_once(&mut self, remaining: i64) {
        if let Some(grace) = self
            .grace
            .as_ref()
            .filter(|grace| !self.has_renewed && grace.explains(remaining))
        {
            // If this fails, the client can still send a keepalive within the grace.
            self.has_renewed = grace.renew().await;
        }
    }

    /// Follows the session again after a gap, and reads all its claims.
    async fn resume(&mut self) {
        match follow(&self.coordinator, self.id.lease()).await {
            Ok(feed) => {
                self.feed = feed;
                // During the gap, the client may have opened a session with this id in another
                // namespace.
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
                self.read_claims(|_, _| true).await;
            }
            Err(_stopped) => self.stop(),
        }
    }

    /// Ends the stream without ending the session.
    pub fn stop(&mut self) {
        self.trigger = None;
        self.is_over = true;
        if let Some(grace) = self.grace.take() {
            grace.waive();
        }
    }

    fn end(&mut self) {
        self.stop();
        for known in std::mem::take(&mut self.claims).into_values() {
            self.push_lost(known, Loss::SessionEnded);
        }
        self.ready.push_back(Event::Ended(self.id));
    }

    /// Handles an event and those that wait behind it. They share one pass over the claims, because
    /// a busy client has many claims and changes many at once.
    async fn handle_events(&mut self, first: FeedEvent) {
        let waiting = (0..self.feed.len()).map_while(|_| self.feed.try_recv().ok());
        let events: Vec<FeedEvent> = once(first).chain(waiting).collect();
        let mut changes = Vec::new();
        for event in events {
            match event {
                FeedEvent::Changed(change) => {
                    self.push_notice(&change);
                    changes.push(change);
                }
                FeedEvent::Shortened { remaining } => self.renew_once(remaining).await,
                FeedEvent::TtlChanged => self.ready.push_back(Event::TtlChanged),
                FeedEvent::Ended => return self.end(),
            }
        }
        if changes.is_empty() {
            return;
        }
        let is_touched = |prefix: &[u8]| changes.iter().any(|change| change.touches(prefix));
        self.read_claims(|resource, known| {
            is_touched(&resource.prefix()) || known.keys.iter().any(|key| is_touched(key))
        })
        .await;
    }

    /// Sends the request to release a claim, if the change has one.
    fn push_notice(&mut self, change: &SessionChange) {
        let notice = change
            .notice(&self.namespace.notice_key(self.id))
            .and_then(Notice::read);
        if let Some(Notice {
            kind: NoticeKind::RevokeRequested,
            resource,
            reason,
            ..
        }) = notice
            && self.may_use_session()
        {
            self.ready
                .push_back(Event::RevokeRequested { resource, reason });
        }
    }

    /// Whether the client may still use the session. Since the stream opened, the session may have
    /// got claims beyond the client's rights.
    fn may_use_session(&self) -> bool {
        self.coordinator
            .handle
            .auth()
            .permit_renewal(&self.caller, self.id.lease())
            .is_ok()
            && !self.has_ended()
    }

    /// Whether the session has ended, even if another client has opened one with its id.
    fn has_ended(&self) -> bool {
        !self
            .coordinator
            .handle
            .leases()
            .exists_for(&self.caller, self.id.lease())
    }

    /// As [`Self::try_read_claims`]. After an error, the client gets the reason when it connects
    /// again.
    async fn read_claims(&mut self, is_touched: impl Fn(&Resource, &KnownClaim) -> bool) {
        let _ = self.try_read_claims(is_touched).await;
    }

    /// Reads new claims, and known claims for which `is_touched` is true. Checks that the other
    /// claims still exist. Sends all differences. An error other than a limit ends the stream,
    /// because the stream could miss a grant or a loss.
    async fn try_read_claims(
        &mut self,
        is_touched: impl Fn(&Resource, &KnownClaim) -> bool,
    ) -> Result<(), Error> {
        let _permit = self
            .coordinator
            .read_permits()
            .permit_to_read(&self.caller)
            .await;
        // The end of a session has an event of its own.
        if self.has_ended() {
            return Ok(());
        }
        let mut before = std::mem::take(&mut self.claims);
        for resource in claimed_resources(
            self.coordinator.latest(&self.caller),
            &self.namespace,
            self.id,
        )
        .await
        {
            consume_budget().await;
            let url = resource.url();
            let mut known = before.remove(&url);
            if known.is_none() && before.len() + self.claims.len() >= CLAIMS_MAX {
                continue;
            }
            if let Some(known) = known.take_if(|known| !is_touched(&resource, known)) {
                self.claims.insert(url, known);
                continue;
            }
            let claimable = resource.claimable();
            let lease = self.id.lease();
            let mut found =
                known_claim_of(&self.coordinator, &self.caller, &claimable, lease).await;
            // An upgrade can replace a reader's key during the read. That happens at most once to a
            // claim.
            if known.is_some()
                && resource.kind == ResourceKind::RwLocks
                && matches!(found, Ok(None))
            {
                found = known_claim_of(&self.coordinator, &self.caller, &claimable, lease).await;
            }
            match (known, found) {
                (known, Ok(Some(claim))) => self.update_claim(resource, known, claim),
                (Some(known), Ok(None)) => self.remove_claim(known).await,
                (None, Ok(None) | Err(Error::Rejected(Rejection::PermissionDenied))) => {}
                (known, Err(error)) if is_limit(&error) => {
                    self.mark_as_unknown(&resource, known).await
                }
                (_, Err(error)) => {
                    self.stop();
                    return Err(error);
                }
            }
        }
        for gone in before.into_values() {
            self.remove_claim(gone).await;
        }
        Ok(())
    }

    fn update_claim(&mut self, resource: Resource, known: Option<KnownClaim>, claim: Claim) {
        let now = KnownClaim::new(&resource, &claim);
        if known.as_ref().is_none_or(|known| known.claim != now.claim) {
            self.ready.push_back(Event::Claim(now.claim.clone()));
        }
        self.claims.insert(resource.url(), now);
        let is_followed =
            known.is_some_and(|known| known.token == claim.token && !known.is_unfollowed);
        if !claim.is_held() && !is_followed {
            let coordinator = self.coordinator.clone();
            let caller = self.caller.clone();
            self.decisions.push(Box::pin(async move {
                match wait_until_decided(&coordinator, &caller, &claim).await {
                    Ok(()) => Trigger::Decided(resource),
                    Err(_) => Trigger::Unfollowed(resource),
                }
            }));
        }
    }

    /// Sends the state `unknown`, unless the client has it.
    async fn mark_as_unknown(&mut self, resource: &Resource, known: Option<KnownClaim>) {
        let claim = SessionClaim::unknown(resource);
        if known.as_ref().is_none_or(|known| known.claim != claim) {
            self.ready.push_back(Event::Claim(claim.clone()));
        }
        let (token, keys) = known.map_or((Revision::ZERO, Vec::new()), |known| {
            (known.token, known.keys)
        });
        let present = token_of(
            &self.coordinator,
            &self.caller,
            &resource.claimable(),
            self.id.lease(),
        )
        .await;
        let token = present.unwrap_or(token);
        self.claims.insert(
            resource.url(),
            KnownClaim {
                claim,
                token,
                keys,
                is_unfollowed: true,
            },
        );
        self.retry_later(resource);
    }

    /// Reads a known claim again within [`RETRY_BACKOFF`].
    fn retry_later(&mut self, resource: &Resource) {
        let Some(known) = self.claims.get_mut(&resource.url()) else {
            return;
        };
        known.is_unfollowed = true;
        if !std::mem::replace(&mut self.has_retry, true) {
            self.decisions
                .push(Box::pin(sleep(RETRY_BACKOFF).map(|()| Trigger::Retry)));
        }
    }

    /// Sends the end of a claim of a living session. If another client broke the claim, the session
    /// has a notice.
    async fn remove_claim(&mut self, known: KnownClaim) {
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("lost event that is dropped") {
            return;
        }
        let loss = match find_notice(&self.coordinator, &self.namespace, self.id).await {
            Some(notice) if known.is_broken_by(&notice) => Loss::Broken(notice.reason),
            Some(_) | None => Loss::Released,
        };
        self.push_lost(known, loss);
    }

    fn push_lost(&mut self, known: KnownClaim, loss: Loss) {
        let SessionClaim { resource, state } = known.claim;
        // Clients find the lost holder by its token.
        let token =
            (state != ClaimState::Queued && known.token != Revision::ZERO).then_some(known.token);
        self.ready.push_back(Event::Lost {
            resource,
            token,
            loss,
        });
    }
}

/// The last notice to the session. The member reads it with its own rights, so show it only to
/// a client that may read the claim.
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
    // Any writer of the namespace can write this key without the lease.
    Notice::read(&kv.value).filter(|_| kv.lease == session.lease())
}

#[cfg(test)]
mod tests;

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

use axum::extract::State;
use axum::http::{HeaderMap, Method};
use axum::response::Response;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use model::{KeyRange, Rejection, Revision, Right};
use node::{Claim, DisconnectGrace, MemoryReservation, SessionChange, SessionEvent, SessionFeed};
use recipes::ResourceKind;
use recipes::names::{Namespace, SessionId};
use serde::Serialize;
use tokio::task::coop::consume_budget;
use tokio::task::yield_now;
use tokio::time::sleep;
use utoipa::ToSchema;

use crate::events::framing::{Awaited, Frame, Framing, Heartbeat, Source, respond};
use crate::problem::Problem;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::path::SessionPath;
use crate::request::resource::Resource;
use crate::session::claims::{
    CLAIMS_MAX, SessionClaim, SessionClaimState, claimed_resources, is_limit,
};
use crate::session::notice::{Notice, NoticeKind};
use crate::session::{Session, SessionState, find_record, not_found};
use crate::state::Rest;

/// Memory of a known claim and of the wait for its grant, beside the copies of its path.
const CLAIM_BYTES: usize = 1024;

/// Backoff before the stream reads the claims again that it could not follow.
const RETRY_BACKOFF: Duration = Duration::from_secs(5);

/// The end of a claim or a candidacy.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LostClaim {
    /// Path of the lock or the election.
    #[schema(examples("/v1/locks/nightly"))]
    pub(crate) resource: String,
    /// Its fencing token, which is stale now; absent if the claim waited. A claim in the state
    /// `unknown` may have held, so it has a token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<i64>,
    /// Reason of the loss.
    pub(crate) reason: LossReason,
    /// `reason` of the request that broke the claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) detail: Option<String>,
}

/// Reason for the end of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LossReason {
    /// The session expired or was closed.
    SessionEnded,
    /// The owner released it over another connection, or a client deleted its key.
    Released,
    /// Another client broke it.
    Broken,
}

/// A request of another client to release a claim.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RevokeRequested {
    /// Path of the lock or the election.
    #[schema(examples("/v1/locks/nightly"))]
    pub(crate) resource: String,
    /// Reason of the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
}

/// The end of the session. It is the last event.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SessionEnded {
    /// Id of the session.
    pub(crate) session: String,
}

/// Follows the claims and candidacies of a session.
///
/// Events: `session` is the first one, with all current `claims`; a claim that is missing there is
/// lost. After changes: `queued`, `granted`, `lost` and `revoke-requested`. `ended` is the last
/// one. The stream sends a blank line every third of the TTL, and at least every 10 s. It follows
/// at most 6,000 claims. With authentication, only root can exceed that number.
///
/// The event `unknown` means that the queue of a claim exceeds a limit of the member. The stream
/// reads this claim again every 5 s. When the queue is short enough, it sends `queued` or
/// `granted`.
///
/// The stream does not keep the session alive, and its lines do not move the `client_deadline`:
/// send keepalives as well. After the end of its last stream, a session with a `disconnect_grace`
/// lives only for that time. With authentication, only the streams of the session's owner start or
/// delay this time.
#[utoipa::path(
    get,
    path = "/sessions/{id}/events",
    operation_id = "followSession",
    tag = "sessions",
    params(("id" = String, Path, description = "The session")),
    responses(
        (status = 404, description = "`session-not-found`"),
    )
)]
pub(crate) async fn follow(
    State(rest): State<Rest>,
    Call(
        caller,
        SessionPath {
            namespace,
            session: id,
        },
    ): Call<SessionPath>,
    method: Method,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let framing = Framing::accepted(&headers).unwrap_or(Framing::EventStream);
    let record = find_record(&rest, &caller, &namespace, id)
        .await
        .map_err(Problem::of_read)?;
    let record = record.ok_or_else(|| not_found(id))?;
    let feed = rest
        .handle
        .sessions()
        .follow(id.lease())
        .await
        .map_err(Problem::of_read)?;
    // The check comes last, because another client may have taken the id before the feed began.
    let info = rest
        .handle
        .sessions()
        .find_own(&caller, id.lease(), &namespace.session_record(id))
        .await;
    let info = info
        .map_err(Problem::of_read)?
        .ok_or_else(|| not_found(id))?;
    // HEAD opens no stream, so its end must not shorten the session. Another client must not
    // shorten it either: the session can take a lock in another namespace during the grace period.
    let is_foreign = rest.handle.auth().is_enabled() && info.is_of_another(&caller);
    let grace = record
        .disconnect_grace_s
        .filter(|_| method != Method::HEAD && !is_foreign);
    let grace = grace.and_then(|seconds| i64::try_from(seconds).ok());
    let grace = grace.map(|seconds| {
        rest.handle
            .sessions()
            .disconnect_grace(caller.identity(), id.lease(), seconds)
    });
    if let Some(grace) = &grace {
        // Another stream may have closed just before. If this renewal fails, the client can still
        // send a keepalive within the grace.
        grace.renew().await;
    }
    let session = Session::of(&rest, id, record, Some(info.ttl), rest.handle.revision());
    let own = KeyRange::Single(namespace.session_record(id));
    let heartbeat = Heartbeat::new(rest.draining.clone(), caller.expires_at());
    let heartbeat = if caller.owns(&info.owner) {
        heartbeat.while_permitted(&rest.handle, &caller, own, |rights, record| {
            rights.may_participate(record.start())
        })
    } else {
        heartbeat.while_permitted(&rest.handle, &caller, own, |rights, record| {
            rights
                .may(Right::Read, record)
                .and_then(|()| rights.may_participate(record.start()))
        })
    };
    let mut events = SessionEvents {
        heartbeat,
        rest,
        caller,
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
        frames: VecDeque::new(),
    };
    events.set_interval();
    events
        .try_read_claims(|_, _| true)
        .await
        .map_err(Problem::of_read)?;
    events.count_claims().map_err(Problem::of_read)?;
    let claims = events
        .claims
        .values()
        .map(|known| known.claim.clone())
        .collect();
    events.frames = VecDeque::from([Frame::event(
        "session",
        &SessionState {
            session,
            claims,
            deliveries: None,
        },
    )]);
    Ok(respond(framing, events))
}

struct SessionEvents {
    rest: Rest,
    caller: Caller,
    namespace: Namespace,
    id: SessionId,
    /// `None` if the session does not depend on its streams.
    grace: Option<DisconnectGrace>,
    /// Whether this stream has renewed the session after the end of another one. It may do so only
    /// once, because its client may be dead.
    has_renewed: bool,
    /// Whether the stream ends after `frames`.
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
    frames: VecDeque<Frame>,
    heartbeat: Heartbeat,
}

/// Frees many claims with a permit of the user, because one closed connection can end hundreds of
/// such streams.
impl Drop for SessionEvents {
    fn drop(&mut self) {
        let Some(memory) = self.memory.take() else {
            return;
        };
        let kept = (
            std::mem::take(&mut self.claims),
            std::mem::take(&mut self.decisions),
            memory,
        );
        let rest = self.rest.clone();
        let caller = self.caller.clone();
        tokio::spawn(async move {
            let _permit = rest.rendering.permit_to_read(&caller).await;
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
    fn of(resource: &Resource, claim: &Claim) -> Self {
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
            claim: SessionClaim::of(resource, claim),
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
    Event(Option<SessionEvent>),
    Decided(Resource),
    /// The member no longer follows a waiting claim, so the stream would miss its grant.
    Unfollowed(Resource),
    /// The end of [`RETRY_BACKOFF`].
    Retry,
}

impl Source for SessionEvents {
    async fn next(&mut self) -> Option<Frame> {
        loop {
            if let Some(frame) = self.frames.pop_front() {
                return Some(frame);
            }
            if self.is_over {
                return None;
            }
            let feed = &mut self.feed;
            let decisions = &mut self.decisions;
            let trigger = async {
                tokio::select! {
                    Some(trigger) = decisions.next() => trigger,
                    event = feed.recv() => Trigger::Event(event),
                }
            };
            match self.heartbeat.wait_for(trigger).await {
                // Boxed, because most streams are idle most of the time, and would otherwise
                // reserve the space of this future.
                Awaited::Ready(trigger) => Box::pin(self.handle(trigger)).await,
                Awaited::Idle => return Some(Frame::Ping),
                Awaited::End => {
                    self.stop();
                    return Some(self.heartbeat.closing_event());
                }
            }
        }
    }
}

impl SessionEvents {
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
    fn count_claims(&mut self) -> Result<(), node::Error> {
        let bytes = self.claims.values().map(KnownClaim::bytes).sum();
        self.memory = None;
        self.memory = self
            .rest
            .count_kept(&self.caller, &self.namespace.session_records(), bytes)
            .inspect_err(|_| {
                self.stop();
                self.claims.clear();
                self.decisions.clear();
            })?;
        Ok(())
    }

    /// Sets the interval of blank lines, so that the client notices a dead connection.
    fn set_interval(&mut self) {
        if let Some(ttl) = self
            .rest
            .handle
            .leases()
            .ttl_for(&self.caller, self.id.lease())
        {
            let ttl = Duration::from_secs(u64::try_from(ttl).unwrap_or(1).max(1));
            self.heartbeat.limit_heartbeat_interval(ttl / 3);
        }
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
        match self.rest.handle.sessions().follow(self.id.lease()).await {
            Ok(feed) => {
                self.feed = feed;
                // During the gap, the client may have opened a session with this id in another
                // namespace.
                let record = self.namespace.session_record(self.id);
                if self.has_ended()
                    || !self
                        .rest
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
    fn stop(&mut self) {
        self.is_over = true;
        if let Some(grace) = self.grace.take() {
            grace.waive();
        }
    }

    fn end(&mut self) {
        self.stop();
        for known in std::mem::take(&mut self.claims).into_values() {
            self.push_lost(known, LossReason::SessionEnded, None);
        }
        self.frames.push_back(Frame::event(
            "ended",
            &SessionEnded {
                session: self.id.to_string(),
            },
        ));
    }

    /// Handles an event and those that wait behind it. They share one pass over the claims, because
    /// a busy client has many claims and changes many at once.
    async fn handle_events(&mut self, first: SessionEvent) {
        let waiting = (0..self.feed.len()).map_while(|_| self.feed.try_recv().ok());
        let events: Vec<SessionEvent> = once(first).chain(waiting).collect();
        let mut changes = Vec::new();
        for event in events {
            match event {
                SessionEvent::Changed(change) => {
                    self.push_notice(&change);
                    changes.push(change);
                }
                SessionEvent::Shortened { remaining } => self.renew_once(remaining).await,
                SessionEvent::TtlChanged { .. } => self.set_interval(),
                SessionEvent::Ended => return self.end(),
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
            self.frames.push_back(Frame::event(
                "revoke-requested",
                &RevokeRequested { resource, reason },
            ));
        }
    }

    /// Whether the client may still use the session. Since the stream opened, the session may have
    /// got claims beyond the client's rights.
    fn may_use_session(&self) -> bool {
        self.rest
            .handle
            .auth()
            .permit_renewal(&self.caller, self.id.lease())
            .is_ok()
            && !self.has_ended()
    }

    /// Whether the session has ended, even if another client has opened one with its id.
    fn has_ended(&self) -> bool {
        !self
            .rest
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
    ) -> Result<(), node::Error> {
        let _permit = self.rest.rendering.permit_to_read(&self.caller).await;
        // The end of a session has an event of its own.
        if self.has_ended() {
            return Ok(());
        }
        let mut before = std::mem::take(&mut self.claims);
        for resource in
            claimed_resources(self.rest.latest(&self.caller), &self.namespace, self.id).await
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
            let mut found = self
                .rest
                .handle
                .locks()
                .known_claim_of(&self.caller, &claimable, lease)
                .await;
            // An upgrade can replace a reader's key during the read. That happens at most once to a
            // claim.
            if known.is_some()
                && resource.kind == ResourceKind::RwLocks
                && matches!(found, Ok(None))
            {
                found = self
                    .rest
                    .handle
                    .locks()
                    .known_claim_of(&self.caller, &claimable, lease)
                    .await;
            }
            match (known, found) {
                (known, Ok(Some(claim))) => self.update_claim(resource, known, claim),
                (Some(known), Ok(None)) => self.remove_claim(known).await,
                (None, Ok(None) | Err(node::Error::Rejected(Rejection::PermissionDenied))) => {}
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
        let now = KnownClaim::of(&resource, &claim);
        if known.as_ref().is_none_or(|known| known.claim != now.claim) {
            self.frames.push_back(Frame::event(
                if claim.is_held() { "granted" } else { "queued" },
                &now.claim,
            ));
        }
        self.claims.insert(resource.url(), now);
        let is_followed =
            known.is_some_and(|known| known.token == claim.token && !known.is_unfollowed);
        if !claim.is_held() && !is_followed {
            let handle = self.rest.handle.clone();
            let caller = self.caller.identity();
            self.decisions.push(Box::pin(async move {
                match handle.locks().wait_until_decided(&caller, &claim).await {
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
            self.frames.push_back(Frame::event("unknown", &claim));
        }
        let (token, keys) = known.map_or((Revision::ZERO, Vec::new()), |known| {
            (known.token, known.keys)
        });
        let present = self
            .rest
            .handle
            .locks()
            .token_of(&self.caller, &resource.claimable(), self.id.lease())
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
        let (reason, detail) = match Notice::find(&self.rest, &self.namespace, self.id).await {
            Some(notice) if known.is_broken_by(&notice) => (LossReason::Broken, notice.reason),
            Some(_) | None => (LossReason::Released, None),
        };
        self.push_lost(known, reason, detail);
    }

    fn push_lost(&mut self, known: KnownClaim, reason: LossReason, detail: Option<String>) {
        let SessionClaim {
            resource, state, ..
        } = known.claim;
        // Clients find the lost holder by its token.
        let token = (state != SessionClaimState::Queued && known.token != Revision::ZERO)
            .then(|| known.token.get());
        self.frames.push_back(Frame::event(
            "lost",
            &LostClaim {
                resource,
                token,
                reason,
                detail,
            },
        ));
    }
}

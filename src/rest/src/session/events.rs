//! Streams a session's events, turning [`Events`] into frames and sending heartbeats in between.

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use coordination::session::{ClaimState, Event, Events, Loss};
use model::{KeyRange, PermissionKind};
use serde::Serialize;
use server::Call;
use utoipa::ToSchema;

use crate::events::framing::{Frame, Framing, Source, respond};
use crate::events::heartbeat::{Awaited, Heartbeat};
use crate::problem::Problem;
use crate::request::path::SessionPath;
use crate::request::plain::Plain;
use crate::session::claims::{ListedClaim, SessionClaim};
use crate::session::on_close::OnClose;
use crate::session::{SessionState, describe_session, is_owner, not_found};
use crate::state::Rest;

/// Sent when the session loses a claim or candidacy.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LostClaim {
    /// The ID of the claim or candidacy.
    #[schema(examples("694d805f7877a227.3f1c9a7e5b1d4c58"))]
    pub(crate) id: String,
    /// The URL path of the lock or election.
    #[schema(examples("/v1/locks/nightly"))]
    pub(crate) resource: String,
    /// The store revision at which the claim was created. This becomes the fencing token when the
    /// claim is granted.
    pub(crate) create_revision: i64,
    /// The claim's fencing token, which is now stale. Omitted if the claim was still waiting. A
    /// claim whose state was `unknown` may have been held, so its token is included.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<i64>,
    /// Why the claim was lost. Omitted if the cluster member doesn't know.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<LossReason>,
    /// The `reason` given by the client that forced the release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) detail: Option<String>,
}

/// Why a claim was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LossReason {
    /// The session expired or was closed.
    SessionEnded,
    /// The owner released the claim over a different connection, or a client deleted its key.
    Released,
    /// Another client forcibly released the claim.
    Broken,
}

/// Sent when the session expires or is closed. This is the last event in the stream.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SessionEnded {
    /// The session ID.
    pub(crate) session: String,
}

/// Watch a session. Streams changes to the session's claims and candidacies. Events identify each
/// claim by its `id` and `create_revision`.
///
/// - `session`: always sent first, with all current `claims`. Any claim that isn't listed has been
///   lost.
/// - `queued`: a claim is waiting in line.
/// - `granted`: a claim was granted.
/// - `lost`: a claim was released or lost.
/// - `unknown`: a claim's wait queue is too large for the cluster member to determine its state.
///   The server rechecks every 5 seconds and sends `queued` or `granted` once the queue is short
///   enough.
/// - `ended`: the session expired or was closed. This is the last event.
///
/// **Watching a session doesn't renew it**, and nothing you receive on the stream extends
/// `client_deadline_ms`, so keep sending keepalives. Closing the stream has no effect on the
/// session unless you send `Quorate-On-Close`.
///
/// The server sends a heartbeat every 4 seconds, or every third of the TTL if that's shorter. A
/// stream tracks up to 6,000 claims. With authentication enabled, only root can have more than
/// that.
#[utoipa::path(
    get,
    path = "/sessions/{id}/events",
    operation_id = "followSession",
    tag = "sessions",
    params(("id" = String, Path, description = "The session ID."), OnClose),
    responses(
        (status = 404, description = "`session-not-found`"),
    )
)]
pub(crate) async fn subscribe(
    State(rest): State<Rest>,
    Plain(
        caller,
        SessionPath {
            namespace,
            session: id,
        },
    ): Plain<SessionPath>,
    on_close: OnClose,
    heartbeat: Heartbeat,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let framing = Framing::accepted(&headers).unwrap_or(Framing::EventStream);
    let own = KeyRange::Single(namespace.session_record(id));
    let (snapshot, events) = Events::open(&rest.coordinator, &caller, namespace.clone(), id)
        .await
        .map_err(Problem::from_read_error)?
        .ok_or_else(|| not_found(id))?;
    if on_close.withdraws_queued && !is_owner(&caller, &snapshot.lease.owner) {
        return Err(Problem::denied_because(
            "only the session's owner can send Quorate-On-Close",
        ));
    }
    let heartbeat = if caller.owns(&snapshot.lease.owner) {
        heartbeat.while_permitted(rest.handle(), &caller, own, |permissions, record| {
            permissions.may_participate(record.start())
        })
    } else {
        heartbeat.while_permitted(rest.handle(), &caller, own, |permissions, record| {
            permissions
                .may(PermissionKind::Read, record)
                .and_then(|()| permissions.may_participate(record.start()))
        })
    };
    let ttl = Some(snapshot.lease.ttl);
    let state = SessionState {
        session: describe_session(
            &rest,
            &namespace,
            id,
            snapshot.record,
            ttl,
            snapshot.revision,
        ),
        claims: snapshot.claims.into_iter().map(Into::into).collect(),
        deliveries: None,
        complete: snapshot.is_complete,
    };
    let mut stream = SessionStream {
        first: Some(Frame::event("session", &state)),
        events,
        heartbeat,
        withdraws_for: on_close.withdraws_queued.then(|| rest.call().clone()),
    };
    stream.set_interval();
    Ok(respond(framing, stream))
}

struct SessionStream {
    first: Option<Frame>,
    events: Events,
    heartbeat: Heartbeat,
    /// The stream's request, if it asked us to withdraw the queued claims after a disconnect.
    withdraws_for: Option<Call>,
}

impl Drop for SessionStream {
    fn drop(&mut self) {
        // A client that leaves before the first event has only given up on a slow member.
        if let Some(call) = &self.withdraws_for
            && self.first.is_none()
            && !call.is_evicted()
        {
            self.events.withdraw_queued();
        }
    }
}

impl Source for SessionStream {
    async fn next(&mut self) -> Option<Frame> {
        if let Some(first) = self.first.take() {
            return Some(first);
        }
        loop {
            while let Some(event) = self.events.next().await {
                if let Some(frame) = self.render(event) {
                    return Some(frame);
                }
            }
            if self.events.is_over() {
                return None;
            }
            match self.heartbeat.wait_for(self.events.changed()).await {
                Awaited::Ready(()) => {}
                Awaited::Idle => return Some(Frame::Ping),
                Awaited::End => {
                    self.events.stop();
                    return Some(self.heartbeat.closing_event());
                }
            }
        }
    }
}

impl SessionStream {
    /// Converts an event to a frame. A TTL change doesn't produce a frame, and only adjusts the
    /// heartbeat interval.
    fn render(&mut self, event: Event) -> Option<Frame> {
        Some(match event {
            Event::Claim(claim) => {
                let name = match claim.state {
                    ClaimState::Held => "granted",
                    ClaimState::Queued => "queued",
                    ClaimState::Unknown => "unknown",
                };
                Frame::event(name, &SessionClaim::from(claim))
            }
            Event::Lost { claim, loss } => {
                let (reason, detail) = match loss {
                    Some(Loss::SessionEnded) => (Some(LossReason::SessionEnded), None),
                    Some(Loss::Released) => (Some(LossReason::Released), None),
                    Some(Loss::Broken(detail)) => (Some(LossReason::Broken), detail),
                    None => (None, None),
                };
                let ListedClaim {
                    id,
                    resource,
                    create_revision,
                } = ListedClaim::from(claim.listed);
                let lost = LostClaim {
                    id,
                    resource,
                    create_revision,
                    token: (claim.state != ClaimState::Queued).then_some(create_revision),
                    reason,
                    detail,
                };
                Frame::event("lost", &lost)
            }
            Event::TtlChanged => {
                self.set_interval();
                return None;
            }
            Event::Ended(id) => {
                let session = id.to_string();
                Frame::event("ended", &SessionEnded { session })
            }
        })
    }

    /// Sets the heartbeat interval from the session's TTL, so that the client can detect a dead
    /// connection.
    fn set_interval(&mut self) {
        if let Some(ttl) = self.events.ttl() {
            self.heartbeat.limit_heartbeat_interval(ttl / 3);
        }
    }
}

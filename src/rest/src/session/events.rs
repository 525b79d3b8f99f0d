//! The event stream of a session: renders [`Events`] as frames, with heartbeats between them.

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use coordination::session::{ClaimState, Event, Events, Loss};
use model::{KeyRange, Right};
use serde::Serialize;
use utoipa::ToSchema;

use crate::events::framing::{Awaited, Frame, Framing, Heartbeat, Source, respond};
use crate::problem::Problem;
use crate::request::call::Call;
use crate::request::path::SessionPath;
use crate::session::claims::{ListedClaim, SessionClaim};
use crate::session::{Session, SessionState, not_found};
use crate::state::Rest;

/// The end of a claim or a candidacy.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct LostClaim {
    /// Id of the claim or the candidacy.
    #[schema(examples("694d805f7877a227.3f1c9a7e5b1d4c58"))]
    pub(crate) id: String,
    /// Path of the lock or the election.
    #[schema(examples("/v1/locks/nightly"))]
    pub(crate) resource: String,
    /// Revision at which the claim was made. It is the fencing token once the claim holds.
    pub(crate) create_revision: i64,
    /// Its fencing token, which is stale now; absent if the claim waited. A claim in the state
    /// `unknown` may have held, so it has a token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<i64>,
    /// Reason of the loss; absent if the member does not know it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<LossReason>,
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

/// The end of the session. It is the last event.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SessionEnded {
    /// Id of the session.
    pub(crate) session: String,
}

/// Follow a session. The stream reports its claims and candidacies.
///
/// Events: `session` is the first one, with all current `claims`; a claim that is missing there is
/// lost. After changes: `queued`, `granted` and `lost`. `ended` is the last one. The stream sends a
/// blank line every third of the TTL, and at least every 4 s. It follows at most 6,000 claims.
/// With authentication, only root can exceed that number.
///
/// Events name a claim by its `id` and its `create_revision`.
///
/// The event `unknown` means that the queue of a claim exceeds a limit of the member. The stream
/// reads this claim again every 5 s. When the queue is short enough, it sends `queued` or
/// `granted`.
///
/// The stream does not keep the session alive, and its lines do not move the `client_deadline_ms`:
/// send keepalives as well. The end of the stream does not change the session.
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
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let framing = Framing::accepted(&headers).unwrap_or(Framing::EventStream);
    let own = KeyRange::Single(namespace.session_record(id));
    let (snapshot, events) = Events::open(&rest.coordinator, &caller, namespace.clone(), id)
        .await
        .map_err(Problem::from_read_error)?
        .ok_or_else(|| not_found(id))?;
    let heartbeat = rest.heartbeat(caller.expires_at());
    let heartbeat = if caller.owns(&snapshot.lease.owner) {
        heartbeat.while_permitted(rest.handle(), &caller, own, |rights, record| {
            rights.may_participate(record.start())
        })
    } else {
        heartbeat.while_permitted(rest.handle(), &caller, own, |rights, record| {
            rights
                .may(Right::Read, record)
                .and_then(|()| rights.may_participate(record.start()))
        })
    };
    let ttl = Some(snapshot.lease.ttl);
    let state = SessionState {
        session: Session::new(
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
    };
    stream.set_interval();
    Ok(respond(framing, stream))
}

struct SessionStream {
    first: Option<Frame>,
    events: Events,
    heartbeat: Heartbeat,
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
    /// Returns the frame of an event. A new TTL has none: it changes only the heartbeats.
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

    /// Sets the interval of blank lines, so that the client notices a dead connection.
    fn set_interval(&mut self) {
        if let Some(ttl) = self.events.ttl() {
            self.heartbeat.limit_heartbeat_interval(ttl / 3);
        }
    }
}

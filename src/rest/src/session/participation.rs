//! Extracts requests that use a session to participate in a lock, an election, or a group.
//!
//! These requests come in two forms. A PUT names an open session or a claim, while a POST opens a
//! session in the same step and may carry an `Idempotency-Key`. All of the extractors produce a
//! [`Participation`], so one function can handle both forms.

use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::header::IF_MATCH;
use coordination::session::SessionRequest as OwnerSession;
use model::Revision;
use recipes::Resource;
use recipes::lock::{ClaimId, Suffix};
use serde::de::DeserializeOwned;

use crate::lock::if_lock::Guarded;
use crate::problem::Problem;
use crate::request::body::Json;
use crate::request::caller::Caller;
use crate::request::chosen_id::{ADVICE, ChosenId};
use crate::request::conditions::Tags;
use crate::request::idempotency::Idempotent;
use crate::request::path::{ClaimPath, MemberPath};
use crate::request::plain::Plain;
use crate::session::new_session::{MayOpenSession, OpensSession, open_session};
use crate::session::settings::SessionRequest;
use crate::state::Rest;

/// A validated request to participate in a resource.
pub(crate) struct Participation<B> {
    /// The shared state. Writes through it honor `If-Lock` and `Idempotency-Key`.
    pub(crate) rest: Rest,
    pub(crate) caller: Caller,
    /// The lock, election, or group.
    pub(crate) resource: Resource,
    pub(crate) session: OwnerSession,
    /// The request body, without the session's settings.
    pub(crate) body: B,
}

/// Extracts a POST that opens a new session.
pub(crate) struct WithNewSession<B: OpensSession>(pub(crate) Participation<B::Put>);

/// Extracts a PUT that names an open session.
pub(crate) struct WithOpenSession<B>(pub(crate) Participation<B>);

/// Extracts a PUT that names a claim or candidacy, along with the suffix of its ID.
pub(crate) struct WithClaimId<B>(pub(crate) Participation<B>, pub(crate) Suffix);

impl<B> FromRequest<Rest> for WithNewSession<B>
where
    B: OpensSession + DeserializeOwned + Default + Send + 'static,
{
    type Rejection = Problem;

    async fn from_request(request: Request, rest: &Rest) -> Result<Self, Problem> {
        let (mut parts, body) = request.into_parts();
        let Plain(caller, resource) =
            Plain::<Resource>::from_request_parts(&mut parts, rest).await?;
        let Idempotent(rest, Json(body)) =
            Idempotent::<Json<B>>::from_request(Request::from_parts(parts, body), rest).await?;
        let (session, body) = body.split();
        let session = session.with_claim(&resource.namespace)?;
        Ok(Self(Participation {
            rest,
            caller,
            resource,
            session,
            body,
        }))
    }
}

impl<B> FromRequest<Rest> for WithOpenSession<B>
where
    B: DeserializeOwned + Default + Send + 'static,
{
    type Rejection = Problem;

    async fn from_request(request: Request, rest: &Rest) -> Result<Self, Problem> {
        let (mut parts, body) = request.into_parts();
        let Guarded(rest) = Guarded::from_request_parts(&mut parts, rest).await?;
        let Plain(caller, MemberPath { resource, session }) =
            Plain::from_request_parts(&mut parts, &rest).await?;
        let Json(body) = Json::<B>::from_request(Request::from_parts(parts, body), &rest).await?;
        let session = open_session(&rest, &resource.namespace, session).await?;
        Ok(Self(Participation {
            rest,
            caller,
            resource,
            session,
            body,
        }))
    }
}

impl<B> FromRequest<Rest> for WithClaimId<B>
where
    B: MayOpenSession + DeserializeOwned + Default + Send + 'static,
{
    type Rejection = Problem;

    async fn from_request(request: Request, rest: &Rest) -> Result<Self, Problem> {
        let (mut parts, body) = request.into_parts();
        let Guarded(rest) = Guarded::from_request_parts(&mut parts, rest).await?;
        let Plain(caller, path) = Plain::<ClaimPath>::from_request_parts(&mut parts, &rest).await?;
        // Any `If-Match` gets a request admitted as a keepalive, so none may be ignored.
        let held_with = (parts.headers.contains_key(IF_MATCH))
            .then(|| Tags::required(&parts.headers, "the fencing token"))
            .transpose()?;
        let Json(mut body) =
            Json::<B>::from_request(Request::from_parts(parts, body), &rest).await?;
        let (namespace, id) = (&path.resource.namespace, path.id);
        let settings = body.take_session();
        // Responses give the full ID, and a repeat with that one has to renew the claim too.
        let session = if path.is_chosen || ChosenId::is_behind(id, &caller, &path.resource) {
            settings.repeated(namespace, id.lease(), held_with)?
        } else {
            check_shared(id, &settings, held_with)?;
            open_session(&rest, namespace, id.session()).await?
        };
        let request = Participation {
            rest,
            caller,
            resource: path.resource,
            session,
            body,
        };
        Ok(Self(request, id.suffix()))
    }
}

/// Rejects the parts of a PUT that don't apply to a claim in a shared session.
fn check_shared(
    id: ClaimId,
    SessionRequest { ttl, name, labels }: &SessionRequest,
    held_with: Option<Revision>,
) -> Result<(), Problem> {
    // Without a suffix, all callers that share a session would get the same claim and hold the lock
    // at the same time.
    if id.suffix() == Suffix::NONE {
        return Err(Problem::invalid(format!(
            "the ID is too short to be unique; {ADVICE}; to wait for a claim created with POST, use \
             GET with ?wait=10s"
        )));
    }
    let given = [
        ("`ttl`", ttl.is_some()),
        ("`name`", name.is_some()),
        ("`labels`", labels.is_some()),
        ("If-Match", held_with.is_some()),
    ];
    match given.iter().find(|(_, is_given)| *is_given) {
        Some((part, _)) => Err(Problem::invalid(format!(
            "{part} isn't supported with an ID of the form SESSION.SUFFIX, since only keepalives \
             renew that session; to hold a claim by repeating this request, use just a random UUID \
             as its ID"
        ))),
        None => Ok(()),
    }
}

//! Extracts requests that use a session to participate in a lock, an election, or a group.
//!
//! These requests come in two forms. A PUT names an open session or one of its claims, while a POST
//! opens a session in the same step and may carry an `Idempotency-Key`. All of the extractors
//! produce a [`Participation`], so one function can handle both forms.

use axum::extract::{FromRequest, FromRequestParts, Request};
use coordination::session::SessionRequest as OwnerSession;
use recipes::Resource;
use recipes::lock::Suffix;
use serde::de::DeserializeOwned;

use crate::lock::if_lock::Guarded;
use crate::problem::Problem;
use crate::request::body::Json;
use crate::request::caller::Caller;
use crate::request::idempotency::Idempotent;
use crate::request::path::{ClaimPath, MemberPath};
use crate::request::plain::Plain;
use crate::session::new_session::{OpensSession, open_session};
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
    B: DeserializeOwned + Default + Send + 'static,
{
    type Rejection = Problem;

    async fn from_request(request: Request, rest: &Rest) -> Result<Self, Problem> {
        let (mut parts, body) = request.into_parts();
        let Guarded(rest) = Guarded::from_request_parts(&mut parts, rest).await?;
        let Plain(caller, ClaimPath { resource, id }) =
            Plain::from_request_parts(&mut parts, &rest).await?;
        let Json(body) = Json::<B>::from_request(Request::from_parts(parts, body), &rest).await?;
        // A PUT needs a claim ID with a suffix. Otherwise, all callers that share a session would
        // get the same claim and hold the lock at the same time.
        if id.suffix() == Suffix::NONE {
            return Err(Problem::invalid(format!(
                "PUT requires a claim ID, not a session ID; use {id}.SUFFIX with a new random \
                 suffix (such as a UUID) for each acquisition, or use GET with ?wait=10s to wait \
                 for a claim created with POST"
            )));
        }
        let session = open_session(&rest, &resource.namespace, id.session()).await?;
        let request = Participation {
            rest,
            caller,
            resource,
            session,
            body,
        };
        Ok(Self(request, id.suffix()))
    }
}

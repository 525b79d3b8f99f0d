//! Routes of claims. One macro declares them for every kind of lock, because only their paths,
//! names and examples differ.

use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use recipes::lock::Suffix;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::lock::claim;
use crate::lock::claim::document::ClaimDocument;
use crate::lock::claim::force;
use crate::lock::claim::request::{ClaimRequest, ClaimWithSession};
use crate::lock::if_lock::IfLock;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::idempotency::IdempotencyKey;
use crate::request::path::ClaimPath;
use crate::request::query::Query;
use crate::request::wait::WaitParams;
use crate::session::participation::{WithClaimId, WithNewSession};
use crate::state::Rest;

/// The parameters of a request that ends a claim.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct UnlockParams {
    /// `true`: break the claim of another client
    pub(crate) force: Option<bool>,
    /// Only with `force`: a text for the holder, at most 1024 bytes
    pub(crate) reason: Option<String>,
}

/// Declares the routes of claims on one kind of lock, with their paths, operation ids and example
/// bodies. The id of an existing claim has no example, because `/docs` would fill it in, and its
/// release would succeed without releasing the reader's claim.
macro_rules! claims_of {
    (
        $module:ident,
        $tag:tt,
        $example:tt,
        [$create:tt, $claim:tt, $show:tt, $release:tt],
        [$new:tt, $known:tt]
    ) => {
        pub(crate) mod $module {
            use super::*;

            /// Acquire {kind}. The request opens a new session, which ends with the claim. `ttl` is
            /// the time for which both last without a keepalive, and `wait` is the longest wait in
            /// the queue. Work only if `state` is `held`, and extend the claim with
            /// `POST …/sessions/{session}/keepalive`.
            #[utoipa::path(
                post,
                path = concat!("/", $tag, "/{name}/claims"),
                operation_id = $create,
                tag = $tag,
                params(
                    (
                        "name" = String,
                        Path,
                        description = "Its name; a slash in it is written %2F",
                        example = $example
                    ),
                    IfLock,
                    IdempotencyKey,
                ),
                request_body(content = ClaimWithSession, example = json!($new)),
                responses(
                    (status = 201, description = "The claim holds", body = ClaimDocument, headers(
                        ("Location" = String, description = "The claim"),
                        ("ETag" = String, description = "The fencing token"),
                    )),
                    (
                        status = 202,
                        description = "The claim waits, and keeps its position (`keep_position`)",
                        body = ClaimDocument
                    ),
                    (status = 404, description = "`semaphore-not-found`"),
                    (
                        status = 409,
                        description = "`lock-held`, `queue-full`, `claim-lost`, \
                            `permits-exceed-limit`"
                    ),
                )
            )]
            pub(crate) async fn create(
                WithNewSession(request): WithNewSession<ClaimWithSession>,
            ) -> Result<Response, Problem> {
                claim::claim(request, Suffix::NONE).await
            }

            /// Acquire {kind} for an open session. Choose a new suffix for each acquisition, and
            /// reuse it only for retries: a repetition finds the same position and the same token.
            /// Claims with different ids exclude each other, also within one session.
            #[utoipa::path(
                put,
                path = concat!("/", $tag, "/{name}/claims/{id}"),
                operation_id = $claim,
                tag = $tag,
                params(
                    (
                        "name" = String,
                        Path,
                        description = "Its name; a slash in it is written %2F",
                        example = $example
                    ),
                    (
                        "id" = String,
                        Path,
                        description = "`SESSION.SUFFIX`: an open session, and 16 to 36 random \
                            characters of `[0-9a-z-]`, such as a UUID",
                        example = "694d805f7877a227.3f1c9a7e5b1d4c58"
                    ),
                    IfLock,
                ),
                request_body(content = ClaimRequest, example = json!($known)),
                responses(
                    (
                        status = 201,
                        description = "The claim holds since this request",
                        body = ClaimDocument,
                        headers(
                            ("Location" = String, description = "The claim"),
                            ("ETag" = String, description = "The fencing token"),
                        )
                    ),
                    (
                        status = 200,
                        description = "The claim held already, under the same token",
                        body = ClaimDocument
                    ),
                    (
                        status = 202,
                        description = "The claim waits, and keeps its position (`keep_position`)",
                        body = ClaimDocument
                    ),
                    (status = 404, description = "`session-not-found`, `semaphore-not-found`"),
                    (
                        status = 409,
                        description = "`lock-held`, `queue-full`, `claim-lost`, `claim-conflict`, \
                            `permits-exceed-limit`"
                    ),
                )
            )]
            pub(crate) async fn claim(
                WithClaimId(request, suffix): WithClaimId<ClaimRequest>,
            ) -> Result<Response, Problem> {
                claim::claim(request, suffix).await
            }

            /// Get a claim on {kind}. With `wait` the response comes as soon as the claim holds;
            /// with `If-None-Match` too, as soon as its state differs from that tag.
            #[utoipa::path(
                get,
                path = concat!("/", $tag, "/{name}/claims/{id}"),
                operation_id = $show,
                tag = $tag,
                params(
                    ("name" = String, Path, description = "Its name", example = $example),
                    ("id" = String, Path, description = "`id` in the response to the acquisition"),
                    WaitParams,
                    (
                        "If-None-Match" = Option<String>,
                        Header,
                        description = "`ETag` of the previous response"
                    ),
                ),
                responses(
                    (status = 200, description = "The claim holds or waits", body = ClaimDocument),
                    (
                        status = 304,
                        description = "The claim still has the tag of `If-None-Match`, also at the \
                            end of the wait"
                    ),
                    (status = 404, description = "`claim-not-found`"),
                )
            )]
            pub(crate) async fn show(
                State(rest): State<Rest>,
                caller: Caller,
                of: ClaimPath,
                Query(wait): Query<WaitParams>,
                headers: HeaderMap,
            ) -> Result<Response, Problem> {
                claim::show(rest, caller, of, wait.duration()?, headers).await
            }

            /// Release {kind}. This also withdraws a claim that waits. With `If-Match` it releases
            /// only a claim with this token, so that a repetition cannot release a newer claim.
            /// With `force` it breaks the claim of another client, and notifies the session.
            #[utoipa::path(
                delete,
                path = concat!("/", $tag, "/{name}/claims/{id}"),
                operation_id = $release,
                tag = $tag,
                params(
                    ("name" = String, Path, description = "Its name", example = $example),
                    ("id" = String, Path, description = "`id` in the response to the acquisition"),
                    UnlockParams,
                    (
                        "If-Match" = Option<String>,
                        Header,
                        description = "The fencing token in quotes"
                    ),
                ),
                responses(
                    (status = 204, description = "The claim is gone"),
                    (
                        status = 412,
                        description = "`fencing-token-stale`: a newer claim has this id, and \
                            stays"
                    ),
                )
            )]
            pub(crate) async fn release(
                State(rest): State<Rest>,
                caller: Caller,
                of: ClaimPath,
                Query(params): Query<UnlockParams>,
                headers: HeaderMap,
            ) -> Result<Response, Problem> {
                let UnlockParams { force, reason } = params;
                match force.unwrap_or(false) {
                    // On the heap, so that the future of a plain release stays small.
                    true => Box::pin(force::force(rest, caller, of, headers, reason)).await,
                    false if reason.is_some() => Err(Problem::invalid("reason needs force=true")),
                    false => claim::release(rest, caller, of, headers).await,
                }
            }
        }
    };
}

claims_of!(
    lock_claims,
    "locks",
    "nightly",
    [
        "acquireLock",
        "acquireLockInSession",
        "getLockClaim",
        "releaseLock"
    ],
    [{"ttl": "60s"}, {}]
);

claims_of!(
    rw_lock_claims,
    "rw-locks",
    "catalog",
    [
        "acquireRwLock",
        "acquireRwLockInSession",
        "getRwLockClaim",
        "releaseRwLock"
    ],
    [{"ttl": "60s", "mode": "shared"}, {"mode": "shared"}]
);

claims_of!(
    semaphore_claims,
    "semaphores",
    "workers",
    [
        "acquirePermits",
        "acquirePermitsInSession",
        "getPermitClaim",
        "releasePermits"
    ],
    [{"ttl": "60s"}, {}]
);

//! Declares the routes for claims.
//!
//! One macro covers every kind of lock, since they only differ in their paths, names, and examples.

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

/// Query parameters for releasing a claim.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct UnlockParams {
    /// Set to `true` to forcibly release another client's claim.
    pub(crate) force: Option<bool>,
    /// A message telling the holder why its claim was released, up to 1,024 bytes. Requires
    /// `force`.
    pub(crate) reason: Option<String>,
}

/// Describes the `If-Match` header of a repeated claim or candidacy in the OpenAPI document.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "only used in the OpenAPI document")]
pub(crate) struct HeldWith {
    /// Once you have a fencing token, send it here in double quotes, as in the `ETag`. The request
    /// then only renews what you hold, or fails with `claim-lost`. It's never rate limited.
    #[param(rename = "If-Match", required = false)]
    if_match: String,
}

/// Declares the claim routes for one kind of lock, given its paths, operation IDs, and example
/// bodies.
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

            /// Acquire {kind} with keepalives. Creates a *claim*, which records your request, and a
            /// new *session* that owns it. Start work only if the returned `state` is `held`. If
            /// the claim can't be granted right away, the request waits in line for up to `wait`.
            ///
            /// The session and its claim expire after `ttl` unless you renew them with `POST
            /// …/sessions/{session}/keepalive`. Releasing the claim also closes the session.
            #[utoipa::path(
                post,
                path = concat!("/", $tag, "/{name}/claims"),
                operation_id = $create,
                tag = $tag,
                params(
                    (
                        "name" = String,
                        Path,
                        description = "The name of the lock or semaphore. Encode any slashes as \
                             `%2F`.",
                        example = $example
                    ),
                    IfLock,
                    IdempotencyKey,
                ),
                request_body(content = ClaimWithSession, example = json!($new)),
                responses(
                    (
                        status = 201,
                        description = "The claim was granted",
                        body = ClaimDocument,
                        headers(
                        ("Location" = String, description = "The URL path of the claim"),
                        ("ETag" = String, description = "The claim's fencing token"),
                    )
                    ),
                    (
                        status = 202,
                        description = "The claim is waiting in line because `keep_position` was \
                             set",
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

            /// Acquire and keep {kind}. Pick a random ID, and repeat this request until `state` is
            /// `held`. Then add the response's `ETag` as `If-Match`, and repeat it every
            /// `keepalive_interval_ms`. Stop working on a 409, or `client_deadline_ms` after
            /// sending the last `PUT` that said `held`. When you're done, `DELETE` the same URL.
            ///
            /// A repeat keeps your place in line and your fencing token. It can't change your `ttl`
            /// or `meta`, and `If-Lock` only guards the request that creates the claim.
            ///
            /// To use a shared session instead, give `SESSION.SUFFIX` as the ID and leave out `ttl`
            /// and `If-Match`. Only the session's keepalives renew such a claim.
            #[utoipa::path(
                put,
                path = concat!("/", $tag, "/{name}/claims/{id}"),
                operation_id = $claim,
                tag = $tag,
                params(
                    (
                        "name" = String,
                        Path,
                        description = "The name of the lock or semaphore. Encode any slashes as \
                             `%2F`.",
                        example = $example
                    ),
                    (
                        "id" = String,
                        Path,
                        description = "A new random UUID for each acquisition, or any 32 to 36 \
                             letters, digits, and hyphens. In a shared session, use \
                             `SESSION.SUFFIX`, where `SUFFIX` is 16 to 36 random characters from \
                             `[0-9a-z-]`.",
                        example = "0b7c5a1e-93d4-4f6b-8a20-5e1f7c3d9b42"
                    ),
                    HeldWith,
                    IfLock,
                ),
                request_body(content = ClaimRequest, example = json!($known)),
                responses(
                    (
                        status = 201,
                        description = "The claim was granted",
                        body = ClaimDocument,
                        headers(
                            ("Location" = String, description = "The URL path of the claim"),
                            ("ETag" = String, description = "The claim's fencing token"),
                        )
                    ),
                    (
                        status = 200,
                        description = "The claim was already held, and its fencing token is \
                             unchanged",
                        body = ClaimDocument,
                        headers(("ETag" = String, description = "The claim's fencing token"))
                    ),
                    (
                        status = 202,
                        description = "The claim is waiting in line, so repeat the request",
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

            /// Get a claim on {kind}. Returns whether the claim is held or still waiting in line.
            /// Add `wait` to block until it's granted or the time runs out. If you also send
            /// `If-None-Match`, the request returns as soon as the claim's state or position
            /// changes.
            #[utoipa::path(
                get,
                path = concat!("/", $tag, "/{name}/claims/{id}"),
                operation_id = $show,
                tag = $tag,
                params(
                    (
                        "name" = String,
                        Path,
                        description = "The name of the lock or semaphore. \
                         Encode any slashes as `%2F`.",
                        example = $example
                    ),
                    (
                        "id" = String,
                        Path,
                        description = "The ID that you chose for the claim, or the `id` in a \
                             response.",
                        example = "0b7c5a1e-93d4-4f6b-8a20-5e1f7c3d9b42"
                    ),
                    WaitParams,
                    (
                        "If-None-Match" = Option<String>,
                        Header,
                        description = "The `ETag` from your previous response."
                    ),
                ),
                responses(
                    (
                        status = 200,
                        description = "The claim. Check `state` to see whether it has \
                         been granted",
                        body = ClaimDocument
                    ),
                    (
                        status = 304,
                        description = "The claim still matches `If-None-Match`, and didn't \
                             change during the wait"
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
                let wait = wait.duration(&rest)?;
                claim::show(rest, caller, of, wait, headers).await
            }

            /// Release {kind}. Deletes the claim, whether it's held or still waiting in line. Pass
            /// your fencing token in `If-Match` so that a retry can't release a newer claim with
            /// the same ID.
            ///
            /// To break another client's claim, set `force=true`. That client's session is
            /// notified.
            #[utoipa::path(
                delete,
                path = concat!("/", $tag, "/{name}/claims/{id}"),
                operation_id = $release,
                tag = $tag,
                params(
                    (
                        "name" = String,
                        Path,
                        description = "The name of the lock or semaphore. \
                         Encode any slashes as `%2F`.",
                        example = $example
                    ),
                    (
                        "id" = String,
                        Path,
                        description = "The ID that you chose for the claim, or the `id` in a \
                             response.",
                        example = "0b7c5a1e-93d4-4f6b-8a20-5e1f7c3d9b42"
                    ),
                    UnlockParams,
                    (
                        "If-Match" = Option<String>,
                        Header,
                        description = "Only release the claim if it has this fencing token. \
                             Enclose the token in double quotes."
                    ),
                ),
                responses(
                    (
                        status = 204,
                        description = "The claim was released, or didn't exist",
                        headers((
                            "Quorate-Deleted" = String,
                            description = "`false` if the claim didn't exist. Otherwise omitted"
                        ))
                    ),
                    (
                        status = 412,
                        description = "`fencing-token-stale`: this ID now belongs to a newer \
                             claim, which wasn't released"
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
                    // We box this to keep the future for an ordinary release small.
                    true => Box::pin(force::force(rest, caller, of, headers, reason)).await,
                    false if reason.is_some() => {
                        Err(Problem::invalid("`reason` requires force=true"))
                    }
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
    [{"ttl": "60s"}, {"ttl": "30s", "wait": "10s"}]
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
    [{"ttl": "60s", "mode": "shared"}, {"ttl": "30s", "wait": "10s", "mode": "shared"}]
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
    [{"ttl": "60s"}, {"ttl": "30s", "wait": "10s"}]
);

//! Documents of the claims, candidacies and deliveries of a session.

use coordination::session::{self, ClaimState, Delivery};
use serde::Serialize;
use utoipa::ToSchema;

/// A session's claim on a lock, or its candidacy in an election.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(crate) struct SessionClaim {
    /// Path of the lock or the election.
    #[schema(examples("/v1/locks/nightly"))]
    pub(crate) resource: String,
    /// State of the claim. A leader has the state `held`.
    pub(crate) state: SessionClaimState,
    /// Its fencing token; present only in the state `held`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples(18420))]
    pub(crate) token: Option<i64>,
}

/// State of a session's claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum SessionClaimState {
    /// It holds.
    Held,
    /// It waits.
    Queued,
    /// The claim exists, but its queue exceeds a limit of the member. Do not assume that it holds.
    Unknown,
}

impl From<session::SessionClaim> for SessionClaim {
    fn from(claim: session::SessionClaim) -> Self {
        let (state, token) = match claim.state {
            ClaimState::Held(token) => (SessionClaimState::Held, Some(token.get())),
            ClaimState::Queued => (SessionClaimState::Queued, None),
            ClaimState::Unknown => (SessionClaimState::Unknown, None),
        };
        Self {
            resource: claim.resource,
            state,
            token,
        }
    }
}

/// A message that a session has taken and not settled.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SessionDelivery {
    /// Path of the queue.
    #[schema(examples("/v1/queues/jobs"))]
    resource: String,
    /// Id of the delivery, for `…/claims/{claim}`.
    #[schema(examples("0000000000001842.1845"))]
    claim: String,
}

impl From<Delivery> for SessionDelivery {
    fn from(delivery: Delivery) -> Self {
        Self {
            resource: delivery.queue.url(),
            claim: format!("{}.{}", delivery.message, delivery.token),
        }
    }
}

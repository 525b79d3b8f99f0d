//! Double barriers: parties start together when all have entered, and finish together when all have
//! left.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use coordination::barrier::{self, LeaveStatus, WaitOutcome};
use coordination::session;
use recipes::barrier::{Enter, EnterOutcome, Leave};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::barrier::parties::{Party, Phase, RoundState, check_parties, mismatch};
use crate::lock::if_lock::IfLock;
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::duration::ApiDuration;
use crate::request::idempotency::IdempotencyKey;
use crate::request::path::MemberPath;
use crate::request::query::{Positive, Query};
use crate::request::wait::{self, WaitParams};
use crate::session::new_session::bodies;
use crate::session::participation::{Participation, WithNewSession, WithOpenSession};
use crate::state::Rest;

bodies! {
    /// The entry of a party with an open session.
    #[schema(example = json!({"parties": 3}))]
    EntryRequest,
    /// The entry of a party with a new session.
    #[schema(example = json!({"ttl": "60s", "parties": 3}))]
    EntryWithSession,
    {
        /// Number of parties of a round. At least 1, and the same for all parties of a
        /// round.
        #[schema(value_type = u32)]
        parties: Option<u32>,
        /// Longest wait for the other parties: up to `10m`. Default `0s`. The party stays after the
        /// wait.
        wait: Option<ApiDuration>,
    }
}

/// Enter a double barrier. The request opens a new session, which ends when the party leaves.
#[utoipa::path(
    post,
    path = "/double-barriers/{name}/parties",
    operation_id = "createDoubleBarrierParty",
    tag = "barriers",
    params(
        (
            "name" = String,
            Path,
            description = "Its name; a slash in it is written %2F",
            example = "stage"
        ),
        IfLock, IdempotencyKey,
    ),
    request_body = EntryWithSession,
    responses(
        (status = 200, description = "All parties have entered", body = Party),
        (
            status = 202,
            description = "Parties are missing at the end of the wait; this party stays",
            body = Party
        ),
        (status = 409, description = "`barrier-full`, `barrier-mismatch` or `claim-lost`"),
    )
)]
pub(crate) async fn create(
    WithNewSession(request): WithNewSession<EntryWithSession>,
) -> Result<Response, Problem> {
    meet(request).await
}

/// Enter a double barrier with an open session. It waits for the other parties. A repetition is
/// safe.
#[utoipa::path(
    put,
    path = "/double-barriers/{name}/parties/{session}",
    operation_id = "enterDoubleBarrier",
    tag = "barriers",
    params(
        (
            "name" = String,
            Path,
            description = "Its name; a slash in it is written %2F",
            example = "stage"
        ),
        ("session" = String, Path, description = "An open session"),
        IfLock,
    ),
    request_body = EntryRequest,
    responses(
        (status = 200, description = "All parties have entered", body = Party),
        (
            status = 202,
            description = "Parties are missing at the end of the wait; this party stays",
            body = Party
        ),
        (status = 404, description = "`session-not-found`"),
        (status = 409, description = "`barrier-full`, `barrier-mismatch` or `claim-lost`"),
    )
)]
pub(crate) async fn enter(
    WithOpenSession(request): WithOpenSession<EntryRequest>,
) -> Result<Response, Problem> {
    meet(request).await
}

async fn meet(request: Participation<EntryRequest>) -> Result<Response, Problem> {
    let Participation {
        rest,
        caller,
        resource: barrier,
        session,
        body,
    } = request;
    let parties = check_parties(body.parties)?;
    let wait = wait::in_body(body.wait)?;
    let session =
        session::resolve(&rest.coordinator, session).map_err(Problem::from_write_error)?;
    let enter = Enter {
        prefix: barrier.prefix(),
        record: barrier.record(),
        session: session.clone(),
        count: parties,
    };
    let entered = rest
        .unless_stopping(barrier::enter(
            &rest.coordinator,
            caller.identity(),
            enter,
            wait,
        ))
        .await?;
    let (revision, outcome) = entered.map_err(Problem::from_write_error)?;
    let name = &barrier.name;
    let (state, party, generation, arrived) = match outcome {
        WaitOutcome::Decided(EnterOutcome::Ready {
            party, generation, ..
        }) => (Phase::Ready, party, generation, parties as usize),
        WaitOutcome::Decided(EnterOutcome::Entering {
            party,
            generation,
            present,
            ..
        }) => (Phase::Entering, party, generation, present),
        WaitOutcome::Decided(EnterOutcome::Full { generation }) => {
            let detail = format!(
                "{name}: all parties of round {generation} have entered; the next round begins \
                 when they have left"
            );
            return Err(Problem::new(Kind::BarrierFull, detail));
        }
        WaitOutcome::Decided(EnterOutcome::Mismatch { count }) => {
            return Err(mismatch(&barrier, count));
        }
        WaitOutcome::Decided(EnterOutcome::NoSession(why)) => {
            return Err(wait::absent(&session, why));
        }
        WaitOutcome::Lost => return Err(wait::lost(&barrier.name)),
    };
    let round = RoundState {
        state,
        generation,
        parties: parties.into(),
        arrived,
    };
    Ok(Party::respond(
        &rest,
        &caller,
        &barrier,
        Some(party.lease),
        round,
        revision,
    ))
}

/// The parameter of [`leave`].
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct LeaveParams {
    /// The round to leave. A finished round counts as left
    #[param(value_type = Option<i64>)]
    generation: Option<Positive>,
}

/// Leave a double barrier. The request waits until all parties have left. A repetition is safe. A
/// party that leaves before all have entered withdraws its entry.
#[utoipa::path(
    delete,
    path = "/double-barriers/{name}/parties/{session}",
    operation_id = "leaveDoubleBarrier",
    tag = "barriers",
    params(
        ("name" = String, Path, description = "Its name", example = "stage"),
        ("session" = String, Path, description = "The session"),
        LeaveParams,
        WaitParams,
    ),
    responses(
        (status = 204, description = "All parties have left, or this party has withdrawn"),
        (
            status = 202,
            description = "Other parties have not left at the end of the wait",
            body = Party
        ),
    )
)]
pub(crate) async fn leave(
    State(rest): State<Rest>,
    caller: Caller,
    MemberPath {
        resource: barrier,
        session,
    }: MemberPath,
    Query((params, wait)): Query<(LeaveParams, WaitParams)>,
) -> Result<Response, Problem> {
    let generation = params.generation.map(Positive::unsigned);
    let wait = wait.duration()?;
    let prefix = barrier.prefix();
    let lease = session.lease();
    let leave = Leave {
        prefix,
        record: barrier.record(),
        lease,
        generation,
    };
    let left = rest
        .unless_stopping(barrier::leave(
            &rest.coordinator,
            caller.identity(),
            leave,
            wait,
        ))
        .await?;
    let LeaveStatus {
        generation,
        remaining,
        revision,
    } = left.map_err(Problem::from_write_error)?;
    if remaining == 0 {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let parties = barrier::round(&rest.coordinator, &caller, barrier.record())
        .await
        .map_err(Problem::from_read_error)?
        .count;
    let round = RoundState {
        state: Phase::Leaving,
        generation,
        parties,
        arrived: remaining,
    };
    Ok(Party::respond(
        &rest,
        &caller,
        &barrier,
        Some(lease),
        round,
        revision,
    ))
}

//! Cyclic barriers: parties wait for each other in every generation.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use coordination::barrier::{self, WaitOutcome};
use coordination::session;
use recipes::barrier::{Arrive, ArriveOutcome};
use recipes::session::Session;

use crate::barrier::parties::{Party, Phase, RoundState, check_parties, mismatch, parties_of};
use crate::lock::if_lock::IfLock;
use crate::problem::{Kind, Problem};
use crate::request::call::Call;
use crate::request::duration::ApiDuration;
use crate::request::idempotency::IdempotencyKey;
use crate::request::path::MemberPath;
use crate::request::wait;
use crate::session::new_session::bodies;
use crate::session::participation::{Participation, WithNewSession, WithOpenSession};
use crate::state::Rest;

bodies! {
    /// The arrival of a party with an open session.
    #[schema(example = json!({"parties": 3}))]
    ArrivalRequest,
    /// The arrival of a party with a new session.
    #[schema(example = json!({"ttl": "60s", "parties": 3}))]
    ArrivalWithSession,
    {
        /// Number of parties that trip the barrier. 1 to 4000, and the same for all
        /// parties of a generation.
        #[schema(value_type = u32)]
        parties: Option<u32>,
        /// Longest wait for the other parties: up to `10m`. Default `0s`. The party stays after the
        /// wait.
        wait: Option<ApiDuration>,
        /// Number of the generation, so that a repeated request does not count as an arrival in the
        /// next generation. Default: the current generation.
        generation: Option<u64>,
    }
}

/// Arrive at a cyclic barrier. The request opens a new session. The session ends when all parties
/// have arrived.
#[utoipa::path(
    post,
    path = "/cyclic-barriers/{name}/parties",
    operation_id = "createCyclicBarrierParty",
    tag = "barriers",
    params(
        (
            "name" = String,
            Path,
            description = "Its name; a slash in it is written %2F",
            example = "step"
        ),
        IfLock, IdempotencyKey,
    ),
    request_body = ArrivalWithSession,
    responses(
        (
            status = 200,
            description = "All parties have arrived, and the next generation begins",
            body = Party
        ),
        (
            status = 202,
            description = "Parties are missing at the end of the wait; this party stays",
            body = Party
        ),
        (
            status = 409,
            description = "`barrier-mismatch`: another number of parties, or a generation that has \
                not begun; or `claim-lost`"
        ),
    )
)]
pub(crate) async fn create(
    WithNewSession(request): WithNewSession<ArrivalWithSession>,
) -> Result<Response, Problem> {
    meet(request).await
}

/// Arrive at a cyclic barrier with an open session. It waits for the other parties. A repetition is
/// safe if the request names the generation.
#[utoipa::path(
    put,
    path = "/cyclic-barriers/{name}/parties/{session}",
    operation_id = "arriveAtCyclicBarrier",
    tag = "barriers",
    params(
        (
            "name" = String,
            Path,
            description = "Its name; a slash in it is written %2F",
            example = "step"
        ),
        ("session" = String, Path, description = "An open session"),
        IfLock,
    ),
    request_body = ArrivalRequest,
    responses(
        (
            status = 200,
            description = "All parties have arrived, and the next generation begins",
            body = Party
        ),
        (
            status = 202,
            description = "Parties are missing at the end of the wait; this party stays",
            body = Party
        ),
        (status = 404, description = "`session-not-found`"),
        (
            status = 409,
            description = "`barrier-mismatch`: another number of parties, or a generation that has \
                not begun; or `claim-lost`"
        ),
    )
)]
pub(crate) async fn arrive(
    WithOpenSession(request): WithOpenSession<ArrivalRequest>,
) -> Result<Response, Problem> {
    meet(request).await
}

async fn meet(request: Participation<ArrivalRequest>) -> Result<Response, Problem> {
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
    let generation = body.generation;
    let arrive = Arrive {
        prefix: barrier.prefix(),
        session: session.clone(),
        parties,
        generation,
    };
    let arrived = rest
        .unless_stopping(barrier::arrive(
            &rest.coordinator,
            caller.identity(),
            arrive,
            wait,
        ))
        .await?;
    let (revision, outcome) = arrived.map_err(Problem::from_write_error)?;
    let name = &barrier.name;
    let (state, lease, generation, arrived) = match outcome {
        WaitOutcome::Decided(ArriveOutcome::Tripped { generation }) => {
            // A session that belongs to this request has ended with the generation, or was never
            // opened.
            let lease = matches!(session, Session::Existing(_)).then(|| session.lease());
            (Phase::Ready, lease, generation, parties as usize)
        }
        WaitOutcome::Decided(ArriveOutcome::Waiting {
            party,
            generation,
            arrived,
            ..
        }) => (Phase::Entering, Some(party.lease), generation, arrived),
        WaitOutcome::Decided(ArriveOutcome::Mismatch { parties }) => {
            return Err(mismatch(&barrier, parties));
        }
        WaitOutcome::Decided(ArriveOutcome::NotYet { generation }) => {
            return Err(Problem::new(
                Kind::BarrierMismatch,
                format!("{name}: the current generation is {generation}"),
            ));
        }
        WaitOutcome::Decided(ArriveOutcome::NoSession(why)) => {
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
        &rest, &caller, &barrier, lease, round, revision,
    ))
}

/// Withdraw from a cyclic barrier. It removes a party that waits. A repetition is safe.
#[utoipa::path(
    delete,
    path = "/cyclic-barriers/{name}/parties/{session}",
    operation_id = "withdrawFromCyclicBarrier",
    tag = "barriers",
    params(
        ("name" = String, Path, description = "Its name", example = "step"),
        ("session" = String, Path, description = "The session"),
    ),
    responses((status = 204, description = "The session has no party at the barrier"))
)]
pub(crate) async fn withdraw(
    State(rest): State<Rest>,
    Call(
        caller,
        MemberPath {
            resource: barrier,
            session,
        },
    ): Call<MemberPath>,
) -> Result<Response, Problem> {
    let key = recipes::lock::contender_key(&parties_of(&barrier), session.lease());
    rest.handle()
        .run(caller.0, recipes::lock::Unlock { key, token: None })
        .await
        .map_err(Problem::from_write_error)?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

//! Documents and reads that double and cyclic barriers share. `double_barriers` and
//! `cyclic_barriers` have the operations of parties.

use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::RETRY_AFTER;
use axum::response::Response;
use bytes::Bytes;
use coordination::ReadAt;
use model::{Identity, LeaseId, Revision};
use recipes::barrier::{Round, cyclic_parties, generation_key, ready_key, waiters};
use recipes::names::SessionId;
use recipes::{Resource, ResourceKind};
use serde::Serialize;
use utoipa::ToSchema;

use crate::lists::{Item, list_of};
use crate::lock::by_creation;
use crate::lock::claim::QUEUED_RETRY_AFTER_S;
use crate::lock::holder::session_of;
use crate::problem::{Kind, Problem};
use crate::request::call::Call;
use crate::request::reply::reply;
use crate::request::resource::Named;
use crate::session::lifetime::Lifetime;
use crate::state::Rest;

/// Maximum number of sessions in the document of a barrier.
const SESSIONS_MAX: i64 = 1000;

/// State of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Phase {
    /// No party has arrived.
    Idle,
    /// Parties are missing.
    Entering,
    /// All parties have arrived.
    Ready,
    /// This party has left, and other parties have not.
    Leaving,
}

/// A party of a barrier.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Party {
    /// Name of the barrier.
    pub(crate) barrier: String,
    /// State of the round.
    pub(crate) state: Phase,
    /// Number of the round, counted from 1.
    pub(crate) generation: u64,
    /// Number of parties of the round.
    pub(crate) parties: u64,
    /// Number of parties that have arrived. In state `leaving`: number of parties that have not
    /// left.
    pub(crate) arrived: usize,
    /// Session of the party. Absent if this request opened the session, and it has ended with the
    /// round.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) session: Option<String>,
    /// Lifetime of the session.
    #[serde(flatten)]
    pub(crate) lifetime: Lifetime,
    /// Path of the barrier.
    pub(crate) resource: String,
    /// Store revision of this response.
    pub(crate) revision: i64,
}

/// State of a round for the response to one party.
pub(crate) struct RoundState {
    pub(crate) state: Phase,
    pub(crate) generation: u64,
    pub(crate) parties: u64,
    pub(crate) arrived: usize,
}

/// A barrier at which parties wait for each other.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct PartyBarrier {
    /// Its name, namespace and path.
    #[serde(flatten)]
    pub(crate) named: Named,
    /// State of the current round.
    pub(crate) state: Phase,
    /// Number of the current round, counted from 1. For a double barrier without parties: the last
    /// round, or 0.
    pub(crate) generation: u64,
    /// Number of parties of the round. Absent while no party has arrived.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples(3))]
    pub(crate) parties: Option<u64>,
    /// Number of parties that have arrived.
    #[schema(examples(1))]
    pub(crate) arrived: i64,
    /// Store revision of this response.
    pub(crate) revision: i64,
}

/// A barrier at which parties wait for each other, with the sessions of its parties.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct PartyBarrierState {
    /// The barrier.
    #[serde(flatten)]
    pub(crate) barrier: PartyBarrier,
    /// Sessions of the parties in the order of their arrival; at most 1000 of them.
    pub(crate) sessions: Vec<String>,
}

list_of!(
    list_double,
    "/double-barriers",
    "listDoubleBarriers",
    "barriers",
    DoubleBarriers,
    PartyBarrier
);
list_of!(
    list_cyclic,
    "/cyclic-barriers",
    "listCyclicBarriers",
    "barriers",
    CyclicBarriers,
    PartyBarrier
);

/// Get a double barrier. The response lists its parties.
#[utoipa::path(
    get,
    path = "/double-barriers/{name}",
    operation_id = "getDoubleBarrier",
    tag = "barriers",
    params((
        "name" = String,
        Path,
        description = "Its name; a slash in it is written %2F",
        example = "stage"
    )),
    responses((
        status = 200,
        description = "The barrier, with or without parties",
        body = PartyBarrierState
    ))
)]
pub(crate) async fn show_double(
    State(rest): State<Rest>,
    Call(caller, barrier): Call,
) -> Result<Response, Problem> {
    show(&rest, &caller, &barrier).await
}

/// Get a cyclic barrier. The response lists its parties.
#[utoipa::path(
    get,
    path = "/cyclic-barriers/{name}",
    operation_id = "getCyclicBarrier",
    tag = "barriers",
    params((
        "name" = String,
        Path,
        description = "Its name; a slash in it is written %2F",
        example = "step"
    )),
    responses((
        status = 200,
        description = "The barrier, with or without parties",
        body = PartyBarrierState
    ))
)]
pub(crate) async fn show_cyclic(
    State(rest): State<Rest>,
    Call(caller, barrier): Call,
) -> Result<Response, Problem> {
    show(&rest, &caller, &barrier).await
}

async fn show(rest: &Rest, caller: &Identity, barrier: &Resource) -> Result<Response, Problem> {
    let wait_queue = by_creation(&parties_of(barrier)).with_limit(SESSIONS_MAX);
    let read = rest
        .handle()
        .range(caller, wait_queue)
        .await
        .map_err(Problem::from_read_error)?;
    let found = PartyBarrier::read(
        rest.coordinator.at(caller, read.revision),
        barrier,
        read.count,
    )
    .await
    .map_err(Problem::from_read_error)?;
    let state = PartyBarrierState {
        barrier: found,
        sessions: read.kvs.iter().map(session_of).collect(),
    };
    Ok(reply(StatusCode::OK, read.revision, [], &state))
}

/// Prefix of the keys of a barrier's parties. The rest of each key is the session.
pub(crate) fn parties_of(barrier: &Resource) -> Bytes {
    if barrier.kind == ResourceKind::DoubleBarriers {
        waiters(&barrier.prefix())
    } else {
        cyclic_parties(&barrier.prefix())
    }
}

/// Checks the number of parties in a request.
pub(crate) fn check_parties(parties: Option<u32>) -> Result<u32, Problem> {
    let parties = parties.filter(|parties| *parties > 0);
    parties.ok_or_else(|| {
        Problem::invalid("parties must be at least 1: the number of parties of a round")
    })
}

/// The problem of a party that expects another number of parties than the others.
pub(crate) fn mismatch(barrier: &Resource, parties: u64) -> Problem {
    Problem::new(
        Kind::BarrierMismatch,
        format!(
            "{}: the other parties expect {parties} parties",
            barrier.name
        ),
    )
}

impl Party {
    /// The response to a party: 200 when all parties have arrived, else 202.
    pub(crate) fn respond(
        rest: &Rest,
        caller: &Identity,
        barrier: &Resource,
        session: Option<LeaseId>,
        round: RoundState,
        revision: Revision,
    ) -> Response {
        let RoundState {
            state,
            generation,
            parties,
            arrived,
        } = round;
        let party = Self {
            barrier: barrier.name.clone(),
            state,
            generation,
            parties,
            arrived,
            session: session.map(|lease| SessionId::from_lease(lease).to_string()),
            lifetime: session
                .map(|lease| Lifetime::from_lease(rest, caller, lease))
                .unwrap_or_default(),
            resource: barrier.url(),
            revision: revision.get(),
        };
        if state == Phase::Ready {
            return reply(StatusCode::OK, revision, [], &party);
        }
        reply(
            StatusCode::ACCEPTED,
            revision,
            [(RETRY_AFTER, QUEUED_RETRY_AFTER_S.to_owned())],
            &party,
        )
    }
}

impl PartyBarrier {
    /// The barrier at `revision`, with `arrived` parties.
    async fn read(at: ReadAt<'_>, barrier: &Resource, arrived: i64) -> Result<Self, node::Error> {
        let prefix = barrier.prefix();
        let (generation, parties, is_ready) = if barrier.kind == ResourceKind::DoubleBarriers {
            let known = at.key(barrier.record()).await?;
            let round = known.map_or_else(Round::default, |kv| Round::read(&kv.value));
            let ready = at.key(ready_key(&prefix)).await?;
            (round.generation, round.count, ready.is_some())
        } else {
            let known = at.key(generation_key(&prefix)).await?;
            let (generation, parties) = known
                .and_then(|kv| recipes::barrier::cycle(&kv.value))
                .unwrap_or((1, 0));
            (generation, parties, false)
        };
        let state = match (arrived, is_ready) {
            (0, _) => Phase::Idle,
            (_, false) => Phase::Entering,
            (_, true) => Phase::Ready,
        };
        let parties = Some(parties).filter(|parties| *parties > 0 && arrived > 0);
        Ok(Self {
            named: Named::new(barrier),
            state,
            generation,
            parties,
            arrived,
            revision: at.revision.get(),
        })
    }
}

impl Item for PartyBarrier {
    async fn read(at: ReadAt<'_>, resource: Resource) -> Result<Option<Self>, node::Error> {
        let arrived = at.count(parties_of(&resource)).await?;
        Self::read(at, &resource, arrived).await.map(Some)
    }
}

//! The document, the problems and the operations that cyclic barriers and latches share.

use std::time::Duration;

use axum::http::StatusCode;
use axum::response::Response;
use coordination::ReadAt;
use coordination::barrier::{self, PartyNames, Seen, Waited};
use model::{Identity, Revision};
use recipes::barrier::{AbortBarrier, Barrier, BarrierKeys, PARTIES_MAX, Refusal};
use recipes::session::OpenSession;
use recipes::{Resource, ResourceKind};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::lists::Item;
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::request::duration::ApiDuration;
use crate::request::reply::reply;
use crate::request::resource::Named;
use crate::state::Rest;

/// Longest TTL of a barrier.
const TTL_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

/// Maximum number of names of each list in the text of a timeout.
const NAMES_IN_DETAIL_MAX: usize = 10;

/// The abort of a cyclic barrier or a latch.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"reason": "the input is corrupt"}))]
pub(crate) struct BarrierAbortRequest {
    /// What the other clients are told. It is cut to 1024 bytes.
    #[schema(value_type = String)]
    reason: Option<String>,
    /// Time until the resource is deleted, if this request creates it: `1s` to `720h`. Default: it
    /// stays.
    ttl: Option<ApiDuration>,
}

/// A cyclic barrier or a latch.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct PartyBarrier {
    /// Its name, namespace and path.
    #[serde(flatten)]
    named: Named,
    /// Number of parties. Absent before the first arrival.
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u64>,
    /// Number of parties that have arrived in the current round, or at the latch.
    arrived: u64,
    /// The current round of a cyclic barrier, counted from 1. All earlier rounds have opened.
    #[serde(skip_serializing_if = "Option::is_none")]
    round: Option<u64>,
    /// Whether a latch is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    open: Option<bool>,
    /// The reason, if an abort has broken it.
    #[serde(skip_serializing_if = "Option::is_none")]
    abort_reason: Option<String>,
    /// Up to 100 parties that have arrived. Only in a GET of one resource without `wait`.
    #[serde(skip_serializing_if = "Option::is_none")]
    arrived_parties: Option<Vec<String>>,
    /// Up to 100 parties of the round before that are missing. Only beside `arrived_parties`.
    #[serde(skip_serializing_if = "Option::is_none")]
    missing_parties: Option<Vec<String>>,
    /// Store revision of its creation. Absent if it does not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    create_revision: Option<i64>,
    /// Store revision of this response.
    revision: i64,
}

impl PartyBarrier {
    fn new(resource: &Resource, barrier: Option<&Barrier>, revision: Revision) -> Self {
        let is_latch = resource.kind == ResourceKind::Latches;
        let round = barrier.map_or(1, |barrier| barrier.round);
        let count = barrier.map_or(0, |barrier| barrier.count);
        let is_open = is_latch && round > 1;
        // An open latch has no further round, which an abort could break.
        let unfinished = barrier.filter(|_| !is_open);
        Self {
            named: Named::new(resource),
            count: (count > 0).then_some(count),
            arrived: unfinished.map_or(count, |barrier| barrier.arrived),
            round: (!is_latch).then_some(round),
            open: is_latch.then_some(is_open),
            abort_reason: unfinished.and_then(|barrier| barrier.abort_reason.clone()),
            arrived_parties: None,
            missing_parties: None,
            create_revision: barrier.map(|barrier| barrier.create_revision.get()),
            revision: revision.get(),
        }
    }
}

impl Item for PartyBarrier {
    async fn read(at: ReadAt<'_>, resource: Resource) -> Result<Option<Self>, node::Error> {
        let prefix = resource.meta();
        let barrier = at.key(BarrierKeys(&prefix).barrier()).await?;
        let progress = at.key(BarrierKeys(&prefix).progress()).await?;
        let barrier = Barrier::parse(barrier.as_ref(), progress.as_ref());
        Ok(barrier.map(|barrier| Self::new(&resource, Some(&barrier), at.revision)))
    }
}

/// Responds with the state and the names of the parties.
pub(super) async fn show(
    rest: &Rest,
    caller: &Identity,
    resource: &Resource,
) -> Result<Response, Problem> {
    let seen = barrier::read(&rest.coordinator, caller, resource.meta())
        .await
        .map_err(Problem::from_read_error)?;
    let mut state = PartyBarrier::new(resource, seen.barrier.as_ref(), seen.revision);
    let names = barrier::party_names(&rest.coordinator, caller, &seen, state.round.unwrap_or(1))
        .await
        .map_err(Problem::from_read_error)?;
    state.arrived_parties = Some(names.arrived);
    state.missing_parties = Some(names.missing);
    Ok(reply(StatusCode::OK, seen.revision, [], &state))
}

/// Aborts a cyclic barrier or a latch.
pub(super) async fn abort(
    rest: &Rest,
    caller: Identity,
    resource: &Resource,
    request: BarrierAbortRequest,
) -> Result<Response, Problem> {
    let missing = || Problem::invalid("reason is required: it tells the others why they fail");
    let abort = AbortBarrier {
        prefix: resource.meta(),
        reason: request.reason.ok_or_else(missing)?,
        ttl: lease(rest, request.ttl)?,
    };
    let aborted = rest.handle().run(caller, abort).await;
    let (revision, outcome) = aborted.map_err(Problem::from_write_error)?;
    let barrier = outcome.map_err(|refusal| refused(resource, None, refusal))?;
    Ok(success(resource, Some(&barrier), revision))
}

/// Refuses an absent barrier whose name belongs to another kind. Otherwise a wait would pass at
/// once, and an abort would reach nobody.
pub(super) async fn check_kind(
    rest: &Rest,
    caller: &Identity,
    resource: &Resource,
) -> Result<(), Problem> {
    let other = barrier::other_kind(&rest.coordinator, caller, resource).await;
    let advice = match other.map_err(Problem::from_read_error)? {
        None => return Ok(()),
        Some(ResourceKind::Latches) => {
            "a latch: use `quorate latch`, an SDK's latch, or /v1/latches"
        }
        Some(ResourceKind::CyclicBarriers) => {
            "a cyclic barrier, where only its parties wait: use `quorate barrier arrive`, an SDK's \
             cyclic barrier, or /v1/cyclic-barriers"
        }
        Some(_) => "a gate, which cannot be aborted: open it with `quorate barrier release`",
    };
    let detail = format!(
        "{} is {advice}. If you mean another barrier, rename it",
        resource.name
    );
    Err(Problem::new(Kind::BarrierMismatch, detail))
}

/// Checks the field `count`.
pub(super) fn check_count(count: Option<u32>) -> Result<u32, Problem> {
    let count = count.filter(|count| (1..=PARTIES_MAX).contains(count));
    count.ok_or_else(|| Problem::invalid(format!("count must be between 1 and {PARTIES_MAX}")))
}

/// The lease for the field `ttl`, rounded up to whole seconds.
pub(super) fn lease(rest: &Rest, ttl: Option<ApiDuration>) -> Result<Option<OpenSession>, Problem> {
    let Some(ttl) = ttl else { return Ok(None) };
    let ttl = ttl.within("ttl", Duration::from_secs(1), TTL_MAX)?;
    let seconds = ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0);
    let lease = rest.handle().leases().new_lease(seconds.cast_signed());
    lease.map(Some).map_err(Problem::from_write_error)
}

/// The response to a wait. Only an opening is a success.
pub(super) fn respond(
    resource: &Resource,
    sent_count: Option<u32>,
    waited: Waited,
) -> Result<Response, Problem> {
    match waited {
        Waited::Open(seen) => Ok(success(resource, seen.barrier.as_ref(), seen.revision)),
        Waited::Timeout(seen, names) => Err(timeout(resource, &seen, names)),
        Waited::Refused(refusal) => Err(refused(resource, sent_count, refusal)),
    }
}

pub(super) fn success(resource: &Resource, barrier: Option<&Barrier>, at: Revision) -> Response {
    let state = PartyBarrier::new(resource, barrier, at);
    reply(StatusCode::OK, at, [], &state)
}

/// The problem for a refusal. `sent_count` is the count in the request, if it is an arrival.
pub(super) fn refused(resource: &Resource, sent_count: Option<u32>, refusal: Refusal) -> Problem {
    let name = &resource.name;
    match refusal {
        Refusal::Broken(reason) => {
            Problem::new(Kind::BarrierBroken, format!("{name} was aborted: {reason}"))
        }
        Refusal::Full(Barrier { count, .. }) => Problem::new(
            Kind::BarrierFull,
            format!(
                "{name} already has its {count} parties, and this is none of them: keep a party's \
                 name after a restart, and use a new barrier for each run"
            ),
        ),
        Refusal::Mismatch {
            count,
            round,
            latest_round,
        } => {
            let detail = match sent_count {
                Some(sent) if u64::from(sent) != count => format!(
                    "{name} has the count {count}, not {sent}: send the same count as the other \
                     parties, or use a new name for a new run"
                ),
                _ if latest_round == 0 => format!(
                    "this party has not arrived at {name} yet, or the barrier has expired or was \
                     deleted: begin with round 1"
                ),
                _ => format!(
                    "{name} is in round {round}, and this party has reached round {latest_round}: \
                     continue from there (round 2 is a double barrier's leave), or use a new name \
                     for a new run"
                ),
            };
            Problem::new(Kind::BarrierMismatch, detail).with(ProblemExtensions {
                latest_round: Some(latest_round),
                ..ProblemExtensions::default()
            })
        }
        Refusal::Gone => Problem::new(
            Kind::BarrierNotFound,
            format!("{name} has expired, or was deleted"),
        ),
        Refusal::LeaseConflict => Problem::new(
            Kind::NotReady,
            "the random id of the lease for ttl is in use; nothing was written",
        ),
    }
}

fn timeout(resource: &Resource, seen: &Seen, names: PartyNames) -> Problem {
    let state = PartyBarrier::new(resource, seen.barrier.as_ref(), seen.revision);
    let arrived = state.arrived;
    let detail = match state.count {
        Some(count) => format!(
            "{arrived} of {count} arrived{}{}",
            listed(": ", &names.arrived, arrived),
            listed("; missing: ", &names.missing, count.saturating_sub(arrived)),
        ),
        None => "no party has arrived".to_owned(),
    };
    let problem = Problem::new(Kind::WaitTimeout, detail).seen_at(seen.revision);
    problem.with(ProblemExtensions {
        create_revision: state.create_revision,
        count: state.count,
        arrived: Some(arrived),
        arrived_parties: Some(names.arrived),
        missing_parties: Some(names.missing),
        ..ProblemExtensions::default()
    })
}

/// The first of `total` names after `label`; nothing if no name is known.
fn listed(label: &str, names: &[String], total: u64) -> String {
    let shown = &names[..names.len().min(NAMES_IN_DETAIL_MAX)];
    match total.saturating_sub(shown.len() as u64) {
        _ if shown.is_empty() => String::new(),
        0 => format!("{label}{}", shown.join(", ")),
        more => format!("{label}{} and {more} more", shown.join(", ")),
    }
}

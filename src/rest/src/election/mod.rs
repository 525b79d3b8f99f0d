//! Implements elections: campaigning, looking up the leader, proclaiming a value, and resigning.
//! The routes are declared in `routes`.
//!
//! Like a claim on a lock, a candidacy has an ID, so a retry gets the same position and fencing
//! token. If a client disconnects while it's waiting, the candidacy is only withdrawn if that
//! request created it.
//!
//! The oldest candidate is the leader. We use the same key layout as etcd, so etcd clients can take
//! part too.

pub(crate) mod candidate;
pub(crate) mod events;
mod repeat;
pub(crate) mod routes;

use std::time::Duration;

use axum::body::Body;
use axum::http::header::ETAG;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use coordination::ReadAt;
use coordination::election::{self, CampaignRequest};
use model::{Identity, KeyRange, KeyValue, Revision};
use recipes::Resource;
use recipes::election::{Proclaim, ProclaimOutcome, ValueMetadata};
use recipes::lock::{Suffix, Unlock, UnlockOutcome};
use rest_model::{ApiDuration, Named};
use serde::Serialize;
use utoipa::ToSchema;

use crate::election::candidate::{CONTENT_TYPE_BYTES_MAX, Candidacy, Candidate, Leader};
use crate::election::repeat::Repeat;
use crate::events::wait_queue_front::WaitQueueFront;
use crate::lists::Item;
use crate::lock::by_creation;
use crate::lock::claim::force::{force, permit_unforced};
use crate::lock::claim::{
    Renewal, claim_response, claim_status, nothing_released, poll, refusal, tag_of, token_in,
    waiting,
};
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::request::caller::Caller;
use crate::request::conditions::Tags;
use crate::request::page::PageSize;
use crate::request::path::ClaimPath;
use crate::request::reply::reply;
use crate::request::value::InputEncoding;
use crate::request::wait::NEEDS_KEEPALIVES;
use crate::request::{body, wait};
use crate::session::new_session::bodies;
use crate::session::participation::Participation;
use crate::state::Rest;

/// The maximum number of candidates listed in an election document.
const CANDIDATES_MAX: usize = 1000;

bodies! {
    /// A request to campaign, or to stay in the election.
    #[schema(example = json!({"ttl": "30s", "value": "10.0.0.7:8080", "wait": "10s"}))]
    CandidateRequest with ttl name labels,
    /// A request to open a new session and campaign with it.
    #[schema(example = json!({"ttl": "30s", "value": "10.0.0.7:8080", "wait": "10s"}))]
    CandidateWithSession,
    {
        /// The value other clients will see while this candidate is the leader, such as its
        /// address. Repeating the request can't change the value of an existing candidacy. Empty
        /// by default.
        value: Option<String>,
        /// How `value` is encoded. Defaults to `utf8`.
        encoding: Option<InputEncoding>,
        /// The media type of `value`, up to 256 bytes.
        content_type: Option<String>,
        /// How long to wait to be elected, up to `10m`. Defaults to `0s`, which returns
        /// immediately. A `PUT` with a `ttl` waits for at most a third of it.
        wait: Option<ApiDuration>,
        /// Set to `true` to stay in line if you haven't been elected when `wait` runs out, in which
        /// case the request returns 202. Otherwise, the candidacy is withdrawn and the request
        /// returns 409. A `PUT` with a `ttl` and a `wait` always stays in line.
        keep_position: Option<bool>,
    }
}

/// An election, which picks one leader from a set of candidates.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Election {
    /// The election's name, namespace, and path.
    #[serde(flatten)]
    pub(crate) named: Named,
    /// The current leader, or `null` if there isn't one.
    pub(crate) leader: Option<Leader>,
    /// The total number of waiting candidates.
    #[schema(examples(1))]
    pub(crate) waiting: usize,
    /// The name that etcd clients use for this election, as in `etcdctl elect <etcd_prefix>`.
    #[schema(examples("/default/elections/shards"))]
    pub(crate) etcd_prefix: String,
    /// The store revision of this response.
    pub(crate) revision: i64,
}

/// An election, including the candidates waiting in line.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ElectionState {
    /// A summary of the election.
    #[serde(flatten)]
    pub(crate) election: Election,
    /// The waiting candidates, starting with the next in line. Limited to 1,000 entries, or fewer
    /// if their values are large.
    pub(crate) candidates: Vec<Candidate>,
}

/// Creates a candidacy or finds the existing one, and waits for it to become the leader.
pub(crate) async fn campaign(
    request: Participation<CandidateRequest>,
    suffix: Suffix,
) -> Result<Response, Problem> {
    let Participation {
        rest,
        caller,
        resource: election,
        session,
        body,
    } = request;
    let CandidateRequest {
        value,
        encoding,
        content_type,
        wait,
        keep_position,
        ..
    } = body;
    let renewal = Renewal::of(&session);
    let (wait, stays_in_line) = waiting(&session, wait, keep_position)?;
    wait::reserve(&rest, wait)?;
    let encoding = encoding.unwrap_or_default();
    let value = value.map(|value| encoding.read(value)).transpose()?;
    let content_type = content_type.map(check_content_type).transpose()?;
    let prefix = election.prefix();
    let identity = caller.identity();
    let repeat = Repeat {
        rest: &rest,
        caller: &caller,
        election: &election,
        // A leader that has changed its value must still be able to renew, even after a compaction.
        value: value.clone().filter(|_| renewal != Renewal::Repeats),
    };
    Box::pin(repeat.check_before(&session, suffix)).await?;
    let about = Some(about(&election, content_type));
    let request = CampaignRequest {
        prefix,
        session,
        suffix,
        value: value.unwrap_or_default(),
        about,
        wait,
        keep_position: stays_in_line,
    };
    let outcome = Box::pin(election::campaign(&rest.coordinator, identity, request)).await;
    let (status, claim) = match claim_status(outcome.map_err(Problem::from_write_error)?, renewal) {
        Ok(made) => made,
        Err(rejected) => {
            let problem = Box::pin(refusal(&rest, &caller, &election, rejected, renewal)).await;
            return Err(match problem.kind() {
                // The SDKs always set `keep_position`, and their users wouldn't be able to act
                // on this hint.
                Kind::LockHeld if keep_position.is_none() && renewal != Renewal::Repeats => {
                    problem.with_note("set `keep_position` to stay in line")
                }
                _ => problem,
            });
        }
    };
    Box::pin(repeat.check(&claim)).await?;
    let document = Candidacy::new(&rest, &caller, &election, &claim).await;
    Ok(claim_response(
        status,
        &claim,
        format!("{}/candidates", election.url()),
        &document,
    ))
}

/// Builds the metadata record that holds the value's media type, if it's known.
fn about(election: &Resource, media_type: Option<String>) -> ValueMetadata {
    ValueMetadata {
        prefix: election.meta(),
        value: media_type.unwrap_or_default().into(),
    }
}

fn check_content_type(media_type: String) -> Result<String, Problem> {
    if media_type.is_empty()
        || media_type.len() > CONTENT_TYPE_BYTES_MAX
        || media_type.chars().any(char::is_control)
    {
        return Err(Problem::invalid(format!(
            "`content_type` must be 1 to {CONTENT_TYPE_BYTES_MAX} bytes long and must not \
             contain control characters"
        )));
    }
    Ok(media_type)
}

/// Returns a candidacy. With `wait`, responds as soon as the candidate becomes the leader.
pub(crate) async fn show_candidacy(
    rest: Rest,
    caller: Caller,
    ClaimPath {
        resource: election,
        id,
        ..
    }: ClaimPath,
    wait: Duration,
) -> Result<Response, Problem> {
    let claim = poll(&rest, &caller, &election, id, None, wait)
        .await?
        .ok_or_else(|| {
            Problem::new(
                Kind::ClaimNotFound,
                format!(
                    "candidacy {id} not found in election {}; {NEEDS_KEEPALIVES}",
                    election.name
                ),
            )
        })?;
    let document = Candidacy::new(&rest, &caller, &election, &claim).await;
    if !claim.is_held() {
        return Ok(reply(StatusCode::OK, claim.revision, [], &document));
    }
    Ok(reply(
        StatusCode::OK,
        claim.revision,
        [(ETAG, tag_of(&claim))],
        &document,
    ))
}

pub(crate) async fn resign(
    rest: Rest,
    caller: Caller,
    of: ClaimPath,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let token = token_in(&headers)?;
    permit_unforced(&rest, &caller, &of).await?;
    let ClaimPath {
        resource: election,
        id,
        ..
    } = of;
    let key = election.claimable().record_key(id);
    match rest
        .handle()
        .run(caller.identity(), Unlock { key, token })
        .await
        .map_err(Problem::from_write_error)?
        .1
    {
        UnlockOutcome::Unlocked { .. } => Ok(StatusCode::NO_CONTENT.into_response()),
        UnlockOutcome::NotHeld => Box::pin(nothing_released(&rest, &caller, &election, id)).await,
        // We leave out the current fencing token because it could belong to a candidate that's
        // still waiting.
        UnlockOutcome::Stale { .. } => Err(not_leader(&election, None)),
    }
}

/// Removes a candidacy, whichever client it belongs to, and notifies its session.
pub(crate) async fn depose(
    rest: Rest,
    caller: Caller,
    of: ClaimPath,
    headers: HeaderMap,
    reason: Option<String>,
) -> Result<Response, Problem> {
    let election = of.resource.clone();
    match force(rest, caller, of, headers, reason).await {
        Err(problem) if problem.kind() == Kind::FencingTokenStale => {
            Err(not_leader(&election, None))
        }
        result => result,
    }
}

fn not_leader(election: &Resource, current: Option<Revision>) -> Problem {
    let detail = format!(
        "the fencing token doesn't match the current leader of {}; nothing was changed",
        election.name
    );
    let extensions = ProblemExtensions {
        current_token: current.map(Revision::get),
        ..ProblemExtensions::default()
    };
    Problem::new(Kind::NotLeader, detail).with(extensions)
}

/// Sets the leader's value to the request body.
pub(crate) async fn proclaim(
    rest: Rest,
    caller: Caller,
    election: Resource,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let term = Tags::required(&headers, "the leader's fencing token")?;
    let media_type = body::media_type(&headers)
        .map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    let media_type = media_type.map(check_content_type).transpose()?;
    let value = body::read_value(&rest, body).await?;
    let prefix = election.prefix();
    let proclaim = Proclaim {
        prefix,
        term,
        value,
        about: Some(about(&election, media_type)),
    };
    let (revision, outcome) = rest
        .handle()
        .run(caller.identity(), proclaim)
        .await
        .map_err(Problem::from_write_error)?;
    let kv = match outcome {
        ProclaimOutcome::Proclaimed { leader } => leader,
        ProclaimOutcome::NotLeader { leader } => {
            let current = leader.map(|kv| kv.create_revision);
            return Err(not_leader(&election, current).seen_at(revision));
        }
    };
    let leader = Leader::new(rest.coordinator.at(&caller, revision), &election, &kv).await;
    Ok(reply(
        StatusCode::OK,
        revision,
        [(ETAG, format!("\"{term}\""))],
        &leader,
    ))
}

pub(crate) async fn show(
    rest: Rest,
    caller: Caller,
    election: Resource,
) -> Result<Response, Problem> {
    rest.handle()
        .check_wait_queues(&caller, [&election.prefix()])
        .map_err(Problem::from_read_error)?;
    let keys = rest
        .coordinator
        .keys(&caller, KeyRange::prefix(election.prefix()))
        .await
        .map_err(Problem::from_read_error)?;
    let front = WaitQueueFront::default().first(&keys, 1 + CANDIDATES_MAX);
    let revision = keys.revision();
    let leader = match front.first() {
        Some(kv) => {
            Some(Leader::with_expiry(rest.coordinator.at(&caller, revision), &election, kv).await)
        }
        None => None,
    };
    let candidates = candidates(&rest, &caller, &election, &front).await;
    let state = ElectionState {
        election: Election::new(&election, leader, keys.len(), revision),
        candidates,
    };
    Ok(reply(StatusCode::OK, revision, [], &state))
}

/// Returns as many waiting candidates as fit in the document. `front` holds the election's oldest
/// keys, starting with the leader's.
pub(crate) async fn candidates(
    rest: &Rest,
    caller: &Identity,
    election: &Resource,
    front: &[&KeyValue],
) -> Vec<Candidate> {
    let mut candidates = Vec::new();
    let mut size = PageSize::default();
    for kv in front.iter().skip(1) {
        candidates.push(size.count(Candidate::new(&rest.coordinator, caller, election, kv).await));
        if size.is_full() {
            break;
        }
    }
    candidates
}

impl Election {
    /// Summarizes an election. The `candidates` count includes the leader.
    fn new(
        election: &Resource,
        leader: Option<Leader>,
        candidates: usize,
        revision: Revision,
    ) -> Self {
        Self {
            named: Named::new(election),
            leader,
            waiting: candidates.saturating_sub(1),
            etcd_prefix: election.etcd_name(),
            revision: revision.get(),
        }
    }
}

impl Item for Election {
    async fn read(
        at: ReadAt<'_>,
        _: &Rest,
        resource: Resource,
    ) -> Result<Option<Self>, node::Error> {
        let oldest = by_creation(&resource.prefix()).with_limit(1);
        let read = at.range(oldest).await?;
        let Some(kv) = read.kvs.first() else {
            return Ok(None);
        };
        let leader = Leader::new(at, &resource, kv).await;
        let count = usize::try_from(read.count).unwrap_or(0);
        Ok(Some(Self::new(&resource, Some(leader), count, at.revision)))
    }
}

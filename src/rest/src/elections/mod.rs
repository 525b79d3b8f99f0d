//! Elections: campaign, look up, proclaim, resign. `routes` declares the routes.
//!
//! A session has at most one candidacy in an election, so a repeated request finds the same place
//! and the same token. If a client disconnects while its request waits, the candidacy is withdrawn,
//! if this request made it. Plain elections have the keys of etcd, whose clients can take part: the
//! oldest candidate leads. Priority elections have other keys: a leader stays until it leaves, and
//! the candidate with the highest priority follows.

pub(crate) mod candidate;
pub(crate) mod events;
pub(crate) mod routes;

use std::iter::once;

use axum::body::Body;
use axum::http::header::ETAG;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use model::{Identity, KeyRange, RangeRequest, Revision};
use node::{CampaignRequest, ClaimOutcome, SessionRequest};
use recipes::names::SessionId;
use recipes::sync::{
    self, Announce, AnnounceOutcome, Nominate, Ranking, StepDown, StepDownOutcome,
};
use recipes::{Proclaim, ProclaimOutcome, Release, ReleaseOutcome, ResourceKind, ValueMetadata};
use serde::Serialize;
use utoipa::ToSchema;

use crate::claims::{made, placed, poll, tag_of, token_in};
use crate::elections::candidate::{
    CONTENT_TYPE_BYTES_MAX, Candidacy, Candidate, Leader, ranking, waiting_candidates,
};
use crate::lists::Item;
use crate::locks::by_creation;
use crate::problem::{Facts, Kind, Problem};
use crate::rendering::{bytes_of, render};
use crate::request::body;
use crate::request::caller::Caller;
use crate::request::conditions::Tags;
use crate::request::duration::Span;
use crate::request::page::PageSize;
use crate::request::path::MemberPath;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::request::resource::{Named, Resource};
use crate::request::value::InputEncoding;
use crate::request::wait;
use crate::sessions::new_session::bodies;
use crate::sessions::participation::Participation;
use crate::state::{ReadAt, Rest};

/// Maximum number of candidates in the document of an election.
const CANDIDATES_MAX: usize = 1000;

bodies! {
    /// A candidacy of an open session. All fields are optional.
    #[schema(example = json!({"value": "10.0.0.7:8080", "wait": "30s"}))]
    CandidateRequest,
    /// A candidacy of a new session. Only `ttl` is required.
    #[schema(example = json!({"ttl": "10s", "value": "10.0.0.7:8080", "wait": "30s"}))]
    NewCandidateRequest,
    {
        /// Value that the candidate proclaims when it leads. It replaces the value of an existing
        /// candidacy. Default empty.
        value: Option<String>,
        /// Encoding of `value`. Default `utf8`.
        encoding: Option<InputEncoding>,
        /// Media type of the value: at most 256 bytes.
        content_type: Option<String>,
        /// Longest wait for the leadership: up to `10m`. Default `0s`. The candidacy stays after
        /// the wait.
        wait: Option<Span>,
        /// Priority, only in a priority election. When the leader leaves, the candidate with the
        /// highest priority follows; among equals the oldest one. A higher priority never replaces
        /// a leader. Default 0.
        priority: Option<i32>,
    }
}

/// An election.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Election {
    /// Its name, namespace and path.
    #[serde(flatten)]
    pub(crate) named: Named,
    /// The leader; null without one.
    pub(crate) leader: Option<Leader>,
    /// Number of waiting candidates.
    #[schema(examples(1))]
    pub(crate) waiting: usize,
    /// Name of the election for etcd clients: `etcdctl elect <etcd_prefix>`. Absent for priority
    /// elections, which etcd does not have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) etcd_prefix: Option<String>,
    /// Store revision of this answer.
    pub(crate) revision: i64,
}

/// An election with its candidates.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ElectionState {
    /// The election.
    #[serde(flatten)]
    pub(crate) election: Election,
    /// Waiting candidates in the order in which they will lead; at most 1000 of them, and fewer if
    /// their values are large.
    pub(crate) candidates: Vec<Candidate>,
}

/// Makes a candidacy, or finds it, and waits for the leadership.
pub(crate) async fn campaign(
    request: Participation<CandidateRequest>,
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
        priority,
    } = body;
    let opens_session = matches!(session, SessionRequest::New { .. });
    let wait = wait::in_body(wait)?;
    let value = encoding
        .unwrap_or_default()
        .read(value.unwrap_or_default())?;
    let content_type = content_type.map(check_content_type).transpose()?;
    let prefix = election.prefix();
    let identity = caller.identity();
    rest.check_lines(&caller, once(&prefix))?;
    let outcome = if election.kind == ResourceKind::PriorityElections {
        let candidate = sync::Candidate {
            priority: priority.unwrap_or_default(),
            content_type,
            value,
        };
        let session = rest
            .handle
            .sessions()
            .of_request(session)
            .map_err(Problem::of_write)?;
        let nominate = Nominate {
            prefix,
            session,
            value: candidate.write(),
        };
        rest.unless_stopping(Box::pin(
            rest.handle.elections().nominate(identity, nominate, wait),
        ))
        .await?
    } else if priority.is_some() {
        let detail = "priority is only for /priority-elections/{name}; in a plain election the oldest candidate leads";
        return Err(Problem::invalid(detail));
    } else {
        let about = Some(about(&election, content_type));
        let request = CampaignRequest {
            prefix,
            session,
            value,
            about,
            wait,
            keep_place: true,
        };
        rest.unless_stopping(rest.handle.elections().campaign(identity, request))
            .await?
    };
    let (status, claim) = match made(outcome.map_err(Problem::of_write)?, opens_session) {
        Ok(made) => made,
        Err(ClaimOutcome::SessionNotFound) => {
            return Err(Problem::new(
                Kind::SessionNotFound,
                "there is no such session",
            ));
        }
        Err(ClaimOutcome::Lost) => return Err(lost(&election)),
        Err(refused) => unreachable!("a candidacy is never refused: {refused:?}"),
    };
    let document = Candidacy::of(&rest, &caller, &election, &claim).await;
    Ok(placed(
        status,
        &claim,
        format!("{}/candidates", election.url()),
        &document,
    ))
}

fn lost(election: &Resource) -> Problem {
    let detail = format!(
        "{}: the session has ended, or another request withdrew the candidacy",
        election.name
    );
    Problem::new(Kind::ClaimLost, detail)
}

/// The record with the media type of a value, if that is known.
fn about(election: &Resource, media_type: Option<String>) -> ValueMetadata {
    ValueMetadata {
        prefix: election.meta(),
        value: media_type.unwrap_or_default().into(),
    }
}

/// Checks a media type.
fn check_content_type(media_type: String) -> Result<String, Problem> {
    if media_type.is_empty()
        || media_type.len() > CONTENT_TYPE_BYTES_MAX
        || media_type.chars().any(char::is_control)
    {
        return Err(Problem::invalid(format!(
            "a content type has 1 to {CONTENT_TYPE_BYTES_MAX} bytes and no control characters"
        )));
    }
    Ok(media_type)
}

/// Shows a candidacy. With `wait` it answers as soon as the candidate leads.
pub(crate) async fn show_candidacy(
    rest: Rest,
    caller: Caller,
    MemberPath {
        resource: election,
        session,
    }: MemberPath,
    mut query: Query,
) -> Result<Response, Problem> {
    let wait = wait::in_query(&mut query)?;
    query.finish()?;
    let claim = poll(&rest, &caller, &election, session, None, wait)
        .await?
        .ok_or_else(|| {
            Problem::new(
                Kind::ClaimNotFound,
                format!("session {session} is not a candidate of {}", election.name),
            )
        })?;
    let document = Candidacy::of(&rest, &caller, &election, &claim).await;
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

/// Ends a candidacy.
pub(crate) async fn resign(
    rest: Rest,
    caller: Caller,
    of: MemberPath,
    query: Query,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let token = token_in(&headers)?;
    if of.resource.kind == ResourceKind::PriorityElections {
        return step_down(&rest, &caller, of, query, token).await;
    }
    query.finish()?;
    let MemberPath {
        resource: election,
        session,
    } = of;
    let key = election.claimable().record_key(session.lease());
    match rest
        .handle
        .run(caller.identity(), Release { key, token })
        .await
        .map_err(Problem::of_write)?
        .1
    {
        ReleaseOutcome::Released { .. } | ReleaseOutcome::NotHeld => {
            Ok(StatusCode::NO_CONTENT.into_response())
        }
        // The answer has no current token, because it may be that of a waiting candidate.
        ReleaseOutcome::Stale { .. } => Err(not_leader(&election, None)),
    }
}

/// The same in a priority election, where a leader can name its successor.
async fn step_down(
    rest: &Rest,
    caller: &Caller,
    MemberPath {
        resource: election,
        session,
    }: MemberPath,
    mut query: Query,
    term: Option<Revision>,
) -> Result<Response, Problem> {
    let successor = query
        .text("transfer_to")?
        .map(|id| SessionId::parse(&id))
        .transpose()?;
    query.finish()?;
    let (prefix, lease, successor) = (
        election.prefix(),
        session.lease(),
        successor.map(SessionId::lease),
    );
    rest.check_lines(caller, once(&prefix))?;
    let left = rest
        .handle
        .run(
            caller.identity(),
            StepDown {
                prefix,
                lease,
                term,
                successor,
            },
        )
        .await;
    match left.map_err(Problem::of_write)?.1 {
        StepDownOutcome::Gone | StepDownOutcome::NotStanding => {
            Ok(StatusCode::NO_CONTENT.into_response())
        }
        StepDownOutcome::NotLeader { term } => Err(not_leader(&election, term)),
        StepDownOutcome::NoSuccessor => {
            let detail = format!(
                "{}: the session in transfer_to is not a candidate",
                election.name
            );
            Err(Problem::new(Kind::ClaimNotFound, detail))
        }
    }
}

fn not_leader(election: &Resource, current: Option<Revision>) -> Problem {
    let detail = format!(
        "{}: the session does not lead under this token; nothing was changed",
        election.name
    );
    let facts = Facts {
        current_token: current.map(Revision::get),
        ..Facts::default()
    };
    Problem::new(Kind::NotLeader, detail).with(facts)
}

/// Proclaims the body as the leader's value.
pub(crate) async fn proclaim(
    rest: Rest,
    caller: Caller,
    election: Resource,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let term = Tags::required(&headers, "the leader's token")?;
    let media_type = body::media_type(&headers)
        .map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    let media_type = media_type.map(check_content_type).transpose()?;
    let value = body::read(
        body,
        rest.handle.config().request_bytes_max,
        Kind::ValueTooLarge,
    )
    .await?;
    let prefix = election.prefix();
    rest.check_lines(&caller, once(&prefix))?;
    let (revision, proclaimed) = if election.kind == ResourceKind::PriorityElections {
        let announced_value = sync::Candidate {
            content_type: media_type,
            value,
            ..sync::Candidate::default()
        };
        let announced = rest
            .handle
            .run(
                caller.identity(),
                Announce::new(&prefix, term, announced_value.write()),
            )
            .await;
        match announced.map_err(Problem::of_write)? {
            (revision, AnnounceOutcome::Announced { leader }) => (revision, Ok(leader)),
            (revision, AnnounceOutcome::NotLeader { term }) => (revision, Err(term)),
        }
    } else {
        let proclaim = Proclaim {
            prefix,
            term,
            value,
            about: Some(about(&election, media_type)),
        };
        match rest
            .handle
            .run(caller.identity(), proclaim)
            .await
            .map_err(Problem::of_write)?
        {
            (revision, ProclaimOutcome::Proclaimed { leader }) => (revision, Ok(leader)),
            (revision, ProclaimOutcome::NotLeader { leader }) => {
                (revision, Err(leader.map(|kv| kv.create_revision)))
            }
        }
    };
    let kv = proclaimed.map_err(|current| not_leader(&election, current).seen_at(revision))?;
    let ranking = Ranking {
        term: Some(term),
        ..ranking(&election, once(&kv))
    };
    let leader = Leader::of(rest.at(&caller, revision), &election, &ranking).await;
    Ok(reply(
        StatusCode::OK,
        revision,
        [(ETAG, format!("\"{term}\""))],
        &leader,
    ))
}

/// Shows an election with its leader and its candidates.
pub(crate) async fn show(
    rest: Rest,
    caller: Caller,
    election: Resource,
) -> Result<Response, Problem> {
    rest.check_lines(&caller, once(&election.prefix()))?;
    let keys = rest
        .handle
        .keys(&caller, KeyRange::prefix(election.prefix()))
        .await
        .map_err(Problem::of_read)?;
    let ranking = render(bytes_of(keys.iter()), || ranking(&election, keys.iter()));
    let revision = keys.revision();
    let life = Leader::life(&rest, &ranking).await;
    let mut shown = Election::of(rest.at(&caller, revision), &election, &ranking).await;
    shown.leader = shown.leader.map(|leader| leader.with_life(life));
    let candidates = candidates(&rest, &caller, &election, &ranking).await;
    let state = ElectionState {
        election: shown,
        candidates,
    };
    Ok(reply(StatusCode::OK, revision, [], &state))
}

/// The waiting candidates for a document, up to its limit.
pub(crate) async fn candidates(
    rest: &Rest,
    caller: &Identity,
    election: &Resource,
    ranking: &Ranking,
) -> Vec<Candidate> {
    let mut candidates = Vec::new();
    let mut size = PageSize::default();
    for kv in waiting_candidates(ranking).iter().take(CANDIDATES_MAX) {
        candidates.push(size.count(Candidate::of(rest, caller, election, kv).await));
        if size.is_full() {
            break;
        }
    }
    candidates
}

impl Election {
    async fn of(at: ReadAt<'_>, election: &Resource, ranking: &Ranking) -> Self {
        Self {
            named: election.named(),
            leader: Leader::of(at, election, ranking).await,
            waiting: waiting_candidates(ranking).len(),
            etcd_prefix: (election.kind == ResourceKind::Elections).then(|| election.etcd_name()),
            revision: at.revision.get(),
        }
    }
}

impl Item for Election {
    async fn read(at: ReadAt<'_>, resource: Resource) -> Result<Option<Self>, node::Error> {
        // The oldest key and the number of keys describe a plain election.
        let prefix = resource.prefix();
        let is_plain = resource.kind == ResourceKind::Elections;
        let range = if is_plain {
            by_creation(&prefix).with_limit(1)
        } else {
            RangeRequest::new(KeyRange::prefix(prefix))
        };
        let read = at.range(range).await?;
        let ranking = ranking(&resource, read.kvs.iter());
        if ranking.line.is_empty() {
            return Ok(None);
        }
        let mut election = Self::of(at, &resource, &ranking).await;
        election.waiting += usize::try_from(read.count)
            .unwrap_or(0)
            .saturating_sub(read.kvs.len());
        Ok(Some(election))
    }
}

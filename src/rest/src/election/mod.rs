//! Elections: campaign, look up, proclaim, resign. `routes` declares the routes.
//!
//! A session has at most one candidacy in an election, so a repeated request finds the same
//! position and the same token. If a client disconnects while its request waits, the candidacy is
//! withdrawn, if this request made it. Elections have the keys of etcd, whose clients can take
//! part: the oldest candidate leads.

pub(crate) mod candidate;
pub(crate) mod events;
pub(crate) mod routes;

use std::iter::once;

use axum::body::Body;
use axum::http::header::ETAG;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use model::{Identity, KeyRange, KeyValue, Revision};
use node::{CampaignRequest, ClaimOutcome, SessionRequest};
use recipes::{Proclaim, ProclaimOutcome, Release, ReleaseOutcome, ValueMetadata};
use serde::Serialize;
use utoipa::ToSchema;

use crate::election::candidate::{CONTENT_TYPE_BYTES_MAX, Candidacy, Candidate, Leader};
use crate::events::queue_front::QueueFront;
use crate::lists::Item;
use crate::lock::by_creation;
use crate::lock::claim::{claim_response, claim_status, poll, tag_of, token_in};
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::request::body;
use crate::request::caller::Caller;
use crate::request::conditions::Tags;
use crate::request::duration::ApiDuration;
use crate::request::page::PageSize;
use crate::request::path::MemberPath;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::request::resource::{Named, Resource};
use crate::request::value::InputEncoding;
use crate::request::wait;
use crate::session::new_session::bodies;
use crate::session::participation::Participation;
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
        wait: Option<ApiDuration>,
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
    /// Name of the election for etcd clients: `etcdctl elect <etcd_prefix>`.
    #[schema(examples("/default/elections/scheduler"))]
    pub(crate) etcd_prefix: String,
    /// Store revision of this response.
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
    } = body;
    let opens_session = matches!(session, SessionRequest::New { .. });
    let wait = wait::in_body(wait)?;
    let value = encoding
        .unwrap_or_default()
        .read(value.unwrap_or_default())?;
    let content_type = content_type.map(check_content_type).transpose()?;
    let prefix = election.prefix();
    let identity = caller.identity();
    rest.check_wait_queues(&caller, once(&prefix))?;

    let about = Some(about(&election, content_type));
    let request = CampaignRequest {
        prefix,
        session,
        value,
        about,
        wait,
        keep_position: true,
    };
    let outcome = rest
        .unless_stopping(rest.handle.elections().campaign(identity, request))
        .await?;
    let (status, claim) = match claim_status(outcome.map_err(Problem::of_write)?, opens_session) {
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
    Ok(claim_response(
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

/// Shows a candidacy. With `wait` it responds as soon as the candidate leads.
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
        // The response has no current token, because it may be that of a waiting candidate.
        ReleaseOutcome::Stale { .. } => Err(not_leader(&election, None)),
    }
}

fn not_leader(election: &Resource, current: Option<Revision>) -> Problem {
    let detail = format!(
        "{}: the session does not lead under this token; nothing was changed",
        election.name
    );
    let extensions = ProblemExtensions {
        current_token: current.map(Revision::get),
        ..ProblemExtensions::default()
    };
    Problem::new(Kind::NotLeader, detail).with(extensions)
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
    let value = body::read_value(&rest, body).await?;
    let prefix = election.prefix();
    rest.check_wait_queues(&caller, once(&prefix))?;
    let proclaim = Proclaim {
        prefix,
        term,
        value,
        about: Some(about(&election, media_type)),
    };
    let (revision, outcome) = rest
        .handle
        .run(caller.identity(), proclaim)
        .await
        .map_err(Problem::of_write)?;
    let kv = match outcome {
        ProclaimOutcome::Proclaimed { leader } => leader,
        ProclaimOutcome::NotLeader { leader } => {
            let current = leader.map(|kv| kv.create_revision);
            return Err(not_leader(&election, current).seen_at(revision));
        }
    };
    let leader = Leader::of(rest.at(&caller, revision), &election, &kv).await;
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
    rest.check_wait_queues(&caller, once(&election.prefix()))?;
    let keys = rest
        .handle
        .keys(&caller, KeyRange::prefix(election.prefix()))
        .await
        .map_err(Problem::of_read)?;
    let front = QueueFront::default().first(&keys, 1 + CANDIDATES_MAX);
    let revision = keys.revision();
    let leader = match front.first() {
        Some(kv) => Some(Leader::with_expiry(rest.at(&caller, revision), &election, kv).await),
        None => None,
    };
    let candidates = candidates(&rest, &caller, &election, &front).await;
    let state = ElectionState {
        election: Election::new(&election, leader, keys.len(), revision),
        candidates,
    };
    Ok(reply(StatusCode::OK, revision, [], &state))
}

/// The waiting candidates for a document, up to its limit. `front` has the oldest keys of the
/// election, the leader first.
pub(crate) async fn candidates(
    rest: &Rest,
    caller: &Identity,
    election: &Resource,
    front: &[&KeyValue],
) -> Vec<Candidate> {
    let mut candidates = Vec::new();
    let mut size = PageSize::default();
    for kv in front.iter().skip(1) {
        candidates.push(size.count(Candidate::of(rest, caller, election, kv).await));
        if size.is_full() {
            break;
        }
    }
    candidates
}

impl Election {
    /// `candidates` includes the leader.
    fn new(
        election: &Resource,
        leader: Option<Leader>,
        candidates: usize,
        revision: Revision,
    ) -> Self {
        Self {
            named: election.named(),
            leader,
            waiting: candidates.saturating_sub(1),
            etcd_prefix: election.etcd_name(),
            revision: revision.get(),
        }
    }
}

impl Item for Election {
    async fn read(at: ReadAt<'_>, resource: Resource) -> Result<Option<Self>, node::Error> {
        let oldest = by_creation(&resource.prefix()).with_limit(1);
        let read = at.range(oldest).await?;
        let Some(kv) = read.kvs.first() else {
            return Ok(None);
        };
        let leader = Leader::of(at, &resource, kv).await;
        let count = usize::try_from(read.count).unwrap_or(0);
        Ok(Some(Self::new(&resource, Some(leader), count, at.revision)))
    }
}

//! Documents of candidates and leaders, for plain and for priority elections.

use std::iter::once;

use bytes::Bytes;
use model::{Identity, KeyValue};
use node::Claim;
use recipes::ResourceKind;
use recipes::names::SessionId;
use recipes::sync::{self, Ranking};
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use crate::locks::holder::{name_of_session, session_of};
use crate::problem::documents::Mode;
use crate::rendering::{bytes_of, render};
use crate::request::duration::Span;
use crate::request::resource::Resource;
use crate::request::timestamp::Timestamp;
use crate::request::value::{Encoding, RequestedEncoding};
use crate::sessions::record::{Lifetime, expires_in};
use crate::state::{ReadAt, Rest};

/// Longest media type of a value, in bytes.
pub(crate) const CONTENT_TYPE_BYTES_MAX: usize = 256;

/// A candidate.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct Candidate {
    /// Its session. For a candidacy that was not made over this API: the last part of its key.
    #[schema(examples("694d805f7877a227"))]
    pub(crate) session: String,
    /// The name of its session, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    /// Value that it proclaims when it leads.
    #[schema(value_type = String, examples("10.0.0.8:8080"))]
    pub(crate) value: Value,
    /// Encoding of the value.
    pub(crate) encoding: Encoding,
    /// Media type of the value, if it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) content_type: Option<String>,
    /// Its priority in a priority election.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) priority: Option<i32>,
}

/// The leader of an election.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct Leader {
    /// The candidate.
    #[serde(flatten)]
    pub(crate) candidate: Candidate,
    /// Its fencing token: it rises with every change of the leader.
    #[schema(examples(18430))]
    pub(crate) token: i64,
    /// Start of its leadership. May be absent after a restart of the answering member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) since: Option<Timestamp>,
    /// Time until its session expires without another keepalive. Not in lists and events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expires_in: Option<Span>,
}

/// Candidacy of a session.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "election": "shards", "state": "leader", "token": 18430, "session": "694d805f7877a227", "ttl": "10s", "keepalive_interval": "3.333s",
    "client_deadline": "6.666s", "etcd_key": "/default/elections/shards/694d805f7877a227", "resource": "/v1/elections/shards", "revision": 18430
}))]
pub(crate) struct Candidacy {
    /// Name of the election.
    pub(crate) election: String,
    /// State of the candidate.
    pub(crate) state: CandidateState,
    /// Fencing token of a leader. It rises with every change of the leader. Send it to the systems
    /// that the leader changes, which must refuse lower tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<i64>,
    /// The same token with a signature (a compact JWS). Verify it with the keys at
    /// `/.well-known/jwks.json`. Only for a leader, from members with a key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token_jws: Option<String>,
    /// Place among the waiting candidates. 1 is the next leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) position: Option<usize>,
    /// Leader, while this candidate waits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) leader: Option<Leader>,
    /// Session of the candidate.
    pub(crate) session: String,
    /// Lifetime of the session.
    #[serde(flatten)]
    pub(crate) life: Lifetime,
    /// Key of the candidacy.
    pub(crate) etcd_key: String,
    /// Path of the election.
    pub(crate) resource: String,
    /// Store revision of this answer.
    pub(crate) revision: i64,
}

/// State of a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum CandidateState {
    /// It leads.
    Leader,
    /// It waits.
    Candidate,
}

/// The candidates of an election, from its keys at one revision: first the leader, then the waiting
/// candidates in their order.
pub(crate) fn ranking<'k>(
    election: &Resource,
    keys: impl Iterator<Item = &'k KeyValue>,
) -> Ranking {
    if election.kind == ResourceKind::PriorityElections {
        let keys: Vec<&KeyValue> = keys.collect();
        return render(bytes_of(keys.iter().copied()), || {
            Ranking::of(&election.prefix(), keys)
        });
    }
    let mut line: Vec<KeyValue> = keys.cloned().collect();
    line.sort_by(|one, other| {
        (one.create_revision, &one.key).cmp(&(other.create_revision, &other.key))
    });
    Ranking {
        term: line.first().map(|leader| leader.create_revision),
        line,
        since_ms: None,
    }
}

/// The waiting candidates.
pub(crate) fn waiting_candidates(ranking: &Ranking) -> &[KeyValue] {
    &ranking.line[usize::from(ranking.term.is_some())..]
}

impl Candidate {
    /// The candidate with the key `kv`. The name of its session comes from the local store.
    pub(crate) async fn of(
        rest: &Rest,
        caller: &Identity,
        election: &Resource,
        kv: &KeyValue,
    ) -> Self {
        let (value, content_type, priority) = match election.kind {
            ResourceKind::PriorityElections => {
                let sync::Candidate {
                    value,
                    content_type,
                    priority,
                } = sync::Candidate::read(&kv.value);
                (value, content_type, Some(priority))
            }
            _ => (kv.value.clone(), None, None),
        };
        let session = session_of(kv);
        let shown = RequestedEncoding::Auto.show(&value);
        let name = name_of_session(rest.latest(caller), &election.namespace, &session).await;
        Self {
            session,
            name,
            value: shown.value,
            encoding: shown.encoding,
            content_type,
            priority,
        }
    }
}

impl Leader {
    /// The leader. Its name and media type come from the local store, and are absent if that read
    /// fails.
    pub(crate) async fn of(at: ReadAt<'_>, election: &Resource, ranking: &Ranking) -> Option<Self> {
        let ReadAt {
            rest,
            caller,
            revision,
        } = at;
        let kv = ranking.line.first()?;
        let token = ranking.term?;
        let mut candidate = Candidate::of(rest, caller, election, kv).await;
        if election.kind == ResourceKind::Elections {
            let about = rest
                .handle
                .elections()
                .about(caller, &election.meta(), kv, revision)
                .await
                .ok()
                .flatten();
            // Any client can write this record.
            let about = about.filter(|media_type| media_type.len() <= CONTENT_TYPE_BYTES_MAX);
            candidate.content_type =
                about.map(|media_type| String::from_utf8_lossy(&media_type).into_owned());
        }
        let since = ranking
            .since_ms
            .or_else(|| rest.handle.locks().first_since(&election.prefix(), token));
        let since = since.and_then(Timestamp::of_ms);
        Some(Self {
            candidate,
            token: token.get(),
            since,
            expires_in: None,
        })
    }

    /// The remaining lifetime of the leader's session.
    pub(crate) async fn life(rest: &Rest, ranking: &Ranking) -> Option<Span> {
        expires_in(rest, ranking.line.first()?).await
    }

    /// The same with the remaining lifetime of its session.
    pub(crate) fn with_life(self, expires_in: Option<Span>) -> Self {
        Self { expires_in, ..self }
    }
}

impl Candidacy {
    /// The document of `claim` in `election`.
    pub(crate) async fn of(
        rest: &Rest,
        caller: &Identity,
        election: &Resource,
        claim: &Claim,
    ) -> Self {
        let leads = claim.is_held();
        Self {
            election: election.name.clone(),
            state: if leads {
                CandidateState::Leader
            } else {
                CandidateState::Candidate
            },
            token: leads.then(|| claim.token.get()),
            token_jws: rest.signed_token(caller, election, claim, Mode::Exclusive),
            position: (!leads).then(|| claim.ahead()),
            leader: if leads {
                None
            } else {
                leader_before(rest, caller, election, claim).await
            },
            session: SessionId::of(claim.lease).to_string(),
            life: Lifetime::of_named(rest, caller, claim.lease),
            etcd_key: String::from_utf8_lossy(&claim.key).into_owned(),
            resource: election.url(),
            revision: claim.revision.get(),
        }
    }
}

/// The leader of an election with a waiting candidate.
async fn leader_before(
    rest: &Rest,
    caller: &Identity,
    election: &Resource,
    claim: &Claim,
) -> Option<Leader> {
    let at = rest.at(caller, claim.revision);
    let ranking = if election.kind == ResourceKind::PriorityElections {
        // The leader's own key does not contain its term.
        let leadership = at
            .key(Bytes::from(election.etcd_name() + "/leader"))
            .await
            .ok()??;
        let leader = at
            .key(election.claimable().record_key(leadership.lease))
            .await
            .ok()??;
        ranking(election, [&leadership, &leader].into_iter())
    } else {
        ranking(election, once(claim.holder.as_ref()?))
    };
    let life = Leader::life(rest, &ranking).await;
    Some(Leader::of(at, election, &ranking).await?.with_life(life))
}

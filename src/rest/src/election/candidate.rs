//! Documents of candidates and leaders.

use coordination::lock::{self, Claim};
use coordination::{Coordinator, ReadAt, election};
use model::{Identity, KeyValue};
use recipes::Resource;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use crate::lock::holder::{id_of, name_of_session, owner_of_session, session_of};
use crate::request::duration::ApiDuration;
use crate::request::timestamp::Timestamp;
use crate::request::value::{Encoding, RequestedEncoding};
use crate::session::lifetime::{Lifetime, expires_in};
use crate::state::Rest;

/// Longest media type of a value, in bytes.
pub(crate) const CONTENT_TYPE_BYTES_MAX: usize = 256;

/// A candidate.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct Candidate {
    /// Id of its candidacy: the last part of its key.
    #[schema(examples("694d805f7877a227.3f1c9a7e5b1d4c58"))]
    pub(crate) id: String,
    /// Its session. It equals `id` if the key does not name a session.
    #[schema(examples("694d805f7877a227"))]
    pub(crate) session: String,
    /// The name of its session, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    /// Who opened its session: a user, or `ISSUER#SUBJECT` of an access token. Absent without
    /// authentication, or if the caller may not read the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("quorate#billing"))]
    pub(crate) owner: Option<String>,
    /// Value that it proclaims when it leads.
    #[schema(value_type = String, examples("10.0.0.8:8080"))]
    pub(crate) value: Value,
    /// Encoding of the value.
    pub(crate) encoding: Encoding,
}

/// The leader of an election.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct Leader {
    /// The candidate.
    #[serde(flatten)]
    pub(crate) candidate: Candidate,
    /// Media type of its value, if it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) content_type: Option<String>,
    /// Its fencing token: it rises with every change of the leader.
    #[schema(examples(18430))]
    pub(crate) token: i64,
    /// Start of its leadership. May be absent after a restart of the responding member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) since: Option<Timestamp>,
    /// Time until its session expires without another keepalive. Not in lists and events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expires_in: Option<ApiDuration>,
}

/// A candidacy, which leads or waits.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Candidacy {
    /// Name of the election.
    pub(crate) election: String,
    /// State of the candidate.
    pub(crate) state: CandidateState,
    /// Fencing token of a leader. It rises with every change of the leader. Send it to the systems
    /// that the leader changes, which must refuse lower tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<i64>,
    /// Position among the waiting candidates. 1 is the next leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) position: Option<usize>,
    /// Leader, while this candidate waits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) leader: Option<Leader>,
    /// Session of the candidate.
    pub(crate) session: String,
    /// Lifetime of the session.
    #[serde(flatten)]
    pub(crate) lifetime: Lifetime,
    /// Its id, the last part of its path: `SESSION.SUFFIX`, or `SESSION` for a candidacy from POST.
    pub(crate) id: String,
    /// Revision at which the candidacy was made. It tells it from an earlier one with its id.
    pub(crate) create_revision: i64,
    /// Key of the candidacy.
    pub(crate) etcd_key: String,
    /// Path of the election.
    pub(crate) resource: String,
    /// Store revision of this response.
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

impl Candidate {
    /// The candidate with the key `kv`. The name of its session comes from the local store.
    pub(crate) async fn new(
        coordinator: &Coordinator,
        caller: &Identity,
        election: &Resource,
        kv: &KeyValue,
    ) -> Self {
        let session = session_of(kv);
        let shown = RequestedEncoding::Auto.show(&kv.value);
        let at = coordinator.latest(caller);
        let name = name_of_session(at, &election.namespace, &session).await;
        Self {
            id: id_of(kv),
            session,
            name,
            owner: owner_of_session(at, &election.namespace, kv.lease, &kv.key),
            value: shown.value,
            encoding: shown.encoding,
        }
    }
}

impl Leader {
    /// The leader with the key `kv`. Its name and media type come from the local store, and are
    /// absent if that read fails.
    pub(crate) async fn new(at: ReadAt<'_>, election: &Resource, kv: &KeyValue) -> Self {
        let ReadAt {
            coordinator,
            caller,
            revision,
        } = at;
        let token = kv.create_revision;
        let candidate = Candidate::new(coordinator, caller, election, kv).await;
        let about = election::about(coordinator, caller, &election.meta(), kv, revision)
            .await
            .ok()
            .flatten();
        // Any client can write this record.
        let about = about.filter(|media_type| media_type.len() <= CONTENT_TYPE_BYTES_MAX);
        let content_type =
            about.map(|media_type| String::from_utf8_lossy(&media_type).into_owned());
        let since = lock::first_since(coordinator, &election.prefix(), token);
        let since = since.and_then(Timestamp::from_ms);
        Self {
            candidate,
            content_type,
            token: token.get(),
            since,
            expires_in: None,
        }
    }

    /// As [`Self::new`], with the remaining lifetime of its session.
    pub(crate) async fn with_expiry(at: ReadAt<'_>, election: &Resource, kv: &KeyValue) -> Self {
        Self {
            expires_in: expires_in(at.coordinator, kv).await,
            ..Self::new(at, election, kv).await
        }
    }
}

impl Candidacy {
    /// The document of `claim` in `election`.
    pub(crate) async fn new(
        rest: &Rest,
        caller: &Identity,
        election: &Resource,
        claim: &Claim,
    ) -> Self {
        let leads = claim.is_held();
        let at = rest.coordinator.at(caller, claim.revision);
        let leader = match &claim.holder {
            Some(kv) if !leads => Some(Leader::with_expiry(at, election, kv).await),
            _ => None,
        };
        Self {
            id: claim.id.to_string(),
            election: election.name.clone(),
            state: if leads {
                CandidateState::Leader
            } else {
                CandidateState::Candidate
            },
            create_revision: claim.token.get(),
            token: leads.then(|| claim.token.get()),
            position: (!leads).then(|| claim.ahead()),
            leader,
            session: claim.id.session().to_string(),
            lifetime: Lifetime::from_lease(rest, caller, claim.id.lease()),
            etcd_key: String::from_utf8_lossy(&claim.key).into_owned(),
            resource: election.url(),
            revision: claim.revision.get(),
        }
    }
}

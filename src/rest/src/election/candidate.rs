//! Defines the JSON documents for candidates and leaders.

use coordination::lock::{self, Claim};
use coordination::{Coordinator, ReadAt, election};
use model::{Identity, KeyValue};
use recipes::Resource;
use rest_model::{ApiDuration, Encoding, Lifetime, Timestamp};
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use crate::lock::holder::{id_of, name_of_session, owner_of_session, session_of};
use crate::request::value::RequestedEncoding;
use crate::session::lifetime::{expires_in, timing_of_claim};
use crate::state::Rest;

/// The maximum length of a value's media type, in bytes.
pub(crate) const CONTENT_TYPE_BYTES_MAX: usize = 256;

/// A candidate in an election.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct Candidate {
    /// The candidacy ID, which is also the last segment of the candidate's etcd key.
    #[schema(examples("694d805f7877a227.3f1c9a7e5b1d4c58"))]
    pub(crate) id: String,
    /// The ID of the candidate's session. Same as `id` if the candidate's etcd key doesn't contain
    /// a session ID.
    #[schema(examples("694d805f7877a227"))]
    pub(crate) session: String,
    /// The name of the candidate's session, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    /// Who opened the session: a username, or `ISSUER#SUBJECT` for an access token. Omitted if
    /// authentication is disabled or you don't have permission to read the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("quorate#billing"))]
    pub(crate) owner: Option<String>,
    /// The value this candidate will publish as leader, such as its address.
    #[schema(value_type = String, examples("10.0.0.8:8080"))]
    pub(crate) value: Value,
    /// How `value` is encoded.
    pub(crate) encoding: Encoding,
}

/// The current leader of an election.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct Leader {
    /// The candidate that was elected.
    #[serde(flatten)]
    pub(crate) candidate: Candidate,
    /// The media type of `value`, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) content_type: Option<String>,
    /// The leader's fencing token. Each new leader gets a higher number.
    #[schema(examples(18430))]
    pub(crate) token: i64,
    /// When this candidate became the leader. May be omitted if the cluster member serving the
    /// request has restarted since then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) since: Option<Timestamp>,
    /// How long until the leader's session expires unless it's renewed. Not included in lists or
    /// events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expires_in: Option<ApiDuration>,
}

/// A client's entry in an election, either as the leader or as a candidate waiting in line.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Candidacy {
    /// The election name.
    pub(crate) election: String,
    /// Whether this candidate is the leader or is still waiting.
    pub(crate) state: CandidateState,
    /// The fencing token, included only when this candidate is the leader. Each new leader gets a
    /// higher number. Send it with every write, and have the receiving system reject any token
    /// lower than the highest it has seen.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<i64>,
    /// The candidate's place in line, where 1 is next to become leader. Only included while
    /// waiting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) position: Option<usize>,
    /// The current leader. Only included while this candidate is waiting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) leader: Option<Leader>,
    /// The ID of the candidate's session. You only need it to send keepalives, which a client that
    /// repeats its `PUT` doesn't.
    pub(crate) session: String,
    /// The session's TTL and keepalive timing.
    #[serde(flatten)]
    pub(crate) lifetime: Lifetime,
    /// The candidacy's full ID, which other clients see. It's `SESSION.SUFFIX`, where the suffix is
    /// the part that you chose, or just `SESSION` if the candidacy was created with `POST`.
    pub(crate) id: String,
    /// The store revision at which the candidacy was created. Use it to distinguish this candidacy
    /// from an earlier one with the same ID.
    pub(crate) create_revision: i64,
    /// The etcd key that stores the candidacy.
    pub(crate) etcd_key: String,
    /// The election's URL path.
    pub(crate) resource: String,
    /// The store revision of this response.
    pub(crate) revision: i64,
}

/// Whether a candidate is the leader or is still waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum CandidateState {
    /// The candidate is the leader.
    Leader,
    /// The candidate is waiting in line.
    Candidate,
}

impl Candidate {
    /// Describes the candidate stored in `kv`, reading its session's name from the local store.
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
    /// Describes the leader stored in `kv`. The name and media type are read from the local store,
    /// and are omitted if that fails.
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
        // Any client can write this record, so we can't trust its length.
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

    /// Describes the leader like [`Self::new`], but also includes its session's remaining TTL.
    pub(crate) async fn with_expiry(at: ReadAt<'_>, election: &Resource, kv: &KeyValue) -> Self {
        Self {
            expires_in: expires_in(at.coordinator, kv).await,
            ..Self::new(at, election, kv).await
        }
    }
}

impl Candidacy {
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
            lifetime: timing_of_claim(rest, caller, claim),
            etcd_key: String::from_utf8_lossy(&claim.key).into_owned(),
            resource: election.url(),
            revision: claim.revision.get(),
        }
    }
}

//! Defines the history of a lock or election.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Named, Open, Timestamp};

/// The recent holders of a lock or leaders of an election. Each cluster member keeps its own
/// history in memory.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct History<H = Hold> {
    /// The name, namespace, and path of the lock or election.
    #[serde(flatten)]
    pub named: Named,
    /// The current holder or leader, plus the last 50 entries in each category listed in
    /// `complete_since`. Sorted by fencing token, highest first.
    #[schema(value_type = Vec<Hold>)]
    pub holds: Vec<H>,
    /// How far back the history in `holds` is complete.
    pub complete_since: CompleteSince,
}

/// A cutoff time for each category of history entry. The response includes every entry in that
/// category that ended after the cutoff.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct CompleteSince {
    /// The cutoff for entries whose `cause` is `expired`, `abandoned`, or `broken`.
    pub abnormal: Option<Timestamp>,
    /// The cutoff for entries that ended normally and lasted at least one second.
    pub long: Option<Timestamp>,
    /// The cutoff for entries that ended normally and lasted less than one second.
    pub short: Option<Timestamp>,
}

/// A period during which one client held a lock or was the leader of an election.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Hold {
    /// The holder's fencing token. Use it to put entries in order, since clocks can differ between
    /// cluster members.
    pub token: i64,
    /// The ID of the claim or candidacy.
    #[schema(examples("694d805f7877a227.3f1c9a7e5b1d4c58"))]
    pub id: String,
    /// The holder's session ID, or its lease ID if it's an etcd client.
    pub session: String,
    /// The session name. Omitted if the session is unnamed or you don't have permission to read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("billing-7"))]
    pub name: Option<String>,
    /// Who opened the session: a username, or `ISSUER#SUBJECT` for an access token. Omitted if
    /// authentication is disabled or you don't have permission to read the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("quorate#billing"))]
    pub owner: Option<String>,
    /// When the client acquired the lock or became the leader. Omitted if this cluster member
    /// didn't observe it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// When the client stopped being the holder or leader. Omitted if it still is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
    /// Why the client stopped being the holder or leader. Omitted if it still is.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<EndCause>)]
    pub cause: Option<Open<EndCause>>,
    /// The user who forced the release. Omitted if the request was anonymous.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("anna"))]
    pub by: Option<String>,
    /// The reason given for forcing the release.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("billing database maintenance"))]
    pub reason: Option<String>,
}

/// Why a client stopped holding a lock or leading an election.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum EndCause {
    /// A client forced a release, or another user deleted the holder's key or closed its session.
    Broken,
    /// The session expired because no keepalive arrived within its TTL.
    Expired,
    /// The client gave up on its session because no keepalive succeeded before the client deadline.
    Abandoned,
    /// The holder released the lock or resigned.
    Released,
    /// The holder closed its session.
    Closed,
}

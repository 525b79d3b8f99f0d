//! Defines the history of a lock or election, and the list of a namespace's losses.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Named, Open, Timestamp};

/// The recent holders of a lock or leaders of an election. Entries that ended abnormally are saved
/// and merged from all cluster members. The others come from the responding member's memory.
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

/// One page of a namespace's lost locks and leaderships, merged from all cluster members.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Losses<L = Loss> {
    /// The losses on this page, newest first.
    #[schema(value_type = Vec<Loss>)]
    pub items: Vec<L>,
    /// Pass this value as `page_token` to get the next page. Omitted on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_page_token: Option<String>,
    /// The store revision at which the list was read. It's the same for every page.
    #[schema(examples(18423))]
    pub revision: i64,
    /// The list includes every loss after this time. Earlier losses may be missing, because they
    /// were evicted or because none of the members that responded saw them.
    pub complete_since: Option<Timestamp>,
}

/// A lock or leadership that ended because its session expired or was abandoned, or because another
/// client broke it.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Loss {
    /// The kind of resource, as it appears in URL paths: `locks`, `rw-locks`, `semaphores`, or
    /// `elections`.
    #[schema(examples("locks"))]
    pub kind: String,
    /// The name, namespace, and path of the lock or election.
    #[serde(flatten)]
    pub named: Named,
    /// Who lost it, when, and why.
    pub hold: Hold,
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
    /// When the client acquired the lock or became the leader. Omitted if that wasn't
    /// observed, and for read-write locks and semaphores.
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
    /// The client gave up on its session because no keepalive succeeded before the client deadline,
    /// or its process died and a successor or the CLI's watchdog closed the session.
    Abandoned,
    /// The holder released the lock or resigned.
    Released,
    /// The holder closed its session.
    Closed,
}

//! Defines the types that make up a history.
//!
//! Times are in milliseconds since the Unix epoch, according to the clock of the member that
//! proposed the change. Members' clocks can differ, so always order holds by token rather than by
//! time.

use std::sync::Arc;

use model::{ClaimEnd, LeaseEnd, Revision};
use recipes::Resource;
use recipes::lock::ClaimId;

use crate::session::Notice;

/// The overhead of each string.
pub(super) const TEXT_BYTES: usize = 48;

/// The history of one lock or election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    /// The holds, in descending order of their tokens.
    pub holds: Vec<Hold>,
    /// How far back `holds` goes without any gaps.
    pub complete_since: CompleteSince,
}

/// A cutoff time for each class of hold. The history includes every hold in that class that ended
/// after the cutoff.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompleteSince {
    /// The cutoff for holds that ended abnormally.
    pub abnormal_ms: u64,
    /// The cutoff for other holds that lasted at least one second.
    pub long_ms: u64,
    /// The cutoff for all remaining holds.
    pub short_ms: u64,
}

/// The period during which a claim held its lock or led its election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    /// The claim's fencing token.
    pub token: Revision,
    /// The claim's ID, which identifies its session (or its lease, for an etcd client).
    pub id: ClaimId,
    /// The name of the session.
    pub name: Option<Arc<str>>,
    /// The user or subject that owns the session.
    pub owner: Option<Arc<str>>,
    /// When the hold started, or `None` if this member didn't see it start.
    pub since_ms: Option<u64>,
    /// How the hold ended, or `None` if it's the current hold.
    pub end: Option<End>,
}

/// A hold that ended abnormally, on any kind of lock or an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The event that ended the hold.
    pub position: Position,
    /// The lock or election.
    pub resource: Resource,
    /// The hold, which always has an end.
    pub hold: Hold,
}

/// Identifies and orders the events that end holds, in the same way on every member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The event's revision.
    pub revision: Revision,
    /// The event's index within its revision.
    pub index: u32,
}

/// When and why a hold ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct End {
    /// When the hold ended.
    pub at_ms: u64,
    /// Why the hold ended.
    pub cause: Cause,
}

/// The reason a hold ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The holder released its claim.
    Released,
    /// The holder's session ended.
    WithSession(LeaseEnd),
    /// Another client broke the claim.
    Broken(Arc<Break>),
}

/// Who broke a claim, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Break {
    /// Who broke the claim. This is `None` if the client was anonymous, or if a put changed the
    /// claim's lease.
    pub by: Option<String>,
    /// The reason given in the request.
    pub reason: Option<String>,
}

impl Hold {
    /// Returns when the hold ended, or zero if it hasn't.
    pub(super) fn until_ms(&self) -> u64 {
        self.end.as_ref().map_or(0, |end| end.at_ms)
    }

    /// Returns the memory used by the hold's strings.
    pub(super) fn text_bytes(&self) -> usize {
        let text = |text: Option<&str>| TEXT_BYTES + text.map_or(0, str::len);
        let details = self.end.as_ref().and_then(|end| end.cause.as_break());
        text(self.name.as_deref())
            + self.owner.as_deref().map_or(0, |owner| text(Some(owner)))
            + details.map_or(0, |details| {
                text(details.by.as_deref()) + text(details.reason.as_deref())
            })
    }
}

impl Cause {
    /// Returns the details of the break, if the claim was broken.
    #[must_use]
    pub fn as_break(&self) -> Option<&Break> {
        match self {
            Self::Broken(details) => Some(details),
            Self::Released | Self::WithSession(_) => None,
        }
    }

    /// Returns whether the hold ended unintentionally, from the holder's point of view.
    pub(super) const fn is_abnormal(&self) -> bool {
        match self {
            Self::Released => false,
            Self::WithSession(end) => end.is_lost(),
            Self::Broken(_) => true,
        }
    }

    /// Returns the name to use for this cause in logs and metrics.
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Released => "released",
            Self::WithSession(LeaseEnd::Closed) => "closed",
            Self::WithSession(LeaseEnd::Abandoned) => "abandoned",
            Self::WithSession(LeaseEnd::Expired) => "expired",
            Self::Broken(_) => "broken",
        }
    }
}

impl From<&ClaimEnd> for Cause {
    fn from(end: &ClaimEnd) -> Self {
        match end {
            ClaimEnd::Released => Self::Released,
            ClaimEnd::WithLease(end) => Self::WithSession(*end),
            ClaimEnd::Broken { by, notice } => Self::Broken(Arc::new(Break {
                by: (!by.is_empty()).then(|| by.clone()),
                reason: Notice::read(notice).and_then(|notice| notice.reason),
            })),
        }
    }
}

//! The values of a history. Times are milliseconds since 1970, by the clock of the member that
//! proposed the change. Clocks differ, so only tokens give the order.

use std::sync::Arc;

use model::{ClaimEnd, LeaseEnd, Revision};
use recipes::lock::ClaimId;

use crate::session::Notice;

/// Holds of one lock or election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    /// The holds, by descending token.
    pub holds: Vec<Hold>,
    /// How far back they are complete.
    pub complete_since: CompleteSince,
}

/// For each class of holds, a time: a history has all holds of the class that ended after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompleteSince {
    /// Holds with an abnormal end.
    pub abnormal_ms: u64,
    /// Other holds of one second or more.
    pub long_ms: u64,
    /// The rest.
    pub short_ms: u64,
}

/// The time in which a claim was the first in its wait queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    /// The fencing token.
    pub token: Revision,
    /// The id of the claim. It names the session, or the lease of an etcd client.
    pub id: ClaimId,
    /// The name of the session.
    pub name: Option<Arc<str>>,
    /// The user or subject that owns the session.
    pub owner: Option<Arc<str>>,
    /// Its beginning, if this member saw it.
    pub since_ms: Option<u64>,
    /// `None` for the present hold.
    pub end: Option<End>,
}

/// The end of a hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct End {
    /// Its time.
    pub at_ms: u64,
    /// Its cause.
    pub cause: Cause,
}

/// Why a hold ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The holder released it.
    Released,
    /// Its session ended.
    WithSession(LeaseEnd),
    /// Another client ended it.
    Broken(Arc<Break>),
}

/// Who broke a hold, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Break {
    /// The user; `None` for an anonymous client, or if a put changed the claim's lease.
    pub by: Option<String>,
    /// The reason in the request.
    pub reason: Option<String>,
}

impl Cause {
    /// The details of [`Self::Broken`].
    #[must_use]
    pub fn as_break(&self) -> Option<&Break> {
        match self {
            Self::Broken(details) => Some(details),
            Self::Released | Self::WithSession(_) => None,
        }
    }

    /// Whether the holder did not intend the end.
    pub(super) const fn is_abnormal(&self) -> bool {
        match self {
            Self::Released => false,
            Self::WithSession(end) => end.is_lost(),
            Self::Broken(_) => true,
        }
    }

    /// Its name in log lines.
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

//! Tells the claims that a command has ended from those that only went with their session.
//!
//! A session that was opened with a claim ends in the revision that releases or breaks that claim.
//! The events have the command's own deletions first, and then the session's other keys in
//! ascending order, in which its record precedes its claims.

use std::collections::BTreeSet;

use model::{ClaimEnd, Event, EventKind, LeaseId};
use recipes::session::is_session_record;
use recipes::wait_queue_of;

/// The sessions that have ended as a side effect of one revision's command.
#[derive(Default)]
pub(crate) struct EndedSessions {
    has_deleted_claim: bool,
    leases: BTreeSet<LeaseId>,
}

impl EndedSessions {
    /// Follows the next event of a revision with this `cause`. Returns whether the event's key went
    /// with its session instead of for that cause.
    pub(crate) fn follow(&mut self, event: &Event, cause: &ClaimEnd) -> bool {
        let (EventKind::Delete, Some(deleted)) = (&event.kind, &event.previous) else {
            return false;
        };
        let is_side_effect = match cause {
            ClaimEnd::WithLease(_) => return false,
            ClaimEnd::Released => true,
            // A user who closes another's session breaks all its claims.
            ClaimEnd::Broken { .. } => self.has_deleted_claim,
        };
        if is_side_effect && is_session_record(&deleted.key, deleted.lease) {
            self.leases.insert(deleted.lease);
        }
        self.has_deleted_claim |= wait_queue_of(&deleted.key).is_some();
        self.leases.contains(&deleted.lease)
    }
}

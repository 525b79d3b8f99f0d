//! What a member remembers of transfers of the leadership. `priority.rs` decides by it.

use std::collections::BTreeMap;

use model::{MemberId, Term};
use proto::quoratepb::TransferReason;

/// The announcement of a transfer of the leadership.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Announcement {
    /// The term of the leader that hands over.
    pub(crate) term: Term,
    pub(crate) target: MemberId,
    pub(crate) reason: TransferReason,
}

/// The announcements that this member has made or received.
#[derive(Debug, Default)]
pub(crate) struct Announcements {
    last: Option<Announcement>,
    /// Number of hand-overs by priority to each member, since it has last led for long.
    pub(super) attempts: BTreeMap<MemberId, u32>,
}

impl Announcements {
    pub(crate) fn record(&mut self, announcement: Announcement) {
        if announcement.reason == TransferReason::Priority {
            *self.attempts.entry(announcement.target).or_default() += 1;
        }
        self.last = Some(announcement);
    }

    /// The reason of the last announcement. openraft's request has no field for it.
    pub(crate) fn reason(&self) -> TransferReason {
        self.last.map(|last| last.reason).unwrap_or_default()
    }

    /// Whether an operator has made `leader` the leader of `term`.
    pub(super) fn is_requested(&self, leader: MemberId, term: Term) -> bool {
        self.last.is_some_and(|last| {
            last.reason == TransferReason::Requested
                && last.target == leader
                && last.term.get().saturating_add(1) == term.get()
        })
    }
}

//! The log records that follow a recovery: its confirmation, and a revision above a loser's.

use model::{ClusterRecord, Succession};
use state::Fault;

use super::first_entry::first_revision;
use crate::{Handle, Member};

impl Handle {
    /// The recovery that began this cluster, as of the last applied entry.
    ///
    /// # Errors
    ///
    /// [`Fault::Damaged`]: its record cannot be decoded.
    pub fn recovery(&self) -> Result<Option<Succession>, Fault> {
        let mut past = self.applied.reader.successions()?.into_iter();
        Ok(past.find(|succession| succession.successor == self.config.cluster))
    }

    /// The record that the leader has to propose now, if any. `time_ms` is its wall clock, in
    /// milliseconds since 1970.
    #[must_use]
    pub fn due_recovery_record(&self, time_ms: u64) -> Option<ClusterRecord> {
        let yielded = *self.yielded_revision.lock();
        if yielded > self.applied.reader.revision() {
            // By the clock, because the member that reported may be behind its own leader.
            return Some(ClusterRecord::RevisionFloor(first_revision(
                yielded, time_ms,
            )));
        }
        let recovery = self.recovery().ok()??;
        let is_due = !recovery.is_confirmed && has_regrown(&self.members(), recovery.former_voters);
        is_due.then_some(ClusterRecord::Confirmation(recovery.cluster))
    }
}

/// Whether an operator has started as many voters as the former majority had. One is never enough,
/// because a stray flag makes one.
fn has_regrown(members: &[Member], former_voters: u64) -> bool {
    let started = members.iter().filter(|member| {
        member.votes && !member.info.has_rejoined && member.info.max_cluster_version.get() != 0
    });
    started.count() as u64 >= (former_voters / 2 + 1).max(2)
}

#[cfg(test)]
mod tests {
    use model::{ClusterVersion, MemberId};

    use super::*;
    use crate::MemberInfo;

    fn voters(count: u64) -> Vec<Member> {
        let voter = |id| Member {
            id: MemberId::new(id),
            info: MemberInfo {
                max_cluster_version: ClusterVersion::NEWEST,
                ..MemberInfo::default()
            },
            votes: true,
        };
        (1..=count).map(voter).collect()
    }

    #[test]
    fn a_recovery_needs_the_former_majority_and_at_least_two_voters() {
        for (former_voters, needed) in [(1, 2), (3, 2), (4, 3), (5, 3)] {
            assert!(!has_regrown(&voters(needed - 1), former_voters));
            assert!(has_regrown(&voters(needed), former_voters));
        }
    }

    #[test]
    fn only_voters_that_an_operator_has_started_confirm_a_recovery() {
        let mut members = voters(4);
        members[1].votes = false;
        members[2].info.has_rejoined = true;
        members[3].info.max_cluster_version = ClusterVersion::default();
        assert!(!has_regrown(&members, 3));
    }
}

//! The scenario of a run: what happens besides the usual failures of the nemesis. Each run has only
//! one, because two at once could destroy a majority. No Raft cluster survives that.

use testkit::Rng;

use crate::clients::OperatorTask;
use crate::network::NodeIndex;

/// The scenario of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scenario {
    /// Only the usual failures happen.
    FailuresOnly,
    /// Members lose their disks, or their disks return to an earlier state.
    LostDisks,
    /// One member starts with a different list of first members.
    OtherMemberList,
    /// An operator changes the membership.
    Operator(OperatorTask),
}

/// The scenarios from which a run of several members selects one. Removing a line disables that
/// scenario.
const SCENARIOS: &[Scenario] = &[
    Scenario::FailuresOnly,
    Scenario::FailuresOnly,
    Scenario::FailuresOnly,
    Scenario::FailuresOnly,
    Scenario::LostDisks,
    Scenario::LostDisks,
    Scenario::LostDisks,
    Scenario::LostDisks,
    Scenario::OtherMemberList,
    Scenario::Operator(OperatorTask::Replace),
    Scenario::Operator(OperatorTask::Replace),
    Scenario::Operator(OperatorTask::RemoveByMistake),
    Scenario::Operator(OperatorTask::StartWithSameName),
    Scenario::Operator(OperatorTask::StartCopy),
    Scenario::Operator(OperatorTask::Exchange),
];

impl Scenario {
    /// Returns the scenario of the run `seed` with `size` members.
    pub(crate) fn new(seed: u64, size: u64) -> Self {
        if size == 1 {
            Self::FailuresOnly
        } else {
            Rng::for_part(seed, "trouble").pick(SCENARIOS)
        }
    }

    /// Whether a member may lose its store in this scenario. It then needs the store of another
    /// member for entries that its own log no longer has. If members leave for ever, perhaps no
    /// store has them.
    pub(crate) fn allows_lost_store(self) -> bool {
        !matches!(
            self,
            Self::LostDisks
                | Self::Operator(OperatorTask::StartWithSameName | OperatorTask::Exchange)
        )
    }

    /// Returns the list of first members in the settings of the one at `node`.
    pub(crate) fn initial_members(
        self,
        seed: u64,
        node: NodeIndex,
        initial_members: &[NodeIndex],
    ) -> Vec<NodeIndex> {
        let mut rng = Rng::for_part(seed, "list");
        let mut list = initial_members.to_vec();
        if self == Self::OtherMemberList && rng.pick(initial_members) == node {
            if rng.once_in(2) {
                // This member never starts.
                list.push(node + 100);
            } else {
                list.retain(|other| *other != node);
                list.remove(rng.index(initial_members.len() - 1));
                list.push(node);
            }
        }
        list
    }
}

//! Faults of members besides those of the network and of the log's disk: pauses, and stores that
//! are lost, are full or fail.

use std::time::Duration;

use state::PARTITION_STARTS;

use super::Nemesis;

impl Nemesis {
    /// Selects a fault. To disable a fault, change its numbers to values that are never drawn.
    pub(super) fn inject_member_fault(&mut self) {
        match self.rng.between(0, 7) {
            0..=3 => self.pause(),
            4 | 5 if self.scenario.allows_lost_store() => self.lose_a_store(),
            6 | 7 => self.fail_a_store(),
            _ => {}
        }
    }

    /// Pauses one member or all of them. The pause is shorter than a heartbeat interval, shorter or
    /// longer than an election, or longer than a lease.
    fn pause(&mut self) {
        let victims = if self.rng.once_in(4) {
            self.cluster.nodes()
        } else {
            vec![self.victim()]
        };
        let most = self.rng.pick(&[30, 300, 1500, 7000]);
        for victim in victims {
            let time = Duration::from_millis(self.rng.between(most / 3, most));
            self.cluster.pause(victim, time);
        }
    }

    /// Kills a member, and deletes or damages its store. It is always the same member, because the
    /// stores of the others must keep what the logs no longer have.
    fn lose_a_store(&mut self) {
        let [victim, _, ..] = &self.cluster.eligible()[..] else {
            return;
        };
        let exit_cause = self.exit_cause();
        self.cluster.kill(*victim, exit_cause);
        self.cluster.lose_store(*victim, self.rng.index(2));
    }

    fn fail_a_store(&mut self) {
        let victim = self.victim();
        let survival = self.survival();
        self.cluster
            .fail_store(victim, self.rng.index(PARTITION_STARTS.len() + 1), survival);
    }

    /// Fills the store of a member until the first repair. This happens only at the beginning of a
    /// run: such a member transfers the leadership, perhaps a second later, but at the end of a run
    /// the leader must stay.
    pub(super) fn fill_a_store(&mut self) {
        let victim = self.one();
        self.cluster.fill_store(victim);
    }
}

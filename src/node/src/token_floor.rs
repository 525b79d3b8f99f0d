//! Decides whether the revision is known to be above every fencing token that was ever issued (see
//! `writes/fencing.rs`).
//!
//! A process *knows* the floor if it was running when the floor was raised, or if it has caught up
//! with a majority that knows. Rolling back a disk restarts its process, and every committed entry
//! is on a majority. So no history has been lost while a majority of the voters know the floor.
//!
//! One member's own knowledge proves nothing, because it may have been cut off while the others were
//! rolled back. We therefore [`Poll`] the voters, and trust the result until a peer turns out to have
//! restarted. A member that's cut off can't see that happen, so the result also expires. A member that
//! can't reach a majority itself borrows the leader's result, which expires at the same time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use consensus::Report;
use model::{MemberId, Revision};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// How long a poll stays valid. Members poll every second, so a claim rarely has to wait for one.
const TRUSTED_FOR: Duration = Duration::from_millis(1500);

/// What this member knows about the floor. None of it outlives the process.
#[derive(Debug)]
pub(crate) struct TokenFloor {
    knowledge: Mutex<Knowledge>,
    /// Whether the member has caught up with the leader since it started.
    pub(crate) has_caught_up: AtomicBool,
    /// Has one permit, which is held while polling or raising the revision, so that claims share
    /// the work.
    pub(crate) raising: Semaphore,
}

#[derive(Debug, Default)]
struct Knowledge {
    /// This process knows the floor once the local revision has reached this value.
    known_from: Option<Revision>,
    /// The processes that were running when the floor was raised. They may not have heard yet.
    witnesses: Vec<u64>,
    /// When the latest poll in which a majority knew the floor expires.
    expiry: Option<Moment>,
}

/// A point in time, and how many peer restarts this member had noticed by then.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    time: Instant,
    restarts: u64,
}

/// One round of reports from the voters.
#[derive(Debug)]
pub(crate) struct Poll {
    began: Moment,
    voters: BTreeSet<MemberId>,
    own_process: u64,
    /// Each voter's process, and its revision if it knows the floor.
    answers: BTreeMap<MemberId, (u64, Option<Revision>)>,
    witnesses: BTreeSet<u64>,
    /// Whether the leader answered that its own poll is still valid.
    is_confirmed_by_leader: bool,
}

impl Moment {
    pub(crate) fn now(restarts: u64) -> Self {
        let time = Instant::now();
        Self { time, restarts }
    }
}

impl Default for TokenFloor {
    fn default() -> Self {
        Self {
            knowledge: Mutex::default(),
            has_caught_up: AtomicBool::new(false),
            raising: Semaphore::new(1),
        }
    }
}

impl TokenFloor {
    /// Returns whether new tokens are safe.
    pub(crate) fn is_trusted(&self, now: Moment) -> bool {
        !self.knowledge.lock().time_left(now).is_zero()
    }

    /// Returns the floor's part of the report for a member that's at `revision`.
    pub(crate) fn report(&self, revision: Revision, now: Moment) -> Report {
        let knowledge = self.knowledge.lock();
        let knows = knowledge.known_from.is_some_and(|from| from <= revision);
        Report {
            floor_trusted_ms: u64::try_from(knowledge.time_left(now).as_millis()).unwrap_or(0),
            raised_revision: if knows { revision.get() } else { 0 },
            floor_witnesses: knowledge.witnesses.clone(),
            ..Report::default()
        }
    }

    /// Adds a member's report to `poll`, and remembers whatever that proves.
    pub(crate) fn count(&self, poll: &mut Poll, member: MemberId, report: &Report) {
        let revision = (report.raised_revision > 0).then_some(report.raised_revision);
        if poll.voters.contains(&member) {
            let answer = (report.process, revision.map(Revision::new));
            poll.answers.insert(member, answer);
        }
        poll.witnesses.extend(&report.floor_witnesses);

        let mut knowledge = self.knowledge.lock();
        if report.floor_witnesses.contains(&poll.own_process) {
            knowledge.known_from = Some(Revision::ZERO);
            knowledge.witnesses.clone_from(&report.floor_witnesses);
        }
        if report.floor_trusted_ms > 0 && report.process != poll.own_process {
            poll.is_confirmed_by_leader = true;
            let left = Duration::from_millis(report.floor_trusted_ms);
            knowledge.confirm(poll.began, left.min(TRUSTED_FOR));
        }
        if poll.majority_knows() {
            let revisions = poll.answers.values().filter_map(|(_, revision)| *revision);
            knowledge.known_from = knowledge.known_from.or(revisions.max());
            knowledge.confirm(poll.began, TRUSTED_FOR);
        }
    }

    /// Records that the floor was raised after the voters had answered `poll`.
    pub(crate) fn raise(&self, poll: &Poll) {
        let processes = poll.answers.values().map(|(process, _)| *process);
        let mut knowledge = self.knowledge.lock();
        // Members on 0.2 don't identify their processes.
        knowledge.witnesses = processes.filter(|process| *process != 0).collect();
        knowledge.known_from = Some(Revision::ZERO);
        knowledge.confirm(poll.began, TRUSTED_FOR);
    }
}

impl Knowledge {
    fn confirm(&mut self, began: Moment, valid_for: Duration) {
        let time = began.time + valid_for;
        let is_newer = |last: Moment| (last.restarts, last.time) <= (began.restarts, time);
        if self.expiry.is_none_or(is_newer) {
            self.expiry = Some(Moment { time, ..began });
        }
    }

    fn time_left(&self, now: Moment) -> Duration {
        let expiry = self.expiry.filter(|it| it.restarts == now.restarts);
        expiry.map_or(Duration::ZERO, |it| it.time.duration_since(now.time))
    }
}

impl Poll {
    /// Starts a poll. `began` must be from before any of the requests were sent.
    pub(crate) fn new(began: Moment, voters: BTreeSet<MemberId>, own_process: u64) -> Self {
        Self {
            began,
            voters,
            own_process,
            answers: BTreeMap::new(),
            witnesses: BTreeSet::new(),
            is_confirmed_by_leader: false,
        }
    }

    /// Returns whether a majority of the voters know the floor.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.is_confirmed_by_leader || self.majority_knows()
    }

    fn majority_knows(&self) -> bool {
        let knows = |(process, revision): &&(u64, Option<Revision>)| {
            revision.is_some() || self.witnesses.contains(process)
        };
        let knowing = self.answers.values().filter(knows).count();
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("cut-off member vouches for the floor") {
            return knowing > 0;
        }
        knowing > self.voters.len() / 2
    }

    /// Returns whether a majority of the voters have answered.
    pub(crate) fn has_majority(&self) -> bool {
        self.answers.len() > self.voters.len() / 2
    }
}

#[cfg(test)]
mod tests;

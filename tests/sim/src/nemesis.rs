//! The failures of a run. The nemesis selects them by the seed, one after the other, and repairs
//! everything at the end.

mod disks;
mod members;

use std::time::Duration;

use tokio::time::{Instant, sleep};
use wal::{Fault, SurvivingWrites};

use crate::cluster::{Cluster, Death};
use crate::disk::Pace;
use crate::network::{Link, Place};
use crate::rng::Rng;
use crate::scenario::Scenario;
use crate::trace::trace;

/// The task that causes the failures of one run.
pub(crate) struct Nemesis {
    cluster: Cluster,
    rng: Rng,
    scenario: Scenario,
    /// Earliest time for the next loss of disks.
    next_loss: Instant,
}

impl Nemesis {
    pub(crate) fn new(seed: u64, cluster: Cluster, scenario: Scenario) -> Self {
        Self {
            cluster,
            rng: Rng::for_part(seed, "nemesis"),
            scenario,
            next_loss: Instant::now(),
        }
    }

    /// Causes failures until `until`. Then it repairs everything; members that are down start again
    /// later.
    pub(crate) async fn run(mut self, until: Instant) {
        if self.scenario == Scenario::LostDisks && self.rng.once_in(3) {
            self.disturb_founders().await;
        }
        if self.rng.once_in(4) {
            self.fill_a_store();
        }
        if self.rng.once_in(4) && self.cluster.places().len() > 1 {
            self.outlast_patience().await;
        }
        while Instant::now() < until {
            if self.rng.once_in(4) {
                self.harm_a_member();
            } else {
                self.act();
            }
            self.restart_some();
            sleep(Duration::from_millis(self.rng.between(20, 1500))).await;
            if self.rng.once_in(3) {
                self.repair();
                sleep(Duration::from_millis(self.rng.between(100, 2000))).await;
            }
        }
        self.repair();
    }

    /// Disconnects members for longer than any lease is valid, and for longer than a member waits
    /// before it reports an unknown outcome. So late and wrong answers of the disconnected members
    /// occur in this time.
    async fn outlast_patience(&mut self) {
        sleep(Duration::from_millis(self.rng.between(1000, 3000))).await;
        match self.rng.between(0, 2) {
            0 => self.isolate(),
            1 => self.cut_one_way(),
            _ => self.split(),
        }
        sleep(Duration::from_millis(self.rng.between(8000, 10_000))).await;
        self.repair();
    }

    fn act(&mut self) {
        // A single member has no connections to other members.
        let first = if self.cluster.places().len() > 1 {
            0
        } else {
            6
        };
        match self.rng.between(first, 12) {
            0 => self.isolate(),
            1 => self.cut_one_way(),
            2 => self.split(),
            3 => self.bridge(),
            4 | 5 => self.worsen_links(),
            6 => self.kill_one(),
            7 => self.kill_many(),
            8 => self.cut_power_within_a_write(),
            9 => self.slow_a_disk(),
            10 => self.fail_a_disk(),
            11 => self.stop_one(),
            _ => self.move_leader(),
        }
    }

    fn repair(&self) {
        trace!(self.cluster.trace, "nemesis repairs everything");
        self.cluster.network.heal();
        self.cluster.repair_disks();
        self.cluster.resume();
    }

    fn restart_some(&mut self) {
        for place in self.cluster.places() {
            if self.cluster.is_down(place) && self.rng.once_in(2) {
                self.exchange_disks(place);
                self.cluster.start(place);
            }
        }
    }

    fn one(&mut self) -> Place {
        let places = self.cluster.places();
        self.rng.pick(&places)
    }

    /// Returns the leader that a member reports, or any member.
    fn leader(&mut self) -> Place {
        let known = self
            .cluster
            .processes()
            .into_iter()
            .find_map(|(_, process)| process.handle.status().leader);
        known
            .and_then(|id| self.cluster.place_of(id))
            .unwrap_or_else(|| self.one())
    }

    /// Returns the leader half of the time, else any member.
    fn victim(&mut self) -> Place {
        if self.rng.once_in(2) {
            self.leader()
        } else {
            self.one()
        }
    }

    fn cut(&self, from: Place, to: Place) {
        self.cluster
            .network
            .set(from, to, |link| link.is_cut = true);
    }

    fn others(&self, place: Place) -> Vec<Place> {
        self.cluster
            .places()
            .into_iter()
            .filter(|other| *other != place)
            .collect()
    }

    fn isolate(&mut self) {
        let victim = self.victim();
        trace!(self.cluster.trace, "nemesis isolates {victim}");
        for other in self.others(victim) {
            self.cut(victim, other);
            self.cut(other, victim);
        }
    }

    fn cut_one_way(&mut self) {
        if self.rng.once_in(3) {
            return self.close_port();
        }
        let victim = self.victim();
        let is_outward = self.rng.once_in(2);
        let all = self.others(victim);
        let some = if self.rng.once_in(2) {
            all.clone()
        } else {
            vec![self.rng.pick(&all)]
        };
        trace!(
            self.cluster.trace,
            "nemesis cuts {victim} and {some:?} one way, outward {is_outward}"
        );
        for other in some {
            let (from, to) = if is_outward {
                (victim, other)
            } else {
                (other, victim)
            };
            self.cut(from, to);
        }
    }

    /// Closes a member's port like a firewall: some members cannot call it, but it can still call
    /// them.
    fn close_port(&mut self) {
        let victim = self.victim();
        let mut callers = self.others(victim);
        self.rng.shuffle(&mut callers);
        let count = self.rng.index(callers.len()) + 1;
        trace!(
            self.cluster.trace,
            "nemesis closes the port of {victim} for {:?}",
            &callers[..count]
        );
        for caller in &callers[..count] {
            self.cluster
                .network
                .set(*caller, victim, |link| link.is_closed = true);
        }
    }

    fn split(&mut self) {
        let mut places = self.cluster.places();
        self.rng.shuffle(&mut places);
        let at = self.rng.index(places.len());
        let (one, other) = places.split_at(at);
        trace!(self.cluster.trace, "nemesis splits {one:?} from {other:?}");
        for (a, b) in one.iter().flat_map(|a| other.iter().map(move |b| (*a, *b))) {
            self.cut(a, b);
            self.cut(b, a);
        }
    }

    /// Splits the network into two sides. Only one member can reach both.
    fn bridge(&mut self) {
        let bridge = self.one();
        let mut others = self.others(bridge);
        self.rng.shuffle(&mut others);
        let (one, other) = others.split_at(others.len() / 2);
        trace!(
            self.cluster.trace,
            "nemesis leaves only {bridge} connected to both {one:?} and {other:?}"
        );
        for (a, b) in one.iter().flat_map(|a| other.iter().map(move |b| (*a, *b))) {
            self.cut(a, b);
            self.cut(b, a);
        }
    }

    fn worsen_links(&mut self) {
        let most = self.rng.pick(&[5, 20, 80, 400]);
        let link = Link {
            is_cut: false,
            is_closed: false,
            lost: self.rng.pick(&[0, 2, 10, 30]),
            doubled: self.rng.pick(&[0, 5, 30]),
            delay: (1, most),
        };
        trace!(self.cluster.trace, "nemesis worsens links to {link:?}");
        let places = self.cluster.places();
        for from in &places {
            for to in places.iter().filter(|to| *to != from) {
                if self.rng.once_in(2) {
                    self.cluster.network.set(*from, *to, |old| *old = link);
                }
            }
        }
    }

    fn survival(&mut self) -> SurvivingWrites {
        match self.rng.between(0, 2) {
            0 => SurvivingWrites::Nothing,
            1 => SurvivingWrites::Everything,
            _ => SurvivingWrites::Random(self.rng.next()),
        }
    }

    fn death(&mut self) -> Death {
        if self.rng.once_in(3) {
            Death::Killed
        } else {
            Death::PowerCut(self.survival())
        }
    }

    fn kill_one(&mut self) {
        let victim = self.victim();
        let death = self.death();
        self.cluster.kill(victim, death);
    }

    fn kill_many(&mut self) {
        let spared = self.rng.once_in(2);
        for place in self.cluster.places() {
            if !spared || self.rng.once_in(2) {
                let death = self.death();
                self.cluster.kill(place, death);
            }
        }
    }

    fn cut_power_within_a_write(&mut self) {
        let victim = self.victim();
        let after = self.rng.between(0, 12);
        let survival = SurvivingWrites::Random(self.rng.next());
        trace!(
            self.cluster.trace,
            "nemesis cuts the power of {victim} after {after} calls"
        );
        self.cluster
            .fail_disk(victim, after, Fault::PowerCut, survival);
    }

    fn slow_a_disk(&mut self) {
        let victim = self.victim();
        let pace = self
            .rng
            .pick(&[Pace::Steady(5, 40), Pace::Steady(100, 400), Pace::Frozen]);
        trace!(
            self.cluster.trace,
            "nemesis slows the disk of {victim}: {pace:?}"
        );
        if let Some(disk) = self.cluster.disk(victim) {
            disk.set_pace(pace);
        }
    }

    fn fail_a_disk(&mut self) {
        let victim = self.victim();
        let fault = self
            .rng
            .pick(&[Fault::Eio, Fault::Enospc, Fault::ShortWrite]);
        let after = self.rng.between(0, 12);
        trace!(
            self.cluster.trace,
            "nemesis fails the disk of {victim} with {fault:?} after {after} calls"
        );
        self.cluster
            .fail_disk(victim, after, fault, SurvivingWrites::Everything);
    }

    fn move_leader(&mut self) {
        let leader = self.leader();
        let target = self.one();
        let Some(process) = self.cluster.process(leader) else {
            return;
        };
        let target = self
            .cluster
            .process(target)
            .map(|process| process.handle.header().member_id);
        let Some(target) = target else { return };
        trace!(
            self.cluster.trace,
            "nemesis asks {leader} to transfer the leadership to {target}"
        );
        let life = process.life.clone();
        // The leader may refuse.
        life.spawn(async move {
            process
                .handle
                .cluster()
                .move_leader(target)
                .await
                .map_err(drop)
        });
    }

    fn stop_one(&mut self) {
        let victim = self.victim();
        self.cluster.stop(victim);
    }
}

//! The members of one run. This file starts, stops, pauses and kills their processes, and sends
//! them the requests of clients. `disks` has the events on their disks.

mod disks;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use consensus::{Error, SimProcess};
use model::MemberId;
use node::{Failure, Handle, Member, Node};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};
use wal::{Fault, SurvivingWrites};

use crate::connection::place_of;
use crate::disk::{Disk, HEALTHY};
use crate::member::{self, Site};
use crate::network::{Network, Place};
use crate::rng::Rng;
use crate::store::Store;
use crate::trace::{Trace, trace, violation};

/// Cause of a member's death.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Death {
    /// Its process is killed. All its writes survive in the system's cache.
    Killed,
    /// Its machine loses power. Unsynced writes survive by chance, or not at all.
    PowerCut(SurvivingWrites),
}

/// A running member.
#[derive(Clone)]
pub(crate) struct Process {
    pub(crate) handle: Handle,
    pub(crate) life: SimProcess,
    pub(crate) disk: Disk,
    /// Becomes true when the member dies.
    is_dead: watch::Receiver<bool>,
}

impl Process {
    /// Waits until the member is dead.
    pub(crate) async fn died(&self) {
        // An error means that the sender was dropped together with the process.
        drop(self.is_dead.clone().wait_for(|dead| *dead).await);
    }
}

struct Slot {
    site: Site,
    /// Number of starts.
    lives: u64,
    running: Option<Running>,
    /// Kind of the power failure that follows the next fault of the disk.
    planned_cut: Option<SurvivingWrites>,
    /// Copies of disk and store from the last start.
    earlier: Option<(Disk, Store)>,
    /// Whether the other members may remove it although it has all its data.
    may_be_removed: bool,
}

struct Running {
    life: SimProcess,
    death: watch::Sender<bool>,
    /// The running member. Absent while it starts.
    process: Option<Process>,
    stop: Option<oneshot::Sender<()>>,
}

/// The cluster. Clones share its state.
#[derive(Clone)]
pub(crate) struct Cluster {
    slots: Arc<Mutex<BTreeMap<Place, Slot>>>,
    pub(crate) network: Network,
    pub(crate) trace: Trace,
    seed: u64,
}

/// Failure of a request to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Unanswered {
    /// The request has no effect, now or later.
    Refused(String),
    /// The outcome is unknown: the request may have had its effect, or may still have it.
    Unknown(String),
}

impl Cluster {
    pub(crate) fn new(seed: u64, trace: Trace) -> Self {
        let network = Network::new(Rng::for_part(seed, "network"), trace.clone());
        Self {
            slots: Arc::default(),
            network,
            trace,
            seed,
        }
    }

    /// Adds a member that was never started.
    pub(crate) fn add(&self, site: Site) {
        let place = site.place;
        let slot = Slot {
            site,
            lives: 0,
            running: None,
            planned_cut: None,
            earlier: None,
            may_be_removed: false,
        };
        self.slots.lock().insert(place, slot);
    }

    pub(crate) fn places(&self) -> Vec<Place> {
        self.slots.lock().keys().copied().collect()
    }

    /// Returns the members that run and accept requests.
    pub(crate) fn processes(&self) -> Vec<(Place, Process)> {
        let slots = self.slots.lock();
        let running = slots
            .iter()
            .filter_map(|(place, slot)| Some((*place, slot.running.as_ref()?.process.clone()?)));
        running.collect()
    }

    pub(crate) fn process(&self, place: Place) -> Option<Process> {
        self.slots
            .lock()
            .get(&place)?
            .running
            .as_ref()?
            .process
            .clone()
    }

    /// Returns the members in the membership of the most advanced running member. Empty if no
    /// member runs.
    pub(crate) fn members(&self) -> Vec<Member> {
        let processes = self.processes().into_iter();
        let newest = processes.max_by_key(|(_, process)| process.handle.status().applied);
        newest
            .map(|(_, process)| process.handle.cluster().members())
            .unwrap_or_default()
    }

    /// Returns the voters and their ids, according to [`Self::members`].
    pub(crate) fn voters(&self) -> BTreeMap<Place, MemberId> {
        let voters = self.members().into_iter().filter(|member| member.votes);
        voters
            .filter_map(|member| Some((place_of(member.info.peer_urls.first()?), member.id)))
            .collect()
    }

    /// Allows the other members to remove a member.
    pub(crate) fn expect_removal(&self, place: Place) {
        if let Some(slot) = self.slots.lock().get_mut(&place) {
            slot.may_be_removed = true;
        }
    }

    /// Kills a member and removes it from the simulation for ever.
    pub(crate) fn retire(&self, place: Place) {
        self.kill(place, Death::Killed);
        self.slots.lock().remove(&place);
        trace!(self.trace, "{place} has left for ever");
    }

    pub(crate) fn is_down(&self, place: Place) -> bool {
        self.slots
            .lock()
            .get(&place)
            .is_some_and(|slot| slot.running.is_none())
    }

    pub(crate) fn disk(&self, place: Place) -> Option<Disk> {
        self.slots
            .lock()
            .get(&place)
            .map(|slot| slot.site.disk.clone())
    }

    pub(crate) fn disks(&self) -> Vec<(Place, Disk)> {
        self.slots
            .lock()
            .iter()
            .map(|(place, slot)| (*place, slot.site.disk.clone()))
            .collect()
    }

    /// Returns the running member with this id.
    pub(crate) fn place_of(&self, id: MemberId) -> Option<Place> {
        let processes = self.processes().into_iter();
        processes
            .filter(|(_, process)| process.handle.header().member_id == id)
            .map(|(place, _)| place)
            .next()
    }

    /// Starts a member, unless it runs.
    pub(crate) fn start(&self, place: Place) {
        let mut slots = self.slots.lock();
        let Some(slot) = slots.get_mut(&place).filter(|slot| slot.running.is_none()) else {
            return;
        };
        slot.lives += 1;
        slot.earlier = Some((slot.site.disk.copy(), slot.site.store.copy()));
        let number = slot.lives;
        let chance = Rng::for_part(self.seed, &format!("life {place}.{number}")).next();
        let life = SimProcess::with_clock(chance, slot.site.clock);
        let (death, is_dead) = watch::channel(false);
        let (stop, stopped) = oneshot::channel();
        slot.running = Some(Running {
            life: life.clone(),
            death,
            process: None,
            stop: Some(stop),
        });
        let site = slot.site.clone();
        drop(slots);
        trace!(self.trace, "{place} starts, number {number}");
        let cluster = self.clone();
        let living = life.clone();
        let lived =
            life.spawn(async move { cluster.live(site, number, living, is_dead, stopped).await });
        let cluster = self.clone();
        tokio::spawn(async move {
            if let Ok(ended) = lived.await {
                cluster.ended(place, number, &ended);
            }
        });
    }

    /// Runs a member until it ends by itself. Returns the reason.
    async fn live(
        &self,
        site: Site,
        number: u64,
        life: SimProcess,
        is_dead: watch::Receiver<bool>,
        stopped: oneshot::Receiver<()>,
    ) -> String {
        let place = site.place;
        let mut node: Node = match member::start(&site, self.network.clone(), life.clone()).await {
            Ok(node) => node,
            Err(failure) => {
                self.set_data_aside(place, &failure);
                return format!("start failed: {failure}");
            }
        };
        let process = Process {
            handle: node.handle(),
            life: life.clone(),
            disk: site.disk.clone(),
            is_dead,
        };
        {
            let mut slots = self.slots.lock();
            let slot = slots.get_mut(&place).filter(|slot| slot.lives == number);
            let Some(running) = slot.and_then(|slot| slot.running.as_mut()) else {
                return "replaced by a later start".to_owned();
            };
            running.process = Some(process);
        }
        trace!(
            self.trace,
            "{place} runs at revision {}",
            node.handle().revision()
        );
        tokio::select! {
            biased;
            failure = node.failed() => {
                self.set_data_aside(place, &failure);
                format!("failed: {failure}")
            }
            _ = stopped => match node.stop().await {
                Ok(()) => "stopped".to_owned(),
                Err(failure) => format!("stopped with {failure}"),
            },
        }
    }

    /// Gives a member empty disks if its error says that its data are useless, as the program does.
    /// It is a violation if the member had no reason to give its data up.
    fn set_data_aside(&self, place: Place, end: &Failure) {
        let mut slots = self.slots.lock();
        let has_others = |slot: &&mut Slot| slot.site.members.len() > 1;
        let Some(slot) = slots
            .get_mut(&place)
            .filter(has_others)
            .filter(|_| end.is_departure())
        else {
            return;
        };
        let is_due = match end {
            Failure::Dismissed { .. } | Failure::Consensus(Error::Removed) => slot.may_be_removed,
            Failure::Consensus(Error::LostLog(_)) => slot.site.disk.is_copy,
            Failure::Consensus(Error::OtherFounders(_) | Error::Succeeded(_)) => true,
            _ => false,
        };
        if !is_due {
            violation!(
                self.trace,
                "member identity",
                "{place} gives up its data: {end}"
            );
        }
        slot.empty(self.seed);
        slot.site.has_left = true;
    }

    /// Handles a member that ended by itself.
    fn ended(&self, place: Place, number: u64, why: &str) {
        let planned = {
            let mut slots = self.slots.lock();
            let Some(slot) = slots.get_mut(&place).filter(|slot| slot.lives == number) else {
                return;
            };
            slot.planned_cut.take()
        };
        trace!(self.trace, "{place} ended: {why}");
        self.kill(place, planned.map_or(Death::Killed, Death::PowerCut));
    }

    /// Kills a member at once.
    pub(crate) fn kill(&self, place: Place, death: Death) {
        let mut slots = self.slots.lock();
        let Some(slot) = slots.get_mut(&place) else {
            return;
        };
        let Some(running) = slot.running.take() else {
            return;
        };
        slot.planned_cut = None;
        slot.site.disk.set_pace(HEALTHY);
        match death {
            Death::Killed => slot.site.disk.fs.restart(),
            Death::PowerCut(survival) => slot.site.disk.fs.power_cycle(survival),
        }
        drop(slots);
        trace!(self.trace, "{place} dies: {death:?}");
        self.network.serve(place, None);
        running.death.send_replace(true);
        running.life.end();
    }

    /// Makes a member's disk fail after a number of calls. The fault ends the process.
    pub(crate) fn fail_disk(
        &self,
        place: Place,
        after: u64,
        fault: Fault,
        survival: SurvivingWrites,
    ) {
        let mut slots = self.slots.lock();
        let Some(slot) = slots.get_mut(&place) else {
            return;
        };
        if fault == Fault::PowerCut {
            slot.planned_cut = Some(survival);
        }
        slot.site.disk.fs.fail_after(after, fault);
    }

    /// Repairs all disks.
    pub(crate) fn repair_disks(&self) {
        for slot in self.slots.lock().values_mut() {
            // This does not undo a power failure that has begun.
            slot.site.disk.fs.heal();
            slot.site.disk.set_pace(HEALTHY);
            slot.site.store.repair();
        }
    }

    /// Requests an orderly stop of a member.
    pub(crate) fn stop(&self, place: Place) {
        let mut slots = self.slots.lock();
        let stop = slots
            .get_mut(&place)
            .and_then(|slot| slot.running.as_mut())
            .and_then(|running| running.stop.take());
        if let Some(stop) = stop {
            trace!(self.trace, "{place} is asked to stop");
            // The member may have ended already.
            let _ = stop.send(());
        }
    }

    /// Sends a request to a member, as a client does. Returns when the member answers or dies, or
    /// after `patience`.
    ///
    /// # Errors
    ///
    /// [`Unanswered`].
    pub(crate) async fn ask<T, F>(
        &self,
        place: Place,
        patience: Duration,
        question: impl FnOnce(Handle) -> F,
    ) -> Result<T, Unanswered>
    where
        F: Future<Output = Result<T, node::Error>>,
    {
        let Some(process) = self.process(place) else {
            return Err(Unanswered::Refused("not running".to_owned()));
        };
        let answer = process.life.run(question(process.handle.clone()));
        tokio::select! {
            biased;
            () = process.died() => Err(Unanswered::Unknown("died".to_owned())),
            answer = timeout(patience, answer) => match answer {
                Ok(Ok(answer)) => Ok(answer),
                Ok(Err(error)) => Err(self.unanswered(&error)),
                Err(_elapsed) => Err(Unanswered::Unknown("timeout".to_owned())),
            },
        }
    }

    fn unanswered(&self, error: &node::Error) -> Unanswered {
        match error {
            node::Error::Rejected(_)
            | node::Error::Invalid(_)
            | node::Error::KeyReused
            | node::Error::LimitReached(_)
            | node::Error::PasswordTooLong
            | node::Error::VerifyOnly => Unanswered::Refused(error.to_string()),
            node::Error::Unavailable(unavailable) if unavailable.outcome_unknown() => {
                Unanswered::Unknown(error.to_string())
            }
            node::Error::Unavailable(_) => Unanswered::Refused(error.to_string()),
            node::Error::Fault => {
                violation!(self.trace, "reads", "a member could not read its store");
                Unanswered::Unknown(error.to_string())
            }
        }
    }
}

/// Faults that a member survives: pauses, and stores that are lost, are full or fail.
impl Cluster {
    /// Pauses a member for some time. Then it continues where it was.
    pub(crate) fn pause(&self, place: Place, time: Duration) {
        let slots = self.slots.lock();
        let Some(running) = slots.get(&place).and_then(|slot| slot.running.as_ref()) else {
            return;
        };
        trace!(self.trace, "{place} is paused for {time:?}");
        let life = running.life.clone();
        life.pause();
        tokio::spawn(async move {
            sleep(time).await;
            life.resume();
        });
    }

    /// Ends all pauses.
    pub(crate) fn resume(&self) {
        for running in self
            .slots
            .lock()
            .values()
            .filter_map(|slot| slot.running.as_ref())
        {
            running.life.resume();
        }
    }

    /// Deletes all but the first `records` of the store of a stopped member. A member without a
    /// complete log keeps its store, because it could not get another one.
    pub(crate) fn lose_store(&self, place: Place, records: usize) {
        let mut slots = self.slots.lock();
        let Some(slot) = slots.get_mut(&place).filter(|slot| slot.running.is_none()) else {
            return;
        };
        if slot.site.disk.written().is_some_and(|log| log.reaches(0)) {
            trace!(
                self.trace,
                "{place} has lost its store except {records} records"
            );
            slot.site.store = slot.site.store.cut_to(records);
        }
    }

    /// Makes a member's store full, until all disks are repaired.
    pub(crate) fn fill_store(&self, place: Place) {
        if let Some(slot) = self.slots.lock().get(&place) {
            trace!(self.trace, "the store of {place} is full");
            slot.site.store.fill();
        }
    }

    /// Makes the next write to a member's store fail after a number of partitions. The fault ends
    /// the member, and its machine then loses power.
    pub(crate) fn fail_store(&self, place: Place, partitions: usize, survival: SurvivingWrites) {
        if let Some(slot) = self.slots.lock().get_mut(&place) {
            trace!(
                self.trace,
                "the store of {place} fails after {partitions} partitions, then its power: {survival:?}"
            );
            slot.site.store.fail_after(partitions);
            slot.planned_cut = Some(survival);
        }
    }
}

//! Runs test clusters over simulated connections, with members that can be stopped, partitioned,
//! and restarted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use model::{ClusterVersion, MemberId};
use openraft::async_runtime::watch::WatchReceiver;
use state::{MemoryLocation, MemoryStorage};
use tokio::time::{Instant, sleep, timeout};

use super::wires::{MemberWires, Wires};
use super::{Disks, RaftMember, put, soon};
use crate::{
    Config, Error, Execution, Leadership, MemberChange, MemberInfo, MembersError, SimProcess,
    VotingRole,
};

/// The default election timeout, for tests that wait for an election. It tolerates the machine
/// pausing for half a second.
pub(super) const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The election timeout for tests that need a stable leader. It tolerates pauses of three seconds
/// or more.
pub(super) const LONG_ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn id(member: u64) -> MemberId {
    MemberId::new(member)
}

pub(super) fn url(member: u64) -> String {
    format!("http://{member}")
}

pub(super) fn info(member: u64) -> MemberInfo {
    MemberInfo {
        name: format!("n{member}"),
        peer_urls: vec![url(member)],
        ..MemberInfo::default()
    }
}

/// Returns a learner as an operator would add it.
pub(super) fn learner(member: u64) -> crate::Member {
    let info = MemberInfo {
        name: String::new(),
        voting_role: VotingRole::Learner,
        ..info(member)
    };
    crate::Member {
        id: id(member),
        info,
        votes: false,
    }
}

pub(super) async fn until(is_so: impl Fn() -> bool) {
    let becomes_true = async {
        while !is_so() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(20), becomes_true)
        .await
        .unwrap();
}

/// Runs a test that takes minutes of virtual time, and fails it after a virtual hour. The runtime's
/// clock must be paused.
pub(super) async fn in_virtual_time(test: impl AsyncFnOnce(Execution)) {
    let execution = Execution::inline(Arc::new(|| sleep(Duration::from_millis(1)).boxed()));
    let process = SimProcess::new(1);
    timeout(Duration::from_secs(3600), process.run(test(execution)))
        .await
        .unwrap();
}

pub(super) struct Cluster {
    pub(super) wires: Wires,
    first: Vec<u64>,
    pub(super) disks: BTreeMap<u64, Disks>,
    running: BTreeMap<u64, RaftMember>,
    execution: Execution,
    election_timeout: Duration,
    snapshot_count: u64,
    pub(super) options: state::Options,
    /// Each member's leader priority, which takes effect the next time that member starts.
    pub(super) priorities: BTreeMap<u64, u32>,
    /// How much log to keep behind a snapshot, which takes effect as each member starts.
    pub(super) catch_up_bytes: u64,
}

impl Cluster {
    /// Starts a cluster with a short election timeout, so an unresponsive leader is replaced
    /// quickly.
    pub(super) async fn with_voters(first: &[u64]) -> Self {
        let cluster = Self::started(first, Execution::Threads, ELECTION_TIMEOUT, 10_000).await;
        cluster.agreed().await;
        cluster
    }

    /// Starts a cluster whose leader stays in place until it stops or transfers leadership.
    pub(super) async fn stable(first: &[u64]) -> Self {
        Self::with_snapshots_every(first, 10_000).await
    }

    /// Starts a cluster that has a stable leader and takes a snapshot every `snapshot_count`
    /// entries.
    pub(super) async fn with_snapshots_every(first: &[u64], snapshot_count: u64) -> Self {
        Self::run_by(Execution::Threads, first, snapshot_count).await
    }

    pub(super) async fn run_by(execution: Execution, first: &[u64], snapshot_count: u64) -> Self {
        let cluster = Self::started(first, execution, LONG_ELECTION_TIMEOUT, snapshot_count).await;
        // The initial members all campaign at once and may need another election. Trigger it
        // instead of waiting for the timeout.
        while timeout(Duration::from_secs(1), cluster.agreed())
            .await
            .is_err()
        {
            cluster
                .at(first[0])
                .handle
                .raft
                .trigger()
                .elect(true)
                .await
                .unwrap();
        }
        cluster
    }

    /// Starts a cluster with the default election timeout, for tests that run in virtual time.
    pub(super) async fn with_default_timing(execution: Execution, first: &[u64]) -> Self {
        let cluster = Self::started(first, execution, ELECTION_TIMEOUT, 100).await;
        cluster.agreed().await;
        cluster
    }

    /// Waits until all running members agree on the leader.
    async fn agreed(&self) {
        loop {
            let leader = self.leader().await;
            let followed = Leadership::Follower { leader: id(leader) };
            let follows = |member: &RaftMember| *member.handle.leadership().borrow() == followed;
            if self
                .running
                .iter()
                .all(|(member, running)| *member == leader || follows(running))
            {
                return;
            }
            sleep(Duration::from_millis(5)).await;
        }
    }

    async fn started(
        first: &[u64],
        execution: Execution,
        election_timeout: Duration,
        snapshot_count: u64,
    ) -> Self {
        let mut cluster = Self {
            wires: Wires::default(),
            first: first.to_vec(),
            disks: BTreeMap::new(),
            running: BTreeMap::new(),
            execution,
            election_timeout,
            snapshot_count,
            options: state::Options::default(),
            priorities: BTreeMap::new(),
            catch_up_bytes: crate::CATCH_UP_BYTES,
        };
        for member in first {
            cluster.start(*member).await;
        }
        cluster
    }

    pub(super) async fn start(&mut self, member: u64) {
        let started = self.try_start(member).await.unwrap();
        self.wires.plug(&url(member), started.peer.clone());
        self.running.insert(member, started);
    }

    pub(super) async fn try_start(&mut self, member: u64) -> Result<RaftMember, Error> {
        let disks = self.disks.entry(member).or_insert_with(|| Disks {
            wires: self.wires.clone(),
            execution: self.execution.clone(),
            ..Disks::new()
        });
        let is_first = self.first.contains(&member);
        let members = self
            .first
            .iter()
            .filter(|_| is_first)
            .map(|member| (id(*member), info(*member)))
            .collect();
        let config = Config {
            leader_priority: self.priorities.get(&member).copied().unwrap_or(0),
            disk_stall_timeout: Some(Duration::from_secs(60)),
            others: self
                .first
                .iter()
                .filter(|other| **other != member)
                .map(|other| vec![url(*other)])
                .collect(),
            timing: crate::Timing {
                election_timeout: self.election_timeout,
                heartbeat: ELECTION_TIMEOUT / 10,
            },
            snapshot_count: self.snapshot_count,
            catch_up_bytes: self.catch_up_bytes,
            ..Config::new(model::ClusterId::new(0xc1), id(member), members)
        };
        let outlet = MemberWires {
            wires: self.wires.clone(),
            own_url: url(member),
        };
        disks.try_start_at(config, self.options, outlet).await
    }

    pub(super) async fn stop(&mut self, member: u64) {
        let stopped = self.running.remove(&member).unwrap();
        stopped.tasks.shutdown().await.unwrap();
        self.wires.unplug(&url(member));
    }

    /// Gives a stopped member an empty store whose free space the test can control.
    pub(super) fn exchange_store(&mut self, member: u64) -> Arc<MemoryStorage> {
        let storage = Arc::new(MemoryStorage::new());
        self.disks.get_mut(&member).unwrap().location = MemoryLocation::over(storage.clone());
        storage
    }

    pub(super) fn at(&self, member: u64) -> &RaftMember {
        &self.running[&member]
    }

    /// Publishes the member's client URLs, as every member does after it starts.
    pub(super) async fn announce(&self, member: u64) {
        let client_urls = vec![format!("http://client-of-{member}")];
        let max_cluster_version = ClusterVersion::NEWEST;
        let change = MemberChange::Describe {
            id: id(member),
            name: format!("n{member}"),
            client_urls,
            max_cluster_version,
        };
        self.change_members(member, change).await;
    }

    /// Changes the membership, retrying as a client would. On a loaded machine, a member may have
    /// missed a heartbeat or may not have caught up yet.
    pub(super) async fn change_members(&self, by: u64, change: MemberChange) -> Vec<crate::Member> {
        let changed = async {
            loop {
                match self
                    .at(by)
                    .handle
                    .change_members(change.clone(), soon())
                    .await
                {
                    Err(MembersError::Unhealthy | MembersError::LearnerNotReady) => {
                        sleep(Duration::from_millis(5)).await
                    }
                    changed => return changed.unwrap(),
                }
            }
        };
        timeout(Duration::from_secs(20), changed).await.unwrap()
    }

    pub(super) fn leader_among(&self, members: &[u64]) -> Option<u64> {
        let leads = |member: &&u64| {
            matches!(
                *self.at(**member).handle.leadership().borrow(),
                Leadership::Leader { .. }
            )
        };
        members.iter().find(leads).copied()
    }

    /// Waits until a majority of the running members agree on a leader, and returns it.
    pub(super) async fn leader(&self) -> u64 {
        let found = async {
            loop {
                let leads = |member: &&RaftMember| {
                    matches!(
                        *member.handle.leadership().borrow(),
                        Leadership::Leader { .. }
                    )
                };
                if let Some((leader, _)) = self.running.iter().find(|(_, member)| leads(member)) {
                    return *leader;
                }
                sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(Duration::from_secs(20), found).await.unwrap()
    }

    /// Keeps trying to transfer leadership until `from` follows `to`.
    ///
    /// We have to retry because a leader rejects the transfer if it hasn't had recent responses,
    /// and because the transfer announcement expires quickly. The third member may also become the
    /// leader instead, in which case we ask that member next.
    pub(super) async fn move_leader(&self, from: u64, to: u64) {
        let moved = async {
            while *self.at(from).handle.leadership().borrow()
                != (Leadership::Follower { leader: id(to) })
            {
                let leader = &self.at(self.leader().await).handle;
                let _ = leader
                    .move_leader(id(to), Instant::now() + Duration::from_secs(2))
                    .await;
                sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(Duration::from_secs(20), moved).await.unwrap();
    }

    pub(super) async fn follower(&self) -> u64 {
        let leader = self.leader().await;
        *self
            .running
            .keys()
            .find(|member| **member != leader)
            .unwrap()
    }

    /// Writes more entries than the log retains behind a snapshot.
    pub(super) async fn write_more_than_logs_keep(&self, member: u64, round: u64) {
        let before = self.at(member).handle.status().last;
        self.write_much(member, round).await;
        // The log is only purged after a flush, and a flush may outlast the writes. We keep writing
        // because each write can trigger another flush. The log is also retained for longer during
        // a snapshot transfer or for a slow member.
        let deadline = soon();
        while self.purged(member) <= before.get() {
            let purged = self.purged(member);
            assert!(
                Instant::now() < deadline,
                "the log of {member} is not purged up to {before:?}, but to {purged}"
            );
            self.at(member).put("k0", &format!("{round}-more")).await;
        }
    }

    /// Writes more entries than the log retains when no transfer is pinning it.
    pub(super) async fn write_much(&self, member: u64, round: u64) {
        self.write(member, round, crate::CATCH_UP_ENTRIES + 3_000)
            .await;
    }

    /// Writes `count` entries, many at a time.
    pub(super) async fn write(&self, member: u64, round: u64, count: u64) {
        let writes = (0..count).map(|n| {
            let handle = self.at(member).handle.clone();
            async move {
                handle
                    .propose(
                        put(&format!("k{}", n % 500), &format!("{round}-{n}")),
                        soon(),
                    )
                    .await
                    .unwrap()
            }
        });
        futures::StreamExt::collect::<Vec<_>>(futures::StreamExt::buffer_unordered(
            futures::stream::iter(writes),
            256,
        ))
        .await;
    }

    pub(super) fn purged(&self, member: u64) -> u64 {
        self.at(member)
            .handle
            .raft
            .data_metrics()
            .borrow_watched()
            .purged
            .map_or(0, |purged| purged.index)
    }

    /// Waits until `member` has applied everything that `with` has applied.
    pub(super) async fn caught_up(&self, member: u64, with: u64) {
        let target = self.at(with).handle.status().applied;
        let caught_up = async {
            while self.at(member).handle.status().applied < target {
                sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(Duration::from_secs(20), caught_up).await.unwrap();
    }

    pub(super) async fn shutdown(mut self) {
        for (_, member) in std::mem::take(&mut self.running) {
            let faults = member.faults.clone();
            member.tasks.shutdown().await.unwrap();
            let faults = faults.lock();
            assert!(
                faults.iter().all(|fault| matches!(fault, Error::Removed)),
                "{faults:?}"
            );
        }
    }
}

//! The settings of a simulated member, and its environment: disks, connections and clocks.

use std::sync::Arc;
use std::time::Duration;

use consensus::{LostMajority, SimProcess, by_clock};
use model::Limits;
use node::{
    AutoCompaction, ClusterState, Config, Environment, Failure, InitialCluster, Node, PeerListen,
};
use testkit::Rng;
use transport::Timing;

use crate::condition::Condition;
use crate::connection::{SimDialer, url};
use crate::disk::Disk;
use crate::network::{Network, NodeIndex, Server};
use crate::store::Store;
use crate::tuning;

/// Cluster token. As in a real cluster, it separates the ids of clusters.
const TOKEN: &str = "simulated";

/// Time of day at the start of a run, in milliseconds since 1970.
pub(crate) const CLOCK_START_MS: u64 = 1_800_000_000_000;

/// The default of `--election-timeout`.
pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// Time after which a member with a stalled disk ends.
pub(crate) const DISK_STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// Interval of the comparison of hashes. It is short, so that comparisons meet all kinds of faults.
const HASH_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Speeds of the members' clocks, in thousandths of the real speed. The last one is the fastest.
pub(crate) const CLOCKS: [u32; 5] = [900, 950, 1000, 1050, 1100];

/// Returns the shortest time in microseconds for which a lease of `ttl` seconds is valid, whichever
/// member's clock counts it.
pub(crate) fn shortest_lifetime(ttl: i64) -> u64 {
    let [.., fastest] = CLOCKS;
    u64::try_from(ttl).expect("a TTL") * 1_000_000_000 / u64::from(fastest)
}

/// The settings and disks of a member: everything but its process.
#[derive(Clone)]
pub(crate) struct MemberSetup {
    pub(crate) node: NodeIndex,
    /// The members whose name and peer URL it uses. They are its own, unless an operator has
    /// confused it with another member.
    pub(crate) name: NodeIndex,
    pub(crate) address: NodeIndex,
    pub(crate) disk: Disk,
    pub(crate) store: Store,
    /// Speed of its clock: one of [`CLOCKS`].
    pub(crate) clock: u32,
    /// Delay of its time of day in milliseconds.
    pub(crate) late: u64,
    /// Applied entries after which the state is flushed and the log purged.
    pub(crate) snapshot_count: u64,
    /// Largest first budget of a write. A tiny one forces retries.
    pub(crate) first_budget_max: u32,
    pub(crate) tuning: node::Tuning,
    /// The first members of the cluster, or the members that exist when this one joins.
    pub(crate) members: Vec<NodeIndex>,
    /// Whether it may begin the cluster, or can only join it.
    pub(crate) cluster: ClusterState,
    /// Whether it has set its data aside. Such a member can only join.
    pub(crate) has_left: bool,
    /// Whether its next start is the first one with `--force-new-cluster`.
    pub(crate) is_forced: bool,
    /// Whether it has `--vote=false`.
    pub(crate) is_replica: bool,
    /// Its `--leader-priority`.
    pub(crate) priority: u32,
}

/// Returns the default timing flags, by the clock of the calling process.
pub(crate) fn timing() -> Timing {
    Timing {
        heartbeat: by_clock(Duration::from_millis(100)),
        election_timeout: by_clock(ELECTION_TIMEOUT),
    }
}

/// Whether the members of a run have leader priorities. Such seeds meet each condition.
pub(crate) fn has_priorities(seed: u64) -> bool {
    seed % 11 == 4
}

/// Selects the largest first budget of a member. Each retry costs a commit, so where commits are
/// slow, members have the program's value. Otherwise the checks of progress would measure retries.
fn first_budget_max(seed: u64, node: NodeIndex) -> u32 {
    match Condition::from_seed(seed) {
        Condition::RoundTrips(_) | Condition::Syncs(_) => u32::MAX,
        _ => Rng::for_part(seed, &format!("budget {node}")).pick(&[1, 20, u32::MAX]),
    }
}

/// Returns the name of a member.
pub(crate) fn name(node: NodeIndex) -> String {
    format!("m{node}")
}

impl MemberSetup {
    /// Returns a member that was never started. Its clocks are correct.
    pub(crate) fn new(
        seed: u64,
        node: NodeIndex,
        members: Vec<NodeIndex>,
        cluster: ClusterState,
    ) -> Self {
        Self {
            node,
            name: node,
            address: node,
            disk: Disk::new(
                Rng::for_part(seed, &format!("disk {node}")),
                Condition::from_seed(seed),
            ),
            store: Store::default(),
            clock: 1000,
            late: 0,
            snapshot_count: 100,
            first_budget_max: first_budget_max(seed, node),
            tuning: tuning::choose(seed, node),
            members,
            cluster,
            has_left: false,
            is_forced: false,
            is_replica: false,
            priority: if has_priorities(seed) {
                Rng::for_part(seed, &format!("priority {node}")).pick(&[0, 1, 2])
            } else {
                0
            },
        }
    }

    /// Returns the settings. The caller must be a task of the member's process, whose clock decides
    /// the length of its timers.
    fn config(&self) -> Config {
        let members = self
            .members
            .iter()
            .map(|node| (name(*node), vec![url(*node)]));
        let state = if self.has_left {
            ClusterState::Left
        } else {
            self.cluster
        };
        let initial_cluster = InitialCluster {
            members: members.collect(),
            token: TOKEN.to_owned(),
            state,
        };
        Config {
            name: name(self.name),
            data_dir: "/member".into(),
            wal_dir: None,
            initial_cluster,
            listens_for_cluster: true,
            is_client_port_open: false,
            backup_target: None,
            discovery: None,
            peer_urls: vec![url(self.address)],
            peer_listen: PeerListen::At(Vec::new()),
            peer_tls: None,
            client_tls: None,
            client_urls: vec![format!("http://m{}:2379", self.node)],
            heartbeat_interval: timing().heartbeat,
            election_timeout: timing().election_timeout,
            snapshot_count: self.snapshot_count,
            // This is also the largest number of entries in a message.
            catch_up_entries: (self.snapshot_count / 2).min(16),
            request_bytes_max: 1536 << 10,
            write_work_max: None,
            first_budget_max: self.first_budget_max,
            memory_bytes: 8 << 30,
            client_memory_max: 8 << 30,
            limits: Limits::default(),
            auto_compaction: AutoCompaction::BySize,
            tuning: self.tuning,
            watch_progress_interval: Duration::from_secs(2),
            slow_request_threshold: Duration::MAX,
            strict_reconfig_check: true,
            learners_max: 1,
            may_vote: !self.is_replica,
            leader_priority: self.priority,
            auto_membership: true,
            disk_stall_timeout: Some(DISK_STALL_TIMEOUT),
            maintenance: node::MaintenanceConfig {
                hash_check_interval: Some(HASH_CHECK_INTERVAL),
                ..node::MaintenanceConfig::default()
            },
            auth: node::AuthConfig::default(),
        }
    }
}

/// Starts a member. If it has no data, this returns only after it has joined a cluster, but other
/// members can call it before.
///
/// # Errors
///
/// The member did not start, for example because its log or its store failed. The caller treats the
/// process as ended.
pub(crate) async fn start(
    setup: &MemberSetup,
    network: Network,
    incarnation: SimProcess,
) -> Result<Node, Failure> {
    Node::start_in(setup.config(), environment(setup, network, incarnation)).await
}

/// Whether a member with `--force-new-cluster` finds that it is to continue alone.
pub(crate) async fn confirm_loss(
    setup: &MemberSetup,
    network: Network,
    incarnation: SimProcess,
) -> bool {
    let Environment {
        log, dialer, serve, ..
    } = environment(setup, network, incarnation);
    let claim = log.open().and_then(|log| LostMajority::from_log(&log));
    let Some(claim) = claim.expect("a healthy disk") else {
        return false;
    };
    let others = setup.members.iter().filter(|node| **node != setup.node);
    let listed: Vec<_> = others.map(|node| vec![url(*node)]).collect();
    claim.confirm(&listed, &*dialer, &serve).await
}

fn environment(setup: &MemberSetup, network: Network, incarnation: SimProcess) -> Environment {
    let trace = network.trace.clone();
    let late = setup.late;
    let node = setup.node;
    let served = network.clone();
    let living = incarnation.clone();
    Environment {
        log: setup.disk.log_location(),
        location: Arc::new(setup.store.clone()),
        dialer: Arc::new(SimDialer::new(network, node, incarnation)),
        serve: Arc::new(move |peer| {
            served.serve(
                node,
                Some(Server {
                    peer,
                    incarnation: living.clone(),
                }),
            )
        }),
        wall_clock: Arc::new(move || CLOCK_START_MS + trace.now() / 1000 - late),
        disks: Vec::new(),
    }
}

//! Defines a simulated member's settings and its environment of disks, connections, and clocks.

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

/// The cluster token, which keeps cluster IDs distinct just as it does in a real cluster.
const TOKEN: &str = "simulated";

/// The wall-clock time at the start of a run, in milliseconds since the Unix epoch.
pub(crate) const CLOCK_START_MS: u64 = 1_800_000_000_000;

/// The default value of `--election-timeout`.
pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a member's disk can stall before the member exits.
pub(crate) const DISK_STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// Kept short so that hash comparisons overlap with every kind of fault.
const HASH_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// The rates at which clocks can run, in thousandths of the true rate. The last is the fastest.
pub(crate) const CLOCKS: [u32; 5] = [900, 950, 1000, 1050, 1100];

/// Returns the shortest time that a lease of `ttl` seconds can last on any member's clock, in
/// microseconds.
pub(crate) fn shortest_lifetime(ttl: i64) -> u64 {
    let [.., fastest] = CLOCKS;
    u64::try_from(ttl).expect("a TTL") * 1_000_000_000 / u64::from(fastest)
}

/// Everything about a member except its process, namely its settings and disks.
#[derive(Clone)]
pub(crate) struct MemberSetup {
    pub(crate) node: NodeIndex,
    /// This field and `address` determine which name and peer URL the member uses. Both normally
    /// refer to the member itself, unless the operator has confused it with another one.
    pub(crate) name: NodeIndex,
    pub(crate) address: NodeIndex,
    pub(crate) disk: Disk,
    pub(crate) store: Store,
    /// The rate of the member's clock, which is one of [`CLOCKS`].
    pub(crate) clock: u32,
    /// How far the member's wall clock lags behind, in milliseconds.
    pub(crate) late: u64,
    /// The member flushes its state and purges its log each time it has applied this many entries.
    pub(crate) snapshot_count: u64,
    /// The maximum initial budget for a write. A tiny value forces retries.
    pub(crate) first_budget_max: u32,
    pub(crate) tuning: node::Tuning,
    /// The initial members. For a member that joins later, these are the members that exist when it
    /// joins.
    pub(crate) members: Vec<NodeIndex>,
    /// Whether the member may bootstrap a cluster or can only join one.
    pub(crate) cluster: ClusterState,
    /// Whether the member has set its data aside, after which it can only join a cluster.
    pub(crate) has_left: bool,
    /// Whether the next start is the member's first with `--force-new-cluster`.
    pub(crate) is_forced: bool,
    /// Whether the member runs with `--vote=false`.
    pub(crate) is_replica: bool,
    /// The value of `--leader-priority`.
    pub(crate) priority: u32,
}

/// Returns the default values of the timing flags, scaled by the calling process's clock.
pub(crate) fn timing() -> Timing {
    Timing {
        heartbeat: by_clock(Duration::from_millis(100)),
        election_timeout: by_clock(ELECTION_TIMEOUT),
    }
}

/// Returns whether the run uses leader priorities. Every condition has some seeds that use them.
pub(crate) fn has_priorities(seed: u64) -> bool {
    seed % 11 == 4
}

/// Picks the maximum initial budget for a member's writes. Each retry costs a commit, so we use the
/// production value when commits are slow. Otherwise, the progress checks would be measuring
/// retries.
fn first_budget_max(seed: u64, node: NodeIndex) -> u32 {
    match Condition::from_seed(seed) {
        Condition::RoundTrips(_) | Condition::Syncs(_) => u32::MAX,
        _ => Rng::for_part(seed, &format!("budget {node}")).pick(&[1, 20, u32::MAX]),
    }
}

pub(crate) fn name(node: NodeIndex) -> String {
    format!("m{node}")
}

impl MemberSetup {
    /// Creates the setup for a member that has never been started and whose clocks are accurate.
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

    /// Builds the member's configuration. This must be called from a task in the member's process,
    /// because that process's clock determines the timer lengths.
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
            protection: node::Protection::Off,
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
            // This is also the maximum number of entries per message.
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

/// Starts a member. If the member has no data, this only returns once it has joined a cluster,
/// although its peers can call it before then.
///
/// # Errors
///
/// Returns an error if the member didn't start, for example because its log or store failed. The
/// caller should treat the process as having exited.
pub(crate) async fn start(
    setup: &MemberSetup,
    network: Network,
    incarnation: SimProcess,
) -> Result<Node, Failure> {
    Node::start_in(setup.config(), environment(setup, network, incarnation)).await
}

/// Returns whether a member started with `--force-new-cluster` decides to continue alone.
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

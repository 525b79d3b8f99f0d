//! Settings of a member, fixed at its start.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use model::Limits;
pub use transport::Tls as PeerTls;

use crate::auth::auth_config::AuthConfig;
use crate::lifecycle::discovery::Discovery;

/// Settings of one member.
#[derive(Clone, Debug)]
pub struct Config {
    /// Human-readable name.
    pub name: String,
    /// Data directory; created if it does not exist.
    pub data_dir: PathBuf,
    /// Directory of the log on a separate disk, if it is not in the data directory.
    pub wal_dir: Option<PathBuf>,
    /// Members that this one asks about the cluster. If there is none, they found it.
    pub initial_cluster: InitialCluster,
    /// Whether a founder first listens for members of an older cluster, in which it may have had a
    /// place. Tests skip that.
    pub listens_for_cluster: bool,
    /// Finds the members of `initial_cluster` if the settings do not name them.
    pub discovery: Option<Arc<dyn Discovery>>,
    /// URLs at which peers reach this member.
    pub peer_urls: Vec<String>,
    /// Addresses on which this member listens for peers.
    pub peer_listen: PeerListen,
    /// Certificates for peer URLs with `https://` or `unixs://`.
    pub peer_tls: Option<PeerTls>,
    /// TLS of the client port. This crate only reports its certificates.
    pub client_tls: Option<tls::Acceptor>,
    /// URLs at which clients reach this member.
    pub client_urls: Vec<String>,
    /// Whether other machines can connect to a client port without a certificate.
    pub is_client_port_open: bool,
    /// Folder or `s3://` URL of its scheduled backups. Only the cluster's health uses it.
    pub backup_target: Option<String>,
    /// Interval of the leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// etcd's election timeout; also the grace that a new leader gives every lease.
    pub election_timeout: Duration,
    /// Time after which the member ends if a disk call has not returned. `None`: it waits for ever.
    pub disk_stall_timeout: Option<Duration>,
    /// Applied entries between snapshots.
    pub snapshot_count: u64,
    /// Log entries kept behind a snapshot, so that a member that was away briefly needs none.
    pub catch_up_entries: u64,
    /// Largest proposal in bytes.
    pub request_bytes_max: usize,
    /// Memory that the machine and its cgroups allow the member, in bytes.
    pub memory_bytes: usize,
    /// Memory for the requests, responses and streams of all clients, in bytes.
    pub client_memory_max: usize,
    /// The operator's setting for the largest budgets of writes, in units of work. With `None`,
    /// they follow from the memory alone.
    pub write_work_max: Option<u32>,
    /// Largest budget of the first attempt of a write. Tests lower it to force retries.
    pub first_budget_max: u32,
    /// Bounds of a transaction.
    pub limits: Limits,
    /// Automatic compaction.
    pub auto_compaction: AutoCompaction,
    /// Interval of progress notifications for idle watches.
    pub watch_progress_interval: Duration,
    /// Duration of a commit or a read from which the member logs the request as slow.
    pub slow_request_threshold: Duration,
    /// Whether changes of the membership that could cost the quorum are refused.
    pub strict_reconfig_check: bool,
    /// Maximum number of learners.
    pub learners_max: usize,
    /// Whether this member may vote. One that may not is a read replica.
    pub may_vote: bool,
    /// Preference for this member as the leader. A leader hands over to a higher value.
    pub leader_priority: u32,
    /// Whether members join, heal and get votes without an operator's command.
    pub auto_membership: bool,
    /// Maintenance without requests.
    pub maintenance: MaintenanceConfig,
    /// Authentication of users.
    pub auth: AuthConfig,
    /// Sizes without a flag.
    pub tuning: Tuning,
}

/// Sizes that only tests change, so that they reach rare paths with little data. No size affects
/// the result of a log entry, so members may differ.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// Sizes of the state machine.
    pub state: state::Options,
    /// Sizes of the watch hub.
    pub watch: watch::Options,
    /// Limits of [`AutoCompaction::BySize`]. With `None`, they follow from the quota.
    pub history: Option<state::HistoryBounds>,
    /// Maximum size in bytes of the log entries that are kept behind a snapshot.
    pub catch_up_bytes: u64,
    /// [Weight](state::DataSize::weight) of garbage from which the store removes it. A scan passes
    /// the default in 0.3 s on a slow machine.
    pub garbage_max: i64,
    /// Weight of the stored responses on a lease at which the member uses the next lease. One log
    /// entry deletes all responses of a lease, and other writes wait for it.
    pub response_lease_weight_max: i64,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            state: state::Options::default(),
            watch: watch::Options::default(),
            history: None,
            catch_up_bytes: consensus::CATCH_UP_BYTES,
            garbage_max: 200_000,
            response_lease_weight_max: state::DataSize::USER_LEASE_KEYS_MAX,
        }
    }
}

/// Settings of the maintenance that a member does without requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MaintenanceConfig {
    /// Quota of live keys and values in bytes. Above it, commands that take space are refused.
    /// `None` for no quota.
    pub quota_bytes: Option<u64>,
    /// Whether the alarm that a quota raised ends once there is space again.
    pub frees_quota_alarm: bool,
    /// Interval at which the leader compares a hash of the keys of all members, if it does.
    pub hash_check_interval: Option<Duration>,
    /// etcd's setting for that interval, which takes precedence. With it, each difference raises
    /// the alarm CORRUPT.
    pub corrupt_check_interval: Option<Duration>,
    /// Whether the member compares its data with the others' before it serves.
    pub checks_at_start: bool,
}

/// etcd's quota where none is set, in bytes.
pub const QUOTA_BYTES: u64 = 2 << 30;

/// Default interval of the comparison of hashes.
pub const HASH_CHECK_INTERVAL: Duration = Duration::from_secs(3600);

impl Default for MaintenanceConfig {
    fn default() -> Self {
        Self {
            quota_bytes: Some(QUOTA_BYTES),
            frees_quota_alarm: true,
            hash_check_interval: Some(HASH_CHECK_INTERVAL),
            corrupt_check_interval: None,
            checks_at_start: false,
        }
    }
}

/// First members of a cluster, or members that a new one asks about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialCluster {
    /// Peer URLs by name. A member that is not in the list can only join.
    pub members: BTreeMap<String, Vec<String>>,
    /// Token that separates clusters with overlapping addresses.
    pub token: String,
    /// State of the cluster at the start of this member.
    pub state: ClusterState,
}

/// State of a cluster when a member without data starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterState {
    /// The cluster may be missing. Its first members then create it together.
    New,
    /// The cluster exists. This member can only join it.
    Existing,
    /// This member has set its data aside by itself. It can only join a cluster.
    Left,
    /// The cluster has lost its majority permanently. This member continues alone with all its
    /// data. Without data, it creates the cluster.
    Lost,
}

/// Addresses on which this member listens for peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerListen {
    /// Listens at these addresses. If the port is in use, the member does not start.
    At(Vec<String>),
    /// Listens at these addresses, unless the port is in use: a single member needs no peers until
    /// its cluster grows.
    IfFree(Vec<String>),
}

/// Automatic compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    /// Never.
    Off,
    /// By the [default policy](state::DefaultCompaction). Without a quota, it has the limits of the
    /// default quota.
    BySize,
    /// Keeps the revisions of this last period.
    Periodic(Duration),
    /// Keeps this number of revisions.
    Revisions(i64),
}

impl Config {
    /// The members of the list besides this one: their peer URLs by name.
    pub(crate) fn others(&self) -> impl Iterator<Item = (&String, &Vec<String>)> {
        self.initial_cluster
            .members
            .iter()
            .filter(|(name, _)| **name != self.name)
    }

    /// The peer URLs of these members.
    pub(crate) fn other_urls(&self) -> Vec<Vec<String>> {
        self.others().map(|(_, urls)| urls.clone()).collect()
    }

    /// Whether the settings name other members, or a service that finds them.
    pub(crate) fn expects_others(&self) -> bool {
        self.discovery.is_some() || self.others().next().is_some()
    }

    /// The deadlines between members.
    #[must_use]
    pub fn timing(&self) -> consensus::Timing {
        #[cfg(feature = "seeded-bugs")]
        if model::seeded_bug("election after half of the timeout") {
            return consensus::Timing {
                heartbeat: self.heartbeat_interval / 2,
                election_timeout: self.election_timeout / 2,
            };
        }
        consensus::Timing {
            heartbeat: self.heartbeat_interval,
            election_timeout: self.election_timeout,
        }
    }

    /// Timeout of a request: etcd's five seconds and two election timeouts.
    #[must_use]
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.election_timeout
    }

    /// Shortest TTL of a lease in seconds: one and a half election timeouts, rounded up, so that a
    /// lease outlives the choice of a new leader.
    #[must_use]
    pub fn lease_ttl_min(&self) -> i64 {
        let millis = i64::try_from(self.election_timeout.as_millis()).unwrap_or(i64::MAX / 4);
        (millis * 3 / 2 + 999) / 1000
    }
}

//! A member's settings, which are fixed at startup.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use model::Limits;
pub use transport::Tls as PeerTls;

use crate::auth::auth_config::AuthConfig;
use crate::lifecycle::discovery::Discovery;

/// The settings that a member starts with.
#[derive(Clone, Debug)]
pub struct Config {
    /// The member's human-readable name.
    pub name: String,
    /// The data directory, which is created if it doesn't exist.
    pub data_dir: PathBuf,
    /// A directory for the log on a separate disk, or `None` to keep the log in the data directory.
    pub wal_dir: Option<PathBuf>,
    /// The members to ask about the cluster. If no cluster exists yet, these members bootstrap it.
    pub initial_cluster: InitialCluster,
    /// Whether a founding member should first listen for members of an older cluster, in case it
    /// used to belong to that cluster. Tests skip this step.
    pub listens_for_cluster: bool,
    /// Finds the members of `initial_cluster` when the settings don't list them.
    pub discovery: Option<Arc<dyn Discovery>>,
    /// The URLs advertised to peers.
    pub peer_urls: Vec<String>,
    /// Where to listen for peers.
    pub peer_listen: PeerListen,
    /// The TLS settings for `https://` and `unixs://` peer URLs.
    pub peer_tls: Option<PeerTls>,
    /// The TLS settings for the client port. This crate only uses them to report on the
    /// certificates.
    pub client_tls: Option<tls::Acceptor>,
    /// The URLs advertised to clients.
    pub client_urls: Vec<String>,
    /// Whether other machines can connect to a client port without a certificate, either directly
    /// or through a trusted proxy.
    pub is_client_port_open: bool,
    /// Which APIs reject those machines while authentication is disabled.
    pub protection: Protection,
    /// The directory or `s3://` URL for scheduled backups. This is only used to report cluster
    /// health.
    pub backup_target: Option<String>,
    /// How often the leader sends heartbeats.
    pub heartbeat_interval: Duration,
    /// The election timeout, as in etcd. This is also the grace period that a new leader gives
    /// every lease.
    pub election_timeout: Duration,
    /// How long a disk call may hang before the member exits, or `None` to wait forever.
    pub disk_stall_timeout: Option<Duration>,
    /// The number of entries applied between snapshots.
    pub snapshot_count: u64,
    /// The number of log entries to keep behind a snapshot, so that a member that was briefly
    /// absent can catch up without needing the snapshot.
    pub catch_up_entries: u64,
    /// The maximum size of a proposal, in bytes.
    pub request_bytes_max: usize,
    /// The memory that the machine and its cgroups make available to the member, in bytes.
    pub memory_bytes: usize,
    /// The memory limit for all clients' requests, responses, and streams, in bytes.
    pub client_memory_max: usize,
    /// The operator's setting for the maximum write budget, in work units. With `None`, the maximum
    /// is derived from memory alone.
    pub write_work_max: Option<u32>,
    /// The maximum budget for a write's first attempt. Tests lower it to force retries.
    pub first_budget_max: u32,
    /// The limits on transactions.
    pub limits: Limits,
    /// The policy for compacting history automatically.
    pub auto_compaction: AutoCompaction,
    /// How often idle watches get progress notifications.
    pub watch_progress_interval: Duration,
    /// A request is logged as slow if its commit or read takes this long.
    pub slow_request_threshold: Duration,
    /// Whether to reject membership changes that could cost the cluster its quorum.
    pub strict_reconfig_check: bool,
    /// The maximum number of learners in the cluster.
    pub learners_max: usize,
    /// Whether this member may vote. If not, it's a read replica.
    pub may_vote: bool,
    /// This member's priority for leadership. The leader transfers leadership to a member with a
    /// higher value.
    pub leader_priority: u32,
    /// Whether members join, heal, and gain votes without commands from an operator.
    pub auto_membership: bool,
    /// The settings for background maintenance.
    pub maintenance: MaintenanceConfig,
    /// The authentication settings.
    pub auth: AuthConfig,
    /// Sizes that can't be set with a flag.
    pub tuning: Tuning,
}

/// Which APIs reject remote clients while authentication is disabled. A client with a verified
/// certificate is never rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    /// Everything except health checks.
    Everything,
    /// Only the REST API, so that the rest of the client port behaves as etcd's does.
    RestApi,
    /// Nothing, because the operator has allowed unauthenticated access.
    Off,
}

/// Sizes that only tests change, in order to reach rare code paths with little data.
///
/// None of them affects the result of a log entry, so they may differ between members.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// The state machine's options.
    pub state: state::Options,
    /// The watch hub's options.
    pub watch: watch::Options,
    /// The bounds for [`AutoCompaction::BySize`], or `None` to derive them from the quota.
    pub history: Option<state::HistoryBounds>,
    /// The maximum total size of the log entries kept behind a snapshot, in bytes.
    pub catch_up_bytes: u64,
    /// We remove the store's garbage once it reaches this [weight](state::DataSize::weight). With
    /// the default value, scanning past that much garbage takes 0.3 seconds on a slow machine.
    pub garbage_max: i64,
    /// Once the stored responses attached to the current lease reach this weight, the member
    /// switches to the next lease. All of a lease's responses are deleted by a single log entry,
    /// which blocks other writes while it's being applied.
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

/// Settings for maintenance that runs in the background rather than on request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MaintenanceConfig {
    /// The quota for live keys and values in bytes, or `None` for no quota. Above the quota,
    /// commands that consume space are rejected.
    pub quota_bytes: Option<u64>,
    /// Whether the quota alarm clears automatically once there's space again.
    pub frees_quota_alarm: bool,
    /// How often the leader compares key hashes across all members, or `None` to never compare
    /// them.
    pub hash_check_interval: Option<Duration>,
    /// etcd's setting for the same interval. If it's set, it overrides `hash_check_interval`, and
    /// every mismatch raises the `CORRUPT` alarm.
    pub corrupt_check_interval: Option<Duration>,
    /// Whether the member compares its data with its peers before it starts serving.
    pub checks_at_start: bool,
}

/// The default quota in bytes, which is the same as etcd's.
pub const QUOTA_BYTES: u64 = 2 << 30;

/// The default interval between hash comparisons.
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

/// The founding members of a cluster. For a member that is joining, these are the members to ask
/// about the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialCluster {
    /// The peer URLs of each member, by name. A member that isn't listed can only join.
    pub members: BTreeMap<String, Vec<String>>,
    /// A token that distinguishes clusters with overlapping addresses.
    pub token: String,
    /// The state of the cluster when this member starts.
    pub state: ClusterState,
}

/// The state of the cluster when a member starts without any data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterState {
    /// The cluster may not exist yet, in which case the initial members create it together.
    New,
    /// The cluster exists, so the member can only join it.
    Existing,
    /// The member decided on its own to set its data aside, so it can only join.
    Left,
    /// A majority of the members is permanently lost. The member continues alone with all of its
    /// data, or creates a cluster if it has none.
    Lost,
}

/// The addresses on which to listen for peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerListen {
    /// Listen on these addresses, and fail to start if a port is in use.
    At(Vec<String>),
    /// Listen on these addresses unless the port is in use. A member that runs alone doesn't need
    /// to talk to peers until the cluster grows.
    IfFree(Vec<String>),
}

/// The policy for compacting history automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    /// Never compact automatically.
    Off,
    /// Use the [default policy](state::DefaultCompaction). If there's no quota, the limits for the
    /// default quota apply.
    BySize,
    /// Keep the revisions that are newer than this duration.
    Periodic(Duration),
    /// Keep this many revisions.
    Revisions(i64),
}

impl Config {
    /// Returns the name and peer URLs of every initial member except this one.
    pub(crate) fn others(&self) -> impl Iterator<Item = (&String, &Vec<String>)> {
        self.initial_cluster
            .members
            .iter()
            .filter(|(name, _)| **name != self.name)
    }

    /// Returns the peer URLs of the members in `others`.
    pub(crate) fn other_urls(&self) -> Vec<Vec<String>> {
        self.others().map(|(_, urls)| urls.clone()).collect()
    }

    /// Returns whether the settings list other members or a discovery service.
    pub(crate) fn expects_others(&self) -> bool {
        self.discovery.is_some() || self.others().next().is_some()
    }

    /// Returns the timeouts used between members.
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

    /// Returns the request timeout. As in etcd, it's five seconds plus two election timeouts.
    #[must_use]
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.election_timeout
    }

    /// Returns the minimum lease TTL in seconds. This is 1.5 election timeouts, rounded up, so that
    /// a lease survives a leader election.
    #[must_use]
    pub fn lease_ttl_min(&self) -> i64 {
        let millis = i64::try_from(self.election_timeout.as_millis()).unwrap_or(i64::MAX / 4);
        (millis * 3 / 2 + 999) / 1000
    }
}

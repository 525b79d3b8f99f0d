//! Flags of a member. They have etcd's names, variables and defaults. `settings.rs` checks them,
//! and makes the settings of the member from them.
//!
//! If a flag is given twice, the last value counts. A flag overrides its environment variable, and
//! both override the file. [`crate::config_sources`] reads these three. [`ignored_flags`] has the
//! flags of etcd that this version ignores.

mod address;
mod audit;
mod auth_flags;
mod backup_flags;
mod certificates;
mod cluster;
mod discovery;
mod environment;
mod file;
mod go_flags;
pub(crate) mod ignored_flags;
mod maintenance;
mod memory;
mod port;
mod secrets;
mod settings;
mod traces;

use std::path::PathBuf;

use clap::{ArgAction, Args, ValueEnum};

use audit::AuditFlags;
use backup_flags::BackupFlags;
use certificates::TlsFlags;
use cluster::MembershipFlags;
use discovery::DiscoveryFlags;
use maintenance::MaintenanceFlags;
use port::PortFlags;
use secrets::SecretFlags;
use traces::TraceFlags;

pub(crate) use address::{Listen, ListenAddress, Url, flag_of, is_peer_url_secured};
pub(crate) use cluster::{DEFAULT_PEER_URL, parse_members};
pub(crate) use environment::{Variables, environment_flags, is_known_variable, variables};
pub(crate) use file::with_file;
pub(crate) use settings::Settings;

use auth_flags::AuthFlags;

/// Default of `--watch-progress-notify-interval`. As in etcd, 0 means the default.
const WATCH_PROGRESS_INTERVAL: &str = "10m";

/// Default of `--snapshot-count`. As in etcd, 0 means the default.
const SNAPSHOT_COUNT: u64 = 100_000;

/// Default of `--warning-unary-request-duration`. As in etcd, 0 means the default.
const SLOW_REQUEST: &str = "300ms";

/// Unit of the history that automatic compaction keeps.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum CompactionMode {
    /// By age.
    Periodic,
    /// By number of revisions.
    Revision,
}

/// Whether a new member may create the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ClusterState {
    /// Creates the cluster if there is none.
    New,
    /// Only joins a cluster that exists.
    Existing,
}

impl From<ClusterState> for node::ClusterState {
    fn from(state: ClusterState) -> Self {
        match state {
            ClusterState::New => Self::New,
            ClusterState::Existing => Self::Existing,
        }
    }
}

/// Format of log lines.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum LogFormat {
    /// Text, coloured on a terminal.
    Console,
    /// A JSON object per line, with etcd's keys level, ts and msg.
    Json,
}

/// Flags of a member, each with etcd's name, variable and default.
#[derive(Clone, Debug, Args)]
#[command(mut_args(go_flags::with_optional_value))]
pub(crate) struct ServerFlags {
    /// Name of this member, unique in the cluster
    #[arg(long, env = "ETCD_NAME", default_value = "default")]
    pub(crate) name: String,
    /// Data directory of this member [default: NAME.quorate]
    #[arg(long, env = "ETCD_DATA_DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Directory of the write-ahead log [default: wal in the data directory]
    #[arg(long, env = "ETCD_WAL_DIR")]
    pub(crate) wal_dir: Option<PathBuf>,
    /// YAML file of settings, in etcd's format; flags and environment variables override it
    #[arg(long, env = "ETCD_CONFIG_FILE")]
    pub(crate) config_file: Option<PathBuf>,
    /// URLs to serve clients on: gRPC, JSON, REST, API docs and metrics on one port. Also
    /// unix://PATH and, with TLS, unixs://PATH
    #[arg(
        long,
        help_heading = "Addresses",
        env = "ETCD_LISTEN_CLIENT_URLS",
        value_delimiter = ',',
        action = ArgAction::Set,
        default_value = "http://localhost:2379"
    )]
    listen_client_urls: Vec<String>,
    /// URLs to serve HTTP without gRPC on; --listen-client-urls then serves only gRPC
    #[arg(
        long,
        help_heading = "Addresses",
        env = "ETCD_LISTEN_CLIENT_HTTP_URLS",
        value_delimiter = ',',
        action = ArgAction::Set
    )]
    listen_client_http_urls: Vec<String>,
    /// Additional URLs that serve only metrics and health checks
    #[arg(
        long,
        help_heading = "Addresses",
        env = "ETCD_LISTEN_METRICS_URLS",
        value_delimiter = ',',
        action = ArgAction::Set
    )]
    listen_metrics_urls: Vec<String>,
    /// Client URLs of this member in the member list [default: --listen-client-urls]
    #[arg(
        long,
        help_heading = "Addresses",
        env = "ETCD_ADVERTISE_CLIENT_URLS",
        value_delimiter = ',',
        action = ArgAction::Set
    )]
    advertise_client_urls: Vec<String>,
    /// URLs to serve other members on. Also unix://PATH and, with TLS, unixs://PATH [default:
    /// http://localhost:2380; a single member also starts if this port is in use]
    #[arg(
        long,
        help_heading = "Addresses",
        env = "ETCD_LISTEN_PEER_URLS",
        value_delimiter = ',',
        action = ArgAction::Set
    )]
    listen_peer_urls: Vec<String>,
    /// URLs at which the other members reach this one. Without --initial-cluster, the default is
    /// --listen-peer-urls
    #[arg(
        long,
        help_heading = "Addresses",
        env = "ETCD_INITIAL_ADVERTISE_PEER_URLS",
        value_delimiter = ',',
        action = ArgAction::Set,
        default_value = DEFAULT_PEER_URL
    )]
    initial_advertise_peer_urls: Vec<String>,
    /// Members of the cluster as NAME=URL,..., the same list on every member. A new member joins
    /// their cluster; if there is none, they create it [default: this member alone]
    #[arg(
        long,
        help_heading = "Cluster",
        env = "ETCD_INITIAL_CLUSTER",
        value_delimiter = ',',
        action = ArgAction::Set
    )]
    initial_cluster: Vec<String>,
    #[command(flatten, next_help_heading = "Cluster")]
    discovery: DiscoveryFlags,
    /// Whether a new member may create the cluster
    #[arg(
        long,
        help_heading = "Cluster",
        env = "ETCD_INITIAL_CLUSTER_STATE",
        value_enum,
        default_value = "new"
    )]
    initial_cluster_state: ClusterState,
    /// Makes a new cluster of this member alone, with its data, after the old cluster has lost its
    /// majority permanently. Counts only at the first start with it, and not if the cluster lives
    #[arg(long, help_heading = "Cluster", env = "ETCD_FORCE_NEW_CLUSTER")]
    force_new_cluster: bool,
    /// Name that tells clusters with the same peer URLs apart; the same on every member
    #[arg(
        long,
        help_heading = "Cluster",
        env = "ETCD_INITIAL_CLUSTER_TOKEN",
        default_value = "etcd-cluster"
    )]
    pub(crate) initial_cluster_token: String,
    #[command(flatten, next_help_heading = "Cluster")]
    membership: MembershipFlags,
    /// Interval of the leader's heartbeats, in milliseconds
    #[arg(
        long,
        help_heading = "Cluster",
        env = "ETCD_HEARTBEAT_INTERVAL",
        default_value_t = 100
    )]
    heartbeat_interval: u64,
    /// Silence of the leader that followers tolerate, in milliseconds; they elect before twice that
    /// time. At least 5 heartbeat intervals, at most 50000
    #[arg(
        long,
        help_heading = "Cluster",
        env = "ETCD_ELECTION_TIMEOUT",
        default_value_t = 1000
    )]
    election_timeout: u64,
    /// Log entries after which the store is written to disk and old log files are deleted; 64 MiB
    /// of entries have the same effect
    #[arg(
        long,
        help_heading = "Storage",
        env = "ETCD_SNAPSHOT_COUNT",
        default_value_t = SNAPSHOT_COUNT
    )]
    snapshot_count: u64,
    /// Log entries kept for members that were away for a short time; a member that misses more
    /// receives the whole store
    #[arg(
        long,
        help_heading = "Storage",
        alias = "experimental-snapshot-catchup-entries",
        env = "ETCD_SNAPSHOT_CATCHUP_ENTRIES",
        default_value_t = node::CATCH_UP_ENTRIES
    )]
    snapshot_catchup_entries: u64,
    #[command(flatten, next_help_heading = "TLS")]
    tls: TlsFlags,
    /// File with a secret that all members share; gives peer URLs with https:// TLS without
    /// certificate files
    #[arg(long, help_heading = "TLS", env = "QUORATE_CLUSTER_SECRET_FILE")]
    cluster_secret_file: Option<PathBuf>,
    /// Refuses membership changes that could cost the quorum
    #[arg(
        long,
        help_heading = "Cluster",
        env = "ETCD_STRICT_RECONFIG_CHECK",
        default_value_t = true
    )]
    strict_reconfig_check: bool,
    /// Maximum number of learners
    #[arg(
        long,
        help_heading = "Cluster",
        alias = "experimental-max-learners",
        env = "ETCD_MAX_LEARNERS",
        default_value_t = 1
    )]
    max_learners: usize,
    /// Maximum number of operations in a branch of a transaction
    #[arg(
        long,
        help_heading = "Clients",
        env = "ETCD_MAX_TXN_OPS",
        default_value_t = model::Limits::default().txn_ops_max
    )]
    max_txn_ops: usize,
    /// Maximum size of a write
    #[arg(
        long,
        help_heading = "Clients",
        env = "ETCD_MAX_REQUEST_BYTES",
        value_name = "SIZE",
        value_parser = ctl::byte_size::<usize>,
        default_value = node::DEFAULT_REQUEST_SIZE
    )]
    max_request_bytes: usize,
    /// Memory for the requests, responses and streams of all clients, such as 2GiB. The default is
    /// half of the machine or cgroup
    #[arg(
        long,
        help_heading = "Clients",
        env = "QUORATE_MAX_CLIENT_MEMORY",
        value_name = "SIZE",
        value_parser = ctl::byte_size::<usize>
    )]
    max_client_memory: Option<usize>,
    /// Maximum work of a write: 1 for each key or KiB that it reads, 4 for each that it writes or
    /// deletes. The default is 400000, or less below 1 GiB of memory. Root always has at least
    /// 400000 for each GiB, and so has everyone while authentication is off
    #[arg(
        long,
        help_heading = "Clients",
        env = "QUORATE_MAX_WRITE_WORK",
        value_name = "UNITS",
        value_parser = clap::value_parser!(u32).range(10_000..=1_000_000_000)
    )]
    max_write_work: Option<u32>,
    #[command(flatten, next_help_heading = "Clients")]
    port: PortFlags,
    /// Automatic compaction: by age, or by number of revisions
    #[arg(
        long,
        help_heading = "Storage",
        env = "ETCD_AUTO_COMPACTION_MODE",
        value_enum,
        default_value = "periodic"
    )]
    auto_compaction_mode: CompactionMode,
    /// History that automatic compaction keeps: a duration such as 30m, or a number of hours; in
    /// mode "revision" a number of revisions. 0 turns it off. Without a value, the cluster
    /// compacts by the size of the history
    #[arg(long, help_heading = "Storage", env = "ETCD_AUTO_COMPACTION_RETENTION")]
    auto_compaction_retention: Option<String>,
    /// Interval of progress notifications for idle watches, at least 100ms
    #[arg(
        long,
        help_heading = "Clients",
        alias = "experimental-watch-progress-notify-interval",
        env = "ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL",
        default_value = WATCH_PROGRESS_INTERVAL
    )]
    watch_progress_notify_interval: String,
    #[command(flatten, next_help_heading = "Storage")]
    maintenance: MaintenanceFlags,
    #[command(flatten, next_help_heading = "Authentication and keys")]
    secrets: SecretFlags,
    #[command(flatten, next_help_heading = "Authentication and keys")]
    auth: AuthFlags,
    #[command(flatten, next_help_heading = "Logs")]
    audit: AuditFlags,
    #[command(flatten, next_help_heading = "Backups")]
    backup: BackupFlags,
    #[command(flatten, next_help_heading = "Logs")]
    traces: TraceFlags,
    /// Least severe log lines to write: debug, info, warn or error; or a filter such as
    /// info,watch=debug
    #[arg(
        long,
        help_heading = "Logs",
        env = "ETCD_LOG_LEVEL",
        default_value = "info"
    )]
    log_level: String,
    /// Duration of a commit or a read from which a request is logged as slow
    #[arg(
        long,
        help_heading = "Logs",
        alias = "experimental-warning-unary-request-duration",
        env = "ETCD_WARNING_UNARY_REQUEST_DURATION",
        default_value = SLOW_REQUEST
    )]
    warning_unary_request_duration: String,
    /// Format of log lines
    #[arg(
        long,
        help_heading = "Logs",
        env = "ETCD_LOG_FORMAT",
        value_enum,
        default_value = "console"
    )]
    log_format: LogFormat,
    /// Destinations of log lines: default (stderr), stderr, stdout, discard, or files to append to
    #[arg(
        long,
        help_heading = "Logs",
        env = "ETCD_LOG_OUTPUTS",
        value_delimiter = ',',
        action = ArgAction::Set,
        default_value = "default"
    )]
    log_outputs: Vec<String>,
}

#[cfg(test)]
mod tests;

//! Defines a member's flags, using etcd's names, environment variables, and defaults. `settings.rs`
//! validates them and builds the settings.
//!
//! If a flag is repeated, the last value wins. Flags take precedence over environment variables,
//! which take precedence over the config file, and [`crate::config_sources`] reads all three.
//! [`ignored_flags`] lists the etcd flags that this version ignores.

mod address;
mod audit;
mod auth_flags;
mod backup_flags;
mod certificates;
mod cluster;
mod discovery;
mod environment;
mod exposure;
mod file;
mod file_syntax;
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
pub(crate) use file::{check_syntax, with_file};
pub(crate) use settings::Settings;

use auth_flags::AuthFlags;

/// The default for `--watch-progress-notify-interval`. As in etcd, zero also selects the default.
const WATCH_PROGRESS_INTERVAL: &str = "10m";

/// The default for `--snapshot-count`. As in etcd, zero also selects the default.
const SNAPSHOT_COUNT: u64 = 100_000;

/// The default for `--warning-unary-request-duration`. As in etcd, zero also selects the default.
const SLOW_REQUEST: &str = "300ms";

/// How automatic compaction decides how much history to keep.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum CompactionMode {
    /// Keep history for a fixed length of time.
    Periodic,
    /// Keep a fixed number of revisions.
    Revision,
}

/// Whether a new member may create the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ClusterState {
    /// Create the cluster if it doesn't exist yet.
    New,
    /// Join an existing cluster, and never create one.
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

/// The log output format.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum LogFormat {
    /// Human-readable text, colored when writing to a terminal.
    Console,
    /// One JSON object per line, using etcd's level, ts, and msg fields.
    Json,
}

/// Flags for running a member. Those shared with etcd use the same names, environment variables,
/// and defaults.
#[derive(Clone, Debug, Args)]
#[command(mut_args(go_flags::with_optional_value))]
pub(crate) struct ServerFlags {
    /// Name of this member. Must be unique within the cluster
    #[arg(long, env = "ETCD_NAME", default_value = "default")]
    pub(crate) name: String,
    /// Path to the data directory [default: NAME.quorate]
    #[arg(long, env = "ETCD_DATA_DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Path to the write-ahead log directory [default: wal inside the data directory]
    #[arg(long, env = "ETCD_WAL_DIR")]
    pub(crate) wal_dir: Option<PathBuf>,
    /// Path to a YAML config file in etcd's format. Flags and environment variables take precedence
    /// over the file
    #[arg(long, env = "ETCD_CONFIG_FILE")]
    pub(crate) config_file: Option<PathBuf>,
    /// URLs to listen on for client traffic. Each one serves gRPC, the JSON gateway, REST, API
    /// docs, and metrics. For a Unix socket, use unix://PATH, or unixs://PATH for TLS
    #[arg(
        long,
        help_heading = "Addresses",
        env = "ETCD_LISTEN_CLIENT_URLS",
        value_delimiter = ',',
        action = ArgAction::Set,
        default_value = "http://localhost:2379"
    )]
    listen_client_urls: Vec<String>,
    /// Separate URLs to listen on for non-gRPC client traffic. If set, --listen-client-urls serves
    /// only gRPC
    #[arg(
        long,
        help_heading = "Addresses",
        env = "ETCD_LISTEN_CLIENT_HTTP_URLS",
        value_delimiter = ',',
        action = ArgAction::Set
    )]
    listen_client_http_urls: Vec<String>,
    /// Additional URLs to listen on for metrics and health checks only
    #[arg(
        long,
        help_heading = "Addresses",
        env = "ETCD_LISTEN_METRICS_URLS",
        value_delimiter = ',',
        action = ArgAction::Set
    )]
    listen_metrics_urls: Vec<String>,
    /// Client URLs to publish for this member in the member list [default: --listen-client-urls]
    #[arg(
        long,
        help_heading = "Addresses",
        env = "ETCD_ADVERTISE_CLIENT_URLS",
        value_delimiter = ',',
        action = ArgAction::Set
    )]
    advertise_client_urls: Vec<String>,
    /// URLs to listen on for traffic from other members. For a Unix socket, use unix://PATH, or
    /// unixs://PATH for TLS [default: http://localhost:2380; a standalone member starts even if
    /// that port is in use]
    #[arg(
        long,
        help_heading = "Addresses",
        env = "ETCD_LISTEN_PEER_URLS",
        value_delimiter = ',',
        action = ArgAction::Set
    )]
    listen_peer_urls: Vec<String>,
    /// URLs that other members should use to reach this one. Defaults to --listen-peer-urls if
    /// --initial-cluster isn't set
    #[arg(
        long,
        help_heading = "Addresses",
        env = "ETCD_INITIAL_ADVERTISE_PEER_URLS",
        value_delimiter = ',',
        action = ArgAction::Set,
        default_value = DEFAULT_PEER_URL
    )]
    initial_advertise_peer_urls: Vec<String>,
    /// Cluster members, as a comma-separated list of NAME=URL pairs. Use the same list on every
    /// member. A new member joins the cluster if it already exists; otherwise, the listed members
    /// create it [default: only this member]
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
    /// Whether a new member can create the cluster or must join an existing one
    #[arg(
        long,
        help_heading = "Cluster",
        env = "ETCD_INITIAL_CLUSTER_STATE",
        value_enum,
        default_value = "new"
    )]
    initial_cluster_state: ClusterState,
    /// Form a new single-member cluster from this member's data after the old cluster has
    /// permanently lost quorum. Takes effect only the first time the member starts with this flag,
    /// and is ignored if the old cluster is still working
    #[arg(long, help_heading = "Cluster", env = "ETCD_FORCE_NEW_CLUSTER")]
    force_new_cluster: bool,
    /// Identifier that distinguishes this cluster from others with the same peer URLs. Must be the
    /// same on every member
    #[arg(
        long,
        help_heading = "Cluster",
        env = "ETCD_INITIAL_CLUSTER_TOKEN",
        default_value = "etcd-cluster"
    )]
    pub(crate) initial_cluster_token: String,
    #[command(flatten, next_help_heading = "Cluster")]
    membership: MembershipFlags,
    /// How often the leader sends heartbeats, in milliseconds
    #[arg(
        long,
        help_heading = "Cluster",
        env = "ETCD_HEARTBEAT_INTERVAL",
        default_value_t = 100
    )]
    heartbeat_interval: u64,
    /// How long a follower waits to hear from the leader before starting an election, in
    /// milliseconds. The actual wait can be up to twice as long. Must be at least 5 times
    /// --heartbeat-interval and at most 50000
    #[arg(
        long,
        help_heading = "Cluster",
        env = "ETCD_ELECTION_TIMEOUT",
        default_value_t = 1000
    )]
    election_timeout: u64,
    /// Number of Raft log entries to apply before flushing the store to disk and deleting old log
    /// files. A flush is also triggered by every 64 MiB of entries
    #[arg(
        long,
        help_heading = "Storage",
        env = "ETCD_SNAPSHOT_COUNT",
        default_value_t = SNAPSHOT_COUNT
    )]
    snapshot_count: u64,
    /// Number of Raft log entries to keep so that a member can catch up after a brief outage. A
    /// member that falls further behind receives a full snapshot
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
    /// Path to a file containing a secret shared by all members. Enables TLS on https:// peer URLs
    /// without any certificate files
    #[arg(long, help_heading = "TLS", env = "QUORATE_CLUSTER_SECRET_FILE")]
    cluster_secret_file: Option<PathBuf>,
    /// Reject membership changes that could cause a loss of quorum
    #[arg(
        long,
        help_heading = "Cluster",
        env = "ETCD_STRICT_RECONFIG_CHECK",
        default_value_t = true
    )]
    strict_reconfig_check: bool,
    /// Maximum number of learners (non-voting members) in the cluster
    #[arg(
        long,
        help_heading = "Cluster",
        alias = "experimental-max-learners",
        env = "ETCD_MAX_LEARNERS",
        default_value_t = 1
    )]
    max_learners: usize,
    /// Maximum number of operations in each branch of a transaction
    #[arg(
        long,
        help_heading = "Clients",
        env = "ETCD_MAX_TXN_OPS",
        default_value_t = model::Limits::default().txn_ops_max
    )]
    max_txn_ops: usize,
    /// Maximum size of a write request
    #[arg(
        long,
        help_heading = "Clients",
        env = "ETCD_MAX_REQUEST_BYTES",
        value_name = "SIZE",
        value_parser = ctl::byte_size::<usize>,
        default_value = node::DEFAULT_REQUEST_SIZE
    )]
    max_request_bytes: usize,
    /// Total memory available for client requests, responses, and streams, such as 2GiB. Defaults
    /// to half of the machine's memory or cgroup limit
    #[arg(
        long,
        help_heading = "Clients",
        env = "QUORATE_MAX_CLIENT_MEMORY",
        value_name = "SIZE",
        value_parser = ctl::byte_size::<usize>
    )]
    max_client_memory: Option<usize>,
    /// Maximum cost of a single write, in work units. Each key or KiB costs 1 unit to read and 4 to
    /// write or delete. Defaults to 400000, or less if the member has under 1 GiB of memory. The
    /// root user is always allowed at least 400000 units per GiB of memory. While authentication is
    /// disabled, that minimum applies to every client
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
    /// Whether automatic compaction keeps history by age or by number of revisions
    #[arg(
        long,
        help_heading = "Storage",
        env = "ETCD_AUTO_COMPACTION_MODE",
        value_enum,
        default_value = "periodic"
    )]
    auto_compaction_mode: CompactionMode,
    /// How much history automatic compaction keeps. In periodic mode, this is a duration (such as
    /// 30m) or a number of hours; in revision mode, it's a number of revisions. Use 0 to disable
    /// automatic compaction. If this flag isn't set, history is compacted based on how much space
    /// it uses
    #[arg(long, help_heading = "Storage", env = "ETCD_AUTO_COMPACTION_RETENTION")]
    auto_compaction_retention: Option<String>,
    /// How often to send progress notifications to idle watches. The minimum is 100ms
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
    #[command(flatten, next_help_heading = "Authentication and encryption")]
    secrets: SecretFlags,
    #[command(flatten, next_help_heading = "Authentication and encryption")]
    auth: AuthFlags,
    #[command(flatten, next_help_heading = "Logs")]
    audit: AuditFlags,
    #[command(flatten, next_help_heading = "Backups")]
    backup: BackupFlags,
    #[command(flatten, next_help_heading = "Logs")]
    traces: TraceFlags,
    /// Minimum log level: debug, info, warn, or error. Also accepts a filter such as
    /// info,watch=debug
    #[arg(
        long,
        help_heading = "Logs",
        env = "ETCD_LOG_LEVEL",
        default_value = "info"
    )]
    log_level: String,
    /// Log a slow-request warning when a commit or read takes at least this long
    #[arg(
        long,
        help_heading = "Logs",
        alias = "experimental-warning-unary-request-duration",
        env = "ETCD_WARNING_UNARY_REQUEST_DURATION",
        default_value = SLOW_REQUEST
    )]
    warning_unary_request_duration: String,
    /// Log output format
    #[arg(
        long,
        help_heading = "Logs",
        env = "ETCD_LOG_FORMAT",
        value_enum,
        default_value = "console"
    )]
    log_format: LogFormat,
    /// Where to write logs: default (stderr), stderr, stdout, discard, or paths of files to append
    /// to
    #[arg(
        long,
        help_heading = "Logs",
        env = "ETCD_LOG_OUTPUTS",
        value_delimiter = ',',
        action = ArgAction::Set,
        default_value = "default"
    )]
    log_outputs: Vec<String>,
    /// Whether the binary was invoked as `etcd`, in which case etcd's defaults apply.
    #[arg(skip)]
    pub(crate) is_etcd: bool,
}

#[cfg(test)]
mod tests;

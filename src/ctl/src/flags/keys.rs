//! Defines the flags for the commands that work with keys, including reads, writes, watches,
//! leases, locks, and mirrors.

use std::ffi::OsString;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use model::go_duration;

use super::positional::{Positional, named};

/// The default `--ttl` for `lock` and `elect`, unless we're running as `etcdctl`.
pub(super) const DEFAULT_TTL: &str = "30s";

#[derive(Clone, Debug, Args)]
pub(crate) struct Get {
    /// Key to get, or the range from KEY up to but not including RANGE_END
    #[arg(value_name = "KEY [RANGE_END]")]
    pub(crate) words: Vec<OsString>,
    /// Read consistency: l (linearizable) or s (serializable, which is faster but may be stale)
    #[arg(long, default_value = "l")]
    pub(crate) consistency: String,
    /// Sort order: ASCEND or DESCEND [default: ASCEND]
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) order: String,
    /// Field to sort by: CREATE, KEY, MODIFY, VALUE, or VERSION
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) sort_by: String,
    /// Maximum number of keys to return, or 0 for no limit
    #[arg(long, default_value_t = 0)]
    pub(crate) limit: i64,
    /// Get all keys that start with KEY
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Get all keys greater than or equal to KEY, in byte order
    #[arg(long)]
    pub(crate) from_key: bool,
    /// Revision to read at, or 0 for the latest
    #[arg(long, default_value_t = 0)]
    pub(crate) rev: i64,
    /// Print keys without their values
    #[arg(long)]
    pub(crate) keys_only: bool,
    /// Print only the number of matching keys. Requires --write-out=fields
    #[arg(long)]
    pub(crate) count_only: bool,
    /// Print values without their keys. Requires --write-out=simple
    #[arg(long)]
    pub(crate) print_value_only: bool,
    /// Only return keys last modified at or after this revision
    #[arg(long, default_value_t = 0)]
    pub(crate) min_mod_rev: i64,
    /// Only return keys last modified at or before this revision. Use 0 for no limit
    #[arg(long, default_value_t = 0)]
    pub(crate) max_mod_rev: i64,
    /// Only return keys created at or after this revision
    #[arg(long, default_value_t = 0)]
    pub(crate) min_create_rev: i64,
    /// Only return keys created at or before this revision. Use 0 for no limit
    #[arg(long, default_value_t = 0)]
    pub(crate) max_create_rev: i64,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Put {
    /// Key to write and its new value. If VALUE is omitted, it's read from stdin
    #[arg(value_name = "KEY [VALUE]")]
    pub(crate) words: Vec<OsString>,
    /// Hexadecimal ID of the lease to attach the key to, or 0 for no lease
    #[arg(long, default_value = "0")]
    pub(crate) lease: String,
    /// Print the key's previous value
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// Keep the key's current value
    #[arg(long)]
    pub(crate) ignore_value: bool,
    /// Keep the key's current lease
    #[arg(long)]
    pub(crate) ignore_lease: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Del {
    /// Key to delete. With --range, the keys from KEY up to but not including RANGE_END
    #[arg(value_name = "KEY [RANGE_END]")]
    pub(crate) words: Vec<OsString>,
    /// Delete all keys that start with KEY
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Print the deleted keys and their values
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// Delete all keys greater than or equal to KEY, in byte order
    #[arg(long)]
    pub(crate) from_key: bool,
    /// Delete all keys from KEY up to but not including RANGE_END
    #[arg(long)]
    pub(crate) range: bool,
    /// Delete every key in the cluster, including all locks, queues, and configurations
    #[arg(long, conflicts_with_all = ["words", "prefix", "from_key", "range"])]
    pub(crate) all: bool,
    /// Delete a range or prefix of any size in batches of about 1,000 keys. Also requires
    /// permission to read the keys. The deletion isn't atomic, so run the command again if it's
    /// interrupted
    #[arg(long, conflicts_with = "prev_kv")]
    pub(crate) in_parts: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Txn {
    #[arg(hide = true)]
    pub(crate) words: Vec<String>,
    /// Prompt for each part of the transaction
    #[arg(short, long)]
    pub(crate) interactive: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Compaction {
    /// Oldest revision to keep
    #[arg(value_name = "REVISION")]
    pub(crate) words: Vec<String>,
    /// Wait until the old revisions have been physically removed from the database
    #[arg(long)]
    pub(crate) physical: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Watch {
    /// Key to watch, or the range from KEY up to but not including RANGE_END
    #[arg(value_name = "KEY [RANGE_END]")]
    pub(crate) words: Vec<OsString>,
    /// Command to run for each event. The command receives the event in the ETCD_WATCH_KEY,
    /// ETCD_WATCH_VALUE, ETCD_WATCH_EVENT_TYPE, and ETCD_WATCH_REVISION environment variables. The
    /// first three are quoted and escaped as in etcdctl (for example, "a\n"), and the revision is a
    /// plain number
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) exec: Vec<OsString>,
    /// Read "watch KEY ..." and "progress" commands from stdin, one per line
    #[arg(short, long)]
    pub(crate) interactive: bool,
    /// Watch all keys that start with KEY
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Revision to start watching from, or 0 to watch only new changes
    #[arg(long, default_value_t = 0)]
    pub(crate) rev: i64,
    /// Include the key's previous value in each event
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// Print progress notifications while the watch is idle
    #[arg(long)]
    pub(crate) progress_notify: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Lease {
    /// Create a lease
    #[command(mut_arg(
        "words",
        named("TTL", "Seconds until the lease expires unless it's renewed")
    ))]
    Grant(Positional),
    /// Revoke a lease and delete the keys attached to it
    #[command(mut_arg("words", named("LEASE_ID", "Lease ID, as shown by \"lease list\"")))]
    Revoke(Positional),
    /// Show how long a lease has left, and optionally its keys
    Timetolive(TimeToLive),
    /// List active leases
    List,
    /// Keep renewing a lease until interrupted
    KeepAlive(KeepAlive),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct TimeToLive {
    /// Lease ID, as shown by "lease list"
    #[arg(value_name = "LEASE_ID")]
    pub(crate) words: Vec<String>,
    /// Also list the keys attached to the lease
    #[arg(long)]
    pub(crate) keys: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct KeepAlive {
    /// Lease ID, as shown by "lease list"
    #[arg(value_name = "LEASE_ID")]
    pub(crate) words: Vec<String>,
    /// Renew the lease once and exit
    #[arg(long)]
    pub(crate) once: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Lock {
    /// Lock name
    pub(crate) name: Option<OsString>,
    /// Command to run while holding the lock
    #[arg(
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "COMMAND"
    )]
    pub(crate) exec: Vec<OsString>,
    /// How long the lock stays held if this machine fails, such as 30s. A number without a unit is
    /// treated as seconds
    #[arg(long, default_value = "10", value_parser = ttl_secs)]
    pub(crate) ttl: i64,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Elect {
    /// Election name, followed by the value to publish when this candidate becomes leader
    #[arg(value_name = "NAME [PROPOSAL]")]
    pub(crate) words: Vec<OsString>,
    /// Print the current leader and every change of leader, without joining the election
    #[arg(short, long)]
    pub(crate) listen: bool,
    #[arg(skip)]
    pub(crate) campaign: Campaign,
}

// The flags of `elect` that etcdctl doesn't have. This isn't a doc comment because clap would use
// it as the command's description.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Campaign {
    /// Command to run while this candidate is the leader, for a single term
    #[arg(last = true, value_name = "COMMAND", conflicts_with_all = ["raw", "listen"])]
    pub(crate) exec: Vec<OsString>,
    /// How long it takes for the next candidate to take over if this machine fails, such as 30s. A
    /// number without a unit is treated as seconds
    #[arg(
        long,
        default_value = DEFAULT_TTL,
        value_parser = ttl_secs,
        conflicts_with_all = ["raw", "listen"]
    )]
    pub(crate) ttl: i64,
    /// Serve a /leader health check for load balancers at this address. It returns 200 while this
    /// candidate is the leader and 503 otherwise. Without COMMAND, the candidate campaigns again
    /// after losing leadership
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["raw", "listen"])]
    pub(crate) probe: Option<String>,
    /// Shell command that checks whether this candidate is healthy. It must pass before the
    /// candidate campaigns, and repeats every second during a term, which is when LOCK_TOKEN is set.
    /// After 10s of failures, COMMAND is stopped and the leader resigns
    #[arg(
        long,
        value_name = "SCRIPT",
        value_parser = NonEmptyStringValueParser::new(),
        conflicts_with_all = ["raw", "listen"]
    )]
    pub(crate) health: Option<String>,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct MakeMirror {
    /// Comma-separated endpoints of the destination cluster
    #[arg(value_name = "DESTINATION")]
    pub(crate) words: Vec<String>,
    /// Only mirror keys that start with this prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) prefix: OsString,
    /// Skip the initial copy and mirror changes starting at this source revision. Use 0 to copy the
    /// current keys first
    #[arg(long, default_value_t = 0)]
    pub(crate) rev: i64,
    /// Maximum number of operations in each transaction sent to the destination
    #[arg(long, default_value_t = 128)]
    pub(crate) max_txn_ops: usize,
    /// Replace --prefix with this prefix when writing keys to the destination
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) dest_prefix: OsString,
    /// Strip --prefix from keys when writing them to the destination
    #[arg(long)]
    pub(crate) no_dest_prefix: bool,
    /// Ignored; accepted for etcdctl compatibility
    #[arg(long, hide = true)]
    pub(crate) dest_insecure_transport: bool,
    /// User to authenticate as on the destination cluster, as USER[:PASSWORD]
    #[arg(long)]
    pub(crate) dest_user: Option<String>,
    /// Password for --dest-user
    #[arg(long)]
    pub(crate) dest_password: Option<String>,
    /// Client certificate file for the destination cluster (PEM)
    #[arg(long)]
    pub(crate) dest_cert: Option<String>,
    /// Private key file for --dest-cert (PEM)
    #[arg(long)]
    pub(crate) dest_key: Option<String>,
    /// CA bundle used to verify the destination cluster's certificates (PEM)
    #[arg(long)]
    pub(crate) dest_cacert: Option<String>,
}

/// Parses a TTL, which is either a duration or, as in etcdctl, a bare number of seconds. Durations
/// are rounded up to whole seconds, as they are in the REST API.
fn ttl_secs(text: &str) -> Result<i64, String> {
    if let Ok(secs) = text.parse() {
        return Ok(secs);
    }
    let ttl = go_duration(text).map_err(|error| error.to_string())?;
    i64::try_from(ttl.as_nanos().div_ceil(1_000_000_000)).map_err(|error| error.to_string())
}

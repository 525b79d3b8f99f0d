//! Flags of the commands for keys: reads, writes, watches, leases, locks and mirrors.

use std::ffi::OsString;

use clap::{Args, Subcommand};
use model::go_duration;

use super::positional::{Positional, named};

/// Default of `--ttl` for `lock` and `elect`, except under the name `etcdctl`.
pub(super) const DEFAULT_TTL: &str = "30s";

#[derive(Clone, Debug, Args)]
pub(crate) struct Get {
    /// A key, or all keys from KEY up to RANGE_END, which is not included
    #[arg(value_name = "KEY [RANGE_END]")]
    pub(crate) words: Vec<OsString>,
    /// l (linearizable) or s (serializable: faster, perhaps outdated)
    #[arg(long, default_value = "l")]
    pub(crate) consistency: String,
    /// Order of the results: ASCEND or DESCEND [default: ASCEND]
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) order: String,
    /// Field to sort by: CREATE, KEY, MODIFY, VALUE or VERSION
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) sort_by: String,
    /// Maximum number of results. 0: unlimited
    #[arg(long, default_value_t = 0)]
    pub(crate) limit: i64,
    /// Gets all keys with this prefix
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Gets all keys from this one on, in byte order
    #[arg(long)]
    pub(crate) from_key: bool,
    /// Revision to read. 0: the newest
    #[arg(long, default_value_t = 0)]
    pub(crate) rev: i64,
    /// Prints only the keys
    #[arg(long)]
    pub(crate) keys_only: bool,
    /// Prints only the number of keys
    #[arg(long)]
    pub(crate) count_only: bool,
    /// Prints only the values, in the format "simple"
    #[arg(long)]
    pub(crate) print_value_only: bool,
    /// Lowest mod revision of the results
    #[arg(long, default_value_t = 0)]
    pub(crate) min_mod_rev: i64,
    /// Highest mod revision of the results. 0: unlimited
    #[arg(long, default_value_t = 0)]
    pub(crate) max_mod_rev: i64,
    /// Lowest create revision of the results
    #[arg(long, default_value_t = 0)]
    pub(crate) min_create_rev: i64,
    /// Highest create revision of the results. 0: unlimited
    #[arg(long, default_value_t = 0)]
    pub(crate) max_create_rev: i64,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Put {
    /// Key and value [default: the value is read from stdin]
    #[arg(value_name = "KEY [VALUE]")]
    pub(crate) words: Vec<OsString>,
    /// Lease to attach to the key, in hexadecimal. 0: none
    #[arg(long, default_value = "0")]
    pub(crate) lease: String,
    /// Prints the key's previous value
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// Keeps the key's value
    #[arg(long)]
    pub(crate) ignore_value: bool,
    /// Keeps the key's lease
    #[arg(long)]
    pub(crate) ignore_lease: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Del {
    /// A key, or all keys from KEY up to RANGE_END, which is not included
    #[arg(value_name = "KEY [RANGE_END]")]
    pub(crate) words: Vec<OsString>,
    /// Deletes all keys with this prefix
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Prints the deleted keys and values
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// Deletes all keys from this one on, in byte order
    #[arg(long)]
    pub(crate) from_key: bool,
    /// Takes two keys as a range
    #[arg(long)]
    pub(crate) range: bool,
    /// Deletes a range of any size, such as that of --prefix, about 1,000 keys at a time. This also
    /// needs the right to read the keys. It is not atomic: after an interruption, run it again
    #[arg(long, conflicts_with = "prev_kv")]
    pub(crate) in_parts: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Txn {
    #[arg(hide = true)]
    pub(crate) words: Vec<String>,
    /// Prints what to enter next
    #[arg(short, long)]
    pub(crate) interactive: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Compaction {
    /// First revision to keep
    #[arg(value_name = "REVISION")]
    pub(crate) words: Vec<String>,
    /// Waits until the old revisions are removed from the store
    #[arg(long)]
    pub(crate) physical: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Watch {
    /// A key, or all keys from KEY up to RANGE_END, which is not included
    #[arg(value_name = "KEY [RANGE_END]")]
    pub(crate) words: Vec<OsString>,
    /// Command to run for each event. As in etcdctl, ETCD_WATCH_KEY, ETCD_WATCH_VALUE and
    /// ETCD_WATCH_EVENT_TYPE have quotes and escapes, such as "a\n"; ETCD_WATCH_REVISION is a
    /// number
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) exec: Vec<OsString>,
    /// Reads lines "watch KEY ..." and "progress" from stdin
    #[arg(short, long)]
    pub(crate) interactive: bool,
    /// Watches all keys with this prefix
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Revision to start from. 0: now
    #[arg(long, default_value_t = 0)]
    pub(crate) rev: i64,
    /// Prints the previous value with each event
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// Prints progress notifications while there are no events
    #[arg(long)]
    pub(crate) progress_notify: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Lease {
    /// Creates a lease
    #[command(mut_arg(
        "words",
        named("TTL", "Seconds until the lease expires, unless it is renewed")
    ))]
    Grant(Positional),
    /// Ends a lease and deletes its keys
    #[command(mut_arg("words", named("LEASE_ID", "Lease, as \"lease list\" prints it")))]
    Revoke(Positional),
    /// Prints the remaining time and the keys of a lease
    Timetolive(TimeToLive),
    /// Lists all leases
    List,
    /// Renews a lease until interrupted
    KeepAlive(KeepAlive),
}

#[derive(Clone, Debug, Args)]
pub(crate) struct TimeToLive {
    #[arg(value_name = "LEASE_ID")]
    pub(crate) words: Vec<String>,
    /// Prints the keys that are attached to the lease
    #[arg(long)]
    pub(crate) keys: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct KeepAlive {
    #[arg(value_name = "LEASE_ID")]
    pub(crate) words: Vec<String>,
    /// Renews once, and ends
    #[arg(long)]
    pub(crate) once: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Lock {
    /// Name of the lock
    pub(crate) name: Option<OsString>,
    /// Command to run while the lock is held
    #[arg(
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "COMMAND"
    )]
    pub(crate) exec: Vec<OsString>,
    /// Time until the lock is free if this program is killed, such as 30s. A number means seconds
    #[arg(long, default_value = "10", value_parser = ttl_secs)]
    pub(crate) ttl: i64,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Elect {
    /// Name of the election, and the value that this candidate publishes as the leader
    #[arg(value_name = "NAME [PROPOSAL]")]
    pub(crate) words: Vec<OsString>,
    /// Prints the leader, now and after each change, without taking part
    #[arg(short, long)]
    pub(crate) listen: bool,
    #[arg(skip)]
    pub(crate) campaign: Campaign,
}

// Flags of `elect` that etcdctl does not have. clap would take a doc comment here for the
// description of the command.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Campaign {
    /// Command to run for one term, while this candidate leads
    #[arg(last = true, value_name = "COMMAND", conflicts_with_all = ["raw", "listen"])]
    pub(crate) exec: Vec<OsString>,
    /// Time until the next candidate leads if this program is killed, such as 30s. A number means
    /// seconds
    #[arg(
        long,
        default_value = DEFAULT_TTL,
        value_parser = ttl_secs,
        conflicts_with_all = ["raw", "listen"]
    )]
    pub(crate) ttl: i64,
    /// Serves /leader for load balancers: 200 while this candidate leads, else 503. Without
    /// COMMAND, it campaigns again after a loss
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["raw", "listen"])]
    pub(crate) probe: Option<String>,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct MakeMirror {
    /// Endpoints of the destination cluster, separated by commas
    #[arg(value_name = "DESTINATION")]
    pub(crate) words: Vec<String>,
    /// Prefix of the keys to copy
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) prefix: OsString,
    /// Revision of the source to start from. 0: the newest
    #[arg(long, default_value_t = 0)]
    pub(crate) rev: i64,
    /// Maximum number of operations per transaction in the destination
    #[arg(long, default_value_t = 128)]
    pub(crate) max_txn_ops: usize,
    /// Prefix in the destination that replaces --prefix
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(crate) dest_prefix: OsString,
    /// Removes --prefix from the keys in the destination
    #[arg(long)]
    pub(crate) no_dest_prefix: bool,
    /// Accepted for etcdctl; has no effect
    #[arg(long, hide = true)]
    pub(crate) dest_insecure_transport: bool,
    /// USER[:PASSWORD] for the destination
    #[arg(long)]
    pub(crate) dest_user: Option<String>,
    /// Password of --dest-user
    #[arg(long)]
    pub(crate) dest_password: Option<String>,
    /// Client certificate for the destination, PEM
    #[arg(long)]
    pub(crate) dest_cert: Option<String>,
    /// Private key of --dest-cert, PEM
    #[arg(long)]
    pub(crate) dest_key: Option<String>,
    /// CA certificates for the destination's certificates, PEM
    #[arg(long)]
    pub(crate) dest_cacert: Option<String>,
}

/// Parses a duration, or a number of seconds as etcdctl does. It rounds up to whole seconds, as the
/// REST API does.
fn ttl_secs(text: &str) -> Result<i64, String> {
    if let Ok(secs) = text.parse() {
        return Ok(secs);
    }
    let ttl = go_duration(text).map_err(|error| error.to_string())?;
    i64::try_from(ttl.as_nanos().div_ceil(1_000_000_000)).map_err(|error| error.to_string())
}

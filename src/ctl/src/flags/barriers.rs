//! Flags for the `barrier` command.

use std::time::Duration;

use clap::{Args, Subcommand, value_parser};
use model::go_duration;

/// The default `--command-timeout` for barriers. It's long because an arrival that gives up during
/// an outage would leave every waiter blocked.
pub(super) const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) const HELP: &str = "Use \"quorate list barriers\" to see existing barriers.\n\nDuring \
    an outage, commands that wait keep retrying until --wait runs out. The others retry for 5m \
    unless you set --command-timeout.\n\nExit codes: 0 success; 124 the round didn't open in time; \
    7 the barrier expired or was deleted; 8 it was aborted, is full, or expects a different count \
    or round; 128 invalid usage; 128+N signal N; anything else: the request failed.";

#[derive(Debug, Subcommand)]
pub(crate) enum Barrier {
    /// Records that a party has arrived, and optionally waits for the others
    ///
    /// Use --no-wait to report that a job is done, or --round and --wait to keep workers in step.
    /// The arrival still counts after a timeout or a crash, so either repeat the command or run
    /// "barrier abort"
    Arrive(Arrival),
    /// Waits until all parties have arrived; a barrier that doesn't exist yet is closed
    Wait {
        /// Barrier name
        name: String,
        /// Round to wait for
        #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u64).range(1..))]
        round: u64,
        /// How long to wait, such as 10m. Use 0s to check only once [default: no limit]
        #[arg(long, value_name = "DURATION", value_parser = go_duration)]
        wait: Option<Duration>,
    },
    /// Permanently fails every round that hasn't opened, so that nobody keeps waiting
    Abort {
        /// Barrier name
        name: String,
        /// Explanation that the waiters will see in their error
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// If no party has arrived yet, delete the barrier after this long, such as 24h [default:
        /// never]
        #[arg(long, value_name = "DURATION", value_parser = go_duration)]
        ttl: Option<Duration>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Arrival {
    /// Barrier name. Use a new one for each run, such as build-1742
    pub(crate) name: String,
    /// Name of this party, such as shard-3. Each name counts once, so keep it across restarts
    #[arg(long)]
    pub(crate) party: String,
    /// How many parties open the barrier. Every party must give the same number
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub(crate) count: u32,
    /// Arrive in round 1 and exit without waiting for the other parties
    #[arg(long)]
    pub(crate) no_wait: bool,
    /// Round this party has reached, starting at 1. Requires --wait
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    pub(crate) round: Option<u64>,
    /// How long to wait for the other parties, such as 10m. Requires --round
    #[arg(long, value_name = "DURATION", value_parser = go_duration)]
    pub(crate) wait: Option<Duration>,
    /// Delete the barrier this long after the first arrival, such as 24h [default: never]
    #[arg(long, value_name = "DURATION", value_parser = go_duration)]
    pub(crate) ttl: Option<Duration>,
}

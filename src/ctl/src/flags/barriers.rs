//! Defines the flags for the `barrier` command.

use std::time::Duration;

use clap::{Args, Subcommand, value_parser};
use model::go_duration;

/// The default `--command-timeout` for barrier commands. It's long because if one party gave up on
/// arriving during an outage, all the waiting parties would stay blocked.
pub(super) const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) const HELP: &str = "\
Use \"quorate list barriers\" to see existing barriers.

During an outage, commands that wait keep retrying until --wait runs out. Other
commands retry for 5 minutes unless you set --command-timeout.

Exit codes:
  0      Success
  7      The barrier expired or was deleted
  8      The barrier was aborted, is full, or expects a different count or round
  124    Timed out waiting for the round to open
  128    Invalid arguments
  128+N  Interrupted by signal N
  Other  The request failed";

#[derive(Debug, Subcommand)]
pub(crate) enum Barrier {
    /// Record a party's arrival at a barrier, and optionally wait for the others
    ///
    /// A party is one of the jobs or workers that the barrier is waiting for. Use --no-wait to
    /// report that a job is done, or --round and --wait to keep workers in step. The arrival still
    /// counts if this command times out or crashes, so either run it again or run "barrier abort".
    Arrive(Arrival),
    /// Wait for all parties to arrive at a barrier
    ///
    /// A barrier that doesn't exist yet is treated as closed, so you can start waiting before the
    /// first party arrives.
    Wait {
        /// Barrier name
        name: String,
        /// Round to wait for. By default, this waits for round 1, but fails if the barrier was
        /// aborted at any point
        #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
        round: Option<u64>,
        /// How long to wait, such as 10m. Use 0s to check only once [default: no limit]
        #[arg(long, value_name = "DURATION", value_parser = go_duration)]
        wait: Option<Duration>,
    },
    /// Abort a barrier so that nobody keeps waiting
    ///
    /// Every round that hasn't opened yet fails permanently, and so does any wait without --round.
    Abort {
        /// Barrier name
        name: String,
        /// Reason for aborting, included in the error that waiting clients receive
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
    /// Name of this party, such as shard-3. Each name is counted only once, so reuse the same name
    /// after a restart
    #[arg(long)]
    pub(crate) party: String,
    /// Number of parties that must arrive before the barrier opens. All parties must specify the
    /// same count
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

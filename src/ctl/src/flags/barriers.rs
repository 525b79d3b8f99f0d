//! Flags of the commands `barrier` and `latch`.

use std::time::Duration;

use clap::{Args, Subcommand};
use model::go_duration;

/// The default of `--command-timeout` for these commands. A count-down that an outage fails would
/// leave all its waiters blocked.
pub(super) const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) const HELP: &str = "In an outage, a wait retries until --wait is over. The other \
    commands retry for --command-timeout, whose default here is 5m.\n\nExit codes: 0 done, or open; \
    124 not open in time; 7 expired or deleted meanwhile; 8 aborted, full, or another count, \
    round or kind; 128 invalid argument; 128+N signal N; others: the request failed.";

#[derive(Debug, Subcommand)]
pub(crate) enum Barrier {
    /// Closes a gate until any client releases it
    Hold {
        /// Name of the gate
        name: String,
    },
    /// Opens a gate
    Release {
        /// Name of the gate
        name: String,
    },
    /// Waits until a gate is open
    ///
    /// A gate is also open before its first hold. So if the waiter may start first, as an init
    /// container does, use "latch wait". At a cyclic barrier, use "barrier arrive"
    Wait(Waiter),
    /// Arrives at a cyclic barrier, and waits for the other parties of the round
    ///
    /// The arrival still counts after a timeout or a crash. So repeat the command, or run "abort"
    Arrive {
        #[command(flatten)]
        arrival: Arrival,
        /// Round that this party has reached, from 1
        #[arg(long, value_name = "N")]
        round: u64,
        /// Longest wait, such as 10m. Only this timeout shows that another party has died
        #[arg(long, value_name = "DURATION", value_parser = go_duration)]
        wait: Duration,
    },
    /// Breaks a cyclic barrier for good, so that its parties fail at once
    Abort(Abort),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Latch {
    /// Records that a party is done, and does not wait
    CountDown(Arrival),
    /// Waits until all parties are done; a latch that does not exist yet is closed
    Wait(Waiter),
    /// Breaks a closed latch for good, so that its waiters fail at once
    Abort(Abort),
}

#[derive(Debug, Args)]
pub(crate) struct Arrival {
    /// Name that all parties share. Use a new one for each run, such as build-1742
    pub(crate) name: String,
    /// Name of this party, such as shard-3. It counts once, so keep it after a restart
    #[arg(long)]
    pub(crate) party: String,
    /// Number of parties; all must name the same
    #[arg(long, value_name = "N")]
    pub(crate) count: u32,
    /// Time from the first arrival until all is deleted, such as 24h [default: never]
    #[arg(long, value_name = "DURATION", value_parser = go_duration)]
    pub(crate) ttl: Option<Duration>,
}

#[derive(Debug, Args)]
pub(crate) struct Waiter {
    /// Its name
    pub(crate) name: String,
    /// Longest wait, such as 10m; 0s asks once [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = go_duration)]
    pub(crate) wait: Option<Duration>,
}

#[derive(Debug, Args)]
pub(crate) struct Abort {
    /// Name that all parties share
    pub(crate) name: String,
    /// Reason, which the others get in their error
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
}

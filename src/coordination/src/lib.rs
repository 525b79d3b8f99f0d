//! Implements the parts of the recipes that involve waiting, retrying, or watching.
//!
//! The `recipes` crate defines what each command means, and `node` executes the commands. This
//! crate waits for other clients, withdraws the claims of clients that have disconnected, and
//! watches for changes. It knows nothing about HTTP, and it leaves any decision that requires
//! consistency to the log.
//!
//! Each recipe has its own module of free functions that take a [`Coordinator`], such as
//! [`lock::claim`]. Recipes that only need a single command, like the counter, just call
//! [`node::Handle::run`].
//!
//! # Tasks
//!
//! [`Coordinator::start`] spawns the first four tasks below, and [`config::secret_check::start`]
//! spawns the fifth. If any of those five exits, the member fails.
//!
//! | Task | State it owns | If its inbox overflows |
//! |---|---|---|
//! | Waiters | Waiting claims and session feeds | Rereads everything if it missed changes, and makes new requests wait |
//! | Timers | Schedule and rollout deadlines (leader only) | Rereads all timers |
//! | History | Lock and election holds, and the file of losses | Rereads all claims and reports a gap |
//! | Census | Latest message and config client counts | Extra requests are coalesced |
//! | Secret check | The sets whose secrets can't be decrypted | Checks all sets again |
//! | Due timer job | Its command, until the term ends | |
//! | Config feed | The latest change | Slow subscribers skip older changes |
//! | Withdrawal | One abandoned claim | The claim goes away with its session |
//! | Take | One attempt (requeues the message if the consumer disconnected) | |

pub mod barrier;
mod cache;
mod census;
pub mod config;
mod coordinator;
pub mod election;
mod folders;
pub mod history;
pub mod key_watch;
pub mod lock;
mod metrics;
pub mod queue;
mod read_at;
mod read_permits;
mod removal;
mod rendering;
pub mod schedule;
pub mod session;
mod timers;
mod wait;

pub use coordinator::Coordinator;
pub use metrics::{Census, CensusCounts, ClientsBehind, Metrics, QueueCounts};
pub use read_at::{ReadAt, bytes_of};
pub use read_permits::ReadPermits;
pub use removal::{Removal, remove};
pub use rendering::INLINE_BYTES_MAX;
pub use wait::client_wait::{recording_waits, wait_for_clients, waited};
pub use wait::draining::Draining;
pub use wait::range_watcher::{Keys, KeysUpdate, RangeWatcher};

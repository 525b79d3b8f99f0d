//! Stores configuration as sets of items, along with their releases and rollouts.
//!
//! Each set's keys live under the prefix `/<namespace>/config/<app>/<env>/`, shown here as `<set>`:
//!
//! ```text
//! <set>secrets/<key>                empty; marks the key as secret, even if it has no item
//! <set>releases/<16 digits>         a release's items and schema, written once
//! <set>about/<16 digits>            a release's metadata
//! <set>latest                       the newest release's number, in decimal
//! <set>live                         the live release's number, in decimal
//! <set>rollout                      the newest rollout, as JSON
//! <set>acks/<16 digits>/<client>    a client's failure during that release's rollout:
//!                                   `failed[: error]` or `lost`
//! <set>clients/<client>             a client's latest report, kept until its session ends
//! <set>uncounted/<client>/<lease>   empty; a client that rollouts don't count, kept until its
//!                                   session ends
//! /_timers<set>                     the bake timer, if the rollout is waiting on one
//! /_timers<set>timeout              the timeout for the rollout's current stage
//! ```
//!
//! A release is stored in its own key rather than as a revision of other keys, so compaction
//! doesn't affect it. When the command is applied, the release gets the previous release's number
//! plus one, and it never changes after that. Old releases are eventually deleted (see
//! `retention.rs`).
//!
//! The release, the live release number, and the rollout all change in one revision, so watchers
//! see the change atomically.
//!
//! The proposer builds a release's metadata, which this module doesn't interpret. Release numbers
//! and rollout state are decided here, using nothing but the keys. There's no clock, so a rollout
//! only advances when a client reports or leaves, an operator ends it, or the leader proposes that
//! a timer has expired.

mod ack;
mod end_rollout_wait;
mod facts;
mod fleet;
mod item;
mod keys;
pub mod part;
mod plan;
mod publish;
mod report;
mod retention;
mod rollout;
mod rollout_control;
mod rollout_timer;
mod secrecy;
mod session_end;
mod tally;

pub use ack::{AckOutcome, Acknowledge};
pub use end_rollout_wait::{EndWait, WaitOutcome};
pub use fleet::CLIENTS_MAX;
pub use item::{Content, Item, JSON_TYPE, TEXT_TYPE};
pub use keys::{
    ITEMS_MAX, TIMERS, about_key, acks_prefix, all_sets, app_prefix, is_config_key, number,
    parts_of, release_key, set_of_client_key, set_of_secrets_folder, set_prefix,
    version_of_release, watched_range,
};
pub(crate) use keys::{timeout_key, timer_key};
pub use plan::{
    BAKE_MS_MAX, CANARIES_MAX, CANARY_BYTES_MAX, MaxFailures, MissingClients, Plan, Stage,
    TIMEOUT_MS_MAX, base_name,
};
pub use publish::{Publish, PublishOutcome, ReleaseLimit};
pub use report::{Progress, REPORT_BOUND, Report};
pub use retention::RemoveRelease;
pub use rollout::{Rollout, RolloutState, StopCause};
pub use rollout_control::{ControlOutcome, ControlRollout, RolloutAction};
pub use rollout_timer::{Timer, TimerKind};
pub use secrecy::{SEALED, is_sealed};
pub use session_end::SessionEnd;
pub use tally::{Bake, Failure, Tally};

#[cfg(test)]
mod tests;

//! Watch for a store that fails to read while its member runs.
//!
//! A member of a larger cluster ends then: its next start checks the store, and fetches the state
//! of another member if the store is damaged. A single member continues with the readable data,
//! because no other member has more. So does a member whose store was damaged at its start: no
//! other member had a better state then.

use std::time::Duration;

use state::Fault;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};

use crate::context::Context;

/// Interval of the checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Watches the store. A fault that it sends to `report` ends the process.
pub(crate) async fn run(context: Context, report: mpsc::Sender<consensus::Error>) {
    let mut is_known = context.reader.has_failed();
    let mut ticks = interval(CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        if is_known || !context.reader.has_failed() {
            continue;
        }
        is_known = true;
        if context.consensus.members().len() > 1 {
            // A fault that was reported before ends the process as well.
            let _ = report.try_send(consensus::Error::State(Fault::Unread));
        } else {
            tracing::error!(
                "the store has failed: check the disk, and restart this member, which then checks \
                 the whole store"
            );
        }
    }
}

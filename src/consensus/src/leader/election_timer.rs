//! The election timer: a member campaigns after an election timeout and a random delay without a
//! message from a leader or a change of its vote.
//!
//! openraft's timer cannot do that. Its followers wait for a lease plus a timeout, but its
//! candidates and their voters wait only for the timeout. So with the right tolerance for a silent
//! leader, slow elections would be abandoned before they can finish.
//!
//! openraft's timer still runs in two cases. A leader needs it to end a failed transfer, and a sole
//! voter elects itself without a wait.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant, ServerState};
use tokio::time::sleep;

use crate::config::milliseconds;
use crate::handle::Handle;
use crate::leader::confirm_leader::read_raft_state;
use crate::secret;

/// Runs until it is dropped or openraft stops.
pub(crate) async fn run(handle: Handle) {
    tokio::select! {
        biased;
        () = switch_openraft_timer(&handle) => {}
        _ = campaign_when_due(&handle) => {}
    }
}

async fn switch_openraft_timer(handle: &Handle) {
    let mut metrics = handle.raft.server_metrics();
    loop {
        let is_leader = metrics.borrow_and_update().state == ServerState::Leader;
        let is_on = is_leader || is_sole_voter(handle);
        handle.raft.runtime_config().elect(is_on);
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

fn is_sole_voter(handle: &Handle) -> bool {
    let membership = handle.effective_membership();
    membership.voter_ids().eq([handle.config.member.get()])
}

/// Returns none when openraft has stopped.
async fn campaign_when_due(handle: &Handle) -> Option<()> {
    let timing = handle.config.timing;
    // A member that starts without a leader, as in a new cluster, need not wait for one.
    let mut awaits_leader =
        read_raft_state(&handle.raft, |state| state.vote_ref().is_committed()).await?;
    loop {
        let silent = silence(handle).await?;
        if awaits_leader && silent < timing.election_timeout {
            sleep(timing.election_timeout - silent).await;
            continue;
        }
        awaits_leader = true;
        let jitter_ms = secret()[0] % (milliseconds(timing.election_jitter()) + 1);
        let jitter = Duration::from_millis(jitter_ms);
        sleep(jitter).await;
        if silence(handle).await? >= silent.saturating_add(jitter) {
            campaign(handle).await?;
            sleep(timing.election_timeout).await;
        }
    }
}

/// Time since this member's vote last changed, or was renewed by a message.
async fn silence(handle: &Handle) -> Option<Duration> {
    read_raft_state(&handle.raft, |state| {
        let touched = state.vote_last_modified();
        touched.map_or(Duration::MAX, |touched| touched.elapsed())
    })
    .await
}

/// openraft ignores the trigger at a leader, and at a member without a vote.
async fn campaign(handle: &Handle) -> Option<()> {
    if is_sole_voter(handle) {
        return Some(());
    }
    let with_pre_vote = handle.raft.config().enable_pre_vote == Some(true);
    handle.raft.trigger().elect(with_pre_vote).await.ok()
}

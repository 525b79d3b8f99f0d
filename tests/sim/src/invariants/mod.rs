//! Collects the invariants that must always hold, one per file, and decides when each is checked.
//!
//! The Raft invariants observe the network. The member invariants poll every few milliseconds of
//! virtual time. The disk invariants read what would be left if the power failed at that moment.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::cluster::Cluster;

pub(crate) mod bootstrapped_once;
pub(crate) mod closed_port;
mod committed;
mod election_safety;
mod equal_hash;
mod exactly_once;
pub(crate) mod failover_writes;
pub(crate) mod fast_failover;
pub(crate) mod fencing_tokens;
pub(crate) mod healthy_majority;
mod leader_completeness;
mod lease_keys;
mod log_before_vote;
mod log_matching;
mod member_identity;
mod monotone;
pub(crate) mod no_false_alarm;
mod one_vote;
pub(crate) mod progress;
pub(crate) mod replicas;
pub(crate) mod stable_leader;
pub(crate) mod stable_voters;
pub(crate) mod stalled_disks;

/// How often we check the members.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// We check the voters once per this many member checks. The number must be small, because a member
/// that was promoted too early soon catches up.
const VOTERS_EVERY: u32 = 5;

/// How often we run the expensive checks.
const CLOSE_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// We compare the full state once per this many expensive checks. The comparison is the most
/// expensive check of all, and it can wait because differences never go away.
const COMPARE_EVERY: u32 = 5;

pub(crate) struct Invariants {
    entries: Arc<Mutex<log_matching::Entries>>,
    committed: Arc<Mutex<committed::Committed>>,
    proposals: exactly_once::Proposals,
    _checks: JoinSet<()>,
}

impl Invariants {
    /// Starts checking the invariants. Call this before the first member starts. The previous
    /// cluster's observers stop receiving events.
    pub(crate) fn watch(cluster: &Cluster) -> Self {
        let trace = &cluster.trace;
        cluster.network.forget_observers();
        let entries = Arc::new(Mutex::new(log_matching::Entries::new(trace.clone())));
        let committed = Arc::new(Mutex::new(committed::Committed::new(trace.clone())));
        let new_leaders = leader_completeness::NewLeaders::new(cluster.clone(), committed.clone());
        cluster.network.observe(Box::new(new_leaders));
        cluster
            .network
            .observe(Box::new(committed::CommitObserver(committed.clone())));
        cluster
            .network
            .observe(Box::new(election_safety::Leaders::new(trace.clone())));
        cluster
            .network
            .observe(Box::new(one_vote::Votes::new(trace.clone())));
        cluster
            .network
            .observe(Box::new(log_matching::EntryObserver(entries.clone())));
        let proposals = exactly_once::Proposals::default();
        cluster.network.observe(Box::new(proposals.clone()));
        let mut checks = JoinSet::new();
        checks.spawn(check(cluster.clone(), committed.clone()));
        checks.spawn(check_closely(
            cluster.clone(),
            entries.clone(),
            committed.clone(),
        ));
        Self {
            entries,
            committed,
            proposals,
            _checks: checks,
        }
    }
}

async fn check(cluster: Cluster, committed: Arc<Mutex<committed::Committed>>) {
    let mut monotone = monotone::Monotone::new(cluster.trace.clone());
    let mut bootstrapped = bootstrapped_once::Bootstrapped::new(cluster.trace.clone());
    let mut lease_keys = lease_keys::LeaseKeys::new(cluster.trace.clone());
    let mut voters = log_before_vote::Voters::default();
    for nth in 0..=u32::MAX {
        for (node, process) in cluster.processes() {
            monotone.check(node, &process);
            bootstrapped.check(node, &process);
            lease_keys.check(node, &process).await;
        }
        if nth.is_multiple_of(VOTERS_EVERY) {
            let last = committed.lock().last();
            voters.check(&cluster, last);
        }
        sleep(CHECK_INTERVAL).await;
    }
}

async fn check_closely(
    cluster: Cluster,
    entries: Arc<Mutex<log_matching::Entries>>,
    committed: Arc<Mutex<committed::Committed>>,
) {
    let mut identities = member_identity::Identities::default();
    for nth in 1..=u32::MAX {
        sleep(CLOSE_CHECK_INTERVAL).await;
        committed.lock().check(&cluster);
        let last = committed.lock().last();
        identities.check(&cluster, last);
        entries.lock().read(&cluster);
        if nth.is_multiple_of(COMPARE_EVERY) {
            equal_hash::check(&cluster).await;
            no_false_alarm::check(&cluster);
        }
    }
}

/// Checks what must hold once every member has every entry.
pub(crate) async fn at_the_end(cluster: &Cluster, invariants: &Invariants) {
    invariants.committed.lock().check(cluster);
    invariants.entries.lock().read(cluster);
    let last = invariants.committed.lock().last();
    invariants.proposals.check(&cluster.trace, last);
    equal_hash::check(cluster).await;
}

//! Tests killing the leader, and killing all the members at once.

use std::time::Duration;

use testkit_process::{Cluster, LONG_ELECTION_TIMEOUT, Program};
use tokio::time::{Instant, sleep};

use super::run::{Run, gaps, report};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_crash_loses_no_acknowledged_writes() {
    kill_leader(3).await;
}

/// Acknowledged writes must survive, the members must have the same data, and there must be no gaps
/// in the revisions.
async fn kill_leader(rounds: usize) {
    let mut run = Run::start("leader killed", 3, 0, &[]).await;
    let mut kills = Vec::new();
    for _ in 0..rounds {
        let leader = run.cluster.leader().await;
        kills.push(run.now());
        run.cluster.members[leader].kill();
        run.progress(50).await;
        run.cluster.start_member(leader);
        run.progress(50).await;
    }
    let history = run.finish().await;
    report("leader killed", gaps(&history, &kills));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closed_leader_port_triggers_failover_before_election_timeout() {
    const FAST_ELECTION: &str = "the leader is refusing connections from a majority";
    if Program::chosen() == Program::Etcd {
        return;
    }
    let mut cluster = Cluster::prepare(3, 0, &[LONG_ELECTION_TIMEOUT]).await;
    cluster.bypass_network();
    (0..3).for_each(|number| cluster.start_member(number));
    // The election timeout may fire first if the machine stalls for several seconds, so we try
    // again if that happens.
    for _ in 0..5 {
        for number in 0..3 {
            cluster.votes(number).await;
        }
        let old = cluster.leader().await;
        let stalls = tokio::spawn(stall());
        cluster.members[old].kill();
        let new = cluster.leader().await;
        let has_stalled = stalls.is_finished();
        stalls.abort();
        cluster.start_member(old);
        cluster.agree().await;
        if cluster.members[new].has_logged(FAST_ELECTION) > 0 {
            return;
        }
        assert!(has_stalled, "only the timeout elects");
    }
    panic!("the machine stalled during every election");
}

/// Returns once this process has stalled for a second.
async fn stall() {
    loop {
        let began = Instant::now();
        sleep(Duration::from_millis(100)).await;
        if began.elapsed() > Duration::from_secs(1) {
            return;
        }
    }
}

/// We kill three leaders in a row.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seven_member_cluster_survives_three_leader_crashes() {
    let mut run = Run::start("three of seven killed", 7, 0, &[]).await;
    let mut killed = Vec::new();
    for _ in 0..3 {
        let leader = run.cluster.leader().await;
        run.cluster.members[leader].kill();
        killed.push(leader);
        run.progress(50).await;
    }
    killed
        .into_iter()
        .for_each(|number| run.cluster.start_member(number));
    run.progress(50).await;
    run.finish().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_cluster_crash_loses_no_data() {
    kill_all(2).await;
}

async fn kill_all(rounds: usize) {
    let mut run = Run::start("all killed", 3, 0, &[]).await;
    for _ in 0..rounds {
        for member in &mut run.cluster.members {
            member.kill();
        }
        for number in 0..3 {
            run.cluster.start_member(number);
        }
        run.progress(100).await;
    }
    run.finish().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_member_crash_loses_no_data() {
    kill_single_member(3).await;
}

/// This runs the same load against a single member, so clients have to wait for it to come back.
async fn kill_single_member(rounds: usize) {
    let mut run = Run::start("one killed", 1, 0, &[]).await;
    for _ in 0..rounds {
        run.cluster.members[0].kill();
        run.cluster.start_member(0);
        run.progress(100).await;
    }
    run.finish().await;
}

/// These tests are too heavy for unoptimized members, so only `make faults` runs them.
mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn repeated_leader_crashes_lose_no_acknowledged_writes() {
        kill_leader(8).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn repeated_full_cluster_crashes_lose_no_data() {
        kill_all(6).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn repeated_single_member_crashes_lose_no_data() {
        kill_single_member(8).await;
    }
}

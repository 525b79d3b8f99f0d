//! Rolling restarts: members end in order, one after the other.

use rustix::process::Signal;
use testkit::TIMEOUT;

use super::load::retries;
use super::program::Program;
use super::run::{Run, longest_gap, report};

/// A leader transfers its leadership before it ends. Every write succeeds if its client repeats it
/// at another member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_fails_no_request_that_is_retried() {
    let mut run = Run::start("rolling restart", 3, 0, &[]).await;
    let mut hand_overs = Vec::new();
    for round in 0..8 {
        // Every second restart is that of the leader.
        let leader = run.cluster.leader().await;
        let number = if round % 2 == 0 {
            leader
        } else {
            (leader + 1) % 3
        };
        let from = run.now();
        run.cluster.members[number].signal(Signal::TERM);
        let status = run.cluster.members[number].ended().await;
        // etcd ends with the status of the signal.
        let clean = status.success() || Program::chosen() == Program::Etcd;
        assert!(clean, "a member that was asked to end ended with {status}");
        let member = &run.cluster.members[number];
        let errors = member.has_logged("RaftCore stopped");
        assert_eq!(errors, 0, "{}", member.output());
        run.progress(30).await;
        if number == leader {
            hand_overs.push((from, run.now()));
        }
        run.cluster.start_member(number);
        let leader = run.cluster.leader().await;
        run.caught_up(number, leader).await;
    }
    let history = run.finish().await;
    let longest = retries::longest(&history);
    println!("rolling restart: longest time of a write with retries {longest:?}");
    assert!(longest < TIMEOUT, "a write was tried for {longest:?}");
    let gaps = hand_overs
        .iter()
        .map(|(from, to)| longest_gap(&history, *from, *to))
        .collect();
    report("rolling restart", gaps);
}

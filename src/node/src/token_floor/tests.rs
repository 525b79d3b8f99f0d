//! Tests which polls make a member trust the floor.

use super::*;

const REVISION: Revision = Revision::new(100);

struct Process {
    member: MemberId,
    id: u64,
    floor: TokenFloor,
    revision: Revision,
}

impl Process {
    fn start(member: u64, id: u64) -> Self {
        Self {
            member: MemberId::new(member),
            id,
            floor: TokenFloor::default(),
            revision: REVISION,
        }
    }

    /// Polls a cluster of three voters, of which `others` answer.
    fn poll(&self, others: &[&Self]) -> Poll {
        let voters = (1..=3).map(MemberId::new).collect();
        let mut poll = Poll::new(now(), voters, self.id);
        for process in [self].iter().chain(others) {
            let report = Report {
                process: process.id,
                floor_trusted_ms: 0,
                ..process.floor.report(process.revision, now())
            };
            self.floor.count(&mut poll, process.member, &report);
        }
        poll
    }
}

fn now() -> Moment {
    Moment::now(0)
}

fn raised_cluster() -> [Process; 3] {
    let [a, b, c] = [1, 2, 3].map(|member| Process::start(member, 10 + member));
    let poll = a.poll(&[&b, &c]);
    assert!(!poll.is_confirmed());
    a.floor.raise(&poll);
    [a, b, c]
}

#[tokio::test(start_paused = true)]
async fn witnesses_count_before_they_have_heard_of_the_jump() {
    let [a, b, c] = raised_cluster();
    assert!(a.poll(&[&c]).is_confirmed());
    assert!(b.poll(&[&a]).is_confirmed());
    // The member that raised the floor is no longer needed.
    assert!(c.poll(&[&b]).is_confirmed());
}

#[tokio::test(start_paused = true)]
async fn cut_off_member_cannot_vouch_for_restarted_majority() {
    let [a, ..] = raised_cluster();
    let (b, c) = (Process::start(2, 22), Process::start(3, 23));
    for _ in 0..3 {
        assert!(!a.poll(&[&b, &c]).is_confirmed());
        assert!(!b.poll(&[&a, &c]).is_confirmed());
        assert!(!c.poll(&[&a, &b]).is_confirmed());
    }
    assert!(!b.floor.is_trusted(now()));
}

#[tokio::test(start_paused = true)]
async fn knowledge_survives_rolling_restart() {
    let [a, b, c] = raised_cluster();
    b.poll(&[&a]);
    let a = Process::start(1, 21);
    assert!(a.poll(&[&b, &c]).is_confirmed());
    let b = Process::start(2, 22);
    assert!(!b.poll(&[&a, &c]).is_confirmed(), "c never heard");
    c.floor.raise(&c.poll(&[&a, &b]));
    b.poll(&[&c]);
    let c = Process::start(3, 23);
    assert!(c.poll(&[&a, &b]).is_confirmed());
}

#[tokio::test(start_paused = true)]
async fn restarted_member_only_counts_once_it_has_caught_up() {
    let [a, _, c] = raised_cluster();
    let mut b = Process::start(2, 22);
    b.revision = REVISION.previous();
    assert!(b.poll(&[&a, &c]).is_confirmed());
    assert!(!a.poll(&[&b]).is_confirmed());
    b.revision = REVISION;
    assert!(a.poll(&[&b]).is_confirmed());
}

#[tokio::test(start_paused = true)]
async fn trust_ends_when_a_peer_restarts_or_polls_stop() {
    let [a, ..] = raised_cluster();
    assert!(a.floor.is_trusted(now()));
    let after_restart = Moment {
        restarts: 1,
        ..now()
    };
    assert!(!a.floor.is_trusted(after_restart));
    tokio::time::advance(TRUSTED_FOR).await;
    a.poll(&[]);
    assert!(!a.floor.is_trusted(now()));
}

#[tokio::test(start_paused = true)]
async fn read_replica_is_not_part_of_the_majority() {
    let [a, b, _] = raised_cluster();
    let replica = Process::start(4, 14);
    assert!(replica.poll(&[&a, &b]).is_confirmed());
    assert!(!replica.poll(&[&a]).is_confirmed());
}

#[tokio::test(start_paused = true)]
async fn member_without_a_majority_trusts_the_floor_no_longer_than_the_leader_does() {
    let [leader, ..] = raised_cluster();
    let replica = Process::start(4, 14);
    let ask_leader = |restarts| {
        let mut poll = replica.poll(&[]);
        let report = Report {
            process: leader.id,
            ..leader.floor.report(REVISION, Moment::now(restarts))
        };
        replica.floor.count(&mut poll, leader.member, &report);
        poll.is_confirmed()
    };
    assert!(!ask_leader(1));
    tokio::time::advance(TRUSTED_FOR / 2).await;
    assert!(ask_leader(0) && replica.floor.is_trusted(now()));
    assert_eq!(replica.floor.report(REVISION, now()).raised_revision, 0);
    tokio::time::advance(TRUSTED_FOR / 2).await;
    assert!(!replica.floor.is_trusted(now()) && !ask_leader(0));
}

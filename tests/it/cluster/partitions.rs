//! Tests slow networks, and partitions that cut off one direction, one member, or one link.

use std::time::Duration;

use testkit_process::http::request;
use testkit_process::{Condition, LONG_ELECTION_TIMEOUT, Network};

use super::run::{Run, longest_gap};

/// How long a fault lasts. An isolated member would start several elections in this time.
const ISOLATION: Duration = Duration::from_secs(14);

/// Returns the term and the leader's ID as reported by `member`, retrying for as long as it has no
/// leader.
async fn leadership(run: &Run, member: usize) -> (u64, u64) {
    let knows = async || {
        run.cluster
            .status(member)
            .await
            .filter(|status| status.leader != 0)
    };
    let status = run
        .cluster
        .until("a member that knows who leads", knows)
        .await;
    (status.raft_term, status.leader)
}

/// While the old leader is cut off from the majority, it must not serve any requests. The majority
/// elects a new leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn isolated_leader_is_replaced_and_rejoins_as_follower() {
    let run = Run::start("leader isolated", 3, 0, &[LONG_ELECTION_TIMEOUT]).await;
    let old = run.cluster.leader().await;
    let others: Vec<usize> = (0..3).filter(|number| *number != old).collect();
    run.cluster.network.around(old, Condition::Cut);
    let new = run.cluster.leader_among(&others).await;
    let elected = leadership(&run, new).await;
    run.sleep(ISOLATION).await;
    run.cluster.network.heal();
    run.caught_up(old, new).await;
    assert_eq!(
        leadership(&run, new).await,
        elected,
        "term and leader, after the old leader's return"
    );
    assert_eq!(
        leadership(&run, old).await,
        elected,
        "what the old leader knows of it"
    );
    run.finish().await;
}

/// We cut the link between the leader and one follower. Both can still reach the third member, so
/// the leader shouldn't change.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_survives_partition_from_one_follower() {
    let run = Run::start("bridge", 3, 0, &[LONG_ELECTION_TIMEOUT]).await;
    let leader = run.cluster.leader().await;
    let before = leadership(&run, leader).await;
    let cut_off = (leader + 1) % 3;
    run.cluster.network.set(leader, cut_off, Condition::Cut);
    run.cluster.network.set(cut_off, leader, Condition::Cut);
    run.sleep(ISOLATION).await;
    run.progress(50).await;
    run.cluster.network.heal();
    run.caught_up(cut_off, leader).await;
    for member in 0..3 {
        assert_eq!(
            leadership(&run, member).await,
            before,
            "term and leader at member {member}, after the link is restored"
        );
    }
    run.finish().await;
}

/// First all the links are slow, and then one follower receives its bytes in small chunks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_links_delay_writes_without_leader_change() {
    let run = Run::start("slow links", 3, 0, &[LONG_ELECTION_TIMEOUT]).await;
    let leader = run.cluster.leader().await;
    let before = leadership(&run, leader).await;
    for member in 0..3 {
        run.cluster
            .network
            .around(member, Condition::Late(Duration::from_millis(10)));
    }
    run.sleep(ISOLATION / 2).await;
    run.progress(50).await;
    run.cluster.network.heal();
    let follower = (leader + 1) % 3;
    run.cluster
        .network
        .around(follower, Condition::Thin(20_000));
    run.sleep(ISOLATION / 2).await;
    run.progress(50).await;
    assert_eq!(
        leadership(&run, leader).await,
        before,
        "term and leader, over slow links"
    );
    run.cluster.network.heal();
    run.caught_up(follower, leader).await;
    run.finish().await;
}

/// These tests are too heavy for unoptimized members, so only `make faults` runs them.
mod long {
    use super::*;

    /// When an isolated member returns, it must not depose the leader or raise the term.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn isolated_follower_rejoins_without_election() {
        let run = Run::start("follower isolated", 3, 0, &[LONG_ELECTION_TIMEOUT]).await;
        let leader = run.cluster.leader().await;
        let before = leadership(&run, leader).await;
        let follower = (leader + 1) % 3;
        let from = run.now();
        run.cluster.network.around(follower, Condition::Cut);
        run.progress(50).await;
        run.sleep(ISOLATION).await;
        run.progress(50).await;
        let alone = run
            .cluster
            .until("what one says that is alone", async || {
                run.cluster.status(follower).await
            })
            .await;
        assert_eq!(
            (alone.raft_term, alone.leader),
            (before.0, 0),
            "what the follower knows when it was alone for long"
        );
        let sessions = request(
            &run.cluster.members[follower].client_url,
            "GET",
            "/v1/sessions?ids=1f",
            "",
            "",
        )
        .await;
        assert_eq!(
            sessions.unwrap().status,
            503,
            "the follower cannot know that a session has ended"
        );
        run.cluster.network.heal();
        run.caught_up(follower, leader).await;
        let to = run.now();
        assert_eq!(
            leadership(&run, leader).await,
            before,
            "term and leader, after the follower's return"
        );
        assert_eq!(
            leadership(&run, follower).await,
            before,
            "what the follower knows of it"
        );
        let history = run.finish().await;
        let gap = longest_gap(&history, from, to);
        println!("follower isolated: longest write gap {gap:?}");
    }

    /// A member that can only send, or only receive, shouldn't affect the others.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn one_way_follower_partition_causes_no_leader_change() {
        let run = Run::start("one way", 3, 0, &[LONG_ELECTION_TIMEOUT]).await;
        let leader = run.cluster.leader().await;
        let before = leadership(&run, leader).await;
        let deaf = (leader + 1) % 3;
        let mute = (leader + 2) % 3;
        for other in [leader, mute] {
            run.cluster.network.set(other, deaf, Condition::Cut);
        }
        run.sleep(ISOLATION / 2).await;
        run.progress(20).await;
        assert_eq!(
            leadership(&run, leader).await,
            before,
            "term and leader, while a follower hears nothing"
        );
        run.cluster.network.heal();
        run.caught_up(deaf, leader).await;
        for other in [leader, deaf] {
            run.cluster.network.set(mute, other, Condition::Cut);
        }
        run.sleep(ISOLATION / 2).await;
        run.progress(20).await;
        assert_eq!(
            leadership(&run, leader).await,
            before,
            "term and leader, while a follower is not heard"
        );
        run.cluster.network.heal();
        run.caught_up(mute, leader).await;
        assert_eq!(
            leadership(&run, leader).await,
            before,
            "term and leader in the end"
        );
        run.finish().await;
    }

    /// The leader has to be replaced if none of its messages get through, if it doesn't receive any
    /// messages, or if no member can call it.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn leader_is_replaced_after_one_way_partition() {
        let run = Run::start("leader one way", 3, 0, &[]).await;
        let cuts: [fn(&Network, usize, usize); 3] = [
            |network, leader, other| network.set(leader, other, Condition::Cut),
            |network, leader, other| network.set(other, leader, Condition::Cut),
            |network, leader, other| network.close_port(leader, other),
        ];
        for cut in cuts {
            let old = run.cluster.leader().await;
            let others: Vec<usize> = (0..3).filter(|number| *number != old).collect();
            others
                .iter()
                .for_each(|other| cut(&run.cluster.network, old, *other));
            run.cluster.leader_among(&others).await;
            run.progress(50).await;
            run.cluster.network.heal();
            run.progress(50).await;
        }
        run.finish().await;
    }

    /// The leader can only reach one member, and that member can reach everyone. The four followers
    /// form a majority and elect a new leader, which the old leader must not disrupt (openraft
    /// #2080).
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn leader_that_reaches_only_one_of_four_followers_is_replaced_permanently() {
        let run = Run::start("bridge of five", 5, 0, &[LONG_ELECTION_TIMEOUT]).await;
        let old = run.cluster.leader().await;
        let bridge = (old + 1) % 5;
        let others: Vec<usize> = (0..5).filter(|number| *number != old).collect();
        for other in others.iter().filter(|number| **number != bridge) {
            run.cluster.network.set(old, *other, Condition::Cut);
            run.cluster.network.set(*other, old, Condition::Cut);
        }
        let new = run.cluster.leader_among(&others).await;
        run.progress(50).await;
        let elected = leadership(&run, new).await;
        run.sleep(ISOLATION / 2).await;
        run.progress(50).await;
        assert_eq!(
            leadership(&run, new).await,
            elected,
            "term and leader, while the old leader reaches one member"
        );
        run.cluster.network.heal();
        run.caught_up(old, new).await;
        assert_eq!(
            leadership(&run, old).await,
            elected,
            "what the old leader knows of it"
        );
        run.finish().await;
    }
}

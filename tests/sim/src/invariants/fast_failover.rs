//! If a majority sees that the leader is down, another member accepts writes long before the
//! election timeout. If that signal was false, the old leader serves no stale read, although its
//! lease is still valid. A minority that sees it changes nothing.

use std::time::Duration;

use testkit::Rng;
use testkit::checker::history::{Op, Outcome, Request};
use tokio::time::sleep;

use crate::clients::send_request;
use crate::cluster::{Cluster, ExitCause};
use crate::network::NodeIndex;
use crate::recording::Recording;
use crate::trace::{trace, violation};

use super::stable_leader::leader;

/// Timeout of a request during a fast failover. An ordinary one takes over ten times as long.
const FAILOVER: Duration = Duration::from_millis(100);

/// Time in which a signal expires, and in which a former leader catches up.
const SETTLE: Duration = Duration::from_millis(1200);

/// Delay of a slow link to the old leader in milliseconds. It outlasts the failover and one write.
const SLOW_LINK_MS: u64 = 300;

const KEY: &str = "failover";

/// Sends a false signal to a minority, and then a true or a false one to all followers.
pub(crate) async fn check(seed: u64, cluster: &Cluster, recording: &Recording) {
    let mut rng = Rng::for_part(seed, "fast failover");
    let Some((old, term)) = leader(cluster) else {
        return;
    };
    let mut followers: Vec<NodeIndex> = cluster.voters().into_keys().collect();
    followers.retain(|node| *node != old);
    if followers.len() < 2 {
        return;
    }
    rng.shuffle(&mut followers);
    for minority in followers.chunks(followers.len() / 2) {
        for node in minority {
            cluster.network.signal_down(*node, old);
        }
        sleep(SETTLE).await;
        if leader(cluster) != Some((old, term)) {
            violation!(cluster.trace, "fast failover", "{minority:?} deposed {old}");
            return;
        }
    }

    let is_killed = rng.once_in(2);
    let is_cut = rng.once_in(2);
    if is_killed {
        cluster.kill(old, ExitCause::Killed);
    } else {
        trace!(cluster.trace, "{old} seems down, but is only isolated");
        for node in cluster.nodes() {
            cluster.network.signal_down(node, old);
            cluster.network.set(node, old, |link| {
                if is_cut {
                    link.is_cut = true;
                } else {
                    link.delay = (SLOW_LINK_MS, SLOW_LINK_MS);
                }
            });
        }
        // A write that is forwarded over a cut link would get no response.
        sleep(FAILOVER).await;
    }
    let send = |node, op| send_request(cluster, recording, KEY, node, Request::one(op), FAILOVER);
    let node = followers[0];
    let put = Op::Put {
        key: KEY.to_owned(),
        value: format!("{KEY}-{node}"),
        lease: 0,
    };
    if !matches!(send(node, put).await, Outcome::Completed(_)) {
        violation!(
            cluster.trace,
            "fast failover",
            "{node} accepts no write {FAILOVER:?} after {old} was down"
        );
    }
    if !is_cut {
        // New frames overtake the slow ones. So the old leader gets the votes for its successor in
        // response to its read, before Raft learns of the new term.
        cluster.network.heal();
    }
    // The history checker finds a stale response.
    send(old, Op::Get(KEY.to_owned())).await;
    cluster.network.heal();
    cluster.start(old);
    sleep(SETTLE).await;
}

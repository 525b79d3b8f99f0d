//! Checks that failover is fast when the followers see the leader go down.
//!
//! If a majority gets the signal that the leader is down, another member must accept writes well
//! before the election timeout. If that signal was false, the old leader must not serve a stale
//! read, even though its lease is still valid. If only a minority gets the signal, nothing should
//! change.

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

/// The request timeout during a fast failover. An ordinary failover takes more than ten times as
/// long.
const FAILOVER: Duration = Duration::from_millis(100);

/// Enough time for a down signal to expire and for the former leader to catch up.
const SETTLE: Duration = Duration::from_millis(1200);

/// The delay on a slow link to the old leader. It's longer than the failover plus one write.
const SLOW_LINK_MS: u64 = 300;

const KEY: &str = "failover";

/// Sends a false down signal to a minority, and then sends all followers a down signal that may be
/// true or false.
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
        // A write that's forwarded over the cut link would have to wait for the election too.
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
        // New frames now overtake the slow ones. As a result, when the old leader tries to confirm
        // a read, the responses show votes for its successor before its Raft layer has learned
        // about the new term.
        cluster.network.heal();
    }
    // The history checker will catch a stale response.
    send(old, Op::Get(KEY.to_owned())).await;
    cluster.network.heal();
    cluster.start(old);
    sleep(SETTLE).await;
}

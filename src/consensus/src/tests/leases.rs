//! Tests lease requests, which only a confirmed leader may answer.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{self, BoxFuture};
use model::{AuthCommand, Command, Identity, LeaseId, LogIndex, Proposal, ROOT};
use proto::quoratepb::RenewLeasesRequest;
use proto::quoratepb::renew_leases_response::Outcome;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use transport::Header;

use super::cluster::{Cluster, LONG_ELECTION_TIMEOUT, id, in_virtual_time, url};
use super::member::Gate;
use super::{Disks, RaftMember, config, put, soon};
use crate::PermissionCheck;
use crate::leader::keepalives::UNCONFIRMED_TTL;
use crate::leader::read_index::READ_INBOX;
use crate::{KeepaliveResult, LeaseLifetime, LeaseSource, NotLeading};

/// A lease source that counts its calls and, once enabled, renews leases with odd IDs. The TTL is
/// the ID plus `checked_at`. Negative IDs get no response.
struct OddLeases {
    calls: AtomicUsize,
    open: watch::Receiver<bool>,
}

impl LeaseSource for Arc<OddLeases> {
    fn renew(
        &self,
        leases: Vec<(LeaseId, Option<LogIndex>)>,
    ) -> BoxFuture<'static, Vec<KeepaliveResult>> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        let mut open = self.open.clone();
        Box::pin(async move {
            let _ = open.wait_for(|open| *open).await;
            let renew = |(id, checked_at): (LeaseId, Option<LogIndex>)| {
                let ttl = id.get() + checked_at.unwrap_or_default().get().cast_signed();
                if id.get() < 0 {
                    Err(NotLeading)
                } else {
                    Ok((id.get() % 2 == 1).then_some(ttl))
                }
            };
            leases.into_iter().map(renew).collect()
        })
    }

    fn lifetimes(
        &self,
        _ids: Vec<LeaseId>,
        _checked_at: Option<LogIndex>,
    ) -> BoxFuture<'static, Result<Vec<Option<LeaseLifetime>>, NotLeading>> {
        Box::pin(future::ready(Err(NotLeading)))
    }
}

/// By the time a paused leader resumes, another member may have taken over.
#[tokio::test(start_paused = true)]
async fn resumed_leader_confirms_leadership_before_serving_leases() {
    in_virtual_time(async |execution| {
        let cluster = Cluster::run_by(execution, &[1, 2, 3], 10_000).await;
        let leader = cluster.leader().await;
        // The query starts while leadership is confirmed, but doesn't answer until much later.
        let paused = || async {
            cluster.wires.cut(&url(leader));
            sleep(2 * LONG_ELECTION_TIMEOUT).await;
            Ok::<(), NotLeading>(())
        };
        assert_eq!(
            cluster
                .at(leader)
                .handle
                .query_as_leader(None, paused)
                .await,
            Err(NotLeading)
        );
        cluster.wires.heal(&url(leader));
        cluster.shutdown().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_batches_forwarded_keepalives() {
    const CLIENTS: i64 = 2_000;
    let cluster = Cluster::stable(&[1, 2, 3]).await;
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    // Make sure the follower knows the membership.
    cluster.at(follower).put("k", "v").await;
    let (gate, open) = watch::channel(false);
    let leases = Arc::new(OddLeases {
        calls: AtomicUsize::new(0),
        open,
    });
    cluster
        .at(leader)
        .handle
        .serve_leases(Arc::new(leases.clone()));
    let handle = &cluster.at(follower).handle;
    let renewals = (1..=CLIENTS)
        .map(|lease| handle.renew_lease(id(leader), LeaseId::new(lease), PermissionCheck::Skipped));
    // Start every renewal in a single poll. With this many futures, tokio would otherwise force a
    // yield, and the later ones couldn't be batched.
    let mut renewals = tokio::task::unconstrained(future::join_all(renewals));
    // Every renewal is now in flight, and the first few RPCs are blocked.
    assert!(futures::poll!(&mut renewals).is_pending());
    gate.send_replace(true);
    let renewed = renewals.await;
    for (lease, renewed) in (1..=CLIENTS).zip(renewed) {
        assert_eq!(renewed, Ok((lease % 2 == 1).then_some(lease)));
    }
    let calls = leases.calls.load(Ordering::Relaxed);
    assert!((1..=10).contains(&calls), "{calls} calls");

    let nobody = handle
        .renew_lease(id(follower), LeaseId::new(1), PermissionCheck::Skipped)
        .await;
    assert_eq!(
        nobody,
        Err(NotLeading),
        "it does not lead, and has no lease source"
    );
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_rejects_unchecked_keepalives_when_auth_is_enabled() {
    let cluster = Cluster::stable(&[1, 2, 3]).await;
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    let leases = Arc::new(OddLeases {
        calls: AtomicUsize::new(0),
        open: watch::channel(true).1,
    });
    cluster.at(leader).handle.serve_leases(Arc::new(leases));
    let handle = &cluster.at(follower).handle;
    let root = || ROOT.to_owned();
    for (number, change) in [
        (
            1,
            AuthCommand::UserAdd {
                name: root(),
                password: None,
            },
        ),
        (
            2,
            AuthCommand::UserGrantRole {
                user: root(),
                role: root(),
            },
        ),
        (3, AuthCommand::Enable),
    ] {
        let identity = Identity::default();
        let command = Command::Auth(change);
        let proposal = Proposal {
            id: number,
            proposed_at_ms: 0,
            budget: Proposal::UNLIMITED,
            identity,
            command,
        };
        handle
            .propose(proposal.encode(), soon())
            .await
            .unwrap()
            .reply
            .result
            .unwrap();
    }
    let revision = cluster.at(leader).reader.auth_version().revision;
    let caught_up = |at| PermissionCheck::CaughtUp {
        checked_at: LogIndex::new(at),
    };
    let local = |auth_revision| PermissionCheck::Local {
        checked_at: LogIndex::new(30),
        auth_revision,
    };
    let (checks, expected): (Vec<_>, Vec<_>) = [
        (caught_up(10), Ok(Some(11))),
        (PermissionCheck::Skipped, Err(NotLeading)),
        (local(revision - 1), Err(NotLeading)),
        (caught_up(20), Ok(Some(21))),
        (local(revision), Ok(Some(31))),
    ]
    .into_iter()
    .unzip();
    let renew = |check| handle.renew_lease(id(leader), LeaseId::new(1), check);
    assert_eq!(
        future::join_all(checks.into_iter().map(renew)).await,
        expected
    );
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unanswered_keepalive_does_not_fail_rest_of_batch() {
    let cluster = Cluster::stable(&[1, 2, 3]).await;
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    // Make sure the follower knows the membership.
    cluster.at(follower).put("k", "v").await;
    let leases = Arc::new(OddLeases {
        calls: AtomicUsize::new(0),
        open: watch::channel(true).1,
    });
    cluster.at(leader).handle.serve_leases(Arc::new(leases));
    let handle = &cluster.at(follower).handle;
    let renewals = [1, -1, 2]
        .map(|lease| handle.renew_lease(id(leader), LeaseId::new(lease), PermissionCheck::Skipped));
    assert_eq!(
        future::join_all(renewals).await,
        [Ok(Some(1)), Err(NotLeading), Ok(None)]
    );
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn keepalive_succeeds_during_read_flood() {
    in_virtual_time(async |execution| {
        let cluster = Cluster::run_by(execution, &[1, 2, 3], 10_000).await;
        let handle = &cluster.at(cluster.leader().await).handle;
        let reads = future::join_all((0..=READ_INBOX).map(|_| handle.read_index(soon())));
        let keepalive = handle.query_as_leader(None, || future::ready(Ok::<(), NotLeading>(())));
        // Start everything in a single poll so that the inbox fills up.
        let (reads, keepalive) = tokio::task::unconstrained(future::join(reads, keepalive)).await;
        assert_eq!(keepalive, Ok(()));
        assert!(reads.iter().all(Result::is_ok));
        cluster.shutdown().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn slow_leader_renews_lease_once_it_has_applied_as_much_as_follower() {
    let (open, gate) = std::sync::mpsc::channel();
    let sink = Box::new(Gate(Some(gate)));
    let leader = Disks::new()
        .try_start_with(config(), state::Options::default(), sink)
        .await
        .unwrap();
    let leases = Arc::new(OddLeases {
        calls: AtomicUsize::new(0),
        open: watch::channel(true).1,
    });
    leader.handle.serve_leases(Arc::new(leases));
    let applied = leader.put("k", "1").await.log_id.index.get();
    let handle = leader.handle.clone();
    let backlog = tokio::spawn(async move { handle.propose(put("k", "2"), soon()).await });
    while leader.handle.status().committed.get() <= applied {
        tokio::task::yield_now().await;
    }
    let renews = async |checked_at: &[u64], timeout| {
        let request = RenewLeasesRequest {
            header: Some(Header {
                cluster_id: 0xc1,
                from: 0xb2,
                to: 0xa1,
                ..Header::default()
            }),
            ids: vec![1, 3],
            is_checked: !checked_at.is_empty(),
            checked_at: checked_at.to_vec(),
            vote: None,
            auth_revision: None,
        };
        let response = leader.peer.renew_leases(request, timeout).await;
        response.is_ok_and(|response| matches!(response.outcome, Some(Outcome::Renewed(_))))
    };
    let (short, long) = (Duration::from_millis(100), Duration::from_secs(20));

    assert!(renews(&[applied, applied], long).await);
    // The pending entry could be a revocation that a client has already seen on the follower.
    assert!(!renews(&[applied, applied + 1], short).await);
    assert!(!renews(&[], short).await);

    open.send(()).unwrap();
    assert!(renews(&[applied, applied + 1], long).await);
    backlog.await.unwrap().unwrap();
    leader.stop().await;
}

/// Encodes a proposal whose ID won't collide with that of any [`put`].
fn proposal(number: u64, command: Command) -> Bytes {
    let proposal = Proposal {
        id: (1 << 40) + number,
        proposed_at_ms: 0,
        budget: Proposal::UNLIMITED,
        identity: Identity::default(),
        command,
    };
    proposal.encode()
}

/// Starts a leader with leases 1, 3, and 5. It can't apply any more entries until a message is sent
/// on the returned channel.
async fn stuck_leader() -> (RaftMember, std::sync::mpsc::Sender<()>) {
    let (open, gate) = std::sync::mpsc::channel();
    let sink = Box::new(Gate(Some(gate)));
    let leader = Disks::new()
        .try_start_with(config(), state::Options::default(), sink)
        .await
        .unwrap();
    leader.handle.serve_leases(Arc::new(Arc::new(OddLeases {
        calls: AtomicUsize::new(0),
        open: watch::channel(true).1,
    })));
    for number in [1_u32, 3, 5] {
        let grant = Command::LeaseGrant {
            id: LeaseId::new(number.into()),
            ttl: 30,
            is_chosen: true,
        };
        let granted = leader
            .handle
            .propose(proposal(number.into(), grant), soon());
        granted.await.unwrap().reply.result.unwrap();
    }
    leader.put("k", "1").await;
    (leader, open)
}

/// Proposes an entry and waits for it to commit, but not for it to be applied.
async fn commit(leader: &RaftMember, proposal: Bytes) {
    let before = leader.handle.status().committed;
    let handle = leader.handle.clone();
    tokio::spawn(async move { handle.propose(proposal, soon()).await });
    while leader.handle.status().committed == before {
        tokio::task::yield_now().await;
    }
}

/// Renews leases as a follower would and returns their TTLs, or `None` if there's no response
/// within `timeout`.
async fn renewed(leader: &RaftMember, ids: &[i64], timeout: Duration) -> Option<Vec<i64>> {
    let request = RenewLeasesRequest {
        header: Some(Header {
            cluster_id: 0xc1,
            from: 0xb2,
            to: 0xa1,
            ..Header::default()
        }),
        ids: ids.to_vec(),
        ..RenewLeasesRequest::default()
    };
    let response = leader.peer.renew_leases(request, timeout).await.ok()?;
    match response.outcome? {
        Outcome::Renewed(renewed) => Some(renewed.ttls),
        Outcome::NotLeader(_) => None,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn stalled_leader_renews_only_leases_that_its_backlog_does_not_affect() {
    let (leader, open) = stuck_leader().await;
    let (short, long) = (Duration::from_millis(400), Duration::from_secs(20));
    let revoke = Command::LeaseRevoke {
        id: LeaseId::new(3),
        is_abandoned: false,
    };
    let shorten = Command::LeaseTtl {
        id: LeaseId::new(5),
        ttl: 10,
        may_shorten: true,
    };
    commit(&leader, put("k", "2")).await;
    commit(&leader, proposal(1001, revoke)).await;
    commit(&leader, proposal(1002, shorten)).await;

    // The leader doesn't know about lease 7.
    let expected = vec![1, UNCONFIRMED_TTL, UNCONFIRMED_TTL, UNCONFIRMED_TTL];
    assert_eq!(renewed(&leader, &[1, 3, 5, 7], long).await, Some(expected));
    let is_renewed_here = async |id, limit| {
        let renew = || future::ready(Ok::<(), NotLeading>(()));
        let renewal = leader.handle.query_as_leader(Some(LeaseId::new(id)), renew);
        timeout(limit, renewal).await == Ok(Ok(()))
    };
    assert!(is_renewed_here(1, long).await);
    assert!(!is_renewed_here(3, short).await);

    commit(&leader, proposal(1003, Command::Auth(AuthCommand::Enable))).await;
    assert_eq!(renewed(&leader, &[1], short).await, None);
    assert!(!is_renewed_here(1, short).await);

    open.send(()).unwrap();
    leader.handle.read_index(soon()).await.unwrap();
    leader.stop().await;
}

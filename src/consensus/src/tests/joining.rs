//! Tests how empty members bootstrap a cluster together or join an existing one.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::{self, join_all};
use futures::{FutureExt, StreamExt};
use model::{ClusterId, ClusterVersion, MemberId};
use proto::quoratepb as pb;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use transport::{
    CallError, Dialer, Header, Peer, ProbeResponse, Requests, ResponseFuture, Responses,
};

use super::cluster::{Cluster, in_virtual_time, url};
use super::wires::{MemberWires, Wires};
use super::{Disks, RaftMember, soon};
use crate::log::member_id_file;
use crate::membership::join_requests::JoiningMember;
use crate::peers::frames;
use crate::types::log_id;
use crate::{Bootstrap, Config, Error, MemberInfo, NewMember, Serve, find_cluster};

fn cluster_id(members: &[MemberId]) -> ClusterId {
    ClusterId::new(members.iter().fold(1, |id, member| id ^ member.get()))
}

/// Describes a new member whose configuration lists the other members in `listed`.
fn newcomer(number: u64, listed: &[u64]) -> NewMember {
    let others = listed.iter().filter(|other| **other != number);
    NewMember {
        info: MemberInfo {
            name: format!("n{number}"),
            peer_urls: vec![url(number)],
            ..MemberInfo::default()
        },
        others: others
            .map(|other| (format!("n{other}"), vec![url(*other)]))
            .collect(),
        token: String::new(),
        joins_only: None,
        listens_for: Duration::ZERO,
        cluster_id,
    }
}

/// Starts a member with an empty disk and a configuration that lists the other members in `listed`.
async fn start(wires: &Wires, disks: &Disks, number: u64, listed: &[u64]) -> RaftMember {
    let outlet = MemberWires {
        wires: wires.clone(),
        own_url: url(number),
    };
    let plug = (wires.clone(), url(number));
    let serve: Serve = Arc::new(move |peer| plug.0.plug(&plug.1, peer));
    let log = disks.log().open().unwrap();
    let found = find_cluster(&log, &newcomer(number, listed), &outlet, &serve)
        .await
        .unwrap();
    drop(log);
    let Bootstrap { identity, members } = found;
    let config = Config::new(identity.cluster, identity.member, members);
    let member = disks
        .try_start_at(config, state::Options::default(), outlet)
        .await
        .unwrap();
    serve(member.peer.clone());
    member
}

fn own_id(member: &RaftMember) -> MemberId {
    member.handle.config.member
}

async fn until(is_so: impl Fn() -> bool) {
    let becomes_true = async {
        while !is_so() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(20), becomes_true)
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn empty_members_form_one_cluster_and_wiped_member_rejoins_with_new_id() {
    let wires = Wires::default();
    let listed = [1, 2, 3];
    let disks = listed.map(|_| Disks::new());
    let started = listed
        .iter()
        .zip(&disks)
        .map(|(number, disks)| start(&wires, disks, *number, &listed));
    let mut members = join_all(started).await;
    members[0].put("k", "v").await;
    assert_eq!(
        members[0]
            .handle
            .members()
            .iter()
            .filter(|member| member.votes)
            .count(),
        3
    );

    let lost = members.pop().unwrap();
    let former = own_id(&lost);
    lost.stop().await;
    let back = start(&wires, &Disks::new(), 3, &listed).await;
    assert_ne!(own_id(&back), former, "an id belongs to one disk");
    until(|| back.get("k").as_deref() == Some("v") && back.handle.has_vote()).await;
    let names: Vec<_> = back
        .handle
        .members()
        .into_iter()
        .map(|member| member.info.name)
        .collect();
    assert_eq!(names.len(), 3, "{names:?}");
    members.push(back);
    for member in members {
        member.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_member_bootstraps_without_probing_and_others_join() {
    let wires = Wires::default();
    let first = start(&wires, &Disks::new(), 1, &[1]).await;
    first.put("k", "v").await;
    let second = start(&wires, &Disks::new(), 2, &[1, 2]).await;
    until(|| second.get("k").as_deref() == Some("v")).await;
    assert!(
        !second.handle.has_vote() && !second.handle.is_learner(),
        "two voters would bear no failure"
    );
    let third = start(&wires, &Disks::new(), 3, &[1, 2, 3]).await;
    until(|| {
        [&first, &second, &third]
            .iter()
            .all(|member| member.handle.has_vote())
    })
    .await;
    for member in [first, second, third] {
        member.stop().await;
    }
}

/// Two members that use the same address one after the other. The first is slow to respond.
#[derive(Default)]
struct Successive {
    requests: AtomicUsize,
    first_responses: Arc<Notify>,
}

impl Peer for Successive {
    fn probe(&self, _timeout: Duration) -> ResponseFuture<ProbeResponse> {
        let round = self.requests.fetch_add(1, Ordering::Relaxed);
        let first_responses = Arc::clone(&self.first_responses);
        async move {
            if round == 0 {
                first_responses.notified().await;
            }
            Ok(ProbeResponse {
                member_id: [8, 9][round],
                ..ProbeResponse::default()
            })
        }
        .boxed()
    }
}

/// The leader's callback is answered by whichever member is at the address at the time, and a
/// different member may be there by now.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_join_request_cannot_replace_newer_member() {
    let wires = Wires::default();
    let found = Arc::new(Successive::default());
    let leader = start(&wires, &Disks::new(), 1, &[1]).await;
    leader.put("k", "v").await;
    wires.plug(&url(3), found.clone());
    let admit = |id| {
        let member = crate::Member {
            id: MemberId::new(id),
            info: newcomer(3, &[1, 3]).info,
            votes: true,
        };
        leader.handle.admit_member(
            JoiningMember {
                member,
                token: String::new(),
            },
            soon(),
        )
    };
    let mut early = Box::pin(admit(8));
    assert!(futures::poll!(&mut early).is_pending());
    admit(9).await.unwrap();
    found.first_responses.notify_one();
    assert!(early.await.is_err());
    let ids: Vec<_> = leader
        .handle
        .members()
        .into_iter()
        .map(|member| member.id)
        .collect();
    assert!(ids.contains(&MemberId::new(9)) && ids.len() == 2, "{ids:?}");
    leader.stop().await;
}

/// A member of a cluster that has been bootstrapped but has no leader. The fields are the cluster's
/// ID and the IDs of its initial members.
struct Bootstrapped(u64, [u64; 2]);

impl Peer for Bootstrapped {
    fn probe(&self, _timeout: Duration) -> ResponseFuture<ProbeResponse> {
        let info = |id| MemberInfo {
            name: format!("n{id}"),
            peer_urls: vec![url(id)],
            ..MemberInfo::default()
        };
        let member = |id| {
            frames::member(&crate::Member {
                id: MemberId::new(id),
                info: info(id),
                votes: true,
            })
        };
        let members = self.1.map(member).into();
        let membership_log_id = Some(frames::log_id(log_id(0, 0)));
        let reply = ProbeResponse {
            cluster_id: self.0,
            members,
            membership_log_id,
            ..ProbeResponse::default()
        };
        future::ready(Ok(reply)).boxed()
    }
}

/// One of the peers was configured with a different member list, and has bootstrapped a cluster
/// that can never elect a leader.
#[tokio::test]
async fn member_joins_leaderless_cluster_that_expects_it() {
    let wires = Wires::default();
    let disks = Disks::new();
    let serve: Serve = Arc::new(|_peer| {});
    let location = disks.log();
    member_id_file::write(&*location.fs, &location.dir, MemberId::new(2)).unwrap();
    for clusters in [[(1, [1, 2]), (3, [1, 3])], [(1, [1, 3]), (3, [2, 3])]] {
        for (number, (cluster, members)) in [1, 3].into_iter().zip(clusters) {
            wires.plug(&url(number), Arc::new(Bootstrapped(cluster, members)));
        }
        let log = disks.log().open().unwrap();
        let newcomer = newcomer(2, &[1, 2, 3]);
        let found = timeout(
            Duration::from_secs(20),
            find_cluster(&log, &newcomer, &wires, &serve),
        );
        let bootstrap = found.await.expect("a cluster").unwrap();
        assert!(
            bootstrap.members.contains_key(&MemberId::new(2)),
            "{bootstrap:?}"
        );
    }
}

/// The member's configuration lists no other members, as happens after a cluster has grown. We use
/// virtual time because the search backs off between attempts.
#[tokio::test(start_paused = true)]
async fn empty_member_does_not_bootstrap_while_existing_cluster_contacts_it() {
    let wires = Wires::default();
    let disks = Disks::new();
    let plug = wires.clone();
    let serve: Serve = Arc::new(move |peer| plug.plug(&url(1), peer));
    let log = disks.log().open().unwrap();
    let newcomer = NewMember {
        listens_for: Duration::from_millis(500),
        ..newcomer(1, &[1])
    };
    let mut found = Box::pin(find_cluster(&log, &newcomer, &wires, &serve));
    let called = wires.dial(&[url(1)]);
    for _ in 0..100 {
        assert!(
            timeout(Duration::from_millis(300), &mut found)
                .await
                .is_err(),
            "it has founded a cluster"
        );
        let header = Some(Header {
            cluster_id: 7,
            from: 2,
            to: 3,
            version: 0,
            process: 0,
        });
        let request = pb::AppendRequest {
            header,
            ..pb::AppendRequest::default()
        };
        assert!(
            called
                .heartbeat(request, Duration::from_secs(1))
                .await
                .is_err()
        );
        let reply = called.probe(Duration::from_secs(1)).await.unwrap();
        assert!(
            !reply.members[0].votes,
            "others must not found one with it either"
        );
    }
    assert!(
        timeout(Duration::from_secs(60), found).await.is_err(),
        "the caller may be stopped for its recovery"
    );
}

#[tokio::test(start_paused = true)]
async fn wiped_members_do_not_bootstrap_once_a_peer_has_called_any_of_them() {
    let wires = Wires::default();
    let search = async |member| {
        let disks = Disks::new();
        let plug = wires.clone();
        let serve: Serve = Arc::new(move |peer| plug.plug(&url(member), peer));
        let newcomer = NewMember {
            listens_for: Duration::from_secs(2),
            ..newcomer(member, &[1, 2, 3])
        };
        find_cluster(&disks.log().open().unwrap(), &newcomer, &wires, &serve).await
    };
    let mut found = futures::future::select_all([1, 2, 3].map(|member| Box::pin(search(member))));
    let second = Duration::from_secs(1);
    assert!(timeout(second, &mut found).await.is_err());
    let request = pb::AppendRequest {
        header: Some(Header {
            cluster_id: 7,
            from: 4,
            to: 5,
            version: 0,
            process: 0,
        }),
        ..pb::AppendRequest::default()
    };
    assert!(
        wires
            .dial(&[url(1)])
            .heartbeat(request, second)
            .await
            .is_err()
    );
    assert!(timeout(60 * second, found).await.is_err());
}

/// Mimics a waiting member as seen over a connection: the stream opens, but the first response is
/// an error.
struct NotServing;

impl Peer for NotServing {
    fn append(
        &self,
        _requests: Requests<pb::AppendRequest>,
        _idle: Duration,
    ) -> ResponseFuture<Responses<pb::AppendResponse>> {
        let rejection = sleep(Duration::from_millis(1)).map(|()| Err(CallError::NotServing));
        future::ready(Ok(rejection.into_stream().boxed())).boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn leader_backs_off_from_non_serving_member() {
    in_virtual_time(async |execution| {
        let mut cluster = Cluster::run_by(execution, &[1, 2, 3], 10_000).await;
        cluster.stop(3).await;
        cluster.wires.plug(&url(3), Arc::new(NotServing));
        let leader = cluster.leader().await;
        cluster.at(leader).put("k", "v").await;
        let before = cluster.wires.streams();
        sleep(Duration::from_secs(5)).await;
        let opened = cluster.wires.streams() - before;
        assert!((1..100).contains(&opened), "{opened} streams");
        cluster.stop(1).await;
        cluster.stop(2).await;
    })
    .await;
}

/// Two members with the same token would bootstrap after the second round. The test runs in virtual
/// time.
#[tokio::test(start_paused = true)]
async fn members_with_different_cluster_tokens_do_not_bootstrap_together() {
    let searches = |token_of_second: &str| {
        let wires = Wires::default();
        let tokens = ["", token_of_second].map(str::to_owned);
        let search = |number: u64, token: String| {
            let wires = wires.clone();
            let own_url = url(number);
            async move {
                let log = Disks::new().log().open().unwrap();
                let plug = wires.clone();
                let serve: Serve = Arc::new(move |peer| plug.plug(&own_url, peer));
                find_cluster(
                    &log,
                    &NewMember {
                        token,
                        ..newcomer(number, &[1, 2])
                    },
                    &wires,
                    &serve,
                )
                .await
                .unwrap()
            }
        };
        let [first, second] = tokens;
        // In this test, the first member to bootstrap can't answer on the cluster's behalf, so the
        // other member would keep searching.
        timeout(
            Duration::from_secs(60),
            future::select(Box::pin(search(1, first)), Box::pin(search(2, second))),
        )
    };
    assert!(
        searches("another").await.is_err(),
        "they have founded a cluster"
    );
    assert!(
        searches("").await.is_ok(),
        "the same without the difference"
    );
}

/// A member of a cluster that's already on the next cluster version.
struct Ahead;

impl Peer for Ahead {
    fn probe(&self, _timeout: Duration) -> ResponseFuture<ProbeResponse> {
        let version = ClusterVersion::NEWEST.next().get();
        future::ready(Ok(ProbeResponse {
            cluster_id: 1,
            version,
            ..ProbeResponse::default()
        }))
        .boxed()
    }
}

#[tokio::test]
async fn member_does_not_join_cluster_whose_version_it_does_not_support() {
    let wires = Wires::default();
    let serve: Serve = Arc::new(|_peer| {});
    wires.plug(&url(1), Arc::new(Ahead));
    let log = Disks::new().log().open().unwrap();
    let rejected = find_cluster(&log, &newcomer(2, &[1, 2]), &wires, &serve).await;
    assert!(
        matches!(rejected, Err(Error::UnsupportedClusterVersion(_))),
        "{rejected:?}"
    );
}

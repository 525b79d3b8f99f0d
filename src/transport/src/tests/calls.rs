//! Tests the requests, responses, deadlines, and errors of unary RPCs.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, future, stream};
use proto::quoratepb::*;
use testkit::TIMEOUT;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};

use super::fake::{Fake, appended, entry, header, taken, vote};
use super::served::Served;
use crate::{Absent, CallError, Dialer, Listener, Network, Peer, Timing};

const LOG_ID: LogId = LogId { term: 1, index: 0 };

#[tokio::test]
async fn raft_rpcs_round_trip() {
    let served = Served::start(Arc::default()).await;
    let peer = served.dial();
    let ballot = VoteRequest {
        header: Some(header()),
        vote: Some(vote(3)),
        last_log_id: Some(LOG_ID),
        ..Default::default()
    };
    assert_eq!(
        peer.heartbeat(entry(5, "x"), TIMEOUT).await,
        Ok(appended(5))
    );
    let granted = |granted| VoteResponse {
        vote: Some(vote(3)),
        granted,
        last_log_id: Some(LOG_ID),
    };
    assert_eq!(peer.vote(ballot, TIMEOUT).await, Ok(granted(true)));
    assert_eq!(peer.pre_vote(ballot, TIMEOUT).await, Ok(granted(false)));
    let transfer = TransferLeaderRequest {
        last_log_id: Some(LOG_ID),
        ..Default::default()
    };
    let behind = transfer_leader_response::Outcome::LogBehind(LogBehind {
        flushed: Some(LOG_ID),
    });
    assert_eq!(
        peer.transfer_leader(transfer, TIMEOUT).await,
        Ok(TransferLeaderResponse {
            outcome: Some(behind)
        })
    );
    let read = read_index_response::Outcome::Vote(vote(3));
    let request = ReadIndexRequest {
        header: Some(header()),
        vote: Some(vote(3)),
    };
    assert_eq!(
        peer.read_index(request, TIMEOUT).await,
        Ok(ReadIndexResponse {
            outcome: Some(read)
        })
    );
}

#[tokio::test]
async fn forwarded_rpcs_round_trip() {
    let served = Served::start(Arc::default()).await;
    let peer = served.dial();
    let proposals = ProposeRequest {
        header: None,
        commands: vec![Bytes::from_static(b"a"), Bytes::from_static(b"bc")],
        term: 1,
    };
    let applied = |index| ProposeOutcome {
        outcome: Some(propose_outcome::Outcome::Applied(LogId { term: 1, index })),
    };
    assert_eq!(
        peer.propose(proposals, TIMEOUT).await,
        Ok(ProposeResponse {
            outcomes: vec![applied(1), applied(2)]
        })
    );
    let renewed = renew_leases_response::Outcome::Renewed(RenewedLeases { ttls: vec![4, -1] });
    let renewal = RenewLeasesRequest {
        header: None,
        ids: vec![4, -1],
        is_checked: true,
        auth_revision: None,
        checked_at: vec![8, 9],
        vote: None,
    };
    assert_eq!(
        peer.renew_leases(renewal, TIMEOUT).await,
        Ok(RenewLeasesResponse {
            outcome: Some(renewed)
        })
    );
    let lifetime = |granted_ttl| LeaseLifetime {
        granted_ttl,
        remaining: 1,
    };
    let lifetimes = lease_lifetime_response::Outcome::Lifetimes(LeaseLifetimes {
        lifetimes: vec![lifetime(9), lifetime(7)],
    });
    let request = LeaseLifetimeRequest {
        header: None,
        ids: vec![9, 7],
        checked_at: Some(8),
    };
    assert_eq!(
        peer.lease_lifetime(request, TIMEOUT).await,
        Ok(LeaseLifetimeResponse {
            outcome: Some(lifetimes)
        })
    );
    let member = Member {
        id: 3,
        name: "three".to_owned(),
        ..Default::default()
    };
    let change = Some(change_members_request::Change::Add(member.clone()));
    let members = change_members_response::Outcome::Members(Members {
        members: vec![member],
    });
    let changed = peer
        .change_members(
            ChangeMembersRequest {
                header: None,
                change,
            },
            TIMEOUT,
        )
        .await;
    assert_eq!(
        changed,
        Ok(ChangeMembersResponse {
            outcome: Some(members)
        })
    );
    let reported = peer
        .report(
            ReportRequest {
                header: None,
                scope: ReportScope::Traffic.into(),
            },
            TIMEOUT,
        )
        .await
        .expect("a response");
    assert_eq!((reported.applied, reported.traffic.len()), (5, 1));
    let probed = peer.probe(TIMEOUT).await.expect("a response");
    assert_eq!((probed.cluster_id, probed.member_id), (7, 2));
}

#[tokio::test]
async fn caller_timeout_is_propagated_to_handler() {
    let fake = Arc::new(Fake::default());
    let served = Served::start(fake.clone()).await;
    let peer = served.dial();
    peer.probe(Duration::from_secs(700))
        .await
        .expect("a response");
    let calls = fake.calls.lock().clone();
    let [("probe", timeout)] = calls[..] else {
        panic!("{calls:?}")
    };
    assert!(
        timeout <= Duration::from_secs(700) && timeout > Duration::from_secs(600),
        "{timeout:?}"
    );
}

#[tokio::test]
async fn existing_connection_reaches_new_handler_after_it_is_swapped_in() {
    let (served, peer) = watch::channel::<Arc<dyn Peer>>(Arc::new(Absent));
    let listener = Listener::bind(&["http://127.0.0.1:0".to_owned()], None, Timing::default())
        .await
        .expect("a free port");
    let caller = Network::default().dial(&[format!("http://{}", listener.addresses()[0])]);
    let (_stop, stopped) = oneshot::channel::<()>();
    tokio::spawn(listener.serve(peer, async { stopped.await.unwrap_or(()) }));
    assert_eq!(caller.probe(TIMEOUT).await, Err(CallError::NotServing));
    assert_eq!(
        caller.heartbeat(entry(5, "x"), TIMEOUT).await,
        Err(CallError::NotServing)
    );
    served.send_replace(Arc::new(Fake::default()));
    assert_eq!(
        caller.heartbeat(entry(5, "x"), TIMEOUT).await,
        Ok(appended(5))
    );
    assert_eq!(
        caller.probe(TIMEOUT).await.expect("a response").member_id,
        2
    );
}

#[tokio::test]
async fn every_rpc_propagates_remote_error() {
    let refusal = Refusal {
        reason: refusal::Reason::OtherMember.into(),
        receiver: Some(header()),
    };
    for error in [
        CallError::Refused(refusal),
        CallError::NotServing,
        CallError::Timeout,
        CallError::Malformed("no vote".to_owned()),
        CallError::Interrupted("the disk".to_owned()),
    ] {
        let served = Served::start(Fake::failing(error.clone())).await;
        let peer = served.dial();
        assert_eq!(peer.probe(TIMEOUT).await, Err(error.clone()));
        assert_eq!(
            peer.heartbeat(entry(1, "x"), TIMEOUT).await,
            Err(error.clone())
        );
        assert_eq!(
            peer.snapshot(stream::empty().boxed(), TIMEOUT).await,
            Err(error.clone())
        );
        let mut responses = peer
            .append(stream::iter([entry(1, "x")]).boxed(), TIMEOUT)
            .await
            .expect("a stream");
        assert_eq!(responses.next().await, Some(Err(error)));
        assert_eq!(responses.next().await, None);
    }
}

#[tokio::test]
async fn unanswered_request_times_out() {
    let served = Served::start(Arc::new(Fake {
        is_stuck: true,
        ..Fake::default()
    }))
    .await;
    let peer = served.dial();
    assert_eq!(
        peer.probe(Duration::from_millis(300)).await,
        Err(CallError::Timeout)
    );
}

#[tokio::test]
async fn transport_carries_64_mib_message() {
    let served = Served::start(Arc::default()).await;
    let peer = served.dial();
    let payload = vec![7; 64 * 1024 * 1024];
    assert_eq!(
        peer.heartbeat(entry(5, payload), TIMEOUT * 3).await,
        Ok(appended(5))
    );
    assert_eq!(
        peer.snapshot(stream::iter([SnapshotChunk::default()]).boxed(), TIMEOUT)
            .await,
        Ok(taken(1))
    );
}

#[tokio::test]
async fn oversized_request_is_rejected_as_malformed() {
    let served = Served::start(Arc::default()).await;
    let peer = served.dial();
    let payload = vec![7; crate::MESSAGE_BYTES_MAX + 1];
    let error = peer
        .heartbeat(entry(5, payload), TIMEOUT)
        .await
        .expect_err("too large");
    assert!(matches!(error, CallError::Malformed(_)), "{error:?}");
}

#[tokio::test]
async fn concurrent_requests_receive_matching_responses() {
    let served = Served::start(Arc::default()).await;
    let peer = served.dial();
    let request = (1..2000).map(|index| {
        // Make some of the requests too large for the shared stream.
        let payload = vec![7; if index % 100 == 0 { 100_000 } else { 1 }];
        let response = peer.heartbeat(entry(index, payload), TIMEOUT);
        async move { assert_eq!(response.await, Ok(appended(index))) }
    });
    future::join_all(request).await;
}

#[tokio::test]
async fn unanswered_request_does_not_block_others() {
    let served = Served::start(Arc::new(Fake {
        is_stuck: true,
        ..Fake::default()
    }))
    .await;
    let peer = served.dial();
    let stuck = peer.read_index(ReadIndexRequest::default(), Duration::from_secs(2));
    let many =
        (0..2000).map(|_| peer.read_index(ReadIndexRequest::default(), Duration::from_secs(1)));
    let (stuck, many) = future::join(stuck, future::join_all(many)).await;
    assert_eq!(stuck, Err(CallError::Timeout));
    assert!(
        many.iter()
            .all(|response| *response == Err(CallError::Timeout))
    );
}

#[tokio::test]
async fn stalled_large_call_does_not_block_small_calls() {
    let served = Served::start(Arc::default()).await;
    let link = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peer = Network::default().dial(&[format!("http://{}", link.local_addr().unwrap())]);
    let large = ProposeRequest {
        commands: vec![vec![0; 65 * 1024].into()],
        ..ProposeRequest::default()
    };
    tokio::spawn(peer.propose(large, TIMEOUT));
    let _stuck = link.accept().await.unwrap();
    let address = served.url.trim_start_matches("http://");
    let mut member = TcpStream::connect(address).await.unwrap();
    tokio::spawn(async move {
        let (mut caller, _) = link.accept().await?;
        tokio::io::copy_bidirectional(&mut caller, &mut member).await
    });
    let small = peer.heartbeat(entry(1, "x"), TIMEOUT).await;
    assert_eq!(small, Ok(appended(1)));
}

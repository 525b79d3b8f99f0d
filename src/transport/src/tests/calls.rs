//! Tests of calls with one answer: requests, answers, deadlines and errors.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, future, stream};
use proto::quoratepb::*;
use tokio::sync::{oneshot, watch};

use super::LONG;
use super::fake::{Fake, appended, entry, header, taken, vote};
use super::served::Served;
use crate::{Absent, CallError, Dialer, Listener, Network, Peer};

const LOG_ID: LogId = LogId { term: 1, index: 0 };

#[tokio::test]
async fn raft_calls_go_through_and_back() {
    let served = Served::start(Arc::default()).await;
    let peer = served.dial();
    let ballot = VoteRequest {
        header: Some(header()),
        vote: Some(vote(3)),
        last_log_id: Some(LOG_ID),
        ..Default::default()
    };
    assert_eq!(peer.heartbeat(entry(5, "x"), LONG).await, Ok(appended(5)));
    let granted = |granted| VoteResponse {
        vote: Some(vote(3)),
        granted,
        last_log_id: Some(LOG_ID),
    };
    assert_eq!(peer.vote(ballot, LONG).await, Ok(granted(true)));
    assert_eq!(peer.pre_vote(ballot, LONG).await, Ok(granted(false)));
    let transfer = TransferLeaderRequest {
        last_log_id: Some(LOG_ID),
        ..Default::default()
    };
    let behind = transfer_leader_response::Outcome::LogBehind(LogBehind {
        flushed: Some(LOG_ID),
    });
    assert_eq!(
        peer.transfer_leader(transfer, LONG).await,
        Ok(TransferLeaderResponse {
            outcome: Some(behind)
        })
    );
    let read = read_index_response::Outcome::Vote(vote(3));
    let question = ReadIndexRequest {
        header: Some(header()),
        vote: Some(vote(3)),
    };
    assert_eq!(
        peer.read_index(question, LONG).await,
        Ok(ReadIndexResponse {
            outcome: Some(read)
        })
    );
}

#[tokio::test]
async fn forwarded_calls_go_through_and_back() {
    let served = Served::start(Arc::default()).await;
    let peer = served.dial();
    let proposals = ProposeRequest {
        header: None,
        commands: vec![Bytes::from_static(b"a"), Bytes::from_static(b"bc")],
    };
    let applied = |index| ProposeOutcome {
        outcome: Some(propose_outcome::Outcome::Applied(LogId { term: 1, index })),
    };
    assert_eq!(
        peer.propose(proposals, LONG).await,
        Ok(ProposeResponse {
            outcomes: vec![applied(1), applied(2)]
        })
    );
    let renewed = renew_leases_response::Outcome::Renewed(RenewedLeases { ttls: vec![4, -1] });
    let renewal = RenewLeasesRequest {
        header: None,
        ids: vec![4, -1],
        is_checked: true,
        checked_at: vec![8, 9],
    };
    assert_eq!(
        peer.renew_leases(renewal, LONG).await,
        Ok(RenewLeasesResponse {
            outcome: Some(renewed)
        })
    );
    let life = |granted_ttl| LeaseLife {
        granted_ttl,
        remaining: 1,
    };
    let lives = lease_life_response::Outcome::Lives(LeaseLives {
        lives: vec![life(9), life(7)],
    });
    let question = LeaseLifeRequest {
        header: None,
        ids: vec![9, 7],
        checked_at: Some(8),
    };
    assert_eq!(
        peer.lease_life(question, LONG).await,
        Ok(LeaseLifeResponse {
            outcome: Some(lives)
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
            LONG,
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
                with_traffic: true,
            },
            LONG,
        )
        .await
        .expect("an answer");
    assert_eq!((reported.applied, reported.traffic.len()), (5, 1));
    let probed = peer.probe(LONG).await.expect("an answer");
    assert_eq!((probed.cluster_id, probed.member_id), (7, 2));
}

#[tokio::test]
async fn a_served_member_gets_the_timeout_of_the_caller() {
    let fake = Arc::new(Fake::default());
    let served = Served::start(fake.clone()).await;
    let peer = served.dial();
    peer.probe(Duration::from_secs(7)).await.expect("an answer");
    let calls = fake.calls.lock().clone();
    let [("probe", timeout)] = calls[..] else {
        panic!("{calls:?}")
    };
    assert!(
        timeout <= Duration::from_secs(7) && timeout > Duration::from_secs(1),
        "{timeout:?}"
    );
}

#[tokio::test]
async fn a_connection_reaches_whichever_member_is_served_now() {
    let (served, peer) = watch::channel::<Arc<dyn Peer>>(Arc::new(Absent));
    let listener = Listener::bind(&["http://127.0.0.1:0".to_owned()], None)
        .await
        .expect("a free port");
    let caller = Network::default().dial(&[format!("http://{}", listener.addresses()[0])]);
    let (_stop, stopped) = oneshot::channel::<()>();
    tokio::spawn(listener.serve(peer, async { stopped.await.unwrap_or(()) }));
    assert_eq!(caller.probe(LONG).await, Err(CallError::NotServing));
    assert_eq!(
        caller.heartbeat(entry(5, "x"), LONG).await,
        Err(CallError::NotServing)
    );
    served.send_replace(Arc::new(Fake::default()));
    assert_eq!(caller.heartbeat(entry(5, "x"), LONG).await, Ok(appended(5)));
    assert_eq!(caller.probe(LONG).await.expect("an answer").member_id, 2);
}

#[tokio::test]
async fn every_kind_of_call_brings_back_the_error() {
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
        assert_eq!(peer.probe(LONG).await, Err(error.clone()));
        assert_eq!(
            peer.heartbeat(entry(1, "x"), LONG).await,
            Err(error.clone())
        );
        assert_eq!(
            peer.snapshot(stream::empty().boxed(), LONG).await,
            Err(error.clone())
        );
        let mut responses = peer
            .append(stream::iter([entry(1, "x")]).boxed(), LONG)
            .await
            .expect("a stream");
        assert_eq!(responses.next().await, Some(Err(error)));
        assert_eq!(responses.next().await, None);
    }
}

#[tokio::test]
async fn an_answer_that_does_not_come_is_a_timeout() {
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
async fn sixty_four_mebibytes_pass() {
    let served = Served::start(Arc::default()).await;
    let peer = served.dial();
    let payload = vec![7; 64 * 1024 * 1024];
    assert_eq!(
        peer.heartbeat(entry(5, payload), LONG * 3).await,
        Ok(appended(5))
    );
    assert_eq!(
        peer.snapshot(stream::iter([SnapshotChunk::default()]).boxed(), LONG)
            .await,
        Ok(taken(1))
    );
}

#[tokio::test]
async fn a_request_that_is_too_large_is_malformed() {
    let served = Served::start(Arc::default()).await;
    let peer = served.dial();
    let payload = vec![7; crate::MESSAGE_BYTES_MAX + 1];
    let error = peer
        .heartbeat(entry(5, payload), LONG)
        .await
        .expect_err("too large");
    assert!(matches!(error, CallError::Malformed(_)), "{error:?}");
}

#[tokio::test]
async fn each_of_many_questions_gets_its_own_answer() {
    let served = Served::start(Arc::default()).await;
    let peer = served.dial();
    let asked = (1..2000).map(|index| {
        // Some are too large to share a stream.
        let payload = vec![7; if index % 100 == 0 { 100_000 } else { 1 }];
        let answer = peer.heartbeat(entry(index, payload), LONG);
        async move { assert_eq!(answer.await, Ok(appended(index))) }
    });
    future::join_all(asked).await;
}

#[tokio::test]
async fn a_question_without_an_answer_holds_up_no_other() {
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
    assert!(many.iter().all(|answer| *answer == Err(CallError::Timeout)));
}

//! Provides a fake member that either echoes back data from each request or fails every RPC with
//! the same error.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, future, stream};
use parking_lot::Mutex;
use proto::quoratepb::{self, *};
use tokio::sync::watch;

use crate::{
    Absent, CallError, Header, Peer, PeerCall, PeerReply, Requests, ResponseFuture, Responses,
};

type OnAppend = dyn Fn(Requests<AppendRequest>) -> Responses<AppendResponse> + Send + Sync;
type OnSnapshot = dyn Fn(Requests<SnapshotChunk>) -> BoxFuture<'static, Result<SnapshotResponse, CallError>>
    + Send
    + Sync;

pub(super) struct Fake {
    /// If set, every RPC fails with this error.
    pub(super) failure: Option<CallError>,
    /// If set, unary RPCs are never answered.
    pub(super) is_stuck: bool,
    /// If set, unary RPCs wait for this signal.
    pub(super) released: Option<watch::Receiver<bool>>,
    pub(super) on_append: Box<OnAppend>,
    pub(super) on_snapshot: Box<OnSnapshot>,
    /// The name and timeout of each RPC received.
    pub(super) calls: Mutex<Vec<(&'static str, Duration)>>,
}

impl Default for Fake {
    fn default() -> Self {
        Self {
            failure: None,
            is_stuck: false,
            released: None,
            on_append: Box::new(|requests| {
                requests
                    .map(|request| Ok(appended(last_index(&request))))
                    .boxed()
            }),
            on_snapshot: Box::new(|chunks| {
                chunks.count().map(|count| Ok(taken(count as u64))).boxed()
            }),
            calls: Mutex::default(),
        }
    }
}

impl Fake {
    pub(super) fn failing(error: CallError) -> Arc<Self> {
        Arc::new(Self {
            failure: Some(error),
            ..Self::default()
        })
    }

    fn respond<T: Send + 'static>(
        &self,
        name: &'static str,
        timeout: Duration,
        response: T,
    ) -> ResponseFuture<T> {
        self.calls.lock().push((name, timeout));
        if self.is_stuck {
            return future::pending().boxed();
        }
        let response = self.failure.clone().map_or(Ok(response), Err);
        let released = self.released.clone();
        async move {
            if let Some(mut released) = released {
                released
                    .wait_for(|is_released| *is_released)
                    .await
                    .expect("the test goes on");
            }
            response
        }
        .boxed()
    }
}

pub(super) fn header() -> Header {
    Header {
        cluster_id: 7,
        from: 1,
        to: 2,
        version: 1,
        process: 0,
    }
}

pub(super) fn vote(term: u64) -> Vote {
    Vote {
        term,
        node_id: 1,
        committed: true,
    }
}

pub(super) fn entry(index: u64, payload: impl Into<bytes::Bytes>) -> AppendRequest {
    let entry = Entry {
        log_id: Some(LogId { term: 1, index }),
        kind: EntryKind::Command.into(),
        payload: payload.into(),
    };
    AppendRequest {
        header: Some(header()),
        vote: Some(vote(1)),
        entries: vec![entry],
        ..AppendRequest::default()
    }
}

pub(super) fn appended(index: u64) -> AppendResponse {
    let last_log_id = Some(LogId { term: 1, index });
    AppendResponse {
        conflict_hint: None,
        outcome: Some(append_response::Outcome::Appended(Appended { last_log_id })),
    }
}

pub(super) fn taken(count: u64) -> SnapshotResponse {
    SnapshotResponse {
        vote: Some(vote(count)),
    }
}

fn last_index(request: &AppendRequest) -> u64 {
    request
        .entries
        .last()
        .and_then(|entry| entry.log_id)
        .map_or(0, |log_id| log_id.index)
}

impl Peer for Fake {
    fn append(
        &self,
        requests: Requests<AppendRequest>,
        _: Duration,
    ) -> ResponseFuture<Responses<AppendResponse>> {
        future::ready(
            self.failure
                .clone()
                .map_or_else(|| Ok((self.on_append)(requests)), Err),
        )
        .boxed()
    }

    fn call(&self, call: PeerCall, timeout: Duration) -> ResponseFuture<PeerReply> {
        let name = call.name();
        let voted = |request: VoteRequest, granted| VoteResponse {
            vote: request.vote,
            granted,
            last_log_id: request.last_log_id,
        };
        let reply = match call {
            PeerCall::Heartbeat(request) => PeerReply::Heartbeat(appended(last_index(&request))),
            PeerCall::Vote(request) => PeerReply::Vote(voted(request, true)),
            PeerCall::PreVote(request) => PeerReply::PreVote(voted(request, false)),
            PeerCall::TransferLeader(request) => {
                let outcome = transfer_leader_response::Outcome::LogBehind(LogBehind {
                    flushed: request.last_log_id,
                });
                PeerReply::TransferLeader(TransferLeaderResponse {
                    outcome: Some(outcome),
                })
            }
            PeerCall::ReadIndex(request) => {
                let outcome = request.vote.map(read_index_response::Outcome::Vote);
                PeerReply::ReadIndex(ReadIndexResponse { outcome })
            }
            PeerCall::Propose(request) => {
                let applied = |command: &bytes::Bytes| ProposeOutcome {
                    outcome: Some(propose_outcome::Outcome::Applied(LogId {
                        term: 1,
                        index: command.len() as u64,
                    })),
                };
                PeerReply::Propose(ProposeResponse {
                    outcomes: request.commands.iter().map(applied).collect(),
                })
            }
            PeerCall::RenewLeases(request) => {
                let outcome =
                    renew_leases_response::Outcome::Renewed(RenewedLeases { ttls: request.ids });
                PeerReply::RenewLeases(RenewLeasesResponse {
                    outcome: Some(outcome),
                })
            }
            PeerCall::LeaseLifetime(request) => {
                let lifetimes = request.ids.into_iter().map(|granted_ttl| LeaseLifetime {
                    granted_ttl,
                    remaining: 1,
                });
                let outcome = lease_lifetime_response::Outcome::Lifetimes(LeaseLifetimes {
                    lifetimes: lifetimes.collect(),
                });
                PeerReply::LeaseLifetime(LeaseLifetimeResponse {
                    outcome: Some(outcome),
                })
            }
            PeerCall::ChangeMembers(request) => {
                let members = match request.change {
                    Some(change_members_request::Change::Add(member)) => vec![member],
                    _ => Vec::new(),
                };
                let outcome =
                    change_members_response::Outcome::Members(quoratepb::Members { members });
                PeerReply::ChangeMembers(ChangeMembersResponse {
                    outcome: Some(outcome),
                })
            }
            PeerCall::Report(request) => {
                let has_traffic = request.scope() == ReportScope::Traffic;
                let traffic = vec![TrafficStep::default(); has_traffic.into()];
                PeerReply::Report(ReportResponse {
                    applied: 5,
                    traffic,
                    ..ReportResponse::default()
                })
            }
            PeerCall::HashKeys(_) | PeerCall::Losses(_) | PeerCall::SnapshotProgress(_) => {
                return Absent.call(call, timeout);
            }
        };
        self.respond(name, timeout, reply)
    }

    fn probe(&self, timeout: Duration) -> ResponseFuture<ProbeResponse> {
        let response = ProbeResponse {
            cluster_id: 7,
            member_id: 2,
            version: 1,
            ..Default::default()
        };
        self.respond("probe", timeout, response)
    }

    fn fetch(
        &self,
        request: FetchRequest,
        _: Duration,
    ) -> ResponseFuture<Responses<SnapshotChunk>> {
        if let Some(error) = &self.failure {
            return future::ready(Err(error.clone())).boxed();
        }
        let head = SnapshotHead {
            header: request.header,
            ..SnapshotHead::default()
        };
        let pieces = stream::iter(["one", "two"].map(|piece| Ok(piece.into())));
        let frames = crate::snapshot_frames(head, pieces, None).map(Ok);
        let rest = if self.is_stuck {
            stream::pending().boxed()
        } else {
            stream::empty().boxed()
        };
        future::ready(Ok(frames
            .take(if self.is_stuck { 2 } else { usize::MAX })
            .chain(rest)
            .boxed()))
        .boxed()
    }

    fn snapshot(
        &self,
        chunks: Requests<SnapshotChunk>,
        _: Duration,
    ) -> ResponseFuture<SnapshotResponse> {
        match &self.failure {
            Some(error) => future::ready(Err(error.clone())).boxed(),
            None => (self.on_snapshot)(chunks),
        }
    }
}

//! Implements the v3election service, which shares its candidacies with the REST API.
//!
//! - We only tell a candidate that it's the leader if the candidate's own key still exists.
//! - Canceling a waiting call withdraws the candidacy. If the candidate has become the leader by
//!   then, we keep the candidacy, because another call may have already reported it.
//! - As in etcd's service, rejections use etcd's messages and the code `Unknown`.

use coordination::RangeWatcher;
use coordination::election::{self, CampaignRequest};
use coordination::lock::ClaimOutcome;
use model::{
    Compare, CompareResult, Identity, KeyRange, KeyValue, LeaseId, Op, Operand, PutRequest,
    RangeRequest, Rejection, Revision, SortOrder, SortTarget, TxnRequest,
};
use node::Error;
use proto::v3electionpb as pb;
use recipes::election::{Proclaim, ProclaimOutcome};
use recipes::lock::Suffix;
use server::Call;
use server::calls::CallRecord;
use tokio::task::yield_now;
use tonic::Status;

use crate::convert;
use crate::grpc::leader::StreamEnd;
use crate::grpc::recipe::{AS_LONG_AS_IT_TAKES, claimant, needs_recipe, prefix_of, status};
use crate::grpc::service_context::ServiceContext;
use crate::grpc::stream_handler::{StreamHandler, is_outdated, outdated_credential};

/// This message must match etcd's.
const NOT_LEADER: &str = "election: not leader";

/// This message must match etcd's.
const NO_LEADER: &str = "election: no leader";

/// etcd's message for a request that has no leader key.
const LEADER_MISSING: &str = "\"leader\" field must be provided";

/// The message for a candidacy that disappeared while waiting. etcd doesn't check for this.
const SESSION_EXPIRED: &str = "election: session is expired";

/// The largest value that a waiting candidate can hold without an extra charge. Values up to this
/// size are covered by the base memory we charge for each request.
const SMALL_VALUE_BYTES: usize = 4096;

#[derive(Debug)]
pub(crate) struct Election {
    context: ServiceContext,
}

impl Election {
    pub(crate) fn new(context: ServiceContext) -> Self {
        Self { context }
    }

    pub(super) async fn campaign(
        &self,
        call: &Call,
        request: pb::CampaignRequest,
    ) -> Result<pb::CampaignResponse, Status> {
        let (caller, pb::CampaignRequest { name, lease, value }) =
            (call.identity().clone(), request);
        // Copy the fields, because each one keeps the whole message in memory, including any
        // unknown fields.
        let [name, value] = [name, value].map(|field| bytes::Bytes::copy_from_slice(&field));
        let reserve = || {
            self.context.handle().reserve_watched(
                &caller,
                node::namespace_or_folder(&name),
                value.len(),
            )
        };
        let _memory = (value.len() > SMALL_VALUE_BYTES)
            .then(reserve)
            .transpose()
            .map_err(status)?;
        let prefix = prefix_of(&name);
        self.context.write_rates(&caller).claim(&prefix)?;
        let session = claimant(&self.context, caller.clone(), &prefix, lease).await?;
        let request = CampaignRequest {
            prefix,
            session,
            suffix: Suffix::NONE,
            value,
            about: None,
            wait: AS_LONG_AS_IT_TAKES,
            keep_position: false,
        };
        let campaign = election::campaign(self.context.coordinator(), caller, request);
        match campaign.await.map_err(status)? {
            ClaimOutcome::Held { claim, .. } => {
                let leader = pb::LeaderKey {
                    name,
                    key: claim.key,
                    rev: claim.token.get(),
                    lease: claim.id.lease().get(),
                };
                Ok(pb::CampaignResponse {
                    header: Some(self.context.header(claim.revision)),
                    leader: Some(leader),
                })
            }
            ClaimOutcome::SessionNotFound => Err(status(Rejection::LeaseNotFound)),
            ClaimOutcome::Lost => Err(Status::unknown(SESSION_EXPIRED)),
            // The wait is capped at one year.
            ClaimOutcome::Busy { .. } => {
                Err(Status::deadline_exceeded("context deadline exceeded"))
            }
            ClaimOutcome::Queued { .. }
            | ClaimOutcome::OtherClaim
            | ClaimOutcome::Broken
            | ClaimOutcome::LimitExceeded { .. }
            | ClaimOutcome::NoSemaphore
            | ClaimOutcome::WaitQueueFull { .. } => {
                unreachable!("a candidate waits without a limit")
            }
        }
    }

    pub(super) async fn proclaim(
        &self,
        call: &Call,
        request: pb::ProclaimRequest,
    ) -> Result<pb::ProclaimResponse, Status> {
        if let Some(leader) = &request.leader {
            self.context
                .write_rates(call.identity())
                .claim(&leader.key)?;
        }
        let leader = request
            .leader
            .ok_or_else(|| Status::unknown(LEADER_MISSING))?;
        let revision = if needs_recipe(call.identity(), &leader.key) {
            Box::pin(self.proclaim_by_recipe(call.identity().clone(), leader, request.value))
                .await
                .map_err(status)?
        } else {
            let done = self
                .context
                .handle()
                .txn(call.identity().clone(), put_of(leader, request.value))
                .await
                .map_err(status)?;
            done.succeeded.then_some(done.revision)
        };
        let revision = revision.ok_or_else(|| Status::unknown(NOT_LEADER))?;
        Ok(pb::ProclaimResponse {
            header: Some(self.context.header(revision)),
        })
    }

    pub(super) async fn leader(
        &self,
        call: &Call,
        request: pb::LeaderRequest,
    ) -> Result<pb::LeaderResponse, Status> {
        let range = RangeRequest {
            order: SortOrder::Ascend,
            target: SortTarget::Create,
            ..RangeRequest::new(KeyRange::prefix(prefix_of(&request.name))).with_limit(1)
        };
        let read = self
            .context
            .handle()
            .range(call.identity(), range)
            .await
            .map_err(status)?;
        let leader = read
            .kvs
            .into_iter()
            .next()
            .ok_or_else(|| Status::unknown(NO_LEADER))?;
        let kv = Some(convert::key_value(leader));
        Ok(pb::LeaderResponse {
            header: Some(self.context.header(read.revision)),
            kv,
        })
    }

    pub(super) async fn observe(
        &self,
        call: &Call,
        request: pb::LeaderRequest,
        end: StreamEnd,
    ) -> Result<Observation, Status> {
        let range = KeyRange::prefix(prefix_of(&request.name));
        let watcher = self
            .context
            .coordinator()
            .watch_range(call.identity(), range)
            .await
            .map_err(status)?;
        Ok(Observation {
            context: self.context.clone(),
            watcher,
            end,
            last_sent: None,
        })
    }

    /// Gives up leadership. As in etcd, resigning from an old term succeeds.
    pub(super) async fn resign(
        &self,
        call: &Call,
        request: pb::ResignRequest,
    ) -> Result<pb::ResignResponse, Status> {
        let leader = request
            .leader
            .ok_or_else(|| Status::unknown(LEADER_MISSING))?;
        election::resign(
            self.context.coordinator(),
            call.identity().clone(),
            leader.key,
            Revision::new(leader.rev),
        )
        .await
        .map_err(status)?;
        Ok(pb::ResignResponse {
            header: Some(self.context.header_now()),
        })
    }

    /// Proclaims a value for a caller that only has the participate permission. Returns the
    /// revision, or `None` if the caller isn't the leader.
    async fn proclaim_by_recipe(
        &self,
        caller: Identity,
        leader: pb::LeaderKey,
        value: bytes::Bytes,
    ) -> Result<Option<Revision>, Error> {
        let handle = self.context.handle();
        let prefix = prefix_of(&leader.name);
        let term = Revision::new(leader.rev);
        // Check the caller's own key first. Otherwise, a former leader would get a permission error
        // from the recipe about the new leader's session.
        let own = handle
            .range(&caller, RangeRequest::new(KeyRange::Single(leader.key)))
            .await?;
        if own
            .kvs
            .first()
            .is_none_or(|own| own.create_revision != term)
        {
            return Ok(None);
        }
        let (revision, outcome) = handle
            .run(
                caller,
                Proclaim {
                    prefix,
                    term,
                    value,
                    about: None,
                },
            )
            .await?;
        Ok(matches!(outcome, ProclaimOutcome::Proclaimed { .. }).then_some(revision))
    }
}

/// Builds a transaction that writes the value only if the candidacy still belongs to this term.
fn put_of(leader: pb::LeaderKey, value: bytes::Bytes) -> TxnRequest {
    let pb::LeaderKey {
        key, rev, lease, ..
    } = leader;
    let range = KeyRange::Single(key.clone());
    let leads = Compare {
        range,
        result: CompareResult::Equal,
        operand: Operand::Create(rev),
    };
    let put = PutRequest {
        key,
        value,
        lease: LeaseId::new(lease),
        ..PutRequest::default()
    };
    TxnRequest {
        compares: vec![leads],
        success: vec![Op::Put(put)],
        failure: vec![],
    }
}

/// A stream of leader changes.
pub(super) struct Observation {
    context: ServiceContext,
    watcher: RangeWatcher,
    end: StreamEnd,
    last_sent: Option<KeyValue>,
}

impl Observation {
    /// Returns the current leader, unless we've already sent it.
    async fn unsent(&mut self) -> Option<KeyValue> {
        let keys = self.watcher.keys();
        // The leader stays the same for as long as its key exists, since any other key that appears
        // was created later.
        let same = |last_sent: &KeyValue| {
            keys.get(&last_sent.key)
                .filter(|now| now.create_revision == last_sent.create_revision)
        };
        let head = match self.last_sent.as_ref().and_then(same) {
            Some(head) => head,
            None => {
                // Yield first, because the search scans every key and a lagging stream would repeat
                // it over and over.
                yield_now().await;
                keys.first_created()?
            }
        };
        if self.last_sent.as_ref().is_some_and(|last_sent| {
            (&last_sent.key, last_sent.mod_revision) == (&head.key, head.mod_revision)
        }) {
            return None;
        }
        self.last_sent = Some(head.clone());
        self.last_sent.clone()
    }
}

fn end_status(error: Error) -> Status {
    match error {
        Error::Rejected(rejection) if is_outdated(rejection) => outdated_credential(),
        error => status(error),
    }
}

impl StreamHandler for Observation {
    type Response = pb::LeaderResponse;

    async fn next(&mut self, _: &CallRecord) -> Result<Option<pb::LeaderResponse>, Status> {
        loop {
            if let Some(head) = self.unsent().await {
                let header = Some(self.context.header(self.watcher.keys().revision()));
                return Ok(Some(pb::LeaderResponse {
                    header,
                    kv: Some(convert::key_value(head)),
                }));
            }
            tokio::select! {
                biased;
                end = self.end.reached() => return Err(status(end)),
                update = self.watcher.next_update() => update.map_err(end_status)?,
            };
        }
    }
}

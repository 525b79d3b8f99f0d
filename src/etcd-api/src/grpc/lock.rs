//! Implements the v3lock service. It shares claims with the REST API, so all clients wait in the
//! same queue.
//!
//! - A lock is only granted while the caller's own key exists. If the session ends while the caller
//!   is waiting, we report that immediately.
//! - A call that's canceled while waiting gives up its place in the queue.
//! - Unlocking only deletes claim keys. A key only counts as a claim if it's named after its lease.
//! - Rejections use etcd's messages and the code `Unknown`. This matches etcd's service, which
//!   forwards the errors from its internal client.

use bytes::Bytes;
use coordination::lock::{self, ClaimOutcome, ClaimRequest};
use model::{
    Compare, CompareResult, DeleteRequest, KeyRange, LeaseId, Op, Operand, Rejection, TxnRequest,
};
use proto::v3lockpb as pb;
use recipes::lock::{ClaimId, Unlock};
use server::Call;
use tonic::Status;

use crate::grpc::recipe::{AS_LONG_AS_IT_TAKES, claimant, needs_recipe, prefix_of, status};
use crate::grpc::service_context::ServiceContext;

/// The message that the etcd client uses when a waiting caller's key disappears.
const SESSION_EXPIRED: &str = "mutex: session is expired";

#[derive(Debug)]
pub(crate) struct Lock {
    context: ServiceContext,
}

impl Lock {
    pub(crate) fn new(context: ServiceContext) -> Self {
        Self { context }
    }

    pub(super) async fn lock(
        &self,
        call: &Call,
        request: pb::LockRequest,
    ) -> Result<pb::LockResponse, Status> {
        let (caller, pb::LockRequest { name, lease }) = (call.identity().clone(), request);
        let prefix = prefix_of(&name);
        // The name would keep the whole message in memory, including any unknown fields.
        drop(name);
        self.context.write_rates(&caller).claim(&prefix)?;
        let session = claimant(&self.context, caller.clone(), &prefix, lease).await?;
        let request = ClaimRequest {
            wait: AS_LONG_AS_IT_TAKES,
            keep_position: false,
            ..ClaimRequest::mutex(prefix, session)
        };
        let claim = lock::claim(self.context.coordinator(), caller, request);
        match claim.await.map_err(status)? {
            ClaimOutcome::Held { claim, .. } => Ok(pb::LockResponse {
                header: Some(self.context.header(claim.revision)),
                key: claim.key,
            }),
            ClaimOutcome::SessionNotFound => Err(status(Rejection::LeaseNotFound)),
            // Neither the queue nor the wait is limited here, so `Busy` can only mean that an
            // earlier session with the same ID still holds the lock.
            ClaimOutcome::Lost | ClaimOutcome::Busy { .. } => Err(Status::unknown(SESSION_EXPIRED)),
            ClaimOutcome::Queued { .. }
            | ClaimOutcome::OtherClaim
            | ClaimOutcome::Broken
            | ClaimOutcome::LimitExceeded { .. }
            | ClaimOutcome::NoSemaphore
            | ClaimOutcome::WaitQueueFull { .. } => {
                unreachable!("the claim is one key, and its queue has no limit")
            }
        }
    }

    pub(super) async fn unlock(
        &self,
        call: &Call,
        request: pb::UnlockRequest,
    ) -> Result<pb::UnlockResponse, Status> {
        let Some(lease) = ClaimId::from_key(&request.key).map(ClaimId::lease) else {
            return Ok(pb::UnlockResponse {
                header: Some(self.context.header_now()),
            });
        };
        let handle = self.context.handle();
        let key = request.key;
        let revision = if needs_recipe(call.identity(), &key) {
            Box::pin(handle.run(call.identity().clone(), Unlock { key, token: None }))
                .await
                .map_err(status)?
                .0
        } else {
            handle
                .txn(call.identity().clone(), delete_of(key, lease))
                .await
                .map_err(status)?
                .revision
        };
        Ok(pb::UnlockResponse {
            header: Some(self.context.header(revision)),
        })
    }
}

/// Builds a transaction that deletes the key, but only if the key is attached to the lease in its
/// name.
fn delete_of(key: Bytes, lease: LeaseId) -> TxnRequest {
    let range = KeyRange::Single(key);
    let is_claim = Compare {
        range: range.clone(),
        result: CompareResult::Equal,
        operand: Operand::Lease(lease.get()),
    };
    let delete = Op::Delete(DeleteRequest {
        range,
        prev_kv: false,
    });
    TxnRequest {
        compares: vec![is_claim],
        success: vec![delete],
        failure: vec![],
    }
}

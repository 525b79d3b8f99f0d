//! Detects a request that mistakes one kind of barrier for another.

use model::{Identity, KeyRange, Op, OpResponse, RangeRequest, Rejection, TxnRequest};
use node::Error;
use recipes::ResourceKind::{Barriers, CyclicBarriers, Latches};
use recipes::barrier::BarrierKeys;
use recipes::{Resource, ResourceKind};

use crate::coordinator::Coordinator;

/// If `barrier` is absent, returns the kind of another barrier or latch with its name. Only what
/// the caller may read counts, so this needs no further right and reveals nothing.
///
/// # Errors
///
/// Those of [`node::Handle::range`].
pub async fn other_kind(
    coordinator: &Coordinator,
    caller: &Identity,
    barrier: &Resource,
) -> Result<Option<ResourceKind>, Error> {
    let mut kinds = Vec::new();
    let mut txn = TxnRequest::default();
    for kind in [Barriers, CyclicBarriers, Latches] {
        let resource = Resource {
            kind,
            ..barrier.clone()
        };
        let key = KeyRange::Single(if kind == Barriers {
            resource.etcd_name().into()
        } else {
            BarrierKeys(&resource.meta()).barrier()
        });
        match coordinator.handle.auth().permit_read(caller, &key) {
            Err(Rejection::PermissionDenied) if kind == barrier.kind => return Ok(None),
            Err(Rejection::PermissionDenied) => continue,
            permitted => permitted?,
        }
        kinds.push(kind);
        txn.success.push(Op::Range(RangeRequest::new(key)));
    }
    let read = Box::pin(coordinator.handle.txn(caller.clone(), txn)).await?;
    let mut responses = read.responses.iter();
    kinds.retain(|_| matches!(responses.next(), Some(OpResponse::Range(it)) if !it.kvs.is_empty()));
    Ok(kinds
        .first()
        .copied()
        .filter(|_| !kinds.contains(&barrier.kind)))
}

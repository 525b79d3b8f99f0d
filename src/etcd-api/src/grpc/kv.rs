//! Implements the KV service, which handles unary and streaming ranges, puts, deletes,
//! transactions, and compaction.

use model::Revision;
use node::txn_bytes;
use proto::etcdserverpb as pb;
use server::Call;
use server::error::status;
use tonic::Status;

use crate::convert;
use crate::grpc::leader::StreamEnd;
use crate::grpc::range_stream::{RangeResponses, streamable};
use crate::grpc::service_context::ServiceContext;

#[derive(Debug)]
pub(crate) struct Kv {
    context: ServiceContext,
}

impl Kv {
    pub(crate) fn new(context: ServiceContext) -> Self {
        Self { context }
    }

    pub(super) async fn range(
        &self,
        call: &Call,
        request: pb::RangeRequest,
    ) -> Result<pb::RangeResponse, Status> {
        let range = convert::range(request).map_err(status)?;
        let response = call.read_range(range).await.map_err(status)?;
        Ok(convert::range_response(
            self.context.header(response.revision),
            response,
        ))
    }

    pub(super) async fn range_stream(
        &self,
        call: &Call,
        request: pb::RangeRequest,
        end: StreamEnd,
    ) -> Result<RangeResponses, Status> {
        let range = streamable(request)?;
        let handle = self.context.handle();
        let stream = handle
            .range_stream(
                call.identity().clone(),
                range,
                handle.config().request_bytes_max,
            )
            .await
            .map_err(status)?;
        Ok(RangeResponses {
            context: self.context.clone(),
            call: call.clone(),
            stream,
            end,
        })
    }

    pub(super) async fn put(
        &self,
        call: &Call,
        request: pb::PutRequest,
    ) -> Result<pb::PutResponse, Status> {
        self.context
            .write_rates(call.identity())
            .put(&request.key)?;
        let response = self
            .context
            .handle()
            .put(call.identity().clone(), convert::put(request))
            .await
            .map_err(status)?;
        Ok(convert::put_response(
            self.context.header(response.revision),
            response,
        ))
    }

    pub(super) async fn delete_range(
        &self,
        call: &Call,
        request: pb::DeleteRangeRequest,
    ) -> Result<pb::DeleteRangeResponse, Status> {
        let delete = convert::delete(request);
        self.context
            .write_rates(call.identity())
            .delete(&delete.range)?;
        let response = self
            .context
            .handle()
            .delete_with_memory(call.identity().clone(), delete, call.read_memory())
            .await
            .map_err(status)?;
        Ok(convert::delete_response(
            self.context.header(response.revision),
            response,
        ))
    }

    pub(super) async fn txn(
        &self,
        call: &Call,
        request: pb::TxnRequest,
    ) -> Result<pb::TxnResponse, Status> {
        let txn = convert::txn(request, self.context.handle().limits()).map_err(status)?;
        let handle = self.context.handle();
        let response = if txn.is_read_only() {
            // `read_with_memory` may run the request more than once, so we only use it for
            // reads.
            let read =
                || handle.txn_with_memory(call.identity().clone(), txn.clone(), call.read_memory());
            call.read_with_memory(read, txn_bytes).await
        } else {
            self.context.write_rates(call.identity()).txn(&txn)?;
            handle
                .txn_with_memory(call.identity().clone(), txn, call.read_memory())
                .await
        };
        let response = response.map_err(status)?;
        Ok(convert::txn_response(
            self.context.header(response.revision),
            response,
        ))
    }

    pub(super) async fn compact(
        &self,
        call: &Call,
        request: pb::CompactionRequest,
    ) -> Result<pb::CompactionResponse, Status> {
        let pb::CompactionRequest { revision, physical } = request;
        let compacted = self
            .context
            .handle()
            .maintenance()
            .compact(call.identity().clone(), Revision::new(revision), physical)
            .await;
        Ok(pb::CompactionResponse {
            header: Some(self.context.header(compacted.map_err(status)?)),
        })
    }
}

//! The KV service: reads in one response or as a stream, writes, deletions, transactions and
//! compaction.

use model::Revision;
use proto::etcdserverpb as pb;
use server::error::status;
use server::methods::Method;
use server::{range_bytes, read_with_memory, txn_bytes};
use tonic::codegen::BoxStream;
use tonic::{Request, Status};

use crate::convert;
use crate::grpc::range_stream::{RangeResponses, streamable};
use crate::grpc::service_context::{GrpcResult, ServiceContext};

/// The KV service.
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
        request: Request<pb::RangeRequest>,
    ) -> GrpcResult<pb::RangeResponse> {
        let call = self.context.unary(Method::Range, &request);
        call.respond(self.serve_range(request).await)
    }

    pub(super) async fn range_stream(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> GrpcResult<BoxStream<pb::RangeStreamResponse>> {
        let begun = self.context.stream(
            Method::RangeStream,
            request,
            async |caller, request, end| {
                let range = streamable(request)?;
                let handle = self.context.handle();
                let stream = handle
                    .range_stream(caller, range, handle.config().request_bytes_max)
                    .await
                    .map_err(status)?;
                Ok(RangeResponses {
                    context: self.context.clone(),
                    stream,
                    end,
                })
            },
        );
        begun.await
    }

    pub(super) async fn put(
        &self,
        request: Request<pb::PutRequest>,
    ) -> GrpcResult<pb::PutResponse> {
        let result = self
            .context
            .respond(Method::Put, request, async |caller, request| {
                self.context.write_rates(&caller).put(&request.key)?;
                let response = self
                    .context
                    .handle()
                    .put(caller, convert::put(request))
                    .await
                    .map_err(status)?;
                Ok(convert::put_response(
                    self.context.header(response.revision),
                    response,
                ))
            });
        result.await
    }

    pub(super) async fn delete_range(
        &self,
        request: Request<pb::DeleteRangeRequest>,
    ) -> GrpcResult<pb::DeleteRangeResponse> {
        let result = self
            .context
            .respond(Method::DeleteRange, request, async |caller, request| {
                let delete = convert::delete(request);
                self.context.write_rates(&caller).delete(&delete.range)?;
                let response = self
                    .context
                    .handle()
                    .delete(caller, delete)
                    .await
                    .map_err(status)?;
                Ok(convert::delete_response(
                    self.context.header(response.revision),
                    response,
                ))
            });
        result.await
    }

    pub(super) async fn txn(
        &self,
        request: Request<pb::TxnRequest>,
    ) -> GrpcResult<pb::TxnResponse> {
        let result = self
            .context
            .respond(Method::Txn, request, async |caller, request| {
                let txn = convert::txn(request, self.context.handle().limits()).map_err(status)?;
                let handle = self.context.handle();
                let response = if txn.is_read_only() {
                    // Only a read may wait for memory this way, because `read_with_memory` can run
                    // its request more than once.
                    read_with_memory(0, || handle.txn(caller.clone(), txn.clone()), txn_bytes).await
                } else {
                    self.context.write_rates(&caller).txn(&txn)?;
                    handle.txn(caller, txn).await
                };
                let response = response.map_err(status)?;
                Ok(convert::txn_response(
                    self.context.header(response.revision),
                    response,
                ))
            });
        result.await
    }

    pub(super) async fn compact(
        &self,
        request: Request<pb::CompactionRequest>,
    ) -> GrpcResult<pb::CompactionResponse> {
        let result = self
            .context
            .respond(Method::Compact, request, async |caller, request| {
                let pb::CompactionRequest { revision, physical } = request;
                let compacted = self
                    .context
                    .handle()
                    .maintenance()
                    .compact(caller, Revision::new(revision), physical)
                    .await;
                Ok(pb::CompactionResponse {
                    header: Some(self.context.header(compacted.map_err(status)?)),
                })
            });
        result.await
    }

    async fn serve_range(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<pb::RangeResponse, Status> {
        // As in etcd, a learner serves only serializable reads, which may be stale anyway.
        if request.get_ref().serializable {
            self.context.admit_also_learner(request.metadata())?;
        } else {
            self.context.admit(request.metadata())?;
        }
        let caller = self
            .context
            .caller(Method::Range, request.metadata(), request.extensions())
            .await?;
        let range = convert::range(request.into_inner()).map_err(status)?;
        let handle = self.context.handle();
        let estimate = handle.estimate_response(&caller, &range);
        let response = read_with_memory(
            estimate,
            || handle.range(&caller, range.clone()),
            range_bytes,
        )
        .await
        .map_err(status)?;
        Ok(convert::range_response(
            self.context.header(response.revision),
            response,
        ))
    }
}

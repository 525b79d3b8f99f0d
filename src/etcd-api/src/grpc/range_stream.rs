//! Streams a range in several messages. Each client occupies about the memory of one largest
//! request, however large the range is.
//!
//! All messages merged are the response of Range. The last one has the fields about the whole
//! range.

use model::{RangeRequest, Rejection, SortOrder, SortTarget};
use node::{RangePart, RangeStream, keys_bytes};
use proto::etcdserverpb as pb;
use server::error::status;
use server::{Encoded, read_with_memory};
use tonic::Status;

use crate::convert;
use crate::grpc::leader::StreamEnd;
use crate::grpc::service_context::ServiceContext;
use crate::grpc::stream_handler::{StreamCall, StreamHandler};

/// The stream of a range.
pub(crate) struct RangeResponses {
    pub(crate) context: ServiceContext,
    pub(crate) stream: RangeStream,
    pub(crate) encoded: Encoded,
    pub(crate) end: StreamEnd,
}

impl StreamHandler for RangeResponses {
    type Response = pb::RangeStreamResponse;

    async fn next(
        &mut self,
        _call: &StreamCall,
    ) -> Result<Option<pb::RangeStreamResponse>, Status> {
        let part = tokio::select! {
            biased;
            end = self.end.reached() => return Err(status(end)),
            part = next_part(&mut self.stream, self.encoded) => part.map_err(status)?,
        };
        Ok(part.map(|RangePart { kvs, end }| {
            let header = end.map(|end| self.context.header(end.revision));
            let (more, count) = end.map_or((false, 0), |end| (end.more, end.count));
            let range_response = convert::range_part(header, kvs, more, count);
            pb::RangeStreamResponse {
                range_response: Some(range_response),
            }
        }))
    }
}

/// Reads the next part. It reads from a clone of the stream, so that a part without memory can be
/// dropped and read again. Otherwise each waiting stream would hold a part that nothing counts.
async fn next_part(
    stream: &mut RangeStream,
    encoded: Encoded,
) -> Result<Option<RangePart>, node::Error> {
    let read = || {
        let mut advanced = stream.clone();
        async move { Ok((advanced.next().await?, advanced)) }
    };
    let (part, advanced) = read_with_memory(encoded, read, |(part, _)| {
        part.as_ref().map_or(0, |part| keys_bytes(&part.kvs))
    })
    .await?;
    *stream = advanced;
    Ok(part)
}

/// The read for `wire`, if it can be streamed. Sorted and filtered reads cannot, because they need
/// all keys first.
///
/// # Errors
///
/// The range is invalid, or cannot be streamed (`Unimplemented`). After the latter, clients fall
/// back to Range.
pub(crate) fn streamable(wire: pb::RangeRequest) -> Result<RangeRequest, Status> {
    let bounds = [
        wire.min_mod_revision,
        wire.max_mod_revision,
        wire.min_create_revision,
        wire.max_create_revision,
    ];
    let range = convert::range(wire).map_err(|rejection: Rejection| status(rejection))?;
    match (range.order, range.target) {
        (SortOrder::None, _) | (SortOrder::Ascend, SortTarget::Key) => {}
        (SortOrder::Ascend | SortOrder::Descend, _) => {
            return Err(Status::unimplemented(
                "RangeStream does not support custom sort orders",
            ));
        }
    }
    if bounds != [0; 4] {
        return Err(Status::unimplemented(
            "RangeStream does not support revision filters",
        ));
    }
    Ok(range)
}

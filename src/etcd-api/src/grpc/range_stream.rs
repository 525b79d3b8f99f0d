//! Streams a range as a series of messages.
//!
//! No matter how large the range is, each client uses about as much memory as one request of the
//! maximum size. Merging all of the messages gives the same response as `Range`. The last message
//! carries the fields that describe the whole range.

use model::{RangeRequest, Rejection, SortOrder};
use node::{RangePart, RangeStream, keys_bytes};
use proto::etcdserverpb as pb;
use server::Call;
use server::calls::CallRecord;
use server::error::status;
use tonic::Status;

use crate::convert;
use crate::grpc::leader::StreamEnd;
use crate::grpc::service_context::ServiceContext;
use crate::grpc::stream_handler::StreamHandler;

pub(crate) struct RangeResponses {
    pub(crate) context: ServiceContext,
    pub(crate) stream: RangeStream,
    pub(crate) call: Call,
    pub(crate) end: StreamEnd,
}

impl StreamHandler for RangeResponses {
    type Response = pb::RangeStreamResponse;

    async fn next(&mut self, _: &CallRecord) -> Result<Option<pb::RangeStreamResponse>, Status> {
        let part = tokio::select! {
            biased;
            end = self.end.reached() => return Err(status(end)),
            part = next_part(&mut self.stream, &self.call) => part.map_err(status)?,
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

/// Reads the next part of the range.
///
/// We read from a clone of the stream so that we can drop a part if there's no memory for it, and
/// read it again later. Otherwise, every waiting stream would hold a part that isn't accounted for.
async fn next_part(
    stream: &mut RangeStream,
    call: &Call,
) -> Result<Option<RangePart>, node::Error> {
    let read = || {
        let mut advanced = stream.clone();
        async move { Ok((advanced.next().await?, advanced)) }
    };
    let (part, advanced) = call
        .read_with_memory(read, |(part, _)| {
            part.as_ref().map_or(0, |part| keys_bytes(&part.kvs))
        })
        .await?;
    *stream = advanced;
    Ok(part)
}

/// Converts `wire` if it can be streamed. Sorted and filtered reads can't, because they need all of
/// the keys up front.
///
/// # Errors
///
/// Fails if the range is invalid. Returns `Unimplemented` if it can't be streamed, which makes
/// clients fall back to `Range`.
pub(crate) fn streamable(wire: pb::RangeRequest) -> Result<RangeRequest, Status> {
    let range = convert::range(wire).map_err(|rejection: Rejection| status(rejection))?;
    if range.order != SortOrder::None && range.needs_sorting() {
        return Err(Status::unimplemented(
            "RangeStream does not support custom sort orders",
        ));
    }
    if range.has_filters() {
        return Err(Status::unimplemented(
            "RangeStream does not support revision filters",
        ));
    }
    Ok(range)
}

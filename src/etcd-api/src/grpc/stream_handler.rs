//! Drives bidirectional streams. A [`StreamHandler`] produces the responses, and the call is
//! tracked in the metrics until it finishes.

use futures::stream::{BoxStream, StreamExt, unfold};
use model::Rejection;
use prost::Message;
use server::calls::CallRecord;
use server::large_messages::LargeMessages;
use tokio::task::coop::consume_budget;
use tonic::{Code, Status};

/// How much of tokio's 128-unit budget we charge for a compressed or translated message. This makes
/// the stream yield after a few such messages.
const COSTLY_MESSAGE_UNITS: usize = 16;

/// The server side of a stream.
pub(crate) trait StreamHandler: Send + 'static {
    type Response: Message + 'static;

    /// Returns the next response, or `None` at the end of the stream. This isn't called again after
    /// the end of the stream or an error.
    fn next(
        &mut self,
        record: &CallRecord,
    ) -> impl Future<Output = Result<Option<Self::Response>, Status>> + Send;
}

/// Returns whether a credential was rejected for being outdated, in which case the client may
/// already have a valid one.
pub(crate) const fn is_outdated(rejection: Rejection) -> bool {
    matches!(
        rejection,
        Rejection::InvalidAuthToken | Rejection::UserNameEmpty
    )
}

/// Returns a status that makes the client resume the stream with its current credential.
pub(crate) fn outdated_credential() -> Status {
    Status::unavailable(
        "this stream's credentials are no longer valid; authenticate again and resume the stream",
    )
}

pub(crate) fn responses<C: StreamHandler>(
    handler: C,
    record: CallRecord,
    large: LargeMessages,
) -> BoxStream<'static, Result<C::Response, Status>> {
    // We box the state because it's moved on every response.
    unfold(Some(Box::new((handler, record, large))), |state| async {
        let mut state = state?;
        let (handler, record, large) = &mut *state;
        let status = loop {
            if large.are_costly() {
                for _ in 0..COSTLY_MESSAGE_UNITS {
                    consume_budget().await;
                }
            }
            match handler.next(record).await {
                // Box this future so that it doesn't bloat the future of every stream.
                Ok(Some(response)) if large.is_large(&response) => {
                    match Box::pin(large.send(response.encoded_len(), || [response].into())).await {
                        Ok(_) => record.sent(),
                        Err(status) => break status,
                    }
                }
                Ok(Some(response)) => {
                    record.sent();
                    return Some((Ok(response), Some(state)));
                }
                Ok(None) => {
                    state.1.end(Code::Ok);
                    return None;
                }
                Err(status) => break status,
            }
        };
        state.1.end(status.code());
        Some((Err(state.2.account().reported(status)), None))
    })
    .boxed()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use admission::{FairLimiter, Tenant};
    use futures::FutureExt;
    use server::Account;
    use server::calls::Calls;
    use server::methods::Method;
    use tonic::codec::CompressionEncoding::Gzip;

    use super::*;

    struct Endless;

    impl StreamHandler for Endless {
        type Response = Vec<u8>;

        async fn next(&mut self, _: &CallRecord) -> Result<Option<Vec<u8>>, Status> {
            Ok(Some(vec![7; 2000]))
        }
    }

    #[tokio::test]
    async fn stream_yields_to_other_tasks_after_several_compressed_responses() {
        for compression in [None, Some(Gzip)] {
            let large = LargeMessages::new(
                Account::unlimited(),
                compression,
                None,
                FairLimiter::new(1, 1).share(Tenant::Trusted),
            );
            let record = Calls::new(&Arc::default()).begin(Method::Watch);
            let in_a_row = responses(Endless, record, large)
                .take(10)
                .count()
                .now_or_never();
            assert_eq!(in_a_row.is_some(), compression.is_none());
        }
    }

    #[test]
    fn compression_lowers_threshold_at_which_response_counts_as_large() {
        for compression in [None, Some(Gzip)] {
            let large = LargeMessages::new(
                Account::unlimited(),
                compression,
                None,
                FairLimiter::new(1, 1).share(Tenant::Trusted),
            );
            assert_eq!(large.is_large(&vec![7_u8; 4000]), compression.is_some());
        }
    }
}

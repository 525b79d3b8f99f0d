//! Bidirectional streams: a [`StreamHandler`] produces the responses, and the call is counted to
//! its end.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use futures::stream::{BoxStream, StreamExt, unfold};
use prost::Message;
use tonic::{Code, Response, Status};

use crate::calls::{Call, MethodCalls};
use crate::large_messages::LargeMessages;

/// The counters of a streaming call.
pub(crate) type StreamCall = Call<Arc<MethodCalls>>;

/// The server's side of a stream.
pub(crate) trait StreamHandler: Send + 'static {
    /// The type of a response.
    type Response: Message + 'static;

    /// Whether a small response still has to wait for the pace of its user. One write can cause
    /// thousands.
    fn is_paced(_response: &Self::Response) -> bool {
        true
    }

    /// The next response; `None` at the end. It is not called again after the end or an error.
    fn next(
        &mut self,
        call: &StreamCall,
    ) -> impl Future<Output = Result<Option<Self::Response>, Status>> + Send;
}

/// The response with the responses of `handler`.
pub(crate) fn responses<C: StreamHandler>(
    handler: C,
    call: StreamCall,
    large: LargeMessages,
) -> Response<BoxStream<'static, Result<C::Response, Status>>> {
    let mut response = Response::new(stream(handler, call, large.clone()));
    response.extensions_mut().insert(large);
    response
}

fn stream<C: StreamHandler>(
    handler: C,
    call: StreamCall,
    large: LargeMessages,
) -> BoxStream<'static, Result<C::Response, Status>> {
    // On the heap, because the state is moved for each response.
    unfold(Some(Box::new((handler, call, large))), |state| async {
        let mut state = state?;
        let (handler, call, large) = &mut *state;
        let status = loop {
            let mut has_waited = false;
            let next = {
                let mut next = pin!(handler.next(call));
                poll_fn(|context| {
                    let polled = next.as_mut().poll(context);
                    has_waited |= polled.is_pending();
                    polled
                })
                .await
            };
            match next {
                // On the heap, because each stream has this future.
                Ok(Some(response)) if large.is_large(&response) => {
                    match Box::pin(large.send(|| [response].into())).await {
                        Ok(_) => call.sent(),
                        Err(status) => break status,
                    }
                }
                Ok(Some(response)) => {
                    if C::is_paced(&response) && large.is_small_paced(has_waited) {
                        Box::pin(large.pace_small(response.encoded_len())).await;
                    }
                    call.sent();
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
        Some((Err(status), None))
    })
    .boxed()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt;
    use tonic::Extensions;
    use tonic::codec::CompressionEncoding::Gzip;

    use super::*;
    use crate::calls::Calls;
    use crate::methods::Method;
    use crate::user_pace::Paces;

    struct Endless;

    impl StreamHandler for Endless {
        type Response = Vec<u8>;

        async fn next(&mut self, _: &StreamCall) -> Result<Option<Vec<u8>>, Status> {
            Ok(Some(vec![7; 2000]))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn small_responses_pause_only_if_they_are_compressed() {
        for compression in [None, Some(Gzip)] {
            let large = LargeMessages::new(&Extensions::new(), compression, &Paces::default());
            let responses = stream(
                Endless,
                Calls::new(&Arc::default()).stream(Method::Watch),
                large,
            );
            let begun = tokio::time::Instant::now();
            responses.take(1000).count().await;
            assert_eq!(begun.elapsed().is_zero(), compression.is_none());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn other_tasks_run_between_compressed_responses_that_take_longer_than_their_estimate() {
        let large = LargeMessages::new(&Extensions::new(), Some(Gzip), &Paces::default());
        let mut responses = stream(
            Endless,
            Calls::new(&Arc::default()).stream(Method::Watch),
            large,
        );
        let mut in_a_row = 0;
        while responses.next().now_or_never().is_some() {
            // The time of the compression.
            tokio::time::advance(Duration::from_millis(1)).await;
            in_a_row += 1;
            assert!(in_a_row < 10);
        }
    }

    #[test]
    fn a_response_of_a_few_kib_is_large_if_it_is_compressed() {
        for compression in [None, Some(Gzip)] {
            let large = LargeMessages::new(&Extensions::new(), compression, &Paces::default());
            assert_eq!(large.is_large(&vec![7_u8; 4000]), compression.is_some());
        }
    }

    struct Woken;

    impl StreamHandler for Woken {
        type Response = Vec<u8>;

        async fn next(&mut self, _: &StreamCall) -> Result<Option<Vec<u8>>, Status> {
            tokio::task::yield_now().await;
            Ok(Some(vec![7]))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn responses_that_wake_a_stream_pause_only_for_an_authenticated_user() {
        for user in ["", "busy"] {
            let paces = Paces::default();
            let begun = tokio::time::Instant::now();
            let large = LargeMessages::new(&Extensions::new(), None, &paces);
            large.set_user(&paces, user);
            stream(
                Woken,
                Calls::new(&Arc::default()).stream(Method::Watch),
                large,
            )
            .take(1000)
            .count()
            .await;
            assert_eq!(begun.elapsed().is_zero(), user.is_empty());
        }
    }
}

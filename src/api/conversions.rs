//! Conversions of large messages between JSON and other formats. They can take seconds. So they run on separate
//! threads, where they block no other request, and only a few at a time.

use std::panic::resume_unwind;
use std::sync::LazyLock;
use std::thread::available_parallelism;

use tokio::sync::Semaphore;
use tokio::task::{JoinError, spawn_blocking};
use tokio_util::task::AbortOnDropHandle;

/// Largest message in bytes that is converted in place. That takes a millisecond or two.
const AT_ONCE_BYTES: usize = 256 * 1024;

/// Larger messages are converted on half of the processors. Others wait, so that the rest of the member does not.
static TURNS: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(available_parallelism().map_or(1, |processors| processors.get().div_ceil(2))));

/// Converts a message of `bytes` bytes.
///
/// # Cancel safety
///
/// A conversion that has begun continues when the future is dropped, and occupies its place until it ends.
pub async fn convert<T: Send + 'static>(bytes: usize, conversion: impl FnOnce() -> T + Send + 'static) -> T {
    if bytes <= AT_ONCE_BYTES {
        return conversion();
    }
    in_own_task(async {
        let turn = TURNS.acquire().await.expect("the semaphore is never closed");
        let converted = spawn_blocking(move || {
            let converted = conversion();
            drop(turn);
            converted
        });
        output_of(converted.await).await
    })
    .await
}

/// Runs work that waits for a turn. A client can stop the polls of its stream, and the stream must not keep the turn then.
pub(crate) async fn in_own_task<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> T {
    output_of(AbortOnDropHandle::new(tokio::spawn(work)).await).await
}

async fn output_of<T>(ended: Result<T, JoinError>) -> T {
    match ended.map_err(JoinError::try_into_panic) {
        Ok(output) => output,
        Err(Ok(panic)) => resume_unwind(panic),
        // The runtime is shutting down.
        Err(Err(_cancelled)) => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use std::thread::current;

    use super::*;

    #[tokio::test]
    async fn only_large_messages_are_converted_on_other_threads() {
        let here = current().id();
        assert_eq!(convert(AT_ONCE_BYTES, || current().id()).await, here);
        assert_ne!(convert(AT_ONCE_BYTES + 1, || current().id()).await, here);
    }

    #[tokio::test]
    async fn a_conversion_that_nobody_polls_keeps_no_turn() {
        let mut stopped: Vec<_> = (0..1000).map(|_| Box::pin(convert(usize::MAX, || ()))).collect();
        for conversion in &mut stopped {
            let _ = futures::poll!(conversion);
        }
        convert(usize::MAX, || ()).await;
    }
}

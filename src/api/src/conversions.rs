//! Conversions of large messages between JSON and other formats. They can take seconds. So they run
//! on separate threads, where they block no other request. Each client converts one at a time, so
//! that threads remain for others.

use std::sync::Arc;

use node::{in_own_task, output_of};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::user_pace::Pace;

/// Largest message in bytes that is converted in place. That takes a millisecond or two.
pub(crate) const AT_ONCE_BYTES: usize = 256 * 1024;

/// The threads that convert larger messages, for all clients. The member needs its other threads
/// for the disk.
static THREADS: Semaphore = Semaphore::const_new(6);

/// Converts a message of `bytes` bytes, with the permit of the client with this pace.
///
/// # Cancel safety
///
/// A conversion that has begun continues when the future is dropped, and keeps its permit until
/// it ends.
pub async fn convert<T: Send + 'static>(
    pace: Arc<Pace>,
    bytes: usize,
    conversion: impl FnOnce() -> T + Send + 'static,
) -> T {
    if bytes <= AT_ONCE_BYTES {
        return conversion();
    }
    in_own_task(async {
        let permit = Arc::clone(&pace.conversion)
            .acquire_owned()
            .await
            .expect("the semaphore is never closed");
        let thread = THREADS
            .acquire()
            .await
            .expect("the semaphore is never closed");
        let converted = spawn_blocking(move || {
            let converted = conversion();
            // A user keeps the same permit only as long as its pace exists.
            drop((thread, permit, pace));
            converted
        });
        output_of(converted.await).await
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::thread::current;

    use tokio::sync::oneshot;

    use super::*;
    use crate::user_pace::Paces;

    fn pace() -> Arc<Pace> {
        Paces::default().of("")
    }

    #[tokio::test]
    async fn a_long_conversion_holds_up_only_its_own_user_even_after_its_request_has_ended() {
        let paces = Paces::default();
        let (begin, begun) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let long = convert(paces.of("busy"), usize::MAX, move || {
            (begin.send(()), ended.blocking_recv())
        });
        tokio::select! {
            _ = long => panic!("the conversion has ended"),
            begun = begun => begun.expect("a conversion"),
        }
        convert(paces.of("other"), usize::MAX, || ()).await;
        assert_eq!(paces.of("busy").conversion.available_permits(), 0);
        end.send(()).expect("the conversion still runs");
        convert(paces.of("busy"), usize::MAX, || ()).await;
    }

    #[tokio::test]
    async fn only_large_messages_are_converted_on_other_threads() {
        let here = current().id();
        assert_eq!(
            convert(pace(), AT_ONCE_BYTES, || current().id()).await,
            here
        );
        assert_ne!(
            convert(pace(), AT_ONCE_BYTES + 1, || current().id()).await,
            here
        );
    }

    #[tokio::test]
    async fn a_conversion_that_nobody_polls_keeps_no_permit() {
        let mut stopped: Vec<_> = (0..1000)
            .map(|_| Box::pin(convert(pace(), usize::MAX, || ())))
            .collect();
        for conversion in &mut stopped {
            let _ = futures::poll!(conversion);
        }
        convert(pace(), usize::MAX, || ()).await;
    }
}

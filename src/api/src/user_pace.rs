//! Pauses in the work for the streams and requests of one user. Here, all subjects of one
//! [tenant](model::Identity::tenant) are one user.
//!
//! One write can wake thousands of them, and each renders its own response. Together they would
//! occupy the threads for many seconds, and all other requests would wait. So they pause after each
//! slice of work, and the member serves other clients meanwhile.
//!
//! A pause cannot interrupt one long step. Stored data decide how long a step is, and tenants write
//! these data. So the steps of an authenticated user's requests run beside the other tasks, and so
//! do the first steps of its streams.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::response::Response;
use futures::StreamExt;
use node::{WeakMap, block_in_place, in_own_task};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use crate::wake_queue::{Queueable, WakeQueue};
use crate::wake_scheduler::WakeScheduler;

/// Duration of the work between two pauses.
const SLICE: Duration = Duration::from_millis(20);

/// Ratio of the work to the pause after it. No pause is longer than a slice.
const WORK_PER_PAUSE: u32 = 8;

/// Size in bytes from which the sending of a response counts as work.
const COSTLY_BYTES: u64 = 16 * 1024;

/// Work for each KiB that a connection sends. The system may have to provide new memory for it.
const SENT_KIB_WORK: Duration = Duration::from_micros(4);

/// Work for waking a request or a stream, and for sending its small response.
pub(crate) const WAKE_WORK: Duration = Duration::from_micros(50);

/// Time after its start in which a stream reads its snapshot or the history. Later steps are short,
/// and too many to move each to another thread.
const STREAM_START: Duration = Duration::from_secs(1);

/// The pace of each user that has streams or paced requests, over all APIs. Cheap to clone; all
/// clones share the paces.
#[derive(Clone, Debug, Default)]
pub struct Paces {
    known: Arc<WeakMap<String, Pace>>,
    scheduler: Arc<WakeScheduler>,
}

/// The recent work for one user.
#[derive(Debug)]
pub struct Pace {
    /// Duration of the work since the last pause, and the end of the last work.
    work: Mutex<(Duration, Instant)>,
    /// Its holder makes the pause. The other tasks wait in order.
    pause: Semaphore,
    /// Its holder encodes a large message.
    large: Semaphore,
    /// Its holder converts a large message from or to JSON.
    pub(crate) conversion: Arc<Semaphore>,
    woken: Arc<WakeQueue>,
    /// Whether the user is authenticated.
    has_name: bool,
}

/// The right of a user to encode one large message.
pub(crate) struct LargeTurn<'a> {
    pace: &'a Pace,
    _only: Option<SemaphorePermit<'a>>,
}

/// The way in which one poll of a future runs. Each way waits for a pause that is due.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// At the same time as other steps of the user.
    Concurrent,
    /// With the permit of the user, so one at a time.
    Exclusive,
    /// With the permit of the user, while another thread runs the other tasks.
    BesideOtherTasks,
}

impl Paces {
    /// The pace of a user.
    #[must_use]
    pub fn of(&self, user: &str) -> Arc<Pace> {
        self.known.get_or_create(user, || {
            let work = Mutex::new((Duration::ZERO, Instant::now()));
            let pause = Semaphore::new(1);
            let large = Semaphore::new(1);
            let conversion = Arc::new(Semaphore::new(1));
            let woken = Arc::new(WakeQueue::new(Arc::clone(&self.scheduler)));
            Arc::new(Pace {
                work,
                pause,
                large,
                conversion,
                woken,
                has_name: !user.is_empty(),
            })
        })
    }

    /// Runs a write that waits for other clients, such as a claim. Its steps are short, but one
    /// write can end thousands of such waits. Without authentication it has no pace.
    pub async fn run_waiting<T>(&self, user: &str, request: impl Future<Output = T>) -> T {
        if user.is_empty() {
            return request.await;
        }
        let pace = self.of(user);
        // On the heap, because each request has this future.
        let response = Box::pin(pace.drive(request, || Step::Concurrent)).await;
        pace.count_ahead(WAKE_WORK);
        response
    }
}

impl Pace {
    /// Lets the running task wait in the [queue](WakeQueue) of an authenticated user after each
    /// wake.
    pub(crate) fn queue_wakes(&self) {
        if self.has_name {
            self.woken.join();
        }
    }

    /// The future of a separate task that works for a woken stream. Its wakes wait in the same
    /// queue as those of the stream.
    pub(crate) fn task_for_stream<F: Future>(
        &self,
        work: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        let queue = self.has_name.then(|| Arc::clone(&self.woken));
        Queueable::new(async move {
            if let Some(queue) = queue {
                queue.join_for_stream();
                yield_now().await;
            }
            work.await
        })
    }

    /// Runs a request that waits, or that may take long. Such requests of a user work one at a
    /// time, because each can move its work to another thread.
    pub async fn run(&self, request: impl Future<Output = Response>) -> Response {
        let step = if self.has_name {
            Step::BesideOtherTasks
        } else {
            Step::Exclusive
        };
        let response = self.drive(request, || step).await;
        self.count_sending(response.body().size_hint().lower());
        response
    }

    /// Counts the work for bytes that a connection is about to send. The next step of the user
    /// makes the pause. The bytes must not wait for it: no limit of memory counts them yet, and
    /// thousands of other responses can be rendered meanwhile.
    fn count_sending(&self, bytes: u64) {
        if bytes >= COSTLY_BYTES {
            self.count_ahead(SENT_KIB_WORK * u32::try_from(bytes / 1024).unwrap_or(u32::MAX));
        }
    }

    /// Runs the encoding of a large message. Those of a user run one at a time. All their time
    /// counts as work, because they wait for other threads.
    pub(crate) async fn run_large<T>(&self, encoding: impl Future<Output = T>) -> T {
        self.large_turn().await.run(encoding).await
    }

    /// Waits for the earlier large messages of the user, and then for a pause that is due.
    pub(crate) async fn large_turn(&self) -> LargeTurn<'_> {
        let only = self.large.acquire().await.ok();
        if self.pause_due().is_some() {
            drop(self.turn().await);
        }
        LargeTurn {
            pace: self,
            _only: only,
        }
    }

    /// Waits for a pause that is due, and counts work of a gRPC stream that cannot be measured. A
    /// separate task waits for the pause, because the stream of a client that does not read is not
    /// polled, and would keep the permit.
    pub(crate) async fn announce_for_stream(self: Arc<Self>, work: Duration) {
        if self.pause_due().is_none() {
            return self.count_ahead(work);
        }
        in_own_task(async move {
            drop(self.turn().await);
            self.count_ahead(work);
        })
        .await;
    }

    /// Adds work that begins now.
    fn count_ahead(&self, work: Duration) {
        let now = Instant::now();
        self.count(now, now + work);
    }

    /// Runs a future. Each of its polls counts as work, and runs in the way that `next_step`
    /// returns.
    async fn drive<T>(&self, future: impl Future<Output = T>, next_step: impl Fn() -> Step) -> T {
        self.queue_wakes();
        let mut future = pin!(future);
        loop {
            let step = next_step();
            let is_exclusive = step != Step::Concurrent;
            let turn = if is_exclusive || self.pause_due().is_some() {
                self.turn().await
            } else {
                None
            };
            let turn = turn.filter(|_| is_exclusive);
            let begun = Instant::now();
            let polled = poll_fn(|context| {
                let mut poll = || future.as_mut().poll(context);
                Poll::Ready(if step == Step::BesideOtherTasks {
                    block_in_place(poll)
                } else {
                    poll()
                })
            })
            .await;
            self.count(begun, Instant::now());
            drop(turn);
            if let Poll::Ready(output) = polled {
                return output;
            }
            // The future wakes the task.
            let mut has_waited = false;
            poll_fn(|_| {
                if std::mem::replace(&mut has_waited, true) {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            })
            .await;
        }
    }

    /// The same response, with each frame of its body as work.
    pub fn stream(self: Arc<Self>, response: Response) -> Response {
        let has_name = self.has_name;
        let start_ends_at = Instant::now() + STREAM_START;
        let next_step = move || {
            if has_name && Instant::now() < start_ends_at {
                Step::BesideOtherTasks
            } else {
                Step::Concurrent
            }
        };
        response.map(|body| {
            Body::from_stream(futures::stream::unfold(
                (self, body.into_data_stream()),
                move |(pace, mut frames)| async move {
                    let frame = pace.drive(frames.next(), next_step).await?;
                    pace.count_sending(frame.as_ref().map_or(0, |bytes| bytes.len() as u64));
                    if pace.has_name {
                        pace.count_ahead(WAKE_WORK);
                    }
                    Some((frame, (pace, frames)))
                },
            ))
        })
    }

    /// Adds work. Half of the time since the last work counts as a pause, so a light load never
    /// pauses.
    fn count(&self, begun: Instant, ended: Instant) {
        let (work, last) = &mut *self.work.lock();
        *work = work.saturating_sub(begun.saturating_duration_since(*last) / 2) + (ended - begun);
        *last = ended;
    }

    fn pause_due(&self) -> Option<Duration> {
        let (work, _) = *self.work.lock();
        (work >= SLICE).then(|| (work / WORK_PER_PAUSE).min(SLICE))
    }

    /// Waits for the tasks before this one, and then for a pause that is due.
    async fn turn(&self) -> Option<SemaphorePermit<'_>> {
        let turn = self.pause.acquire().await.ok();
        if let Some(pause) = self.pause_due() {
            // On the heap, because each stream has this future.
            Box::pin(sleep(pause)).await;
            self.work.lock().0 = Duration::ZERO;
        }
        turn
    }
}

impl LargeTurn<'_> {
    /// Runs the encoding, and counts all its time as work.
    pub(crate) async fn run<T>(self, encoding: impl Future<Output = T>) -> T {
        let begun = Instant::now();
        let encoded = encoding.await;
        self.pace.count(begun, Instant::now());
        encoded
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_user_pauses_after_a_slice_of_work_and_others_do_not() {
        let paces = Paces::default();
        let begun = Instant::now();
        let busy = paces.of("busy");
        busy.count(begun, begun + SLICE / 2);
        assert_eq!(
            paces
                .of("busy")
                .drive(async { 7 }, || Step::Exclusive)
                .now_or_never(),
            Some(7)
        );
        busy.count(begun, begun + SLICE);
        assert_eq!(
            paces
                .of("busy")
                .drive(async { 7 }, || Step::Exclusive)
                .now_or_never(),
            None
        );
        assert_eq!(
            paces
                .of("other")
                .drive(async { 7 }, || Step::Exclusive)
                .now_or_never(),
            Some(7)
        );
        futures::future::join_all((0..1000).map(|_| busy.drive(async {}, || Step::Exclusive)))
            .await;
        assert!(
            begun.elapsed() >= SLICE / WORK_PER_PAUSE && begun.elapsed() < SLICE,
            "one pause for all"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn large_messages_of_a_user_take_turns_with_pauses() {
        let pace = Paces::default().of("busy");
        let begun = Instant::now();
        futures::future::join_all((0..2).map(|_| pace.run_large(async { sleep(SLICE).await })))
            .await;
        assert!(begun.elapsed() >= 2 * SLICE + SLICE / WORK_PER_PAUSE);
    }

    #[tokio::test(start_paused = true)]
    async fn large_responses_count_as_work_although_they_are_ready() {
        for (bytes, has_pauses) in [(100, false), (1 << 20, true)] {
            let pace = Paces::default().of("busy");
            let begun = Instant::now();
            let response = || async move { Response::new(Body::from(vec![0; bytes])) };
            futures::future::join_all((0..20).map(|_| pace.run(response()))).await;
            assert_eq!(begun.elapsed() > Duration::ZERO, has_pauses);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_rendered_response_does_not_wait_for_a_pause() {
        let pace = Paces::default().of("busy");
        let response = async {
            pace.count_ahead(SLICE);
            Response::new(Body::from(vec![0; 1 << 20]))
        };
        assert!(pace.run(response).now_or_never().is_some());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_a_long_step_of_a_user() {
        let request = async {
            let (done, is_done) = std::sync::mpsc::channel();
            tokio::spawn(async move { done.send(()) });
            is_done
                .recv_timeout(Duration::from_secs(60))
                .expect("the other task runs");
            Response::default()
        };
        tokio::spawn(async { Paces::default().of("tenant").run(request).await })
            .await
            .unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_that_is_not_polled_keeps_no_turn() {
        let pace = Paces::default().of("busy");
        pace.count_ahead(SLICE);
        let mut unread = Box::pin(Arc::clone(&pace).announce_for_stream(WAKE_WORK));
        assert!((&mut unread).now_or_never().is_none());
        tokio::time::timeout(
            Duration::from_secs(60),
            pace.drive(async {}, || Step::Exclusive),
        )
        .await
        .expect("a turn");
    }

    #[tokio::test(start_paused = true)]
    async fn many_waits_of_an_authenticated_user_end_with_pauses() {
        for user in ["", "busy"] {
            let paces = Paces::default();
            let begun = Instant::now();
            let _in_use = paces.of(user);
            futures::future::join_all((0..1000).map(|_| paces.run_waiting(user, async {}))).await;
            assert_eq!(begun.elapsed().is_zero(), user.is_empty());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn small_events_for_many_streams_of_an_authenticated_user_come_with_pauses() {
        for user in ["", "busy"] {
            let pace = Paces::default().of(user);
            let begun = Instant::now();
            let event = || {
                Arc::clone(&pace)
                    .stream(Response::new(Body::from("event")))
                    .into_body()
            };
            futures::future::join_all((0..1000).map(|_| axum::body::to_bytes(event(), usize::MAX)))
                .await;
            assert_eq!(begun.elapsed().is_zero(), user.is_empty());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn work_with_long_gaps_needs_no_pause() {
        let pace = Paces::default().of("light");
        let begun = Instant::now();
        for at in (0..100).map(|number| begun + 2 * SLICE * number) {
            pace.count(at, at + SLICE / 2);
        }
        assert_eq!(pace.pause_due(), None);
        pace.drive(sleep(SLICE), || Step::Exclusive).await;
    }
}

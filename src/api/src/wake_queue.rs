//! A queue for the woken tasks of one user.
//!
//! One write can wake tens of thousands of streams and waiting requests. The runtime runs tasks in
//! order, so the tasks of other users would wait behind all of them. Instead, the runtime gets a
//! few tasks of each user at a time, and the others wait in the queue of their user.
//!
//! A task that is older than [`SCHEDULED_AGE`] also waits for the [scheduler](WakeScheduler), which
//! all users share.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker, ready};
use std::time::Duration;

use parking_lot::Mutex;
use pin_project_lite::pin_project;
use tokio::time::Instant;

use crate::wake_scheduler::{NextRound, Rank, WakeScheduler};

/// Maximum number of woken tasks of one user that the runtime has at a time.
const PERMITS_MAX: usize = 16;

/// Age from which a request needs the scheduler. Younger requests are few, so one write cannot wake
/// many of them.
const SCHEDULED_AGE: Duration = Duration::from_millis(250);

tokio::task_local! {
    /// The task that runs.
    static CURRENT: Arc<Task>;
}

/// The woken tasks of one user.
#[derive(Debug, Default)]
pub(crate) struct WakeQueue {
    wait_queue: Mutex<WaitQueue>,
    scheduler: Arc<WakeScheduler>,
    next_round: NextRound,
}

#[derive(Debug, Default)]
struct WaitQueue {
    /// Number of tasks that have a permit.
    permits: usize,
    waiting: VecDeque<Arc<Task>>,
}

/// A task of the runtime, and its position in a queue. The sources of its events get it as their
/// waker.
#[derive(Debug)]
struct Task {
    /// The waker of the runtime.
    waker: Waker,
    position: Mutex<QueuePosition>,
}

#[derive(Debug, Default)]
struct QueuePosition {
    queue: Option<Arc<WakeQueue>>,
    /// The time from which the task needs the scheduler of its queue.
    scheduled_from: Option<Instant>,
    /// Whether the task waits in a queue, or has a permit.
    is_queued: bool,
    permit: Option<Permit>,
    has_ended: bool,
}

/// The right of a task to one poll. Dropping it passes the permit on.
#[derive(Debug)]
struct Permit(Arc<WakeQueue>);

/// Ends the position of a task when its future is dropped.
struct Membership(Arc<Task>);

pin_project! {
    /// The whole future of a task that can [join](WakeQueue::join) a queue. The runtime always
    /// polls it after a wake, so it never keeps a permit.
    pub(crate) struct Queueable<F> {
        #[pin]
        future: F,
        membership: Option<Membership>,
        rank: Option<Rank>,
    }
}

impl WakeQueue {
    pub(crate) fn new(scheduler: Arc<WakeScheduler>) -> Self {
        Self {
            wait_queue: Mutex::default(),
            scheduler,
            next_round: NextRound::default(),
        }
    }

    /// Sends the later wakes of the running task through this queue, if the task is [`Queueable`].
    pub(crate) fn join(self: &Arc<Self>) {
        self.join_for(SCHEDULED_AGE);
    }

    /// As [`Self::join`], for a task that a woken stream has started. It needs the scheduler at
    /// once.
    pub(crate) fn join_for_stream(self: &Arc<Self>) {
        self.join_for(Duration::ZERO);
    }

    fn join_for(self: &Arc<Self>, unscheduled: Duration) {
        _ = CURRENT.try_with(|task| {
            let mut position = task.position.lock();
            position.queue = Some(Arc::clone(self));
            position
                .scheduled_from
                .get_or_insert_with(|| Instant::now() + unscheduled);
        });
    }

    /// Lets the running task leave its queue.
    pub(crate) fn leave() {
        _ = CURRENT.try_with(|task| {
            let mut position = task.position.lock();
            (position.queue, position.scheduled_from) = (None, None);
        });
    }

    /// Gives a free permit to the first task that has not ended.
    fn grant_permit(self: &Arc<Self>) {
        loop {
            let mut wait_queue = self.wait_queue.lock();
            if wait_queue.permits == PERMITS_MAX {
                return;
            }
            let Some(task) = wait_queue.waiting.pop_front() else {
                return;
            };
            let mut position = task.position.lock();
            if !position.has_ended {
                wait_queue.permits += 1;
                position.permit = Some(Permit(Arc::clone(self)));
                drop((position, wait_queue));
                return task.waker.wake_by_ref();
            }
        }
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        let mut position = self.position.lock();
        let Some(queue) = position.queue.clone() else {
            drop(position);
            return self.waker.wake_by_ref();
        };
        let was_queued = std::mem::replace(&mut position.is_queued, true);
        drop(position);
        if !was_queued {
            queue.wait_queue.lock().waiting.push_back(self);
            queue.grant_permit();
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.wait_queue.lock().permits -= 1;
        self.0.grant_permit();
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        // The lock must be free when the permit passes on.
        let position = std::mem::replace(
            &mut *self.0.position.lock(),
            QueuePosition {
                has_ended: true,
                ..QueuePosition::default()
            },
        );
        drop(position);
    }
}

impl<F> Queueable<F> {
    pub(crate) const fn new(future: F) -> Self {
        Self {
            future,
            membership: None,
            rank: None,
        }
    }
}

impl<F: Future> Future for Queueable<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let new = || {
            Membership(Arc::new(Task {
                waker: context.waker().clone(),
                position: Mutex::default(),
            }))
        };
        let Membership(task) = this.membership.get_or_insert_with(new);
        let mut position = task.position.lock();
        let permit = position.permit.take();
        position.is_queued &= permit.is_none();
        let is_scheduled = position
            .scheduled_from
            .is_some_and(|from| from <= Instant::now());
        let scheduled = position.queue.as_ref().filter(|_| is_scheduled).cloned();
        drop(position);
        let waker = Waker::from(Arc::clone(task));
        let poll = || {
            CURRENT.sync_scope(Arc::clone(task), || {
                this.future.poll(&mut Context::from_waker(&waker))
            })
        };
        let Some(queue) = scheduled else {
            return poll();
        };
        ready!(
            queue
                .scheduler
                .poll(&queue.next_round, this.rank, &task.waker, poll)
        )
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::sync::{mpsc, watch};
    use tokio::task::JoinHandle;

    use super::*;
    use crate::wake_scheduler::SLICE;

    const TASKS: usize = 1000;

    /// Starts tasks that wait in `queue` for a change, and then count themselves. Returns when all
    /// of them wait.
    async fn waiting(
        queue: &Arc<WakeQueue>,
        change: &watch::Sender<()>,
        ran: &Arc<AtomicUsize>,
    ) -> Vec<JoinHandle<()>> {
        let (started, mut all_started) = mpsc::channel::<()>(1);
        let start = |_| {
            let queue = Arc::clone(queue);
            let mut change = change.subscribe();
            let ran = Arc::clone(ran);
            let started = started.clone();
            tokio::spawn(Queueable::new(async move {
                queue.join();
                drop(started);
                change.changed().await.unwrap();
                ran.fetch_add(1, Ordering::Relaxed);
            }))
        };
        let tasks = (0..TASKS).map(start).collect();
        drop(started);
        all_started.recv().await;
        tasks
    }

    #[tokio::test]
    async fn another_task_does_not_wait_for_all_woken_tasks_of_a_user() {
        let queue = Arc::default();
        let change = watch::Sender::new(());
        let ran = Arc::default();
        let tasks = waiting(&queue, &change, &ran).await;
        let before = Arc::clone(&ran);
        let other = tokio::spawn(async move {
            change.send_replace(());
            tokio::spawn(async move { before.load(Ordering::Relaxed) })
                .await
                .unwrap()
        });
        assert!(other.await.unwrap() <= PERMITS_MAX);
        futures::future::try_join_all(tasks).await.unwrap();
        assert_eq!(ran.load(Ordering::Relaxed), TASKS);
    }

    #[tokio::test(start_paused = true)]
    async fn only_old_tasks_wait_for_the_work_of_other_users() {
        for (age, has_run) in [(Duration::ZERO, true), (SCHEDULED_AGE, false)] {
            let scheduler = Arc::new(WakeScheduler::default());
            let change = watch::Sender::new(());
            let queue = Arc::new(WakeQueue::new(Arc::clone(&scheduler)));
            let ran = Arc::default();
            let tasks = waiting(&queue, &change, &ran).await;
            tokio::time::advance(age).await;
            scheduler.count(&NextRound::default(), Instant::now(), SLICE);
            change.send_replace(());
            let before = Arc::clone(&ran);
            assert_eq!(
                tokio::spawn(async move { before.load(Ordering::Relaxed) > 0 })
                    .await
                    .unwrap(),
                has_run
            );
            futures::future::try_join_all(tasks).await.unwrap();
            assert_eq!(ran.load(Ordering::Relaxed), TASKS);
        }
    }

    #[tokio::test]
    async fn tasks_that_end_with_a_permit_or_in_the_queue_keep_no_permit() {
        let queue = Arc::default();
        let change = watch::Sender::new(());
        let ran = Arc::default();
        let tasks = waiting(&queue, &change, &ran).await;
        change.send_replace(());
        tasks.iter().step_by(2).for_each(JoinHandle::abort);
        futures::future::join_all(tasks).await;
        assert_eq!(
            (ran.load(Ordering::Relaxed), queue.wait_queue.lock().permits),
            (TASKS / 2, 0)
        );
    }
}

//! Queues woken tasks by tenant, so that one tenant can't monopolize the runtime.
//!
//! A single write can wake tens of thousands of streams and waiters. The runtime runs tasks in FIFO
//! order, so other tenants would be stuck behind all of them. To avoid this, we only hand the
//! runtime a few of each tenant's tasks at a time, and the rest wait in the tenant's queue.
//!
//! When authentication is disabled, all clients count as one tenant. TLS handshakes have their own
//! queues (see `connection/handshakes.rs`).

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};

use admission::WeakMap;
use model::Identity;
use parking_lot::Mutex;
use pin_project_lite::pin_project;

/// The maximum number of a tenant's woken tasks that are handed to the runtime at once.
const PERMITS_MAX: usize = 16;

/// The wake queue of each tenant, across all APIs.
#[derive(Debug, Default)]
pub(crate) struct WakeQueues(WeakMap<String, WakeQueue>);

/// A handle to a runtime task that can join a queue. Clones refer to the same task.
#[derive(Clone, Debug, Default)]
pub(crate) struct Task(Arc<TaskState>);

/// One tenant's queue of woken tasks.
#[derive(Debug, Default)]
pub(crate) struct WakeQueue {
    wait_queue: Mutex<WaitQueue>,
}

#[derive(Debug, Default)]
struct WaitQueue {
    /// The number of tasks that hold a permit.
    permits: usize,
    waiting: VecDeque<Arc<TaskState>>,
}

/// A runtime task and its position in a queue. Anything that the task waits on gets this as its
/// waker.
#[derive(Debug, Default)]
struct TaskState {
    /// The runtime's real waker for the task, which is set when the task is first polled.
    waker: OnceLock<Waker>,
    position: Mutex<QueuePosition>,
}

#[derive(Debug, Default)]
struct QueuePosition {
    queue: Option<Arc<WakeQueue>>,
    /// Whether the task is either waiting in the queue or holding a permit.
    is_queued: bool,
    permit: Option<Permit>,
    has_ended: bool,
}

/// Allows a task to be polled once. Dropping the permit passes it on to the next task.
#[derive(Debug)]
struct Permit(Arc<WakeQueue>);

/// Removes the task from its queue when the future is dropped.
struct Membership(Arc<TaskState>);

pin_project! {
    /// The top-level future of a task that can [join](Task::join) a queue.
    ///
    /// The runtime always polls a top-level future after it's woken, so the task never sits on a
    /// permit.
    pub(crate) struct Queueable<F> {
        #[pin]
        future: F,
        membership: Membership,
    }
}

impl WakeQueues {
    /// Returns the queue of the caller's tenant.
    pub(crate) fn of(&self, caller: &Identity) -> Arc<WakeQueue> {
        self.0.get_or_create(caller.tenant(), Arc::default)
    }
}

impl Task {
    /// Wraps the task's top-level future. Spawn the result.
    pub(crate) fn run<F>(self, future: F) -> Queueable<F> {
        Queueable {
            future,
            membership: Membership(self.0),
        }
    }

    /// Joins `queue` and waits until the task is polled while holding a permit.
    ///
    /// A permit only lasts for one poll, so a task doesn't hold one while it's waiting for
    /// something else.
    pub(crate) async fn wait_for_permit(&self, queue: &Arc<WakeQueue>) {
        self.join(Arc::clone(queue));
        tokio::task::yield_now().await;
    }

    /// Sends all of the task's later wakeups through `queue`.
    pub(crate) fn join(&self, queue: Arc<WakeQueue>) {
        self.0.position.lock().queue = Some(queue);
    }

    /// Takes the task out of its queue.
    pub(crate) fn leave(&self) {
        self.0.position.lock().queue = None;
    }
}

impl TaskState {
    fn schedule(&self) {
        if let Some(waker) = self.waker.get() {
            waker.wake_by_ref();
        }
    }
}

impl WakeQueue {
    /// Grants a permit to the first waiting task that's still alive, if a permit is free.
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
                return task.schedule();
            }
        }
    }
}

impl Wake for TaskState {
    fn wake(self: Arc<Self>) {
        let mut position = self.position.lock();
        let Some(queue) = position.queue.clone() else {
            drop(position);
            return self.schedule();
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
        // The lock must be released before the permit is passed on.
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

impl<F: Future> Future for Queueable<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let Membership(task) = this.membership;
        task.waker.get_or_init(|| context.waker().clone());
        let mut position = task.position.lock();
        let permit = position.permit.take();
        position.is_queued &= permit.is_none();
        drop(position);
        let waker = Waker::from(Arc::clone(task));
        this.future.poll(&mut Context::from_waker(&waker))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::sync::{mpsc, watch};
    use tokio::task::JoinHandle;

    use super::*;

    const TASKS: usize = 1000;

    /// Spawns tasks that wait in `queue` for a change and then increment `ran`. Returns once
    /// they're all waiting.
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
            let task = Task::default();
            tokio::spawn(task.clone().run(async move {
                task.join(queue);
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
    async fn mass_wakeup_in_one_tenant_does_not_starve_other_tasks() {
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

    #[tokio::test]
    async fn burst_of_new_work_does_not_starve_other_tasks() {
        let queue = Arc::<WakeQueue>::default();
        let ran = Arc::<AtomicUsize>::default();
        let start = |_| {
            let queue = Arc::clone(&queue);
            let ran = Arc::clone(&ran);
            let task = Task::default();
            tokio::spawn(task.clone().run(async move {
                task.wait_for_permit(&queue).await;
                let before = ran.fetch_add(1, Ordering::Relaxed);
                let other = tokio::spawn(async move { ran.load(Ordering::Relaxed) });
                let ran_first = other.await.unwrap() - before;
                assert!(ran_first <= PERMITS_MAX, "{ran_first}");
            }))
        };
        let tasks: Vec<_> = (0..TASKS).map(start).collect();
        futures::future::try_join_all(tasks).await.unwrap();
    }

    #[tokio::test]
    async fn finished_or_canceled_tasks_do_not_leak_permits() {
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

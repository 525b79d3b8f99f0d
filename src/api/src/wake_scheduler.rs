//! A scheduler for the streams and waiting requests of all tenants.
//!
//! One write can wake the tasks of hundreds of tenants. Each tenant has a [pace](crate::Pace), but
//! together they would still occupy the runtime for seconds. So these tasks run in slices. Between
//! two slices, the runtime serves its sockets and its other tasks. The tenants are served
//! round-robin.
//!
//! A task can move its work to another thread. The scheduler runs only a few such tasks at a time,
//! so that the runtime keeps its share of the processors.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout};

/// Duration of the work in one slice, for each worker thread.
pub(crate) const SLICE: Duration = Duration::from_millis(5);

/// Number of tasks that one slice wakes, for each worker thread. A busy worker resumes a task that
/// has yielded after 61 other tasks (tokio's `event_interval`). So with a higher number, the woken
/// tasks would pile up in the runtime.
const WAKES_PER_SLICE: usize = 32;

/// Work of a tenant that counts as one round.
const ROUND_WORK: Duration = Duration::from_micros(100);

/// Duration of a step after which other tasks stop waiting for it.
const LONG_STEP: Duration = Duration::from_millis(200);

/// The scheduler of a member.
#[derive(Debug, Default)]
pub(crate) struct WakeScheduler {
    schedule: Mutex<Schedule>,
    step_ended: Notify,
}

#[derive(Debug, Default)]
struct Schedule {
    /// Duration of the work in this slice, divided by the number of worker threads.
    work: Duration,
    /// The start of each step that runs.
    running: Vec<Instant>,
    waiting: BTreeMap<Rank, Waker>,
    /// The latest round in which a task ran, and the number of the last arrival.
    now: Rank,
    is_dispatching: bool,
}

/// The position of a task in the schedule. A tenant has at most one task in each round, and skips
/// rounds after long steps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    round: u64,
    arrival: u64,
}

/// The round of the next task of a tenant. It changes only while the schedule is locked.
#[derive(Debug, Default)]
pub(crate) struct NextRound(AtomicU64);

impl NextRound {
    /// Takes `count` rounds from `now` on, and returns the first one.
    fn take(&self, now: Rank, count: u64) -> u64 {
        let first = self.0.load(Ordering::Relaxed).max(now.round);
        self.0.store(first + count, Ordering::Relaxed);
        first
    }
}

impl Schedule {
    /// Whether each worker thread has a step, and one more step runs beside them.
    fn is_occupied(&mut self, now: Instant) -> bool {
        self.running.retain(|begun| *begun + LONG_STEP > now);
        self.running.len() > workers()
    }
}

impl WakeScheduler {
    /// Runs one step of a task, if the task is next and the slice has time left. Otherwise, the
    /// scheduler wakes the task in a later slice. The task keeps its `rank` until it runs.
    pub(crate) fn poll<T>(
        self: &Arc<Self>,
        tenant: &NextRound,
        rank: &mut Option<Rank>,
        waker: &Waker,
        step: impl FnOnce() -> T,
    ) -> Poll<T> {
        let begun = Instant::now();
        let mut schedule = self.schedule.lock();
        let is_next = rank.map_or(schedule.waiting.is_empty(), |rank| {
            !schedule.waiting.contains_key(&rank)
        });
        if !is_next || schedule.work >= SLICE || schedule.is_occupied(begun) {
            let rank = *rank.get_or_insert_with(|| {
                schedule.now.arrival += 1;
                Rank {
                    round: tenant.take(schedule.now, 1),
                    ..schedule.now
                }
            });
            schedule.waiting.insert(rank, waker.clone());
            let was_dispatching = std::mem::replace(&mut schedule.is_dispatching, true);
            drop(schedule);
            if !was_dispatching {
                tokio::spawn(Arc::clone(self).dispatch());
            }
            return Poll::Pending;
        }
        schedule.now.round = schedule
            .now
            .round
            .max(rank.take().unwrap_or_default().round);
        schedule.running.push(begun);
        drop(schedule);
        let output = step();
        self.count(tenant, begun, begun.elapsed());
        Poll::Ready(output)
    }

    /// Ends the step that started at `begun`, and adds its work.
    pub(crate) fn count(&self, tenant: &NextRound, begun: Instant, work: Duration) {
        let mut schedule = self.schedule.lock();
        schedule.work += work / u32::try_from(workers()).unwrap_or(u32::MAX);
        if let Some(at) = schedule.running.iter().position(|other| *other == begun) {
            schedule.running.swap_remove(at);
        }
        if schedule.is_dispatching {
            tenant.take(
                schedule.now,
                u64::try_from(work.as_micros() / ROUND_WORK.as_micros()).unwrap_or(0),
            );
            drop(schedule);
            self.step_ended.notify_one();
        }
    }

    /// Begins new slices until no task waits.
    async fn dispatch(self: Arc<Self>) {
        loop {
            while self.schedule.lock().is_occupied(Instant::now()) {
                _ = timeout(LONG_STEP, self.step_ended.notified()).await;
            }
            // The runtime polls its sockets and timers before it resumes this task.
            yield_now().await;
            let mut schedule = self.schedule.lock();
            schedule.work = Duration::ZERO;
            let first = std::iter::from_fn(|| schedule.waiting.pop_first());
            let woken: Vec<_> = first.take(WAKES_PER_SLICE * workers()).collect();
            if woken.is_empty() {
                schedule.is_dispatching = false;
                return;
            }
            drop(schedule);
            woken.into_iter().for_each(|(_, waker)| waker.wake());
            // The runtime runs the last woken task first. This empty task takes that position, so
            // the others keep their order.
            tokio::spawn(async {});
        }
    }
}

fn workers() -> usize {
    Handle::current().metrics().num_workers()
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures::future::try_join_all;

    use super::*;

    /// The order in which tasks of these tenants run, if each needs a whole slice. Each starts
    /// another task, which appears as `None`.
    async fn order_of(tenants: impl IntoIterator<Item = usize>) -> Vec<Option<usize>> {
        let scheduler = Arc::new(WakeScheduler::default());
        let order = Arc::new(Mutex::new(Vec::new()));
        let mut rounds = BTreeMap::<_, Arc<NextRound>>::new();
        let tasks = tenants.into_iter().map(|tenant| {
            let scheduler = Arc::clone(&scheduler);
            let order = Arc::clone(&order);
            let round = Arc::clone(rounds.entry(tenant).or_default());
            let mut rank = None;
            tokio::spawn(async move {
                let step = || scheduler.count(&round, Instant::now(), SLICE);
                poll_fn(|context| scheduler.poll(&round, &mut rank, context.waker(), step)).await;
                order.lock().push(Some(tenant));
                tokio::spawn(async move { order.lock().push(None) })
                    .await
                    .unwrap();
            })
        });
        try_join_all(tasks).await.unwrap();
        order.lock().clone()
    }

    #[tokio::test(start_paused = true)]
    async fn other_tasks_run_between_the_slices_of_many_tenants() {
        let order = order_of(0..20).await;
        assert_eq!(
            order,
            (0..20)
                .flat_map(|tenant| [Some(tenant), None])
                .collect::<Vec<_>>()
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_tenant_does_not_wait_for_all_tasks_of_another_one() {
        let order: Vec<_> = order_of([0; 20].into_iter().chain([1]))
            .await
            .into_iter()
            .flatten()
            .collect();
        assert_eq!((&order[..3], order.len()), (&[0, 0, 1][..], 21));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_worker_thread_runs_the_task_with_the_lowest_rank_first() {
        let order = tokio::spawn(order_of(0..10)).await.unwrap();
        // The last new task runs before the others arrive.
        assert_eq!(
            order.into_iter().flatten().take(2).collect::<Vec<_>>(),
            [9, 0]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_waits_for_running_steps_until_they_are_long() {
        let scheduler = Arc::new(WakeScheduler::default());
        let begun = Instant::now();
        let round = NextRound::default();
        let mut rank = None;
        scheduler.schedule.lock().running = vec![begun; workers() + 1];
        poll_fn(|context| scheduler.poll(&round, &mut rank, context.waker(), || ())).await;
        assert_eq!(begun.elapsed(), LONG_STEP);
    }
}

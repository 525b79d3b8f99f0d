//! Threads for jobs whose size a client decides, such as the check of a JSON schema.
//!
//! One job of each namespace runs at a time, and few jobs run in total. So a busy namespace delays
//! another one by one job at most, and requests without a job are not delayed.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use node::in_own_task;
use parking_lot::Mutex;
use recipes::names::Namespace;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::problem::{Kind, Problem};

/// Longest duration of a job, and longest wait for a permit.
pub(crate) const TIME_MAX: Duration = Duration::from_secs(10);

/// Maximum number of jobs that run at a time.
const AT_WORK_MAX: usize = 2;

/// Maximum number of jobs of one namespace, running and waiting. Each one keeps its request in
/// memory.
const OF_NAMESPACE_MAX: usize = 32;

/// Delay before the next try of a refused job.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Threads for jobs, shared fairly by namespaces.
#[derive(Debug)]
pub(crate) struct JobPool {
    at_work: Arc<Semaphore>,
    /// One permit for each namespace with jobs. Each job holds a reference, so that unused entries
    /// can be found.
    turns: Mutex<HashMap<String, Arc<Semaphore>>>,
}

impl Default for JobPool {
    fn default() -> Self {
        Self {
            at_work: Arc::new(Semaphore::new(AT_WORK_MAX)),
            turns: Mutex::default(),
        }
    }
}

impl JobPool {
    /// Runs a job for a namespace.
    ///
    /// # Errors
    ///
    /// The namespace has too many jobs, or the job timed out or panicked. A job that has started
    /// keeps running after the timeout. The caller returns the problem to the client.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        namespace: &Namespace,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let own = self.turn_of(namespace)?;
        let all = Arc::clone(&self.at_work);
        in_own_task(async move {
            let late = |_| Problem::new(Kind::DeadlineExceeded, "the check took too long");
            let turn = timeout(TIME_MAX, async {
                (own.acquire_owned().await, all.acquire_owned().await)
            });
            let turn = turn.await.map_err(late)?;
            let working = spawn_blocking(move || {
                let done = work();
                // The job continues when its client disconnects, so it keeps its permit until it
                // ends.
                drop(turn);
                done
            });
            let failed = |_| Problem::new(Kind::Internal, "the check ended early");
            timeout(TIME_MAX, working)
                .await
                .map_err(late)?
                .map_err(failed)
        })
        .await
    }

    fn turn_of(&self, namespace: &Namespace) -> Result<Arc<Semaphore>, Problem> {
        let mut turns = self.turns.lock();
        turns.retain(|_, turn| Arc::strong_count(turn) > 1);
        let turn = turns
            .entry(namespace.as_str().to_owned())
            .or_insert_with(|| Arc::new(Semaphore::new(1)));
        if Arc::strong_count(turn) > OF_NAMESPACE_MAX {
            let detail =
                format!("{OF_NAMESPACE_MAX} checks of this namespace are waiting; try again later");
            return Err(Problem::new(Kind::TooManyRequests, detail).retry_after(RETRY_AFTER));
        }
        Ok(Arc::clone(turn))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn namespace(name: &str) -> Namespace {
        Namespace::parse(name).unwrap()
    }

    #[tokio::test]
    async fn a_request_that_nobody_polls_keeps_no_permit() {
        let jobs = JobPool::default();
        let own = namespace("own");
        let all = jobs
            .at_work
            .acquire_many(u32::try_from(AT_WORK_MAX).unwrap())
            .await
            .unwrap();
        let mut unpolled = Box::pin(jobs.run(&own, || ()));
        assert!(futures::FutureExt::now_or_never(&mut unpolled).is_none());
        drop(all);
        jobs.run(&own, || ()).await.unwrap();
        unpolled.await.unwrap();
    }

    #[tokio::test]
    async fn a_namespace_with_much_work_keeps_others_waiting_for_one_piece_of_it() {
        let jobs = JobPool::default();
        let greedy = namespace("greedy");
        let other = namespace("other");
        let (end, ended) = mpsc::channel::<()>();
        let first = jobs.run(&greedy, move || ended.recv().is_err());
        let more =
            futures::future::join_all((1..OF_NAMESPACE_MAX).map(|_| jobs.run(&greedy, || true)));
        let others = async {
            // All jobs of the first namespace are waiting by now: `join!` polls them first.
            assert!(jobs.run(&other, || true).await.unwrap());
            let refused = jobs.run(&greedy, || true).await.unwrap_err();
            assert_eq!(refused.kind(), Kind::TooManyRequests);
            drop(end);
        };
        let (first, more, ()) = futures::join!(first, more, others);
        assert!(first.unwrap() && more.into_iter().all(Result::unwrap));
        jobs.run(&other, || ()).await.unwrap();
        assert_eq!(
            jobs.turns.lock().len(),
            1,
            "the entry of a namespace without jobs is removed"
        );
    }
}

//! Leases of a member whose wall clock is wrong.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use model::{Identity, LeaseId};
use tokio::time::{Instant, sleep};

use crate::testing;

const DAY_MS: u64 = 24 * 3600 * 1000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn k33_a_clock_that_jumps_by_days_ends_no_lease_and_keeps_none() {
    let directory = tempfile::tempdir().unwrap();
    let clock = Arc::new(AtomicU64::new(100 * DAY_MS));
    let shown = Arc::clone(&clock);
    let node = testing::start_by(Arc::new(move || shown.load(Ordering::Relaxed)), directory.path()).await;
    let handle = node.handle();
    for (id, day) in [(1, 102), (3, 98)] {
        let (long, short) = (LeaseId::new(id), LeaseId::new(id + 1));
        let granted = Instant::now();
        handle.leases().grant(Identity::default(), long, 3600).await.unwrap();
        let (.., ttl) = handle.leases().grant(Identity::default(), short, 1).await.unwrap();
        clock.store(day * DAY_MS, Ordering::Relaxed);
        assert_eq!(handle.leases().keep_alive_for(&Identity::default(), long).await, Ok(Some(3600)));
        while handle.leases().info(short).is_some() {
            assert!(granted.elapsed() < Duration::from_secs(20), "the lease lives on after day {day}");
            sleep(Duration::from_millis(5)).await;
        }
        let lived = granted.elapsed();
        assert!(lived >= Duration::from_secs(ttl.unsigned_abs()), "the lease ended after {lived:?}");
        assert!(handle.leases().info(long).is_some(), "the lease ended with day {day}");
    }
    drop(handle);
    node.stop().await.unwrap();
}

//! Times different kinds of requests, one at a time, on a store like a large Kubernetes cluster's.
//!
//! The throughput scenarios only send small, cheap requests. This trial catches the ones whose cost
//! depends on the size of the store or its history, such as paging through an old revision.

mod store;

use std::time::{Duration, Instant};

use proto::etcdserverpb::range_request::SortTarget;

use self::store::{Paging, Store};
use super::plan::Plan;
use crate::sample::{Failure, Metric, Sample};
use crate::servers::{Programs, Server, ServerKind, Storage};

/// The members count as idle once they use less than a tenth of a core for this long.
const IDLE_WINDOW: Duration = Duration::from_millis(500);
/// If they're still busy after this long, we start measuring anyway.
const SETTLE_LIMIT: Duration = Duration::from_secs(30);

/// The shapes that run in every round.
const REPEATED: &[Shape] = &[
    Shape::Gets,
    Shape::OldGets,
    Shape::Count,
    Shape::OldCount,
    Shape::FirstKey,
    Shape::FirstPage,
    Shape::Pages(Paging::Unordered),
    Shape::Pages(Paging::Ascending),
    Shape::Pages(Paging::Old),
    Shape::SmallPages,
    Shape::SmallAscendingPages,
    Shape::KeysOnly,
    Shape::LastKey,
    Shape::LastModified,
    Shape::QuietWatcher,
    Shape::QuietWatchers,
    Shape::BusyWatcher,
    Shape::Hash,
];
/// The shapes that run once at the end, because they're slow or they change the store.
const FINAL: &[Shape] = &[
    Shape::Snapshot,
    Shape::Delete,
    Shape::Compact,
    Shape::Restart,
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    Gets,
    OldGets,
    Count,
    OldCount,
    FirstKey,
    FirstPage,
    Pages(Paging),
    SmallPages,
    SmallAscendingPages,
    KeysOnly,
    LastKey,
    LastModified,
    QuietWatcher,
    QuietWatchers,
    BusyWatcher,
    Hash,
    Snapshot,
    Delete,
    Compact,
    Restart,
}

impl Shape {
    fn name_and_description(self) -> (&'static str, &'static str) {
        match self {
            Self::Gets => ("gets", "Get 100 random keys, one by one"),
            Self::OldGets => ("gets-old", "Get 100 random keys at an old revision"),
            Self::Count => ("count", "Count all keys"),
            Self::OldCount => ("count-old", "Count all keys at an old revision"),
            Self::FirstKey => ("first-key", "Get the first key of a prefix"),
            Self::FirstPage => ("first-page", "Get the first page of 500 keys"),
            Self::Pages(Paging::Unordered) => ("pages", "List all keys in pages of 500"),
            Self::Pages(Paging::Ascending) => (
                "pages-ascending",
                "List all pages in explicit ascending order",
            ),
            Self::Pages(Paging::Old) => ("pages-old", "List all pages at an old revision"),
            Self::SmallPages => ("small-pages", "List the first 100 pages of 10 keys"),
            Self::SmallAscendingPages => (
                "small-pages-ascending",
                "List 100 pages of 10 in explicit ascending order",
            ),
            Self::KeysOnly => ("keys-only", "List all keys without their values"),
            Self::LastKey => ("last-key", "Get the last key of a prefix"),
            Self::LastModified => ("last-modified", "Get the most recently modified key"),
            Self::QuietWatcher => ("quiet-watcher", "Resume a watcher that missed one event"),
            Self::QuietWatchers => (
                "quiet-watchers",
                "Resume 200 watchers that each missed one event",
            ),
            Self::BusyWatcher => (
                "busy-watcher",
                "Resume a watcher that missed every overwrite",
            ),
            Self::Hash => ("hash", "Hash the store"),
            Self::Snapshot => ("snapshot", "Download a snapshot"),
            Self::Delete => ("delete", "Delete 1% of the keys in one request"),
            Self::Compact => ("compact", "Compact all history"),
            Self::Restart => ("restart", "Kill all members and restart them"),
        }
    }
}

/// Returns the number of results in a trial.
pub(crate) fn steps(rounds: usize) -> usize {
    REPEATED.len() * rounds + FINAL.len()
}

/// Runs the trial on a new cluster with `keys` keys, calling `report` with the name, description,
/// and result of each request.
///
/// # Errors
///
/// Fails if the cluster can't be started or filled. Any later failure becomes the result of the
/// shape that caused it.
pub(crate) async fn run(
    kind: ServerKind,
    programs: &Programs,
    plan: &Plan,
    keys: usize,
    rounds: usize,
    mut report: impl FnMut(&str, &'static str, Result<Sample, Failure>),
) -> Result<(), Failure> {
    let mut server = Server::start(kind, programs, Storage::Shared).await?;
    server.enable_auth().await?;
    let leader = server.leader().await?;
    let mut store = Store::fill(&server, leader, keys, plan.seed).await?;
    settle(&server).await?;
    let passes = std::iter::repeat_n(REPEATED, rounds).chain([FINAL]);
    for shapes in passes {
        for &shape in shapes {
            let (name, about) = shape.name_and_description();
            report(
                name,
                about,
                measure(shape, &mut store, &mut server, leader).await,
            );
        }
        // Keep the server from reusing a count that it computed in this round.
        store.old += 1;
    }
    Ok(())
}

/// Waits for the flushes and merges that follow the fill, so they aren't charged to a request.
async fn settle(server: &Server) -> Result<(), Failure> {
    let begun = Instant::now();
    while begun.elapsed() < SETTLE_LIMIT {
        let before = server.usage()?.cpu;
        tokio::time::sleep(IDLE_WINDOW).await;
        if server.usage()?.cpu - before < IDLE_WINDOW / 10 {
            break;
        }
    }
    Ok(())
}

async fn measure(
    shape: Shape,
    store: &mut Store,
    server: &mut Server,
    member: usize,
) -> Result<Sample, Failure> {
    store.advance().await?;
    let cpu_before = server.usage_of(member)?.cpu;
    let begun = Instant::now();
    send(shape, store, server).await?;
    let mut sample = Sample::default();
    sample.set(Metric::Elapsed, begun.elapsed().as_secs_f64() * 1e6);
    // A restart resets the CPU clock.
    if shape != Shape::Restart {
        let cpu = server.usage_of(member)?.cpu - cpu_before;
        sample.set(Metric::MemberCpu, cpu.as_secs_f64() * 1e6);
    }
    Ok(sample)
}

async fn send(shape: Shape, store: &mut Store, server: &mut Server) -> Result<(), Failure> {
    match shape {
        Shape::Gets => store.gets(0).await,
        Shape::OldGets => store.gets(store.old).await,
        Shape::Count => store.count(0).await,
        Shape::OldCount => store.count(store.old).await,
        Shape::FirstKey => store.pages(Paging::Unordered, 1, 1).await,
        Shape::FirstPage => store.pages(Paging::Unordered, 500, 1).await,
        Shape::Pages(paging) => store.pages(paging, 500, usize::MAX).await,
        Shape::SmallPages => store.pages(Paging::Unordered, 10, 100).await,
        Shape::SmallAscendingPages => store.pages(Paging::Ascending, 10, 100).await,
        Shape::KeysOnly => store.keys_only().await,
        Shape::LastKey => store.last_by(SortTarget::Key).await,
        Shape::LastModified => store.last_by(SortTarget::Mod).await,
        Shape::QuietWatcher => store.resume_quiet_watchers(1).await,
        Shape::QuietWatchers => store.resume_quiet_watchers(200).await,
        Shape::BusyWatcher => store.resume_busy_watcher().await,
        Shape::Hash => store.hash().await,
        Shape::Snapshot => store.snapshot().await,
        Shape::Delete => store.delete_one_percent().await,
        Shape::Compact => store.compact().await,
        Shape::Restart => {
            if server.programs().graceful_stop {
                server.stop().await;
            } else {
                server.kill();
            }
            server.restart().await.map(drop)
        }
    }
}

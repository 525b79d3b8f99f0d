//! Counts the messages of all queues for the metrics.
//!
//! A task counts after each request for the numbers, so writes and members without monitoring pay
//! nothing. The numbers name no queue, because anyone may read the metrics.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::block_in_place;
use model::Revision;
use node::privileged::{count_keys, read_folder};
use node::{Entry, FolderRequest};
use recipes::queue::DEAD_SUFFIX;
use state::{ReadError, Reader};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use crate::metrics::{Metrics, QueueCounts};

/// Maximum number of namespaces, and of queues of one namespace, that are counted.
const FOLDERS_MAX: usize = 1000;

/// Number of queues after which no further namespace is counted.
const QUEUES_MAX: usize = 10_000;

/// The pause after a count is this many times its duration, within the two bounds below.
const PAUSE_FACTOR: u32 = 100;
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(15);

/// The task.
pub(crate) async fn run(reader: Reader, metrics: Arc<Metrics>) {
    let census = &metrics.queues;
    loop {
        census.requested.notified().await;
        let begun = Instant::now();
        match count(&reader).await {
            Ok(counts) => _ = census.counts.send_replace(counts),
            Err(error) => tracing::debug!(%error, "could not count the messages of queues"),
        }
        sleep((begun.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

async fn count(reader: &Reader) -> Result<QueueCounts, ReadError> {
    let dead_ending = format!("{DEAD_SUFFIX}/");
    let mut counts = QueueCounts::default();
    let mut queues = 0;
    for namespace in block_in_place(|| folders_below(reader, "/".into()))? {
        block_in_place(|| {
            for queue in folders_below(reader, [&namespace[..], b"queues/"].concat().into())? {
                let is_dead = queue.ends_with(dead_ending.as_bytes());
                let length = count_keys(reader, queue, Revision::ZERO)?.unsigned_abs();
                if is_dead {
                    counts.dead_letters += length;
                } else {
                    counts.messages += length;
                    counts.longest = counts.longest.max(length);
                }
                queues += 1;
            }
            Ok::<_, ReadError>(())
        })?;
        if queues >= QUEUES_MAX {
            break;
        }
        yield_now().await;
    }
    Ok(counts)
}

fn folders_below(reader: &Reader, prefix: Bytes) -> Result<Vec<Bytes>, ReadError> {
    let request = FolderRequest {
        prefix,
        delimiter: "/".into(),
        limit: FOLDERS_MAX,
        names_only: true,
        ..FolderRequest::default()
    };
    let entries = read_folder(reader, &request, FOLDERS_MAX, |_| true)?.entries;
    let folders = entries.into_iter().filter_map(|entry| match entry {
        Entry::Folder { prefix, .. } => Some(prefix),
        Entry::Key(_) => None,
    });
    Ok(folders.collect())
}

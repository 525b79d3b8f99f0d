//! The oldest keys of a wait queue, for a stream that needs them after each revision.
//!
//! New keys are younger than all others. So the front of a wait queue changes only when one of its
//! keys goes, and a reserve of further keys makes the search through all keys rare.

use bytes::Bytes;
use coordination::Keys;
use model::{KeyValue, Revision};

use crate::rendering::render;

/// Number of keys in the wait queue for each key in the reserve. So a deletion causes this many
/// steps of a search on average.
const KEYS_PER_RESERVE: usize = 64;

/// Number of bytes whose rendering takes as long as the search takes for one key.
const KEY_BYTES: usize = 16;

/// The front of one line.
#[derive(Debug, Default)]
pub(crate) struct WaitQueueFront {
    /// Create revisions and names of the oldest keys, the oldest last. Some of them may be gone.
    oldest: Vec<(Revision, Bytes)>,
}

impl WaitQueueFront {
    /// The `count` oldest keys in the order of the wait queue. The revision of `keys` must not fall
    /// between calls.
    pub(crate) fn first<'k>(&mut self, keys: &'k Keys, count: usize) -> Vec<&'k KeyValue> {
        let count = count.min(keys.len());
        let mut front = Vec::with_capacity(count);
        while front.len() < count {
            let Some((created, key)) = self.oldest.pop() else {
                front = render(keys.len() * KEY_BYTES, || {
                    search(keys, count + keys.len() / KEYS_PER_RESERVE)
                });
                break;
            };
            front.extend(keys.get(&key).filter(|kv| kv.create_revision == created));
        }
        self.oldest.extend(
            front
                .iter()
                .rev()
                .map(|kv| (kv.create_revision, kv.key.clone())),
        );
        front.truncate(count);
        front
    }
}

/// Searches all keys for the `count` oldest.
fn search(keys: &Keys, count: usize) -> Vec<&KeyValue> {
    // The keys come in byte order, so their numbers decide between those of one revision.
    let mut wait_queue: Vec<_> = keys
        .iter()
        .enumerate()
        .map(|(nth, kv)| ((kv.create_revision, nth), kv))
        .collect();
    if count < wait_queue.len() {
        wait_queue.select_nth_unstable_by_key(count, |(position, _)| *position);
        wait_queue.truncate(count);
    }
    wait_queue.sort_unstable_by_key(|(position, _)| *position);
    wait_queue.into_iter().map(|(_, kv)| kv).collect()
}

//! Limit on the memory of events that were read from the history. Each scan makes a new copy of
//! them, which stays until the streams have sent it.
//!
//! The streams of a reader share the limit. At the limit, their watchers wait for the next scan. So
//! no stream ends, and no event is skipped.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::mem;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::reader_id::ReaderId;

/// Size in bytes from which on a reader gets no further events from the history.
const BYTES_MAX: usize = if cfg!(test) {
    100_000
} else {
    256 * 1024 * 1024
};

/// A stream that gets events from the history.
pub(crate) trait ScanningStream: Debug + Send + Sync {
    /// Its reader; `None` if it has no limit.
    fn reader(&self) -> Option<ReaderId>;

    /// Lets the hub continue its scans.
    fn resume(self: Arc<Self>);
}

/// The readers that hold scanned events. Cheap to clone; all clones count together.
#[derive(Clone, Debug, Default)]
pub(crate) struct ScannedMemory(Arc<Mutex<BTreeMap<ReaderId, Held>>>);

#[derive(Debug, Default)]
struct Held {
    bytes: usize,
    /// Streams that wait until the reader is below its limit, by their address in memory.
    waiting: BTreeMap<usize, Weak<dyn ScanningStream>>,
}

/// The bytes of one scan for one reader. They count until all its messages are dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    memory: ScannedMemory,
    reader: ReaderId,
    bytes: usize,
}

impl ScannedMemory {
    /// Whether the reader of a stream is below its limit. If not, the stream will wake the hub when
    /// it is.
    pub(crate) fn has_capacity_for(&self, queue: &Arc<impl ScanningStream + 'static>) -> bool {
        let Some(reader) = queue.reader() else {
            return true;
        };
        let mut readers = self.0.lock();
        let Some(held) = readers
            .get_mut(&reader)
            .filter(|held| held.bytes >= BYTES_MAX)
        else {
            return true;
        };
        let waiting = Arc::downgrade(queue);
        let is_new = held
            .waiting
            .insert(Arc::as_ptr(queue).addr(), waiting)
            .is_none();
        if is_new && held.waiting.len().is_power_of_two() {
            held.waiting.retain(|_, queue| queue.strong_count() > 0);
        }
        false
    }

    /// Counts any number of bytes for a reader, unless it is at its limit already.
    pub(crate) fn charge(&self, reader: &ReaderId, bytes: usize) -> Option<Arc<Charge>> {
        let mut readers = self.0.lock();
        let held = readers.entry(reader.clone()).or_default();
        if held.bytes >= BYTES_MAX {
            return None;
        }
        held.bytes += bytes;
        Some(Arc::new(Charge {
            memory: self.clone(),
            reader: reader.clone(),
            bytes,
        }))
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let waiting = {
            let mut readers = self.memory.0.lock();
            let Some(held) = readers.get_mut(&self.reader) else {
                return;
            };
            held.bytes -= self.bytes;
            if held.bytes >= BYTES_MAX {
                return;
            }
            let waiting = mem::take(&mut held.waiting);
            if held.bytes == 0 {
                readers.remove(&self.reader);
            }
            waiting
        };
        waiting
            .values()
            .filter_map(Weak::upgrade)
            .for_each(ScanningStream::resume);
    }
}

/// Messages are equal if their events are.
impl PartialEq for Charge {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Charge {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::WatchRequest;
    use crate::testing::{Harness, TestStore, events, now, revision, single};

    #[test]
    fn a_reader_gets_no_more_history_until_it_has_read() {
        let store = Arc::<TestStore>::default();
        let large = "v".repeat(BYTES_MAX);
        store.write(&[("a", Some(large.as_str()))]);
        let mut harness = Harness::new(&store, 100);
        let [unread, waiting, other] = ["slow", "slow", "other"].map(|reader| {
            let stream = harness.handle.open_stream(8);
            stream.set_reader(ReaderId::of_user(reader));
            now(stream.create(WatchRequest::new(single("a")).starting_at(revision(2)))).unwrap();
            harness.settle();
            stream
        });
        assert_eq!(events(&harness.received(&waiting)).len(), 0);
        assert_eq!(events(&harness.received(&other)).len(), 1);
        drop(unread);
        assert_eq!(events(&harness.received(&waiting)).len(), 1);
    }
}

//! Log matching: entries with the same term and index have the same bytes and the same predecessor,
//! on all disks and in all messages. So two logs with a common entry are equal up to this entry.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::ClusterId;
use parking_lot::Mutex;
use proto::quoratepb::AppendRequest;

use crate::cluster::Cluster;
use crate::disk::LogImage;
use crate::message::{Message, MessageObserver};
use crate::network::NodeIndex;
use crate::trace::{Trace, violation};

/// Identity of an entry: its log, term and index. Entries on disks belong to the log of a cluster.
/// Entries in messages are a log of their own, because their payload has a different encoding.
type Id = (Log, u64, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Log {
    Wire,
    Of(ClusterId),
}

/// All entries that were ever seen.
pub(crate) struct Entries {
    trace: Trace,
    seen: BTreeMap<Id, Entry>,
    /// The last read content of each disk.
    read: BTreeMap<NodeIndex, Arc<LogImage>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    bytes: u32,
    /// The term of the previous entry, if it is known.
    before: Option<u64>,
    /// The member on which it was first seen.
    first: NodeIndex,
}

/// Records the entries in the messages of leaders.
pub(crate) struct EntryObserver(pub(crate) Arc<Mutex<Entries>>);

impl MessageObserver for EntryObserver {
    fn sent(&mut self, from: NodeIndex, _to: NodeIndex, message: &Message<'_>) {
        if let Message::Append(request) = message {
            self.0.lock().record_request(from, request);
        }
    }
}

impl Entries {
    pub(crate) fn new(trace: Trace) -> Self {
        Self {
            trace,
            seen: BTreeMap::new(),
            read: BTreeMap::new(),
        }
    }

    fn record_request(&mut self, from: NodeIndex, request: &AppendRequest) {
        let mut before = request.prev_log_id.as_ref().map(|id| id.term);
        for entry in &request.entries {
            let Some(id) = &entry.log_id else { continue };
            self.record(from, (Log::Wire, id.term, id.index), &entry.payload, before);
            before = Some(id.term);
        }
    }

    /// Checks the written entries of every log.
    pub(crate) fn read(&mut self, cluster: &Cluster) {
        for (node, disk) in cluster.disks() {
            let Some(image) = disk.written() else {
                continue;
            };
            let read = self.read.insert(node, Arc::clone(&image));
            if read.as_ref().is_some_and(|read| Arc::ptr_eq(read, &image)) {
                continue;
            }
            let mut before = image.purged.map(|id| id.term);
            for entry in &image.entries {
                // Entries that were compared before are skipped.
                if read.as_ref().and_then(|read| read.entry(entry.index)) != Some((before, entry)) {
                    self.record(
                        node,
                        (Log::Of(image.owner.cluster), entry.term, entry.index),
                        &entry.payload,
                        before,
                    );
                }
                before = Some(entry.term);
            }
        }
    }

    fn record(&mut self, node: NodeIndex, id: Id, payload: &[u8], before: Option<u64>) {
        let bytes = payload.iter().fold(1_u32, |hash, byte| {
            (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
        });
        let known = self.seen.entry(id).or_insert(Entry {
            bytes,
            before,
            first: node,
        });
        if known.bytes != bytes
            || (known.before.is_some() && before.is_some() && known.before != before)
        {
            let first = known.first;
            violation!(
                self.trace,
                "log matching",
                "{node} has another entry {id:?} than {first}"
            );
        }
        known.before = known.before.or(before);
    }
}

//! The keys and the history of a state as events by revision, for another store. It is the reverse
//! of [`crate::Rebuild`].

use std::path::Path;

use bytes::Bytes;
use model::{Event, EventKind, Revision};

use crate::Fault;
use crate::format::{self, HistoryKey, Position};
use crate::snapshot::chunk::Decoder;
use crate::snapshot::sorter::Sorter;

/// Collects the events of a state from its chunks, in bounded memory.
#[derive(Debug)]
pub struct EventDump {
    decoder: Decoder,
    compact_revision: Revision,
    events: Sorter,
}

impl EventDump {
    /// Begins with the compact revision from the state's [`crate::SnapshotSummary`]. The disk of
    /// the folder `scratch` needs space for all events.
    ///
    /// # Errors
    ///
    /// [`Fault::Storage`]: the folder is not writable.
    pub fn new(compact_revision: Revision, scratch: &Path) -> Result<Self, Fault> {
        Ok(Self {
            decoder: Decoder::default(),
            compact_revision,
            events: Sorter::new(scratch)?,
        })
    }

    /// Adds the next chunk.
    ///
    /// # Errors
    ///
    /// The chunk is damaged, or the disk fails. Abandon the dump.
    pub fn read(&mut self, chunk: &[u8]) -> Result<(), Fault> {
        self.decoder.feed(chunk)?;
        while let Some((key, record)) = self.decoder.next()? {
            if format::is_current(&key) {
                self.add_version(format::key_of_current(key), record)?;
            } else if format::is_history(&key) {
                let key = HistoryKey::decode(&key)?;
                if key.successor > self.compact_revision {
                    self.add_version(key.key(), record)?;
                }
            } else if key.starts_with(format::LOG_START)
                && format::decode_log_key(&key)?.revision >= self.compact_revision
            {
                self.events.push(&key, &record)?;
            }
        }
        Ok(())
    }

    /// Adds a put for a readable version whose own event was compacted.
    fn add_version(&mut self, key: Bytes, record: Bytes) -> Result<(), Fault> {
        let kv = format::decode_version(key, record)?;
        let revision = kv.mod_revision;
        if revision >= self.compact_revision {
            return Ok(());
        }
        let event = Event {
            kind: EventKind::Put,
            kv,
            previous: None,
        };
        let key = format::log_key(Position { revision, sub: 0 });
        self.events.push(&key, &format::event_record(&event))
    }

    /// Returns the events in order. Before the compact revision, there are only the puts of the
    /// versions that lived at it.
    ///
    /// # Errors
    ///
    /// Chunks are missing, or the disk fails. Abandon the dump.
    pub fn finish(self) -> Result<impl Iterator<Item = Result<Event, Fault>>, Fault> {
        self.decoder.finish()?;
        let mut events = self.events.finish()?;
        let records = std::iter::from_fn(move || events.next().transpose());
        Ok(records.map(|record| {
            let (key, record) = record?;
            format::decode_event(format::decode_log_key(&key)?.revision, record)
        }))
    }
}

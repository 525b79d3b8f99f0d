//! Converts the state in a backup of format 8, which builds wrote shortly before Quorate 0.1.
//!
//! The file and its chunks are laid out as they are today. These records differ:
//!
//! - The magic record names store format 4.
//! - A service token has no `keys`, and a lease's owner ends with other hashes (see `tokens.rs`).
//! - A rollout has a list of steps instead of two stages. So do its timers, and the stored response
//!   to an abort or a promotion (see `rollouts.rs`).
//! - Some keys and fields belong to features that no longer exist. We restore them unchanged, and
//!   list them in warnings (see `leftovers.rs`).
//!
//! A conversion takes two passes, because a record can depend on later ones. [`Format8Check`]
//! validates the state and works out which records to replace, and [`Format8Converter`] replaces
//! them. A converted key keeps its revision, and its superseded versions keep their old values.

mod leftovers;
mod rollouts;
mod tokens;

use std::collections::BTreeMap;

use bytes::Bytes;
use model::{Change, Event, EventKind, KeyValue};

use self::leftovers::Leftovers;
use self::rollouts::Rollouts;
use self::tokens::Tokens;
use crate::history_bytes::version_bytes;
use crate::snapshot::chunk::{Decoder, Encoder};
use crate::snapshot::resident::{Resident, ResidentLoader};
use crate::snapshot::verify::SnapshotSummary;
use crate::{DataSize, Fault, Options, format};

const OLD_MAGIC: &[u8] = b"quorate\x04";

/// Validates the state in a format 8 backup, and plans its conversion.
#[derive(Debug, Default)]
pub struct Format8Check {
    decoder: Decoder,
    loader: ResidentLoader,
    tokens: Tokens,
    rollouts: Rollouts,
    leftovers: Leftovers,
    conversion: Format8Conversion,
}

/// The changes that bring one format 8 state up to date.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Format8Conversion {
    /// The records to replace or drop, by stored key.
    records: BTreeMap<Bytes, Option<Bytes>>,
    /// The converted versions of live keys, by user key.
    versions: BTreeMap<Bytes, KeyValue>,
    warnings: Vec<String>,
}

/// Applies a [`Format8Conversion`] to the chunks that it was planned for.
#[derive(Debug)]
pub struct Format8Converter<'a> {
    conversion: &'a Format8Conversion,
    decoder: Decoder,
    encoder: Encoder,
}

impl Format8Check {
    /// Checks the next chunk.
    ///
    /// # Errors
    ///
    /// Fails if the chunk is corrupt or isn't in format 8. The backup must not be used.
    pub fn read(&mut self, chunk: &[u8]) -> Result<(), Fault> {
        self.decoder.feed(chunk)?;
        while let Some((key, record)) = self.decoder.next()? {
            let converted = self.take(&key, &record)?;
            self.loader
                .take(&key, converted.as_ref().unwrap_or(&record))?;
            if converted.is_some() {
                let key = Bytes::copy_from_slice(&key);
                self.conversion.records.insert(key, converted);
            }
        }
        Ok(())
    }

    /// Completes the check after the last chunk. The summary describes the converted state.
    ///
    /// # Errors
    ///
    /// Fails if chunks are missing or the state is corrupt. The backup must not be used.
    pub fn finish(mut self) -> Result<(SnapshotSummary, Format8Conversion), Fault> {
        self.decoder.finish()?;
        let keys = self.loader.verify_keys()?;
        let mut resident = self.loader.finish()?;
        let mut conversion = self.conversion;
        let leases = self.tokens.convert_leases(&mut self.leftovers)?;
        conversion.records.extend(leases);
        let (changes, warnings) = self.rollouts.finish();
        conversion.replace_values(changes, &mut resident);
        conversion.warnings = warnings;
        conversion.warnings.extend(self.leftovers.warnings());
        Ok((SnapshotSummary::new(&resident, keys)?, conversion))
    }

    /// Examines a record, and returns its replacement if that doesn't depend on other records.
    fn take(&mut self, key: &Bytes, record: &Bytes) -> Result<Option<Bytes>, Fault> {
        if *key == format::MAGIC_KEY {
            if record != OLD_MAGIC {
                return Err(Fault::Corrupt("store format doesn't match backup format 8"));
            }
            return Ok(Some(format::MAGIC));
        }
        if format::is_current(key) {
            let kv = format::decode_version(format::key_of_current(key.clone()), record.clone())?;
            self.leftovers.take(&kv);
            self.rollouts.take(&kv, &mut self.leftovers);
            return Ok(None);
        }
        self.tokens.take(key, record)
    }
}

impl Format8Conversion {
    /// Returns a sentence for each thing that won't work as it did before.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Starts converting the state from its first chunk.
    #[must_use]
    pub fn converter(&self) -> Format8Converter<'_> {
        Format8Converter {
            conversion: self,
            decoder: Decoder::default(),
            encoder: Encoder::default(),
        }
    }

    /// Gives live keys new values, and corrects every record that counts their size.
    fn replace_values(&mut self, changes: Vec<(KeyValue, Bytes)>, resident: &mut Resident) {
        for (old, value) in changes {
            let kv = KeyValue {
                value,
                ..old.clone()
            };
            let live_bytes = &mut resident.head.live_bytes;
            *live_bytes = live_bytes
                .wrapping_add(version_bytes(&kv))
                .wrapping_sub(version_bytes(&old));
            let record = format::version_record(&kv);
            self.records
                .insert(format::current_key(&kv.key), Some(record));
            if kv.lease.is_some() {
                let record = format::attachment_record(DataSize::from_kv(&kv));
                self.records
                    .insert(format::attachment_key(kv.lease, &kv.key), Some(record));
            }
            self.versions.insert(kv.key.clone(), kv.clone());
            let event = Event {
                kind: EventKind::Put,
                kv,
                previous: Some(old),
            };
            resident.quota_accounts.follow(&event);
            let change = Change {
                revision: resident.head.revision,
                events: [event].into(),
            };
            resident.key_counts.follow(&change, &Options::default());
        }
        self.records
            .insert(format::HEAD_KEY, Some(resident.head.encode()));
        self.records
            .extend(resident.quota_accounts.take_unflushed());
        self.records.extend(resident.key_counts.take_unflushed());
    }

    /// Returns the converted record, or `None` if it's dropped.
    fn convert(&self, key: &Bytes, record: Bytes) -> Result<Option<Bytes>, Fault> {
        if let Some(replacement) = self.records.get(key) {
            return Ok(replacement.clone());
        }
        // A watcher has to see the same value at a revision as a read does.
        if key.starts_with(format::LOG_START) {
            let revision = format::decode_log_key(key)?.revision;
            let event = format::decode_event(revision, record.clone())?;
            if let Some(kv) = self.versions.get(&event.kv.key)
                && kv.mod_revision == revision
            {
                let kv = kv.clone();
                return Ok(Some(format::event_record(&Event { kv, ..event })));
            }
        }
        Ok(Some(record))
    }
}

impl Format8Converter<'_> {
    /// Converts the next chunk. Returns `None` if the chunk doesn't complete any record.
    ///
    /// # Errors
    ///
    /// Fails if the chunk is corrupt, in which case the conversion must be abandoned.
    pub fn convert(&mut self, chunk: &[u8]) -> Result<Option<Bytes>, Fault> {
        self.decoder.feed(chunk)?;
        while let Some((key, record)) = self.decoder.next()? {
            if let Some(record) = self.conversion.convert(&key, record)? {
                self.encoder.push(&key, &record)?;
            }
        }
        if self.decoder.finish().is_ok() {
            self.encoder.end();
        }
        Ok(self.encoder.cut(usize::MAX))
    }
}

#[cfg(test)]
mod tests;

//! The tables of a keyspace at one moment, read without a snapshot of fjall.
//!
//! While a snapshot is open, merges keep all keys that were deleted or overwritten after it, and
//! each scan has to pass them. A slow read would therefore slow down the writes of all clients.
//! Handles of the tables keep only their files, and do not affect merges. Reads through them also
//! take no lock, so they do not wait while fjall syncs its manifest.
//!
//! The tables are all data of a keyspace, because it is written only by ingestion. fjall does not
//! document the calls that read them. They come from its crate `lsm-tree`, whose version is
//! therefore pinned.

use std::ops::Bound;

use bytes::Bytes;
use fjall::Keyspace;
use lsm_tree::table::filter::standard_bloom::Builder as Filter;
use lsm_tree::{AbstractTree, InternalValue, SeqNo, Tree};

/// The result of a read.
type Read<T> = Result<T, lsm_tree::Error>;

/// The live records of a range by ascending key.
type Records = Box<dyn Iterator<Item = Read<InternalValue>> + Send>;

/// Finds the newest record of a key.
type Find = dyn Fn(&[u8]) -> Read<Option<InternalValue>> + Send + Sync;

/// Begins a scan between two bounds.
type Scan = dyn Fn((Bound<&[u8]>, Bound<&[u8]>)) -> Records + Send + Sync;

/// Handles of tables. They are inside of closures, because `lsm-tree` does not export their types.
pub(super) struct Tables {
    find: Box<Find>,
    scan: Box<Scan>,
}

impl Tables {
    /// The present tables of a keyspace. No ingestion may finish during this call.
    pub(super) fn of(keyspace: &Keyspace) -> Self {
        let levels = keyspace.tree.current_version();
        let version = keyspace.tree.get_version_history_lock().latest_version();
        let find = move |key: &[u8]| {
            let hash = Filter::get_hash(key);
            // The runs come from the newest to the oldest.
            let runs = levels.iter_levels().flat_map(|level| level.iter());
            runs.filter_map(|run| run.get_for_key(key)?.get(key, SeqNo::MAX, hash).transpose())
                .next()
                .transpose()
        };
        let scan = move |bounds: (Bound<&[u8]>, Bound<&[u8]>)| -> Records {
            Box::new(Tree::create_internal_range::<&[u8], _>(
                version.clone(),
                &bounds,
                SeqNo::MAX,
                None,
            ))
        };
        Self {
            find: Box::new(find),
            scan: Box::new(scan),
        }
    }

    /// The value of a key.
    pub(super) fn get(&self, key: &[u8]) -> Read<Option<Bytes>> {
        Ok((self.find)(key)?
            .filter(|record| !record.is_tombstone())
            .map(|record| Bytes::from(record.value)))
    }

    /// The keys between two bounds with their values, in ascending order.
    pub(super) fn range(
        &self,
        start: Bound<&[u8]>,
        end: Bound<&[u8]>,
    ) -> impl Iterator<Item = Read<(Bytes, Bytes)>> + use<> {
        let records = (self.scan)((start, end));
        records.map(|record| {
            record.map(|record| (Bytes::from(record.key.user_key), Bytes::from(record.value)))
        })
    }
}

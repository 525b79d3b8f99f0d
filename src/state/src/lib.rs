//! The deterministic MVCC state machine and its storage.
//!
//! A [`Machine`] applies committed log entries to a versioned key-value map with leases, and a
//! [`Reader`] reads that state from any thread. A [`FlushJob`] writes the state to a [`Storage`],
//! and a [`CleanupJob`] deletes compacted data from storage.
//!
//! The Raft log doubles as the write-ahead log, so applying an entry doesn't write to disk. After a
//! restart, the member replays the entries that follow [`Machine::applied`]. If it's too far behind
//! to catch up from the log, it loads another member's [`Export`] as an [`Import`].
//!
//! This crate checks permissions. Other crates are responsible for authentication, ordering entries
//! and making them durable, expiring leases, and making reads linearizable.

mod compaction;
mod copies;
mod data_size;
mod default_compaction;
mod error;
mod flush;
mod flush_limits;
mod format;
mod garbage;
mod history_bytes;
mod history_scan;
mod layers;
mod memtable;
mod meter;
mod options;
mod prefix_search;
pub mod price;
mod stored;

mod access;
mod apply;
mod metadata;
mod read;
mod snapshot;
mod storage;

pub use access::USER_KEY_BYTES_MAX;
pub use apply::forwarded_proposal_check::{ForwardError, check_forwarded};
pub use apply::frees::{frees, proposal_frees};
pub use apply::long_work::LongWork;
pub use apply::machine::Machine;
pub use apply::outcome::{Applied, Entry, Outcome, Payload, Reply};
pub use compaction::CleanupJob;
pub use data_size::DataSize;
pub use default_compaction::{DefaultCompaction, HistoryBounds};
pub use error::{Fault, ReadError};
pub use flush::FlushJob;
pub use metadata::auth::{Auth, Role, User};
pub use metadata::lease::{LeaseInfo, USER_LEASES_MAX};
pub use metadata::quota_accounts::QuotaAccount;
pub use metadata::revision_gaps::RevisionGaps;
pub use metadata::{METADATA_NAME_BYTES_MAX, Metadata};
pub use options::Options;
pub use prefix_search::PrefixSearch;
pub use read::hash::HashKv;
pub use read::page::{Page, PageBounds};
pub use read::page_cache::Totals;
pub use read::range::PageEnd;
pub use read::reader::{Reader, Sizes};
pub use snapshot::chunk::StreamPosition;
pub use snapshot::event_dump::EventDump;
pub use snapshot::export::Export;
pub use snapshot::format_8::{Format8Check, Format8Conversion, Format8Converter};
pub use snapshot::import::{Import, Imported, RevisionBump};
pub use snapshot::rebuild::{Rebuild, Rebuilt};
pub use snapshot::verify::{SnapshotCheck, SnapshotSummary};
pub use storage::fjall_location::FjallLocation;
pub use storage::location::{StagedStore, StoreLocation};
pub use storage::memory::{MemoryLocation, MemoryStorage};
pub use storage::{
    Edit, Entries, PARTITION_STARTS, STORED_KEY_BYTES_MAX, Storage, TableCounts, View,
};

#[cfg(test)]
mod tests;

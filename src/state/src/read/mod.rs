//! Reads the state at a single revision, from any thread.

mod abandon;
pub(crate) mod count;
mod descending;
pub(crate) mod estimate;
pub(crate) mod hash;
pub(crate) mod history;
pub(crate) mod key_counts;
pub(crate) mod lookup;
pub(crate) mod page;
pub(crate) mod page_cache;
pub(crate) mod range;
pub(crate) mod read_parts;
pub(crate) mod reader;
mod revision_order;
pub(crate) mod scan;

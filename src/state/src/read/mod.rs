//! Reads the state at a single revision, from any thread.

mod abandon;
pub(crate) mod count;
pub(crate) mod estimate;
pub(crate) mod hash;
pub(crate) mod history;
pub(crate) mod key_counts;
pub(crate) mod lookup;
pub(crate) mod page;
pub(crate) mod page_counts;
pub(crate) mod range;
pub(crate) mod read_parts;
pub(crate) mod reader;
pub(crate) mod scan;

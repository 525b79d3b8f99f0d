//! Stores the target version of a downgrade as metadata.
//!
//! There's at most one target. We only record it and report it to tools that ask.

use bytes::Bytes;

use crate::metadata::{Metadata, MetadataTable};

pub(crate) const NAME: &[u8] = b"downgrade/target";

pub(crate) fn target(metadata: &Metadata) -> Option<Bytes> {
    metadata.get(NAME).cloned()
}

/// Sets the target if there isn't one yet, or clears it if `to` is `None`. Returns the previous
/// target.
pub(crate) fn change(table: &mut MetadataTable, to: Option<Bytes>) -> Option<Bytes> {
    let before = target(table.metadata());
    match to {
        Some(to) if before.is_none() => table.set(Bytes::from_static(NAME), to),
        Some(_) => {}
        None => table.remove(NAME),
    }
    before
}

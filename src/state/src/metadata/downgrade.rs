//! Target version of a downgrade, kept as metadata. It is only recorded and shown, for tools that
//! ask for it. There is at most one.

use bytes::Bytes;

use crate::metadata::{Metadata, MetadataTable};

const NAME: &[u8] = b"downgrade/target";

/// The target version.
pub(crate) fn target(metadata: &Metadata) -> Option<Bytes> {
    metadata.get(NAME).cloned()
}

/// Sets a target, unless there is one, or deletes it. Returns the previous target.
pub(crate) fn change(table: &mut MetadataTable, to: Option<Bytes>) -> Option<Bytes> {
    let before = target(table.metadata());
    match to {
        Some(to) if before.is_none() => table.set(Bytes::from_static(NAME), to),
        Some(_) => {}
        None => table.remove(NAME),
    }
    before
}

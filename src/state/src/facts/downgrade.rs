//! Target version of a downgrade, kept as a fact. It is only recorded and shown, for tools that ask
//! for it. There is at most one.

use bytes::Bytes;

use crate::facts::{FactTable, Facts};

const NAME: &[u8] = b"downgrade/target";

/// The target version.
pub(crate) fn target(facts: &Facts) -> Option<Bytes> {
    facts.get(NAME).cloned()
}

/// Sets a target, unless there is one, or deletes it. Returns the previous target.
pub(crate) fn change(table: &mut FactTable, to: Option<Bytes>) -> Option<Bytes> {
    let before = target(table.facts());
    match to {
        Some(to) if before.is_none() => table.set(Bytes::from_static(NAME), to),
        Some(_) => {}
        None => table.remove(NAME),
    }
    before
}

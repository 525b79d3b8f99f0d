//! Transfers the entire state, by exporting it to another member or a backup and importing it
//! again.

pub(crate) mod chunk;
pub(crate) mod event_dump;
pub(crate) mod export;
pub(crate) mod format_8;
pub(crate) mod import;
pub(crate) mod rebuild;
pub(crate) mod resident;
mod sorter;
pub(crate) mod verify;

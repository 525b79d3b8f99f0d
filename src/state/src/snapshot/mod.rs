//! Transfer of the whole state: exports to another member or a backup, and imports.

pub(crate) mod chunk;
pub(crate) mod export;
pub(crate) mod import;
pub(crate) mod rebuild;
pub(crate) mod resident;
pub(crate) mod verify;

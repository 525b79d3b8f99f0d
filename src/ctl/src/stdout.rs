//! Writes to the standard output. A failed write ends the command.

use std::io::Write;

use crate::exit::Exit;

/// Writes to the standard output, and flushes it.
pub(crate) fn write(bytes: &[u8]) -> Result<(), Exit> {
    let mut out = std::io::stdout().lock();
    out.write_all(bytes)
        .and_then(|()| out.flush())
        .map_err(|error| Exit::io(&error))
}

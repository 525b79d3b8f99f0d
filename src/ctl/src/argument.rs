//! Arguments of the command line. Keys and values can be any bytes, and other arguments are text.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use bytes::Bytes;

use crate::exit::Exit;

/// Returns a key or a value, byte for byte.
pub(crate) fn bytes(argument: impl AsRef<OsStr>) -> Bytes {
    Bytes::copy_from_slice(argument.as_ref().as_bytes())
}

/// Returns an argument that must be UTF-8.
pub(crate) fn text(argument: &OsStr) -> Result<&str, Exit> {
    argument
        .to_str()
        .ok_or_else(|| Exit::bad_args(format!("{argument:?} is not valid UTF-8")))
}

//! Reads the text files that people write, from settings to certificates and passwords.
//!
//! Text is UTF-8 unless a byte order mark says that it's UTF-16. We never guess an encoding, since
//! a wrong guess would silently garble a value.
//!
//! An error about a file's contents has the kind [`std::io::ErrorKind::InvalidData`], and never
//! quotes the file, which may hold a secret. As with [`std::fs`], the caller adds the path.

mod encoding;
pub mod pem;

pub use encoding::{decode, read};

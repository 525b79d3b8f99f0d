//! Error of this crate.

/// Reason why a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum BoltError {
    /// The disk fails.
    #[error("it cannot be read: {0}")]
    Io(#[from] std::io::Error),
    /// The file is not a bbolt file.
    #[error(
        "it is not a bbolt file: both of its heads are damaged or missing; if a member of Quorate \
         saved it, use `quorate snapshot restore`"
    )]
    Foreign,
    /// The checksum at the end of the file does not match.
    #[error("its checksum is another: it was cut off or changed")]
    Checksum,
    /// The content of the file is invalid.
    #[error("it is damaged: {0}")]
    Damaged(&'static str),
}

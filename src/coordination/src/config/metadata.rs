//! Metadata of a release, as a record in the store.

use bytes::Bytes;
use recipes::RecordBound;
use serde::{Deserialize, Serialize};

/// The metadata of a release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReleaseMetadata {
    /// Its description.
    pub message: String,
    /// The user who published it; empty if unknown.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub author: String,
    /// Time of publication in milliseconds since 1970; 0 if unknown.
    pub at_ms: u64,
    /// The release to which its changes refer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base: Option<u64>,
    /// The release that it copies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback_to: Option<u64>,
    /// Number of its items.
    pub item_count: usize,
    /// Whether it has a schema.
    pub has_schema: bool,
}

impl ReleaseMetadata {
    /// Parses a stored record. An invalid one, which another program wrote, counts as empty.
    pub fn read(value: &[u8]) -> Self {
        RecordBound::SMALL.read(value).unwrap_or_default()
    }

    /// The value to store.
    pub(super) fn write(&self) -> Bytes {
        serde_json::to_vec(self)
            .expect("texts and numbers are always JSON")
            .into()
    }
}

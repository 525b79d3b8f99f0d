//! Metadata of a release, as a record in the store.

use bytes::Bytes;
use recipes::RecordBound;
use serde::{Deserialize, Serialize};

use crate::request::timestamp::Timestamp;

/// The metadata of a release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReleaseMetadata {
    pub(crate) message: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) author: String,
    pub(crate) at_ms: u64,
    /// The release to which its changes refer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) base: Option<u64>,
    /// The release that it copies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rollback_to: Option<u64>,
    pub(crate) item_count: usize,
    pub(crate) has_schema: bool,
}

impl ReleaseMetadata {
    /// Parses a stored record. An invalid one, which another program wrote, counts as empty.
    pub(crate) fn read(value: &[u8]) -> Self {
        RecordBound::SMALL.read(value).unwrap_or_default()
    }

    /// Time of publication, if known.
    pub(crate) fn released_at(&self) -> Option<Timestamp> {
        Timestamp::of_ms(self.at_ms).filter(|_| self.at_ms > 0)
    }

    /// The value to store.
    pub(crate) fn write(&self) -> Bytes {
        serde_json::to_vec(self)
            .expect("texts and numbers are always JSON")
            .into()
    }
}

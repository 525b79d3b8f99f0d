//! The key of a candidate in a priority election: its name, and its value.

use bytes::Bytes;
use model::KeyValue;
use serde::{Deserialize, Serialize};

use crate::RecordBound;
use crate::stored_json::number_after;

/// Part of the keys of candidates, after the prefix of the election.
pub(super) const CANDIDATES: &[u8] = b"candidates/";

/// Beginning of a candidate's value, before its priority.
const PRIORITY: &[u8] = b"{\"priority\":";

/// Bound of the line of JSON in a candidate's value: a priority, and a media type of 256 bytes.
const LINE_BOUND: RecordBound = RecordBound {
    bytes: 640,
    values: 8,
};

/// Value of a candidate's key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Candidate {
    /// The highest priority comes first.
    pub priority: i32,
    /// The media type of the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
    /// The value that it proclaims as the leader.
    #[serde(skip)]
    pub value: Bytes,
}

impl Candidate {
    /// The candidate in the value of a key. A foreign value counts as a proclamation.
    #[must_use]
    pub fn read(stored: &Bytes) -> Self {
        let line = stored
            .iter()
            .take(LINE_BOUND.bytes)
            .position(|byte| *byte == b'\n');
        let known = line.and_then(|end| Some((end, LINE_BOUND.read::<Self>(&stored[..end])?)));
        let priority = priority_in(stored);
        match known {
            Some((end, candidate)) => Self {
                priority,
                value: stored.slice(end + 1..),
                ..candidate
            },
            None => Self {
                priority,
                value: stored.clone(),
                content_type: None,
            },
        }
    }

    /// The value to store.
    #[must_use]
    pub fn write(&self) -> Bytes {
        let mut stored = serde_json::to_vec(self).expect("numbers and texts are always JSON");
        stored.push(b'\n');
        stored.extend_from_slice(&self.value);
        stored.into()
    }
}

/// The priority of a key that is a candidacy in some election: it is in a folder of candidates, and
/// its lease is its name.
pub(crate) fn priority_of(kv: &KeyValue) -> Option<i32> {
    let (folder, name) = kv
        .key
        .split_at(kv.key.iter().rposition(|byte| *byte == b'/')? + 1);
    let is_candidacy = folder.ends_with(CANDIDATES)
        && kv.lease.is_some()
        && name == format!("{:x}", kv.lease.get()).as_bytes();
    is_candidacy.then(|| priority_in(&kv.value))
}

/// The priority at the front of a candidate's value, or zero. One command can read all candidates,
/// so it parses no JSON.
pub(super) fn priority_in(stored: &[u8]) -> i32 {
    number_after(PRIORITY, stored).unwrap_or(0)
}

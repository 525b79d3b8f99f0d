//! Versions and events in the store: the newest version of each key by key, superseded ones by key
//! and successor, events by revision.

use std::ops::Bound;

use bytes::Bytes;
use model::{Event, KeyRange, KeyValue, Revision};

use crate::Fault;
use crate::format::{self, Position};
use crate::memtable::EventRef;
use crate::storage::View;

/// The state of a key in one layer.
pub(crate) struct Candidate {
    pub(crate) key: Bytes,
    /// Revision of the version or the deletion. Zero in the store, where it is older than in the
    /// layers above.
    pub(crate) revision: Revision,
    /// `None` if the key was deleted there.
    pub(crate) version: Option<Version>,
}

impl Candidate {
    /// The state after an event in a memtable.
    pub(crate) fn recent(event: EventRef) -> Self {
        let key = event.kv.key.clone();
        let revision = event.kv.mod_revision;
        Self {
            key,
            revision,
            version: event.live().is_some().then_some(Version::Recent(event)),
        }
    }

    /// A decoded version of the store.
    pub(crate) fn whole(kv: KeyValue) -> Self {
        Self {
            key: kv.key.clone(),
            revision: Revision::ZERO,
            version: Some(Version::Whole(kv)),
        }
    }

    /// A version of the store, with its record.
    pub(crate) fn stored(key: Bytes, record: Bytes) -> Self {
        Self {
            key,
            revision: Revision::ZERO,
            version: Some(Version::Stored(record)),
        }
    }
}

/// A live version, decoded no further than a count needs.
pub(crate) enum Version {
    /// Version in a memtable: the put that created it.
    Recent(EventRef),
    /// Version in the store: its record.
    Stored(Bytes),
    /// Decoded version.
    Whole(KeyValue),
}

/// The newest version of a key, if it is live.
pub(crate) fn newest_of(view: &dyn View, key: &Bytes) -> Result<Option<KeyValue>, Fault> {
    let record = view.get(&format::current_key(key))?;
    record
        .map(|record| format::decode_version(key.clone(), record))
        .transpose()
}

/// The version of a key that lived at `at` and has been superseded.
pub(crate) fn superseded_of(
    view: &dyn View,
    key: &Bytes,
    at: Revision,
) -> Result<Option<KeyValue>, Fault> {
    let first = format::history_key(key, at.next());
    let last = format::history_key(key, Revision::new(i64::MAX));
    let Some(next) = view
        .range(Bound::Included(&first), Bound::Included(&last))
        .next()
    else {
        return Ok(None);
    };
    let kv = format::decode_version(key.clone(), next?.1)?;
    Ok(Some(kv).filter(|kv| kv.mod_revision <= at))
}

/// The newest version of each live key.
pub(crate) fn newest<'a>(
    view: &'a dyn View,
    range: &KeyRange,
) -> impl Iterator<Item = Result<Candidate, Fault>> + 'a {
    let (start, end) = format::current_bounds(range);
    let entries = view.range(Bound::Included(&start), end.as_ref().map(AsRef::as_ref));
    entries.map(|entry| {
        let (key, record) = entry?;
        Ok(Candidate::stored(format::key_of_current(key), record))
    })
}

/// As [`newest`], without those that are newer than `at`.
pub(crate) fn newest_until<'a>(
    view: &'a dyn View,
    range: &KeyRange,
    at: Revision,
) -> impl Iterator<Item = Result<Candidate, Fault>> + 'a {
    let is_in_time = move |candidate: &Candidate| match &candidate.version {
        Some(Version::Stored(record)) => Ok(format::mod_revision_of(record)? <= at),
        Some(Version::Recent(_) | Version::Whole(_)) | None => Ok(true),
    };
    newest(view, range).filter_map(move |candidate| match candidate.as_ref().map(is_in_time) {
        Ok(Ok(true)) | Err(_) => Some(candidate),
        Ok(Ok(false)) => None,
        Ok(Err(fault)) => Some(Err(fault)),
    })
}

/// Events from a position in the log up to a revision, which is included.
pub(crate) fn events(
    view: &dyn View,
    from: Position,
    last: Revision,
) -> impl Iterator<Item = Result<(Position, Event), Fault>> {
    let start = format::log_key(from);
    let end = format::log_key(Position {
        revision: last,
        sub: u32::MAX,
    });
    view.range(Bound::Included(&start), Bound::Included(&end))
        .map(|entry| {
            let (stored, record) = entry?;
            let position = format::decode_log_key(&stored)?;
            Ok((position, format::decode_event(position.revision, record)?))
        })
}

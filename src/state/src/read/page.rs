//! Ranges in pages, for responses that are too large for memory.
//!
//! Each page is a separate read at the revision of the first one. Nothing is kept alive between two
//! pages, so a slow stream does not prevent the deletion of compacted data. Instead, a compaction
//! beyond its revision ends the stream.

use bytes::Bytes;
use model::{KeyRange, KeyValue, Revision};

use crate::ReadError;
use crate::layers::ReadView;
use crate::read::range::drop_value;
use crate::read::scan::Merge;

/// Maximum size of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageBounds {
    /// Maximum number of keys; at least one.
    pub keys_max: usize,
    /// Size of keys and values in bytes at which a page is full; the last pair may exceed it.
    pub bytes_max: usize,
    /// Whether values are omitted.
    pub keys_only: bool,
}

/// A page of a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The pairs, by key.
    pub kvs: Vec<KeyValue>,
    /// Size of their keys and values in bytes.
    pub bytes: usize,
    /// First key of the next page; none if this was the last.
    pub next: Option<Bytes>,
    /// The revision of the read. Request the next page at this revision.
    pub at: Revision,
    /// The store's revision at that time.
    pub revision: Revision,
}

/// Reads the first page of `range` as of `requested`, or of the latest revision if that is zero.
pub(crate) fn page(
    view: &ReadView,
    range: &KeyRange,
    requested: Revision,
    bounds: PageBounds,
) -> Result<Page, ReadError> {
    let at = view.resolve(requested)?;
    let mut page = Page {
        kvs: Vec::new(),
        bytes: 0,
        next: None,
        at,
        revision: view.revision,
    };
    for found in Merge::open(view, range, at) {
        let found = found?;
        if page.kvs.len() >= bounds.keys_max || page.bytes >= bounds.bytes_max {
            page.next = Some(found.into_key());
            break;
        }
        let mut kv = found.into_kv()?;
        if bounds.keys_only {
            drop_value(&mut kv);
        }
        page.bytes += kv.key.len() + kv.value.len();
        page.kvs.push(kv);
    }
    Ok(page)
}

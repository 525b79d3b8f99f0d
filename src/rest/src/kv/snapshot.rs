//! Snapshots for watches: all watched keys at one revision, read in parts.
//!
//! The first part determines the revision. The number of keys is limited: every part counts the
//! rest of the range, so the work grows with the square of the number of parts.

use bytes::Bytes;
use coordination::bytes_of;
use model::{KeyRange, KeyValue, RangeRequest, Revision};
use node::MemoryReservation;

use crate::problem::{Kind, Problem};
use crate::rendering::render;
use crate::request::caller::Caller;
use crate::request::value::RequestedEncoding;
use crate::state::Rest;

/// Maximum number of keys of a snapshot.
const KEYS_MAX: i64 = 50_000;

/// Maximum number of keys of a part.
const PIECE_KEYS: i64 = 500;

/// Options of a watch.
#[derive(Clone, Debug)]
pub(crate) struct WatchOptions {
    /// The client.
    pub(crate) caller: Caller,
    pub(crate) range: KeyRange,
    /// Encoding of the values.
    pub(crate) wanted: RequestedEncoding,
    /// Id of the request that opened the stream.
    pub(crate) request_id: String,
}

/// A part of a snapshot.
#[derive(Debug)]
pub(crate) struct SnapshotPart {
    pub(crate) kvs: Vec<KeyValue>,
    /// Revision of the snapshot.
    pub(crate) revision: Revision,
    /// First key of the next part; `None` for the last part.
    pub(crate) next: Option<Bytes>,
    /// The reservation for `kvs`. The stream keeps the part until its client reads.
    pub(crate) memory: Option<MemoryReservation>,
}

/// Reads the first part.
pub(crate) async fn begin(rest: &Rest, options: &WatchOptions) -> Result<SnapshotPart, Problem> {
    let (part, count) = read(rest, options, RangeRequest::new(options.range.clone())).await?;
    if count > KEYS_MAX {
        let detail = format!("the watch covers {count} keys; a snapshot has at most {KEYS_MAX}");
        return Err(Problem::new(Kind::SnapshotTooLarge, detail).seen_at(part.revision));
    }
    Ok(part)
}

/// Reads the part that begins with key `start`.
pub(crate) async fn next_part(
    rest: &Rest,
    options: &WatchOptions,
    start: Bytes,
    revision: Revision,
) -> Result<SnapshotPart, Problem> {
    let from_here = KeyRange::from_wire(start, options.range.range_end());
    // The first read has confirmed the revision, and this member has applied it.
    let request = RangeRequest {
        serializable: true,
        ..RangeRequest::new(from_here).at(revision)
    };
    let (part, _) = read(rest, options, request).await?;
    Ok(SnapshotPart { revision, ..part })
}

async fn read(
    rest: &Rest,
    options: &WatchOptions,
    request: RangeRequest,
) -> Result<(SnapshotPart, i64), Problem> {
    let read = rest
        .handle()
        .first_of_range(&options.caller, request.with_limit(PIECE_KEYS))
        .await;
    let mut read = read.map_err(Problem::from_read_error)?;
    let bytes = bytes_of(&read.kvs);
    render(bytes, || options.wanted.cut(&mut read));
    let last = read.kvs.last().filter(|_| read.more);
    let next = last.map(|kv| Bytes::from([kv.key.as_ref(), &[0]].concat()));
    let memory = rest
        .coordinator
        .count_kept(&options.caller, options.range.start(), bytes)
        .map_err(Problem::from_read_error)?;
    Ok((
        SnapshotPart {
            kvs: read.kvs,
            revision: read.revision,
            next,
            memory,
        },
        read.count,
    ))
}

//! Encodes the events of a key watch.
//!
//! [`KeyWatch`] decides what to send: a snapshot followed by changes, just the changes after a
//! cursor, or a reset. Only the event that completes a snapshot or a revision (see `changes.rs`)
//! has an ID, so a client that resumes from that ID has every earlier change.

use coordination::bytes_of;
use coordination::key_watch::{KeyEvent, KeyWatch, SnapshotError, SnapshotPart};
use model::{KeyRange, RangeResponse};
use node::Error;
use serde::Serialize;
use utoipa::ToSchema;

use crate::events::framing::Frame;
use crate::events::heartbeat::Heartbeat;
use crate::events::resume::{CursorReset, Progress, ResetReason, StreamStart};
use crate::events::subscriber_stream::{Encoder, SubscriberStream};
use crate::kv::changes::PendingChanges;
use crate::problem::{Kind, Problem};
use crate::rendering::render;
use crate::request::caller::Caller;
use crate::request::value::{KeyDocument, RequestedEncoding};
use crate::state::Rest;

/// A snapshot of the watched keys at one revision. If the snapshot was split across several events,
/// this is the last part.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Snapshot {
    /// The store revision at which the snapshot was taken.
    pub(crate) revision: i64,
    /// The watched keys, sorted in byte order.
    pub(crate) items: Vec<KeyDocument>,
}

/// A new snapshot of the watched keys, sent when the stream can't resume from a cursor.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Reset {
    /// Why the cursor couldn't be used.
    pub(crate) reason: ResetReason,
    /// The cursor that couldn't be used, which came from either the request or the last event.
    pub(crate) from: String,
    /// The new cursor.
    pub(crate) to: String,
    /// The store revision at which the snapshot was taken.
    pub(crate) revision: i64,
    /// The watched keys, sorted in byte order.
    pub(crate) items: Vec<KeyDocument>,
}

pub(crate) struct KeyEncoder {
    watch: KeyWatch,
    caller: Caller,
    /// How to encode values.
    wanted: RequestedEncoding,
    /// The reason for the reset, if we're sending a snapshot instead of the changes after a cursor.
    reset: Option<CursorReset>,
    pending: Option<PendingChanges>,
}

impl KeyEncoder {
    /// Opens the stream. Any rejection happens here, while we can still set the HTTP status.
    pub(crate) async fn open(
        rest: &Rest,
        caller: Caller,
        range: KeyRange,
        wanted: RequestedEncoding,
        since: StreamStart,
        heartbeat: Heartbeat,
    ) -> Result<SubscriberStream<Self>, Problem> {
        let handle = rest.handle();
        handle
            .confirm_reads()
            .await
            .map_err(Problem::from_read_error)?;
        handle
            .auth()
            .permit_read(&caller, &range)
            .map_err(Problem::from_read_error)?;
        let heartbeat = heartbeat.while_readable(handle, &caller, range.clone());
        let since = since.check(rest, handle.revision());
        let seen = since.as_ref().ok().map(|cursor| cursor.revision);
        let cut = move |read: &mut RangeResponse| render(bytes_of(&read.kvs), || wanted.cut(read));
        let watch = KeyWatch::open(&rest.coordinator, &caller, range, seen, cut).await;
        let encoder = Self {
            watch: watch.map_err(problem_of)?,
            caller,
            wanted,
            reset: since.err().flatten(),
            pending: None,
        };
        Ok(SubscriberStream::new(rest, encoder, heartbeat))
    }

    async fn encode_part(&mut self, rest: &Rest, part: &SnapshotPart) -> Frame {
        let (wanted, reset) = (self.wanted, &mut self.reset);
        let encode = || {
            let items = part.kvs.iter().map(|kv| wanted.document(kv)).collect();
            let revision = part.revision.get();
            if part.next.is_some() {
                return Frame::event("part", &Snapshot { revision, items });
            }
            let cursor = rest.cursor(part.revision);
            let Some(CursorReset { reason, from }) = reset.take() else {
                return Frame::event("snapshot", &Snapshot { revision, items }).resumable(&cursor);
            };
            let document = Reset {
                reason,
                from,
                to: cursor.to_string(),
                revision,
                items,
            };
            Frame::event("reset", &document).resumable(&cursor)
        };
        let bytes = bytes_of(&part.kvs);
        rest.coordinator.render(&self.caller, bytes, encode).await
    }
}

impl Encoder for KeyEncoder {
    async fn next_frame(&mut self, rest: &Rest) -> Result<Option<Frame>, Problem> {
        loop {
            if let Some(pending) = &mut self.pending {
                let frame = pending.next(rest, &self.caller, self.wanted).await;
                if frame.is_some() {
                    return Ok(frame);
                }
                self.pending = None;
            }
            let event = self.watch.next_event().await.map_err(problem_of)?;
            match event {
                Some(KeyEvent::Part(part)) => return Ok(Some(self.encode_part(rest, &part).await)),
                Some(KeyEvent::Changes(events)) => self.pending = Some(PendingChanges::new(events)),
                Some(KeyEvent::Progress(revision)) => {
                    return Ok(Some(Progress::event(rest.cursor(revision))));
                }
                Some(KeyEvent::Compacted(seen)) => {
                    self.reset = Some(CursorReset::compacted(rest.cursor(seen)));
                }
                None => return Ok(None),
            }
        }
    }

    async fn changed(&mut self) -> Result<(), Error> {
        self.watch.changed().await
    }

    async fn request_progress(&mut self) {
        self.watch.request_progress().await;
    }
}

fn problem_of(error: SnapshotError) -> Problem {
    match error {
        SnapshotError::TooLarge { revision, .. } => {
            Problem::new(Kind::SnapshotTooLarge, error.to_string()).seen_at(revision)
        }
        SnapshotError::Read(error) => Problem::from_read_error(error),
    }
}

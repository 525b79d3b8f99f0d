//! Renders changes to keys as events.
//!
//! Each revision gets one event. A large revision is split into parts, and isn't complete until the
//! last part.

use coordination::bytes_of;
use model::{Event, EventKind, Identity};
use node::WatchEvents;
use rest_model::Encoding;
use serde::Serialize;
use server::ResponsePermit;
use utoipa::ToSchema;

use crate::events::framing::Frame;
use crate::request::value::{KeyDocument, RequestedEncoding, show_key};
use crate::state::Rest;

/// The maximum number of changes in one event.
const CHANGES_MAX: usize = 500;

/// We end an event once it has this many bytes of values, although a single value may be larger.
const VALUE_BYTES: usize = 1 << 20;

/// The changes made in a single revision. A large revision can be split across several events.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = KeyChanges)]
pub(crate) struct Changes {
    /// The store revision at which the changes were made.
    pub(crate) revision: i64,
    /// The changes, in the order they were applied.
    pub(crate) changes: Vec<KeyChange>,
}

/// A change to a key. A `put` includes the key and its new value, while a `delete` includes only
/// the key.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "type", rename_all = "lowercase")]
pub(crate) enum KeyChange {
    /// The key was created or updated.
    Put(KeyDocument),
    /// The key was deleted, either explicitly or because its session closed or expired.
    Delete {
        key: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        key_encoding: Option<Encoding>,
    },
}

impl KeyChange {
    fn new(event: &Event, wanted: RequestedEncoding) -> Self {
        match event.kind {
            EventKind::Put => Self::Put(wanted.document(&event.kv)),
            EventKind::Delete => {
                let (key, key_encoding) = show_key(&event.kv.key);
                Self::Delete { key, key_encoding }
            }
        }
    }
}

/// A batch of changes that's being sent. We render it incrementally because one revision can delete
/// a million keys.
#[derive(Debug)]
pub(crate) struct PendingChanges {
    events: WatchEvents,
    /// The index of the current revision in the batch.
    selection: usize,
    /// The index of the next event in that revision.
    event: usize,
}

impl PendingChanges {
    pub(crate) fn new(events: WatchEvents) -> Self {
        Self {
            events,
            selection: 0,
            event: 0,
        }
    }

    /// Renders the next event, or returns `None` when the batch is finished.
    pub(crate) async fn next(
        &mut self,
        rest: &Rest,
        caller: &Identity,
        wanted: RequestedEncoding,
    ) -> Option<Frame> {
        let selection = self.events.selections().get(self.selection)?;
        let mut part = Vec::new();
        let mut bytes = 0;
        for event in selection.iter().skip(self.event).take(CHANGES_MAX) {
            bytes += event.kv.value.len();
            if bytes > VALUE_BYTES && !part.is_empty() {
                break;
            }
            part.push(event);
        }
        let revision = selection.revision();
        let is_last = self.event + part.len() == selection.len();
        let render = || {
            let changes = part
                .iter()
                .map(|event| KeyChange::new(event, wanted))
                .collect();
            Frame::event(
                if is_last { "change" } else { "part" },
                &Changes {
                    revision: revision.get(),
                    changes,
                },
            )
        };
        let bytes = bytes_of(part.iter().map(|event| &event.kv));
        let memory = ResponsePermit::wait(rest.call().account().clone(), bytes).await;
        let frame = rest.coordinator.render(caller, bytes, render).await;
        memory.attach();
        if !is_last {
            self.event += part.len();
            return Some(frame);
        }
        self.selection += 1;
        self.event = 0;
        Some(frame.resumable(&rest.cursor(revision)))
    }
}

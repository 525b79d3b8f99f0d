//! Streams a resource that's made up of several keys.
//!
//! A stream sends the initial state, followed by an update for each revision that changes the keys.
//! Each kind of resource implements [`ResourceEvents`] to turn its keys into events, and this
//! module takes care of the rest.
//!
//! The last event of each revision carries an ID. A client that resumes from a cursor only receives
//! the later changes, unless they've been compacted, in which case it gets a `reset` event followed
//! by the full state.

use std::collections::VecDeque;

use bytes::Bytes;
use coordination::{Keys, KeysUpdate, RangeWatcher};
use model::{KeyRange, Revision};
use node::{Error, MemoryReservation};
use tokio::task::yield_now;

use crate::events::framing::Frame;
use crate::events::heartbeat::Heartbeat;
use crate::events::resume::{CursorReset, Progress, StreamStart};
use crate::events::subscriber_stream::{Encoder, SubscriberStream};
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::state::Rest;

/// Turns a resource's keys into events.
pub(crate) trait ResourceEvents: Send + 'static {
    /// Returns events that describe the full state.
    fn snapshot(&mut self, rest: &Rest, keys: &Keys) -> impl Future<Output = Vec<Frame>> + Send;

    /// Returns events for the changes since the previous call, or none if nothing has changed.
    fn changes(&mut self, rest: &Rest, keys: &Keys) -> impl Future<Output = Vec<Frame>> + Send;

    /// Records `keys` as the state that the client already has.
    fn resume_from(&mut self, keys: &Keys);
}

pub(crate) struct ResourceEncoder<T> {
    events: T,
    caller: Caller,
    watcher: RangeWatcher,
    /// The start of the watched range.
    prefix: Bytes,
    /// An update from `watcher` that hasn't been turned into frames yet.
    update: Option<KeysUpdate>,
    ready: VecDeque<Frame>,
    /// The memory reserved for `ready`. A client that stops reading keeps these frames in memory.
    memory: Option<MemoryReservation>,
}

impl<T: ResourceEvents> ResourceEncoder<T> {
    /// Opens the stream. Any rejection happens here, while we can still set the HTTP status.
    pub(crate) async fn open(
        rest: &Rest,
        caller: Caller,
        range: KeyRange,
        since: StreamStart,
        heartbeat: Heartbeat,
        mut events: T,
    ) -> Result<SubscriberStream<Self>, Problem> {
        let prefix = range.start().clone();
        let since = since.check_current(rest).await;
        let since = since.map_err(Problem::from_read_error)?;
        let seen = since.as_ref().ok().map(|cursor| cursor.revision);
        let (watcher, has_resumed) = rest
            .coordinator
            .resume_keys(&caller, range.clone(), seen)
            .await
            .map_err(Problem::from_read_error)?;
        let mut ready = VecDeque::new();
        if has_resumed {
            events.resume_from(watcher.keys());
        } else {
            let reset = match since {
                Ok(cursor) => Some(CursorReset::compacted(cursor)),
                Err(reset) => reset,
            };
            ready.extend(reset.map(|reset| Frame::event("reset", &reset)));
            let frames = events.snapshot(rest, watcher.keys()).await;
            ready.extend(resumable(rest, frames, watcher.keys().revision()));
        }
        let heartbeat = heartbeat.while_readable(rest.handle(), &caller, range);
        let memory = rest
            .coordinator
            .count_kept(&caller, &prefix, ready.iter().map(Frame::memory).sum())
            .map_err(Problem::from_read_error)?;
        let encoder = Self {
            events,
            caller,
            watcher,
            prefix,
            update: None,
            ready,
            memory,
        };
        Ok(SubscriberStream::new(rest, encoder, heartbeat))
    }

    async fn queue_events(&mut self, rest: &Rest, update: KeysUpdate) -> Result<(), Error> {
        let permits = rest.coordinator.read_permits();
        let _permit = permits.permit_to_read(&self.caller).await;
        let keys = self.watcher.keys();
        let frames = match update {
            KeysUpdate::Changed => self.events.changes(rest, keys).await,
            KeysUpdate::Reloaded => {
                let reset = CursorReset::compacted(rest.cursor(keys.revision()));
                let mut frames = vec![Frame::event("reset", &reset)];
                frames.extend(self.events.snapshot(rest, keys).await);
                frames
            }
            KeysUpdate::Unchanged => vec![Progress::event(rest.cursor(keys.revision()))],
        };
        // We don't count the first frame, because the connection is waiting for it and will account
        // for its memory.
        self.memory = rest.coordinator.count_kept(
            &self.caller,
            &self.prefix,
            frames.iter().skip(1).map(Frame::memory).sum(),
        )?;
        self.ready.extend(resumable(rest, frames, keys.revision()));
        Ok(())
    }
}

impl<T: ResourceEvents> Encoder for ResourceEncoder<T> {
    async fn next_frame(&mut self, rest: &Rest) -> Result<Option<Frame>, Problem> {
        if let Some(update) = self.update.take() {
            let queued = self.queue_events(rest, update).await;
            queued.map_err(Problem::from_read_error)?;
            // A stream that's behind always has another update ready, so it would hog the thread if
            // we didn't yield.
            yield_now().await;
        }
        if self.ready.is_empty() {
            self.memory = None;
        }
        Ok(self.ready.pop_front())
    }

    async fn changed(&mut self) -> Result<(), Error> {
        self.update = Some(self.watcher.next_update().await?);
        Ok(())
    }

    async fn request_progress(&mut self) {
        self.watcher.request_progress().await;
    }
}

/// Attaches the cursor for `revision` to the last frame only.
fn resumable(rest: &Rest, mut frames: Vec<Frame>, revision: Revision) -> Vec<Frame> {
    if let Some(last) = frames.pop() {
        frames.push(last.resumable(&rest.cursor(revision)));
    }
    frames
}

//! Streams about a resource that consists of some keys: its state, and then an update for every
//! revision that changes those keys.
//!
//! A [`ResourceEvents`] converts keys to events. This module does the rest, for all kinds of
//! resources: the last event of a revision has an id; a stream that resumes from a cursor sends
//! only later changes; and if that history is compacted, a `reset` and the whole state follow.

use std::collections::VecDeque;

use bytes::Bytes;
use coordination::{KeyFollower, Keys, KeysUpdate};
use model::{KeyRange, Rejection, Revision};
use node::{Error, MemoryReservation};
use tokio::task::yield_now;

use crate::events::framing::{Awaited, Frame, Heartbeat, Source};
use crate::events::resume::{CursorReset, Progress, ResetReason, StreamStart};
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::state::Rest;

/// Converts the keys of a resource to events.
pub(crate) trait ResourceEvents: Send + 'static {
    /// Events with the whole state.
    fn snapshot(&mut self, rest: &Rest, keys: &Keys) -> impl Future<Output = Vec<Frame>> + Send;

    /// Events for the changes since the last call; none if the resource is the same.
    fn changes(&mut self, rest: &Rest, keys: &Keys) -> impl Future<Output = Vec<Frame>> + Send;

    /// Takes over the keys as the state that the client already has.
    fn resume_from(&mut self, keys: &Keys);
}

/// A stream about a resource.
pub(crate) struct ResourceStream<T> {
    rest: Rest,
    events: T,
    caller: Caller,
    follower: KeyFollower,
    /// Start of the followed range.
    prefix: Bytes,
    ready: VecDeque<Frame>,
    /// The reservation for `ready`. A client that does not read keeps these frames in memory.
    memory: Option<MemoryReservation>,
    heartbeat: Heartbeat,
    is_over: bool,
    request_id: String,
}

impl<T: ResourceEvents> ResourceStream<T> {
    /// Opens the stream. All refusals happen here, while the response can still have a status.
    pub(crate) async fn open(
        rest: Rest,
        caller: &Caller,
        range: KeyRange,
        since: StreamStart,
        mut events: T,
        request_id: String,
    ) -> Result<Self, Problem> {
        let range_read = range.clone();
        let prefix = range.start().clone();
        // Reading the keys below refuses a revision that does not exist yet.
        let (resumed, reset) = match since.check(rest.epoch(), Revision::new(i64::MAX)) {
            Ok(cursor) => match rest
                .coordinator
                .follow_keys_since(caller, range.clone(), cursor.revision)
                .await
            {
                Ok(follower) => (Some(follower), None),
                Err(Error::Rejected(Rejection::Compacted)) => (
                    None,
                    Some(CursorReset {
                        reason: ResetReason::Compacted,
                        from: cursor.to_string(),
                    }),
                ),
                Err(error) => return Err(Problem::from_read_error(error)),
            },
            Err(reset) => (None, reset),
        };
        let mut ready: VecDeque<Frame> = reset
            .iter()
            .map(|reset| Frame::event("reset", reset))
            .collect();
        let follower = match resumed {
            Some(follower) => {
                events.resume_from(follower.keys());
                follower
            }
            None => {
                let follower = rest
                    .coordinator
                    .follow_keys(caller, range)
                    .await
                    .map_err(Problem::from_read_error)?;
                let frames = events.snapshot(&rest, follower.keys()).await;
                ready.extend(resumable(&rest, frames, follower.keys().revision()));
                follower
            }
        };
        let heartbeat =
            rest.heartbeat(caller.expires_at())
                .while_readable(rest.handle(), caller, range_read);
        let memory = rest
            .coordinator
            .count_kept(caller, &prefix, ready.iter().map(Frame::memory).sum())
            .map_err(Problem::from_read_error)?;
        let caller = caller.clone();
        Ok(Self {
            rest,
            events,
            caller,
            follower,
            prefix,
            ready,
            memory,
            heartbeat,
            is_over: false,
            request_id,
        })
    }

    async fn queue_events(&mut self, update: KeysUpdate) -> Result<(), Error> {
        let _permit = self
            .rest
            .coordinator
            .read_permits()
            .permit_to_read(&self.caller)
            .await;
        let keys = self.follower.keys();
        let frames = match update {
            KeysUpdate::Changed => self.events.changes(&self.rest, keys).await,
            KeysUpdate::Reloaded => {
                let from = self.rest.cursor(keys.revision()).to_string();
                let reset = CursorReset {
                    reason: ResetReason::Compacted,
                    from,
                };
                let mut frames = vec![Frame::event("reset", &reset)];
                frames.extend(self.events.snapshot(&self.rest, keys).await);
                frames
            }
            KeysUpdate::Unchanged => vec![Frame::event(
                "progress",
                &Progress {
                    revision: keys.revision().get(),
                },
            )],
        };
        // The connection is waiting for the first frame, and counts it.
        self.memory = self.rest.coordinator.count_kept(
            &self.caller,
            &self.prefix,
            frames.iter().skip(1).map(Frame::memory).sum(),
        )?;
        self.ready
            .extend(resumable(&self.rest, frames, keys.revision()));
        Ok(())
    }

    fn fail(&mut self, error: Error) -> Frame {
        self.is_over = true;
        let revision = self.rest.handle().revision();
        Frame::event(
            "problem",
            &Problem::from_read_error(error).into_document(self.request_id.clone(), revision),
        )
    }
}

impl<T: ResourceEvents> Source for ResourceStream<T> {
    async fn next(&mut self) -> Option<Frame> {
        loop {
            if let Some(frame) = self.ready.pop_front() {
                return Some(frame);
            }
            self.memory = None;
            if self.is_over {
                return None;
            }
            match self.heartbeat.wait_for(self.follower.next_update()).await {
                Awaited::Ready(Ok(update)) => {
                    if let Err(error) = self.queue_events(update).await {
                        return Some(self.fail(error));
                    }
                    // A stream that is behind finds the next update at once.
                    yield_now().await;
                }
                Awaited::Ready(Err(Error::Unavailable(node::Unavailable::Stopped)))
                | Awaited::End => {
                    self.is_over = true;
                    return Some(self.heartbeat.closing_event());
                }
                Awaited::Ready(Err(error)) => return Some(self.fail(error)),
                Awaited::Idle => {
                    self.follower.request_progress().await;
                    return Some(Frame::Ping);
                }
            }
        }
    }
}

/// Adds the cursor to the last frame.
fn resumable(rest: &Rest, mut frames: Vec<Frame>, revision: Revision) -> Vec<Frame> {
    if let Some(last) = frames.pop() {
        frames.push(last.resumable(&rest.cursor(revision)));
    }
    frames
}

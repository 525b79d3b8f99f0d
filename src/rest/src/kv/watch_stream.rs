//! The event stream of a watch on keys: a snapshot and then changes, or changes after a cursor, or
//! a reset.
//!
//! - Every revision that touches the keys is sent once, in order, and ends with an event that has
//!   an id (`changes.rs`). The client gets a cursor only after all changes up to it.
//! - A change is never skipped. If the history is compacted, a `reset` sends the whole state with
//!   the reason.
//! - The memory for a slow client is bounded. The hub fills one queue, and reads the rest from
//!   history when the client catches up. If that history is compacted meanwhile, the client gets a
//!   reset.

use coordination::bytes_of;
use model::{KeyValue, Revision};
use node::{WatchMessage, WatchRequest, WatchStream};
use serde::Serialize;
use utoipa::ToSchema;

use crate::events::framing::{Awaited, Frame, Heartbeat, Source};
use crate::events::resume::{CursorReset, Progress, ResetReason, StreamStart};
use crate::kv::changes::PendingChanges;
use crate::kv::snapshot::{self, SnapshotPart, WatchOptions};
use crate::problem::Problem;
use crate::request::value::KeyDocument;
use crate::state::Rest;

/// Capacity of the queue between the hub and the connection, in messages.
const QUEUED_MESSAGES: usize = 16;

/// The watched keys at a revision, or the last part of them.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Snapshot {
    /// Store revision.
    pub(crate) revision: i64,
    /// The keys in byte order.
    pub(crate) items: Vec<KeyDocument>,
}

/// The watched keys at a revision, sent when a cursor cannot be used.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Reset {
    /// The reason.
    pub(crate) reason: ResetReason,
    /// The cursor of the request, or of the last event.
    pub(crate) from: String,
    /// The new cursor.
    pub(crate) to: String,
    /// Store revision.
    pub(crate) revision: i64,
    /// The keys in byte order.
    pub(crate) items: Vec<KeyDocument>,
}

#[derive(Debug)]
enum Phase {
    /// The stream sends a snapshot.
    Snapshot {
        reset: Option<CursorReset>,
        part: SnapshotPart,
    },
    /// The stream sends changes.
    Live {
        stream: WatchStream,
        pending: Option<PendingChanges>,
    },
    /// The stream has ended.
    Over,
}

/// The event stream of a client.
pub(crate) struct KeyStream {
    rest: Rest,
    options: WatchOptions,
    phase: Phase,
    /// All changes up to this revision were sent.
    sent: Revision,
    heartbeat: Heartbeat,
}

impl KeyStream {
    /// Opens the stream. All refusals happen here, while the response can still have a status.
    pub(crate) async fn open(
        rest: Rest,
        options: WatchOptions,
        since: StreamStart,
    ) -> Result<Self, Problem> {
        rest.handle()
            .confirm_reads()
            .await
            .map_err(Problem::from_read_error)?;
        rest.handle()
            .auth()
            .permit_read(&options.caller, &options.range)
            .map_err(Problem::from_read_error)?;
        let heartbeat = rest.heartbeat(options.caller.expires_at());
        let heartbeat =
            heartbeat.while_readable(rest.handle(), &options.caller, options.range.clone());
        let sent = Revision::ZERO;
        let mut stream = Self {
            rest,
            options,
            phase: Phase::Over,
            sent,
            heartbeat,
        };
        stream.phase = match since.check(stream.rest.epoch(), stream.rest.handle().revision()) {
            Ok(cursor) => stream.live_after(cursor.revision).await,
            Err(reset) => stream.restart(reset).await?,
        };
        Ok(stream)
    }

    async fn restart(&self, reset: Option<CursorReset>) -> Result<Phase, Problem> {
        Ok(Phase::Snapshot {
            reset,
            part: snapshot::begin(&self.rest, &self.options).await?,
        })
    }

    async fn live_after(&mut self, revision: Revision) -> Phase {
        self.sent = revision;
        let stream = self
            .rest
            .handle()
            .watch_for(&self.options.caller, QUEUED_MESSAGES);
        stream
            .create(WatchRequest::new(self.options.range.clone()).starting_at(revision.next()))
            .await;
        Phase::Live {
            stream,
            pending: None,
        }
    }

    /// Renders a part of a snapshot, and reads the next one.
    async fn send_part(&mut self, reset: Option<CursorReset>, part: SnapshotPart) -> Frame {
        let SnapshotPart {
            kvs,
            revision,
            next,
            memory: _memory,
        } = part;
        let Some(start) = next else {
            self.phase = self.live_after(revision).await;
            return self
                .render(&kvs, revision, |snapshot| self.complete(reset, snapshot))
                .await;
        };
        match snapshot::next_part(&self.rest, &self.options, start, revision).await {
            Ok(part) => {
                self.phase = Phase::Snapshot { reset, part };
                self.render(&kvs, revision, |snapshot| Frame::event("part", &snapshot))
                    .await
            }
            Err(problem) => self.fail(problem),
        }
    }

    /// Renders keys of a snapshot as an event.
    async fn render(
        &self,
        kvs: &[KeyValue],
        revision: Revision,
        event: impl FnOnce(Snapshot) -> Frame,
    ) -> Frame {
        let render = || {
            let items = kvs
                .iter()
                .map(|kv| self.options.wanted.document(kv))
                .collect();
            event(Snapshot {
                revision: revision.get(),
                items,
            })
        };
        self.rest
            .coordinator
            .render(&self.options.caller, bytes_of(kvs), render)
            .await
    }

    /// The event that completes a snapshot.
    fn complete(&self, reset: Option<CursorReset>, snapshot: Snapshot) -> Frame {
        let to = self.rest.cursor(self.sent);
        let Some(CursorReset { reason, from }) = reset else {
            return Frame::event("snapshot", &snapshot).resumable(&to);
        };
        let Snapshot { revision, items } = snapshot;
        Frame::event(
            "reset",
            &Reset {
                reason,
                from,
                to: to.to_string(),
                revision,
                items,
            },
        )
        .resumable(&to)
    }

    /// Ends the stream with a problem. If the cause persists, the client gets it as a proper
    /// response when it connects again.
    fn fail(&mut self, problem: Problem) -> Frame {
        self.phase = Phase::Over;
        let revision = self.rest.handle().revision();
        Frame::event(
            "problem",
            &problem.into_document(self.options.request_id.clone(), revision),
        )
    }

    /// Processes a message of the hub. Returns an event if there is one for the client.
    async fn process(&mut self, message: WatchMessage) -> Option<Frame> {
        match message {
            WatchMessage::Created { .. } => None,
            WatchMessage::Events(_) => {
                if let Phase::Live { pending, .. } = &mut self.phase {
                    *pending = Some(PendingChanges::new(message));
                }
                None
            }
            WatchMessage::Progress { revision, .. } if revision > self.sent => {
                self.sent = revision;
                let progress = Progress {
                    revision: revision.get(),
                };
                Some(Frame::event("progress", &progress).resumable(&self.rest.cursor(revision)))
            }
            WatchMessage::Progress { .. } => None,
            WatchMessage::Compacted { .. } => {
                let from = self.rest.cursor(self.sent).to_string();
                match self
                    .restart(Some(CursorReset {
                        reason: ResetReason::Compacted,
                        from,
                    }))
                    .await
                {
                    Ok(phase) => {
                        self.phase = phase;
                        None
                    }
                    Err(problem) => Some(self.fail(problem)),
                }
            }
            // The range is not empty and nothing here cancels the watcher, so neither should
            // happen. Ends the stream; the client connects again.
            WatchMessage::CreateRefused { .. } | WatchMessage::Canceled { .. } => {
                self.phase = Phase::Over;
                Some(self.heartbeat.closing_event())
            }
        }
    }

    /// The next part of the last message.
    async fn next_change(&mut self) -> Option<Frame> {
        let Phase::Live { pending, .. } = &mut self.phase else {
            return None;
        };
        let (frame, revision) = pending.as_mut()?.next(&self.rest, &self.options).await?;
        self.sent = revision.unwrap_or(self.sent);
        Some(frame)
    }
}

impl Source for KeyStream {
    async fn next(&mut self) -> Option<Frame> {
        loop {
            if let Some(frame) = self.next_change().await {
                return Some(frame);
            }
            match std::mem::replace(&mut self.phase, Phase::Over) {
                Phase::Over => return None,
                Phase::Snapshot { reset, part } => return Some(self.send_part(reset, part).await),
                Phase::Live { stream, .. } => {
                    let beat = self.heartbeat.wait_for(stream.recv()).await;
                    if matches!(beat, Awaited::Idle) {
                        stream.request_progress().await;
                    }
                    self.phase = Phase::Live {
                        stream,
                        pending: None,
                    };
                    match beat {
                        Awaited::Ready(Some(message)) => {
                            if let Some(frame) = self.process(message).await {
                                return Some(frame);
                            }
                        }
                        Awaited::Idle => return Some(Frame::Ping),
                        Awaited::Ready(None) | Awaited::End => {
                            self.phase = Phase::Over;
                            return Some(self.heartbeat.closing_event());
                        }
                    }
                }
            }
        }
    }
}

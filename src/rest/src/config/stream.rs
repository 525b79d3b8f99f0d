//! The steps of an event stream about a configuration: its changes, and heartbeats between them.

use coordination::config::{Change, Changes, FeedEnd};

use crate::events::framing::{Awaited, Frame, Heartbeat};
use crate::events::resume::Progress;
use crate::problem::Problem;
use crate::state::Rest;

/// Next step of an event stream about a configuration.
pub(crate) enum NextStep {
    /// Announce this change.
    Announce(Change),
    /// Start again from the present configuration, because the history is compacted.
    StartAgain,
    /// Send this frame.
    Send(Frame),
    /// Send this frame and end.
    End(Frame),
    /// End because of this problem.
    Fail(Problem),
}

/// Waits for the next step of a stream.
pub(crate) async fn next_step(
    rest: &Rest,
    changes: &mut Changes,
    heartbeat: &mut Heartbeat,
) -> NextStep {
    match heartbeat.wait_for(changes.next()).await {
        Awaited::Ready(Ok(change)) => NextStep::Announce(change),
        Awaited::Ready(Err(FeedEnd::Compacted)) => NextStep::StartAgain,
        Awaited::Ready(Err(FeedEnd::Refused(error))) => {
            NextStep::Fail(Problem::from_read_error(error))
        }
        Awaited::Ready(Err(FeedEnd::Stopped)) | Awaited::End => {
            NextStep::End(heartbeat.closing_event())
        }
        Awaited::Idle => NextStep::Send(changes.progress().map_or(Frame::Ping, |revision| {
            let progress = Progress {
                revision: revision.get(),
            };
            Frame::event("progress", &progress).resumable(&rest.cursor(revision))
        })),
    }
}

//! Decides what a configuration event stream should do next. The stream announces changes and sends
//! heartbeats in between.

use coordination::config::{Changes, FeedEnd};

use crate::events::framing::Frame;
use crate::events::heartbeat::{Awaited, Heartbeat};
use crate::problem::Problem;

pub(crate) enum NextStep {
    /// Announce the latest change.
    Announce,
    /// Start over from the current configuration, because the history has been compacted.
    StartAgain,
    Idle,
    /// Send this frame and close the stream.
    End(Frame),
    /// Close the stream with this problem.
    Fail(Problem),
}

pub(crate) async fn next_step(changes: &mut Changes, heartbeat: &mut Heartbeat) -> NextStep {
    match heartbeat.wait_for(changes.next()).await {
        Awaited::Ready(Ok(())) => NextStep::Announce,
        Awaited::Ready(Err(FeedEnd::Compacted)) => NextStep::StartAgain,
        Awaited::Ready(Err(FeedEnd::Refused(error))) => {
            NextStep::Fail(Problem::from_read_error(error))
        }
        Awaited::Ready(Err(FeedEnd::Stopped)) | Awaited::End => {
            NextStep::End(heartbeat.closing_event())
        }
        Awaited::Idle => NextStep::Idle,
    }
}

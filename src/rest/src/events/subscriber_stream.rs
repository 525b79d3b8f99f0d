//! Turns a `coordination` subscriber into an event stream.
//!
//! The stream sends the subscriber's frames with heartbeats in between, and finishes with an event
//! that tells the client why it closed.

use node::{Error, Unavailable};

use crate::events::framing::{Frame, Source};
use crate::events::heartbeat::{Awaited, Heartbeat};
use crate::problem::Problem;
use crate::state::Rest;

/// Encodes a subscriber's events as frames.
pub(crate) trait Encoder: Send + 'static {
    /// Returns the next frame, or `None` if the stream needs to wait in [`Self::changed`] first.
    fn next_frame(
        &mut self,
        rest: &Rest,
    ) -> impl Future<Output = Result<Option<Frame>, Problem>> + Send;

    /// Waits until another frame may be available. This must be cancel safe, because heartbeats
    /// interrupt it.
    fn changed(&mut self) -> impl Future<Output = Result<(), Error>> + Send;

    /// Asks for a newer cursor, so that an idle stream's cursor survives compaction.
    fn request_progress(&mut self) -> impl Future<Output = ()> + Send;
}

pub(crate) struct SubscriberStream<T> {
    rest: Rest,
    /// The encoder, or `None` once we've sent the final event.
    encoder: Option<T>,
    heartbeat: Heartbeat,
}

impl<T> SubscriberStream<T> {
    pub(crate) fn new(rest: &Rest, encoder: T, heartbeat: Heartbeat) -> Self {
        Self {
            rest: rest.clone(),
            encoder: Some(encoder),
            heartbeat,
        }
    }

    fn fail(&mut self, problem: Problem) -> Frame {
        self.encoder = None;
        self.rest.problem_event(problem)
    }
}

impl<T: Encoder> Source for SubscriberStream<T> {
    async fn next(&mut self) -> Option<Frame> {
        loop {
            let encoder = self.encoder.as_mut()?;
            let frame = encoder.next_frame(&self.rest).await;
            match frame {
                Ok(Some(frame)) => return Some(frame),
                Ok(None) => {}
                Err(problem) => return Some(self.fail(problem)),
            }
            let awaited = self.heartbeat.wait_for(encoder.changed()).await;
            match awaited {
                Awaited::Ready(Ok(())) => {}
                Awaited::Ready(Err(Error::Unavailable(Unavailable::Stopped))) | Awaited::End => {
                    self.encoder = None;
                    return Some(self.heartbeat.closing_event());
                }
                Awaited::Ready(Err(error)) => {
                    return Some(self.fail(Problem::from_read_error(error)));
                }
                Awaited::Idle => {
                    encoder.request_progress().await;
                    return Some(Frame::Ping);
                }
            }
        }
    }
}

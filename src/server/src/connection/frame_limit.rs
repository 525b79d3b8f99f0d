//! Limit on the `SETTINGS` (CVE-2019-9515) and `GOAWAY` frames of an HTTP/2 connection.
//!
//! The HTTP/2 library visits all open streams for each such frame, and does not yield between them.
//! Clients send a few: when they adapt their windows, and before they close the connection.

use std::io;
use std::time::Duration;

use tokio::time::Instant;

use crate::connection::authority::{FRAME_HEAD_BYTES, payload_bytes};

/// The types of these frames.
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;

/// Maximum number of them within [`PERIOD`].
const FRAMES_MAX: usize = 16;

const PERIOD: Duration = Duration::from_millis(250);

/// Follows the frames of a client, and counts those of these types.
#[derive(Debug, Default)]
pub(crate) struct FrameLimit {
    head: [u8; FRAME_HEAD_BYTES],
    /// Received bytes of `head`.
    filled: usize,
    /// Remaining bytes of the current frame's payload.
    passing: usize,
    /// Start of the present period, and its number of frames.
    counted: Option<(Instant, usize)>,
}

impl FrameLimit {
    /// Inspects the next bytes of the connection.
    ///
    /// # Errors
    ///
    /// The client has exceeded the limit.
    pub(crate) fn receive(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let passed = self.passing.min(bytes.len());
            self.passing -= passed;
            bytes = &bytes[passed..];
            let (part, rest) = bytes.split_at(bytes.len().min(FRAME_HEAD_BYTES - self.filled));
            self.head[self.filled..][..part.len()].copy_from_slice(part);
            (self.filled, bytes) = (self.filled + part.len(), rest);
            if self.filled == FRAME_HEAD_BYTES {
                (self.filled, self.passing) = (0, payload_bytes(&self.head));
                if matches!(self.head[3], SETTINGS | GOAWAY) {
                    self.count()?;
                }
            }
        }
        Ok(())
    }

    fn count(&mut self) -> io::Result<()> {
        let present = self.counted.filter(|(start, _)| start.elapsed() < PERIOD);
        let (start, frames) = present.unwrap_or_else(|| (Instant::now(), 0));
        self.counted = Some((start, frames + 1));
        if frames < FRAMES_MAX {
            Ok(())
        } else {
            Err(io::Error::other(
                "the client sent too many SETTINGS or GOAWAY frames",
            ))
        }
    }
}

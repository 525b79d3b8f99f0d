//! The time until which no member can end a session.
//!
//! Members end it one TTL after its last keepalive, or one disconnect grace after its stream has
//! broken. The client may not notice that break, so it counts the grace from the stream's last
//! line. All times are uptimes, which also advance while the machine is suspended.

use std::time::Duration;

/// Members send no more heartbeats for a shorter grace.
const GRACE_MIN: Duration = Duration::from_secs(1);
const SILENCE_MAX: Duration = Duration::from_secs(20);
const PAUSE_MIN: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
pub(crate) struct Lease {
    ttl: Duration,
    grace: Duration,
    /// When the last successful keepalive was sent.
    pub(super) last_keepalive: Duration,
    /// `None` after a member has ended the stream in order, which starts no grace.
    pub(super) last_heartbeat: Option<Duration>,
    last_running: Duration,
    last_pause: Duration,
}

impl Lease {
    pub(super) fn new(ttl: Duration, grace: Option<Duration>, now: Duration) -> Self {
        Self {
            ttl,
            grace: grace.unwrap_or(Duration::MAX).max(GRACE_MIN),
            last_keepalive: now,
            last_heartbeat: Some(now),
            last_running: now,
            last_pause: Duration::ZERO,
        }
    }

    /// Notices a pause of the process, during which lines age in a buffer.
    pub(super) fn note_running(&mut self, now: Duration) {
        if now.saturating_sub(self.last_running) > PAUSE_MIN.max(self.grace / 6) {
            self.last_pause = now;
        }
        self.last_running = now;
    }

    /// Counts a line of the stream. After a pause, a keepalive must succeed first.
    pub(super) fn note_line(&mut self, now: Duration) {
        self.note_running(now);
        if self.last_keepalive >= self.last_pause {
            self.last_heartbeat = Some(now);
        }
    }

    /// When a member can end the session.
    pub(crate) fn expiry(self) -> Duration {
        self.first_end(self.ttl, self.grace)
    }

    /// When the client gives up. The rest is for messages that were long on their way.
    pub(super) fn deadline(self) -> Duration {
        self.first_end(self.ttl / 3 * 2, self.grace / 6 * 5)
    }

    /// When half of the time until the deadline has passed.
    pub(super) fn renewal(self) -> Duration {
        self.first_end(self.ttl / 3, self.grace / 12 * 5)
    }

    /// Members send at least two lines in this time.
    pub(super) fn silence_max(self) -> Duration {
        (self.ttl / 3 * 2).min(self.grace / 2).min(SILENCE_MAX)
    }

    fn first_end(self, ttl: Duration, grace: Duration) -> Duration {
        let last_contact = self
            .last_heartbeat
            .unwrap_or(Duration::MAX)
            .max(self.last_keepalive);
        self.last_keepalive
            .saturating_add(ttl)
            .min(last_contact.saturating_add(grace))
    }
}

//! The time until which no member can end a session.
//!
//! Members end it one TTL after its last keepalive, or one disconnect grace after its stream has
//! broken. That can be directly after the keepalive, and the client may not notice it. A line of
//! the stream proves nothing: it can come from a buffer, or from a member without a quorum. So only
//! a confirmed keepalive moves the deadline.
//!
//! All times are uptimes, which also advance while the machine is suspended.

use std::time::Duration;

/// No client could renew a shorter grace in time.
const GRACE_MIN: Duration = Duration::from_secs(1);
const SILENCE_MAX: Duration = Duration::from_secs(20);

#[derive(Clone, Copy)]
pub(crate) struct Lease {
    ttl: Duration,
    grace: Duration,
    /// When the newest confirmed keepalive, or the opening, was sent.
    sent: Duration,
}

impl Lease {
    pub(super) fn new(ttl: Duration, grace: Option<Duration>, sent: Duration) -> Self {
        Self {
            ttl,
            grace: grace.unwrap_or(Duration::MAX).max(GRACE_MIN),
            sent,
        }
    }

    /// Counts a keepalive whose response arrives at `now`. It does not revive a lost session.
    pub(super) fn confirm(&mut self, sent: Duration, now: Duration) {
        if self.holds(now) {
            self.sent = self.sent.max(sent);
        }
    }

    pub(super) fn holds(self, now: Duration) -> bool {
        now < self.deadline()
    }

    /// When the next keepalive is due.
    pub(super) fn renewal(self) -> Duration {
        self.sent.saturating_add(self.span() / 2)
    }

    /// When the client gives up. In the time until the expiry, holders stop their work.
    pub(super) fn deadline(self) -> Duration {
        self.sent.saturating_add(self.span())
    }

    /// When a member can end the session.
    pub(crate) fn expiry(self) -> Duration {
        self.sent.saturating_add(self.ttl.min(self.grace))
    }

    /// When a member can end the session although its stream is open.
    pub(super) fn end_of_ttl(self) -> Duration {
        self.sent.saturating_add(self.ttl)
    }

    /// Members send at least two lines in this time.
    pub(super) fn silence_max(self) -> Duration {
        (self.ttl / 3 * 2).min(SILENCE_MAX)
    }

    fn span(self) -> Duration {
        (self.ttl / 3 * 2).min(self.grace / 6 * 5)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use serde::Deserialize;
    use serde::de::IgnoredAny;

    use super::*;

    #[derive(Deserialize)]
    struct Case {
        name: String,
        ttl_ms: u64,
        disconnect_grace_ms: Option<u64>,
        steps: Vec<Step>,
    }

    #[derive(Deserialize)]
    #[serde(rename_all = "snake_case")]
    enum Step {
        Run(u64),
        Suspend(u64),
        SetBack(IgnoredAny),
        Send(u32),
        Confirm(u32),
        Holds(bool),
        Due(bool),
    }

    #[test]
    fn the_deadline_follows_the_table_of_all_sdks() {
        let cases: Vec<Case> =
            serde_json::from_str(include_str!("../../../tests/deadlines.json")).unwrap();
        assert!(!cases.is_empty());
        for case in cases {
            let mut uptime = Duration::from_secs(1000);
            let grace = case.disconnect_grace_ms.map(Duration::from_millis);
            let mut lease = Lease::new(Duration::from_millis(case.ttl_ms), grace, uptime);
            let mut sent = HashMap::new();
            for (index, step) in case.steps.into_iter().enumerate() {
                let label = format!("{}, step {index}", case.name);
                match step {
                    // The uptime counts a suspension, and ignores the wall clock.
                    Step::Run(ms) | Step::Suspend(ms) => uptime += Duration::from_millis(ms),
                    Step::SetBack(_) => {}
                    Step::Send(number) => _ = sent.insert(number, uptime),
                    Step::Confirm(number) => lease.confirm(sent[&number], uptime),
                    Step::Holds(holds) => assert_eq!(lease.holds(uptime), holds, "{label}"),
                    Step::Due(is_due) => assert_eq!(uptime >= lease.renewal(), is_due, "{label}"),
                }
            }
        }
    }
}

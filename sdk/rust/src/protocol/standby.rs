//! Keeps an idle connection to the next endpoints. A hedge, and a keepalive after a failover, then
//! need no handshake.

use std::ops::Range;
use std::time::Duration;

use dial::uptime;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::endpoints::Endpoints;
use super::failback::probe;
use super::request::ATTEMPT_TIMEOUT;

/// A session with a longer delay has time for a handshake.
pub(super) const HEDGE_DELAY_MAX: Duration = Duration::from_secs(2);
const ENDPOINTS_MAX: usize = 2;
/// It ends before the pool closes an idle connection.
const INTERVAL: Range<Duration> = Duration::from_secs(20)..Duration::from_secs(40);

#[derive(Default)]
pub(super) struct Standby {
    /// The uptime of the next requests.
    due: Mutex<Duration>,
}

impl Standby {
    pub(super) fn refresh_if_due(&self, endpoints: &Endpoints) {
        let mut due = self.due.lock();
        if uptime() < *due {
            return;
        }
        *due = uptime() + rand::random_range(INTERVAL);
        for offset in (1..endpoints.count()).take(ENDPOINTS_MAX) {
            let route = endpoints.after_current(offset);
            tokio::spawn(async move { timeout(ATTEMPT_TIMEOUT, probe(&route, "/version")).await });
        }
    }
}

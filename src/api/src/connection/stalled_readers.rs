//! Frees the memory of clients that have stopped reading, when others need it.
//!
//! The member closes the whole connection. hyper does not poll a blocked stream, so it could only
//! cancel it, and etcd's clients do not retry that. After a lost connection, they resume their
//! watches by revision.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Weak};
use std::time::Duration;

use admission::{LogThrottle, Purpose};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;

use crate::connection::account::{Account, RequestState};

/// Time between two checks. Stalls are counted in checks, so that a pause of the member itself does
/// not count against its clients.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Checks without progress after which a response is stalled. The streams of a busy connection wait
/// for each other, so this is long.
const STALLED_CHECKS: u32 = 25;

/// The same for a stream of events, if its whole connection makes no progress.
const FROZEN_CHECKS: u32 = 5;

/// Observes the responses that have unsent bytes.
#[derive(Debug, Default)]
pub(crate) struct StalledReaders {
    /// Responses for the next check. `None` while no task runs the checks.
    new: Mutex<Option<Vec<Weak<RequestState>>>>,
    warning: LogThrottle,
    /// Number of responses that ended with their connection.
    pub(crate) ended: Counter,
}

struct Observed {
    request: Weak<RequestState>,
    /// Checks since the last progress of the response, and of its connection.
    stalled_checks: u32,
    frozen_checks: u32,
    /// The number of the connection's writes at the last check.
    writes: u64,
}

impl StalledReaders {
    /// Observes a response until it has no unsent bytes.
    pub(super) fn observe(self: &Arc<Self>, account: &Account) {
        if account.0.unsent.is_listed.swap(true, SeqCst) {
            return;
        }
        let start = || {
            tokio::spawn(Arc::clone(self).run());
            Vec::new()
        };
        self.new
            .lock()
            .get_or_insert_with(start)
            .push(Arc::downgrade(&account.0));
    }

    async fn run(self: Arc<Self>) {
        let mut observed = Vec::new();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let new = self.new.lock().replace(Vec::new());
            observed.extend(new.into_iter().flatten().map(|request| Observed {
                request,
                stalled_checks: 0,
                frozen_checks: 0,
                writes: 0,
            }));
            observed.retain_mut(|response| self.check(response));
            if observed.is_empty() && self.new.lock().take_if(|new| new.is_empty()).is_some() {
                return;
            }
        }
    }

    /// Returns whether to check the response again.
    fn check(&self, response: &mut Observed) -> bool {
        let Some(account) = response.request.upgrade().map(Account) else {
            return false;
        };
        let unsent = &account.0.unsent;
        if unsent.bytes.load(SeqCst) == 0 {
            unsent.is_listed.store(false, SeqCst);
            // A frame may have come between these two lines.
            return unsent.bytes.load(SeqCst) > 0 && !unsent.is_listed.swap(true, SeqCst);
        }
        if !response.is_stalled(&account) || !account.memory().is_contended() {
            return true;
        }
        self.ended.inc();
        account.connection().activity.close();
        if self.warning.is_due() {
            tracing::warn!(
                address = %account.connection().address,
                user = account.user(),
                "closed the connection of a client that does not read: see --max-client-memory"
            );
        }
        false
    }
}

impl Observed {
    /// Counts a check.
    fn is_stalled(&mut self, account: &Account) -> bool {
        self.stalled_checks += 1;
        self.frozen_checks += 1;
        if account.0.unsent.has_advanced.swap(false, SeqCst) {
            self.stalled_checks = 0;
        }
        let writes = account.connection().activity.writes();
        if std::mem::replace(&mut self.writes, writes) != writes {
            self.frozen_checks = 0;
        }
        self.stalled_checks >= STALLED_CHECKS
            || (self.frozen_checks >= FROZEN_CHECKS && account.0.purpose == Purpose::Streams)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Buf;

    use super::*;
    use crate::connection::account::tests::{request, server};

    #[tokio::test(start_paused = true)]
    async fn only_stalled_readers_end_and_only_if_their_memory_is_wanted() {
        for (purpose, is_reading, is_wanted, ends_in_second) in [
            (Purpose::Streams, false, true, Some(1)),
            (Purpose::Requests, false, true, Some(5)),
            (Purpose::Streams, true, true, None),
            (Purpose::Streams, false, false, None),
        ] {
            let account = request(&server(), purpose);
            let mut frame = account.sending(vec![7; 2 << 20].into()).unwrap();
            let connection = tokio::spawn(async move {
                loop {
                    tokio::time::sleep(2 * CHECK_INTERVAL).await;
                    if is_reading {
                        frame.advance(1);
                    }
                }
            });
            account
                .connection()
                .activity
                .is_served_by(connection.abort_handle());
            if is_wanted {
                assert!(account.memory().reserve(Purpose::Responses, 1).is_err());
            }
            let begun = tokio::time::Instant::now();
            let ended = tokio::time::timeout(Duration::from_secs(60), connection).await;
            assert_eq!(
                ended.ok().map(|_| begun.elapsed().as_secs()),
                ends_in_second
            );
        }
    }
}

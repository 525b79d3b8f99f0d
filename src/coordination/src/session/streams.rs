//! Open event streams of each session on this member, counted for
//! [`DisconnectGrace`](super::DisconnectGrace).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use model::{Identity, LeaseId};
use parking_lot::Mutex;

/// Maximum number of other streams whose rights the member checks in one step. Each check can
/// examine the keys of the session.
const CHECKS_MAX: usize = 4;

/// The id of a session and its owner. Streams of an ended session must not count for that of
/// another client with the same id.
type SessionKey = (LeaseId, String);

/// The clients of open streams, by session and by the number of the stream; sessions without a
/// grace period are not counted.
#[derive(Debug, Default)]
pub(crate) struct OpenStreams {
    clients: Mutex<BTreeMap<SessionKey, BTreeMap<u64, Identity>>>,
    next_number: AtomicU64,
}

impl OpenStreams {
    /// Counts a stream as open. Returns its number.
    pub(crate) fn opened(&self, session: SessionKey, client: Identity) -> u64 {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        self.clients
            .lock()
            .entry(session)
            .or_default()
            .insert(number, client);
        number
    }

    /// Counts a stream as closed.
    pub(crate) fn closed(&self, session: &SessionKey, number: u64) {
        let mut clients = self.clients.lock();
        if let Some(streams) = clients.get_mut(session) {
            streams.remove(&number);
            if streams.is_empty() {
                clients.remove(session);
            }
        }
    }

    /// Whether a session has a stream whose client `is_permitted`. A stream that fails this check
    /// no longer counts, so it fails only once. Returns `None` after [`CHECKS_MAX`] failures. The
    /// next call continues the search.
    pub(crate) fn has_permitted(
        &self,
        session: &SessionKey,
        is_permitted: impl Fn(&Identity) -> bool,
    ) -> Option<bool> {
        // The checks run without the lock, because the streams of all tenants need it.
        let first = || {
            self.clients
                .lock()
                .get(session)?
                .first_key_value()
                .map(|(at, client)| (*at, client.clone()))
        };
        for _ in 0..CHECKS_MAX {
            let Some((number, client)) = first() else {
                return Some(false);
            };
            if is_permitted(&client) {
                return Some(true);
            }
            self.closed(session, number);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn one_search_checks_few_streams_and_holds_no_lock_meanwhile() {
        let streams = OpenStreams::default();
        let session = (LeaseId::new(1), String::new());
        for _ in 0..=CHECKS_MAX {
            streams.opened(session.clone(), Identity::default());
        }
        let checks = Cell::new(0);
        let refuse = |_: &Identity| {
            assert!(!streams.clients.is_locked());
            checks.set(checks.get() + 1);
            false
        };
        assert_eq!(streams.has_permitted(&session, |_| true), Some(true));
        assert_eq!(
            (streams.has_permitted(&session, refuse), checks.get()),
            (None, CHECKS_MAX)
        );
        assert_eq!(
            (streams.has_permitted(&session, refuse), checks.get()),
            (Some(false), CHECKS_MAX + 1)
        );
        assert!(streams.clients.lock().is_empty());
    }
}

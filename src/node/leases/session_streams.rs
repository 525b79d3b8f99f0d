//! Open event streams of each session on this member, counted for [`DisconnectGrace`](crate::DisconnectGrace).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use model::{Identity, LeaseId};
use parking_lot::Mutex;

/// The id of a session and its owner. Streams of an ended session must not count for that of another client with the same id.
type SessionKey = (LeaseId, String);

/// The clients of open streams, by session and by the number of the stream; sessions without a grace period are not counted.
#[derive(Debug, Default)]
pub(crate) struct OpenStreams {
    clients: Mutex<BTreeMap<SessionKey, BTreeMap<u64, Identity>>>,
    next_number: AtomicU64,
}

impl OpenStreams {
    /// Counts a stream as open. Returns its number.
    pub(crate) fn opened(&self, session: SessionKey, client: Identity) -> u64 {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        self.clients.lock().entry(session).or_default().insert(number, client);
        number
    }

    /// Counts a stream as closed. Returns whether its session has no other stream whose client `is_permitted`. A stream that fails this check no
    /// longer counts, so it fails only once.
    pub(crate) fn closed(&self, session: &SessionKey, number: u64, is_permitted: impl Fn(&Identity) -> bool) -> bool {
        let mut clients = self.clients.lock();
        let Some(streams) = clients.get_mut(session) else { return true };
        streams.remove(&number);
        while let Some(stream) = streams.first_entry() {
            if is_permitted(stream.get()) {
                return false;
            }
            stream.remove();
        }
        clients.remove(session);
        true
    }
}

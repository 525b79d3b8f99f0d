//! Runs the task that feeds applied changes to the tracker. On the leader, the task also logs
//! claims that end abnormally.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::{Leadership, block_in_place};
use model::{Change, ClaimChange, LeaseEnd, LeaseId, Revision};
use node::privileged::{ApplyEvent, ApplyEventReceiver};
use node::{Handle, Node};
use parking_lot::Mutex;
use recipes::{is_claim_or_session, wait_queue_of};
use state::{ReadError, Reader};
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, sleep_until};

use crate::history::hold::{Cause, End};
use crate::history::tracker::Tracker;
use crate::history::warnings::Warnings;
use crate::session::ended_sessions::EndedSessions;

/// How long we let batches accumulate in the inbox. Waking up costs more than processing a batch.
const PAUSE: Duration = Duration::from_millis(5);

/// How long to wait before retrying if we fail to read the claims.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// How many events or keys we process before yielding.
const KEYS_AT_ONCE: usize = 1024;

/// The history that the recorder task has produced.
#[derive(Debug, Default)]
pub(crate) struct Recorded {
    pub(super) tracker: Mutex<Tracker>,
    /// The tracker has processed every change up to and including this revision.
    revision: watch::Sender<Revision>,
}

impl Recorded {
    /// Waits for the tracker to reach `revision`, which this member must already have applied.
    pub(super) async fn reach(&self, revision: Revision) {
        let mut watched = self.revision.subscribe();
        // The channel can't close, because `self` owns the sender.
        let _ = watched.wait_for(|watched| *watched >= revision).await;
    }
}

struct Recorder {
    recorded: Arc<Recorded>,
    handle: Handle,
    reader: Reader,
    leadership: watch::Receiver<Leadership>,
    apply_events: ApplyEventReceiver,
    revision: Revision,
    /// The leases whose keys we still have to load because we missed some batches, or `None` if
    /// everything is loaded.
    unread_leases: Option<Vec<UnreadLease>>,
    warnings: Warnings,
    /// The number of events processed since we last yielded.
    events: usize,
}

struct UnreadLease {
    id: LeaseId,
    from: Bound<Bytes>,
}

pub(crate) fn start(node: &mut Node) -> Arc<Recorded> {
    let member = node.privileged();
    let recorded = Arc::<Recorded>::default();
    let recorder = Recorder {
        recorded: Arc::clone(&recorded),
        handle: node.handle(),
        reader: member.reader().clone(),
        leadership: member.leadership(),
        // We also need the batches that have no claims, because readers wait for us to catch up to
        // the store's revision.
        apply_events: node.subscribe(|batch| !batch.changes.is_empty()),
        revision: Revision::ZERO,
        unread_leases: None,
        warnings: Warnings::default(),
        events: 0,
    };
    node.spawn("history", recorder.run());
    recorded
}

impl Recorder {
    /// Records history until the apply worker exits.
    async fn run(mut self) {
        loop {
            let wake = self.warnings.window_end();
            tokio::select! {
                biased;
                () = sleep_until(wake.unwrap_or_else(Instant::now)), if wake.is_some() => {
                    self.warnings.close_window();
                }
                event = self.apply_events.recv() => match event {
                    Some(event) => self.handle_event(event).await,
                    None => return,
                },
            }
            self.catch_up().await;
            self.recorded.revision.send_replace(self.revision);
            sleep(PAUSE).await;
        }
    }

    /// Drains the inbox and loads the tracker if necessary. We interleave the two, because the
    /// inbox would otherwise overflow whenever loading took a long time.
    async fn catch_up(&mut self) {
        loop {
            self.load_some().await;
            while let Some(event) = self.apply_events.try_recv() {
                self.handle_event(event).await;
            }
            if self.unread_leases.is_none() {
                return;
            }
        }
    }

    async fn handle_event(&mut self, event: ApplyEvent) {
        match event {
            ApplyEvent::Applied(batch) => {
                let mut claims = batch.claims.iter().peekable();
                for change in &batch.changes {
                    match claims.next_if(|claims| claims.change.revision == change.revision) {
                        _ if change.revision <= self.revision => {}
                        Some(claims) => self.follow(claims).await,
                        None => self.follow_keys_without_lease(change).await,
                    }
                }
                self.revision = self.revision.max(batch.revision);
            }
            ApplyEvent::Missed => self.begin_loading(),
        }
    }

    async fn follow(&mut self, claims: &ClaimChange) {
        let events = &claims.change.events;
        let stated = End {
            at_ms: claims.at_ms,
            cause: (&claims.cause).into(),
        };
        let with_session = End {
            at_ms: claims.at_ms,
            cause: Cause::WithSession(LeaseEnd::Closed),
        };
        let mut sessions = EndedSessions::default();
        for event in events.iter() {
            let end = if sessions.follow(event, &claims.cause) {
                &with_session
            } else {
                &stated
            };
            let abnormal = self
                .recorded
                .tracker
                .lock()
                .record_end(event, end, &claims.owners);
            if let Some(hold) = abnormal
                && let Some(end) = &hold.end
                && matches!(*self.leadership.borrow(), Leadership::Leader { .. })
            {
                self.warnings.warn(&event.kv.key, &hold, end);
            }
            self.count_event().await;
        }
        for event in events.iter() {
            self.recorded.tracker.lock().follow(event, claims.at_ms);
            self.count_event().await;
        }
    }

    /// Tracks changes to keys that have no lease.
    ///
    /// Such a key never has a hold of its own, but it blocks the claims behind it. Its batch
    /// doesn't carry a timestamp, so we use the current time.
    async fn follow_keys_without_lease(&mut self, change: &Change) {
        for event in change.events.iter() {
            if wait_queue_of(&event.kv.key).is_some() {
                let now_ms = self.handle.wall_clock_ms();
                self.recorded.tracker.lock().follow(event, now_ms);
            }
            self.count_event().await;
        }
    }

    /// Starts reloading the tracker. We find the keys through their leases, because scanning the
    /// store would also walk over every deleted claim.
    fn begin_loading(&mut self) {
        self.recorded.tracker.lock().begin_loading();
        self.revision = self.reader.revision();
        let leases = self
            .reader
            .leases()
            .into_iter()
            .map(|(id, ..)| UnreadLease {
                id,
                from: Bound::Unbounded,
            });
        self.unread_leases = Some(leases.collect());
    }

    async fn load_some(&mut self) {
        let Some(unread) = &mut self.unread_leases else {
            return;
        };
        let keys = next_keys(&self.reader, unread);
        let is_last = unread.is_empty();
        if let Err(error) = block_in_place(|| self.load(&keys)) {
            tracing::debug!(%error, "failed to load claims for the lock history; retrying");
            sleep(RETRY_AFTER).await;
            self.begin_loading();
        } else if is_last {
            self.unread_leases = None;
            let now_ms = self.handle.wall_clock_ms();
            self.recorded.tracker.lock().finish_loading(now_ms);
        }
        yield_now().await;
    }

    fn load(&self, keys: &[Bytes]) -> Result<(), ReadError> {
        for key in keys.iter().filter(|key| is_claim_or_session(key)) {
            // The store is ahead of the tracker. Any newer keys will arrive with their batch.
            if let Some(mut kv) = self.reader.get_at(key, Revision::ZERO)?
                && kv.create_revision <= self.revision
                && kv.lease.is_some()
            {
                let since_ms = wait_queue_of(key)
                    .and_then(|(_, prefix)| self.reader.first_since(prefix, kv.create_revision));
                // Like a key without a lease, a superseded claim blocks its lock without holding it.
                if self.reader.is_superseded(kv.lease) {
                    kv.lease = LeaseId::NONE;
                }
                self.recorded.tracker.lock().insert(&kv, since_ms);
            }
        }
        Ok(())
    }

    async fn count_event(&mut self) {
        self.events += 1;
        if self.events == KEYS_AT_ONCE {
            self.events = 0;
            yield_now().await;
        }
    }
}

/// Returns up to [`KEYS_AT_ONCE`] more keys to load, visiting at most that many leases.
fn next_keys(reader: &Reader, unread: &mut Vec<UnreadLease>) -> Vec<Bytes> {
    let mut keys: Vec<Bytes> = Vec::new();
    for _ in 0..KEYS_AT_ONCE {
        let Some(UnreadLease { id, from }) = unread.pop() else {
            break;
        };
        let space = KEYS_AT_ONCE - keys.len();
        let _ = reader.with_lease_keys(id, |attached| {
            let rest = attached.range::<Bytes, _>((from, Bound::Unbounded));
            keys.extend(rest.take(space).cloned());
        });
        if let Some(last) = keys.get(KEYS_AT_ONCE - 1) {
            let from = Bound::Excluded(last.clone());
            unread.push(UnreadLease { id, from });
            break;
        }
    }
    keys
}

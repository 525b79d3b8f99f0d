//! Runs the task that feeds applied changes to the tracker and records the losses that it finds. On
//! the leader, the task also reports them.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::{Leadership, block_in_place};
use futures::future::{OptionFuture, join};
use model::{Change, ClaimChange, Event, LeaseEnd, LeaseId, Revision};
use node::privileged::{ApplyEvent, ApplyEventReceiver};
use node::{Handle, Node};
use parking_lot::Mutex;
use recipes::lock::SemaphoreLimit;
use recipes::{ResourceKind, is_claim_or_session, wait_queue_of};
use state::{ReadError, Reader};
use tokio::sync::{oneshot, watch};
use tokio::task::yield_now;
use tokio::time::sleep;

use crate::history::hold::{Cause, End, Loss, Position};
use crate::history::losses::Losses;
use crate::history::reports::Reports;
use crate::history::saver::{Saver, Unsaved};
use crate::history::tracker::{Tracker, resource_of};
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
    pub(super) losses: Mutex<Losses>,
    /// The losses on their way to the file, or `None` if the member has no data directory.
    pub(super) unsaved: Option<Unsaved>,
    pub(super) reports: Reports,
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
    stopping: watch::Receiver<bool>,
    /// The number of events processed since we last yielded.
    events: usize,
}

struct UnreadLease {
    id: LeaseId,
    from: Bound<Bytes>,
}

pub(crate) fn start(node: &mut Node) -> Arc<Recorded> {
    let member = node.privileged();
    let mut recorded = Recorded::default();
    let saver = node.losses_file().map(|path| {
        let saver = Saver::new(path, member.cluster_id());
        block_in_place(|| saver.load(recorded.losses.get_mut()));
        recorded.unsaved = Some(saver.inbox());
        saver
    });
    let recorded = Arc::new(recorded);
    member.serve_losses(Arc::clone(&recorded) as _);
    let handle = node.handle();
    // We also need the batches that have no claims, because readers wait for us to catch up to the
    // store's revision.
    let apply_events = node.subscribe(|batch| !batch.changes.is_empty());
    let shared = Arc::clone(&recorded);
    node.spawn_to_end("history", move |stopping| async move {
        let recorder = Recorder {
            recorded: Arc::clone(&shared),
            handle,
            reader: member.reader().clone(),
            leadership: member.leadership(),
            apply_events,
            revision: Revision::ZERO,
            unread_leases: None,
            stopping,
            events: 0,
        };
        let (running, finished) = oneshot::channel();
        let recording = async {
            recorder.run().await;
            drop(running);
        };
        let saving = saver.map(|saver| saver.run(&shared.losses, finished));
        join(recording, OptionFuture::from(saving)).await;
    });
    recorded
}

impl Recorder {
    /// Records history until the member stops or the apply worker exits.
    async fn run(mut self) {
        loop {
            tokio::select! {
                biased;
                _ = self.stopping.changed() => return self.drain().await,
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
            self.drain().await;
            if self.unread_leases.is_none() || *self.stopping.borrow() {
                return;
            }
        }
    }

    async fn drain(&mut self) {
        while let Some(event) = self.apply_events.try_recv() {
            self.handle_event(event).await;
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
                if self.unread_leases.is_none() {
                    self.recorded.losses.lock().coverage.extend(self.revision);
                }
            }
            ApplyEvent::Missed => {
                if self.revision > Revision::ZERO && self.is_leader() {
                    tracing::warn!(
                        "the lock history fell behind, so some lost claims may not have been \
                         logged or counted"
                    );
                }
                self.begin_loading();
            }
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
        let revision = claims.change.revision;
        let mut losses = Vec::new();
        for (event, index) in events.iter().zip(0..) {
            let end = if sessions.follow(event, &claims.cause) {
                &with_session
            } else {
                &stated
            };
            let is_lost = end.cause.is_abnormal();
            let limit = is_lost.then(|| self.limit_before(event, revision));
            let tracker = &self.recorded.tracker;
            let lost = tracker
                .lock()
                .record_end(event, end, &claims.owners, limit.flatten());
            losses.extend(lost.map(|(resource, hold)| Loss {
                position: Position { revision, index },
                resource,
                hold,
            }));
            self.count_event().await;
        }
        if !losses.is_empty() {
            self.record(losses);
        }
        for event in events.iter() {
            self.recorded.tracker.lock().follow(event, claims.at_ms);
            self.count_event().await;
        }
    }

    /// If `event` is about a claim on a semaphore, returns the limit that applied before
    /// `revision`.
    fn limit_before(&self, event: &Event, revision: Revision) -> Option<SemaphoreLimit> {
        let key = &event.kv.key;
        wait_queue_of(key).filter(|(kind, _)| *kind == ResourceKind::Semaphores)?;
        let record = resource_of(key)?.record();
        let read = |revision| self.reader.get_at(&record, revision);
        // If that revision has just been compacted, the current limit is our best guess.
        let before = Revision::new(revision.get() - 1);
        let kv = block_in_place(|| read(before).or_else(|_| read(Revision::ZERO))).ok()??;
        Some(SemaphoreLimit::read(&kv.value))
    }

    /// Records and reports the losses of one revision.
    fn record(&self, mut losses: Vec<Loss>) {
        // While the tracker is loading, it can mistake a waiter for a holder.
        if self.unread_leases.is_none() {
            let mut known = self.recorded.losses.lock();
            // After a crash, the member may apply entries whose losses it has already saved.
            losses.retain(|loss| known.add(loss.clone()));
            drop(known);
            if let Some(unsaved) = &self.recorded.unsaved {
                unsaved.add(&losses);
            }
        }
        if self.is_leader() {
            self.recorded.reports.report(&losses);
        }
    }

    fn is_leader(&self) -> bool {
        matches!(*self.leadership.borrow(), Leadership::Leader { .. })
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
            let coverage = &mut self.recorded.losses.lock().coverage;
            coverage.resume(self.revision, now_ms);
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

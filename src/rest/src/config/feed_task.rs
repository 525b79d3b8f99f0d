//! The task that fills a feed: the changes of all layers in the order of their revisions.
//!
//! Each layer has its own watcher. A watcher can be behind the others, at the beginning or because
//! the task was slow. So a change is only released when the hub has confirmed that all watchers
//! have delivered everything up to its revision. A client that resumes from the cursor of a change
//! has then seen all older ones.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use configuration::layers::{Pointers, Selection};
use model::{Event, Identity, Revision};
use node::{MemoryReservation, WatchMessage, WatchRequest};
use tokio::sync::watch as latest;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};

use crate::config::feed::{BACKLOG_MAX, Backlog, FeedEnd};
use crate::rendering::bytes_of;
use crate::state::Rest;

/// Capacity of the queue between the hub and the task, in messages.
const QUEUED_MESSAGES: usize = 16;

/// Maximum number of revisions that are held back. Beyond that, the oldest two become one. The
/// backlog then drops that one, so followers learn that they have skipped changes.
const HELD_BACK_MAX: usize = BACKLOG_MAX + 1;

/// Time until the task asks the hub again whether all watchers have caught up.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// Time between two requests for the progress of a quiet feed. Followers send it with their
/// heartbeats.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// The state of the task.
pub(crate) struct FeedTask {
    rest: Rest,
    /// The first follower. The task uses its tenant, and not its rights.
    caller: Identity,
    selection: Selection,
    /// The keys of the pointers. The watchers also deliver other keys between them.
    keys: BTreeSet<Bytes>,
    /// The pointers after the last change of the feed.
    published: Pointers,
    /// The pointers with the changes that are held back.
    newest: Pointers,
    held: HeldBack,
    memory: Option<MemoryReservation>,
}

/// Changes that wait for slower watchers.
#[derive(Debug)]
struct HeldBack {
    changes: BTreeMap<Revision, Pointers>,
    /// All watchers have delivered everything up to this revision.
    complete: Revision,
}

impl FeedTask {
    /// A task for the changes after `start`. `pointers` are of that revision.
    pub(crate) fn new(
        rest: &Rest,
        caller: &Identity,
        selection: &Selection,
        start: Revision,
        pointers: Pointers,
    ) -> Self {
        Self {
            rest: rest.clone(),
            caller: caller.clone(),
            selection: selection.clone(),
            keys: selection.pointer_keys(),
            published: pointers.clone(),
            newest: pointers,
            held: HeldBack {
                changes: BTreeMap::new(),
                complete: start,
            },
            memory: None,
        }
    }

    /// Fills the feed until it ends or has no followers.
    pub(crate) async fn run(mut self, feed: latest::Sender<Backlog>) {
        tokio::select! {
            biased;
            () = feed.closed() => {}
            Err(end) = self.fill(&feed) => feed.send_modify(|backlog| backlog.close(end)),
        }
    }

    async fn fill(&mut self, feed: &latest::Sender<Backlog>) -> Result<Infallible, FeedEnd> {
        let stream = self.rest.handle.watch_for(&self.caller, QUEUED_MESSAGES);
        for layer in 0..self.selection.layers.len() {
            let request = WatchRequest::new(self.selection.range_of(layer));
            stream
                .create(request.starting_at(self.held.complete.next()))
                .await;
        }
        let mut requested_at = Instant::now();
        // Whether the hub has got a request since the oldest change that is held back.
        let mut has_requested = false;
        loop {
            self.count_memory(feed)?;
            has_requested &= !self.held.changes.is_empty();
            let delay = if self.held.changes.is_empty() {
                Some(PROGRESS_INTERVAL)
            } else {
                // The hub does not respond while a watcher is behind, so the request is repeated.
                has_requested.then_some(RETRY_BACKOFF)
            };
            let stream = &stream;
            let request = async move {
                if let Some(delay) = delay {
                    sleep_until(requested_at + delay).await;
                }
                stream.request_progress().await;
            };
            tokio::select! {
                // The request comes first, because reports of a rollout can keep the queue filled.
                biased;
                () = request => {
                    requested_at = Instant::now();
                    has_requested = true;
                }
                message = stream.recv() => {
                    self.take(message.ok_or(FeedEnd::Stopped)?).await?;
                    self.publish(feed);
                    // A long history can fill the queue as fast as this loop takes from it.
                    yield_now().await;
                }
            }
        }
    }

    /// Processes a message of the hub.
    async fn take(&mut self, message: WatchMessage) -> Result<(), FeedEnd> {
        match message {
            WatchMessage::Events(events) => {
                let followed: Vec<&Event> = events
                    .iter()
                    .filter(|event| self.keys.contains(&event.kv.key))
                    .collect();
                let bytes = bytes_of(followed.iter().map(|event| &event.kv));
                let hold_back = || {
                    for event in followed {
                        let mut change = Pointers::default();
                        change.follow(&self.selection, event);
                        // Each report of a client writes the rollout. It must not wake all others.
                        if !self.newest.includes(&change) {
                            self.newest.apply(change.clone());
                            self.held.add(event.kv.mod_revision, change);
                        }
                    }
                };
                // The member parses each rollout, which can take long.
                self.rest.render(&self.caller, bytes, hold_back).await;
                // A single watcher delivers everything in order.
                if self.selection.layers.len() == 1
                    && let Some(last) = events.iter().last()
                {
                    self.held.complete = last.kv.mod_revision;
                }
            }
            WatchMessage::Progress { id: None, revision } => {
                self.held.complete = self.held.complete.max(revision);
            }
            WatchMessage::Progress { id: Some(_), .. } | WatchMessage::Created { .. } => {}
            // The ranges are not empty and nothing here cancels a watcher. So all of these mean
            // that the followers have to start again.
            WatchMessage::Compacted { .. }
            | WatchMessage::CreateRefused { .. }
            | WatchMessage::Canceled { .. } => return Err(FeedEnd::Compacted),
        }
        Ok(())
    }

    /// Moves the complete changes to the feed. Progress alone wakes no follower.
    fn publish(&mut self, feed: &latest::Sender<Backlog>) {
        feed.send_if_modified(|backlog| {
            backlog.complete = self.held.complete;
            let mut has_changed = false;
            while let Some((revision, change)) = self.held.next() {
                self.published.apply(change);
                backlog.push(revision, self.published.clone());
                has_changed = true;
            }
            has_changed
        });
    }

    /// Counts the rollouts of the task and its feed as followed keys of the tenant.
    fn count_memory(&mut self, feed: &latest::Sender<Backlog>) -> Result<(), FeedEnd> {
        let own = self.held.changes.values().chain([&self.published]);
        let bytes = own.map(Pointers::memory).sum::<usize>() + feed.borrow().memory();
        match &mut self.memory {
            Some(memory) if bytes <= memory.bytes() => memory.set(bytes),
            memory => {
                let prefix = self.selection.set().prefix();
                let counted = self.rest.count_kept(&self.caller, &prefix, bytes);
                *memory = counted.map_err(FeedEnd::Refused)?;
            }
        }
        Ok(())
    }
}

impl HeldBack {
    fn add(&mut self, revision: Revision, change: Pointers) {
        self.changes.entry(revision).or_default().apply(change);
        if self.changes.len() > HELD_BACK_MAX
            && let Some((_, mut oldest)) = self.changes.pop_first()
            && let Some(mut next) = self.changes.first_entry()
        {
            oldest.apply(std::mem::take(next.get_mut()));
            *next.get_mut() = oldest;
        }
    }

    /// Takes the oldest change, unless a watcher can still deliver an older one.
    fn next(&mut self) -> Option<(Revision, Pointers)> {
        let oldest = self
            .changes
            .first_entry()
            .filter(|oldest| *oldest.key() <= self.complete)?;
        Some(oldest.remove_entry())
    }
}

#[cfg(test)]
mod tests {
    use configuration::set::ConfigSet;
    use model::{EventKind, KeyValue};
    use recipes::names::Namespace;

    use super::*;
    use crate::config::layers::selection_of;
    use crate::request::query::Query;

    fn selection() -> Selection {
        let set = ConfigSet::parse(Namespace::default(), "shop", "prod").unwrap();
        selection_of(set, &mut Query::default()).unwrap()
    }

    /// Adds a change that moves the label of a layer to the release with the number of the
    /// revision.
    fn add(held: &mut HeldBack, layer: usize, revision: i64) {
        let key = selection().layers[layer].key("labels/live");
        let kv = KeyValue {
            key,
            value: revision.to_string().into(),
            ..KeyValue::default()
        };
        let event = Event {
            kind: EventKind::Put,
            kv,
            previous: None,
        };
        let mut change = Pointers::default();
        change.follow(&selection(), &event);
        held.add(Revision::new(revision), change);
    }

    fn held() -> HeldBack {
        HeldBack {
            changes: BTreeMap::new(),
            complete: Revision::new(1),
        }
    }

    fn released(held: &mut HeldBack) -> Vec<i64> {
        std::iter::from_fn(|| held.next())
            .map(|(revision, _)| revision.get())
            .collect()
    }

    /// A client that resumes from the cursor of the newer change would never get the older one.
    #[test]
    fn a_change_waits_for_the_watchers_that_are_behind() {
        let mut held = held();
        add(&mut held, 1, 9);
        assert_eq!(released(&mut held), [0; 0]);
        add(&mut held, 0, 5);
        held.complete = Revision::new(7);
        assert_eq!((released(&mut held), held.changes.len()), (vec![5], 1));
        held.complete = Revision::new(9);
        assert_eq!(released(&mut held), [9]);
    }

    #[test]
    fn held_back_changes_are_bounded() {
        let mut held = held();
        for revision in 2..=i64::try_from(HELD_BACK_MAX).unwrap() + 3 {
            add(&mut held, usize::from(revision == 2), revision);
        }
        held.complete = Revision::new(i64::MAX);
        let (revision, change) = held.next().unwrap();
        assert_eq!((revision.get(), held.changes.len()), (4, HELD_BACK_MAX - 1));
        assert_eq!(
            change.versions(&selection()),
            [Some(4), Some(2)],
            "the newest of a key counts"
        );
    }
}

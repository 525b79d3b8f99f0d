//! The history of a configuration: the changes of all its layers in the order of their revisions.
//!
//! Each layer has its own watcher. A watcher can be behind the others, at the beginning or because
//! the client was slow. So a change is only released when the hub has confirmed that all watchers
//! have delivered everything up to its revision. A client that resumes from the cursor of a change
//! has then seen all older ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use configuration::layers::{Pointers, Selection};
use model::{Identity, Revision};
use node::{WatchMessage, WatchRequest, WatchStream};
use tokio::task::yield_now;
use tokio::time::sleep;

use crate::events::framing::{Awaited, Frame, Heartbeat};
use crate::events::resume::Progress;
use crate::rendering::{bytes_of, render};
use crate::state::Rest;

/// Capacity of the queue between the hub and the connection, in messages.
const QUEUED_MESSAGES: usize = 16;

/// Maximum number of revisions that are held back. Beyond that, the oldest two become one.
const HELD_BACK_MAX: usize = 32;

/// Time until the stream asks the hub again whether all watchers have caught up.
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// The changes of a configuration after a revision.
pub(crate) struct Changes {
    stream: WatchStream,
    selection: Selection,
    /// The keys of the pointers. The watchers also deliver other keys between them.
    keys: BTreeSet<Bytes>,
    pointers: Pointers,
    /// `pointers` include all changes up to this revision.
    seen: Revision,
    held: HeldBack,
    /// Whether a progress request to the hub is pending.
    has_requested: bool,
    /// Whether the stream has to send a progress event.
    owes_progress: bool,
    is_compacted: bool,
}

/// Changes that wait for slower watchers.
#[derive(Debug)]
struct HeldBack {
    changes: BTreeMap<Revision, Pointers>,
    /// All watchers have delivered everything up to this revision.
    complete: Revision,
}

/// Progress in the history of a configuration.
#[derive(Debug)]
enum Update {
    /// Labels or rollouts changed at this revision.
    Changed(Revision),
    /// Nothing changed up to this revision.
    Progress(Revision),
    /// The history after the last change is compacted.
    Compacted,
}

/// Next step of an event stream about a configuration.
pub(crate) enum NextStep {
    /// Announce the change at this revision.
    Announce(Revision),
    /// Start again from the present configuration, because the history is compacted.
    StartAgain,
    /// Send this frame.
    Send(Frame),
    /// Send this frame and end.
    End(Frame),
}

impl HeldBack {
    fn add(&mut self, revision: Revision, change: impl FnOnce(&mut Pointers)) {
        change(self.changes.entry(revision).or_default());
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

    /// Number of changes that are complete.
    fn ready(&self) -> usize {
        self.changes.range(..=self.complete).count()
    }
}

impl Changes {
    /// The changes after `seen`. `pointers` are of that revision.
    pub(crate) async fn after(
        rest: &Rest,
        caller: &Identity,
        selection: &Selection,
        seen: Revision,
        pointers: Pointers,
    ) -> Self {
        let stream = rest.handle.watch_for(caller, QUEUED_MESSAGES);
        for layer in 0..selection.layers.len() {
            stream
                .create(WatchRequest::new(selection.range_of(layer)).starting_at(seen.next()))
                .await;
        }
        Self {
            stream,
            selection: selection.clone(),
            keys: selection.pointer_keys(),
            pointers,
            seen,
            held: HeldBack {
                changes: BTreeMap::new(),
                complete: seen,
            },
            has_requested: false,
            owes_progress: false,
            is_compacted: false,
        }
    }

    /// The last revision, and the pointers at it.
    pub(crate) fn seen(&self) -> (Revision, &Pointers) {
        (self.seen, &self.pointers)
    }

    /// Applies the next complete change to the pointers.
    fn follow(&mut self) -> Option<Revision> {
        let (revision, change) = self.held.next()?;
        self.seen = self.seen.max(revision);
        self.pointers.apply(change);
        Some(self.seen)
    }

    /// Applies all complete changes, and returns the last revision that changed something.
    pub(crate) fn catch_up(&mut self) -> Option<Revision> {
        std::iter::from_fn(|| self.follow()).last()
    }

    /// Number of complete changes. It is large if the client was slow.
    pub(crate) async fn backlog(&mut self) -> usize {
        for _ in 0..QUEUED_MESSAGES {
            let Some(message) = self.stream.try_recv() else {
                break;
            };
            // Drops progress events: a client that is behind does not need them.
            let _ = self.take(message);
            yield_now().await;
        }
        self.held.ready()
    }

    /// The pointers after the next change; `None` if the history is compacted.
    ///
    /// # Cancel safety
    ///
    /// A change is not lost when the future is dropped.
    pub(crate) async fn next(&mut self) -> Option<(Revision, Pointers)> {
        loop {
            match self.next_update().await? {
                Update::Changed(revision) => return Some((revision, self.pointers.clone())),
                Update::Progress(_) => {}
                Update::Compacted => return None,
            }
        }
    }

    /// The next step of a stream with this heartbeat.
    pub(crate) async fn next_step(&mut self, rest: &Rest, heartbeat: &mut Heartbeat) -> NextStep {
        match heartbeat.wait_for(self.next_update()).await {
            Awaited::Ready(Some(Update::Changed(revision))) => NextStep::Announce(revision),
            Awaited::Ready(Some(Update::Compacted)) => NextStep::StartAgain,
            Awaited::Ready(Some(Update::Progress(revision))) => {
                let progress = Progress {
                    revision: revision.get(),
                };
                NextStep::Send(
                    Frame::event("progress", &progress).resumable(&rest.cursor(revision)),
                )
            }
            Awaited::Idle => {
                self.owes_progress = true;
                self.stream.request_progress().await;
                NextStep::Send(Frame::Ping)
            }
            Awaited::Ready(None) | Awaited::End => NextStep::End(heartbeat.closing_event()),
        }
    }

    /// The next change or progress; `None` when the member stops.
    ///
    /// # Cancel safety
    ///
    /// A change is not lost when the future is dropped.
    async fn next_update(&mut self) -> Option<Update> {
        loop {
            if let Some(revision) = self.follow() {
                return Some(Update::Changed(revision));
            }
            if self.is_compacted {
                return Some(Update::Compacted);
            }
            let is_unconfirmed = !self.held.changes.is_empty();
            let message = tokio::select! {
                biased;
                message = self.stream.recv() => message?,
                () = self.stream.request_progress(), if is_unconfirmed && !self.has_requested => {
                    self.has_requested = true;
                    continue;
                }
                // The hub does not respond while a watcher is behind, so the request is repeated.
                () = sleep(RETRY_BACKOFF), if is_unconfirmed && self.has_requested => {
                    self.has_requested = false;
                    continue;
                }
            };
            if let Some(revision) = self.take(message) {
                return Some(Update::Progress(revision));
            }
            // A long history can fill the queue as fast as this loop takes from it.
            yield_now().await;
        }
    }

    /// Processes a message of the hub. Returns a revision if the stream has to send a progress
    /// event.
    fn take(&mut self, message: WatchMessage) -> Option<Revision> {
        match message {
            WatchMessage::Events(events) => {
                let followed = || {
                    events
                        .iter()
                        .filter(|event| self.keys.contains(&event.kv.key))
                };
                // The member parses each rollout, which can take long.
                render(bytes_of(followed().map(|event| &event.kv)), || {
                    for event in followed() {
                        self.held.add(event.kv.mod_revision, |change| {
                            change.follow(&self.selection, event)
                        });
                    }
                });
                // A single watcher delivers everything in order.
                if self.selection.layers.len() == 1
                    && let Some(last) = events.iter().last()
                {
                    self.held.complete = last.kv.mod_revision;
                }
                None
            }
            WatchMessage::Progress { id: None, revision } => {
                self.has_requested = false;
                self.held.complete = self.held.complete.max(revision);
                if !self.held.changes.is_empty() || revision <= self.seen {
                    return None;
                }
                self.seen = revision;
                std::mem::take(&mut self.owes_progress).then_some(revision)
            }
            WatchMessage::Progress { id: Some(_), .. } | WatchMessage::Created { .. } => None,
            // The ranges are not empty and nothing here cancels a watcher. So all of these mean
            // that the stream has to start again.
            WatchMessage::Compacted { .. }
            | WatchMessage::CreateRefused { .. }
            | WatchMessage::Canceled { .. } => {
                self.is_compacted = true;
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use configuration::set::ConfigSet;
    use model::{Event, EventKind, KeyValue};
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
        held.add(Revision::new(revision), |change| {
            change.follow(&selection(), &event)
        });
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
        assert_eq!((released(&mut held), held.ready()), (vec![5], 0));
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
        assert_eq!((revision.get(), held.ready()), (4, HELD_BACK_MAX - 1));
        assert_eq!(
            change.versions(&selection()),
            [Some(4), Some(2)],
            "the newest of a key counts"
        );
    }
}

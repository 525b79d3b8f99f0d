//! The changes of a configuration for one stream or long poll: its position in a shared feed.

use std::sync::Arc;
use std::time::Duration;

use configuration::selection::Selection;
use model::{Identity, Revision};
use node::{Consistency, Freshness};
use tokio::sync::watch as latest;
use tokio::time::Instant;

use crate::config::error::Error;
use crate::config::feed::{Feed, FeedEnd, FeedState};
use crate::config::feed_task::FeedTask;
use crate::config::release::identify;
use crate::config::selected::{Lookup, lookup, pointers};
use crate::coordinator::Coordinator;
use crate::wait::client_wait::wait_for_clients;

/// The changes of a set's pointers. The caller's rights are checked only at the start.
#[derive(Debug)]
pub struct Changes {
    /// Keeps the feed alive. The map of feeds has only weak references, so later followers can join
    /// it only while one follower holds it.
    _feed: Arc<Feed>,
    state: latest::Receiver<FeedState>,
    pub(super) selection: Selection,
    /// The follower has got all changes up to this revision.
    seen: Revision,
    /// The number of the client's release at that revision.
    pub(super) version: Option<u64>,
    /// Whether that is the release of an active rollout.
    pub(super) is_rolling_out: bool,
}

impl Changes {
    /// Follows the changes after the newest revision of this member.
    ///
    /// # Errors
    ///
    /// [`Error::Read`] if the member cannot read for the caller.
    pub async fn start(
        coordinator: &Coordinator,
        caller: &Identity,
        selection: &Selection,
    ) -> Result<Self, Error> {
        Self::after(coordinator, caller, selection, Revision::ZERO).await
    }

    /// Follows the changes after a revision that this member has applied; `None` if it is
    /// compacted.
    ///
    /// # Errors
    ///
    /// [`Error::Read`] if the member cannot read for the caller.
    pub async fn resume(
        coordinator: &Coordinator,
        caller: &Identity,
        selection: &Selection,
        seen: Revision,
    ) -> Result<Option<Self>, Error> {
        match Self::after(coordinator, caller, selection, seen).await {
            Err(error) if error.is_compacted() => Ok(None),
            changes => changes.map(Some),
        }
    }

    /// The revision of the last change or progress.
    pub const fn seen(&self) -> Revision {
        self.seen
    }

    /// The configuration that the client follows.
    pub const fn selection(&self) -> &Selection {
        &self.selection
    }

    /// Waits for a change, and moves to the newest one.
    ///
    /// # Errors
    ///
    /// The feed has ended. After [`FeedEnd::Compacted`], the caller starts again.
    ///
    /// # Cancel safety
    ///
    /// A change is not lost when the future is dropped.
    pub async fn next(&mut self) -> Result<(), FeedEnd> {
        while !self.try_next()? {
            self.state.changed().await.map_err(|_| FeedEnd::Stopped)?;
        }
        Ok(())
    }

    /// Moves to the revision of the feed, if that has advanced without a change.
    pub fn progress(&mut self) -> Option<Revision> {
        let state = self.state.borrow();
        if state.complete <= self.seen || state.after(self.seen).is_some() {
            return None;
        }
        self.seen = state.complete;
        Some(self.seen)
    }

    async fn after(
        coordinator: &Coordinator,
        caller: &Identity,
        selection: &Selection,
        at: Revision,
    ) -> Result<Self, Error> {
        let set = &selection.set;
        let (seen, pointers) = pointers(coordinator, caller, set, at).await?;
        let version = pointers.version(selection);
        let is_rolling_out = pointers.is_rolling_out(version);
        let feeds = &coordinator.shared.configs.feeds;
        let (feed, sender) = feeds.join(caller.tenant(), set.prefix(), seen);
        if let Some(sender) = sender {
            node::spawn(FeedTask::new(coordinator, caller, set, pointers).run(sender));
        }
        Ok(Self {
            state: feed.state.clone(),
            _feed: feed,
            selection: selection.clone(),
            seen,
            version,
            is_rolling_out,
        })
    }

    /// Moves to the newest change. Returns whether there was one.
    fn try_next(&mut self) -> Result<bool, FeedEnd> {
        let state = self.state.borrow_and_update();
        let Some((revision, pointers)) = state.after(self.seen).cloned() else {
            return state.end.clone().map_or(Ok(false), Err);
        };
        drop(state);
        self.seen = revision;
        self.version = pointers.version(&self.selection);
        self.is_rolling_out = pointers.is_rolling_out(self.version);
        Ok(true)
    }
}

/// Waits until a client gets another release than `known`, for at most `timeout`. Returns the
/// release that it gets then. A compaction can end the wait early. `known` must come from a current
/// read.
///
/// # Errors
///
/// [`Error::Read`] if the member cannot read for the caller.
///
/// # Cancel safety
///
/// The function only reads.
pub async fn wait_for_change(
    coordinator: &Coordinator,
    caller: &Identity,
    selection: &Selection,
    known: Lookup,
    timeout: Duration,
) -> Result<Lookup, Error> {
    let deadline = Instant::now() + timeout;
    // The reads are boxed, because they would otherwise enlarge this future for the whole wait, and
    // a whole fleet can wait at once.
    let read_again = || {
        Box::pin(lookup(
            coordinator,
            caller,
            selection,
            Consistency::Linearizable,
        ))
    };
    let resumed = Box::pin(Changes::resume(
        coordinator,
        caller,
        selection,
        known.revision,
    ));
    let Some(mut changes) = resumed.await? else {
        return read_again().await;
    };
    let id = loop {
        let has_timed_out = match wait_for_clients(deadline, changes.next()).await {
            Ok(Ok(())) => false,
            Ok(Err(FeedEnd::Refused(error))) => return Err(Error::Read(error)),
            Ok(Err(FeedEnd::Compacted | FeedEnd::Stopped)) => return read_again().await,
            Err(_) => true,
        };
        // Compare the release's id, and not just its number. The feed skips to the newest change,
        // so the set may have been deleted and published again with the same number in between.
        let id = Box::pin(identify(
            coordinator,
            caller,
            &selection.set,
            changes.version,
        ))
        .await?;
        if has_timed_out || (id.version.is_some() && id != known.id) {
            break id;
        }
    };
    Ok(Lookup {
        id,
        revision: changes.seen,
        freshness: Freshness::Current,
        is_rolling_out: changes.is_rolling_out,
    })
}

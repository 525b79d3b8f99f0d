//! The changes of a configuration for one stream or long poll: its position in a shared feed.

use std::sync::Arc;

use configuration::layers::{Pointers, Selection};
use model::{Identity, Revision};
use tokio::sync::watch as latest;

use crate::config::feed::{Backlog, Feed, FeedEnd};
use crate::config::feed_task::FeedTask;
use crate::config::layers::name_of;
use crate::events::framing::{Awaited, Frame, Heartbeat};
use crate::events::resume::Progress;
use crate::problem::Problem;
use crate::state::Rest;

/// The changes of a configuration after a revision.
pub(crate) struct Changes {
    /// Lets other followers find the feed.
    _feed: Arc<Feed>,
    backlog: latest::Receiver<Backlog>,
    /// The follower has got all changes up to this revision.
    seen: Revision,
}

/// A change of labels or rollouts.
pub(crate) struct Change {
    pub(crate) revision: Revision,
    /// The releases to which they now lead the client.
    pub(crate) versions: Vec<Option<u64>>,
    /// Whether several changes became one, because the follower was far behind.
    pub(crate) coalesced: bool,
}

/// Next step of an event stream about a configuration.
pub(crate) enum NextStep {
    /// Announce this change.
    Announce(Change),
    /// Start again from the present configuration, because the history is compacted.
    StartAgain,
    /// Send this frame.
    Send(Frame),
    /// Send this frame and end.
    End(Frame),
    /// End because of this problem.
    Fail(Problem),
}

impl Change {
    /// Whether a client with these versions can have other releases now. Among coalesced changes, a
    /// set can have been deleted and published again.
    pub(crate) fn can_differ_from(&self, versions: &[Option<u64>]) -> bool {
        self.coalesced || self.versions != versions
    }
}

impl Changes {
    /// The changes after `seen`. The caller has read `pointers` at that revision.
    pub(crate) fn after(
        rest: &Rest,
        caller: &Identity,
        selection: &Selection,
        seen: Revision,
        pointers: Pointers,
    ) -> Self {
        let (feed, sender) = rest
            .configs
            .feeds
            .join(caller.tenant(), name_of(selection), seen);
        if let Some(sender) = sender {
            tokio::spawn(FeedTask::new(rest, caller, selection, seen, pointers).run(sender));
        }
        Self {
            backlog: feed.backlog.clone(),
            _feed: feed,
            seen,
        }
    }

    /// The revision of the last change or progress.
    pub(crate) const fn seen(&self) -> Revision {
        self.seen
    }

    /// The next step of a stream with this heartbeat.
    pub(crate) async fn next_step(
        &mut self,
        rest: &Rest,
        selection: &Selection,
        heartbeat: &mut Heartbeat,
    ) -> NextStep {
        match heartbeat.wait_for(self.next(selection)).await {
            Awaited::Ready(Ok(change)) => NextStep::Announce(change),
            Awaited::Ready(Err(FeedEnd::Compacted)) => NextStep::StartAgain,
            Awaited::Ready(Err(FeedEnd::Refused(error))) => NextStep::Fail(Problem::of_read(error)),
            Awaited::Ready(Err(FeedEnd::Stopped)) | Awaited::End => {
                NextStep::End(heartbeat.closing_event())
            }
            Awaited::Idle => NextStep::Send(self.progress(rest).unwrap_or(Frame::Ping)),
        }
    }

    /// The next change.
    ///
    /// # Cancel safety
    ///
    /// A change is not lost when the future is dropped.
    pub(crate) async fn next(&mut self, selection: &Selection) -> Result<Change, FeedEnd> {
        loop {
            if let Some(change) = self.try_next(selection)? {
                return Ok(change);
            }
            self.backlog.changed().await.map_err(|_| FeedEnd::Stopped)?;
        }
    }

    fn try_next(&mut self, selection: &Selection) -> Result<Option<Change>, FeedEnd> {
        let backlog = self.backlog.borrow_and_update();
        let Some((revision, pointers)) = backlog.after(self.seen).cloned() else {
            return backlog.end.clone().map_or(Ok(None), Err);
        };
        let coalesced = backlog.has_dropped(self.seen);
        drop(backlog);
        self.seen = revision;
        Ok(Some(Change {
            revision,
            versions: pointers.versions(selection),
            coalesced,
        }))
    }

    /// A progress event, if the feed has advanced without a change.
    fn progress(&mut self, rest: &Rest) -> Option<Frame> {
        let backlog = self.backlog.borrow();
        if backlog.complete <= self.seen || backlog.after(self.seen).is_some() {
            return None;
        }
        self.seen = backlog.complete;
        let progress = Progress {
            revision: self.seen.get(),
        };
        Some(Frame::event("progress", &progress).resumable(&rest.cursor(self.seen)))
    }
}

//! A feed has the recent changes of a configuration's pointers, for any number of streams and long
//! polls. One task fills it (`feed_task.rs`), and each follower keeps only its revision
//! (`changes.rs`). So a slow follower delays no other, and needs no queue.

use std::collections::VecDeque;
use std::sync::Arc;

use admission::WeakMap;
use bytes::Bytes;
use configuration::selection::Pointers;
use model::Revision;
use tokio::sync::watch as latest;

/// Number of changes that a feed keeps. A follower that is further behind gets all as one.
const BACKLOG_MAX: usize = 8;

/// The feeds that new followers join, by tenant and prefix of the set.
#[derive(Debug, Default)]
pub(super) struct Feeds(WeakMap<(String, Bytes), Feed>);

/// The changes after a revision. Its task ends with the last receiver.
#[derive(Debug)]
pub(super) struct Feed {
    start: Revision,
    pub(super) backlog: latest::Receiver<Backlog>,
}

/// The content of a feed.
#[derive(Debug)]
pub(super) struct Backlog {
    /// The pointers after each change, oldest first.
    changes: VecDeque<(Revision, Pointers)>,
    /// `changes` has all changes after this revision.
    since: Revision,
    /// The feed has got all changes up to this revision.
    pub(super) complete: Revision,
    pub(super) end: Option<FeedEnd>,
}

/// Why a feed gets no more changes.
#[derive(Clone, Debug)]
pub enum FeedEnd {
    /// The history after the last change is compacted.
    Compacted,
    /// The tenant has no memory for the rollouts.
    Refused(node::Error),
    /// The member stops.
    Stopped,
}

impl Feeds {
    /// Returns a feed with the changes after `seen`. For a new feed, it also returns the sender,
    /// for which the caller starts a task.
    ///
    /// A new feed replaces one that starts too late, whose followers stay with it. So `n` clients
    /// that resume in random order start about `ln n` feeds.
    pub(super) fn join(
        &self,
        tenant: &str,
        set: Bytes,
        seen: Revision,
    ) -> (Arc<Feed>, Option<latest::Sender<Backlog>>) {
        let key = (tenant.to_owned(), set);
        loop {
            let mut created = None;
            let feed = self.0.get_or_create(&key, || {
                let (sender, backlog) = latest::channel(Backlog::starting_at(seen));
                created = Some(sender);
                Arc::new(Feed {
                    start: seen,
                    backlog,
                })
            });
            if feed.start <= seen && feed.backlog.borrow().end.is_none() {
                return (feed, created);
            }
            self.0.remove(&key);
        }
    }
}

impl Backlog {
    const fn starting_at(start: Revision) -> Self {
        Self {
            changes: VecDeque::new(),
            since: start,
            complete: start,
            end: None,
        }
    }

    /// Adds the newest change.
    pub(super) fn push(&mut self, revision: Revision, pointers: Pointers) {
        if self.changes.len() == BACKLOG_MAX
            && let Some((oldest, _)) = self.changes.pop_front()
        {
            self.since = oldest;
        }
        self.changes.push_back((revision, pointers));
    }

    /// Ends the feed. Drops the changes, because their memory no longer counts for the tenant.
    pub(super) fn close(&mut self, end: FeedEnd) {
        *self = Self {
            end: Some(end),
            ..Self::starting_at(Revision::ZERO)
        };
    }

    /// Whether it has dropped a change after `seen`.
    pub(super) fn has_dropped(&self, seen: Revision) -> bool {
        seen < self.since
    }

    /// The first change after `seen`, or the newest if that one was dropped.
    pub(super) fn after(&self, seen: Revision) -> Option<&(Revision, Pointers)> {
        if self.has_dropped(seen) {
            return self.changes.back();
        }
        self.changes.iter().find(|(revision, _)| *revision > seen)
    }

    /// Estimates the memory of its rollouts in bytes.
    pub(super) fn memory(&self) -> usize {
        self.changes
            .iter()
            .map(|(_, pointers)| pointers.memory())
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_joins_a_running_feed_of_its_tenant_that_has_its_changes() {
        let feeds = Feeds::default();
        let join = |tenant, seen| feeds.join(tenant, "shop".into(), Revision::new(seen));
        let (first, _) = join("a", 5);
        assert!(Arc::ptr_eq(&join("a", 5).0, &first));
        assert!(!Arc::ptr_eq(&join("b", 5).0, &first));
        let (earlier, sender) = join("a", 4);
        assert!(Arc::ptr_eq(&join("a", 9).0, &earlier));
        sender
            .unwrap()
            .send_modify(|backlog| backlog.close(FeedEnd::Compacted));
        assert!(join("a", 9).1.is_some());
    }

    #[test]
    fn only_a_follower_behind_the_backlog_skips_to_the_newest_change() {
        let mut backlog = Backlog::starting_at(Revision::new(1));
        let newest = i64::try_from(BACKLOG_MAX).unwrap() + 2;
        for revision in 2..=newest {
            backlog.push(Revision::new(revision), Pointers::default());
        }
        let after = |seen| Some(backlog.after(Revision::new(seen))?.0.get());
        assert_eq!([1, 2, newest].map(after), [Some(newest), Some(3), None]);
    }
}

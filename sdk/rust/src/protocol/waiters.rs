//! Counts a session's waiting acquisitions, which determine whether its stream may close.
//!
//! An acquisition counts from before its first request, since a member may queue the claim before
//! we hear about it. It also counts while it's replacing a lost claim.

use tokio::sync::watch;

#[derive(Default)]
pub(super) struct Waiters(watch::Sender<Counts>);

#[derive(Default)]
struct Counts {
    waiting: usize,
    /// How many of the waiting acquisitions have lost their place in the queue.
    displaced: usize,
}

/// Counts as a waiting acquisition until it's dropped.
pub(super) struct Waiter {
    counts: watch::Sender<Counts>,
    is_displaced: bool,
}

impl Waiters {
    /// Counts an acquisition. If it's rejoining the queue in the same session, it keeps its
    /// `previous` waiter.
    pub(super) fn enter(&self, previous: Option<Waiter>) -> Waiter {
        if let Some(waiter) = previous.filter(|it| it.counts.same_channel(&self.0)) {
            return waiter;
        }
        self.0.send_modify(|counts| counts.waiting += 1);
        Waiter {
            counts: self.0.clone(),
            is_displaced: false,
        }
    }

    pub(super) fn has_displaced(&self) -> bool {
        self.0.borrow().displaced > 0
    }

    pub(super) fn until_none(&self) -> impl Future<Output = ()> + use<> {
        let mut counts = self.0.subscribe();
        async move { drop(counts.wait_for(|counts| counts.waiting == 0).await) }
    }
}

impl Waiter {
    /// Records that the acquisition has lost its place in the queue.
    pub(super) fn displace(&mut self) {
        if !self.is_displaced {
            self.is_displaced = true;
            self.counts.send_modify(|counts| counts.displaced += 1);
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.counts.send_modify(|counts| {
            counts.waiting -= 1;
            counts.displaced -= usize::from(self.is_displaced);
        });
    }
}

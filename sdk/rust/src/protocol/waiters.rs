//! Counts a session's waiting acquisitions, which determine whether its stream may close.
//!
//! An acquisition counts from before its first request, since a member may queue the claim before
//! we hear about it. It also counts while it's replacing a lost claim.

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub(super) struct Waiters {
    counts: watch::Sender<Counts>,
    /// We cancel this when an acquisition has seen both a cut stream and the loss of its place. It
    /// can learn of them in either order.
    streams_are_cut: CancellationToken,
}

#[derive(Default)]
struct Counts {
    waiting: usize,
    /// How many of the waiting acquisitions have lost their place in the queue.
    displaced: usize,
    /// How many streams have ended in a way that may have withdrawn the queued claims.
    cuts: usize,
}

/// Counts as a waiting acquisition until it's dropped.
pub(super) struct Waiter {
    counts: watch::Sender<Counts>,
    earlier_cuts: usize,
    is_displaced: bool,
}

impl Waiters {
    pub(super) fn new(streams_are_cut: CancellationToken) -> Self {
        Self {
            counts: watch::Sender::default(),
            streams_are_cut,
        }
    }

    /// Counts an acquisition. If it's rejoining the queue in the same session, it keeps its
    /// `previous` waiter.
    pub(super) fn enter(&self, previous: Option<Waiter>) -> Waiter {
        if let Some(waiter) = previous.filter(|it| it.counts.same_channel(&self.counts)) {
            return waiter;
        }
        self.counts.send_modify(|counts| counts.waiting += 1);
        Waiter {
            counts: self.counts.clone(),
            earlier_cuts: self.counts.borrow().cuts,
            is_displaced: false,
        }
    }

    /// Records that an acquisition has lost its place in the queue.
    pub(super) fn displace(&self, waiter: &mut Waiter) {
        self.counts.send_modify(|counts| {
            counts.displaced += usize::from(!waiter.is_displaced);
            waiter.is_displaced = true;
            if counts.cuts > waiter.earlier_cuts {
                self.streams_are_cut.cancel();
            }
        });
    }

    pub(super) fn note_cut(&self) {
        self.counts.send_modify(|counts| {
            counts.cuts += 1;
            if counts.displaced > 0 {
                self.streams_are_cut.cancel();
            }
        });
    }

    pub(super) fn until_none(&self) -> impl Future<Output = ()> + use<> {
        let mut counts = self.counts.subscribe();
        async move { drop(counts.wait_for(|counts| counts.waiting == 0).await) }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn blames_cuts(events: &str) -> bool {
        let waiters = Waiters::new(CancellationToken::new());
        let mut waiter = None;
        for event in events.split(' ') {
            match event {
                "enter" => waiter = Some(waiters.enter(None)),
                "cut" => waiters.note_cut(),
                _ => waiters.displace(waiter.as_mut().unwrap()),
            }
        }
        waiters.streams_are_cut.is_cancelled()
    }

    #[test]
    fn cuts_are_blamed_only_if_one_acquisition_sees_a_cut_and_a_loss() {
        assert!(blames_cuts("enter cut loss"));
        assert!(blames_cuts("enter loss cut"));
        assert!(!blames_cuts("enter cut cut"));
        assert!(!blames_cuts("cut enter loss"));
        assert!(!blames_cuts("enter loss enter cut"));
    }
}

//! Decides how many takes a worker has in flight, which is several during a backlog and only one
//! while the queue is empty.

use std::time::Duration;

use crate::error::Result;
use crate::protocol::time::Backoff;

const TAKES_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Take {
    /// The one take that waits for a message. It's delayed if its predecessor failed.
    Waiting { delay: Option<Duration> },
    /// A take that returns immediately if the queue is empty.
    Immediate,
}

pub(super) struct Pace {
    allowed: usize,
    in_flight: usize,
    /// The next waiting take, or `None` while one is in flight.
    waiting: Option<Take>,
    backoff: Backoff,
}

impl Pace {
    pub(super) fn new() -> Self {
        Self {
            allowed: 1,
            in_flight: 0,
            waiting: Some(Take::Waiting { delay: None }),
            backoff: Backoff::background(),
        }
    }

    /// Returns the next take to send, or `None` if there are enough in flight.
    pub(super) fn begin(&mut self) -> Option<Take> {
        (self.in_flight < self.allowed).then(|| {
            self.in_flight += 1;
            self.waiting.take().unwrap_or(Take::Immediate)
        })
    }

    /// Records that a take returned a message, came back empty, or failed.
    pub(super) fn end<T>(&mut self, take: Take, outcome: &Result<Option<T>>) {
        self.in_flight -= 1;
        self.allowed = match outcome {
            Ok(Some(_)) => (self.allowed + 1).min(TAKES_MAX),
            Ok(None) | Err(_) => 1,
        };
        if outcome.is_ok() {
            self.backoff.reset();
        }
        if take != Take::Immediate {
            let delay = outcome.is_err().then(|| self.backoff.next_delay());
            self.waiting = Some(Take::Waiting { delay });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::iter::from_fn;

    use super::*;
    use crate::error::Error;

    const WAITING: Take = Take::Waiting { delay: None };

    fn begin_all(pace: &mut Pace) -> Vec<Take> {
        from_fn(|| pace.begin()).collect()
    }

    #[test]
    fn takes_grow_to_limit_during_backlog_and_only_one_waits() {
        let mut pace = Pace::new();
        for count in [1, 2, 4, 8, 16, 32, 32] {
            let takes = begin_all(&mut pace);
            assert_eq!(takes[0], WAITING);
            assert_eq!(takes[1..], vec![Take::Immediate; count - 1]);
            for take in takes {
                pace.end(take, &Ok(Some(())));
            }
        }
    }

    #[test]
    fn empty_or_failed_take_leaves_one_take_that_only_backs_off_after_failure() {
        for outcome in [Ok(None::<()>), Err(Error::Closed)] {
            let mut pace = Pace::new();
            assert_eq!(begin_all(&mut pace), [WAITING]);
            pace.end(WAITING, &Ok(Some(())));
            assert_eq!(begin_all(&mut pace), [WAITING, Take::Immediate]);
            pace.end(Take::Immediate, &outcome);
            assert_eq!(pace.begin(), None);
            pace.end(WAITING, &outcome);
            let [Take::Waiting { delay }] = begin_all(&mut pace)[..] else {
                panic!("expected a single waiting take");
            };
            assert_eq!(delay.is_some(), outcome.is_err());
        }
    }
}

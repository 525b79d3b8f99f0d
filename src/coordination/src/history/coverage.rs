//! Tracks which revisions a member's record of losses covers, and works out how far back the
//! members' records are complete when they're taken together.
//!
//! We compare revisions rather than times, so a member that restarts while nothing is written has
//! no gap, and the members' clocks don't have to agree.

use std::cmp::Reverse;

use model::Revision;

/// Each restart can add a span. Forgetting the oldest only makes us understate our coverage.
const SPANS_MAX: usize = 64;

/// A run of revisions in which a member saw every loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    /// The last revision before the span.
    pub(super) after: Revision,
    /// The last revision in the span.
    pub(super) through: Revision,
    /// A time by which the member had applied `after`.
    pub(super) since_ms: u64,
}

/// One member's spans, in the order it began them.
#[derive(Debug, Default)]
pub(super) struct Coverage(Vec<Span>);

impl Coverage {
    pub(super) fn spans(&self) -> &[Span] {
        &self.0
    }

    /// Notes that the member sees every change after `revision`.
    pub(super) fn resume(&mut self, revision: Revision, now_ms: u64) {
        let continues = |last: &Span| (last.after..=last.through).contains(&revision);
        if !self.0.last().is_some_and(continues) {
            self.add(Span {
                after: revision,
                through: revision,
                since_ms: now_ms,
            });
        }
    }

    /// Notes that the member has seen every change since it [resumed](Self::resume), up to and
    /// including `revision`.
    pub(super) fn extend(&mut self, revision: Revision) {
        if let Some(last) = self.0.last_mut() {
            last.through = last.through.max(revision);
        }
    }

    /// Adds a span, which replaces the last one if it's a later version of it.
    pub(super) fn add(&mut self, span: Span) {
        self.0.pop_if(|last| last.after == span.after);
        if self.0.len() == SPANS_MAX {
            self.0.remove(0);
        }
        self.0.push(span);
    }
}

/// Returns the earliest time from which `spans` reach `revision` without a gap, or `None` if they
/// don't reach it.
pub(super) fn complete_since_ms(mut spans: Vec<Span>, revision: Revision) -> Option<u64> {
    spans.sort_by_key(|span| Reverse(span.through));
    let mut needed = revision;
    let connected = spans.iter().take_while(|span| {
        let reaches = span.through >= needed;
        needed = needed.min(span.after);
        reaches
    });
    connected.map(|span| span.since_ms).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the spans of a member that ran for the given ranges of revisions. Each revision
    /// takes ten milliseconds.
    fn member(runs: &[(u32, u32)]) -> Vec<Span> {
        let mut coverage = Coverage::default();
        for (after, through) in runs {
            coverage.resume(Revision::new((*after).into()), u64::from(*after) * 10);
            coverage.extend(Revision::new((*through).into()));
        }
        coverage.0
    }

    #[test]
    fn members_fill_each_others_gaps() {
        let since = |spans| complete_since_ms(spans, Revision::new(90));
        let (first, second) = (member(&[(1, 20), (30, 90)]), member(&[(5, 40), (50, 88)]));
        assert_eq!(since(first.clone()), Some(300));
        assert_eq!(since(second.clone()), None);
        assert_eq!(since([first.clone(), second].concat()), Some(10));
        assert_eq!(since([first, member(&[(1, 29)])].concat()), Some(300));
    }

    #[test]
    fn restart_without_missed_revisions_leaves_no_gap() {
        assert_eq!(member(&[(1, 20), (20, 30), (25, 28)]), member(&[(1, 30)]));
    }

    #[test]
    fn oldest_spans_are_forgotten() {
        let runs: Vec<_> = (0..100).map(|run| (run * 2, run * 2 + 1)).collect();
        assert_eq!(member(&runs), member(&runs[100 - SPANS_MAX..]));
    }
}

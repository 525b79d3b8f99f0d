//! Size of the history: bytes of superseded keys and values that no compaction has dropped.
//!
//! A quota limits it, so that rewriting one key cannot fill a disk. The number is local and affects
//! nothing that is replicated: the history at the opening of the store is estimated from the size
//! of its files.

use model::Revision;

/// Maximum number of marks. Beyond it, each covers twice as many revisions, and a compaction may
/// seem to drop slightly less than it did.
const MARKS_MAX: usize = 1024;

/// The size of the history by revision.
#[derive(Debug)]
pub(crate) struct HistoryBytes {
    /// (revision, bytes superseded up to it) in ascending order; never empty.
    marks: Vec<(Revision, u64)>,
    /// Number of revisions that a mark covers.
    span: i64,
    /// Number of those bytes that compactions have dropped.
    dropped: u64,
}

impl HistoryBytes {
    /// The history of a store at `revision` that holds `bytes` of it.
    pub(crate) fn new(revision: Revision, bytes: u64) -> Self {
        Self {
            marks: vec![(revision, bytes)],
            span: 1,
            dropped: 0,
        }
    }

    /// Adds the bytes that the change at `revision` has superseded.
    pub(crate) fn add(&mut self, revision: Revision, bytes: u64) {
        if bytes == 0 {
            return;
        }
        let superseded = self.superseded() + bytes;
        if let [.., (before, _), last] = &mut *self.marks
            && revision.get() - before.get() <= self.span
        {
            *last = (revision, superseded);
            return;
        }
        if self.marks.len() == MARKS_MAX {
            // The later of two marks stands for both.
            let mut is_later = true;
            self.marks.retain(|_| {
                is_later = !is_later;
                is_later
            });
            self.span *= 2;
        }
        self.marks.push((revision, superseded));
    }

    /// Subtracts the history that a read at `revision` or later cannot see.
    pub(crate) fn compact(&mut self, revision: Revision) {
        let passed = self.marks.partition_point(|(mark, _)| *mark <= revision);
        if let Some(last) = passed.checked_sub(1) {
            self.dropped = self.marks[last].1;
            self.marks.drain(..last);
            if self.marks.len() < MARKS_MAX / 4 {
                self.span = (self.span / 2).max(1);
            }
        }
    }

    pub(crate) fn get(&self) -> u64 {
        self.superseded() - self.dropped
    }

    fn superseded(&self) -> u64 {
        self.marks.last().map_or(0, |(_, bytes)| *bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compaction_drops_what_was_superseded_up_to_its_revision() {
        let mut history = HistoryBytes::new(Revision::new(5), 100);
        for revision in 6..=10 {
            history.add(Revision::new(revision), 10);
        }
        assert_eq!(history.get(), 150);
        history.compact(Revision::new(4));
        assert_eq!(history.get(), 150);
        history.compact(Revision::new(7));
        assert_eq!(history.get(), 30);
        history.compact(Revision::new(7));
        history.add(Revision::new(11), 1);
        assert_eq!(history.get(), 31);
        history.compact(Revision::new(20));
        assert_eq!(history.get(), 0);
    }

    #[test]
    fn however_much_is_written_little_is_kept_of_it() {
        let mut history = HistoryBytes::new(Revision::new(1), 0);
        for revision in 2..=100_001 {
            history.add(Revision::new(revision), 1);
        }
        assert!(history.marks.len() <= MARKS_MAX);
        assert_eq!(history.get(), 100_000);
        history.compact(Revision::new(50_001));
        assert!(
            (50_000..51_000).contains(&history.get()),
            "{}",
            history.get()
        );
        history.compact(Revision::new(100_001));
        assert_eq!(history.get(), 0);
    }
}

//! Progress of a thread that writes to a disk, for a watchdog on another thread.
//!
//! The writer only numbers its steps. It reads no clock and takes no lock. The watchdog measures
//! how long the number stays the same.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Progress of one writer.
#[derive(Debug, Default)]
pub struct Activity {
    /// Odd while the writer works.
    number: AtomicU64,
    bytes: AtomicUsize,
}

/// A few disk calls of a writer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// Changes when a step begins or ends.
    pub number: u64,
    /// False while the writer has nothing to do.
    pub is_running: bool,
}

/// Running work. It ends on drop.
#[derive(Debug)]
pub struct Work<'a>(&'a Activity);

impl Activity {
    /// Begins work with its first step. `bytes` is its size, or 0 if that is unknown. Earlier work
    /// must have ended.
    #[must_use]
    pub fn begin(&self, bytes: usize) -> Work<'_> {
        self.bytes.store(bytes, Ordering::Relaxed);
        self.add(1);
        Work(self)
    }

    /// The present step.
    #[must_use]
    pub fn step(&self) -> Step {
        let number = self.number.load(Ordering::Relaxed);
        Step {
            number,
            is_running: !number.is_multiple_of(2),
        }
    }

    /// Size of the newest work in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    fn add(&self, count: u64) {
        self.number.fetch_add(count, Ordering::Relaxed);
    }
}

impl Work<'_> {
    /// Begins the next step.
    pub fn advance(&self) {
        self.0.add(2);
    }
}

impl Drop for Work<'_> {
    fn drop(&mut self) {
        self.0.add(1);
    }
}

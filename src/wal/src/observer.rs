//! Port through which the owner measures the disk.

use std::fmt::Debug;
use std::time::Duration;

/// Observer of every write and sync. The thread that made the call calls it, so it must return at
/// once.
pub trait Observer: Debug + Send + Sync {
    /// Reports that a write of `bytes` bytes took this long.
    fn written(&self, bytes: usize, took: Duration);

    /// Reports that an fdatasync of a segment took this long.
    fn synced(&self, took: Duration);
}

/// Measures nothing.
impl Observer for () {
    fn written(&self, _bytes: usize, _took: Duration) {}

    fn synced(&self, _took: Duration) {}
}

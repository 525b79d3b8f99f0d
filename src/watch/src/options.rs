//! Limits of the work that the hub does at once.

/// Settings of the hub. They affect when a watcher gets its events, but not which ones.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Size of ranges in bytes from which on one round, or one scan, takes no further ones. The
    /// index compares each of them with dozens of others.
    pub range_bytes_max: usize,
    /// Maximum number of times that the hub looks at a watcher to deliver a change at once. Beyond
    /// it, the watchers read the change later, in rounds.
    pub visits_max: usize,
    /// Number of looks after which the hub lets other tasks run before the next change.
    pub visits_per_pause: usize,
    /// Maximum number of times that a scan looks at a target for one change. Beyond it, the scan
    /// serves fewer targets.
    pub scan_visits_max: usize,
}

impl Options {
    /// Sizes that a test reaches with little data.
    pub const SMALL: Self = Self {
        range_bytes_max: 10_000,
        visits_max: 16,
        visits_per_pause: 64,
        scan_visits_max: 16,
    };
}

impl Default for Options {
    fn default() -> Self {
        Self {
            range_bytes_max: 1 << 20,
            visits_max: 1 << 18,
            visits_per_pause: 1 << 16,
            scan_visits_max: 1 << 22,
        }
    }
}

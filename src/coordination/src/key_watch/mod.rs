//! Provides the watchers behind key and group streams, and the resumable watch that all watchers
//! are built on.
//!
//! Using a [`KeyWatch`] or a [`PrefixWatch`] takes two steps. First call `next_event`, which may
//! read from the store and must run to completion. If it returns `None`, wait in `changed`, which is
//! cancel safe so that a heartbeat can interrupt it.

mod keys;
mod prefix;
pub(crate) mod resumable;

pub use keys::{KeyEvent, KeyWatch, SnapshotError, SnapshotPart};
pub use prefix::{KeyChange, PrefixEvent, PrefixWatch};

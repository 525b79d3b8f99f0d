//! Deliberate bugs, which prove that the simulation finds them. They are compiled only with the
//! feature `seeded-bugs`, so no server contains them.
//!
//! They are in this crate because all others depend on it.

use std::sync::OnceLock;

/// Whether the environment variable `QUORATE_BUG` selects the bug `name`.
#[must_use]
pub fn seeded_bug(name: &str) -> bool {
    static CHOSEN: OnceLock<Option<String>> = OnceLock::new();
    CHOSEN
        .get_or_init(|| std::env::var("QUORATE_BUG").ok())
        .as_deref()
        == Some(name)
}

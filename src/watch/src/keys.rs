//! Keys of the engine's streams and watchers.
//!
//! The key of a removed value never finds a later one, so another task may keep it.

slotmap::new_key_type! {
    pub(crate) struct StreamKey;
    pub(crate) struct WatcherKey;
}

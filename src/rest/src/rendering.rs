//! Rendering in streams that cannot wait for a permit, as `Coordinator::render` does.

use node::block_in_place;
use server::INLINE_BYTES_MAX;

/// Runs work on `bytes` of stored keys and values, for a stream that cannot wait. The wake queue of
/// its tenant bounds the threads.
pub(crate) fn render<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes <= INLINE_BYTES_MAX {
        work()
    } else {
        block_in_place(work)
    }
}

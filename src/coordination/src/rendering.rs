//! Rendering of large values. Parsing stored values and writing them as JSON can take seconds,
//! in which the thread would serve no other request.
//!
//! So this work runs beside the other tasks of the thread, with a permit of the encoding limiter.

use model::Identity;
use node::block_in_place;

use crate::coordinator::Coordinator;

/// Size of data in bytes up to which a task works on it without letting other tasks run.
pub const INLINE_BYTES_MAX: usize = 64 * 1024;

impl Coordinator {
    /// Parses or renders `bytes` of data for a caller. The work should also write and drop its
    /// documents.
    pub async fn render<T>(&self, caller: &Identity, bytes: usize, work: impl FnOnce() -> T) -> T {
        if bytes <= INLINE_BYTES_MAX {
            return work();
        }
        self.render_large(caller, work).await
    }

    /// As [`Self::render`], for work that can be long whatever the size of its data.
    pub async fn render_large<T>(&self, caller: &Identity, work: impl FnOnce() -> T) -> T {
        let share = self
            .handle
            .limiters()
            .encoding
            .share(self.handle.tenant(caller));
        // The server polls a pending response even if its client does not read, so the wait needs
        // no separate task. On the heap, because each stream has this future.
        let _permit = Box::pin(share.acquire(1)).await;
        block_in_place(work)
    }
}

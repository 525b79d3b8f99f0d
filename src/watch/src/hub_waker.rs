//! Wakes the hub. The caller never waits.
//!
//! A stream that needs the hub puts itself on a list: it has requests, its queue has space again,
//! or it was dropped. Each stream is on the list at most once. So the number of streams bounds the
//! list, and a call cannot fail.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::queue::StreamQueue;

#[derive(Debug, Default)]
pub(crate) struct HubWaker {
    list: Mutex<StreamList>,
    /// Whether the history has changes that no batch brings.
    has_missed: AtomicBool,
    signal: Notify,
}

#[derive(Debug, Default)]
struct StreamList {
    streams: Vec<Arc<StreamQueue>>,
    has_hub_ended: bool,
}

impl HubWaker {
    /// Wakes the hub for this stream. Only the stream itself calls this, and ensures that it is
    /// listed once.
    pub(crate) fn wake_for_stream(&self, stream: Arc<StreamQueue>) {
        let mut list = self.list.lock();
        if list.has_hub_ended {
            drop(list);
            stream.end();
            return;
        }
        list.streams.push(stream);
        drop(list);
        self.signal.notify_one();
    }

    /// Wakes the hub to read missed changes from the history.
    pub(crate) fn wake_for_missed(&self) {
        self.has_missed.store(true, Ordering::Release);
        self.signal.notify_one();
    }

    /// Waits for the next wake-up. Returns at once if there was one since the last call.
    pub(crate) async fn wait(&self) {
        self.signal.notified().await;
    }

    /// Takes the streams that were listed since the last call, in order.
    pub(crate) fn take_streams(&self) -> Vec<Arc<StreamQueue>> {
        mem::take(&mut self.list.lock().streams)
    }

    /// Returns whether changes were missed since the last call.
    pub(crate) fn take_missed(&self) -> bool {
        self.has_missed.swap(false, Ordering::Acquire)
    }

    /// Ends the listed streams, and each stream that calls later. The hub calls this when it ends.
    pub(crate) fn close(&self) {
        let streams = {
            let mut list = self.list.lock();
            list.has_hub_ended = true;
            mem::take(&mut list.streams)
        };
        for stream in streams {
            stream.end();
        }
    }
}

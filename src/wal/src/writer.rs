//! Thread that writes the log. It takes all queued requests as one group, so groups are larger when
//! the disk is slower.
//!
//! The queue is bounded: a caller that is faster than the disk waits in [`Writer::submit`]. If a
//! callback panics, the thread ends, the fault callback is called if it was not yet, and all later
//! requests fail with [`Error::Stopped`].

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvError, SyncSender, TryRecvError, sync_channel};
use std::thread::JoinHandle;

use disk::Activity;
use parking_lot::Mutex;

use crate::committer::{Committer, OnFault, Request};
use crate::error::Error;
use crate::log::Log;

/// Maximum number of requests that wait for the writer. `submit` blocks while there are more.
pub const QUEUE_LENGTH: usize = 4096;
/// Payload bytes from which on a group takes no further request, so that no sync gets too large.
pub const GROUP_BYTES: usize = 4 << 20;

/// Handle of the thread that owns a log. When it is dropped, it waits until the thread has finished
/// all queued requests.
#[derive(Debug)]
pub struct Writer {
    sender: Option<SyncSender<Request>>,
    thread: Option<JoinHandle<()>>,
    activity: Arc<Activity>,
}

impl Writer {
    /// Starts the thread. `on_fault` gets the error that ended the log, once and on that thread.
    ///
    /// # Errors
    /// The operating system cannot start a thread. The log is dropped; fail the start.
    pub fn spawn(log: Log, on_fault: OnFault) -> io::Result<Self> {
        let (sender, receiver) = sync_channel(QUEUE_LENGTH);
        let on_fault = Arc::new(Mutex::new(Some(on_fault)));
        let guard = PanicGuard {
            on_fault: Arc::clone(&on_fault),
        };
        let committer = Committer::new(log, Box::new(move |error| report(&on_fault, error)));
        let activity = Arc::<Activity>::default();
        let recorded = Arc::clone(&activity);
        let thread = std::thread::Builder::new()
            .name("wal".to_owned())
            .spawn(move || {
                let _guard = guard;
                run(committer, &receiver, &recorded);
            })?;
        Ok(Self {
            sender: Some(sender),
            thread: Some(thread),
            activity,
        })
    }

    /// Progress of the thread. Each group is one step.
    #[must_use]
    pub fn activity(&self) -> Arc<Activity> {
        Arc::clone(&self.activity)
    }

    /// Queues a request; blocks while the queue is full. Only the request's callback gets the
    /// result, and always does.
    pub fn submit(&self, request: Request) {
        let rejected = match &self.sender {
            Some(sender) => sender.send(request).err().map(|rejected| rejected.0),
            None => Some(request),
        };
        if let Some(request) = rejected {
            request.fail(&Arc::new(Error::Stopped));
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        drop(self.sender.take());
        if let Some(thread) = self
            .thread
            .take()
            .filter(|thread| thread.thread().id() != std::thread::current().id())
        {
            // If the thread panicked, the fault callback has reported it.
            let _ = thread.join();
        }
    }
}

fn run(mut committer: Committer, receiver: &Receiver<Request>, activity: &Activity) {
    let mut group = Vec::new();
    while let Ok(bytes) = collect(receiver, &mut group) {
        let _work = activity.begin(bytes);
        committer.commit(&mut group);
    }
    committer.finish();
}

/// Waits for a request, then takes all others that are queued, up to the limits of a group.
/// Returns the size of their payloads in bytes.
fn collect(receiver: &Receiver<Request>, group: &mut Vec<Request>) -> Result<usize, RecvError> {
    let first = receiver.recv()?;
    let mut bytes = first.payload_bytes();
    group.push(first);
    while bytes < GROUP_BYTES && group.len() < QUEUE_LENGTH {
        match receiver.try_recv() {
            Ok(request) => {
                bytes += request.payload_bytes();
                group.push(request);
            }
            Err(TryRecvError::Empty | TryRecvError::Disconnected) => break,
        }
    }
    Ok(bytes)
}

/// Reports a panic of the thread to the owner, which would otherwise wait forever.
struct PanicGuard {
    on_fault: Arc<Mutex<Option<OnFault>>>,
}

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            report(&self.on_fault, Arc::new(Error::Stopped));
        }
    }
}

fn report(on_fault: &Mutex<Option<OnFault>>, error: Arc<Error>) {
    let on_fault = on_fault.lock().take();
    if let Some(on_fault) = on_fault {
        on_fault(error);
    }
}

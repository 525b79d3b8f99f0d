//! Takes requests, commits them as groups, and completes them in order.
//!
//! Guarantees: the `done` of every request is called exactly once, in the order of the requests. It
//! gets `Ok` only after its group is written and, if required, on disk. The first error ends the
//! log: all requests of the group and all later ones get it, and the fault callback gets it once.
//! Nothing is retried.

use std::fmt;
use std::sync::Arc;

use crate::error::Error;
use crate::log::Log;
use crate::record::{Entry, LogId, Snapshot, State};

/// Callback of a request. The writer's thread calls it when the request is settled. It must return
/// at once.
pub type Done = Box<dyn FnOnce(Result<(), Arc<Error>>) + Send>;

/// Callback for the error that ended the log. The writer's thread calls it once. The owner then
/// ends the process.
pub type OnFault = Box<dyn FnOnce(Arc<Error>) + Send>;

/// Requests to the log's writer.
pub enum Request {
    /// Append entries; done when they are on disk. See [`Log::append`].
    Append {
        /// The whole state, if it may have changed since it was last saved. It is written before
        /// the entries.
        state: Option<State>,
        /// The entries, in the order of their indexes.
        entries: Vec<Entry>,
        /// Called when settled.
        done: Done,
    },
    /// Save the state; done when it is on disk if its term or vote changed, when it is written
    /// otherwise. See [`Log::save_state`]. If no caller waits for it, send it with the next entries
    /// instead, because it wakes the writer.
    SaveState {
        /// The whole state, not a part of it.
        state: State,
        /// Called when the request is settled; none for a commit without a waiting caller.
        done: Option<Done>,
    },
    /// Mark a durable snapshot; done when the mark is on disk. See [`Log::save_snapshot`].
    SaveSnapshot {
        /// The mark.
        snapshot: Snapshot,
        /// Called when settled.
        done: Done,
    },
    /// Remove a prefix of the log; done when the removal is written. Segments are deleted after the
    /// group. See [`Log::purge`].
    Purge {
        /// The last entry to remove.
        upto: LogId,
        /// Called when settled.
        done: Done,
    },
    /// Sync everything and stop; done when all is on disk. Later requests fail with
    /// [`Error::Stopped`].
    Shutdown {
        /// Called when settled.
        done: Done,
    },
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Request::Append { entries, .. } => f
                .debug_struct("Append")
                .field("entries", &entries.len())
                .finish_non_exhaustive(),
            Request::SaveState { state, .. } => f
                .debug_struct("SaveState")
                .field("state", state)
                .finish_non_exhaustive(),
            Request::SaveSnapshot { snapshot, .. } => f
                .debug_struct("SaveSnapshot")
                .field("snapshot", snapshot)
                .finish_non_exhaustive(),
            Request::Purge { upto, .. } => f
                .debug_struct("Purge")
                .field("upto", upto)
                .finish_non_exhaustive(),
            Request::Shutdown { .. } => f.debug_struct("Shutdown").finish_non_exhaustive(),
        }
    }
}

impl Request {
    /// Approximate number of bytes that the request adds to a group.
    pub(crate) fn payload_bytes(&self) -> usize {
        match self {
            Request::Append { entries, .. } => {
                entries.iter().map(|entry| entry.payload.len()).sum()
            }
            Request::SaveSnapshot { snapshot, .. } => snapshot.data.len(),
            Request::SaveState { .. } | Request::Purge { .. } | Request::Shutdown { .. } => 0,
        }
    }

    /// Settles the request with an error.
    pub(crate) fn fail(self, error: &Arc<Error>) {
        match self {
            Request::SaveState { done: None, .. } => {}
            Request::Append { done, .. }
            | Request::SaveState {
                done: Some(done), ..
            }
            | Request::SaveSnapshot { done, .. }
            | Request::Purge { done, .. }
            | Request::Shutdown { done } => done(Err(Arc::clone(error))),
        }
    }
}

/// Condition of a committer.
enum Condition {
    Running { log: Box<Log>, on_fault: OnFault },
    Over(Arc<Error>),
}

/// Commits groups. [`Writer`](crate::Writer) runs one on a thread of its own; a simulation may run
/// one as a task.
pub struct Committer {
    condition: Condition,
    settled: Vec<Done>,
}

impl fmt::Debug for Committer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Committer")
            .field("is_running", &self.is_running())
            .finish_non_exhaustive()
    }
}

impl Committer {
    /// Creates a committer for `log`. `on_fault` gets the error that ends the log.
    #[must_use]
    pub fn new(log: Log, on_fault: OnFault) -> Self {
        Self {
            condition: Condition::Running {
                log: Box::new(log),
                on_fault,
            },
            settled: Vec::new(),
        }
    }

    /// Whether requests can still succeed: neither shut down nor failed.
    #[must_use]
    pub fn is_running(&self) -> bool {
        matches!(self.condition, Condition::Running { .. })
    }

    /// Commits and settles all `requests` as one group, and empties the list. Then deletes the
    /// segments that the group purged.
    pub fn commit(&mut self, requests: &mut Vec<Request>) {
        let mut requests = requests.drain(..);
        let Condition::Running { log, .. } = &mut self.condition else {
            return self.fail_all(requests);
        };
        let mut staged = Ok(true);
        for request in requests.by_ref() {
            staged = stage(log, request, &mut self.settled);
            if !matches!(staged, Ok(true)) {
                break;
            }
        }
        let outcome = match staged {
            Ok(true) => log.commit().map(|()| true),
            Ok(false) => log.flush().map(|()| false),
            Err(error) => Err(error),
        };
        match outcome {
            Ok(true) => {
                settle(&mut self.settled, &Ok(()));
                let deleted = log.delete_purged();
                deleted.unwrap_or_else(|error| self.end_with_fault(error));
            }
            Ok(false) => {
                // The lock is released first, because a caller that waits for the end may open the
                // log again.
                self.condition = Condition::Over(Arc::new(Error::Stopped));
                settle(&mut self.settled, &Ok(()));
            }
            Err(error) => self.end_with_fault(error),
        }
        self.fail_all(requests);
    }

    /// Syncs everything, without a request to shut down.
    pub fn finish(&mut self) {
        if let Condition::Running { log, .. } = &mut self.condition
            && let Err(error) = log.flush()
        {
            self.end_with_fault(error);
        }
    }

    /// Ends the log. The present requests and all later ones get `error`.
    fn end_with_fault(&mut self, error: Error) {
        let error = Arc::new(error);
        let before = std::mem::replace(&mut self.condition, Condition::Over(Arc::clone(&error)));
        let Condition::Running { log, on_fault } = before else {
            return;
        };
        // The log is closed before any caller gets the error. So no write follows, and the lock is
        // free.
        drop(log);
        // The member gets the cause before any caller learns that the writer has stopped.
        on_fault(Arc::clone(&error));
        settle(&mut self.settled, &Err(error));
    }

    /// Gives each request the error that ended the log.
    fn fail_all(&self, requests: impl Iterator<Item = Request>) {
        if let Condition::Over(error) = &self.condition {
            requests.for_each(|request| request.fail(error));
        }
    }
}

fn settle(settled: &mut Vec<Done>, outcome: &Result<(), Arc<Error>>) {
    settled.drain(..).for_each(|done| done(outcome.clone()));
}

/// Stages one request and keeps its callback, whether staging succeeds or not. Returns `false` for
/// a shutdown, after which no request is staged.
fn stage(log: &mut Log, request: Request, settled: &mut Vec<Done>) -> Result<bool, Error> {
    match request {
        Request::Append {
            state,
            entries,
            done,
        } => {
            settled.push(done);
            state.map_or(Ok(()), |state| log.save_state(state))?;
            entries.iter().try_for_each(|entry| log.append(entry))?;
        }
        Request::SaveState { state, done } => {
            settled.extend(done);
            log.save_state(state)?;
        }
        Request::SaveSnapshot { snapshot, done } => {
            settled.push(done);
            log.save_snapshot(snapshot)?;
        }
        Request::Purge { upto, done } => {
            settled.push(done);
            log.purge(upto)?;
        }
        Request::Shutdown { done } => {
            settled.push(done);
            return Ok(false);
        }
    }
    Ok(true)
}

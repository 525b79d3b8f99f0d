//! Reads the records that a recovery leaves in the state, and works out the revision floor that the
//! winning cluster must reach.

use model::{Revision, Succession};
use state::Fault;

use super::first_entry::first_revision;
use crate::Handle;

impl Handle {
    /// Returns the recovery that created this cluster, if any, as of the last applied entry.
    ///
    /// # Errors
    ///
    /// Returns [`Fault::Corrupt`] if a record can't be decoded.
    pub fn recovery(&self) -> Result<Option<Succession>, Fault> {
        let mut past = self.applied.reader.successions()?.into_iter();
        Ok(past.find(|succession| succession.successor == self.config.cluster))
    }

    /// If a rival has yielded at a higher revision than ours, returns the revision that the leader
    /// must bump our cluster to.
    ///
    /// The rival's clients may hold fencing tokens as high as its revision, and new tokens must
    /// exceed them. `time_ms` is the current time in Unix milliseconds.
    #[must_use]
    pub fn due_revision_floor(&self, time_ms: u64) -> Option<Revision> {
        let yielded = *self.yielded_revision.lock();
        // The reported revision isn't enough, because the member that reported it may have been
        // lagging behind its own leader. Use the clock, as we do in a recovery.
        (yielded > self.applied.reader.revision()).then(|| first_revision(yielded, time_ms))
    }
}

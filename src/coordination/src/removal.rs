//! Deletion of a resource of any recipe. One command deletes a bounded number of keys.

use model::{Identity, Revision};
use node::Error;
use recipes::{Recipe, RemoveOutcome};

use crate::coordinator::Coordinator;

/// Outcome of a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// The resource does not exist.
    Done,
    /// The resource was in use at this revision.
    InUse(Revision),
}

/// Repeats `command` until it has deleted the whole resource.
///
/// # Errors
///
/// Those of [`node::Handle::run`]. Earlier steps stay done, and a repetition is safe.
pub async fn remove(
    coordinator: &Coordinator,
    caller: &Identity,
    command: impl Recipe<Outcome = RemoveOutcome> + Clone,
) -> Result<Removal, Error> {
    loop {
        let step = coordinator.handle.run(caller.clone(), command.clone());
        match step.await? {
            (_, RemoveOutcome::Partly) => {}
            (_, RemoveOutcome::Removed) => return Ok(Removal::Done),
            (revision, RemoveOutcome::InUse) => return Ok(Removal::InUse(revision)),
        }
    }
}

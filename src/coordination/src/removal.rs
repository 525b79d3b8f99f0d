//! Deletes any kind of recipe resource. This takes several steps, since each command can only
//! delete a limited number of keys.

use model::{Identity, Revision};
use node::Error;
use recipes::{Recipe, RemoveOutcome};

use crate::coordinator::Coordinator;

/// The outcome of deleting a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// The resource was deleted or didn't exist.
    Done,
    /// The resource was in use as of this revision.
    InUse(Revision),
}

/// Runs `command` repeatedly until the resource has been completely deleted.
///
/// # Errors
///
/// Returns the same errors as [`node::Handle::run`]. Steps that have already completed aren't
/// undone, and it's safe to retry.
pub async fn remove(
    coordinator: &Coordinator,
    caller: &Identity,
    command: impl Recipe<Outcome = RemoveOutcome> + Clone,
) -> Result<Removal, Error> {
    let mut has_begun = false;
    loop {
        let step = coordinator
            .handle
            .run(caller.clone(), command.clone())
            .await;
        match step.map_err(|error| {
            if has_begun {
                error.after_write()
            } else {
                error
            }
        })? {
            (_, RemoveOutcome::Partly) => has_begun = true,
            (_, RemoveOutcome::Removed) => return Ok(Removal::Done),
            (revision, RemoveOutcome::InUse) => return Ok(Removal::InUse(revision)),
        }
    }
}

//! Plain barriers: one client holds a barrier, and the others wait until it is free.

use std::time::Duration;

use model::{Identity, KeyRange, Revision};
use node::Error;
use recipes::Resource;

use crate::coordinator::Coordinator;
use crate::wait::key_follower::Keys;

/// The end of a wait at a plain barrier.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GateWait {
    /// Whether the barrier has been free.
    pub has_passed: bool,
    /// Whether this wait, or the one that it continues, has seen a hold.
    pub was_held: bool,
    /// The create revision of its hold, if it is held at `revision`.
    pub held_since: Option<Revision>,
    /// The last revision seen.
    pub revision: Revision,
}

/// Waits for the end of the hold with `create_revision`, or else of the present one, at most for
/// `wait`. A newer hold proves that the barrier was free in between.
///
/// # Errors
///
/// A rejection, such as a missing permission: report it to the client. [`Error::Unavailable`] or
/// [`Error::Fault`]: this member cannot serve the read; retry with backoff, or at another member.
pub async fn wait_until_free(
    coordinator: &Coordinator,
    caller: &Identity,
    barrier: &Resource,
    mut create_revision: Option<Revision>,
    wait: Duration,
) -> Result<GateWait, Error> {
    let mut seen = GateWait::default();
    let is_free = |keys: &Keys| {
        let held_since = keys.first_created().map(|kv| kv.create_revision);
        create_revision = create_revision.or(held_since);
        seen = GateWait {
            has_passed: held_since.is_none() || held_since > create_revision,
            was_held: create_revision.is_some(),
            held_since,
            revision: keys.revision(),
        };
        seen.has_passed.then_some(())
    };
    let key = KeyRange::Single(barrier.etcd_name().into());
    coordinator.wait_until(caller, key, wait, is_free).await?;
    Ok(seen)
}

//! Plain barriers: one client holds a barrier, and the others wait until it is free.

use std::time::Duration;

use model::{Identity, KeyRange, KeyValue, Revision};
use node::Error;
use recipes::Resource;

use crate::coordinator::Coordinator;
use crate::wait::key_follower::Keys;

/// Waits until a barrier is free, at most for `wait`. Returns the last revision seen, and the key
/// of the barrier if it is held there.
///
/// # Errors
///
/// A rejection, such as a missing permission: report it to the client. [`Error::Unavailable`] or
/// [`Error::Fault`]: this member cannot serve the read; retry with backoff, or at another member.
pub async fn wait_until_free(
    coordinator: &Coordinator,
    caller: &Identity,
    barrier: &Resource,
    wait: Duration,
) -> Result<(Revision, Option<KeyValue>), Error> {
    let mut seen = (Revision::ZERO, None);
    let is_free = |keys: &Keys| {
        seen = (keys.revision(), keys.first_created().cloned());
        keys.is_empty().then_some(())
    };
    let key = KeyRange::Single(barrier.etcd_name().into());
    coordinator.wait_until(caller, key, wait, is_free).await?;
    Ok(seen)
}

//! Countdown latches: setting and deleting one in steps, and waiting until it is open.

use std::time::Duration;

use model::{Identity, KeyRange, Revision};
use node::Error;
use recipes::Resource;
use recipes::barrier::{DropLatch, LatchOutcome, SetLatch, remaining};

use crate::coordinator::Coordinator;
use crate::wait::key_follower::Keys;

/// Sets up a latch, after it has deleted the parties of an earlier one.
///
/// # Errors
///
/// Those of [`node::Handle::run`]. Earlier steps stay done, and a repetition is safe.
pub async fn set_latch(
    coordinator: &Coordinator,
    caller: &Identity,
    set: SetLatch,
) -> Result<(Revision, LatchOutcome), Error> {
    loop {
        let response = coordinator.handle.run(caller.clone(), set.clone()).await?;
        if response.1 != LatchOutcome::PartiesRemain {
            return Ok(response);
        }
    }
}

/// Deletes a latch with all its parties.
///
/// # Errors
///
/// Those of [`node::Handle::run`]. Earlier steps stay done, and a repetition is safe.
pub async fn drop_latch(
    coordinator: &Coordinator,
    caller: &Identity,
    latch: &Resource,
) -> Result<(), Error> {
    let mut step = DropLatch {
        key: latch.etcd_name().into(),
        parties: latch.meta(),
        is_continued: false,
    };
    loop {
        let (_, outcome) = coordinator.handle.run(caller.clone(), step.clone()).await?;
        if outcome != LatchOutcome::PartiesRemain {
            return Ok(());
        }
        step.is_continued = true;
    }
}

/// Waits until a latch is open or deleted, at most for `wait`. Returns the last revision seen, and
/// the remaining and the initial count if the latch exists there.
///
/// # Errors
///
/// A rejection, such as a missing permission: report it to the client. [`Error::Unavailable`] or
/// [`Error::Fault`]: this member cannot serve the read; retry with backoff, or at another member.
pub async fn wait_for_latch(
    coordinator: &Coordinator,
    caller: &Identity,
    latch: &Resource,
    wait: Duration,
) -> Result<(Revision, Option<(u64, u64)>), Error> {
    let mut seen = (Revision::ZERO, None);
    let is_open = |keys: &Keys| {
        let counts = keys.first_created().and_then(|kv| remaining(&kv.value));
        seen = (keys.revision(), counts);
        counts.is_none_or(|(left, _)| left == 0).then_some(())
    };
    let key = KeyRange::Single(latch.etcd_name().into());
    coordinator.wait_until(caller, key, wait, is_open).await?;
    Ok(seen)
}

//! Target version of a downgrade, as etcd's tools set and read it. It has no further effect: the
//! data format of this program does not depend on the version of etcd whose API it speaks.

use bytes::Bytes;
use model::{Command, Identity};
use state::Outcome;

use crate::error::Error;
use crate::sub_handles::Maintenance;

impl Maintenance<'_> {
    /// Target version of a downgrade, if one is set.
    #[must_use]
    pub fn downgrade_target(self) -> Option<String> {
        self.handle
            .context()
            .reader
            .downgrade_target()
            .map(|target| String::from_utf8_lossy(&target).into_owned())
    }

    /// Sets the target version, unless there is one, or deletes it. Returns whether there was one
    /// before.
    ///
    /// # Errors
    ///
    /// A rejection, such as a missing permission: nothing was written. [`Error::Unavailable`]:
    /// retry with backoff, but if `outcome_unknown()` is true, the write may still commit. It may
    /// also commit after [`Error::Fault`].
    pub async fn set_downgrade_target(
        self,
        identity: Identity,
        target: Option<String>,
    ) -> Result<bool, Error> {
        let target = target.map(Bytes::from);
        match self
            .handle
            .propose(identity, Command::Downgrade { target })
            .await?
        {
            (_, Outcome::Downgrade { before }) => Ok(before.is_some()),
            (_, other) => unreachable!("a downgrade had the outcome {other:?}"),
        }
    }
}

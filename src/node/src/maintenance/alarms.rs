//! Alarms: the list, and changes of it.

use model::{Alarm, AlarmChange, Command, Identity, Revision};
use state::{Outcome, ReadError};

use crate::error::Error;
use crate::sub_handles::Maintenance;

impl Maintenance<'_> {
    /// All alarms, by kind and member, as of the last applied entry.
    ///
    /// # Errors
    ///
    /// [`Error::Fault`]: the store cannot be read. Use another member.
    pub fn alarms(self) -> Result<Vec<Alarm>, Error> {
        Ok(self
            .handle
            .context()
            .reader
            .alarms()
            .map_err(ReadError::from)?)
    }

    /// Raises or ends an alarm. Returns the store's revision, and the alarm concerned, if it exists
    /// or did.
    ///
    /// # Errors
    ///
    /// A rejection, such as a missing permission: nothing was written. [`Error::Unavailable`]:
    /// retry with backoff, but if `outcome_unknown()` is true, the write may still commit. It may
    /// also commit after [`Error::Fault`].
    pub async fn change_alarm(
        self,
        identity: Identity,
        change: AlarmChange,
    ) -> Result<(Revision, Option<Alarm>), Error> {
        match self
            .handle
            .propose(identity, Command::Alarm(change))
            .await?
        {
            (revision, Outcome::Alarm(alarm)) => Ok((revision, alarm)),
            (_, other) => unreachable!("a change of an alarm had the outcome {other:?}"),
        }
    }
}

//! The write path: authorise, estimate, admit, propose.
//!
//! The state machine applies one entry after the other, so an expensive entry delays all clients.
//! An entry therefore carries a work budget, and is refused without effect if it needs more. While
//! the entry is in flight, the member holds as many of its tenant's permits as the budget has
//! units, which bounds how long one tenant can delay the others. The budget comes from an estimate.
//! If that is too low, the write is retried with a larger budget, so a wrong estimate alone never
//! refuses a write. The largest [budget] also keeps an entry within the memory of the members.

pub(crate) mod backpressure;
pub(crate) mod budget;
mod estimate;
pub(crate) mod idempotency;
pub(crate) mod response_leases;
mod response_limits;
pub(crate) mod source;
pub(crate) mod wait_queues;
pub(crate) mod writer;

use model::{Command, Identity, Revision};
use state::Outcome;

use crate::context::Context;
use crate::error::Error;
use crate::handle::Handle;
use crate::writes::estimate::Estimate;
use crate::writes::source::Payer;
use crate::writes::writer::Write;

impl Handle {
    /// Executes a command for `identity`. If it is a recipe, `recipe` is its decoded form. Returns
    /// the revision for the header of the response, and the outcome.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels a write that waits for permits. A proposed one may still commit.
    pub(crate) async fn write(
        &self,
        identity: Identity,
        command: Command,
        recipe: Option<&recipes::Command>,
    ) -> Result<(Revision, Outcome), Error> {
        let Context {
            reader,
            writer,
            metrics,
            ..
        } = self.context();
        metrics.traffic.count_write();
        let command = self.with_guards(command);
        let payer = match self.job() {
            Some(job) => job.payer().clone(),
            None => self.payer(&identity),
        };
        let is_trusted = payer == Payer::Trusted;

        // Authorise first, so that no refusal or wait shows the size of forbidden data. The state
        // machine checks the rights again.
        if !is_trusted {
            self.auth().permit_command(&identity, &command).await?;
        }
        self.maintenance().admit_space(&command).await?;

        // A job, such as the withdrawal of a claim, follows up on a request that has already passed
        // this check. It must not be refused because the wait queue has grown since.
        if self.job().is_none() {
            self.admit_wait_queues(&identity, &command, recipe)?;
        }

        // Estimate.
        let estimate = Estimate::new(reader, &identity, is_trusted, &command, recipe);

        // Admit and propose. A small write of a trusted client needs no permits.
        if is_trusted && estimate.is_small() {
            return writer.execute_small(identity, command).await;
        }
        let write = Write {
            identity,
            command,
            estimate,
            payer,
            job: self.job().cloned(),
        };
        // Boxed, so that the writer's state does not enlarge the future of every small trusted
        // write.
        Box::pin(writer.execute(write)).await
    }

    /// The tenant whose permits the writes of a client take.
    pub fn payer(&self, client: &Identity) -> Payer {
        if self.is_root(client) {
            Payer::Trusted
        } else {
            Payer::from_lease_owner(&client.lease_owner())
        }
    }
}

#[cfg(test)]
mod tests;

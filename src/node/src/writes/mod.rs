//! Implements the write path, which authorizes, estimates, admits, and proposes each write.
//!
//! The state machine applies entries one at a time, so an expensive entry delays every client. Each
//! entry therefore carries a work budget, and is rejected without any effect if it needs more than
//! that. While a write is in flight, the member holds one of the tenant's permits for each unit of
//! the write's budget. This limits how long one tenant can delay the others.
//!
//! The budget comes from an estimate. If it turns out to be too small, we retry with a larger one,
//! so a bad estimate alone never causes a write to be rejected. The maximum budget also ensures
//! that an entry fits in the members' memory.

pub(crate) mod backpressure;
pub(crate) mod budget;
mod estimate;
mod fencing;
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
    /// Executes a write and returns its outcome, along with the revision for the response header.
    ///
    /// If `command` is a recipe, `recipe` is its decoded form.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels a write that's still waiting for permits. A write that has
    /// already been proposed may still commit.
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

        // Authorize first, so that neither a rejection nor a wait can reveal the size of data the
        // client isn't allowed to access. The state machine will check permissions again.
        if !is_trusted {
            self.auth().permit_command(&identity, &command).await?;
        }
        self.maintenance().admit_space(&command).await?;
        self.admit_tokens(&command, recipe).await?;

        // A job, such as withdrawing a claim, follows up on a request that already passed this
        // check. We must not reject it just because the wait queue has grown since then.
        if self.job().is_none() {
            self.admit_wait_queues(&identity, &command, recipe)?;
        }

        let estimate = Estimate::new(reader, &identity, is_trusted, &command, recipe);

        // A small write from a trusted client doesn't need any permits.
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
        // Box the future so that the writer's state doesn't bloat the future of every small trusted
        // write.
        Box::pin(writer.execute(write)).await
    }

    /// Returns the tenant whose permits are used for this client's writes.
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

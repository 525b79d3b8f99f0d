//! Enables authentication on a cluster that has never had it enabled.

use std::time::Duration;

use model::{AuthCommand, Identity};
use tokio::time::{Instant, sleep};

use crate::error::Error;
use crate::sub_handles::AccessControl;

const RETRY_AFTER: Duration = Duration::from_millis(500);

impl AccessControl<'_> {
    /// Returns whether authentication has been initialized in the local state. This means that the
    /// root user exists, and that authentication is enabled or an operator has since disabled it.
    #[must_use]
    pub fn is_initialized(self) -> bool {
        self.current().is_initialized()
    }

    /// Waits until authentication is initialized in the local state.
    ///
    /// If the cluster hasn't been initialized yet, this sets root's password (at most 72 bytes) and
    /// enables authentication in a single log entry. It's safe for all members to call this
    /// concurrently, since only the first entry takes effect.
    pub async fn ensure_root(self, password: &str) {
        while let Err(error) = Box::pin(self.create_root(password)).await
            && !self.is_enabled()
        {
            tracing::warn!(%error, "failed to enable authentication; will retry, and will not \
                 serve clients until it is enabled");
            sleep(RETRY_AFTER).await;
        }
    }

    async fn create_root(self, password: &str) -> Result<(), Error> {
        // Catch up first, since a member that is joining will get the root user from the log.
        let begun = Instant::now();
        self.handle.confirm_reads().await?;
        // Client ports open next, and a member that serves must honor new logins from the others.
        self.handle.was_current(begun);
        if !self.is_initialized() {
            let password = self.hash_password(password.to_owned()).await?;
            self.change(Identity::default(), AuthCommand::Initialize { password })
                .await?;
            tracing::info!("set the root password and enabled authentication");
        }
        Ok(())
    }
}
